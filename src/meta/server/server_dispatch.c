/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The member's port: what comes in and goes to whom, and answers.
 *
 * Requests for the leader that arrive between its election and its first applied entry, or while its lease is
 * unsure, are held and dispatched when it is ready; they are redirected when it stops to lead. A request at the bottom of a deep tree is
 * also held while the leader reads its ancestors.
 */
#include "meta/server/requests.h"

#include "common/base/steps.h"
#include "meta/backup/server_history.h"
#include "meta/clients/server_clients.h"
#include "meta/replica/replica_probes.h"
#include "meta/restore/server_abandon.h"

/* ---- replies ---- */

/* What was read from a damaged store is nobody's answer: this member ends in the next turn, another one leads. */
static bool store_whole(struct meta_server *s)
{
    if (!s->fsm || fsm_store_error(s->fsm) == 0 || s->failed)
        return true;
    server_turn(s);
    return false;
}

void server_reply(struct meta_server *s, uint64_t peer, uint64_t id, uint16_t type, int status,
                  const struct wire_schema *schema, const void *body)
{
    struct wire_header h = {
        .kind = WIRE_REPLY, .type = type, .status = tc_error_to_wire(status), .id = id, .cluster = s->cluster_tag};

    if (!store_whole(s))
        return;
    s->n.replies++;
    events_answered(s, peer, id, status);
    (void)env_send(s->port, peer, wire_encode_frame(&h, schema, body), NULL); /* lost: the requester asks again */
}

void server_reply_body(struct meta_server *s, uint64_t peer, uint64_t id, uint16_t type, int status, struct slice body)
{
    struct wire_header h = {
        .kind = WIRE_REPLY, .type = type, .status = tc_error_to_wire(status), .id = id, .cluster = s->cluster_tag};

    if (!store_whole(s))
        return;
    s->n.replies++;
    events_answered(s, peer, id, status);
    (void)env_send(s->port, peer, wire_frame_of_body(&h, body), NULL); /* as above */
}

void server_leader_msg(struct meta_server *s, struct leader_msg *m)
{
    const char *endpoint;

    *m = (struct leader_msg){.term = replica_term(s->replica), .leader = replica_leader(s->replica)};
    endpoint = replica_endpoint(s->replica, m->leader);
    if (endpoint)
        m->endpoint = wire_str_of(endpoint);
}

void server_reply_not_leader(struct meta_server *s, uint64_t peer, uint64_t id, uint16_t type)
{
    struct leader_msg m;

    server_leader_msg(s, &m);
    server_reply(s, peer, id, type, -TC_E_NOT_LEADER, &leader_msg_schema, &m);
}

/* ---- held requests ---- */

void server_hold(struct meta_server *s, uint64_t peer, struct buf *head, struct buf *payload)
{
    struct held *h;

    if (s->n_held >= HELD_MAX || s->held_bytes + head->len > s->cfg.memory.requests)
        return; /* the requester asks again */
    h = tc_calloc(1, sizeof(*h));
    h->peer = peer;
    h->head = buf_ref(head);
    h->payload = payload ? buf_ref(payload) : NULL;
    h->at = env_now(s->env);
    h->preload = s->preload.request;
    DL_APPEND(s->held, h);
    s->n_held++;
    s->held_bytes += head->len;
    s->n.held++;
}

void server_held_release(struct meta_server *s, bool drop)
{
    const struct work_budget budget = work_budget();
    uint64_t now = env_now(s->env);

    for (unsigned n = s->n_held; n > 0; n--) {
        struct held *h = s->held;

        if (!work_left(&budget)) {
            server_turn(s);
            return;
        }
        DL_DELETE(s->held, h);
        ASSERT(s->held_bytes >= h->head->len);
        s->n_held--;
        s->held_bytes -= h->head->len;
        step_part(STEP_TASK, "held requests");
        s->preload.request = h->preload;
        if (!drop && now - h->at < 3 * NS_PER_S)
            server_dispatch(s, h->peer, h->head, h->payload);
        s->preload.request = (struct fsm_preload){0};
        buf_unref(h->head);
        buf_unref(h->payload);
        free(h);
    }
}

/* ---- dispatch ---- */

static void peer_seen(struct meta_server *s, uint64_t peer)
{
    struct meta_peer *p;

    HASH_FIND(hh, s->peers, &peer, sizeof(peer), p);
    if (!p) {
        if (HASH_COUNT(s->peers) >= PEERS_MAX) {
            p = s->peers; /* the oldest connection */
            HASH_DEL(s->peers, p);
        } else {
            p = tc_calloc(1, sizeof(*p));
        }
        p->peer = peer;
        HASH_ADD(hh, s->peers, peer, sizeof(p->peer), p);
    }
    p->heard_at = env_now(s->env);
}

/* Tell whoever spoke to this member who leads: a client need not wait for a silence to end. */
void server_announce(struct meta_server *s)
{
    struct wire_header h = {.kind = WIRE_NOTICE, .type = MSG_LEADER, .cluster = s->cluster_tag};
    struct meta_peer *p, *tmp;
    struct leader_msg m;
    struct buf *b;

    server_leader_msg(s, &m);
    b = wire_encode_frame(&h, &leader_msg_schema, &m);
    HASH_ITER(hh, s->peers, p, tmp)
    {
        if (env_now(s->env) - p->heard_at > 60 * NS_PER_S ||
            env_send(s->port, p->peer, buf_ref(b), NULL) == -TC_E_UNREACHABLE) {
            HASH_DEL(s->peers, p);
            free(p);
        }
    }
    buf_unref(b);
}

static bool has_ctx(const struct wire_schema *schema)
{
    return schema->n_fields && schema->fields[0].kind == WIRE_SUB && schema->fields[0].sub == &req_ctx_schema;
}

/* Holds @q for a later step if it needs the ancestors of its inodes, and they take more than one budget to read. */
static bool ancestors_hold(struct meta_server *s, const struct request *q, struct buf *head, struct buf *payload)
{
    const bool walks = (ns_op_find(q->type) && q->type != MSG_STREAM) || q->type == MSG_STATFS || q->type == MSG_QUOTA;
    const bool holds = walks && !fsm_preload_request(s->fsm, schema_of(q->type, WIRE_REQUEST), q->msg, &s->preload.request);

    if (holds) {
        server_hold(s, q->peer, head, payload);
        server_turn(s);
    }
    s->preload.request = (struct fsm_preload){0};
    return holds;
}

/* A well-formed request of a known type. */
static void dispatch_request(struct meta_server *s, const struct wire_header *h, struct request *q, struct buf *head,
                             struct buf *payload)
{
    const struct request_kind *kind = request_kind(q->type);

    /* A dump that has begun continues on this server, whichever is the leader now. */
    if (kind->needs == NEEDS_NOTHING || (q->type == MSG_DUMP && ((const struct dump_req *)q->msg)->id)) {
        kind->handler(s, q);
        return;
    }
    if (!replica_formatted(s->replica) || !s->fsm || (fsm_loading(s->fsm) && q->type != MSG_LOAD)) {
        server_reply(s, q->peer, q->id, q->type, -TC_E_NO_GENESIS, NULL, NULL);
        return;
    }
    if (h->cluster && s->cluster_tag && h->cluster != s->cluster_tag) {
        /* That ends who asks. A member that knows no leader may itself be the one with the wrong files. */
        server_reply(s, q->peer, q->id, q->type, replica_leader(s->replica) ? -TC_E_WRONG_CLUSTER : -TC_E_NOT_LEADER, NULL, NULL);
        return;
    }
    if (!s->failed && anywhere_begin(s, q))
        return;
    if (!replica_leads(s->replica) || s->failed || (q->ctx && q->ctx->anywhere)) {
        server_reply_not_leader(s, q->peer, q->id, q->type);
        return;
    }
    history_compare(s, q);
    if (q->type == MSG_DUMP && history_objection(s)) { /* An operator may want to keep the outdated state. */
        dump_request(s, q);
        return;
    }
    if (!server_ready(s)) {
        server_hold(s, q->peer, head, payload);
        return;
    }
    if ((q->ctx || q->type == MSG_SESSION_OPEN) && abandon_quiesces(s))
        return; /* the client asks again */
    if (evict_refuses(s, q) || stream_holds(s, q, head, payload) || ancestors_hold(s, q, head, payload))
        return;
    events_command(s, q);
    if (kind->needs == NEEDS_COMMITTED)
        read_request(s, q);
    else
        kind->handler(s, q);
}

static void bad_message(struct meta_server *s, uint64_t peer, const struct wire_header *h, int err)
{
    s->n.bad++;
    LOG_WARN("meta", "rejected a message", "type=%s error=\"%s\"", msg_name(h->type), tc_strerror(err));
    if (h->kind == WIRE_REQUEST)
        server_reply(s, peer, h->id, h->type, err, NULL, NULL);
}

void server_dispatch(struct meta_server *s, uint64_t peer, struct buf *head, struct buf *payload)
{
    union {
        max_align_t align;
        uint8_t bytes[MSG_STRUCT_MAX];
    } msg;
    const struct wire_schema *schema;
    struct wire_header h = {0}, said = {.kind = WIRE_NOTICE}; /* no frame: it gets no answer from keys_admit() */
    struct env_sender who;
    struct slice body;
    struct request q;
    int r;

    s->n.requests++;
    if (s->lead)
        lead_awake(s);
    (void)!wire_peek_header(slice_of(head->data, head->len), &said);
    if (!keys_admit(s, peer, &said, &who))
        return;
    r = wire_check_frame(slice_of(head->data, head->len), &h, &body);
    if (r < 0) {
        bad_message(s, peer, &h, r);
        return;
    }
    if (h.type == MSG_RAFT || (h.type == MSG_RAFT_RAISED && s->cfg.level != LEVEL_RELEASED)) {
        if (who.kind == SENDER_CLIENT)
            return; /* no member of the group */
        keys_raft(s, &who);
        if (replica_recv(s->replica, &h, body, payload))
            (void)env_send(s->port, peer, replica_abandoned_verdict(s->replica), NULL); /* lost: it asks for votes again */
        return;
    }
    if (h.type == MSG_ABANDONED && who.kind != SENDER_CLIENT && replica_abandoned_recv(s->replica, &h, body))
        (void)env_send(s->port, peer, replica_abandoned_verdict(s->replica), NULL); /* as above */
    if (h.type == MSG_PEER_PROBE && who.kind != SENDER_CLIENT)
        replica_probe_recv(s->replica, &h, body);
    if (h.kind != WIRE_REQUEST)
        return; /* an answer that nobody here waits for */
    peer_seen(s, peer);
    schema = schema_of(h.type, WIRE_REQUEST);
    if (!request_kind(h.type) || schema->size > sizeof(msg)) {
        bad_message(s, peer, &h, -TC_E_BAD_MESSAGE);
        return;
    }
    wire_arena_reset(&s->arena);
    r = wire_decode(body, schema, &s->arena, &msg);
    if (r < 0) {
        bad_message(s, peer, &h, r);
        return;
    }
    q = (struct request){.peer = peer, .id = h.id, .type = h.type, .frame = head, .body = body, .msg = &msg};
    if (has_ctx(schema))
        q.ctx = q.msg;
    step_rename(STEP_REQUEST, msg_name(h.type));
    step_about(q.ctx ? q.ctx->session : 0, wire_first_ino(schema, &msg));
    if (!keys_allow(s, &who, &q))
        return;
    dispatch_request(s, &h, &q, head, payload);
}

void server_on_msg(void *arg, uint64_t peer, struct buf *head, struct buf *payload)
{
    server_dispatch(arg, peer, head, payload);
}
