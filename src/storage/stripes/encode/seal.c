/* SPDX-License-Identifier: Apache-2.0 */
/* Sends and serves SEAL, with which replicas give up the bytes of blocks that are in a complete stripe (PROTOCOL 23.7). */
#include "common/base/test_rules.h"
#include "common/base/work.h"
#include "storage/background/peer_health.h"
#include "storage/chunks/chunk_seal.h"
#include "storage/repair/look.h"
#include "storage/stripes/encode/encoder.h"

#define CALL_NS (15 * NS_PER_S)
#define SEALING_MAX 256

/* ---- the replica ---- */

static int serve(struct fiber *f, struct storage_server *s, const struct seal_req *req)
{
    const struct chunk_key key = {.pg = map_pg_of(s->map, req->ino, req->index), .ino = req->ino, .index = req->index};
    struct chunk_block *blocks = fiber_alloc(f, BLOCKS_PER_CHUNK * sizeof(*blocks), NULL);
    const struct classes *c = s->map->classes;

    if (!read_result_blocks(&req->blocks, BLOCKS_PER_CHUNK, blocks))
        return -TC_E_BAD_MESSAGE;
    if (!c || (req->began < c->paused_at && TC_RULE(PAUSE_FENCE)))
        return -TC_E_FENCED;
    return chunk_seal(f, s->cs, &key, blocks);
}

static int serve_request(struct fiber *f, void *arg)
{
    struct request *q = arg;
    int status;

    q->s->stripes->sealing++;
    status = serve(f, q->s, &q->u.seal);
    q->s->stripes->sealing--;
    request_reply(q, status, NULL, NULL, NULL);
    return 0;
}

void handle_seal(struct request *q)
{
    if (q->s->stripes->sealing >= SEALING_MAX || fiber_start(&q->s->fibers, serve_request, q) < 0)
        request_reply(q, -TC_E_BACKPRESSURE, NULL, NULL, NULL);
}

/* ---- the encoder ---- */

/* Versions of one chunk and one generation. */
struct sealing {
    struct span_round *r;
    uint32_t index;
    struct chunk_block blocks[BLOCKS_PER_CHUNK];
};

/* Sends @req to the @stores that have a bit in @due. A failure only makes the round repeat, so that the other replicas get their space. */
static void send_to(struct fiber *f, struct span_round *r, const struct seal_req *req, const uint64_t *stores, uint32_t due)
{
    struct rpc_batch *batch = rpc_batch_new(f);
    bool local = false;

    for (; due; due &= due - 1) {
        const uint64_t store = stores[__builtin_ctz(due)];
        const struct rpc_query q = {.type = MSG_SEAL, .body = req, .store = store, .deadline = env_now(f->env) + CALL_NS};

        if (store == r->s->id.store)
            local = true;
        else
            rpc_batch_send(batch, peer_would_stall(r->s, store) ? NULL : server_peer(r->s, store), &q, rpc_answer_new(f));
    }
    if (local)
        round_repeat(r, serve(f, r->s, req));
    for (const struct rpc_answer *a = rpc_batch_next(batch, 0); a; a = rpc_batch_next(batch, 0))
        round_repeat(r, a->status);
}

static int seal_chunk(struct fiber *f, void *arg)
{
    const struct sealing *job = arg;
    struct span_round *r = job->r;
    const struct map_pg pg = r->s->map->pgs[map_pg_of(r->s->map, r->ino, job->index)];
    struct seal_req req = {.barrier = r->s->map->epoch, .began = r->began, .ino = r->ino, .index = job->index, .has_blocks = true};
    const bool encoded = read_result_encode(&req.blocks, job->blocks, BLOCKS_PER_CHUNK, &rpc_answer_new(f)->arena);
    uint64_t stores[2 * PG_VOTERS_MAX];
    uint32_t n = pg.n;

    ASSERT(encoded);
    memcpy(stores, pg.voters, n * sizeof(*stores));
    for (uint32_t i = 0; i < pg.n_next; i++) {
        if (!map_is_c1(&pg, pg.next[i]))
            stores[n++] = pg.next[i];
    }
    for (uint32_t left = (1U << n) - 1, due; left; left &= ~due) {
        due = r->in_shifts ? shift_await(f, r->s, stores, left) : left;
        send_to(f, r, &req, stores, due);
    }
    return 0;
}

static uint8_t hint_of_home(const struct span_version *v)
{
    return layout_hint(group_layout(v->home->listed.group->id));
}

/* A file of the default class keeps its replicas, even if an interrupted round has left a stripe, unless some are stubs already. */
static bool wants_seal(const struct span_round *r, const struct span_version *v)
{
    return v->home && !v->dead && (r->migrates || v->stub) && (v->unsealed || (v->stub && v->stub != hint_of_home(v)));
}

/* Adds @v to the job if it belongs there. This is the only place that decides to delete a replica's bytes. */
static void add_if_safe(struct sealing *job, struct span_version *v, uint32_t generation)
{
    struct chunk_block *block = &job->blocks[v->id.block % BLOCKS_PER_CHUNK];

    work_count(WORK_ITEMS, 1);
    if (block->stub || !wants_seal(job->r, v) || epoch_gen(v->id.vepoch) != generation || !stripe_confirm(v->home))
        return;
    v->unsealed = false;
    v->stub = hint_of_home(v);
    *block = (struct chunk_block){v->id.vepoch, v->id.vseq, v->sum, RUN_DATA, v->stub};
}

static void gather(struct sealing *job, struct span_round *r, struct span_version *first)
{
    const uint32_t chunk = first->id.block / BLOCKS_PER_CHUNK, generation = epoch_gen(first->id.vepoch);

    *job = (struct sealing){.r = r, .index = r->span * SPAN_CHUNKS + chunk};
    add_if_safe(job, first, generation);
    for (uint32_t b = chunk * BLOCKS_PER_CHUNK; b < (chunk + 1) * BLOCKS_PER_CHUNK; b++) {
        for (uint32_t at = r->first[b]; at; at = r->versions[at - 1].next)
            add_if_safe(job, &r->versions[at - 1], generation);
        (void)fiber_yield(r->f);
    }
}

void seal_versions(struct span_round *r)
{
    struct sealing *job = fiber_alloc(r->f, sizeof(*job), NULL);
    struct fiber_group jobs = {.parent = r->f, .max = SPAN_CHUNKS};

    for (uint32_t i = 0; i < r->n_versions && fiber_yield(r->f) == 0; i++) {
        struct span_version *v = &r->versions[i];

        work_count(WORK_ITEMS, 1);
        if (!wants_seal(r, v))
            continue;
        if (!stripe_confirm(v->home)) {
            round_repeat(r, -TC_E_AGAIN);
            continue;
        }
        gather(job, r, v);
        round_repeat(r, fiber_group_start(&jobs, seal_chunk, job, sizeof(*job)));
    }
    round_repeat(r, fiber_group_wait(&jobs, 0));
}
