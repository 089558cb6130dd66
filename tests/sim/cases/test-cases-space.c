/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases: the space of deleted data can be allocated at every moment until it shows as free (PROTOCOL 14.5), and placement follows
 * the usable space of the disks.
 */
#include <string.h>
#include <sys/stat.h>

#include "client/inodes/inodes.h"
#include "meta/fsm/fsm.h"
#include "sim/nemesis.h"
#include "sim/scene.h"

#define FILE_BYTES (UINT64_C(16) << 20)
#define DISK_BYTES (UINT64_C(128) << 20)

struct story {
    struct scene s;
    bool truncates;    /* the file is truncated instead of deleted */
    bool other_writes; /* another client keeps the storage nodes busy */
    bool kills_leader, kills_node;
};

static void on_statfs(void *arg, int status, const struct statfs_res *res)
{
    ck_assert_int_eq(status, 0);
    *(uint64_t *)arg = res->bytes_free;
}

static uint64_t settled_free_space(struct actor *a)
{
    uint64_t bytes = 0;

    actor_sleep(a, 8 * NS_PER_S);
    (void)tc_statfs(a->cl->tc, 0, on_statfs, &bytes);
    actor_sleep(a, NS_PER_S);
    ck_assert_uint_gt(bytes, 0);
    return bytes;
}

static struct tc_file *create(struct actor *a, const char *name)
{
    struct tc_file *f = NULL;

    ck_assert(actor_ready(a));
    ck_assert_int_eq(a_make(a, tc_client_root(a->cl->tc), name, S_IFREG | 0644, true), 0);
    ck_assert_int_eq(a_open(a, a->ino, TC_OPEN_WRITE, &f), 0);
    return f;
}

static void logger(struct actor *a)
{
    static const uint8_t line[BLOCK_SIZE] = {1};
    struct scene *s = a->arg;
    struct tc_file *f = create(a, "log");

    while (!s->ended) {
        ck_assert_int_eq(a_write(a, f, line, sizeof line, 0, true), 0);
        ck_assert_int_eq(a_fsync(a, f), 0);
        actor_sleep(a, 400 * NS_PER_MS);
    }
}

static void on_status(void *arg, int status)
{
    *(int *)arg = status;
}

static int allocate(struct actor *a, struct tc_file *f, uint64_t bytes)
{
    int status = 1;

    (void)tc_fallocate(a->cl->tc, f, TC_FALLOC_KEEP_SIZE, 0, bytes, on_status, &status);
    while (status == 1)
        actor_sleep(a, NS_PER_MS);
    return status;
}

static void refused_within(struct actor *a, struct tc_file *f, uint64_t bytes, uint64_t seconds)
{
    struct scene *s = a->arg;
    uint64_t began = sim_now(s->c->s);

    ck_assert_int_eq(allocate(a, f, bytes), -TC_E_NOSPC);
    ck_assert_uint_lt(sim_now(s->c->s) - began, seconds * NS_PER_S);
}

static void cancelled_while_waiting(struct actor *a, struct tc_file *f, uint64_t bytes)
{
    int status = 1;
    struct tc_call *call = tc_fallocate(a->cl->tc, f, TC_FALLOC_KEEP_SIZE, 0, bytes, on_status, &status);

    actor_sleep(a, NS_PER_S);
    ck_assert_int_eq(status, 1);
    tc_client_cancel(a->cl->tc, call);
    actor_sleep(a, 200 * NS_PER_MS);
    ck_assert_int_eq(status, -TC_E_CANCELLED);
    ck_assert_ptr_null(a->cl->tc->calls.all);
}

static void allocator(struct actor *a)
{
    static const uint8_t data[1 << 17] = {1};
    struct story *t = a->arg;
    struct tc_file *next = create(a, "next"), *old = create(a, "old");
    uint64_t ino = a->ino, wanted;

    for (uint64_t at = 0; at < FILE_BYTES; at += sizeof data)
        ck_assert_int_eq(a_write(a, old, data, sizeof data, at, false), 0);
    ck_assert_int_eq(a_fsync(a, old), 0);
    tc_release(a->cl->tc, old);
    wanted = settled_free_space(a) + FILE_BYTES / 2;
    refused_within(a, next, wanted, 1);
    if (t->other_writes) {
        actor_new(&t->s.c->clients[1], logger, &t->s);
        actor_sleep(a, 2 * NS_PER_S);
        refused_within(a, next, wanted, 16);
        cancelled_while_waiting(a, next, wanted);
    }
    ck_assert_int_eq(t->truncates ? a_truncate(a, ino, 0) : a_unlink(a, tc_client_root(a->cl->tc), "old", false), 0);
    t->s.replaced = true;
    for (unsigned i = 0; i < 80; i++) {
        ck_assert_int_eq(allocate(a, next, wanted), 0); /* Promise: fallocate */
        refused_within(a, next, 2 * DISK_BYTES, 1); /* This also refreshes the client's figures. */
        actor_sleep(a, 100 * NS_PER_MS);
    }
    t->s.ended = true;
}

static void play(struct story t)
{
    t.s.ttl_ms = 10000;
    t.s.behind = true;
    t.s.faults = FAULT_FULL;
    ck_assert(scene_start(&t.s, 2, NULL));
    for (unsigned i = 0; i < 3; i++)
        sim_disk_set_limit(sim_node_disk(t.s.c->stores[i].node), DISK_BYTES);
    actor_new(&t.s.c->clients[0], allocator, &t);
    ck_assert(scene_wait(&t.s, &t.s.replaced, 90000));
    if (t.kills_leader)
        member_kill(cluster_leader(t.s.c));
    if (t.kills_node)
        store_kill(&t.s.c->stores[0]);
    for (unsigned round = 0; !scene_wait(&t.s, &t.s.ended, 100); round++) {
        ck_assert_uint_lt(round, 600);
        for (unsigned i = 0; i < 3; i++)
            sim_disk_commit(sim_node_disk(t.s.c->stores[i].node));
    }
}

START_TEST(deleted)
{
    play((struct story){0});
}
END_TEST

START_TEST(truncated)
{
    play((struct story){.truncates = true});
}
END_TEST

START_TEST(expires_from_the_trash)
{
    play((struct story){.s.trash = 2});
}
END_TEST

START_TEST(beside_a_writer)
{
    play((struct story){.other_writes = true});
}
END_TEST

START_TEST(with_a_new_leader)
{
    play((struct story){.kills_leader = true});
}
END_TEST

START_TEST(with_a_node_down)
{
    play((struct story){.kills_node = true});
}
END_TEST

static uint64_t map_epoch(struct scene *s)
{
    return fsm_map_epoch(meta_server_fsm(cluster_leader(s->c)->server));
}

/* Neither a brief nor a moderate loss of space moves data, even under a new leader. A disk that stays full gives up all its groups. */
START_TEST(weights_follow_lasting_changes)
{
    struct scene s = {.stores = 4, .faults = FAULT_FULL};
    struct sim_disk *disk;
    uint64_t epoch;

    ck_assert(scene_start(&s, 0, NULL));
    disk = sim_node_disk(s.c->stores[0].node);
    epoch = map_epoch(&s);
    sim_disk_others(disk, true);
    scene_run(&s, 2000);
    sim_disk_others(disk, false);
    sim_disk_set_limit(disk, s.c->stores[0].disk_bytes / 5 * 4);
    scene_run(&s, 10000);
    member_kill(cluster_leader(s.c));
    scene_run(&s, 10000);
    ck_assert_uint_eq(map_epoch(&s), epoch);
    sim_disk_others(disk, true);
    scene_run(&s, 15000);
    ck_assert(!cluster_store_holds(s.c, cluster_store_of(s.c, 1)));
}
END_TEST

/* Appends s->n chunks to the scene's file. */
static void appender(struct actor *a)
{
    static uint8_t data[CHUNK_SIZE / 4];
    struct scene *s = a->arg;

    memset(data, 1, sizeof data);
    s->status = s->f ? 0 : make_file(a, LEN);
    for (; s->n && s->status == 0; s->n--) {
        s->status = a_write(a, s->f, data, sizeof data, ++s->done * CHUNK_SIZE, false);
        if (s->status == 0)
            s->status = a_fsync(a, s->f);
    }
    s->ended = true;
}

static void append(struct scene *s, uint64_t chunks)
{
    s->n = chunks;
    s->ended = false;
    actor_new(&s->c->clients[0], appender, s);
    ck_assert(scene_wait(s, &s->ended, 60000));
    ck_assert_msg(s->status == 0, "chunk %u: %s", (unsigned)s->done, tc_error_name(s->status));
}

/* Four nodes hold more than three can. When one fails, its rebuild must not take the space that applications need. */
START_TEST(rebuild_leaves_space)
{
    struct scene s = {.stores = 4, .ttl_ms = 10000, .faults = FAULT_FULL};

    ck_assert(scene_start(&s, 1, NULL));
    append(&s, 780);
    store_kill(&s.c->stores[0]);
    scene_run(&s, 30000);
    ck_assert(cluster_store_holds(s.c, cluster_store_of(s.c, 1)));
    append(&s, 16);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {deleted, truncated, expires_from_the_trash, beside_a_writer, with_a_new_leader, with_a_node_down,
                                  weights_follow_lasting_changes, rebuild_leaves_space};

    return cases_run("free space", tests, ARRAY_SIZE(tests));
}
