/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The quorum engine: stores and their queues, one message per store and turn, matching of answers.
 * What a write or a read makes of the answers is in quorum_write.c and quorum_read.c.
 *
 * Ownership: operations belong to their callers' structs and leave by done(); requests and stores belong
 * to the engine. Everything runs on the loop.
 */
#include "client/quorum/quorum_internal.h"
#include "client/quorum/request_trace.h"

#include "common/base/log.h"
#include "common/wire/rpc.h"

static void send_task(struct env_task *t);
static void sweep(struct env_timer *t);

int quorum_open(struct env *env, const struct quorum_owner *owner, uint64_t cluster_tag, struct quorum **ret_q)
{
    struct quorum *q = tc_calloc(1, sizeof(*q));

    q->env = env;
    q->owner = *owner;
    q->cluster_tag = cluster_tag;
    q->next_id = env_random(env) | 1;
    q->message_max = QUORUM_MSG_BYTES_MAX;
    q->send_task.fn = send_task;
    q->sweep_timer.fn = sweep;
    *ret_q = q;
    return 0;
}

static void request_free(struct quorum *q, struct qrequest *req)
{
    for (uint32_t i = 0; i < req->n; i++) {
        if (req->items[i].it)
            req->items[i].it->req = NULL;
    }
    HASH_DEL(q->by_id, req);
    DL_DELETE(req->store->requests, req);
    ASSERT(req->store->n_requests > 0 && req->store->bytes_in_flight >= req->bytes);
    req->store->n_requests--;
    req->store->bytes_in_flight -= req->bytes;
    free(req);
}

static void store_free(struct quorum *q, struct qstore *s)
{
    while (s->requests)
        request_free(q, s->requests);
    ASSERT(!s->write_queue && !s->read_queue);
    env_port_close(s->port);
    HASH_DEL(q->stores, s);
    free(s->endpoint);
    free(s);
}

void quorum_reads_only(struct quorum *q, bool on)
{
    q->reads_only = on;
}

void quorum_limit_messages(struct quorum *q, uint64_t bytes, uint64_t kept_bytes)
{
    q->message_max = bytes;
    q->payload_max = kept_bytes;
}

void quorum_count(struct quorum *q, struct mount_stats *counts)
{
    q->counts = counts;
}

void quorum_close(struct quorum *q)
{
    struct qop *op, *tmp;
    struct qstore *s, *stmp;

    if (!q)
        return;
    DL_FOREACH_SAFE(q->ops, op, tmp)
    {
        if (op->kind == QOP_WRITE)
            qwrite_free((struct qwrite_op *)op);
        else
            qread_free((struct qread_op *)op);
    }
    qseek_close(q);
    reply_sums_close(q);
    relay_fini(q);
    HASH_ITER(hh, q->stores, s, stmp)
    {
        store_free(q, s);
    }
    wire_arena_fini(&q->arena);
    free(q->near.nodes);
    env_defer_cancel(q->env, &q->send_task);
    env_timer_cancel(q->env, &q->sweep_timer);
    env_timer_cancel(q->env, &q->link.timer);
    free(q);
}

void qop_init(struct quorum *q, struct qop *op, enum qop_kind kind)
{
    op->q = q;
    op->kind = kind;
    op->started = env_now(q->env);
    op->resend_delay = QUORUM_RESEND_MIN;
    DL_APPEND(q->ops, op);
}

void qop_fini(struct qop *op)
{
    for (unsigned i = 0; i < op->n_items; i++)
        qitem_leave(&op->items[i]);
    env_timer_cancel(op->q->env, &op->timer);
    DL_DELETE(op->q->ops, op);
}

/* Room for one more store: an operation that outlives many maps forgets those that have left the group. */
static unsigned item_room(struct qop *op, const struct map_pg *pg)
{
    unsigned i = op->n_items;

    if (i < QUORUM_ITEMS_MAX) {
        op->n_items++;
        return i;
    }
    for (i = 0; i < op->n_items && map_is_voter(pg, op->items[i].store); i++)
        ;
    ASSERT(i < op->n_items); /* a group and its next one fit */
    qitem_leave(&op->items[i]);
    if (op->kind == QOP_READ)
        qread_forget((struct qread_op *)op, i);
    return i;
}

static void add_item(struct qop *op, const struct map_pg *pg, uint64_t store, uint8_t set)
{
    for (unsigned i = 0; i < op->n_items; i++) {
        if (op->items[i].store == store) {
            op->items[i].set |= set;
            return;
        }
    }
    op->items[item_room(op, pg)] = (struct qitem){.op = op, .store = store, .set = set};
}

bool qop_place(struct qop *op, uint64_t ino, uint32_t index)
{
    struct map *m = op->q->owner.map(op->q->owner.arg);
    const struct map_pg *pg;

    if (!m || !m->pgs) {
        op->blocked = true;
        return false;
    }
    op->pg = map_pg_of(m, ino, index);
    pg = &m->pgs[op->pg];
    op->pg_epoch = pg->epoch;
    op->quorums = pg->quorums;
    op->next_w = !pg->n_next ? 0 : TC_RULE(BOTH_QUORUMS) ? pg->next_quorums.w : pg->quorums.w;
    for (unsigned i = 0; i < op->n_items; i++)
        op->items[i].set = 0;
    for (unsigned i = 0; i < pg->n; i++)
        add_item(op, pg, pg->voters[i], QSET_C1);
    for (unsigned i = 0; i < pg->n_next; i++)
        add_item(op, pg, pg->next[i], QSET_C2);
    return true;
}

struct qstore *quorum_store(struct quorum *q, uint64_t id)
{
    struct qstore *s;

    HASH_FIND(hh, q->stores, &id, sizeof(id), s);
    return s;
}

bool qstore_suspect(const struct qstore *s, uint64_t now)
{
    if (!s || !(s->other || (s->silent_since && now > s->silent_since + QUORUM_SUSPECT_AFTER + quorum_allowance(s->q))))
        return false;
    return now <= s->last_sent + QUORUM_SILENT_AFTER + quorum_allowance(s->q); /* else it is due to be tried again */
}

/* Are you there? A store answers that from memory, and nobody waits for it. */
void qstore_ping(struct qstore *s, uint64_t now)
{
    struct wire_header h = {.kind = WIRE_REQUEST, .type = MSG_MAP_GET, .id = s->q->next_id++, .cluster = s->q->cluster_tag};
    struct map_get_req body = {.have = UINT64_MAX, .store = s->id};

    s->pinged = now;
    if (!s->mute_since)
        s->mute_since = now;
    if (s->first_ping < s->mute_since)
        s->first_ping = now;
    (void)env_send(s->port, 0, wire_encode_frame(&h, &map_get_req_schema, &body), NULL); /* no connection: no answer either */
}

unsigned quorum_mute(struct quorum *q, uint64_t *ids, unsigned max)
{
    const struct map *m = q->owner.map(q->owner.arg);
    uint64_t now = env_now(q->env);
    struct qstore *s, *tmp;
    unsigned n = 0;

    HASH_ITER(hh, q->stores, s, tmp)
    {
        if (!s->mute_since || now < s->mute_since + QUORUM_PING_EVERY || !m || !map_store_there(m, s->id))
            continue;
        if (now >= s->pinged + QUORUM_PING_EVERY)
            qstore_ping(s, now);
        if (n < max && now > s->mute_since + QUORUM_MUTE_AFTER)
            ids[n++] = s->id;
    }
    return n;
}

bool quorum_undersized(struct quorum *q, uint64_t ino, uint32_t index)
{
    const struct map *m = q->owner.map(q->owner.arg);
    const struct map_pg *pg = m && m->pgs ? &m->pgs[map_pg_of(m, ino, index)] : NULL;

    return pg && pg->n < pg->quorums.w;
}

void quorum_stale_map(struct quorum *q)
{
    q->owner.look_map(q->owner.arg);
}

/* ---- answers ---- */

static void fail_item(struct qitem *it, int status)
{
    struct qop *op = it->op;

    it->state = QITEM_FAILED;
    it->status = status;
    if (op->kind == QOP_WRITE)
        qwrite_on_fail((struct qwrite_op *)op, it, status);
    else if (it->to_holder)
        direct_on_reply((struct qread_op *)op, status, NULL);
    else
        qread_on_fail((struct qread_op *)op, it, status);
}

/* Take item @i out of the request; NULL if its operation no longer cares. */
static struct qitem *take_item(struct qrequest *req, uint32_t i)
{
    struct qitem *it = req->items[i].it;

    if (it) {
        req->items[i].it = NULL;
        ASSERT(it->req == req && it->state == QITEM_SENT);
        it->req = NULL;
        it->state = QITEM_IDLE;
    }
    return it;
}

static void fail_request(struct qrequest *req, int status)
{
    if (req->seek)
        qseek_on_fail(TAKE(req->seek), req->store->id);
    for (uint32_t i = 0; i < req->n; i++) {
        struct qitem *it = take_item(req, i);

        if (it)
            fail_item(it, status);
    }
}

static void on_write_res(struct qrequest *req, const struct write_res *res)
{
    req->store->cannot_relay = !res->can_relay;
    if (res->items.n != req->n) {
        fail_request(req, -TC_E_BAD_MESSAGE);
        return;
    }
    for (uint32_t i = 0; i < req->n; i++) {
        struct qitem *it = take_item(req, i);

        if (it)
            qwrite_on_result((struct qwrite_op *)it->op, it, &res->items.items[i]);
    }
}

static void on_read_res(struct qrequest *req, const struct read_res *res, struct buf *payload)
{
    uint64_t off = 0;

    if (res->items.n != req->n) {
        fail_request(req, -TC_E_BAD_MESSAGE);
        return;
    }
    for (uint32_t i = 0; i < req->n; i++) {
        const struct read_result *rr = &res->items.items[i];
        uint64_t len = req->items[i].want_data && rr->status == 0 ? qread_payload_bytes(rr) : 0;
        struct qitem *it = take_item(req, i);

        if (it) {
            bool fits = len == 0 || (payload && off + len <= payload->len);

            if (!fits)
                fail_item(it, -TC_E_BAD_MESSAGE);
            else if (qread_on_result((struct qread_op *)it->op, it, rr, payload, off) < 0)
                fail_item(it, -TC_E_BAD_MESSAGE);
        }
        off += len;
    }
    qstore_time_round_trip(req->store, req->sent_at, off);
    if (payload)
        qstore_time_read(req->store, req->sent_at, payload->len);
}

static void learn_latency(struct qstore *s, uint64_t latency)
{
    uint64_t step = s->hedge_estimate / 16 + 1;

    /* Stochastic quantile: rests where 19 of 20 answers are quicker. */
    if (latency > s->hedge_estimate + quorum_round_trip(s->q))
        s->hedge_estimate += step;
    else
        s->hedge_estimate -= MIN(step / 19, s->hedge_estimate);
    s->hedge_estimate = MAX(QUORUM_HEDGE_MIN, MIN(QUORUM_HEDGE_MAX, s->hedge_estimate));
}

static void decode_reply(struct quorum *q, struct qrequest *req, const struct wire_header *h, struct slice body,
                         struct buf *payload)
{
    int r;

    wire_arena_reset(&q->arena);
    if (req->kind == QOP_WRITE) {
        struct write_res res;

        r = wire_decode(body, &write_res_schema, &q->arena, &res);
        if (r == 0 && h->type == MSG_WRITE) {
            on_write_res(req, &res);
            return;
        }
    } else if (req->kind == QOP_SEEK) {
        struct chunk_seek_res res;

        r = wire_decode(body, &chunk_seek_res_schema, &q->arena, &res);
        if (r == 0 && h->type == MSG_CHUNK_SEEK) {
            if (req->seek)
                qseek_on_result(TAKE(req->seek), req->store->id, &res);
            return;
        }
    } else if (req->kind == QOP_DIRECT) {
        if (req->items[0].it)
            direct_on_reply((struct qread_op *)take_item(req, 0)->op, 0, payload);
        return;
    } else {
        struct read_res res;

        r = wire_decode(body, &read_res_schema, &q->arena, &res);
        if (r == 0 && h->type == MSG_READ) {
            on_read_res(req, &res, payload);
            return;
        }
    }
    fail_request(req, -TC_E_BAD_MESSAGE);
}

void qstore_on_moved(struct qstore *s)
{
    if (s->other)
        return;
    s->progress_at = s->moved_at = env_now(s->q->env);
    s->silent_since = s->silent_since ? s->moved_at : 0;
    s->overdue_at = 0;
}

/* The requests up to @last are no longer queued, except briefly for a worker, so their timeouts run. */
static void store_reached(struct qstore *s, const struct qrequest *last)
{
    s->progress_at = env_now(s->q->env);
    for (struct qrequest *req = s->requests; req && req->id <= last->id; req = req->next) {
        if (req->id > s->reached_id || req == last)
            req->reached_at = s->progress_at;
    }
    s->reached_id = MAX(s->reached_id, last->id);
}

void qstore_on_message(struct qstore *s, struct buf *head, struct buf *payload)
{
    struct quorum *q = s->q;
    struct qrequest *req;
    struct wire_header h;
    struct slice body;
    bool misdirected;
    int r;

    r = wire_check_frame(slice_of(head->data, head->len), &h, &body);
    if (r < 0 || h.kind != (h.type == MSG_RECEIPT ? WIRE_NOTICE : WIRE_REPLY)) {
        LOG_WARN("quorum", "dropped a malformed message from a storage node", "store=%llx error=%s", (unsigned long long)s->id,
                 tc_error_name(r));
        return;
    }
    misdirected = rpc_is_misdirected(&h, q->cluster_tag);
    if (misdirected)
        env_doubt(s->port);
    else
        s->mute_since = 0;
    HASH_FIND(hh, q->by_id, &h.id, sizeof(h.id), req);
    req = req && req->store == s ? req : NULL;
    if (req)
        trace_reply(q->env, h.type, NULL, s->id, false, req->sent_at);
    relay_on_heard(s, req);
    if (!req)
        return; /* answered before, or given up */
    store_reached(s, req);
    if (h.type == MSG_RECEIPT) {
        relay_on_receipt(req, body);
        return;
    }
    s->other = misdirected;
    if (!s->other && req->kind != QOP_DIRECT)
        learn_latency(s, env_now(q->env) - req->sent_at);
    if (req->kind == QOP_WRITE && h.status == 0)
        link_speed_note(s, LINK_OUT, req->sent_at, req->bytes);
    s->silent_since = s->n_requests > 1 ? env_now(q->env) : 0;
    if (s->other)
        quorum_stale_map(q);
    /* The (session, incarnation) it was sent under is dead. If the session is, its owner is told by the leader and ends all
     * (quorum_session_changed()); if only the incarnation is, for another inode's sake, it goes again under the next. */
    if (s->other || tc_error_from_wire(h.status) == -TC_E_FENCED)
        fail_request(req, -TC_E_UNREACHABLE);
    else if (h.status != 0)
        fail_request(req, tc_error_from_wire(h.status));
    else
        decode_reply(q, req, &h, body, payload);
    request_free(q, req);
    if (s->write_queue || s->read_queue || q->relay.waiting)
        env_defer(q->env, &q->send_task);
}

static void on_message(void *arg, uint64_t peer TC_UNUSED, struct buf *head, struct buf *payload)
{
    if (!reply_sums_later(arg, head, payload))
        qstore_on_message(arg, head, payload);
}

/* ---- sending ---- */

/* A request whose data will not come is not answered for a long time, which must not make its node seem silent. */
static void request_withdraw(struct qrequest *req)
{
    struct qstore *s = req->store;

    request_free(s->q, req);
    s->silent_since = s->requests ? MAX(s->silent_since, s->requests->sent_at) : 0;
}

void qitem_leave(struct qitem *it)
{
    if (it->state == QITEM_QUEUED) {
        struct qstore *s = quorum_store(it->op->q, it->store);

        ASSERT(s);
        if (it->op->kind == QOP_WRITE)
            DL_DELETE(s->write_queue, it);
        else
            DL_DELETE(s->read_queue, it);
        it->state = QITEM_IDLE;
    } else if (it->state == QITEM_SENT) {
        if (it->req && it->role == QROLE_RECIPIENT)
            request_withdraw(it->req);
        else if (it->req)
            it->req->items[it->req_pos].it = NULL;
        it->req = NULL;
        it->state = QITEM_IDLE;
    }
    it->role = QROLE_DIRECT;
}

/* The node's requests were sent on a connection that has ended, so they need not wait for their timeouts. */
static void store_reset(void *arg)
{
    struct qstore *s = arg;

    s->silent_since = 0;
    while (s->requests) {
        struct qrequest *req = s->requests;

        fail_request(req, -TC_E_UNREACHABLE);
        request_free(s->q, req);
    }
    env_defer(s->q->env, &s->q->send_task);
}

/* A port to where @s is now, in the place of the one it has, if any. */
static bool store_open(struct qstore *s, const char *endpoint)
{
    struct net_port *port;
    int r = env_connect(s->q->env, endpoint, on_message, s, &port);

    if (r < 0) {
        LOG_WARN("quorum", "cannot connect to a storage node", "store=%llx endpoint=%s error=%s", (unsigned long long)s->id,
                 endpoint, tc_error_name(r));
        return false;
    }
    env_port_close(s->port);
    free(s->endpoint);
    s->port = port;
    port->on_reset = store_reset;
    s->endpoint = tc_strdup(endpoint);
    s->hedge_estimate = 10 * NS_PER_MS;
    s->silent_since = s->mute_since = 0;
    s->other = false;
    return true;
}

struct qstore *quorum_connect(struct quorum *q, uint64_t id)
{
    struct map *m = q->owner.map(q->owner.arg);
    const struct map_store *ms = m ? map_store(m, id) : NULL;
    struct qstore *s = quorum_store(q, id);

    if (ms && !map_store_there(m, id))
        return NULL;
    if (s || !ms)
        return s;
    s = tc_calloc(1, sizeof(*s));
    s->id = id;
    s->q = q;
    if (!store_open(s, ms->endpoint)) {
        free(s);
        return NULL;
    }
    HASH_ADD(hh, q->stores, id, sizeof(s->id), s);
    return s;
}

/* Where stores have another address now: nobody answers what is under way to the old one, what waits goes to the new. */
static void stores_move(struct quorum *q)
{
    struct map *m = q->owner.map(q->owner.arg);
    struct qstore *s, *tmp;

    HASH_ITER(hh, q->stores, s, tmp)
    {
        const struct map_store *ms = m ? map_store_there(m, s->id) : NULL;

        if (ms && strcmp(s->endpoint, ms->endpoint) != 0 && store_open(s, ms->endpoint))
            store_reset(s);
    }
}

void qitem_queue(struct qitem *it)
{
    struct quorum *q = it->op->q;
    struct qstore *s = quorum_connect(q, it->store);

    ASSERT(it->state == QITEM_IDLE || it->state == QITEM_FAILED);
    if (!s) {
        it->state = QITEM_FAILED;
        it->status = -TC_E_UNREACHABLE;
        return;
    }
    it->state = QITEM_QUEUED;
    if (it->op->kind == QOP_WRITE)
        DL_APPEND(s->write_queue, it);
    else
        DL_APPEND(s->read_queue, it);
    env_defer(q->env, &q->send_task);
}

/* The sweep must run for as long as anything is in flight or queued: nothing else reopens the window of a silent store. */
static void sweep_arm(struct quorum *q)
{
    if (!env_timer_armed(&q->sweep_timer))
        env_timer_set(q->env, &q->sweep_timer, env_now(q->env) + QUORUM_PROBE_EVERY);
}

static struct qrequest *request_new(struct qstore *s, enum qop_kind kind, uint32_t n)
{
    struct quorum *q = s->q;
    struct qrequest *req = tc_calloc(1, sizeof(*req) + n * sizeof(req->items[0]));

    req->id = q->next_id++;
    req->store = s;
    req->kind = kind;
    req->n = n;
    req->sent_at = env_now(q->env);
    HASH_ADD(hh, q->by_id, id, sizeof(req->id), req);
    DL_APPEND(s->requests, req);
    s->n_requests++;
    s->last_sent = req->sent_at;
    if (!s->silent_since)
        s->silent_since = req->sent_at;
    if (!s->mute_since)
        s->mute_since = req->sent_at;
    sweep_arm(q);
    return req;
}

static void request_take(struct qrequest *req, uint32_t i, struct qitem *it)
{
    req->items[i].it = it;
    req->items[i].want_data = it->want_data;
    it->state = QITEM_SENT;
    it->req = req;
    it->req_pos = i;
    it->sent_at = req->sent_at;
}

/* The payload of the last write message, kept for the turn: the three stores mostly get the same. */
struct shared_payload {
    struct buf *payload;
    struct qwrite *writes[QUORUM_MSG_ITEMS_MAX];
    uint32_t n;
};

void qwrite_drop_payload(struct qwrite_op *o)
{
    if (o->payload)
        o->op.q->payload_bytes -= o->payload->len;
    o->payload = buf_unref(o->payload);
}

/* The payload has its ciphertext attached, so that of a whole chunk is kept for a replica whose window is closed, within a limit. */
static struct buf *single_payload(struct qwrite_op *o, struct buf *known)
{
    struct quorum *q = o->op.q;
    struct buf *b = known ? known : o->payload;
    bool awaited = false;

    b = b ? buf_ref(b) : buf_view(o->w->data, o->w->data_off, o->w->count * BLOCK_SIZE);
    for (unsigned i = 0; i < o->op.n_items; i++)
        awaited = awaited || (o->op.items[i].state == QITEM_QUEUED && o->op.items[i].role != QROLE_RECIPIENT);
    qwrite_drop_payload(o);
    if (awaited && b->len == CHUNK_SIZE && q->payload_bytes + b->len <= q->payload_max) {
        o->payload = buf_ref(b);
        q->payload_bytes += b->len;
    }
    return b;
}

static struct buf *gathered_payload(struct qwrite **writes, uint32_t n, uint64_t bytes)
{
    struct buf *b = buf_new((uint32_t)bytes), *view;

    for (uint32_t i = 0; i < n; i++) {
        uint32_t len = writes[i]->zero ? 0 : writes[i]->count * BLOCK_SIZE;

        if (len)
            memcpy(b->data + b->len, writes[i]->data->data + writes[i]->data_off, len);
        b->len += len;
    }
    view = buf_view(b, 0, b->len);
    buf_unref(b);
    return view;
}

static struct buf *payload_of(struct shared_payload *sh, struct qwrite **writes, uint32_t n, uint64_t bytes)
{
    struct buf *known = sh->payload && sh->n == n && memcmp(sh->writes, writes, n * sizeof(*writes)) == 0 ? sh->payload : NULL, *b;

    if (bytes == 0)
        return NULL;
    if (n == 1)
        b = single_payload(writes[0]->impl, known);
    else
        b = known ? buf_ref(known) : gathered_payload(writes, n, bytes);
    buf_unref(sh->payload);
    sh->payload = buf_ref(b);
    memcpy(sh->writes, writes, n * sizeof(*writes));
    sh->n = n;
    return b;
}

void qrequest_send(struct qrequest *req, uint16_t type, const struct wire_schema *schema, const void *body, struct buf *payload)
{
    struct quorum *q = req->store->q;
    struct wire_header h = {.kind = WIRE_REQUEST, .type = type, .id = req->id, .cluster = q->cluster_tag};
    struct buf *head;
    int r;

    h.payload_len = payload ? payload->len : 0;
    head = wire_encode_frame(&h, schema, body);
    req->bytes += head->len + h.payload_len;
    req->store->bytes_in_flight += req->bytes;
    link_speed_watch(req->store);
    r = env_send(req->store->port, 0, head, payload);
    if (r < 0) {
        fail_request(req, r);
        request_free(q, req);
    }
}

static void send_writes(struct qstore *s, struct write_req *msg, struct shared_payload *sh)
{
    struct write_item items[QUORUM_MSG_ITEMS_MAX];
    struct qwrite *writes[QUORUM_MSG_ITEMS_MAX];
    struct qitem *batch[QUORUM_MSG_ITEMS_MAX];
    struct qrequest *req;
    uint64_t bytes = 0;
    uint32_t n = 0;
    uint64_t recipients[QUORUM_ITEMS_MAX];
    enum qitem_role role = s->write_queue->role;

    if (role == QROLE_RELAY && !s->heard_at && !s->pinged) /* env_flow() needs a message from the node, and none could pass this one. */
        qstore_ping(s, env_now(s->q->env));
    msg->barrier = 0;
    while (s->write_queue && n < (role == QROLE_DIRECT ? QUORUM_MSG_ITEMS_MAX : 1)) {
        struct qitem *it = s->write_queue;
        struct qwrite *w = ((struct qwrite_op *)it->op)->w;
        uint64_t len = w->zero ? 0 : (uint64_t)w->count * BLOCK_SIZE;

        /* A whole chunk travels alone, so that it is neither copied here nor unaligned on the node. */
        if (n > 0 && (bytes + len > s->q->message_max || it->role != QROLE_DIRECT || len == CHUNK_SIZE || bytes == CHUNK_SIZE))
            break;
        DL_DELETE(s->write_queue, it);
        qwrite_fill((struct qwrite_op *)it->op, it, &items[n]);
        msg->barrier = MAX(msg->barrier, w->barrier);
        writes[n] = w;
        batch[n++] = it;
        bytes += len;
    }
    msg->store = s->id;
    req = request_new(s, QOP_WRITE, n);
    for (uint32_t i = 0; i < n; i++)
        request_take(req, i, batch[i]);
    msg->items.items = items;
    msg->items.n = n;
    msg->recipients = (struct wire_u64s){recipients, 0};
    if (role == QROLE_RELAY)
        msg->recipients.n = relay_recipients((struct qwrite_op *)batch[0]->op, recipients);
    msg->relayed = role == QROLE_RECIPIENT;
    req->to_relay = msg->recipients.n > 0;
    req->bytes = msg->relayed ? bytes : 0; /* the data takes the node's memory by whichever route it comes */
    qrequest_send(req, MSG_WRITE, &write_req_schema, msg, msg->relayed ? NULL : payload_of(sh, writes, n, bytes));
}

static void send_reads(struct qstore *s, struct read_req *msg)
{
    struct read_item items[QUORUM_MSG_ITEMS_MAX];
    struct qitem *batch[QUORUM_MSG_ITEMS_MAX];
    struct qrequest *req;
    uint64_t bytes = 0;
    uint32_t n = 0;

    msg->barrier = 0;
    while (s->read_queue && !s->read_queue->to_holder && n < QUORUM_MSG_ITEMS_MAX) {
        struct qitem *it = s->read_queue;
        struct qread_op *o = (struct qread_op *)it->op;
        uint64_t len = it->want_data ? (uint64_t)o->r->count * BLOCK_SIZE : 0;

        if (n > 0 && bytes + len > s->q->message_max)
            break;
        DL_DELETE(s->read_queue, it);
        qread_fill(o, it, &items[n]);
        msg->barrier = MAX(msg->barrier, o->r->barrier);
        batch[n++] = it;
        bytes += len;
    }
    msg->store = s->id;
    req = request_new(s, QOP_READ, n);
    for (uint32_t i = 0; i < n; i++)
        request_take(req, i, batch[i]);
    msg->items.items = items;
    msg->items.n = n;
    qrequest_send(req, MSG_READ, &read_req_schema, msg, NULL);
}

static void send_direct(struct qstore *s, const struct read_req *msg)
{
    struct qrequest *req = request_new(s, QOP_DIRECT, 1);
    struct qitem *it = s->read_queue;

    DL_DELETE(s->read_queue, it);
    request_take(req, 0, it);
    direct_send((struct qread_op *)it->op, req, msg->session, msg->incarnation);
}

bool qstore_silent(const struct qstore *s)
{
    return s->other || (s->silent_since && env_now(s->q->env) > s->silent_since + QUORUM_SILENT_AFTER + quorum_allowance(s->q));
}

bool qstore_window_open(const struct qstore *s)
{
    if (qstore_silent(s))
        return env_now(s->q->env) > s->last_sent + QUORUM_PROBE_EVERY;
    if (s->n_requests > 0 && !env_has_room(s->port)) /* an answer brings us back here */
        return false;
    return s->n_requests < QUORUM_WINDOW_REQUESTS && s->bytes_in_flight < QUORUM_WINDOW_BYTES;
}

int quorum_ask_seek(struct qseek_op *o, uint64_t store, const struct chunk_seek_req *msg)
{
    struct qstore *s = quorum_connect(o->q, store);
    struct qrequest *req;
    uint64_t session;
    uint32_t incarnation;

    if (!s)
        return -TC_E_UNREACHABLE;
    if (!qstore_window_open(s) || !o->q->owner.session(o->q->owner.arg, &session, &incarnation))
        return -TC_E_BACKPRESSURE;
    req = request_new(s, QOP_SEEK, 0);
    req->seek = o;
    qrequest_send(req, MSG_CHUNK_SEEK, &chunk_seek_req_schema, msg, NULL);
    return 0;
}

void quorum_forget_seek(struct qseek_op *o)
{
    struct qrequest *req, *tmp;

    HASH_ITER(hh, o->q->by_id, req, tmp)
    {
        if (req->seek == o)
            req->seek = NULL;
    }
}

static void send_task(struct env_task *t)
{
    struct quorum *q = container_of(t, struct quorum, send_task);
    struct shared_payload sh = {.payload = NULL};
    struct qstore *s, *tmp;
    struct write_req wmsg = {0};
    struct read_req rmsg = {0};

    if (!q->owner.session(q->owner.arg, &wmsg.session, &wmsg.incarnation))
        return; /* quorum_session_changed() comes back here */
    rmsg.session = wmsg.session;
    rmsg.incarnation = wmsg.incarnation;
    relay_route(q);
    /* Reads first: somebody waits for them. Then writes round-robin, a message per store at a time, so that
     * equal batches follow each other and share their payload. */
    HASH_ITER(hh, q->stores, s, tmp)
    {
        while (s->read_queue && qstore_window_open(s)) {
            if (s->read_queue->to_holder)
                send_direct(s, &rmsg);
            else
                send_reads(s, &rmsg);
        }
    }
    for (bool more = true; more;) {
        more = false;
        HASH_ITER(hh, q->stores, s, tmp)
        {
            if (s->write_queue && qstore_window_open(s)) {
                send_writes(s, &wmsg, &sh);
                more = true;
            } else if (s->write_queue || s->read_queue) {
                sweep_arm(q);
            }
        }
    }
    buf_unref(sh.payload);
}

/* Forget what nobody will answer, and see whether silent stores may be tried again. */
static void sweep(struct env_timer *t)
{
    struct quorum *q = container_of(t, struct quorum, sweep_timer);
    uint64_t now = env_now(q->env);
    struct qstore *s, *tmp;
    bool busy = false;

    HASH_ITER(hh, q->stores, s, tmp)
    {
        while (s->requests && now > qrequest_waits_since(s->requests) + QUORUM_FORGET_AFTER + quorum_allowance(q)) {
            struct qrequest *req = s->requests;

            fail_request(req, -TC_E_UNREACHABLE);
            request_free(q, req);
        }
        busy = busy || s->requests || s->write_queue || s->read_queue;
    }
    env_defer(q->env, &q->send_task);
    if (busy)
        sweep_arm(q);
}

/* ---- the owner's events ---- */

void quorum_map_changed(struct quorum *q)
{
    struct qop *op, *tmp;

    stores_move(q);
    DL_FOREACH_SAFE(q->ops, op, tmp)
    {
        op->blocked = false;
        if (op->kind == QOP_WRITE)
            qwrite_on_map((struct qwrite_op *)op);
        else
            qread_on_map((struct qread_op *)op);
    }
    qseek_on_map(q);
}

void quorum_session_changed(struct quorum *q, bool fenced)
{
    struct qop *op, *tmp;

    if (fenced) {
        qseek_on_fenced(q);
        DL_FOREACH_SAFE(q->ops, op, tmp)
        {
            if (op->kind == QOP_WRITE)
                qwrite_on_fenced((struct qwrite_op *)op);
            else
                qread_on_fenced((struct qread_op *)op);
        }
    }
    env_defer(q->env, &q->send_task);
}

void quorum_fence(struct quorum *q, uint64_t ino)
{
    struct qop *op, *tmp;

    DL_FOREACH_SAFE(q->ops, op, tmp)
    {
        struct qwrite_op *w = (struct qwrite_op *)op;

        if (op->kind == QOP_WRITE && !w->repair && !w->reported && w->w->ino == ino)
            qwrite_on_fenced(w);
    }
}
