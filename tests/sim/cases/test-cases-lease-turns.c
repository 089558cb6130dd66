/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases in which several clients use one file and take turns with its write lease (PROTOCOL 3.11 and 3.12). The cases count log
 * entries, and measure waits in simulated time.
 */
#include <string.h>
#include <sys/stat.h>

#include "client/inodes/inodes.h"
#include "sim/scene.h"

enum { CLIENTS = CLIENTS_MAX, RECORD = 16 };

struct user {
    struct play *p;
    uint64_t pause_ns; /* after each operation */
    uint64_t ops, longest_ns;
    bool done;
};

struct play {
    struct scene s;
    struct user users[CLIENTS];
    unsigned clients;
    uint64_t until;
};

static uint64_t now(const struct play *p)
{
    return sim_now(p->s.c->s);
}

static uint64_t entries(struct play *p)
{
    return meta_server_applied(cluster_leader(p->s.c)->server);
}

static void finished_one(struct actor *a, uint64_t began)
{
    struct user *u = a->arg;

    u->ops++;
    u->longest_ns = MAX(u->longest_ns, now(u->p) - began);
    actor_sleep(a, u->pause_ns);
}

static struct tc_file *open_file(struct actor *a, uint32_t flags)
{
    struct user *u = a->arg;
    struct tc_file *f;

    ck_assert(actor_ready(a));
    ck_assert_int_eq(a_open(a, u->p->s.ino, flags, &f), 0);
    return f;
}

static void creator(struct actor *a)
{
    struct user *u = a->arg;

    ck_assert(actor_ready(a));
    ck_assert_int_eq(a_make(a, tc_client_root(a->cl->tc), "log", S_IFREG | 0644, true), 0);
    u->p->s.ino = a->ino;
    u->done = true;
}

/* Appends records that consist of the client's number and a counter. */
static void appender(struct actor *a)
{
    struct user *u = a->arg;
    uint64_t began = now(u->p); /* The first append includes the open, which needs a lease too. */
    struct tc_file *f = open_file(a, TC_OPEN_WRITE | TC_OPEN_APPEND);

    do {
        uint64_t record[2] = {a->cl->index, u->ops};

        ck_assert_int_eq(a_write(a, f, record, RECORD, 0, true), 0);
        finished_one(a, began);
        began = now(u->p);
    } while (began < u->p->until);
    ck_assert_int_eq(a_fsync(a, f), 0);
    u->done = true;
}

static void watcher(struct actor *a)
{
    struct user *u = a->arg;

    ck_assert(actor_ready(a));
    while (now(u->p) < u->p->until) {
        uint64_t began = now(u->p), written = 0;

        for (unsigned k = 0; k < u->p->clients; k++)
            written += k == a->cl->index ? 0 : u->p->users[k].ops * RECORD;
        ck_assert_int_eq(a_getattr(a, u->p->s.ino), 0);
        ck_assert_uint_ge(a->size, written);
        finished_one(a, began);
    }
    u->done = true;
}

/* The file has every record once, and each client's records are in order. */
static void checker(struct actor *a)
{
    struct user *u = a->arg;
    struct tc_file *f = open_file(a, TC_OPEN_READ);
    uint64_t seen[CLIENTS] = {0}, off = 0;

    do {
        ck_assert_int_eq(a_read(a, f, off, ACTOR_READ_MAX), 0);
        for (size_t at = 0; at < a->len; at += RECORD) {
            uint64_t record[2];

            memcpy(record, a->data + at, RECORD);
            if (record[0] >= CLIENTS || record[1] != seen[record[0]]++)
                ck_abort_msg("the record at %llu is wrong", (unsigned long long)(off + at));
        }
        off += a->len;
    } while (a->len > 0);
    for (unsigned k = 0; k < u->p->clients; k++)
        ck_assert_uint_eq(seen[k], u->p->users[k].ops);
    u->done = true;
}

static void start(struct play *p, unsigned client, actor_fn *fn, uint64_t pause_us)
{
    p->users[client].p = p;
    p->users[client].pause_ns = pause_us * NS_PER_US;
    p->users[client].done = false;
    actor_new(&p->s.c->clients[client], fn, &p->users[client]);
}

static void finish(struct play *p, unsigned client)
{
    ck_assert(scene_wait(&p->s, &p->users[client].done, 20000));
    ck_assert_msg(!p->s.c->failed, "%s", p->s.c->why);
}

static void begin(struct play *p, unsigned clients, uint64_t ms)
{
    p->clients = clients;
    ck_assert(scene_start(&p->s, clients, NULL));
    start(p, 0, creator, 0);
    finish(p, 0);
    scene_run(&p->s, 2000);
    p->until = now(p) + ms * NS_PER_MS;
}

static void check_file(struct play *p)
{
    for (unsigned k = 0; k < p->clients; k++)
        finish(p, k);
    start(p, 0, checker, 0);
    finish(p, 0);
}

static void take_turns(unsigned clients, uint64_t longest_ms)
{
    struct play p = {0};
    uint64_t before, ops = 0;

    begin(&p, clients, 1000);
    before = entries(&p);
    for (unsigned k = 0; k < clients; k++)
        start(&p, k, appender, 100);
    check_file(&p);
    for (unsigned k = 0; k < clients; k++)
        ops += p.users[k].ops;
    ck_assert_uint_gt(ops, 10 * (entries(&p) - before));
    for (unsigned k = 0; k < clients; k++) {
        ck_assert_uint_gt(p.users[k].ops * clients * 2, ops);
        ck_assert_uint_lt(p.users[k].longest_ns, longest_ms * NS_PER_MS);
    }
}

/* Many appends share a transfer, every client gets at least half of an equal share, and turns shrink as more clients wait. */
START_TEST(busy_writers)
{
    take_turns(4, 100);
    take_turns(CLIENTS, 100);
}
END_TEST

/* The time that another client's append takes, if it begins just after client 0 has begun to append for @ms with such pauses. */
static uint64_t wait_behind(uint64_t ms, uint64_t pause_us)
{
    struct play p = {0};

    begin(&p, 2, 0);
    start(&p, 1, appender, 0);
    finish(&p, 1);
    p.users[1].longest_ns = 0;
    p.until = UINT64_MAX;
    start(&p, 0, appender, pause_us);
    while (p.users[0].ops < 3)
        scene_run(&p.s, 1);
    p.until = now(&p) + ms * NS_PER_MS;
    actor_new(&p.s.c->clients[1], appender, &p.users[1]);
    p.users[1].pause_ns = NS_PER_S;
    p.users[1].done = false;
    check_file(&p);
    return p.users[1].longest_ns;
}

/* Only a holder that stays busy makes another client wait for the end of its turn. */
START_TEST(idle_holder)
{
    uint64_t busy = wait_behind(100, 100), stops = wait_behind(0, 100), pauses = wait_behind(100, 3000);

    ck_assert_uint_gt(busy, 15 * NS_PER_MS);
    ck_assert_uint_lt(busy, 40 * NS_PER_MS);
    ck_assert_uint_lt(stops + 8 * NS_PER_MS, busy);
    ck_assert_uint_lt(pauses + 8 * NS_PER_MS, busy);
}
END_TEST

/* A client that asks for the attributes gets current ones soon, whether the writers take turns or pass the lease on after each write. */
START_TEST(attributes_between_transfers)
{
    for (uint64_t pause_us = 100; pause_us < 5000; pause_us *= 30) {
        struct play p = {0};

        begin(&p, 5, 500);
        for (unsigned k = 0; k < 4; k++)
            start(&p, k, appender, pause_us);
        start(&p, 4, watcher, 5000);
        finish(&p, 4);
        ck_assert_uint_lt(p.users[4].longest_ns, 100 * NS_PER_MS);
        p.users[4].ops = 0;
        check_file(&p);
    }
}
END_TEST

/* The leader dies while a client keeps a recall back. No append fails, is lost or is repeated. */
START_TEST(leader_dies_in_a_turn)
{
    struct play p = {0};
    bool deferred = false;

    begin(&p, 3, 1500);
    for (unsigned k = 0; k < 3; k++)
        start(&p, k, appender, 300);
    while (!deferred) {
        const struct inode *i = inode_find(p.s.c->clients[1].tc, p.s.ino);

        ck_assert_uint_lt(now(&p), p.until);
        deferred = i && i->deferred;
        if (!deferred)
            scene_run(&p.s, 1);
    }
    member_kill(cluster_leader(p.s.c));
    check_file(&p);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {busy_writers, idle_holder, attributes_between_transfers, leader_dies_in_a_turn};

    return cases_run("hold", tests, ARRAY_SIZE(tests));
}
