/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Measures the steps in which a storage node visits the whole history of one chunk, on RocksDB and with empty caches. Each generation has
 * the last BLOCKS blocks of the chunk, each from a write of its own. The rows are written directly, and name chunk files that do not exist.
 *
 *   bench-history NEW-DIRECTORY GENERATIONS BLOCKS
 */
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "common/env/os_env.h"
#include "storage/chunks/chunk_digests.h"
#include "storage/chunks/chunk_impl.h"

static const struct chunk_key key = {.ino = 7};
static uint32_t generations, written;

static void check(int r)
{
    if (r >= 0)
        return;
    fprintf(stderr, "bench-history: %s\n", tc_strerror(r));
    exit(1);
}

static void fill(struct chunk_store *cs)
{
    struct chunk_history history = {.keys = tc_calloc(generations, sizeof(uint32_t))};

    cs->older_used = true;
    for (uint32_t gen = 0; gen <= generations; gen++) {
        struct block blocks[BLOCKS_PER_CHUNK] = {0};
        struct chunk c = {.key = key, .n = BLOCKS_PER_CHUNK, .cap = BLOCKS_PER_CHUNK, .blocks = blocks, .file = ++cs->file_last};

        for (uint32_t b = BLOCKS_PER_CHUNK - written; b < BLOCKS_PER_CHUNK; b++)
            blocks[b] = (struct block){(uint64_t)gen << EPOCH_GEN_SHIFT | 1, b + 1, (c.file << 8 | b) * UINT64_C(0x9e3779b97f4a7c15),
                                       RUN_DATA, PLACE_FILE, 0};
        if (gen < generations)
            c.key.gen = history.keys[history.n++] = gen + 1;
        else
            c.older = &history;
        chunk_row_put(cs, &c, false);
        cs_meta_put(cs, false, 0);
        check(kv_write(cs->kv, cs->batch));
    }
    check(kv_flush(cs->kv));
    free(history.keys);
}

static void list(struct chunk_store *cs)
{
    check(chunk_store_manifest(cs, key.pg, NULL, &(struct chunk_digest){0}, &(uint32_t){1}, &(bool){false}));
}

static void compare(struct chunk_store *cs)
{
    check(chunk_store_share(cs, &key, &(uint64_t){0}));
}

static void count_corrupt(struct chunk_store *cs)
{
    (void)chunk_store_unknown(cs, &key, NULL);
}

/* This is its first step. It goes through all generations only if the chunk has a hole. */
static void read_snapshot(struct chunk_store *cs)
{
    struct chunk_block blocks[BLOCKS_PER_CHUNK] = {0};
    uint32_t from[BLOCKS_PER_CHUNK] = {0};
    struct chunk_read read = {.key = key, .count = BLOCKS_PER_CHUNK, .below = generations, .blocks = blocks, .from = from};
    const struct work_budget budget = work_budget();
    struct chunk *c;

    check(chunk_get(cs, &key, false, &c));
    history_read_as_of(cs, &read, c, &budget);
    chunk_put(cs, c);
}

static void trim(struct chunk_store *cs)
{
    check(trim_apply(cs, &(struct chunk_trim_op){.ino = key.ino, .epoch = UINT64_MAX, .to = 1, .pg_count = 1}));
}

static void write_rows(struct chunk_store *cs)
{
    check(chunk_rows_flush(cs, key.pg));
}

static double cpu_ms(void)
{
    struct timespec t;

    (void)clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t);
    return (double)t.tv_sec * 1e3 + (double)t.tv_nsec / 1e6;
}

static void measure(struct chunk_store *cs, const char *name, void (*step)(struct chunk_store *cs))
{
    const uint64_t units = work_done();
    const double begun = cpu_ms();

    step(cs);
    printf("%-22s %7.1f ms of CPU time %9llu units\n", name, cpu_ms() - begun, (unsigned long long)(work_done() - units));
}

/* Each step has a process of its own, which never runs the event loop. */
[[noreturn]] static void run(const char *dir, const char *name, void (*step)(struct chunk_store *cs))
{
    struct chunk_store *cs = NULL;
    struct env *env = NULL;

    check(os_env_new(&(struct os_env_options){.threads = 1}, &env));
    check(chunk_store_open(env, &(struct chunk_store_options){.dir = dir}, &cs));
    if (name)
        measure(cs, name, step);
    else
        step(cs);
    if (step == trim)
        measure(cs, "rows of the deletion", write_rows);
    _exit(fflush(stdout) != 0);
}

int main(int argc, char **argv)
{
    static const struct {
        const char *name;
        void (*step)(struct chunk_store *cs);
    } steps[] = {{NULL, fill}, {"listing", list}, {"comparison", compare}, {"corrupt blocks", count_corrupt},
                 {"read in a snapshot", read_snapshot}, {"deletion", trim}};

    generations = argc == 4 ? (uint32_t)strtoul(argv[2], NULL, 10) : 0;
    written = argc == 4 ? (uint32_t)strtoul(argv[3], NULL, 10) : 0;
    if (!generations || !written || written > BLOCKS_PER_CHUNK) {
        fprintf(stderr, "usage: bench-history NEW-DIRECTORY GENERATIONS BLOCKS\n");
        return 2;
    }
    for (size_t i = 0; i < ARRAY_SIZE(steps); i++) {
        const pid_t child = fork();
        int status;

        if (child == 0)
            run(argv[1], steps[i].name, steps[i].step);
        if (child < 0 || waitpid(child, &status, 0) < 0 || status != 0)
            return 1;
    }
    return 0;
}
