/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Relayed writes (PROTOCOL 4.11): the data of a large write goes to one replica, the relay, which passes it on to the others, the
 * recipients. Every replica still gets its own request and gives its own acknowledgement, so this file only chooses routes. The purpose is
 * that the data crosses the client's network link once instead of three times. Small and synchronous writes go directly, as does the data
 * for a node on this machine or one that is too old to relay.
 *
 *   NONE ──► WAITING ──► TO_RELAY ──► TO_RECIPIENTS ──► NONE
 *               ▲            │              └── a recipient without a receipt gets the data directly
 *               └────────────┘ no receipt from the relay: the other replicas get another one
 *
 * An acknowledgement may take long on a busy disk, so failures are detected by receipts, which a node sends as soon as it has the data
 * in memory. Only a few payloads are on their way to relays at a time. That keeps the link's queue short, and with it the time after
 * which a missing receipt means a failure.
 *
 * The least busy of the replicas that can reach the most others becomes the relay. A path that has failed is avoided for a time that grows
 * with each failure. quorum_relay_everything() makes small and synchronous writes use relays too.
 */
#include "client/quorum/quorum_internal.h"

/* A smaller write gains less than it loses by travelling in a message of its own. */
#define RELAY_BYTES_MIN (128u << 10)
/* On the way to relays at a time, unless the pace is higher: 54 ms at 1 Gbit/s. With less, the link idles until receipts arrive. */
#define RELAY_WINDOW_BYTES (6u << 20)
/* On a slower link, the window is what it carries in this time. Two chunks keep it busy, and more would only delay other requests. */
#define RELAY_WINDOW_NS (100 * NS_PER_MS)
#define RELAY_WINDOW_MIN (2u << 20)
#define RELAY_HOP_NS (10 * NS_PER_MS) /* A write that somebody waits for is relayed only if that saves more than this. */
#define RELAY_TICK (10 * NS_PER_MS)
/* A receipt is overdue after this time without progress, or later on a slow network. */
#define RELAY_PATIENCE_MIN (80 * NS_PER_MS)
#define RELAY_PATIENCE_ROUNDS 16 /* for the handshakes of a new connection, and its slow start */
#define RELAY_MOVING_TIMES 4     /* A connection that still moves data gets this multiple, after which the node itself counts as slow. */
/* A path that has failed is avoided briefly, as a busy node is the usual cause, and four times as long after each further failure. */
#define RELAY_AVOID_MIN (250 * NS_PER_MS)
#define RELAY_AVOID_MAX (64 * NS_PER_S)
#define FROM_CLIENT 0

/* A path to a node that has failed and has not worked since. */
struct relay_path {
    uint64_t from; /* another node, or FROM_CLIENT */
    uint64_t avoid_for, avoid_until;
    struct relay_path *next;
};

static uint64_t bytes_of(const struct qwrite_op *o)
{
    return o->w->zero ? 0 : (uint64_t)o->w->count * BLOCK_SIZE;
}

/* ---- what is known of the network ---- */

static struct relay_path *path_find(struct quorum *q, uint64_t from, uint64_t to)
{
    const struct qstore *s = quorum_store(q, to);
    struct relay_path *p;

    LL_SEARCH_SCALAR(s->failed_paths, p, from, from);
    return p;
}

static bool path_avoided(struct quorum *q, uint64_t from, uint64_t to)
{
    const struct relay_path *p = path_find(q, from, to);

    return p && env_now(q->env) < p->avoid_until;
}

static void path_failed(struct quorum *q, uint64_t from, uint64_t to)
{
    struct relay_path *p = path_find(q, from, to);
    uint64_t now = env_now(q->env);

    if (!p) {
        struct qstore *s = quorum_store(q, to);

        p = tc_calloc(1, sizeof(*p));
        p->from = from;
        LL_PREPEND(s->failed_paths, p);
    }
    if (now < p->avoid_until)
        return;
    p->avoid_for = p->avoid_for ? MIN(4 * p->avoid_for, RELAY_AVOID_MAX) : RELAY_AVOID_MIN;
    p->avoid_until = now + p->avoid_for;
}

static void path_worked(struct quorum *q, uint64_t from, uint64_t to)
{
    struct qstore *s = quorum_store(q, to);
    struct relay_path *p = path_find(q, from, to);

    if (p && env_now(q->env) >= p->avoid_until) {
        LL_DELETE(s->failed_paths, p);
        free(p);
    }
}

static uint64_t patience(const struct quorum *q)
{
    uint64_t usual = MIN(2 * quorum_write_transit(q), QUORUM_RESEND_MIN + quorum_allowance(q));

    return MAX(RELAY_PATIENCE_MIN + RELAY_PATIENCE_ROUNDS * quorum_round_trip(q), usual);
}

/* ---- stages ---- */

static void set_stage(struct qwrite_op *o, enum relay_stage stage)
{
    struct quorum *q = o->op.q;

    if (o->relay.stage == RELAY_WAITING)
        DL_DELETE2(q->relay.waiting, o, relay.prev, relay.next);
    else if (o->relay.stage != RELAY_NONE)
        DL_DELETE2(q->relay.moving, o, relay.prev, relay.next);
    if (o->relay.stage == RELAY_TO_RELAY) {
        q->relay.window_bytes -= bytes_of(o);
        o->relay.via->relay_bytes -= bytes_of(o);
        env_defer(q->env, &q->send_task);
    }
    o->relay.stage = stage;
    if (stage == RELAY_TO_RELAY) {
        q->relay.window_bytes += bytes_of(o);
        o->relay.via->relay_bytes += bytes_of(o);
    }
    if (stage == RELAY_WAITING && o->relay.via) /* it has had its turn before */
        DL_PREPEND2(q->relay.waiting, o, relay.prev, relay.next);
    else if (stage == RELAY_WAITING)
        DL_APPEND2(q->relay.waiting, o, relay.prev, relay.next);
    else if (stage != RELAY_NONE)
        DL_APPEND2(q->relay.moving, o, relay.prev, relay.next);
}

static struct qitem *item_with(struct qwrite_op *o, enum qitem_role role)
{
    for (unsigned i = 0; i < o->op.n_items; i++) {
        if (o->op.items[i].role == role)
            return &o->op.items[i];
    }
    return NULL;
}

/* The relay keeps its own request, which is an ordinary write. */
static void change_relay(struct qwrite_op *o)
{
    for (unsigned i = 0; i < o->op.n_items; i++) {
        struct qitem *it = &o->op.items[i];

        if (it->role == QROLE_RECIPIENT)
            qitem_leave(it);
        it->role = QROLE_DIRECT;
    }
    set_stage(o, RELAY_WAITING);
}

static void send_directly(struct qwrite_op *o, struct qitem *recipient)
{
    path_failed(o->op.q, o->relay.via->id, recipient->store);
    qitem_leave(recipient);
    qitem_queue(recipient);
}

static void relay_has_data(struct qwrite_op *o, struct qitem *relay, const struct wire_u64s *skipped)
{
    relay->role = QROLE_DIRECT;
    o->relay.receipt_at = env_now(o->op.q->env);
    path_worked(o->op.q, FROM_CLIENT, relay->store);
    recent_bytes_add(&o->op.q->relay.pace, o->op.q, bytes_of(o));
    set_stage(o, RELAY_TO_RECIPIENTS);
    for (unsigned i = 0; i < o->op.n_items; i++) {
        struct qitem *it = &o->op.items[i];

        it->progress_at = env_now(o->op.q->env);
        for (uint32_t k = 0; k < skipped->n && it->role == QROLE_RECIPIENT; k++) {
            if (skipped->items[k] == it->store)
                send_directly(o, it);
        }
    }
}

/* ---- choosing a route ---- */

/* The node of @it, if it can be a relay or a recipient now. Data for a node on this machine does not cross the link anyway. */
static struct qstore *candidate(struct quorum *q, const struct qitem *it)
{
    struct qstore *s = it->set && it->state == QITEM_IDLE ? quorum_connect(q, it->store) : NULL;

    return s && !s->cannot_relay && !s->overdue_at && !qstore_silent(s) && quorum_distance(q, s->id) != DISTANCE_MACHINE ? s : NULL;
}

static unsigned candidates(struct qwrite_op *o, struct qstore *ret[QUORUM_ITEMS_MAX])
{
    unsigned n = 0;

    for (unsigned i = 0; i < o->op.n_items; i++) {
        ret[i] = candidate(o->op.q, &o->op.items[i]);
        n += ret[i] != NULL;
    }
    return n;
}

static bool reaches(const struct qstore *relay, const struct qstore *s)
{
    return s && s != relay && !path_avoided(relay->q, relay->id, s->id);
}

/* Higher is better; 0: it has nobody to relay to. */
static unsigned relay_rank(const struct qstore *relay, struct qstore *const *nodes, unsigned n)
{
    struct quorum *q = relay->q;
    bool quiet = relay->silent_since && env_now(q->env) > MAX(relay->silent_since, relay->heard_at) + patience(q);
    unsigned recipients = 0;

    for (unsigned i = 0; i < n; i++)
        recipients += reaches(relay, nodes[i]);
    return !recipients || quiet || path_avoided(q, FROM_CLIENT, relay->id) ? recipients : recipients + QUORUM_ITEMS_MAX;
}

/* Equally good nodes take turns, so that each one's link carries the same share. */
static bool less_busy(const struct qstore *a, const struct qstore *b)
{
    return a->relay_bytes != b->relay_bytes ? a->relay_bytes < b->relay_bytes : a->relay_turn < b->relay_turn;
}

/* If so many nodes are overdue that no quorum is left, this client's link is the likely cause, and three copies would make it worse. */
static bool link_is_congested(struct qwrite_op *o)
{
    struct quorum *q = o->op.q;
    unsigned prompt = 0;

    for (unsigned i = 0; i < o->op.n_items; i++) {
        const struct qstore *s = quorum_store(q, o->op.items[i].store);

        prompt += o->op.items[i].set && !(s && s->overdue_at && env_now(q->env) < s->overdue_at + QUORUM_RESEND_MIN);
    }
    return prompt < MAX(o->op.quorums.w, o->op.next_w);
}

/* Queues the items that are not under way yet, unless the write has to wait longer. */
static void route(struct qwrite_op *o)
{
    struct quorum *q = o->op.q;
    struct qstore *nodes[QUORUM_ITEMS_MAX] = {0}, *best = NULL;
    unsigned n = o->op.n_items, best_rank = 0;
    bool possible = false;

    if (o->done_status < 0 || qwrite_awaits_replicas(o)) {
        set_stage(o, RELAY_NONE);
        return;
    }
    if (link_is_congested(o))
        return;
    (void)candidates(o, nodes);
    for (unsigned i = 0; i < n; i++) {
        unsigned rank = nodes[i] ? relay_rank(nodes[i], nodes, n) : 0;

        possible = possible || rank;
        if (rank && qstore_window_open(nodes[i]) && (!best || rank > best_rank || (rank == best_rank && less_busy(nodes[i], best)))) {
            best = nodes[i];
            best_rank = rank;
        }
    }
    if (possible && !best)
        return;
    o->relay.via = best;
    set_stage(o, best ? RELAY_TO_RELAY : RELAY_NONE);
    if (best)
        best->relay_turn = ++q->relay.turns;
    for (unsigned i = 0; i < n; i++) {
        struct qitem *it = &o->op.items[i];

        if (!it->set || it->state != QITEM_IDLE)
            continue;
        if (best)
            it->role = nodes[i] == best ? QROLE_RELAY : reaches(best, nodes[i]) ? QROLE_RECIPIENT : QROLE_DIRECT;
        it->progress_at = env_now(q->env);
        qitem_queue(it);
    }
}

/* A whole chunk is part of a large file. Less is relayed only if an fsync is unlikely to wait for it, or if three copies are slower. */
static bool is_bulk(const struct qwrite_op *o)
{
    const struct qrelay *r = &o->op.q->relay;
    uint64_t bytes = bytes_of(o);

    if (r->everything)
        return bytes > 0;
    if (bytes < RELAY_BYTES_MIN)
        return false;
    if (2 * link_chunk_time(o->op.q, LINK_OUT) * bytes / CHUNK_SIZE > RELAY_HOP_NS + quorum_round_trip(o->op.q))
        return true;
    return !o->w->synchronous && (bytes == CHUNK_SIZE || o->w->background || r->unfinished_bytes >= CHUNK_SIZE);
}

void relay_begin(struct qwrite_op *o)
{
    struct quorum *q = o->op.q;
    struct qstore *nodes[QUORUM_ITEMS_MAX];

    if (is_bulk(o) && (q->relay.waiting || candidates(o, nodes) >= 2)) {
        set_stage(o, RELAY_WAITING);
        env_defer(q->env, &q->send_task);
    }
    o->relay.counted_bytes = bytes_of(o);
    q->relay.unfinished_bytes += o->relay.counted_bytes;
}

void relay_reported(struct qwrite_op *o)
{
    o->op.q->relay.unfinished_bytes -= o->relay.counted_bytes;
    o->relay.counted_bytes = 0;
}

void relay_end(struct qwrite_op *o)
{
    set_stage(o, RELAY_NONE);
    relay_reported(o);
}

uint32_t relay_recipients(struct qwrite_op *o, uint64_t ret[QUORUM_ITEMS_MAX])
{
    uint32_t n = 0;

    for (unsigned i = 0; i < o->op.n_items; i++) {
        if (o->op.items[i].role == QROLE_RECIPIENT)
            ret[n++] = o->op.items[i].store;
    }
    if (n == 0) { /* their requests have failed already, so this is a direct write and gets no receipt */
        for (unsigned i = 0; i < o->op.n_items; i++)
            o->op.items[i].role = QROLE_DIRECT;
        set_stage(o, RELAY_NONE);
    }
    return n;
}

/* ---- overdue receipts ---- */

/* Whether the receipt for @it is overdue. A node from which nothing else has come either is marked until something does. */
static bool overdue(struct quorum *q, const struct qitem *it)
{
    struct qstore *s = quorum_store(q, it->store);
    const uint64_t now = env_now(q->env), wait = patience(q);
    const bool moving = now <= s->moved_at + wait;
    const uint64_t limit = moving ? RELAY_MOVING_TIMES * wait : wait;

    if (it->state == QITEM_QUEUED)
        return it->role == QROLE_RELAY && now > MAX(it->progress_at, s->heard_at) + limit;
    if (now <= MAX(it->progress_at, it->sent_at) + limit)
        return false;
    if (!s->overdue_at && !moving && now > s->heard_at + wait)
        s->overdue_at = now;
    return true;
}

static void review(struct qwrite_op *o)
{
    struct quorum *q = o->op.q;

    if (o->relay.stage == RELAY_TO_RELAY) {
        const struct qitem *relay = item_with(o, QROLE_RELAY);

        if (relay && !overdue(q, relay))
            return;
        if (relay) /* otherwise a new map or a retry has withdrawn its request */
            path_failed(q, FROM_CLIENT, relay->store);
        change_relay(o);
        return;
    }
    for (unsigned i = 0; i < o->op.n_items; i++) {
        if (o->op.items[i].role == QROLE_RECIPIENT && overdue(q, &o->op.items[i]))
            send_directly(o, &o->op.items[i]);
    }
    if (!item_with(o, QROLE_RECIPIENT))
        set_stage(o, RELAY_NONE);
}

static void tick(struct env_timer *t)
{
    struct quorum *q = container_of(t, struct quorum, relay.timer);
    struct qwrite_op *o, *tmp;

    env_defer(q->env, &q->send_task); /* which sets the timer again */
    /* If this process itself was stalled, the receipts may be waiting to be read. */
    q->relay.tick_skipped = !q->relay.tick_skipped && env_now(q->env) > q->relay.tick_at + 2 * RELAY_TICK;
    if (q->relay.tick_skipped)
        return;
    DL_FOREACH_SAFE2(q->relay.moving, o, tmp, relay.next)
    {
        review(o);
    }
}

static uint64_t window_size(const struct quorum *q)
{
    const uint64_t chunk_ns = link_chunk_time(q, LINK_OUT);
    const uint64_t carried = chunk_ns ? RELAY_WINDOW_NS * CHUNK_SIZE / chunk_ns : RELAY_WINDOW_BYTES;

    return MAX(MAX(MIN(carried, (uint64_t)RELAY_WINDOW_BYTES), (uint64_t)RELAY_WINDOW_MIN), q->relay.pace.bytes);
}

void relay_route(struct quorum *q)
{
    struct qwrite_op *o, *tmp;

    DL_FOREACH_SAFE2(q->relay.waiting, o, tmp, relay.next)
    {
        if (q->relay.window_bytes >= window_size(q))
            break;
        route(o);
    }
    if ((q->relay.waiting || q->relay.moving) && !env_timer_armed(&q->relay.timer)) {
        q->relay.timer.fn = tick;
        q->relay.tick_at = env_now(q->env) + RELAY_TICK;
        env_timer_set(q->env, &q->relay.timer, q->relay.tick_at);
    }
}

/* ---- what the nodes say ---- */

void relay_on_heard(struct qstore *s, const struct qrequest *req)
{
    s->heard_at = env_now(s->q->env);
    /* A late receipt is how a slow link is recognized. The rest of a stalled node's backlog would only distort the median. */
    if (s->overdue_at && req && req->to_relay && !(req->items[0].it && req->items[0].it->role == QROLE_RELAY))
        transits_add(&s->q->relay.transits, s->heard_at - req->sent_at);
    s->overdue_at = 0;
    /* The node is still working through what was sent before these. */
    for (req = req && s->q->relay.moving ? req->next : NULL; req; req = req->next) {
        if (req->n && req->items[0].it)
            req->items[0].it->progress_at = s->heard_at;
    }
}

void relay_on_receipt(struct qrequest *req, struct slice body)
{
    struct quorum *q = req->store->q;
    struct qitem *it = req->n ? req->items[0].it : NULL;
    struct receipt_msg receipt;
    struct qwrite_op *o;

    req->to_relay = false;
    wire_arena_reset(&q->arena);
    if (!it || it->role == QROLE_DIRECT || wire_decode(body, &receipt_msg_schema, &q->arena, &receipt) < 0)
        return;
    o = container_of(it->op, struct qwrite_op, op);
    if (it->role == QROLE_RELAY) {
        transits_add(&q->relay.transits, env_now(q->env) - req->sent_at);
        link_speed_note(req->store, LINK_OUT, req->sent_at, bytes_of(o));
        relay_has_data(o, it, &receipt.skipped);
    } else {
        it->role = QROLE_DIRECT;
        path_worked(q, o->relay.via->id, it->store);
    }
}

/* Whether the recipient has given up waiting for data that had not even reached the relay, as happens on a slow link. */
static bool expired_too_early(const struct qwrite_op *o, const struct qitem *it)
{
    return env_now(o->op.q->env) > it->sent_at + QUORUM_RESEND_MIN &&
           (o->relay.stage == RELAY_TO_RELAY || o->relay.receipt_at > it->sent_at);
}

void relay_on_answer(struct qwrite_op *o, struct qitem *it, int status)
{
    struct quorum *q = o->op.q;

    if (it->role == QROLE_RELAY && status == 0 && !o->relay.via->cannot_relay) {
        relay_has_data(o, it, &(struct wire_u64s){0}); /* its receipt was lost */
    } else if (it->role == QROLE_RELAY) {
        path_failed(q, FROM_CLIENT, it->store);
        change_relay(o);
    } else if (it->role == QROLE_RECIPIENT && status == -TC_E_AGAIN && expired_too_early(o, it)) {
        qitem_queue(it);
        if (it->state == QITEM_QUEUED)
            return;
    } else if (it->role == QROLE_RECIPIENT && status == -TC_E_AGAIN) {
        send_directly(o, it);
    } else if (it->role == QROLE_RECIPIENT && status == -TC_E_BAD_MESSAGE) { /* an older node misses the payload */
        quorum_store(q, it->store)->cannot_relay = true;
        send_directly(o, it);
    }
    it->role = QROLE_DIRECT;
}

void quorum_relay_everything(struct quorum *q)
{
    q->relay.everything = true;
}

void relay_fini(struct quorum *q)
{
    struct relay_path *p, *tmp;

    env_timer_cancel(q->env, &q->relay.timer);
    for (struct qstore *s = q->stores; s; s = s->hh.next) {
        LL_FOREACH_SAFE(s->failed_paths, p, tmp)
        {
            free(p);
        }
    }
}
