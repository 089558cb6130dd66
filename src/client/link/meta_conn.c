/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Requests to the metadata group: the leader followed, every request repeated until it is answered. The ports to its
 * members are in meta_members.c.
 *
 *   QUEUED ──► IN FLIGHT ──answer──► done()          QUEUED: no valid session, table or window full
 *                │  ▲
 *                └──┘ resend: after 150 ms to the next member too, then with jittered back-off;
 *                     at once when another leader is announced
 *
 * An id is slot and generation, so an answer to a recycled slot is dropped. Each sending encodes anew: the
 * caching generation and the watermark are those of the moment; session and seq stay. What is in flight
 * belongs to this file until done() was called, exactly once, then the rpc is freed.
 *
 * A mutation's seq is given when it is first sent. The watermark is the highest seq below which all are
 * finished; at most MUTATION_WINDOW seqs are above it, the last MUTATION_RESERVED only for urgent ones.
 */
#include "client/link/link_internal.h"
#include "client/takeover/session_resume.h"

#include "client/activity.h"
#include "client/quorum/request_trace.h"
#include "client/quorum/round_trip.h"
#include "common/base/build.h"
#include "common/base/log.h"
#include "common/base/test_rules.h"
#include "namespace/ops.h"
#include "common/wire/messages/clients.h"
#include "common/wire/messages/lock_notice.h"
#include "common/wire/rpc.h"

#define AVOID_NS (10 * NS_PER_S)
#define GREET_NS (4 * NS_PER_S) /* A server that has restarted knows its clients again within this time. */

static void rpc_tick(struct env_timer *t);
static bool rpc_may_go(const struct rpc *r);

int meta_conn_open(struct link *l, const char *const *members, unsigned n)
{
    if (n == 0 || n > CLIENT_MEMBERS_MAX)
        return -TC_E_INVAL;
    l->rpc_timer.fn = rpc_tick;
    l->next_seq = 1;
    l->n_slots = 64;
    for (unsigned i = 0; i < n; i++) {
        int r = meta_member_at(l, wire_str_of(members[i]));

        if (r < 0)
            return r;
    }
    l->leader = (unsigned)(env_random(l->env) % l->n_members);
    return 0;
}

static void rpc_free(struct rpc *r)
{
    free(r->req);
    free(r);
}

static void rpc_abandon(struct rpc *r)
{
    if (r->heap_arg)
        free(r->arg);
    rpc_free(r);
}

void meta_conn_close(struct link *l)
{
    struct rpc *r, *tmp;

    env_timer_cancel(l->env, &l->rpc_timer);
    for (unsigned i = 0; i < l->n_members; i++) {
        env_port_close(l->members[i].port);
        free(l->members[i].endpoint);
    }
    l->n_members = 0;
    DL_FOREACH_SAFE(l->inflight, r, tmp)
    rpc_abandon(r);
    DL_FOREACH_SAFE(l->rpc_queue, r, tmp)
    rpc_abandon(r);
    l->inflight = l->rpc_queue = NULL;
}

/* ---- sending ------------------------------------------------------------------------------------------------ */

static uint64_t backoff(struct link *l, unsigned tries)
{
    uint64_t d = RPC_RESEND_NS << MIN(tries > 2 ? tries - 2 : 0, 3u);

    d = MIN(d, RPC_RESEND_MAX_NS);
    return d - d / 8 + env_random(l->env) % (d / 4);
}

/* Another id in the same slot: what still comes for the sendings so far is not an answer to the next one. */
static void rpc_renew(struct rpc *r)
{
    uint64_t s = r->id & 0xffff;

    r->id = (uint64_t)++r->link->slot_gen[s] << 16 | s;
}

/* A seq for @r; false: the window is full. */
static bool rpc_number(struct rpc *r)
{
    struct link *l = r->link;

    if (!r->mutation || r->no_session || r->seq)
        return true;
    if (!rpc_may_go(r))
        return false;
    r->seq = l->next_seq++;
    r->session = l->session;
    l->seq_done[r->seq % MUTATION_WINDOW] = false;
    resume_save_request(l, r);
    return true;
}

/* What a member that does not lead may answer, too. */
static bool rpc_is_plain_read(const struct rpc *r)
{
    switch (r->type) {
    case MSG_LOOKUP:
    case MSG_GETATTR:
    case MSG_READDIR:
    case MSG_READLINK:
    case MSG_GETXATTR:
    case MSG_LISTXATTR:
        return r->has_ctx && !r->no_session;
    default:
        return false;
    }
}

/* Such a request is never sent, and rpc_tick() fails it. */
static bool rpc_is_fenced(const struct rpc *r)
{
    return r->link->fenced && r->mutation && !fenced_client_may_send(r->type) && TC_RULE(FENCE_MOUNT);
}

static void rpc_transmit(struct rpc *r, unsigned member)
{
    struct link *l = r->link;
    uint64_t now = env_now(l->env);

    if (rpc_is_fenced(r)) {
        env_timer_set(l->env, &l->rpc_timer, now);
        return;
    }
    if (r->anywhere && r->tries > 0) {
        /* Each grant that the leader gives replaces the one before, so an answer of its must not be taken for a double
         * of another's: under another id. */
        r->anywhere = false;
        rpc_renew(r);
        member = l->leader;
    }
    if (!rpc_number(r)) { /* asked again under another seq, and there is none */
        r->next_at = now + RPC_RESEND_NS;
        return;
    }
    if (r->type == MSG_COMMIT && r->tries > 0 && r->after > l->settled) { /* The log may be waiting for it by now (PROTOCOL 11.9). */
        const uint64_t after = l->owner->after(l->client, r->type, r->req);

        r->reordered = r->reordered || after < r->after;
        r->after = MIN(r->after, after);
    }
    if (r->has_ctx) {
        struct req_ctx *ctx = r->req;

        if (!r->no_session) {
            ctx->session = r->mutation ? r->session : l->session;
            ctx->incarnation = l->incarnation;
        }
        ctx->seq = r->seq;
        ctx->watermark = r->mutation && r->session != l->session ? 0 : l->watermark;
        ctx->gen_term = l->gen_term;
        ctx->gen_n = l->gen_n;
        ctx->anywhere = r->anywhere;
        ctx->after = r->after > l->settled || r->behind_lost ? r->after : 0;
        r->gen_term = l->gen_term;
        r->gen_n = l->gen_n;
    }
    r->member = member;
    r->refused = r->redirected = false;
    r->tries++;
    r->sent_at = now;
    r->next_at = now + (r->tries <= 1 ? RPC_RESEND_NS : backoff(l, r->tries));
    r->next_at += 2 * quorum_round_trip(l->quorum); /* to the leader, and from there to its followers */
    l->stats->rpcs++;
    if (r->tries > 1)
        l->stats->rpc_resends++;
    if (l->members[member].port) /* resent if lost */
        (void)rpc_send_request(l->members[member].port, l->cluster_tag, r->id, r->type, r->req_schema, r->req, NULL);
    if (!env_timer_armed(&l->rpc_timer))
        env_timer_set(l->env, &l->rpc_timer, now + 25 * NS_PER_MS);
}

/* A slot for @r, its id; false: the table is full. */
static bool rpc_enter(struct rpc *r)
{
    struct link *l = r->link;

    if (!(r->urgent && TC_RULE(SLOTS)) && !r->no_session && l->n_inflight >= RPC_MAX - RPC_RESERVED)
        return false;
    for (;;) {
        for (unsigned n = 0; n < l->n_slots; n++) {
            unsigned s = (l->free_hint + n) % l->n_slots;

            if (l->slots[s])
                continue;
            l->slots[s] = r;
            l->slot_gen[s]++;
            r->id = (uint64_t)l->slot_gen[s] << 16 | s;
            l->free_hint = s + 1;
            DL_APPEND(l->inflight, r);
            l->n_inflight++;
            return true;
        }
        if (l->n_slots == RPC_MAX)
            return false;
        l->n_slots = MIN(l->n_slots * 2, RPC_MAX);
    }
}

static bool rpc_may_go(const struct rpc *r)
{
    struct link *l = r->link;
    uint64_t window = MUTATION_WINDOW - (r->urgent && TC_RULE(SLOTS) ? 0 : MUTATION_RESERVED);

    if (r->no_session)
        return true;
    if (l->state != SESSION_VALID)
        return false;
    return !r->mutation || r->seq || l->next_seq <= l->watermark + window;
}

static void rpc_go(struct rpc *r)
{
    struct link *l = r->link;
    unsigned member;

    if (!rpc_may_go(r) || !rpc_enter(r)) {
        r->queued = true;
        if (r->urgent)
            DL_PREPEND(l->rpc_queue, r);
        else
            DL_APPEND(l->rpc_queue, r);
        return;
    }
    r->own_changes = l->own_changes;
    r->anywhere = l->read_anywhere && !r->to_leader && r->tries == 0 && r->after <= l->settled && rpc_is_plain_read(r) &&
                  meta_members_beside(l) > 0 && env_random(l->env) % 2;
    member = r->anywhere ? meta_member_behind(l, l->leader, 1 + (unsigned)(env_random(l->env) % meta_members_beside(l))) : l->leader;
    r->anywhere = r->anywhere && env_now(l->env) >= l->members[member].avoided_until;
    rpc_transmit(r, r->anywhere ? member : l->leader);
}

void rpc_pump(struct link *l)
{
    struct rpc *r, *tmp;

    DL_FOREACH_SAFE(l->rpc_queue, r, tmp)
    {
        if (!rpc_may_go(r)) {
            if (l->state != SESSION_VALID || !r->urgent)
                break; /* urgent ones stand in front */
            continue;
        }
        DL_DELETE(l->rpc_queue, r);
        r->queued = false;
        rpc_go(r);
        if (r->queued)
            break; /* the table is full */
    }
}

static struct rpc *rpc_new(struct link *l, uint16_t type, unsigned flags, const struct wire_schema *req_schema, const void *req,
                           size_t size, const struct wire_schema *res_schema, rpc_done_fn *done, void *arg)
{
    struct rpc *r = tc_calloc(1, sizeof(*r));

    r->link = l;
    r->c = l->client;
    r->type = type;
    r->incarnation = l->incarnation;
    r->req_schema = req_schema;
    r->res_schema = res_schema;
    r->req = tc_malloc(size);
    memcpy(r->req, req, size);
    r->mutation = flags & RPC_MUTATION;
    r->urgent = flags & RPC_URGENT;
    r->to_leader = flags & RPC_TO_LEADER;
    r->no_session = flags & RPC_NO_SESSION;
    r->heap_arg = flags & RPC_HEAP_ARG;
    r->has_ctx = !(flags & RPC_NO_CTX);
    if (r->has_ctx) {
        memset(r->req, 0, sizeof(struct req_ctx));
        req_has_ctx(r->req);
    }
    r->after = r->has_ctx && !r->no_session ? l->owner->after(l->client, type, req) : 0;
    r->done = done;
    r->arg = arg;
    r->behalf = l->calls->behalf;
    return r;
}

void rpc_send(struct link *l, uint16_t type, unsigned flags, const struct wire_schema *req_schema, const void *req,
              size_t size, const struct wire_schema *res_schema, rpc_done_fn *done, void *arg)
{
    struct rpc *r = rpc_new(l, type, flags, req_schema, req, size, res_schema, done, arg);

    if (!resume_replay_reply(r))
        rpc_go(r);
}

void rpc_send_as(struct link *l, uint64_t seq, uint16_t type, const struct wire_schema *req_schema, const void *req, size_t size,
                 rpc_done_fn *done, void *arg)
{
    struct rpc *r = rpc_new(l, type, RPC_MUTATION | RPC_URGENT, req_schema, req, size, NULL, done, arg);

    r->seq = seq;
    r->session = l->session;
    rpc_go(r);
}

void seq_finished(struct link *l, uint64_t seq)
{
    l->seq_done[seq % MUTATION_WINDOW] = true;
    while (l->watermark + 1 < l->next_seq && l->seq_done[(l->watermark + 1) % MUTATION_WINDOW])
        l->watermark++;
    resume_request_finished(l, seq);
}

static void rpc_leave(struct rpc *r)
{
    struct link *l = r->link;

    ASSERT(l->slots[r->id & 0xffff] == r);
    l->slots[r->id & 0xffff] = NULL;
    DL_DELETE(l->inflight, r);
    l->n_inflight--;
    if (r->mutation && r->seq && r->session == l->session && !resume_is_resolving(r))
        seq_finished(l, r->seq);
}

static void rpc_tell(struct rpc *r, int status, const void *res)
{
    struct calls *calls = r->link->calls;
    uint64_t was = calls->behalf;

    calls->behalf = r->behalf;
    r->done(r, status, res);
    calls->behalf = was;
    rpc_free(r);
}

void rpc_answer(struct rpc *r, int status, const void *res)
{
    r->session = r->gen_term = r->gen_n = 0;
    rpc_tell(r, status, res);
}

static void rpc_finish(struct rpc *r, int status, const void *res)
{
    struct link *l = r->link;

    rpc_leave(r);
    rpc_tell(r, status, res);
    rpc_pump(l);
}

/* ---- following the leader ----------------------------------------------------------------------------------- */

static void follow(struct link *l, unsigned member)
{
    struct rpc *r, *tmp;

    if (l->leader_known && l->leader == member)
        return;
    l->leader = member;
    l->leader_known = true;
    DL_FOREACH_SAFE(l->inflight, r, tmp)
    {
        if ((r->member != member || r->redirected) && (r->no_session || l->state == SESSION_VALID))
            rpc_transmit(r, member);
    }
    session_followed(l);
}

/* Somebody says who leads. */
static void on_leader_msg(struct link *l, const struct leader_msg *m)
{
    int i;

    if (m->term < l->leader_term)
        return;
    if (m->term > l->leader_term) {
        l->leader_term = m->term;
        l->leader_known = false;
    }
    if (!m->leader || m->endpoint.n == 0)
        return;
    i = meta_member_at(l, m->endpoint);
    if (i >= 0)
        follow(l, (unsigned)i);
}

/* Takes the leader that a server names in its refusal. If that is the very endpoint that was asked, another server has answered there. */
static void on_redirect(struct meta_member_port *from, struct slice body)
{
    struct leader_msg m;

    if (body.len == 0 || wire_decode(body, &leader_msg_schema, &from->link->arena, &m) < 0)
        return;
    if (m.endpoint.n == strlen(from->endpoint) && memcmp(m.endpoint.p, from->endpoint, m.endpoint.n) == 0)
        env_doubt(from->port);
    on_leader_msg(from->link, &m);
}

static void on_not_leader(struct rpc *r, struct slice body)
{
    struct link *l = r->link;
    unsigned was = r->tries;

    if (r->member == l->leader && !r->anywhere)
        l->leader_known = false;
    on_redirect(&l->members[r->member], body);
    if (r->tries != was)
        return; /* sent on */
    if (r->anywhere) {
        rpc_transmit(r, l->leader);
        return;
    }
    r->redirected = true;
    if (!l->leader_known) {
        if (r->member == l->leader)
            l->leader = meta_member_behind(l, l->leader, 1);
        r->next_at = env_now(l->env) + 20 * NS_PER_MS + env_random(l->env) % (20 * NS_PER_MS);
        r->refused = true;
    }
}

static void rpc_tick(struct env_timer *t)
{
    struct link *l = container_of(t, struct link, rpc_timer);
    uint64_t now = env_now(l->env);
    unsigned beside = meta_members_beside(l);
    struct rpc *r, *tmp;

    DL_FOREACH_SAFE(l->inflight, r, tmp)
    {
        if (rpc_is_fenced(r)) {
            rpc_finish(r, -TC_E_ROFS, NULL);
            continue;
        }
        if (now < r->next_at || (!r->no_session && l->state != SESSION_VALID))
            continue;
        if (r->anywhere)
            l->members[r->member].avoided_until = now + AVOID_NS;
        /* Silence: the leader may be gone, so the next member is asked too. */
        if (r->refused || r->tries % 2 == 0 || beside == 0 || !TC_RULE(ASK_NEXT))
            rpc_transmit(r, l->leader);
        else
            rpc_transmit(r, meta_member_behind(l, l->leader, 1 + r->tries / 2 % beside));
    }
    if (l->inflight)
        env_timer_set(l->env, t, now + 25 * NS_PER_MS);
}

/* ---- answers -------------------------------------------------------------------------------------------------- */

/* "Not now": the same request again later. */
static bool is_transient(int status)
{
    switch (status) {
    case -TC_E_NO_QUORUM:
    case -TC_E_BACKPRESSURE:
    case -TC_E_LEASE_CONFLICT:
    case -TC_E_NO_MAP:
    case -TC_E_STALE_MAP:
        return true;
    default:
        return false;
    }
}

/*
 * The leader refuses every request that follows a lost operation. Most do not depend on it, such as a commit that covers other files too,
 * and are sent again (PROTOCOL 11.4).
 */
static bool is_refused_needlessly(const struct rpc *r, int status)
{
    return status == -TC_E_FENCED && (r->after || r->reordered) && !r->behind_lost && TC_RULE(LOSS_ALONE);
}

static bool is_truncation(const struct rpc *r)
{
    return r->type == MSG_SETATTR && (((const struct setattr_req *)r->req)->mask & SET_SIZE);
}

/* It means nothing in another session. */
static bool is_about_leases(const struct rpc *r)
{
    return r->type == MSG_COMMIT || r->type == MSG_LEASE_GET_X || r->type == MSG_SESSION_CLOSE || r->type == MSG_LOCK ||
           r->type == MSG_LOCK_END;
}

/* Whether @r must fail if it follows a lost operation. In a new session, any change would meet other names than its caller saw. */
static bool fails_behind_loss(const struct rpc *r)
{
    if (!r->link->session)
        return r->mutation && !is_about_leases(r);
    return ns_op_has(r->type, NS_DELETES) || is_truncation(r);
}

void rpc_operation_lost(struct link *l, uint64_t op)
{
    struct rpc *const lists[] = {l->inflight, l->rpc_queue};

    for (unsigned k = 0; k < ARRAY_SIZE(lists); k++) {
        for (struct rpc *r = lists[k]; r; r = r->next)
            r->behind_lost = r->behind_lost || (r->after >= op && fails_behind_loss(r));
    }
}

/* The reply may describe an inode as it was before a change of this client, which has forgotten the inode and so could not tell. */
static bool may_precede_forgotten_change(const struct rpc *r)
{
    return (r->type == MSG_LOOKUP || r->type == MSG_READDIR) && r->own_changes < r->link->forgotten_change && TC_RULE(FORGOTTEN_CHANGE);
}

static void on_reply(struct meta_member_port *m, const struct wire_header *h, struct slice body)
{
    struct link *l = m->link;
    struct rpc *r = (h->id & 0xffff) < RPC_MAX ? l->slots[h->id & 0xffff] : NULL;
    int status = tc_error_from_wire(h->status);
    void *res = NULL;
    bool needless;

    if (!r || r->id != h->id || r->type != h->type)
        return; /* late or doubled */
    m->no_genesis = status == -TC_E_NO_GENESIS;
    if (m->no_genesis)
        env_doubt(m->port); /* A new server may have taken over the address. */
    needless = is_refused_needlessly(r, status);
    if ((status == 0 || needless) && r->after > l->settled) { /* It has overtaken the reply to the batch, without which it is misread. */
        r->next_at = env_now(l->env) + RPC_RESEND_NS / 4;
        r->refused = true;
        return;
    }
    if (status == 0 && may_precede_forgotten_change(r)) {
        r->own_changes = l->own_changes;
        rpc_renew(r);
        r->next_at = env_now(l->env);
        r->refused = true;
        return;
    }
    if (status == -TC_E_NOT_LEADER || status == -TC_E_SHUTDOWN || status == -TC_E_NO_GENESIS) {
        bool all = true;

        for (unsigned i = 0; i < l->n_members; i++)
            all = all && l->members[i].no_genesis;
        if (!all || r->type != MSG_SESSION_OPEN) {
            r->member = (unsigned)(m - l->members);
            on_not_leader(r, status == -TC_E_NOT_LEADER ? body : slice_of(NULL, 0));
            return;
        }
    }
    if ((status == -TC_E_LEASE_CONFLICT || needless) && r->mutation && r->seq && r->session == l->session) {
        if (resume_is_resolving(r)) { /* It asked only about this seq, and nothing would finish another. */
            rpc_finish(r, -TC_E_LEASE_CONFLICT, NULL);
            return;
        }
        seq_finished(l, r->seq); /* an entry: this seq has had its answer; the next one is given when it is sent again */
        r->seq = 0;
        rpc_renew(r);
    }
    if (is_transient(status) || needless) {
        r->next_at = env_now(l->env) + 50 * NS_PER_MS + env_random(l->env) % (50 * NS_PER_MS);
        r->refused = true;
        return;
    }
    if ((status == -TC_E_SESSION_EXPIRED || status == -TC_E_SESSION_UNKNOWN) && !r->no_session) {
        if (!r->mutation || r->session == l->session)
            session_ended(l); /* decides what becomes of this request, too */
        return;
    }
    if (status == -TC_E_WRONG_CLUSTER && l->cluster_tag != h->cluster && l->state == SESSION_OPENING && !l->session) {
        l->cluster_tag = h->cluster;
    }
    if (status == 0 && r->res_schema) {
        res = tc_malloc(r->res_schema->size);
        if (wire_decode(body, r->res_schema, &l->arena, res) < 0) {
            LOG_WARN("client", "cannot decode a reply from the metadata server; retrying", "type=%u", r->type);
            free(res);
            r->next_at = env_now(l->env) + RPC_RESEND_NS;
            return;
        }
    }
    if (status == 0 && !l->leader_known && !r->anywhere) {
        l->leader = (unsigned)(m - l->members);
        l->leader_known = true;
    }
    trace_reply(l->env, r->type, r->req, 0, r->mutation || r->type == MSG_STREAM, r->sent_at);
    if (r->tries == 1 && !r->mutation)
        quorum_time_metadata(l->quorum, env_now(l->env) - r->sent_at);
    resume_save_reply(l, r, status, body);
    rpc_finish(r, status, status == 0 && !r->res_schema ? &body : res);
    free(res);
}

static void on_notice(struct link *l, const struct wire_header *h, struct slice body)
{
    union {
        struct leader_msg leader;
        struct recall_msg recall;
        struct lock_notice lock;
    } m;

    if (h->type == MSG_LEADER && wire_decode(body, &leader_msg_schema, &l->arena, &m.leader) == 0)
        on_leader_msg(l, &m.leader);
    else if (h->type == MSG_RECALL && wire_decode(body, &recall_msg_schema, &l->arena, &m.recall) == 0)
        l->owner->recalled(l->client, &m.recall);
    else if (h->type == MSG_LOCK_NOTICE && wire_decode(body, &lock_notice_schema, &l->arena, &m.lock) == 0)
        l->owner->lock_noticed(l->client, &m.lock);
}

void rpc_on_msg(void *arg, uint64_t peer TC_UNUSED, struct buf *head, struct buf *payload TC_UNUSED)
{
    struct meta_member_port *m = arg;
    struct link *l = m->link;
    struct wire_header h;
    struct slice body;

    if (wire_check_frame(slice_of(head->data, head->len), &h, &body) < 0) {
        l->stats->errors++;
        return;
    }
    /* Whoever leads says which cluster this is: any other may have the files of another, and not know it yet. */
    if (!l->cluster_tag && h.kind == WIRE_REPLY && h.type == MSG_SESSION_OPEN && h.status == 0)
        l->cluster_tag = h.cluster;
    if (rpc_is_foreign(&h, l->cluster_tag) && (l->session || l->previous)) {
        env_doubt(m->port);
        return;
    }
    wire_arena_reset(&l->arena);
    if (h.kind == WIRE_NOTICE) {
        on_notice(l, &h, body);
    } else if (h.kind == WIRE_REPLY && h.type == MSG_KEEPALIVE) {
        struct keepalive_res res = {0};
        int status = tc_error_from_wire(h.status);

        if (status == -TC_E_NOT_LEADER) {
            on_redirect(m, body);
            return;
        }
        if (status == 0 && wire_decode(body, &keepalive_res_schema, &l->arena, &res) < 0)
            return;
        if (status == 0 && !l->leader_known)
            follow(l, (unsigned)(m - l->members));
        session_on_keepalive(l, h.id, status, &res);
    } else if (h.kind == WIRE_REPLY) {
        on_reply(m, &h, body);
    }
}

/*
 * Servers announce a new leader to the clients that they have heard from in the last minute. An idle client would otherwise notice the
 * change only when a keepalive stays unanswered, and the new leader makes other clients wait for its lease list (PROTOCOL 2.6).
 */
static void greet_followers(struct link *l)
{
    if (env_now(l->env) < l->greet_at)
        return;
    l->greet_at = env_now(l->env) + GREET_NS;
    for (unsigned i = 0; i < l->n_members; i++) {
        if (i != l->leader && l->members[i].port && !l->members[i].gone) /* No request has the ID 0, so the reply is dropped. */
            (void)rpc_send_request(l->members[i].port, l->cluster_tag, 0, MSG_WHO_LEADS, &empty_msg_schema, &(struct empty_msg){0}, NULL);
    }
}

void meta_send_keepalive(struct link *l, uint64_t id, bool next_member)
{
    struct keepalive_req req = {
        .ctx = {.session = l->session, .incarnation = l->incarnation, .watermark = l->watermark,
                .gen_term = l->gen_term, .gen_n = l->gen_n},
        .has_ctx = true,
        .map_epoch = l->map ? l->map->epoch : 0,
        .caching = l->gen_term != 0 && !l->listing,
        .progress = l->recall_landed,
        .level = LEVEL_NOW,
        .locked_files = l->locked_files,
        .fenced = l->fenced,
        .version = wire_str_of(tc_version),
        .commit = wire_str_of(tc_commit),
    };
    uint64_t mute[MUTE_MAX];
    char *counts = l->owner->counts(l->client);
    struct buf *activity = l->activity ? activity_take(l->activity) : NULL;
    unsigned others = MAX(meta_members_beside(l), 1u);
    unsigned to = next_member ? meta_member_behind(l, l->leader, 1 + (unsigned)(env_random(l->env) % others)) : l->leader;

    l->stats->keepalives++;
    if (counts)
        req.stats = wire_str_of(counts);
    if (activity)
        req.activity = (struct wire_bin){activity->data, activity->len};
    if (l->quorum)
        req.mute = (struct wire_u64s){mute, quorum_mute(l->quorum, mute, MUTE_MAX)};
    if (!TC_RULE(ASK_NEXT))
        to = l->leader;
    if (l->members[to].port) /* next one follows */
        (void)rpc_send_request(l->members[to].port, l->cluster_tag, id, MSG_KEEPALIVE, &keepalive_req_schema, &req, NULL);
    free(counts);
    buf_unref(activity);
    greet_followers(l);
}

/* ---- sessions come and go --------------------------------------------------------------------------------------- */

void rpc_session_valid(struct link *l)
{
    struct rpc *r, *tmp;

    DL_FOREACH_SAFE(l->inflight, r, tmp)
    {
        if (!r->no_session)
            rpc_transmit(r, l->leader);
    }
    rpc_pump(l);
}

static void fate_done(struct rpc *f, int status, const void *res);

/* Its caller has to start again in the next session, because the lease or the lock that it relied on is gone. */
static bool changes_file(const struct rpc *r)
{
    return r->type == MSG_CLONE || r->type == MSG_SETATTR || r->type == MSG_SETXATTR || r->type == MSG_REMOVEXATTR;
}

/* Ask what became of @r, which was in flight when its session ended. */
static void fate_ask(struct rpc *r)
{
    struct fate_req req = {.old_session = r->session, .seqs = {&r->seq, 1}};

    RPC_BY(r->link, MSG_FATE, RPC_READ, fate_req, &req, fate_res, fate_done, r);
}

static void fate_done(struct rpc *f, int status, const void *res)
{
    struct rpc *r = f->arg;
    struct link *l = r->link;
    const struct fate_res *fate = res;
    void *out = NULL;
    int kept;

    if (status == 0 && fate->items.n == 1 && fate->items.items[0].known) {
        const struct fate_item *it = &fate->items.items[0];

        kept = tc_error_from_wire(it->status);
        if (kept == 0 && r->res_schema) {
            out = tc_malloc(r->res_schema->size);
            if (wire_decode(slice_of(it->body.p, it->body.n), r->res_schema, &l->arena, out) < 0)
                memset(out, 0, r->res_schema->size);
        }
        resume_save_reply(l, r, kept, slice_of(it->body.p, it->body.n));
        r->gen_term = r->gen_n = 0; /* its grants were another session's */
        r->done(r, kept, out);
        free(out);
        rpc_free(r);
        return;
    }
    if (status == -TC_E_FENCED) { /* the old session is another key's: it may have been done, and is not done twice */
        r->done(r, status, NULL);
        rpc_free(r);
        return;
    }
    if (r->behind_lost) {
        rpc_tell(r, -TC_E_IO, NULL);
        return;
    }
    if (changes_file(r)) {
        r->done(r, -TC_E_CROSSED, NULL); /* meant for the X of then, and what is saved of it comes first */
        rpc_free(r);
        return;
    }
    r->seq = 0;
    r->tries = 0;
    rpc_go(r);
}

/* Like is_about_leases(), for requests that have no seq. A batch would be counted in the next session's stream. */
static bool ends_with_its_session(const struct rpc *r)
{
    return r->type == MSG_LEASE_RELEASE || r->type == MSG_RECALL_ACK || r->type == MSG_LEASE_LIST || r->type == MSG_STREAM;
}

void rpc_session_expired(struct link *l, uint64_t old_session)
{
    struct rpc *r, *tmp, *lost = NULL, *unsent = NULL;

    DL_FOREACH_SAFE(l->inflight, r, tmp)
    {
        if (!r->mutation || r->no_session || r->session != old_session)
            continue;
        ASSERT(l->slots[r->id & 0xffff] == r);
        l->slots[r->id & 0xffff] = NULL;
        r->id = 0;
        DL_DELETE(l->inflight, r);
        l->n_inflight--;
        DL_APPEND(lost, r);
    }
    l->next_seq = 1;
    l->watermark = 0;
    memset(l->seq_done, 0, sizeof(l->seq_done));
    DL_FOREACH_SAFE(l->rpc_queue, r, tmp)
    {
        r->after = 0;
        if (!r->behind_lost && !ends_with_its_session(r) && !changes_file(r) && r->type != MSG_LEASE_GET_X)
            continue;
        DL_DELETE(l->rpc_queue, r);
        DL_APPEND(unsent, r);
    }
    DL_FOREACH_SAFE(unsent, r, tmp)
    {
        rpc_tell(r, r->behind_lost ? -TC_E_IO : changes_file(r) ? -TC_E_CROSSED : -TC_E_FENCED, NULL);
    }
    DL_FOREACH_SAFE(lost, r, tmp)
    {
        DL_DELETE(lost, r);
        r->after = 0;
        if (is_about_leases(r)) {
            r->done(r, -TC_E_FENCED, NULL); /* meant the old session's leases alone */
            rpc_free(r);
        } else if (TC_RULE(FATE)) {
            fate_ask(r);
        } else {
            r->seq = 0;
            r->tries = 0;
            rpc_go(r);
        }
    }
    DL_FOREACH_SAFE(l->inflight, r, tmp)
    {
        if (r->no_session || r->mutation)
            continue;
        r->after = 0;
        rpc_renew(r); /* late answers bear the old session's grants, or its end */
        if (ends_with_its_session(r))
            rpc_finish(r, -TC_E_FENCED, NULL);
    }
}
