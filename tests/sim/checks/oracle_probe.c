/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Looks into a storage node without disturbing it (oracle_probe.h). Rows are read through a snapshot of the database and decoded into
 * private memory, so the node's cache and counters stay as they are. The place that the index records for a block is deliberately ignored.
 */
#include "sim/checks/oracle_probe.h"

#include <string.h>

#include <xxhash.h>

#include "common/env/vfs_tree.h"
#include "common/wire/map.h"
#include "sim/faults/kv_faults.h"
#include "storage/chunks/chunk_salvage.h"

enum { PATH_BYTES = 256, QUARANTINES_MAX = 16 };

struct look {
    struct store *store;
    struct chunk_store *cs;
    struct kv_snapshot *snap;
    struct chunk_key key;
    char live_path[PATH_BYTES]; /* the file of generation 0, which may still have the bytes of older ones; empty if there is none */
    probe_block_fn *fn;
    probe_version_fn *version_fn;
    void *arg;
};

const void *probe_index(struct store *s)
{
    const struct chunk_store *cs = s->server && sim_node_alive(s->node) ? storage_server_chunks(s->server) : NULL;

    return cs ? cs->kv : NULL;
}

static struct chunk_key key_of(const struct store *s, struct probe_chunk chunk, uint32_t gen)
{
    const struct map map = {.pg_count = s->c->opt.pg_count};

    return (struct chunk_key){.pg = map_pg_of(&map, chunk.ino, chunk.index), .ino = chunk.ino, .index = chunk.index, .gen = gen};
}

/* Iterates over a chunk's rows of all generations in @table, which is 'c' for index entries or 'd' for packed data. */
static struct kv_iter *rows_of(struct chunk_store *cs, struct kv_snapshot *snap, char table, struct chunk_key key)
{
    uint8_t from[CHUNK_KEY_BYTES], to[CHUNK_KEY_BYTES];

    chunk_key_put(from, table, &key);
    key.index++;
    chunk_key_put(to, table, &key);
    return kv_iter_new(cs->kv, snap, slice_of(from, sizeof from), slice_of(to, sizeof to));
}

static struct slice packed_key(uint8_t out[CHUNK_KEY_BYTES + 1], const struct chunk_key *key, uint32_t block)
{
    chunk_key_put(out, 'd', key);
    out[CHUNK_KEY_BYTES] = (uint8_t)block;
    return slice_of(out, CHUNK_KEY_BYTES + 1);
}

static bool read_packed(const struct look *l, const struct chunk_key *key, uint32_t block, uint8_t out[BLOCK_SIZE])
{
    uint8_t bytes[CHUNK_KEY_BYTES + 1];
    struct slice wanted = packed_key(bytes, key, block);
    struct kv_iter *it = kv_iter_new(l->cs->kv, l->snap, wanted, slice_of(NULL, 0));
    bool found = kv_iter_valid(it) && slice_cmp(kv_iter_key(it), wanted) == 0 && kv_iter_value(it).len <= BLOCK_SIZE;

    if (found) {
        struct slice value = kv_iter_value(it);

        memcpy(out, value.data, value.len);
        memset(out + value.len, 0, BLOCK_SIZE - value.len);
    }
    kv_iter_free(it);
    return found;
}

/* Returns false if the chunk has lost track of some of its versions. */
static bool report(struct look *l, const struct chunk *c)
{
    struct sim_disk *disk = sim_node_disk(l->store->node);
    bool whole = !(c->older && c->older->doubt);
    char path[PATH_BYTES] = "";

    if (c->file)
        chunk_file_path(l->cs, &c->key, c->file, path, sizeof path);
    if (!c->key.gen)
        memcpy(l->live_path, path, sizeof path);
    for (uint32_t i = 0; i < c->n; i++) {
        const struct block *blk = &c->blocks[i];
        struct probe_block b = {.store = l->store, .chunk = {c->key.ino, c->key.index}, .gen = c->key.gen, .block = i, .sum = blk->sum,
                                .vepoch = blk->vepoch, .vseq = blk->vseq, .stub = blk->stub,
                                .paths = {[PROBE_OWN_FILE] = path, [PROBE_LIVE_FILE] = l->live_path}};
        uint8_t packed[BLOCK_SIZE];

        whole = whole && (blk->kind != RUN_UNKNOWN || blk->vepoch);
        if (l->version_fn && blk->vepoch)
            l->version_fn(l->arg, i, blk);
        if (!l->fn || !blk->vepoch || (blk->kind != RUN_DATA && blk->kind != RUN_UNKNOWN))
            continue;
        if (c->pend && c->pend[i].buf)
            b.bytes[PROBE_JOURNAL] = c->pend[i].data;
        if (i < PACKED_BLOCKS && read_packed(l, &c->key, i, packed))
            b.bytes[PROBE_PACKED] = packed;
        if (path[0])
            b.bytes[PROBE_OWN_FILE] = sim_disk_peek(disk, path, i);
        if (c->key.gen && l->live_path[0])
            b.bytes[PROBE_LIVE_FILE] = sim_disk_peek(disk, l->live_path, i);
        l->fn(l->arg, &b);
    }
    return whole;
}

static bool report_row(struct look *l, const struct chunk_key *key, struct slice row)
{
    static struct chunk_store scratch; /* It takes the charge for the memory of the decoded row. */
    struct chunk c = {.key = *key};
    bool whole;

    scratch.cache_bytes = chunk_memory(&c);
    whole = chunk_row_decode(&scratch, &c, row.data, row.len) && report(l, &c);
    history_release(&c);
    free(c.blocks);
    return whole;
}

/* Whether the chunk is in memory, or has one of the rows that @it is about to visit. */
static bool has_entry(const struct look *l, struct kv_iter *it)
{
    for (const struct chunk *c = l->cs->chunks; c; c = c->hh.next) {
        if (c->key.ino == l->key.ino && c->key.index == l->key.index)
            return true;
    }
    return kv_iter_valid(it);
}

/* Reports generation 0 or all the others. An entry in memory takes precedence over its row. */
static bool report_generations(struct look *l, bool older)
{
    struct kv_iter *it = rows_of(l->cs, l->snap, 'c', l->key);
    bool whole = older || has_entry(l, it) || !gaps_hide(l->cs, &l->key, &l->key);

    for (const struct chunk *c = l->cs->chunks; c; c = c->hh.next) {
        if (c->key.ino == l->key.ino && c->key.index == l->key.index && (c->key.gen != 0) == older)
            whole = report(l, c) && whole;
    }
    for (; kv_iter_valid(it); kv_iter_next(it)) {
        struct chunk_key key;
        struct chunk *cached;

        chunk_key_get(kv_iter_key(it).data, &key);
        HASH_FIND(hh, l->cs->chunks, &key, sizeof key, cached);
        if (!cached && (key.gen != 0) == older)
            whole = report_row(l, &key, kv_iter_value(it)) && whole;
    }
    kv_iter_free(it);
    return whole;
}

static bool report_chunk(struct look l)
{
    bool whole;

    l.cs = storage_server_chunks(l.store->server);
    kv_faults_bypass(true);
    l.snap = kv_snapshot_new(l.cs->kv);
    whole = report_generations(&l, false);
    whole = report_generations(&l, true) && whole;
    kv_snapshot_free(l.cs->kv, l.snap);
    kv_faults_bypass(false);
    return whole;
}

bool probe_blocks(struct store *s, struct probe_chunk chunk, probe_block_fn *fn, void *arg)
{
    return report_chunk((struct look){.store = s, .key = key_of(s, chunk, 0), .fn = fn, .arg = arg});
}

bool probe_versions(struct store *s, struct probe_chunk chunk, probe_version_fn *fn, void *arg)
{
    return report_chunk((struct look){.store = s, .key = key_of(s, chunk, 0), .version_fn = fn, .arg = arg});
}

void probe_entries(struct store *s, struct probe_chunk chunk, probe_version_fn *version_fn, probe_block_fn *fn, void *arg)
{
    (void)report_chunk((struct look){.store = s, .key = key_of(s, chunk, 0), .fn = fn, .version_fn = version_fn, .arg = arg});
}

void probe_chunks(struct store *s, void (*fn)(void *arg, struct probe_chunk chunk), void *arg)
{
    struct chunk_store *cs = storage_server_chunks(s->server);
    struct kv_snapshot *snap = kv_snapshot_new(cs->kv);
    struct kv_iter *it = kv_iter_new(cs->kv, snap, slice_of("c", 1), slice_of("d", 1));
    struct chunk_key key;

    for (const struct chunk *c = cs->chunks; c; c = c->hh.next)
        fn(arg, (struct probe_chunk){c->key.ino, c->key.index});
    for (; kv_iter_valid(it); kv_iter_next(it)) {
        chunk_key_get(kv_iter_key(it).data, &key);
        fn(arg, (struct probe_chunk){key.ino, key.index});
    }
    kv_iter_free(it);
    kv_snapshot_free(cs->kv, snap);
}

void probe_fingerprints(struct store *s, probe_print_fn *fn, void *arg)
{
    for (const struct chunk *c = storage_server_chunks(s->server)->chunks; c; c = c->hh.next) {
        uint64_t rest = c->file << 32 ^ (uint64_t)c->key.gen << 16 ^ (uint64_t)c->n_pend << 2 ^ (c->older && c->older->doubt ? 2U : 0U) ^
                        c->dirty;

        fn(arg, (struct probe_chunk){c->key.ino, c->key.index}, XXH3_64bits(c->blocks, c->n * sizeof *c->blocks) + sim_mix(rest));
    }
}

bool probe_chunk_of_path(const char *path, struct probe_chunk *ret)
{
    const char *dash = strncmp(path, "store/data/", strlen("store/data/")) == 0 ? strchr(path, '-') : NULL;
    char *end;

    if (!dash)
        return false;
    ret->ino = strtoull(dash + 1, &end, 16);
    ret->index = (uint32_t)strtoul(end + 1, NULL, 16);
    return true;
}

bool probe_quarantined(struct store *s, uint32_t block, const uint8_t *data)
{
    struct sim_disk *disk = sim_node_disk(s->node);
    bool found = false;

    for (unsigned n = 1; n <= QUARANTINES_MAX && !found; n++) {
        char *dir = tc_asprintf("store/damaged-%u", n);
        struct vfs_names names = {0};
        int r = vfs_names(sim_disk_vfs(disk), dir, &names);

        for (size_t i = 0; r == 0 && i < names.n && !found; i++) {
            char *path = tc_asprintf("%s/%s", dir, names.list[i]);
            const uint8_t *bytes = strncmp(names.list[i], "inode-", strlen("inode-")) == 0 ? sim_disk_peek(disk, path, block) : NULL;

            found = bytes && memcmp(bytes, data, BLOCK_SIZE) == 0;
            free(path);
        }
        vfs_names_free(&names);
        free(dir);
    }
    return found;
}

/* ---- corruption ---- */

static uint8_t any_bit(struct sim_rng *rng)
{
    return (uint8_t)(1U << sim_below(rng, 8));
}

/* The database may flush at any time, so that makes the corruption outlast a restart. */
static void replace_value(struct kv *kv, struct slice key, struct slice value)
{
    struct kv_batch *batch = kv_batch_new(kv);

    kv_batch_put(batch, key, value);
    ASSERT(kv_write(kv, batch) == 0 && kv_flush(kv) == 0);
    kv_batch_free(batch);
}

static void corrupt_value(struct kv *kv, struct slice key, struct slice value, struct sim_rng *rng)
{
    uint8_t *bytes = tc_malloc(value.len);
    uint64_t at = sim_below(rng, value.len);

    memcpy(bytes, value.data, value.len);
    bytes[at] ^= any_bit(rng);
    replace_value(kv, key, slice_of(bytes, value.len));
    free(bytes);
}

void probe_corrupt_block(const struct probe_block *b, enum probe_source source, struct sim_rng *rng)
{
    struct chunk_key key = key_of(b->store, b->chunk, b->gen);
    uint64_t off = (uint64_t)b->block * BLOCK_SIZE + sim_below(rng, BLOCK_SIZE);
    uint8_t bytes[CHUNK_KEY_BYTES + 1];

    ASSERT(source != PROBE_JOURNAL && b->bytes[source]);
    if (source == PROBE_PACKED)
        corrupt_value(storage_server_chunks(b->store->server)->kv, packed_key(bytes, &key, b->block),
                      slice_of(b->bytes[source], BLOCK_SIZE), rng);
    else
        ASSERT(sim_disk_flip(sim_node_disk(b->store->node), b->paths[source], off, any_bit(rng)));
}

/* Makes all of the chunk's rows and packed data fail the database's checksum, which may leave no trace of it. */
static bool corrupt_all_rows(struct store *s, struct probe_chunk chunk)
{
    struct chunk_store *cs = storage_server_chunks(s->server);
    struct kv_snapshot *snap = kv_snapshot_new(cs->kv);
    bool found = false;

    for (const char *table = "cd"; *table; table++) {
        struct kv_iter *it = rows_of(cs, snap, *table, key_of(s, chunk, 0));

        for (; kv_iter_valid(it); kv_iter_next(it), found = true)
            replace_value(cs->kv, kv_iter_key(it), kv_faults_bad_value());
        kv_iter_free(it);
    }
    kv_snapshot_free(cs->kv, snap);
    return found;
}

static bool corrupt_one_row(struct store *s, struct probe_chunk chunk, bool detected, struct sim_rng *rng)
{
    struct chunk_store *cs = storage_server_chunks(s->server);
    struct kv_snapshot *snap = kv_snapshot_new(cs->kv);
    char table = detected && sim_below(rng, 3) == 0 ? 'd' : 'c';
    struct kv_iter *it = rows_of(cs, snap, table, key_of(s, chunk, 0));
    uint64_t rows = 0;
    bool found;

    for (; kv_iter_valid(it); kv_iter_next(it))
        rows++;
    kv_iter_free(it);
    it = rows_of(cs, snap, table, key_of(s, chunk, 0));
    for (uint64_t skip = rows ? sim_below(rng, rows) : 0; skip; skip--)
        kv_iter_next(it);
    found = kv_iter_valid(it) && kv_iter_value(it).len;
    if (found && detected)
        replace_value(cs->kv, kv_iter_key(it), kv_faults_bad_value());
    else if (found)
        corrupt_value(cs->kv, kv_iter_key(it), kv_iter_value(it), rng);
    kv_iter_free(it);
    kv_snapshot_free(cs->kv, snap);
    return found;
}

bool probe_corrupt_row(struct store *s, struct probe_chunk chunk, bool detected, struct sim_rng *rng)
{
    return detected && sim_below(rng, 4) == 0 ? corrupt_all_rows(s, chunk) : corrupt_one_row(s, chunk, detected, rng);
}
