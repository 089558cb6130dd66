/* SPDX-License-Identifier: Apache-2.0 */
/* Scripted cases for locked files (PROTOCOL 21): races with a writer, the write-once queue under faults, and wrong clocks. */
#include <stdio.h>
#include <sys/stat.h>

#include "common/status/status.h"
#include "common/wire/messages/clock.h"
#include "meta/retention/retention.h"
#include "sim/scene.h"

#define YEAR_NS (RETAIN_YEAR_S * NS_PER_S)

enum { KEEP_S = 44, IDLE_S = 2, FILES = 30 };

static struct scene s;
static uint64_t top, sub;
static bool done;

static bool has_leader(struct cluster *c)
{
    return cluster_leader(c) != NULL;
}

static struct meta_server *leader(void)
{
    ck_assert(cluster_run(s.c, sim_now(s.c->s) + 10 * NS_PER_S, has_leader));
    return cluster_leader(s.c)->server;
}

static struct status_locks figures(void)
{
    struct status_locks locks;

    (void)fsm_locks_status(meta_server_fsm(leader()), server_lock_horizon(leader()), &locks);
    return locks;
}

static void act(unsigned client, actor_fn *fn)
{
    done = false;
    actor_new(&s.c->clients[client], fn, &s);
    ck_assert(scene_wait(&s, &done, 60000));
}

/* The client is left with the delegations of both directories, and with a file that it has not flushed. */
static void prepare(struct actor *a)
{
    ck_assert(actor_ready(a));
    ck_assert_int_eq(a_make(a, tc_client_root(a->cl->tc), "top", S_IFDIR | 0755, true), 0);
    top = a->ino;
    ck_assert_int_eq(a_make(a, top, "sub", S_IFDIR | 0755, true), 0);
    sub = a->ino;
    ck_assert_int_eq(a_make(a, sub, "f", S_IFREG | 0644, true), 0);
    s.ino = a->ino;
    ck_assert_int_eq(a_fsync_dir(a, sub), 0);
    ck_assert_int_eq(a_open(a, s.ino, TC_OPEN_WRITE, &s.f), 0);
    ck_assert_int_eq(a_write(a, s.f, "x", 1, s.done++, false), 0);
    done = true;
}

static void protect(struct actor *a)
{
    const struct retention_req req = {.op = RETENTION_WRITE_ONCE, .ino = top, .mode = RETAIN_GOVERNANCE, .keep_s = KEEP_S,
                                      .idle_s = IDLE_S};

    ck_assert(actor_ready(a));
    ck_assert_int_eq(a_leader_request(a, MSG_RETENTION, &req), 0);
    done = true;
}

static void lock(struct actor *a)
{
    ck_assert_int_eq(a_leader_request(a, MSG_RETENTION, &(struct retention_req){.op = RETENTION_DEFAULT, .ino = s.ino}), 0);
    done = true;
}

static void try_unlink(struct actor *a)
{
    s.status = a_unlink(a, sub, "f", false);
    done = true;
}

static void start(uint64_t seed)
{
    s = (struct scene){.seed = seed, .behind = true, .ttl_ms = 10000, .pgs = 4};
    ck_assert(scene_start(&s, 2, NULL));
    act(0, prepare);
    act(1, protect);
}

static void finish(void)
{
    ck_assert(!s.c->failed);
    cluster_free(s.c);
}

static void write_until_refused(struct actor *a)
{
    int r;

    for (; (r = a_write(a, s.f, "x", 1, s.done, false)) == 0; s.done++)
        actor_sleep(a, NS_PER_MS);
    ck_assert_int_eq(r, -TC_E_PERM);
    ck_assert_int_eq(a_fsync(a, s.f), 0);
    ck_assert_int_eq(read_file(a, LEN), 0);
    ck_assert(a->len == s.done && !memchr(a->data, 0, a->len));
    s.written = true;
}

/* The locked file has exactly the writes that succeeded, whichever client locks it, and also if the leader fails meanwhile. */
START_TEST(a_lock_races_with_a_writer)
{
    for (unsigned seed = 1; seed <= 6; seed++) {
        start(seed);
        actor_new(&s.c->clients[0], write_until_refused, &s);
        scene_run(&s, 20);
        actor_new(&s.c->clients[seed % 2], lock, &s);
        scene_run(&s, seed / 2);
        if (seed > 2)
            member_kill(cluster_leader(s.c));
        ck_assert(scene_wait(&s, &s.written, 60000));
        ck_assert_uint_eq(figures().bytes, s.done);
        act(0, try_unlink);
        ck_assert_int_eq(s.status, -TC_E_PERM);
        finish();
    }
}
END_TEST

static void create_files(struct actor *a)
{
    char name[16];

    for (unsigned i = 0; i < FILES; i++) {
        (void)snprintf(name, sizeof(name), "%u", i);
        ck_assert_int_eq(a_make(a, sub, name, S_IFREG | 0644, true), 0);
        actor_sleep(a, 100 * NS_PER_MS);
    }
    done = true;
}

/* The writer of the first file disappears with its write lease, and the leader fails while it works through the queue. */
START_TEST(the_queue_survives_faults)
{
    start(0);
    scene_cut(&s, 0, true, true, true);
    act(1, create_files);
    ck_assert(figures().files > 0 && figures().pending > 1);
    member_kill(cluster_leader(s.c));
    for (unsigned i = 0; i < KEEP_S - 10 && figures().pending; i++)
        scene_run(&s, 1000);
    ck_assert_uint_eq(figures().files, FILES + 1);
    finish();
}
END_TEST

/* A jump that the operator confirms shortens a lock by no more than a tenth. */
START_TEST(all_clocks_jump)
{
    uint64_t locked_at;

    start(0);
    act(1, lock);
    locked_at = sim_now(s.c->s);
    for (unsigned i = 0; i < s.c->opt.n_meta; i++)
        sim_node_set_wall(s.c->members[i].node, (int64_t)YEAR_NS);
    scene_run(&s, 3000);
    act(0, try_unlink);
    ck_assert_uint_lt(retention_date(meta_server_fsm(leader()), KEEP_S), figures().last_expiry + YEAR_NS / 10);
    cluster_say_clock(s.c, CLOCK_OP_CONFIRM, fsm_clock(meta_server_fsm(leader())));
    cluster_run_until(s.c, locked_at + (KEEP_S * 10 / 11 - 1) * NS_PER_S);
    ck_assert_uint_gt(retention_date(meta_server_fsm(leader()), KEEP_S), figures().last_expiry + YEAR_NS);
    act(0, try_unlink);
    ck_assert_int_eq(s.status, -TC_E_PERM);
    cluster_run_until(s.c, locked_at + KEEP_S * NS_PER_S);
    ck_assert_uint_eq(figures().files, 0);
    act(0, try_unlink);
    ck_assert_int_eq(s.status, 0);
    finish();
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {a_lock_races_with_a_writer, the_queue_survives_faults, all_clocks_jump};

    return cases_run("write-once", tests, ARRAY_SIZE(tests));
}
