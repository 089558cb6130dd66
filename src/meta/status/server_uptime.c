/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tracks for the status how long each storage node and metadata server has been up or down, and how often it has failed in the last hour.
 * It also notes the start of a drain and the replication lag of each follower, and lists the connected clients and their versions.
 *
 * The leader samples all this several times a second and keeps it only in memory. A new leader knows just what it has observed itself,
 * which `at_least` and `watched_ms` in the status express.
 *
 * session_superseded() recognizes a session that a newer one with the same client name has replaced, so that reports can omit it.
 */
#include "meta/server/server_internal.h"

#include <stdio.h>

#include <jansson.h>

#include "common/wire/groups.h"

#define LOOK_NS (200 * NS_PER_MS)
#define NAMED_CLIENTS_MAX 20 /* for each build, in every status document */
#define HOUR_NS (3600 * NS_PER_S)

/* Records whether a server is up. @heard is when it was last heard, or 0 if never. */
static void look(struct meta_server *s, struct seen *x, bool up, uint64_t heard)
{
    uint64_t now = env_now(s->env);

    if (x->term != s->leads_term && (up || !heard)) {
        x->term = s->leads_term;
        x->at_least = true;
        x->since = s->lead->began;
        x->up = up;
        return;
    }
    if (x->term == s->leads_term && x->up == up)
        return;
    x->term = s->leads_term; /* This includes a server that failed before this term, such as the previous leader. */
    x->up = up;
    x->at_least = false;
    x->since = up || !heard ? now : heard;
    if (!up && (!x->n_failures || x->failures[(x->n_failures - 1) % SEEN_FAILURES] != x->since))
        x->failures[x->n_failures++ % SEEN_FAILURES] = x->since;
}

static struct seen *member_seen(struct meta_server *s, uint32_t id, bool make)
{
    for (unsigned i = 0; i < ARRAY_SIZE(s->members_seen); i++) {
        struct seen *x = &s->members_seen[i];

        if (x->member == id)
            return x;
        if (x->member)
            continue;
        if (!make)
            return NULL;
        x->member = id;
        return x;
    }
    return NULL;
}

/* Frees the slots of servers that have left the metadata cluster. */
static void members_forget(struct meta_server *s, const struct replica_status *r)
{
    unsigned n = 0;

    for (unsigned i = 0; i < ARRAY_SIZE(s->members_seen); i++) {
        bool there = false;

        for (unsigned k = 0; k < r->n_peers; k++)
            there = there || r->peers[k].id == s->members_seen[i].member;
        if (there)
            s->members_seen[n++] = s->members_seen[i];
    }
    memset(&s->members_seen[n], 0, (ARRAY_SIZE(s->members_seen) - n) * sizeof s->members_seen[0]);
}

/* Records how many groups a drain has to move, so that its progress can be shown. */
static void look_drain(struct meta_server *s, struct meta_store *h)
{
    const struct fsm_store *st = fsm_store(s->fsm, h->id);

    if (!st || st->admin != STORE_DRAIN) {
        h->drain_of = 0;
        return;
    }
    if (h->drain_of)
        return;
    FOR_EACH_GROUP(it, fsm_groups(s->fsm))
        h->drain_of += map_is_voter(it.group, h->id);
    h->drain_at = env_now(s->env);
}

void uptime_sample(struct meta_server *s)
{
    uint64_t now = env_now(s->env);
    struct replica_status r = {0};
    struct meta_store *h, *tmp;

    s->seen_at = now;
    HASH_ITER(hh, s->stores, h, tmp)
    {
        bool up = store_up(s, h->id);

        if (up || now - s->lead->began >= s->cfg.store_down_ms * NS_PER_MS) /* A new leader has not heard from all nodes yet. */
            look(s, &h->seen, up, h->heard_at);
        look_drain(s, h);
    }
    replica_get_status(s->replica, &r);
    members_forget(s, &r);
    for (unsigned i = 0; i < r.n_peers; i++) {
        const struct replica_peer_status *p = &r.peers[i];
        struct seen *x = member_seen(s, p->id, true);
        bool up = p->self || p->heard_ms <= MEMBER_DOWN_MS;

        if (x && (p->match >= x->awaited || x->awaited_since < s->lead->began)) {
            x->awaited = r.last;
            x->awaited_since = now;
        }
        if (x && (up || now - s->lead->began >= MEMBER_DOWN_MS * NS_PER_MS))
            look(s, x, up, p->message_at);
    }
}

void uptime_tick(struct meta_server *s)
{
    if (env_now(s->env) - s->seen_at >= LOOK_NS)
        uptime_sample(s);
}

static struct status_seen seen_status(struct meta_server *s, const struct seen *x)
{
    uint64_t now = env_now(s->env);
    unsigned failures = 0;

    if (!s->lead || x->term != s->leads_term)
        return (struct status_seen){0};
    for (unsigned i = 0; i < MIN(x->n_failures, (uint32_t)SEEN_FAILURES); i++)
        failures += now - x->failures[i] < HOUR_NS;
    return (struct status_seen){.present = true, .since_ms = (now - x->since) / NS_PER_MS, .at_least = x->at_least, .failures = failures,
                                .watched_ms = (now - s->lead->began) / NS_PER_MS};
}

struct status_seen uptime_of_store(struct meta_server *s, const struct meta_store *h)
{
    struct seen never = {.term = s->leads_term, .at_least = true, .since = s->lead ? s->lead->began : 0};

    return seen_status(s, h ? &h->seen : &never);
}

struct status_seen uptime_of_member(struct meta_server *s, uint32_t id)
{
    const struct seen *x = member_seen(s, id, false);

    return x ? seen_status(s, x) : (struct status_seen){0};
}

uint64_t member_lag_ms(struct meta_server *s, uint32_t id)
{
    const struct seen *x = member_seen(s, id, false);

    return x && s->lead ? (env_now(s->env) - x->awaited_since) / NS_PER_MS : 0;
}

json_t *sessions_by_client(struct meta_server *s)
{
    json_t *newest = json_object();
    struct fsm_session f;

    for (struct meta_session *x = s->lead->sessions; x; x = x->hh.next) {
        if (!session_silent(s, x) && fsm_session(s->fsm, x->lease.id, &f) && f.client && !session_superseded(newest, &f))
            json_object_set_new_nocheck(newest, f.client, json_integer((json_int_t)MIN(f.opened, (uint64_t)INT64_MAX)));
    }
    return newest;
}

bool session_superseded(const json_t *by_client, const struct fsm_session *f)
{
    return f->client && f->client[0] && (uint64_t)json_integer_value(json_object_get(by_client, f->client)) > f->opened;
}

static struct status_client_build *build_of(struct meta_status *d, const struct meta_session *x)
{
    struct status_client_build *b;

    for (size_t i = 0; i < d->client_versions.n; i++) {
        b = &d->client_versions.items[i];
        if (strcmp(b->version, x->version) == 0 && strcmp(b->build_commit, x->commit) == 0)
            return b;
    }
    b = STATUS_APPEND(&d->pool, d->client_versions);
    *b = (struct status_client_build){.version = x->version, .build_commit = x->commit};
    return b;
}

void client_versions_status(struct meta_server *s, struct meta_status *d)
{
    struct fsm_session f;

    for (const struct meta_session *x = s->lead->sessions; x; x = x->hh.next) {
        struct status_client_build *b = build_of(d, x);

        b->count++;
        if (b->clients.n < NAMED_CLIENTS_MAX && fsm_session(s->fsm, x->lease.id, &f))
            *STATUS_APPEND(&d->pool, b->clients) = status_client_name(d, &f);
    }
}

void mounts_status(struct meta_server *s, struct meta_status *d)
{
    struct fsm_session f;

    d->has.mounts = true;
    for (struct meta_session *x = s->lead->sessions; x; x = x->hh.next) {
        if (fsm_session(s->fsm, x->lease.id, &f))
            *STATUS_APPEND(&d->pool, d->mounts) = (struct status_mount){
                .session = x->lease.id, .client = status_client_name(d, &f), .opened = f.opened,
                .silent_ms = (env_now(s->env) - x->heard_at) / NS_PER_MS, .silent = session_silent(s, x), .writing = f.n_x,
                .leases = x->lease.n_refs, .mute = x->n_mute, .version = x->version, .build_commit = x->commit};
    }
}
