/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements tc_block_versions(), which returns the versions of a file's blocks in a snapshot without reading their data (PROTOCOL 18.2).
 * Mirrors, which replicate a tree elsewhere, use it to find changed blocks. The result consists of runs of equal versions
 * (common/wire/block_versions.h), in which holes and truncated blocks have the version 0. One call covers at most 32 chunks and 512 runs,
 * and the caller asks again for the rest. A file in a snapshot never changes and has no buffered data, so one quorum read for each chunk
 * gives the whole answer.
 */
#include "client/inodes/fetch.h"
#include "client/ops/ops.h"
#include "common/wire/block_versions.h"

struct versions_call {
    struct tc_call call;
    uint64_t first, count; /* blocks that were asked for */
    struct fetch *parts[TC_VERSIONS_CHUNKS];
    uint32_t n_parts;
    struct tc_block_versions *result;
};

static void parts_drop(struct versions_call *v)
{
    while (v->n_parts)
        fetch_unref(v->call.c, v->parts[--v->n_parts]);
}

static void parts_start(struct versions_call *v)
{
    struct inode *i = v->call.ino;
    uint64_t blocks = (i->attr.size + BLOCK_SIZE - 1) / BLOCK_SIZE;
    uint64_t end = v->first < blocks ? v->first + MIN(v->count, blocks - v->first) : v->first;

    for (uint64_t b = v->first, to; b < end && v->n_parts < TC_VERSIONS_CHUNKS; b = to) {
        to = MIN((b | (BLOCKS_PER_CHUNK - 1)) + 1, end);
        v->parts[v->n_parts++] = fetch_start(v->call.c, i, b, (uint32_t)(to - b), true);
    }
}

/* Returns false if the result has no room for the block. */
static bool add_block(struct versions_call *v, const struct qblock *b, uint64_t block)
{
    struct tc_block_versions *r = v->result;
    struct tc_block_run run = {.count = 1}, *last = r->n_runs ? &r->runs[r->n_runs - 1] : NULL;

    run.visible = b->kind == RUN_DATA || b->kind == RUN_UNKNOWN ? (uint32_t)block_visible(v->call.ino, b->vepoch, block * BLOCK_SIZE) : 0;
    if (run.visible) {
        run.epoch = b->vepoch;
        run.seq = b->vseq;
    }
    if (last && last->epoch == run.epoch && last->seq == run.seq && last->visible == run.visible)
        last->count++;
    else if (r->n_runs < TC_VERSIONS_RUNS)
        r->runs[r->n_runs++] = run;
    else
        return false;
    return true;
}

/* A lost block is reported with its version, like any other. If that is lost too, the call fails. */
static int collect(struct versions_call *v)
{
    for (uint32_t k = 0; k < v->n_parts; k++) {
        for (uint32_t b = 0; b < v->parts[k]->q.count; b++) {
            const struct qblock *block = &v->parts[k]->q.blocks[b];

            if (block->vepoch == QBLOCK_ANY_EPOCH)
                return -TC_E_DAMAGED;
            if (!add_block(v, block, v->parts[k]->first + b))
                return 0;
        }
    }
    return 0;
}

static void versions_tick(struct tc_call *call)
{
    struct versions_call *v = container_of(call, struct versions_call, call);
    struct inode *i = call->ino;
    int status = 0;

    if (lease_need_s(call, i) || map_wait(&call->c->link, call, i->barrier))
        return;
    if (v->n_parts == 0)
        parts_start(v);
    for (uint32_t k = 0; k < v->n_parts; k++) {
        if (v->parts[k]->running) {
            call_wait(call, &v->parts[k]->wq);
            return;
        }
        status = status ? status : v->parts[k]->status;
    }
    v->result->epoch = i->attr.epoch;
    if (status == 0)
        status = collect(v);
    parts_drop(v);
    if (status == -TC_E_FENCED) /* The reads are repeated in the next session. */
        call_wait(call, &call->c->link.session_wq);
    else
        call_finish(call, status);
}

static void versions_answer(struct tc_call *call, int status)
{
    const struct versions_call *v = container_of(call, struct versions_call, call);

    call->fn.bytes(call->arg, status, v->result, sizeof(*v->result));
}

static void versions_fini(struct tc_call *call)
{
    struct versions_call *v = container_of(call, struct versions_call, call);

    parts_drop(v);
    free(v->result);
    call_unpin(call);
}

static const struct call_kind versions_kind = {
    .size = sizeof(struct versions_call), .op = MOUNT_OP_SEEK, .tick = versions_tick, .answer = versions_answer, .fini = versions_fini};

struct tc_call *tc_block_versions(struct tc_client *c, uint64_t view, uint64_t first, uint64_t count, tc_bytes_fn *fn, void *arg)
{
    struct tc_call *call = call_op(&c->calls, &versions_kind, arg);
    struct versions_call *v = container_of(call, struct versions_call, call);

    ASSERT(ino_is_view(view));
    call->fn.bytes = fn;
    call_pin(call, inode_get(c, view));
    v->first = first;
    v->count = count;
    v->result = tc_calloc(1, sizeof(*v->result));
    return call_start(call);
}
