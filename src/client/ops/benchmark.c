/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The steps of the built-in benchmark (benchmark.h), which uses only the public operations of the client:
 *
 *   create the directories ──► create the file ──► write ◄──► fsync ──► read ──► delete the file ──► done
 *
 * The file is deleted even if a step fails. When a step runs out of time, the next one begins with the data that has been written.
 */
#include "client/ops/benchmark.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>

#define PIECE (128u << 10) /* larger than the extents that stay cached after a flush */
#define PIECES (BENCHMARK_BYTES / PIECE)
#define AT_ONCE 8u /* writes per fsync, each in its own chunk so that none are merged */
#define STRIDE 37u /* Reads must not look sequential, or read-ahead would serve them. */
#define WRITE_NS (3 * NS_PER_S)
#define READ_NS (1500 * NS_PER_MS)

static const char *const dirs[] = {".tercet", "upload"};

struct measure {
    struct env *env;
    struct tc_client *c;
    benchmark_fn *done;
    void *arg;
    struct mount_stats before;
    uint64_t began, until;
    bool rooted; /* It holds a reference to the cluster's root, whichever directory the client has mounted. */
    uint64_t inos[ARRAY_SIZE(dirs)]; /* It holds references to these and to @ino. */
    unsigned depth;
    uint64_t ino;
    char name[40];
    struct tc_file *file;
    struct buf *piece;
    unsigned at, written, pending;
    int status;
};

static void write_next(struct measure *m);
static void read_next(struct measure *m);
static void look_dir(struct measure *m);

static void finish(struct measure *m)
{
    struct mount_stats now = *tc_client_counts(m->c);

    if (m->ino)
        tc_forget(m->c, m->ino, 1);
    for (unsigned i = 0; i < m->depth; i++)
        tc_forget(m->c, m->inos[i], 1);
    if (m->rooted)
        tc_forget(m->c, INO_ROOT, 1);
    stats_subtract(&now, &m->before, sizeof now);
    m->done(m->arg, m->status, m->status < 0 ? NULL : &now, (double)(env_now(m->env) - m->began) / (double)NS_PER_S);
    buf_unref(m->piece);
    free(m);
}

static void on_removed(void *arg, int status)
{
    struct measure *m = arg;

    if (m->status == 0)
        m->status = status;
    finish(m);
}

static void end(struct measure *m, int status)
{
    m->status = status;
    if (m->file)
        tc_release(m->c, TAKE(m->file));
    if (m->ino)
        (void)tc_unlink(m->c, m->inos[m->depth - 1], m->name, false, on_removed, m);
    else
        finish(m);
}

static void on_read(void *arg, int status, const struct iovec *iov TC_UNUSED, int n TC_UNUSED, size_t len TC_UNUSED)
{
    struct measure *m = arg;

    if (status < 0 || ++m->at == m->written || env_now(m->env) >= m->until)
        end(m, status);
    else
        read_next(m);
}

static void read_next(struct measure *m)
{
    (void)tc_read(m->c, m->file, (uint64_t)(m->at * STRIDE % m->written) * CHUNK_SIZE, PIECE, on_read, m);
}

static void on_synced(void *arg, int status)
{
    struct measure *m = arg;

    if (status < 0) {
        end(m, status);
        return;
    }
    m->written += AT_ONCE;
    if (m->written < PIECES && env_now(m->env) < m->until) {
        write_next(m);
        return;
    }
    m->until = env_now(m->env) + READ_NS;
    read_next(m);
}

static void on_written(void *arg, int status, size_t len TC_UNUSED, uint64_t off TC_UNUSED)
{
    struct measure *m = arg;

    if (status < 0)
        m->status = status;
    if (--m->pending > 0)
        return;
    if (m->status < 0)
        end(m, m->status);
    else
        (void)tc_fsync(m->c, m->file, on_synced, m);
}

static void write_next(struct measure *m)
{
    for (m->pending = 0; m->pending < AT_ONCE; m->pending++)
        (void)tc_write(m->c, m->file, m->piece, 0, PIECE, (uint64_t)(m->written + m->pending) * CHUNK_SIZE, false, false, on_written, m);
}

static void on_made(void *arg, int status, const struct tc_entry *e)
{
    struct measure *m = arg;

    if (status < 0) {
        end(m, status);
        return;
    }
    m->ino = e->ino;
    m->file = tc_file_new(m->c, m->ino, TC_OPEN_READ | TC_OPEN_WRITE);
    m->before = *tc_client_counts(m->c);
    m->began = env_now(m->env);
    m->until = m->began + WRITE_NS;
    write_next(m);
}

static uint64_t parent(const struct measure *m)
{
    return m->depth ? m->inos[m->depth - 1] : INO_ROOT;
}

static void on_dir(void *arg, int status, const struct tc_entry *e)
{
    struct measure *m = arg;

    if (status == -TC_E_EXIST) {
        (void)tc_lookup(m->c, parent(m), dirs[m->depth], on_dir, m);
        return;
    }
    if (status < 0 || !e->ino) {
        end(m, status < 0 ? status : -TC_E_NOENT);
        return;
    }
    m->inos[m->depth++] = e->ino;
    look_dir(m);
}

static void look_dir(struct measure *m)
{
    const struct tc_cred root = {0};

    if (m->depth < ARRAY_SIZE(dirs))
        (void)tc_make(m->c, parent(m), dirs[m->depth], S_IFDIR | 0700, 0, NULL, &root, true, on_dir, m);
    else
        (void)tc_make(m->c, parent(m), m->name, S_IFREG | 0600, 0, NULL, &root, true, on_made, m);
}

static void on_root(void *arg, int status, const struct tc_entry *e TC_UNUSED)
{
    struct measure *m = arg;

    m->rooted = status == 0;
    if (status < 0)
        end(m, status);
    else
        look_dir(m);
}

void benchmark_start(struct env *env, struct tc_client *c, benchmark_fn *done, void *arg)
{
    struct measure *m = tc_calloc(1, sizeof *m);

    *m = (struct measure){.env = env, .c = c, .done = done, .arg = arg, .piece = buf_new(PIECE)};
    m->piece->len = PIECE;
    for (uint32_t i = 0; i < PIECE; i += sizeof(uint64_t)) { /* Random data cannot be compressed. */
        uint64_t v = env_random(env);

        memcpy(m->piece->data + i, &v, sizeof v);
    }
    snprintf(m->name, sizeof m->name, "measure-%016" PRIx64, env_random(env));
    (void)tc_refer(c, INO_ROOT, on_root, m);
}
