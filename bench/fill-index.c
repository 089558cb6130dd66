/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fills the index of a stopped, empty storage node as if it held so many full chunks of 1 GiB files. It creates no chunk files, and its
 * inodes are unknown to the metadata servers. With "small", each chunk is a file of 1 KiB instead, and has its data in the
 * index. capacity.py runs it.
 *
 * The chunk store encodes the chunks' rows, but they go straight into tables of the lowest level, as if all compactions had ended.
 *
 *   fill-index DATA-DIRECTORY CHUNKS PG-COUNT [small]
 */
#include <stdio.h>
#include <stdlib.h>

#include <rocksdb/c.h>

#include "common/base/le.h"
#include "common/base/block_checksum.h"
#include "common/env/os_env.h"
#include "common/store/kv_impl.h"
#include "common/wire/map.h"
#include "storage/chunks/chunk_impl.h"

#define FIRST_INO (UINT64_C(1) << 36)
#define SMALL_BYTES 1024
#define ROWS_PER_TABLE 16000 /* about 32 MiB, as in a storage node */

static struct {
    const char *dir;
    rocksdb_options_t *options;
    rocksdb_sstfilewriter_t *writer;
    char **paths;
    size_t n_paths, rows;
    struct kv_batch *other_rows; /* the chunk store's own batch */
} tables;
static char *error;
static bool small;

static void exit_on_error(void)
{
    if (!error)
        return;
    fprintf(stderr, "fill-index: %s\n", error);
    exit(1);
}

/* Takes the node's own options. Real rows do not compress either, so RocksDB stores them as they are. */
static void tables_open(const char *dir)
{
    rocksdb_options_t *db, **families;
    char **names;
    size_t n;

    rocksdb_load_latest_options(dir, rocksdb_create_default_env(), false, rocksdb_cache_create_lru(1 << 20), &db, &n, &names, &families,
                                &error);
    exit_on_error();
    tables.dir = dir;
    tables.options = families[0];
    rocksdb_options_set_compression(tables.options, rocksdb_no_compression);
    rocksdb_options_set_bottommost_compression(tables.options, rocksdb_no_compression);
    tables.writer = rocksdb_sstfilewriter_create(rocksdb_envoptions_create(), tables.options);
}

static void table_finish(void)
{
    if (tables.rows)
        rocksdb_sstfilewriter_finish(tables.writer, &error);
    exit_on_error();
}

/* Only chunk rows and packed blocks arrive in key order. The rows that accompany them, such as the file table, take the usual path. */
static void table_put(struct kv_batch *batch TC_UNUSED, struct slice key, struct slice value)
{
    const char table = *(const char *)key.data;

    if (table != 'c' && table != 'd') {
        kv_batch_put(tables.other_rows, key, value);
        return;
    }
    if (tables.rows % ROWS_PER_TABLE == 0) {
        table_finish();
        tables.paths = tc_realloc(tables.paths, (tables.n_paths + 1) * sizeof(*tables.paths));
        tables.paths[tables.n_paths] = tc_asprintf("%s/new-%zu", tables.dir, tables.n_paths);
        rocksdb_sstfilewriter_open(tables.writer, tables.paths[tables.n_paths++], &error);
        exit_on_error();
    }
    rocksdb_sstfilewriter_put(tables.writer, key.data, key.len, value.data, value.len, &error);
    exit_on_error();
    tables.rows++;
}

static void tables_ingest(void)
{
    rocksdb_ingestexternalfileoptions_t *how = rocksdb_ingestexternalfileoptions_create();
    rocksdb_t *db = rocksdb_open(tables.options, tables.dir, &error);

    exit_on_error();
    rocksdb_ingestexternalfileoptions_set_move_files(how, 1);
    if (tables.n_paths)
        rocksdb_ingest_external_file(db, (const char *const *)tables.paths, tables.n_paths, how, &error);
    exit_on_error();
    rocksdb_close(db);
}

static struct chunk_key key_of(const struct map *m, uint32_t number)
{
    uint32_t chunks_per_file = small ? 1 : 1024, index = number % chunks_per_file;
    uint64_t ino = FIRST_INO + number / chunks_per_file;

    return (struct chunk_key){map_pg_of(m, ino, index), ino, index, 0};
}

/* Checksums and data are pseudo-random, so that they do not compress. */
static uint64_t noise(uint32_t number, uint32_t at)
{
    uint64_t x = ((uint64_t)number << 16 | at) * UINT64_C(0x9e3779b97f4a7c15);

    return (x ^ x >> 32) * UINT64_C(0x9e3779b97f4a7c15);
}

static void put_large_chunk(struct chunk_store *cs, struct chunk_key key, uint32_t number)
{
    struct block blocks[BLOCKS_PER_CHUNK];
    struct chunk c = {.key = key, .n = BLOCKS_PER_CHUNK, .cap = BLOCKS_PER_CHUNK, .blocks = blocks, .file = number,
                      .pair = {1, number, (key.index + UINT64_C(1)) * CHUNK_SIZE, 1}};

    for (uint32_t b = 0; b < BLOCKS_PER_CHUNK; b++)
        blocks[b] = (struct block){1, number, noise(number, b), RUN_DATA, PLACE_FILE, 0};
    chunk_row_put(cs, &c, false);
}

static void put_small_chunk(struct chunk_store *cs, struct chunk_key key, uint32_t number, char table)
{
    uint8_t data[BLOCK_SIZE] = {0}, data_key[CHUNK_KEY_BYTES + 1] = {0};
    struct block block = {1, number, 0, RUN_DATA, PLACE_KV, 0};

    for (uint32_t at = 0; at < SMALL_BYTES; at += 8)
        put64(data + at, noise(number, at));
    block.sum = block_sum(data);
    chunk_key_put(data_key, 'd', &key);
    if (table == 'd')
        kv_batch_put(cs->batch, slice_of(data_key, sizeof data_key), slice_of(data, SMALL_BYTES));
    else
        chunk_row_put(cs, &(struct chunk){.key = key, .n = 1, .cap = 1, .blocks = &block, .pair = {1, number, SMALL_BYTES, 1}}, false);
}

static int fill(struct chunk_store *cs, const struct map *m, uint32_t chunks)
{
    uint32_t *first = tc_calloc(m->pg_count, sizeof(*first)), *next = tc_calloc(chunks + UINT64_C(1), sizeof(*next));
    struct kv sink = {.ops = &(struct kv_ops){.batch_put = table_put}};
    struct kv_batch to_tables = {.kv = &sink};
    int r = 0;

    for (uint32_t number = chunks; number > 0; number--) {
        uint64_t pg = key_of(m, number).pg;

        next[number] = first[pg];
        first[pg] = number;
    }
    tables.other_rows = cs->batch;
    cs->batch = &to_tables;
    for (const char *table = small ? "cd" : "c"; *table; table++) {
        for (uint32_t pg = 0; r == 0 && pg < m->pg_count; pg++) {
            for (uint32_t number = first[pg]; number; number = next[number]) {
                if (small)
                    put_small_chunk(cs, key_of(m, number), number, *table);
                else
                    put_large_chunk(cs, key_of(m, number), number);
            }
            r = kv_write(cs->kv, tables.other_rows);
        }
    }
    table_finish();
    cs->batch = tables.other_rows;
    free(first);
    free(next);
    if (r < 0)
        return r;
    cs->file_last += chunks;
    cs_meta_put(cs, false, 0);
    r = kv_write(cs->kv, cs->batch);
    return r < 0 ? r : kv_flush(cs->kv);
}

int main(int argc, char **argv)
{
    struct map m = {.pg_count = argc >= 4 ? (uint32_t)strtoul(argv[3], NULL, 10) : 0};
    struct chunk_store *cs = NULL;
    struct env *env;
    int r;

    small = argc == 5 && strcmp(argv[4], "small") == 0;
    if (!m.pg_count || m.pg_count > UINT16_MAX || argc != 4 + small) {
        fprintf(stderr, "usage: fill-index DATA-DIRECTORY CHUNKS PG-COUNT [small]\n");
        return 2;
    }
    r = os_env_new(&(struct os_env_options){.threads = 1}, &env);
    if (r == 0)
        r = chunk_store_open(env, &(struct chunk_store_options){.dir = argv[1]}, &cs);
    if (r == 0) {
        tables_open(tc_strdup(cs->kv_dir));
        r = cs->n_chunks ? -TC_E_EXIST : fill(cs, &m, (uint32_t)strtoul(argv[2], NULL, 10));
    }
    chunk_store_close(cs);
    if (r < 0)
        fprintf(stderr, "fill-index: cannot fill %s: %s\n", argv[1], tc_strerror(r));
    else
        tables_ingest();
    return r < 0;
}
