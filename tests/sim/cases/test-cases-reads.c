/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases that check the cost of reads: of files that another client has just written and closed (PROTOCOL 3.5), and of random
 * blocks of a large file (4.4).
 */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "client/inodes/inodes.h"
#include "common/base/block_checksum.h"
#include "sim/scene.h"

enum { FILES = 100, WRITER = 0, READER = 1 };

struct play {
    struct scene s;
    uint64_t inos[FILES];
    unsigned reads; /* the number of files that the reader goes through */
    uint8_t round;
    bool keep_last_open, done;
};

static void name_of(unsigned k, char name[16])
{
    (void)snprintf(name, 16, "f%u", k);
}

static void write_files(struct actor *a)
{
    struct play *p = a->arg;

    ck_assert(actor_ready(a));
    p->round++;
    for (unsigned k = 0; k < FILES; k++) {
        const uint8_t data[] = {(uint8_t)k, p->round};
        struct tc_file *f;
        char name[16];

        name_of(k, name);
        if (!p->inos[k]) {
            ck_assert_int_eq(a_make(a, tc_client_root(a->cl->tc), name, S_IFREG | 0644, true), 0);
            p->inos[k] = a->ino;
        }
        ck_assert_int_eq(a_open(a, p->inos[k], TC_OPEN_WRITE, &f), 0);
        ck_assert_int_eq(a_write(a, f, data, sizeof(data), 0, false), 0);
        if (k < FILES - 1 || !p->keep_last_open)
            a_release(a, f, a->cl->kills);
    }
    p->done = true;
}

static void read_files(struct actor *a)
{
    struct play *p = a->arg;

    ck_assert(actor_ready(a));
    for (unsigned k = 0; k < p->reads; k++) {
        const uint8_t data[] = {(uint8_t)k, p->round};
        struct tc_file *f;
        char name[16];

        name_of(k, name);
        ck_assert_int_eq(a_lookup(a, tc_client_root(a->cl->tc), name), 0);
        ck_assert_uint_eq(a->size, sizeof(data));
        ck_assert_int_eq(a_open(a, a->ino, TC_OPEN_READ, &f), 0);
        ck_assert_int_eq(a_read(a, f, 0, BLOCK_SIZE), 0);
        ck_assert_uint_eq(a->len, sizeof(data));
        ck_assert_mem_eq(a->data, data, sizeof(data));
        a_release(a, f, a->cl->kills);
    }
    p->done = true;
}

static void perform(struct play *p, unsigned client, actor_fn *fn)
{
    p->done = false;
    actor_new(&p->s.c->clients[client], fn, p);
    ck_assert(scene_wait(&p->s, &p->done, 10000));
    scene_run(&p->s, 50);
    ck_assert_msg(!p->s.c->failed, "%s", p->s.c->why);
}

static struct tc_client *writer(struct play *p)
{
    return p->s.c->clients[WRITER].tc;
}

static void start(struct play *p)
{
    p->s.behind = true;
    ck_assert(scene_start(&p->s, 2, NULL));
    perform(p, WRITER, write_files);
    ck_assert_uint_eq(writer(p)->n_x, FILES);
}

START_TEST(files_are_released_together)
{
    struct play p = {.reads = FILES};
    uint64_t recalls;

    start(&p);
    recalls = writer(&p)->stats.recalls;
    perform(&p, READER, read_files);
    ck_assert_uint_le(writer(&p)->stats.recalls - recalls, FILES / 5); /* One by one, it takes two for each file. */
    ck_assert_uint_eq(inode_find(p.s.c->clients[READER].tc, p.inos[FILES - 1])->attr.data_state, DATA_CLEAN);
    cluster_free(p.s.c);
}
END_TEST

START_TEST(one_file_releases_no_others)
{
    struct play p = {.reads = 1};

    start(&p);
    perform(&p, READER, read_files);
    ck_assert_uint_eq(writer(&p)->n_x, FILES - 1);
    cluster_free(p.s.c);
}
END_TEST

START_TEST(open_files_are_kept)
{
    struct play p = {.reads = 2, .keep_last_open = true};

    start(&p);
    perform(&p, READER, read_files);
    ck_assert_uint_eq(writer(&p)->n_x, 1);
    ck_assert_uint_eq(inode_find(writer(&p), p.inos[FILES - 1])->dirty_blocks, 1);
    cluster_free(p.s.c);
}
END_TEST

START_TEST(rewritten_files_are_kept)
{
    struct play p = {.reads = 2};

    start(&p);
    perform(&p, READER, read_files);
    ck_assert_uint_eq(writer(&p)->n_x, 0);
    perform(&p, WRITER, write_files);
    perform(&p, READER, read_files);
    ck_assert_ptr_nonnull(inode_find(writer(&p), p.inos[FILES - 1])->x);
    cluster_free(p.s.c);
}
END_TEST

START_TEST(with_a_storage_node_down)
{
    struct play p = {.reads = FILES};

    start(&p);
    p.s.c->stores[0].down = true;
    store_kill(&p.s.c->stores[0]);
    perform(&p, READER, read_files);
    cluster_free(p.s.c);
}
END_TEST

/* ---- random reads ---- */

enum { CHUNKS = 1024 };
#define MARKED 12

/* The first blocks of the last chunk alternate between data and holes, and each has a version of its own. */
static uint64_t marked_offset(unsigned k)
{
    return (uint64_t)(CHUNKS - 1) * CHUNK_SIZE + (uint64_t)k * BLOCK_SIZE;
}

static void write_sparse_file(struct actor *a)
{
    struct play *p = a->arg;
    struct tc_file *f;

    ck_assert(actor_ready(a));
    ck_assert_int_eq(a_make(a, tc_client_root(a->cl->tc), "large", S_IFREG | 0644, true), 0);
    p->inos[0] = a->ino;
    ck_assert_int_eq(a_truncate(a, p->inos[0], (uint64_t)CHUNKS * CHUNK_SIZE), 0);
    ck_assert_int_eq(a_open(a, p->inos[0], TC_OPEN_WRITE, &f), 0);
    for (uint8_t k = 1; k < MARKED; k += 2)
        ck_assert_int_eq(a_write(a, f, &k, 1, marked_offset(k), false), 0);
    ck_assert_int_eq(a_fsync(a, f), 0);
    a_release(a, f, a->cl->kills);
    p->done = true;
}

static void read_every_chunk(struct actor *a)
{
    struct play *p = a->arg;
    struct tc_file *f;

    ck_assert(actor_ready(a));
    ck_assert_int_eq(a_open(a, p->inos[0], TC_OPEN_READ, &f), 0);
    for (uint64_t k = 0; k < CHUNKS; k++)
        ck_assert_int_eq(a_read(a, f, k * CHUNK_SIZE, 1), 0);
    a_release(a, f, a->cl->kills);
    p->done = true;
}

static void assert_known(struct tc_client *c, struct inode *i, uint64_t off, enum run_kind kind, uint64_t sum)
{
    bool ask;
    struct qblock *b = known_find(c, i, off / BLOCK_SIZE, 1, &ask);

    ck_assert_ptr_nonnull(b);
    ck_assert_int_eq(b->kind, kind);
    ck_assert(kind != RUN_DATA || b->sum == sum);
    free(b);
}

START_TEST(versions_of_a_large_file_stay_known)
{
    struct play p = {0};
    struct tc_client *c;
    struct inode *i;

    ck_assert(scene_start(&p.s, 2, NULL));
    perform(&p, WRITER, write_sparse_file);
    perform(&p, READER, read_every_chunk);
    perform(&p, READER, read_every_chunk);
    c = p.s.c->clients[READER].tc;
    i = inode_find(c, p.inos[0]);
    for (uint64_t k = 0; k < CHUNKS; k++)
        assert_known(c, i, k * CHUNK_SIZE, RUN_NONE, 0);
    for (uint8_t k = 0; k < MARKED; k++) {
        const uint8_t block[BLOCK_SIZE] = {k};

        assert_known(c, i, marked_offset(k), k % 2 ? RUN_DATA : RUN_NONE, block_sum(block));
    }

    c->budget.known /= 8; /* The next entry evicts the least recently used ones. */
    ck_assert_ptr_null(known_find(c, i, (uint64_t)CHUNKS * BLOCKS_PER_CHUNK, 1, &(bool){false}));
    ck_assert_uint_le(c->known.bytes, c->budget.known);
    assert_known(c, i, marked_offset(0), RUN_NONE, 0);
    known_drop(c, i);
    ck_assert_uint_eq(c->known.bytes, 0);
    cluster_free(p.s.c);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {files_are_released_together, one_file_releases_no_others, open_files_are_kept, rewritten_files_are_kept,
                                  with_a_storage_node_down, versions_of_a_large_file_stay_known};

    return cases_run("reads", tests, ARRAY_SIZE(tests));
}
