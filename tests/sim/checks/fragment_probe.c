/* SPDX-License-Identifier: Apache-2.0 */
/* Implements fragment_probe.h. */
#include "sim/checks/fragment_probe.h"

#include <stdio.h>

#include "meta/fsm/fsm.h"
#include "sim/faults/kv_faults.h"
#include "storage/chunks/fragment_rows.h"
#include "storage/repair/ino_check.h"

/* ---- fragments ---- */

static uint32_t number_of(const struct store *s)
{
    return (uint32_t)(s - s->c->stores) + 1;
}

struct row_scan {
    struct store *s;
    probe_fragment_fn *fn;
    void *arg;
};

static bool report_row(void *arg, const struct fragment_entry *e)
{
    const struct row_scan *scan = arg;
    struct seen_fragment f = {.node = number_of(scan->s), .key = e->key, .row = true};
    char path[FRAGMENT_PATH_SIZE] = "";

    if (e->file && e->file != FRAGMENT_FILE_UNKNOWN)
        fragment_file_path(scan->s->server->cs, &e->key, e->file, path);
    memcpy(f.path, path, sizeof f.path - 1);
    scan->fn(scan->arg, &f, e->header);
    return true;
}

bool probe_fragment_rows(struct store *s, probe_fragment_fn *fn, void *arg)
{
    bool listed;

    kv_faults_bypass(true);
    listed = probe_index(s) && fragment_rows_each(s->server->cs, report_row, &(struct row_scan){s, fn, arg}) == 0;
    kv_faults_bypass(false);
    return listed;
}

uint64_t probe_fragment_changes(struct store *s)
{
    const struct storage_server *server = s->server;
    const struct fragments *f = probe_index(s) ? server->cs->fragments : NULL;

    return f ? sim_mix(f->settled + server->cs->kv_read_only) + f->losses + (server->map ? server->map->epoch : 0) : 0;
}

void probe_fragment_files(struct store *s, probe_fragment_fn *fn, void *arg)
{
    for (unsigned d = 0; d < FILE_DIRS; d++) {
        struct seen_fragment f = {.node = number_of(s)};
        const char *name;
        uint64_t file;
        char dir[16];

        (void)snprintf(dir, sizeof dir, "store/data/%02x", d);
        for (uint32_t i = 0; (name = sim_disk_peek_name(sim_node_disk(s->node), dir, i)); i++) {
            if (!fragment_file_name_parse(name, &f.key, &file))
                continue;
            (void)snprintf(f.path, sizeof f.path, "%s/%s", dir, name);
            fn(arg, &f, slice_of(NULL, 0));
        }
    }
}

struct buf *probe_fragment_data(struct cluster *c, const struct seen_fragment *f, const struct stripe_header *h)
{
    const int index = h->k ? stripe_fragment_at(h, f->key.position) : -1;
    struct sim_disk *disk = sim_node_disk(c->stores[f->node - 1].node);
    struct buf *data;

    if (index < 0 || sim_disk_file_size(disk, f->path) < h->fragment_bytes) /* The hash would not show that padding was cut off. */
        return NULL;
    data = buf_new(h->fragment_bytes);
    for (data->len = 0; data->len < h->fragment_bytes; data->len += BLOCK_SIZE)
        memcpy(data->data + data->len, sim_disk_peek(disk, f->path, data->len / BLOCK_SIZE), BLOCK_SIZE);
    return fragment_hash(data->data, h->fragment_bytes) == h->hashes[index] ? data : buf_unref(data);
}

struct store *probe_store(struct cluster *c, uint64_t store)
{
    for (struct store *s = c->stores; s < c->stores + c->opt.n_store; s++) {
        if (probe_index(s) && s->server->id.store == store)
            return s;
    }
    return NULL;
}

/* ---- replicas ---- */

struct entry {
    struct block_version id;
    uint64_t sum;
    uint32_t replica; /* as a bit */
    bool data, stub;
};

struct survey {
    bool alive;
    uint64_t first_byte; /* of the span */
    uint64_t kept[FSM_KEPT_MAX];
    struct horizon truncations[HORIZON_ROOM];
    uint32_t n_kept, n_truncations;
    /* The rest describes one chunk. */
    const struct map_pg *pg;
    uint32_t first_block, replica;
    struct entry *entries;
    uint32_t n, capacity;
};

int version_order(const void *a, const void *b)
{
    return block_version_cmp(a, b);
}

static void add_entry(void *arg, uint32_t block, const struct block *b)
{
    struct survey *v = arg;

    if (v->n == v->capacity) {
        v->capacity = 2 * v->capacity + BLOCKS_PER_CHUNK;
        v->entries = tc_realloc(v->entries, v->capacity * sizeof(*v->entries));
    }
    v->entries[v->n++] = (struct entry){{b->vepoch, b->vseq, v->first_block + block}, b->sum, 1U << v->replica, b->kind == RUN_DATA,
                                        b->stub};
}

/* Whether a reader of the generations below @below could get @e. A replica that is down is not known to have anything newer. */
static bool can_win(const struct survey *v, const struct entry *e, uint64_t below)
{
    uint32_t newer = 0;

    for (const struct horizon *t = v->truncations; t < v->truncations + v->n_truncations; t++) {
        if (epoch_gen(t->epoch) < below && e->id.vepoch < t->epoch &&
            v->first_byte + (uint64_t)e->id.block * BLOCK_SIZE >= t->size)
            return false;
    }
    for (const struct entry *other = e; other < v->entries + v->n && other->id.block == e->id.block; other++) {
        if (version_order(other, e) > 0 && epoch_gen(other->id.vepoch) < below)
            newer |= other->replica;
    }
    return epoch_gen(e->id.vepoch) < below && !(newer & e->replica) &&
           v->pg->n - (uint32_t)__builtin_popcount(newer) >= map_read_quorum(v->pg);
}

static void add_versions(const struct survey *v, struct seen_span *out)
{
    struct seen_version *last = NULL;

    qsort(v->entries, v->n, sizeof(*v->entries), version_order);
    out->versions = tc_realloc(out->versions, (out->n + v->n) * sizeof(*out->versions));
    for (const struct entry *e = v->entries; e < v->entries + v->n; e++) {
        if (!e->data)
            continue;
        if (!last || version_order(last, e) != 0) {
            last = &out->versions[out->n++];
            *last = (struct seen_version){.id = e->id, .sum = e->sum};
        }
        last->stubs += e->stub;
        last->settled = ++last->copies >= v->pg->quorums.w;
        last->live = last->live || (v->alive && can_win(v, e, UINT64_MAX));
        last->readable = last->readable || last->live;
        for (uint32_t i = 0; i < v->n_kept && !last->readable; i++)
            last->readable = can_win(v, e, v->kept[i]);
    }
}

struct seen_span probe_span(struct cluster *c, struct fsm *state, uint64_t ino, uint32_t span)
{
    const struct map map = {.pg_count = c->opt.pg_count};
    const uint8_t ino_state = fsm_ino_state(state, ino);
    struct survey *v = tc_calloc(1, sizeof(*v));
    struct seen_span out = {0};
    uint32_t made;
    const int kept = fsm_kept(state, ino, v->kept, &made);
    bool held;

    v->alive = ino_state == INO_ALIVE;
    v->n_kept = (uint32_t)MAX(kept, 0);
    v->n_truncations = fsm_ino_garbage(state, ino, &held, v->truncations);
    v->first_byte = (uint64_t)span * SPAN_BLOCKS * BLOCK_SIZE;
    out.dead = ino_state == INO_DEAD && !kept;
    for (uint32_t i = 0; i < SPAN_CHUNKS; i++) {
        const struct probe_chunk chunk = {ino, span * SPAN_CHUNKS + i};

        v->pg = fsm_pg(state, map_pg_of(&map, ino, chunk.index));
        v->first_block = i * BLOCKS_PER_CHUNK;
        v->n = 0;
        for (v->replica = 0; v->replica < v->pg->n; v->replica++) {
            struct store *s = probe_store(c, v->pg->voters[v->replica]);

            if (s)
                (void)probe_versions(s, chunk, add_entry, v);
        }
        if (v->n)
            add_versions(v, &out);
    }
    free(v->entries);
    free(v);
    return out;
}

const struct seen_version *span_find(const struct seen_span *span, const struct block_version *id)
{
    return span->n ? bsearch(id, span->versions, span->n, sizeof(*span->versions), version_order) : NULL;
}
