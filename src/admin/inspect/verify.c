/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The analysis behind `tercet verify`. It gets every replica of every block of a file from replica_walk.h, which also declares these
 * functions. It checks the data against its checksum, and compares the versions and checksums between replicas. The result is a JSON
 * document that counts the corrupt, outdated, conflicting and unreadable replicas and lists the first 1000 problems. It repairs nothing
 * itself, but a storage node repairs any corruption that it notices during these reads.
 *
 * Striped data is read through one replica only, and the holders check all its fragments on their own disks.
 *
 * Blocks that are not part of the file are ignored: those past its end, those that a truncate has masked, and those that a clone shared
 * with its source but has since overwritten. Storage nodes delete the first two kinds at different times, so their replicas may differ.
 */
#include <endian.h>
#include <string.h>

#include "admin/inspect/replica_walk.h"
#include "common/base/block_checksum.h"

#define PROBLEMS_MAX 1000

struct copy { /* one node's replica of a chunk */
    int status;
    uint8_t kind[DATA_CHUNK_BLOCKS];
    bool stub[DATA_CHUNK_BLOCKS]; /* Its bytes have not been read. */
    uint64_t epoch[DATA_CHUNK_BLOCKS], seq[DATA_CHUNK_BLOCKS], sum[DATA_CHUNK_BLOCKS];
};

static void problem(struct verify *v, uint32_t chunk, uint32_t block, uint64_t node, const char *what)
{
    if (v->problems.n < PROBLEMS_MAX)
        *STATUS_APPEND(&v->c.pool, v->problems) = (struct verify_problem){.chunk = chunk, .block = block, .node = node, .what = what};
}

static int copy_decode(const struct read_res *res, bool with_data, const struct buf *payload, struct copy *c)
{
    const struct wire_bin *s = &res->items.items[0].sums;
    size_t sums = 0, data = 0;
    uint32_t at = 0;

    STATUS_FOREACH(run, res->items.items[0].runs) {
        const bool has_bytes = with_data && !run->stub;

        for (uint32_t k = 0; k < run->count; k++, at++) {
            if (at >= DATA_CHUNK_BLOCKS || run->kind > RUN_UNKNOWN)
                return -TC_E_BAD_MESSAGE;
            c->kind[at] = (uint8_t)run->kind;
            c->epoch[at] = run->vepoch;
            c->seq[at] = run->vseq;
            c->stub[at] = run->stub;
            if (run->kind != RUN_DATA)
                continue;
            if (sums + 8 > s->n || (has_bytes && (!payload || data + BLOCK_SIZE > payload->len)))
                return -TC_E_BAD_MESSAGE;
            memcpy(&c->sum[at], s->p + sums, 8);
            c->sum[at] = le64toh(c->sum[at]);
            if (has_bytes && block_sum(payload->data + data) != c->sum[at])
                c->kind[at] = RUN_UNKNOWN;
            sums += 8;
            data += has_bytes ? BLOCK_SIZE : 0;
        }
    }
    return 0;
}

static bool newer(const struct copy *a, const struct copy *b, uint32_t i)
{
    return a->epoch[i] > b->epoch[i] || (a->epoch[i] == b->epoch[i] && a->seq[i] > b->seq[i]);
}

/* Returns the newest intact replica of block @b, or NULL if none is intact. */
static const struct copy *newest(const struct copy *c, unsigned n, uint32_t b)
{
    const struct copy *best = NULL;

    for (unsigned i = 0; i < n; i++) {
        if (c[i].status == 0 && c[i].kind[b] != RUN_UNKNOWN && (!best || newer(&c[i], best, b)))
            best = &c[i];
    }
    return best;
}

/* Block @b, at byte @start of the file, counts as absent if it was written before a truncate below that. */
static void mask_block(struct copy *c, uint32_t b, uint64_t start, const struct data_layer *layer)
{
    if (c->epoch[b] && !data_layer_shows(layer, start, c->epoch[b])) {
        c->kind[b] = RUN_NONE;
        c->epoch[b] = c->seq[b] = c->sum[b] = 0;
    }
}

/* The verdict of a reader (PROTOCOL 4.9 and 4.13). A corrupt block is a vote for its version, unless that is lost too. */
static enum block_fate fate_of(const struct copy *c, const struct chunk_replicas *k, uint32_t b, bool clean)
{
    const struct copy *best = newest(c, k->n, b);
    unsigned votes = 0, above = 0;
    bool corrupt = false, silent = false;

    for (unsigned i = 0; i < k->n; i++) {
        silent = silent || (c[i].status < 0 && k->stores[i]->state != STORE_REPLACED);
        if (c[i].status < 0)
            continue;
        corrupt = corrupt || c[i].kind[b] == RUN_UNKNOWN;
        if (!best || (c[i].kind[b] == RUN_UNKNOWN && !c[i].epoch[b]))
            continue;
        if (newer(&c[i], best, b))
            above++;
        else
            votes++;
    }
    if (k->stubs->health[b] < STRIPE_IS_DEGRADED)
        return silent || k->stubs->health[b] == STRIPE_IS_UNAVAILABLE ? FATE_UNAVAILABLE : FATE_STRIPE_LOST;
    if (!corrupt || votes >= (clean && !above ? 1 : map_read_quorum(k->p)))
        return FATE_READABLE;
    if (silent)
        return FATE_UNAVAILABLE;
    if (!best || above)
        return FATE_LOST;
    return best->kind[b] == RUN_DATA ? FATE_UNCONFIRMED : FATE_UNCONFIRMED_HOLE;
}

static void report_fates(struct replica_walk *walk)
{
    struct verify *v = container_of(walk, struct verify, c);

    for (uint32_t b = 0; b < DATA_CHUNK_BLOCKS && v->unreadable; b++) {
        if (v->fate[b] != FATE_READABLE)
            v->unreadable(walk->arg, (uint64_t)walk->at * DATA_CHUNK_BYTES + (uint64_t)b * BLOCK_SIZE, v->fate[b],
                          walk->file.layers[v->layer[b]].ino);
    }
    memset(v->fate, FATE_READABLE, sizeof v->fate);
}

static void compare_block(struct verify *v, uint32_t index, uint32_t b, const struct copy *c, const struct chunk_replicas *k)
{
    const struct copy *best = newest(c, k->n, b);

    v->covered[b] = best && best->kind[b] != RUN_NONE;
    v->blocks += v->covered[b];
    v->layer[b] = (uint8_t)(k->layer - v->c.file.layers);
    v->fate[b] = (uint8_t)fate_of(c, k, b, v->clean[v->layer[b]]);
    v->covered[b] = v->covered[b] || v->fate[b] != FATE_READABLE;
    for (unsigned i = 0; i < k->n; i++) {
        if (c[i].status < 0)
            continue;
        if (c[i].kind[b] == RUN_UNKNOWN) {
            v->damaged++;
            v->lost += best && newer(&c[i], best, b); /* The corrupt replica was newer than any intact one. */
            problem(v, index, b, k->stores[i]->node, "damaged");
            continue;
        }
        v->read += c[i].kind[b] == RUN_DATA && !c[i].stub[b];
        if (newer(best, &c[i], b)) {
            v->behind++;
            problem(v, index, b, k->stores[i]->node, "older than another copy");
        } else if (c[i].kind[b] != best->kind[b] || c[i].sum[b] != best->sum[b]) {
            v->clash++;
            problem(v, index, b, k->stores[i]->node, "another content under the same version");
        }
    }
    v->lost += !best || v->fate[b] == FATE_STRIPE_LOST;
}

/* A node counts the blocks of the whole chunk, so the result can include some that are not part of the file. */
static uint64_t blocks_from_memory(const struct chunk_replicas *k)
{
    uint64_t n = 0;

    for (const struct replica_version *x = k->versions; x < k->versions + k->n; x++) {
        if (x->status == 0)
            n += x->blocks - x->stubs - MIN(x->blocks - x->stubs, (uint64_t)x->res.items.items[0].from_disk);
    }
    return n;
}

static void on_chunk(struct replica_walk *copies, const struct chunk_replicas *k)
{
    struct verify *v = container_of(copies, struct verify, c);
    const uint64_t read_before = v->read;
    struct copy *c;

    if (v->chunk != k->index)
        memset(v->covered, 0, sizeof v->covered);
    v->chunk = k->index;
    if (k->known) {
        for (uint32_t b = 0; b < DATA_CHUNK_BLOCKS; b++)
            v->covered[b] = v->covered[b] || k->stubs->shown[b];
        return;
    }
    c = tc_calloc(k->n + 1, sizeof *c);
    for (unsigned i = 0; i < k->n; i++) {
        const bool fetched = k->fetched && i == k->reader;
        const struct replica_version *got = fetched ? &k->fetched_version : &k->versions[i];

        c[i].status = got->status;
        if (c[i].status == 0)
            c[i].status = copy_decode(&got->res, copies->data, fetched ? k->fetched->payload : k->answers[i].payload, &c[i]);
        if (c[i].status == 0)
            continue;
        v->unanswered++;
        problem(v, k->index, 0, k->stores[i]->node, tc_error_name(c[i].status));
    }
    for (uint32_t b = 0; b < DATA_CHUNK_BLOCKS; b++) {
        uint64_t start = (uint64_t)k->index * DATA_CHUNK_BYTES + (uint64_t)b * BLOCK_SIZE;

        if (start >= k->layer->size || v->covered[b])
            continue;
        for (unsigned i = 0; i < k->n; i++)
            mask_block(&c[i], b, start, k->layer);
        compare_block(v, k->index, b, c, k);
    }
    v->from_memory += MIN(blocks_from_memory(k), v->read - read_before);
    free(c);
}

bool verify_same(const struct verify *v)
{
    return !v->damaged && !v->behind && !v->clash && !v->lost;
}

bool verify_ok(const struct verify *v)
{
    return verify_same(v) && !v->unanswered && stripes_intact(&v->c.storage);
}

json_t *verify_json(const struct verify *v, const char *name)
{
    json_t *doc;

    doc = json_pack("{s:o, s:b, s:I, s:I, s:I, s:I, s:I, s:I, s:I, s:I, s:I, s:o}", "file", json_name(name), "alike", verify_ok(v),
                    "size", (json_int_t)v->c.file.size, "chunks", (json_int_t)v->c.file.chunks, "blocks", (json_int_t)v->blocks,
                    "copies_read", (json_int_t)v->read, "damaged", (json_int_t)v->damaged, "behind", (json_int_t)v->behind, "clash",
                    (json_int_t)v->clash, "unanswered", (json_int_t)v->unanswered, "lost", (json_int_t)v->lost, "problems",
                    status_write_list(verify_problem_schema(), v->problems.items, v->problems.n));
    json_object_set_new(doc, "copies_from_memory", json_integer((json_int_t)v->from_memory));
    return stripe_walk_json(&v->c, doc);
}

void verify_init(struct verify *v, const struct data_file *f)
{
    *v = (struct verify){.c = {.file = *f, .data = true, .chunk = on_chunk, .chunk_end = report_fates}};
}
