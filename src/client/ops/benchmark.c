/* SPDX-License-Identifier: Apache-2.0 */
/* Implements benchmark.h with only the public operations of the client. */
#include "client/ops/benchmark.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>

#include "namespace/trash_rule.h"

#define PIECE (128u << 10) /* larger than the extents that stay cached after a flush */
#define PIECES (BENCHMARK_BYTES / PIECE)
#define AT_ONCE 8u /* writes per fsync, each in its own chunk so that none are merged */
#define STRIDE 37u /* Reads must not look sequential, or read-ahead would serve them. */
#define WRITE_NS (3 * NS_PER_S)
#define READ_NS (1500 * NS_PER_MS)

static void on_status(void *f, int status)
{
    fiber_complete(f, status, (struct fiber_reply){0});
}

static void on_entry(void *f, int status, const struct tc_entry *e)
{
    fiber_complete(f, status, (struct fiber_reply){.off = status < 0 ? 0 : e->ino});
}

static void on_read(void *f, int status, const struct iovec *iov TC_UNUSED, int n TC_UNUSED, size_t len TC_UNUSED)
{
    on_status(f, status);
}

struct writes {
    struct fiber *f;
    unsigned pending;
    int status;
};

static void on_written(void *arg, int status, size_t len TC_UNUSED, uint64_t off TC_UNUSED)
{
    struct writes *w = arg;

    if (status < 0)
        w->status = status;
    if (--w->pending == 0)
        on_status(w->f, w->status);
}

/* Writes AT_ONCE pieces from the chunk @first on, and syncs them. */
static int write_round(struct fiber *f, struct tc_client *c, struct tc_file *file, struct buf *piece, uint64_t first)
{
    struct writes w = {.f = f, .pending = AT_ONCE};
    int r;

    for (unsigned i = 0; i < AT_ONCE; i++)
        (void)tc_write(c, file, piece, 0, PIECE, (first + i) * CHUNK_SIZE, false, false, on_written, &w);
    r = fiber_await(f);
    if (r < 0)
        return r;
    (void)tc_fsync(c, file, on_status, f);
    return fiber_await(f);
}

/* When the writing runs out of time, the reading begins with the data that has been written. */
static int write_and_read(struct fiber *f, struct tc_client *c, uint64_t ino, struct buf *piece)
{
    struct tc_file *file = tc_file_new(c, ino, TC_OPEN_READ | TC_OPEN_WRITE);
    uint64_t until = env_now(f->env) + WRITE_NS;
    unsigned written = 0;
    int r;

    do {
        r = write_round(f, c, file, piece, written);
        written += AT_ONCE;
    } while (r == 0 && written < PIECES && env_now(f->env) < until);
    until = env_now(f->env) + READ_NS;
    for (unsigned at = 0; r == 0 && at < written && env_now(f->env) < until; at++) {
        (void)tc_read(c, file, (uint64_t)(at * STRIDE % written) * CHUNK_SIZE, PIECE, on_read, f);
        r = fiber_await(f);
    }
    tc_release(c, file);
    return r;
}

/* Creates @name, or finds it if it is a directory. On success, the caller has a reference to *@ret_ino. */
static int make(struct fiber *f, struct tc_client *c, uint64_t parent, const char *name, uint32_t mode, uint64_t *ret_ino)
{
    int r;

    (void)tc_make(c, parent, name, mode, 0, NULL, &(struct tc_cred){0}, true, on_entry, f);
    r = fiber_await(f);
    if (r == -TC_E_EXIST && S_ISDIR(mode)) {
        (void)tc_lookup(c, parent, name, on_entry, f);
        r = fiber_await(f);
    }
    *ret_ino = f->reply.off;
    return r == 0 && !*ret_ino ? -TC_E_NOENT : r;
}

static int measure_in(struct fiber *f, struct tc_client *c, uint64_t dir, struct mount_stats *ret_counted, double *ret_seconds)
{
    struct mount_stats before;
    struct buf *piece;
    uint64_t began, ino;
    char name[40];
    int r, unlinked;

    snprintf(name, sizeof name, TRASH_UNFINISHED_PREFIX "%016" PRIx64, env_random(f->env)); /* The trash retains no such name. */
    r = make(f, c, dir, name, S_IFREG | 0600, &ino);
    if (r < 0)
        return r;
    piece = buf_new(PIECE);
    for (piece->len = 0; piece->len < PIECE; piece->len += sizeof(uint64_t)) /* Random data cannot be compressed. */
        memcpy(piece->data + piece->len, &(uint64_t){env_random(f->env)}, sizeof(uint64_t));
    before = *tc_client_counts(c);
    began = env_now(f->env);
    r = write_and_read(f, c, ino, piece);
    (void)tc_unlink(c, dir, name, false, on_status, f);
    unlinked = fiber_await(f);
    *ret_seconds = (double)(env_now(f->env) - began) / (double)NS_PER_S;
    *ret_counted = *tc_client_counts(c);
    stats_subtract(ret_counted, &before, sizeof before);
    tc_forget(c, ino, 1);
    buf_unref(piece);
    return r < 0 ? r : unlinked;
}

int benchmark_run(struct fiber *f, struct tc_client *c, struct mount_stats *ret_counted, double *ret_seconds)
{
    static const char *const dirs[] = {".tercet", "upload"};
    uint64_t inos[1 + ARRAY_SIZE(dirs)] = {INO_ROOT}; /* That is the cluster's root, whichever directory the client has mounted. */
    size_t depth = 0;
    int r;

    (void)tc_refer(c, INO_ROOT, on_entry, f);
    r = fiber_await(f);
    if (r < 0)
        return r;
    while (depth < ARRAY_SIZE(dirs) && (r = make(f, c, inos[depth], dirs[depth], S_IFDIR | 0700, &inos[depth + 1])) == 0)
        depth++;
    if (r == 0)
        r = measure_in(f, c, inos[depth], ret_counted, ret_seconds);
    for (size_t i = 0; i <= depth; i++)
        tc_forget(c, inos[i], 1);
    return r;
}
