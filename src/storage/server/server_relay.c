/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A storage node's part in relayed writes (PROTOCOL 4.11), in which a client sends the data of a large write to only one replica, the
 * relay, and a WRITE without data to the others, the recipients.
 *
 * As the relay, it sends the payload of an admitted WRITE on to other replicas. As a recipient, it joins that payload with the client's
 * own WRITE, the claim, whichever of the two arrives first:
 *
 *   RELAY arrives ──► parked ──┬──► the WRITE continues as if it had carried the payload
 *   WRITE arrives ──► waiting ─┘
 *
 * In either role, the node sends the client a receipt as soon as it has the data in memory. The relay's receipt lists the recipients that
 * it skipped because they are backlogged or unreachable, or are not replicas according to its map.
 *
 * Nothing here is durable or promised. Parked payloads and waiting claims are limited and expire, and the client then sends the data
 * itself.
 */
#include "storage/server/server_int.h"

#define CLAIM_WAIT_NS (2 * NS_PER_S)    /* A client whose link is slower than that claims again. */
#define PAYLOAD_WAIT_NS (16 * NS_PER_S) /* On such a link, the claim may be queued behind chunks. */
#define RELAY_SWEEP_NS (250 * NS_PER_MS)
#define RELAY_HALVES_MAX 1024 /* of each kind: they are searched linearly, and claims must leave most of REQUESTS_MAX to others */
#define CLAIM_BYTES_MAX 8192 /* of a request that may wait; a client's has a quarter of that */
#define RECIPIENTS_MAX (2 * PG_VOTERS_MAX)

/* A parked payload or a waiting claim. */
struct relay_half {
    struct relay_req blocks;
    struct buf *payload;
    struct request *claim;
    uint64_t expires;
    struct relay_half *prev, *next;
};

static struct relay_req blocks_of(const struct write_item *it)
{
    return (struct relay_req){.ino = it->ino, .index = it->index, .first = it->first, .count = it->count, .vepoch = it->vepoch,
                              .vseq = it->vseq};
}

/* A version identifies one content (PROTOCOL 4.1), so it does not matter which relay has sent it. */
static bool same_blocks(const struct relay_req *a, const struct relay_req *b)
{
    return a->ino == b->ino && a->index == b->index && a->first == b->first && a->count == b->count && a->vepoch == b->vepoch &&
           a->vseq == b->vseq;
}

static void send_receipt(const struct request *q, const struct receipt_msg *receipt)
{
    struct wire_header h = {.kind = WIRE_NOTICE, .type = MSG_RECEIPT, .id = q->id, .cluster = q->s->cluster_tag};

    (void)env_send(q->s->port, q->peer, wire_encode_frame(&h, &receipt_msg_schema, receipt), NULL); /* if lost, the client reroutes */
}

bool relay_shape(const struct write_req *req)
{
    if (!req->relayed && !req->recipients.n)
        return true;
    return !(req->relayed && req->recipients.n) && req->recipients.n <= RECIPIENTS_MAX && req->items.n == 1 &&
           !(req->items.items[0].flags & (WRITE_ZERO | WRITE_STUB));
}

/* ---- the relay ---- */

/* The peers that have a backlog divide the budget, so one that has stopped reading does not use up the others' part. */
static uint64_t backlog_limit(const struct storage_server *s)
{
    uint32_t backlogged = 0;

    for (uint32_t i = 0; i < s->n_peers; i++)
        backlogged += env_backlogged(s->peers[i]->port, 0, 0);
    return s->cfg.memory.relayed / MAX(backlogged, 1U);
}

/* The client names nodes, never addresses, and only this node's own map says which of them are replicas and where they are. */
static bool forward_to(struct request *q, uint64_t store, uint64_t limit)
{
    struct storage_server *s = q->s;
    const struct write_item *it = &q->u.write.items.items[0];
    struct rpc_link *l = store != s->id.store && map_is_voter(&s->map->pgs[it->pg], store) ? server_peer(s, store) : NULL;
    struct relay_req msg = blocks_of(it);

    msg.store = store;
    if (!l || env_backlogged(l->port, 0, limit))
        return false;
    if (rpc_send_request(l->port, s->cluster_tag, ++l->next_id, MSG_RELAY, &relay_req_schema, &msg, q->payload) < 0)
        return false;
    s->relay.forwarded_bytes += q->payload->len;
    return true;
}

void relay_forward(struct request *q)
{
    const struct wire_u64s *to = &q->u.write.recipients;
    uint64_t skipped[RECIPIENTS_MAX], limit = backlog_limit(q->s);
    struct receipt_msg receipt = {.skipped = {skipped, 0}};

    for (uint32_t i = 0; i < to->n; i++) {
        uint32_t first = 0;

        while (to->items[first] != to->items[i])
            first++;
        if (first == i && !forward_to(q, to->items[i], limit))
            skipped[receipt.skipped.n++] = to->items[i];
    }
    send_receipt(q, &receipt);
}

/* ---- a recipient ---- */

/* Returns the payload's reference. */
static struct buf *unpark(struct storage_server *s, struct relay_half *h)
{
    struct buf *payload = h->payload;

    DL_DELETE(s->relay.parked, h);
    s->relay.n_parked--;
    s->relay.parked_bytes -= payload->len;
    free(h);
    return payload;
}

static struct request *end_wait(struct storage_server *s, struct relay_half *h)
{
    struct request *claim = h->claim;

    DL_DELETE(s->relay.claims, h);
    s->relay.n_claims--;
    free(h);
    return claim;
}

static void sweep(struct env_timer *t)
{
    struct storage_server *s = container_of(t, struct storage_server, relay.timer);
    uint64_t now = env_now(s->env);
    struct relay_half *h, *tmp;

    DL_FOREACH_SAFE(s->relay.parked, h, tmp) {
        if (now >= h->expires)
            buf_unref(unpark(s, h));
    }
    DL_FOREACH_SAFE(s->relay.claims, h, tmp) {
        if (now >= h->expires)
            request_reply(end_wait(s, h), -TC_E_AGAIN, NULL, NULL, NULL);
    }
    if (s->relay.parked || s->relay.claims)
        env_timer_set(s->env, t, now + RELAY_SWEEP_NS);
}

static struct relay_half *half_new(struct storage_server *s, const struct relay_req *blocks, uint64_t wait_ns)
{
    struct relay_half *h = tc_calloc(1, sizeof(*h));
    uint64_t now = env_now(s->env);

    h->blocks = *blocks;
    h->expires = now + wait_ns;
    s->relay.timer.fn = sweep;
    if (!env_timer_armed(&s->relay.timer))
        env_timer_set(s->env, &s->relay.timer, now + RELAY_SWEEP_NS);
    return h;
}

/* The oldest payloads make way, because they are the least likely to be claimed. One is kept however small the budget is. */
static void park(struct storage_server *s, const struct relay_req *blocks, struct buf *payload)
{
    struct relay_half *h, *tmp;

    DL_FOREACH_SAFE(s->relay.parked, h, tmp) {
        if (s->relay.n_parked < RELAY_HALVES_MAX && s->relay.parked_bytes + payload->len <= s->cfg.memory.relayed)
            break;
        buf_unref(unpark(s, h));
    }
    h = half_new(s, blocks, PAYLOAD_WAIT_NS);
    h->payload = buf_ref(payload);
    DL_APPEND(s->relay.parked, h);
    s->relay.n_parked++;
    s->relay.parked_bytes += payload->len;
}

/* Takes @payload. */
static void join(struct request *claim, struct buf *payload)
{
    claim->payload = payload;
    send_receipt(claim, &(struct receipt_msg){0});
}

bool relay_claim(struct request *q)
{
    struct storage_server *s = q->s;
    struct relay_req blocks = blocks_of(&q->u.write.items.items[0]);
    struct relay_half *h;

    DL_FOREACH(s->relay.parked, h) {
        if (same_blocks(&h->blocks, &blocks)) {
            join(q, unpark(s, h));
            return true;
        }
    }
    q->begun = 0; /* the wait says nothing about this node's disk */
    if (s->relay.n_claims == RELAY_HALVES_MAX || q->head->len > CLAIM_BYTES_MAX) {
        request_reply(q, -TC_E_AGAIN, NULL, NULL, NULL);
        return false;
    }
    h = half_new(s, &blocks, CLAIM_WAIT_NS);
    h->claim = q;
    DL_APPEND(s->relay.claims, h);
    s->relay.n_claims++;
    return false;
}

void handle_relay(struct request *q)
{
    struct storage_server *s = q->s;
    const struct relay_req *blocks = &q->u.relay;
    struct relay_half *h, *tmp;
    bool claimed = false;

    if (!blocks->count || blocks->count > BLOCKS_PER_CHUNK || !q->payload || q->payload->len != blocks->count * BLOCK_SIZE) {
        request_reply(q, -TC_E_BAD_MESSAGE, NULL, NULL, NULL);
        return;
    }
    /* After a change of relay there are two claims, and the client listens only to one of them. */
    DL_FOREACH_SAFE(s->relay.claims, h, tmp) {
        if (same_blocks(&h->blocks, blocks)) {
            struct request *claim = end_wait(s, h);

            join(claim, buf_ref(q->payload));
            request_dispatch(claim); /* its key, session and epoch are checked again */
            claimed = true;
        }
    }
    if (!claimed)
        park(s, blocks, q->payload);
    request_free(q);
}

void relay_close(struct storage_server *s)
{
    struct relay_half *h, *tmp;

    env_timer_cancel(s->env, &s->relay.timer);
    DL_FOREACH_SAFE(s->relay.parked, h, tmp) {
        buf_unref(unpark(s, h));
    }
    DL_FOREACH_SAFE(s->relay.claims, h, tmp) {
        (void)end_wait(s, h); /* the server frees all requests */
    }
}
