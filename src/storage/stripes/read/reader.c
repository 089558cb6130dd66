/* SPDX-License-Identifier: Apache-2.0 */
/* Admits the requests that readers send to holders, limits their memory, and merges identical ones (PROTOCOL 23.15). */
#include "common/base/work.h"
#include "storage/background/peer_health.h"
#include "storage/repair/look.h"
#include "storage/stripes/read/reader_int.h"

/* ---- memory ---- */

struct share_claim {
    struct share_claim *prev, *next;
    struct storage_server *s;
    struct read_share *share;
    struct fiber *f;
    uint64_t bytes;
};

static void claim_end(void *object)
{
    struct share_claim *c = object;

    c->share->used -= c->bytes;
    if (!c->s->closing && c->share->waiting)
        fiber_wake_soon(c->share->waiting->f);
    free(c);
}

void read_share_claim(struct fiber *f, struct storage_server *s, struct read_share *share, uint64_t bytes)
{
    struct share_claim *c = fiber_hold(f, claim_end, tc_malloc(sizeof(*c)));

    *c = (struct share_claim){.s = s, .share = share, .f = f};
    DL_APPEND(share->waiting, c);
    while (share->waiting != c || (share->used && share->used + bytes > s->cfg.memory.reads / 2))
        fiber_wait(f);
    ASSERT(c->next || c->prev == c);
    DL_DELETE(share->waiting, c);
    c->bytes = bytes;
    share->used += bytes;
    if (share->waiting)
        fiber_wake_soon(share->waiting->f);
}

/* ---- merging ---- */

struct read_flight {
    struct read_flight *prev, *next, *followers;
    struct fiber *f;
    struct stub_read *rd;
    stub_read_fn *fn; /* NULL once a follower has its result */
    int status;
};

static bool same_stubs(const struct stub_read *a, const struct stub_read *b)
{
    if (a->ino != b->ino || a->index != b->index || a->first != b->first || a->count != b->count)
        return false;
    for (const struct chunk_block *x = a->blocks, *y = b->blocks; x < a->blocks + a->count; x++, y++) {
        if (!x->stub != !y->stub || (x->stub && (x->vepoch != y->vepoch || x->vseq != y->vseq || x->sum != y->sum)))
            return false;
    }
    return true;
}

int stub_read_merged(struct fiber *f, struct storage_server *s, struct stub_read *rd, stub_read_fn *fn)
{
    struct stripe_reader *r = s->stripes->reader;
    struct read_flight own = {.f = f, .rd = rd, .fn = fn}, *other = r->flights;

    while (other && !(other->fn == fn && same_stubs(other->rd, rd)))
        other = other->next;
    if (other) {
        LL_PREPEND(other->followers, &own);
        while (own.fn)
            fiber_wait(f);
        return own.status;
    }
    DL_APPEND(r->flights, &own);
    own.status = fn(f, s, rd);
    DL_DELETE(r->flights, &own);
    LL_FOREACH(own.followers, other) {
        other->rd->data = rd->data ? fiber_own_buf(other->f, buf_ref(rd->data)) : NULL;
        memcpy(other->rd->missing, rd->missing, sizeof rd->missing);
        other->status = own.status;
        other->fn = NULL;
        fiber_wake_soon(other->f);
    }
    return own.status;
}

/* ---- requests ---- */

static void start_serving(struct request *q, const struct read_share *share, uint32_t first, uint32_t count, fiber_fn *fn)
{
    struct storage_server *s = q->s;

    if (first >= BLOCKS_PER_CHUNK || !count || count > BLOCKS_PER_CHUNK - first)
        request_reply(q, -TC_E_INVAL, NULL, NULL, NULL);
    else if (share->requests >= READER_REQUESTS_MAX || env_backlogged(s->port, q->peer, s->cfg.memory.unsent) ||
             fiber_start(&s->fibers, fn, q) < 0)
        request_reply(q, -TC_E_BACKPRESSURE, NULL, NULL, NULL);
}

/* The requests that were admitted together may have far more data than the send queue is allowed to hold. */
static void reply_data(struct request *q, int status, const struct wire_schema *schema, const void *res, struct buf *data)
{
    if (status == 0 && env_backlogged(q->s->port, q->peer, q->s->cfg.memory.unsent + q->s->cfg.memory.reads / 2))
        status = -TC_E_BACKPRESSURE;
    request_reply(q, status, schema, res, status == 0 && data ? buf_ref(data) : NULL);
}

static int serve_range(struct fiber *f, void *arg)
{
    struct request *q = arg;
    struct read_share *share = &q->s->stripes->reader->ranges;
    struct fragment_res res;
    struct buf *data = NULL;
    int r;

    share->requests++;
    read_share_claim(f, q->s, share, (uint64_t)q->u.fragment.count * BLOCK_SIZE);
    r = holder_read_range(f, q->s, &q->u.fragment, &data, &res);
    share->requests--;
    reply_data(q, r, &fragment_res_schema, &res, q->u.fragment.flags & FRAGMENT_CONFIRM ? NULL : data);
    return 0;
}

/* A fragment never changes, so no map matters here. */
void handle_fragment_range(struct request *q)
{
    start_serving(q, &q->s->stripes->reader->ranges, q->u.fragment.first, q->u.fragment.count, serve_range);
}

static int serve_stripe_read(struct fiber *f, void *arg)
{
    struct request *q = arg;
    const struct stripe_read_req *req = &q->u.stripe_read;
    struct read_share *share = &q->s->stripes->reader->assembly;
    struct chunk_block *blocks = fiber_alloc(f, req->count * sizeof(*blocks), NULL);
    struct stub_read rd = {.ino = req->ino, .index = req->index, .first = req->first, .count = req->count, .blocks = blocks};
    int r = -TC_E_INVAL;

    work_count(WORK_ITEMS, req->count);
    share->requests++;
    if (read_result_blocks(&req->blocks, req->count, blocks) && stubs_among(blocks, req->count))
        r = stub_read_merged(f, q->s, &rd, stubs_assemble);
    share->requests--;
    if (r == 0 && q->begun)
        counts_served(q->s, PACE_READ, env_now(f->env) - q->begun, rd.data->len);
    reply_data(q, r == -TC_E_NODATA ? -TC_E_NOENT : r, &empty_msg_schema, &(struct empty_msg){0}, rd.data);
    return 0;
}

void handle_stripe_read(struct request *q)
{
    const struct stripe_read_req *req = &q->u.stripe_read;
    struct chunk_store_stats st;

    chunk_store_stats(q->s->cs, &st);
    if (st.disk_error) /* This node would wait for its own disk, but any other can decode instead. */
        request_reply(q, -TC_E_IO, NULL, NULL, NULL);
    else
        start_serving(q, &q->s->stripes->reader->assembly, req->first, req->count, serve_stripe_read);
}

struct stripe_read_totals stripe_read_totals(const struct storage_server *s)
{
    return s->stripes->reader->totals;
}

struct rpc_answer *reader_ask(struct fiber *f, struct storage_server *s, struct rpc_batch *batch, uint64_t store, uint16_t type,
                              const void *body)
{
    /* Every such request may be repeated, and must not wait for its deadline because it or its connection was lost. */
    const struct rpc_query q = {.type = type, .body = body, .store = store, .deadline = env_now(s->env) + READ_CALL_NS,
                                .retry_ns = PEER_TICK_NS / 4, .resend_ns = NS_PER_S, .backoff = 2};
    struct rpc_answer *a = rpc_answer_new(f);

    rpc_batch_send(batch, server_peer(s, store), &q, a);
    return a;
}

void stripe_reader_open(struct storage_server *s)
{
    s->stripes->reader = tc_calloc(1, sizeof(*s->stripes->reader));
}

void stripe_reader_close(struct storage_server *s)
{
    struct stripe_reader *r = TAKE(s->stripes->reader);

    reader_forget_spans(r);
    free(r->versions);
    free(r);
}
