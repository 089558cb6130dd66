/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lists and evicts clients (PROTOCOL 2.11).
 *
 *   recorded ──caching window closed──► session ended ──replicas of all unclean files confirm the map──► done
 *
 * The first step needs no further request, and any leader completes it (session_tick()). The operator's command drives the second.
 */
#include "meta/clients/server_clients.h"

#include "common/base/test_rules.h"
#include "common/wire/map_work.h"
#include "meta/fsm/fsm_evict.h"
#include "meta/server/server_narrow.h"

#define LISTED_FOR_NS (3600 * NS_PER_S) /* after the end of a session */
#define ATTR_ITEMS 16u                  /* the work of finding an unclean file and filling in its attributes */

/* ---- the list ---- */

static enum client_state state_of(struct meta_server *s, const struct fsm_session *f, const struct meta_session *x)
{
    if (!x)
        return f->evicted ? CLIENT_EVICTED : CLIENT_EXPIRED;
    if (session_is_evicting(s, x))
        return CLIENT_EVICTING;
    if (f->read_only || x->fenced)
        return CLIENT_FENCED;
    return env_now(s->env) - x->heard_at > session_right_ns(s) ? CLIENT_SILENT : CLIENT_ACTIVE;
}

static struct client_info describe(struct meta_server *s, const struct fsm_session *f)
{
    const struct meta_session *x = lead_session(s, f->id);
    struct client_info info = {
        .session = f->id, .state = state_of(s, f, x), .name = wire_str_of(f->client), .first_session = f->origin, .opened = f->opened};

    if (x) {
        info.live = true;
        info.silent_ms = (env_now(s->env) - x->heard_at) / NS_PER_MS;
        info.write_leases = f->n_x;
        info.locks_known = x->level >= LEVEL_FENCING;
        info.locked_files = x->locked_files;
        info.version = wire_str_of(x->version);
    }
    return info;
}

void client_list_request(struct meta_server *s, const struct request *q)
{
    struct client_info clients[CLIENT_PAGE_MAX];
    struct client_list_res res = {.clients = {clients, 0}, .next = ((const struct client_req *)q->msg)->session};
    struct fsm_session f;

    for (unsigned n = 0; n < CLIENT_PAGE_MAX; n++) {
        if (!fsm_session_next(s->fsm, res.next, &f)) {
            res.next = 0;
            break;
        }
        res.next = f.id;
        if (f.state == FSM_SESSION_LIVE || (f.state == FSM_SESSION_EXPIRED && server_time(s) < f.ended + LISTED_FOR_NS))
            clients[res.clients.n++] = describe(s, &f);
    }
    server_reply(s, q->peer, q->id, q->type, 0, &client_list_res_schema, &res);
}

void fenced_status(struct meta_server *s, struct meta_status *d)
{
    struct fsm_session f;

    for (const struct meta_session *x = s->lead->sessions; x; x = x->hh.next) {
        if (!session_silent(s, x) && fsm_session(s->fsm, x->lease.id, &f) && (f.read_only || x->fenced) && !session_is_evicting(s, x))
            *STATUS_APPEND(&d->pool, d->fenced_clients) = status_client_name(d, &f);
    }
}

/* ---- the sessions of an evicted client ---- */

void client_evict_request(struct meta_server *s, const struct request *q)
{
    const struct client_req *req = q->msg;
    struct fsm_session f;
    int r = fsm_session(s->fsm, req->session, &f) ? level_ask(s, LEVEL_FENCING) : -TC_E_NOENT;

    if (r < 0)
        server_reply(s, q->peer, q->id, q->type, r, NULL, NULL);
    else
        proposal_forward(s, &s->lead->evict, CMD_CLIENT_EVICT, q, NULL);
}

bool session_is_evicting(struct meta_server *s, const struct meta_session *x)
{
    struct fsm_session f;

    return fsm_session(s->fsm, x->lease.id, &f) && f.evicted && !f.read_only;
}

/* A session is read-only from its start, so every leader gives this answer and it needs no entry. */
bool evict_refuses(struct meta_server *s, const struct request *q)
{
    struct fsm_session f;

    if (!q->ctx || !type_is_mutation(q->type) || fenced_client_may_send(q->type) || !TC_RULE(EVICT_REFUSES))
        return false;
    if (!fsm_session(s->fsm, q->ctx->session, &f) || !f.read_only)
        return false;
    server_reply(s, q->peer, q->id, q->type, -TC_E_ROFS, NULL, NULL);
    return true;
}

/* ---- writes that are on their way ---- */

/* A replaced node is not waited for, because it would never answer, and nobody reads from it. */
static bool is_unconfirmed(struct meta_server *s, const struct fsm_store *st, uint64_t barrier)
{
    const struct meta_store *health = store_find_health(s, st->store);

    return st->state != STORE_REPLACED && (!health || health->fenced_epoch < barrier);
}

static bool all_confirmed(struct meta_server *s, uint64_t barrier)
{
    uint32_t n;
    const struct fsm_store *stores = fsm_stores(s->fsm, &n);

    for (uint32_t i = 0; i < n; i++) {
        if (is_unconfirmed(s, &stores[i], barrier))
            return false;
    }
    return true;
}

/* Returns a replica of the file that has not confirmed the map @barrier, or NULL. */
static const struct fsm_store *unconfirmed_replica(struct meta_server *s, uint64_t barrier, const struct attr *attr)
{
    const struct map table = {.pg_count = fsm_genesis(s->fsm)->pg_count};
    const uint64_t chunks = (MAX(attr->reach, attr->size) + CHUNK_SIZE - 1) / CHUNK_SIZE;
    const uint32_t groups = fsm_has_table(s->fsm) ? (uint32_t)MIN(chunks, (uint64_t)table.pg_count) : 0;

    count_table_pass(groups, fsm_genesis(s->fsm)->n);
    for (uint32_t k = 0; k < groups; k++) {
        const struct map_pg *pg = fsm_pg(s->fsm, chunks > table.pg_count ? k : map_pg_of(&table, attr->ino, k));

        for (unsigned v = 0; v < pg->n + pg->n_next; v++) {
            const struct fsm_store *st = fsm_store(s->fsm, v < pg->n ? pg->voters[v] : pg->next[v - pg->n]);

            if (st && is_unconfirmed(s, st, barrier))
                return st;
        }
    }
    return NULL;
}

/* Advances @p over the unclean files that no late write can reach. Nothing records who left a file unclean, so all of them count. */
static int check_files(struct meta_server *s, uint64_t dir, struct evict_progress *p)
{
    struct fsm_unclean_cursor at = {.phase = p->at_phase, .session = p->at_session, .ino = p->at_file};
    const struct work_budget budget = work_budget();

    while (work_left(&budget)) {
        const struct fsm_store *node;
        struct attr attr;
        uint64_t ino;
        int r;

        if (fsm_unclean(s->fsm, &at, &ino, 1) == 0) {
            p->stage = EVICT_DONE;
            break;
        }
        work_count(WORK_ITEMS, ATTR_ITEMS);
        r = fsm_getattr(s->fsm, 0, ino, &s->arena, &attr);
        if (r < 0)
            return r;
        node = !dir || fsm_is_below(s->fsm, ino, dir) ? unconfirmed_replica(s, p->barrier, &attr) : NULL;
        if (node) {
            p->node = node->node;
            recovery_hurry(s, ino); /* If the node is down, this takes it out of the file's placement groups. */
            break;
        }
        p->at_phase = at.phase;
        p->at_session = at.session;
        p->at_file = at.ino;
    }
    return 0;
}

int late_writes_fence(struct meta_server *s, uint64_t dir, struct evict_progress *p)
{
    if (!all_confirmed(s, p->barrier) && TC_RULE(EVICT_NODES))
        return check_files(s, dir, p);
    p->stage = EVICT_DONE;
    return 0;
}

static int advance(struct meta_server *s, struct evict_progress *p)
{
    p->node = 0;
    if (p->stage == EVICT_SESSION) {
        int r = fsm_evict_ended(s->fsm, p->session);

        if (r < 0)
            return r == -TC_E_AGAIN ? 0 : r;
        *p = (struct evict_progress){.session = p->session, .stage = EVICT_NODES, .barrier = fsm_map_epoch(s->fsm)};
    }
    return late_writes_fence(s, 0, p);
}

void evict_progress_request(struct meta_server *s, const struct request *q)
{
    struct evict_progress p = *(const struct evict_progress *)q->msg;
    int r = advance(s, &p);

    server_reply(s, q->peer, q->id, q->type, r, &evict_progress_schema, &p);
}
