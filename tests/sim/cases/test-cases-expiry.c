/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases for the expiry horizon (PROTOCOL 9.9). A jump of all clocks ends no retention, what is deleted afterwards does not wait
 * for the jump to be made up, and an operator can reset or confirm the cluster time.
 */
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "client/clock.h"
#include "meta/fsm/fsm_expiry.h"
#include "meta/trash/trash.h"
#include "sim/scene.h"

#define YEAR_NS (INT64_C(365) * 86400 * (int64_t)NS_PER_S)

enum { KEEP_S = 40 };

static struct scene s;
static const char *name;
static bool done;
static uint64_t mtime;

static uint64_t true_time(void)
{
    return UINT64_C(1700000000) * NS_PER_S + sim_now(s.c->s);
}

static bool has_leader(struct cluster *c)
{
    return cluster_leader(c) != NULL;
}

static struct meta_server *leader(void)
{
    ck_assert(cluster_run(s.c, sim_now(s.c->s) + 10 * NS_PER_S, has_leader));
    return cluster_leader(s.c)->server;
}

static struct fsm *fsm(void)
{
    return meta_server_fsm(leader());
}

static uint64_t in_trash(void)
{
    uint64_t names, blocks;

    fsm_trash_usage(fsm(), &names, &blocks);
    return names;
}

static bool status_has(const char *code)
{
    char *text = meta_server_status_json(leader());
    bool found = strstr(text, code);

    free(text);
    return found;
}

static void write_file(struct actor *a)
{
    struct tc_file *f;
    uint64_t ino;

    ck_assert(actor_ready(a));
    ck_assert_int_eq(a_make(a, tc_client_root(a->cl->tc), name, S_IFREG | 0644, false), 0);
    ino = a->ino;
    ck_assert_int_eq(a_open(a, ino, TC_OPEN_WRITE, &f), 0);
    ck_assert_int_eq(a_write(a, f, "data", 4, 0, false), 0);
    ck_assert_int_eq(a_fsync(a, f), 0);
    a_release(a, f, a->cl->kills);
    ck_assert_int_eq(a_getattr(a, ino), 0);
    s.ino = ino;
    mtime = a->mtime;
    done = true;
}

static void unlink_file(struct actor *a)
{
    ck_assert_int_eq(a_unlink(a, tc_client_root(a->cl->tc), name, false), 0);
    ck_assert_int_eq(a_sync(a), 0);
    done = true;
}

static void act(void (*fn)(struct actor *a), const char *on)
{
    name = on;
    done = false;
    actor_new(&s.c->clients[0], fn, &s);
    ck_assert(scene_wait(&s, &done, 30000));
}

static void delete(const char *file)
{
    act(write_file, file);
    act(unlink_file, file);
}

static void start(unsigned metas, uint32_t level)
{
    s = (struct scene){.metas = metas, .level = level, .trash = KEEP_S, .ttl_ms = 10000, .pgs = 4, .snapshots = true};
    ck_assert(scene_start(&s, 1, NULL));
    ck_assert(cluster_run(s.c, sim_now(s.c->s) + 10 * NS_PER_S, cluster_keeps_trash));
    scene_run(&s, 1000);
}

static void finish(void)
{
    ck_assert(!s.c->failed);
    cluster_free(s.c);
}

static void clocks_set(int64_t offset, bool restart)
{
    for (unsigned i = 0; i < s.c->opt.n_meta; i++) {
        if (restart)
            member_kill(&s.c->members[i]);
        sim_node_set_wall(s.c->members[i].node, offset);
    }
    for (unsigned i = 0; restart && i < s.c->opt.n_meta; i++)
        member_boot(&s.c->members[i]);
    scene_run(&s, offset ? 3000 : 7000); /* The highest reading of a clock counts for five seconds. */
}

static void command(enum clock_op op, int64_t offset)
{
    for (unsigned i = 0; i < 3; i++) { /* The first may only raise the feature level. */
        cluster_say_clock(s.c, op, true_time() + (uint64_t)offset);
        scene_run(&s, 200);
    }
}

static void run_until(uint64_t began, uint64_t seconds)
{
    ck_assert_uint_le(sim_now(s.c->s), began + seconds * NS_PER_S);
    cluster_run_until(s.c, began + seconds * NS_PER_S);
}

/* One file is deleted before the jump and one after it. Each stays for its retention, and no longer. */
static void jump(unsigned metas, bool restart)
{
    uint64_t first, second;

    start(metas, 0);
    delete("before");
    first = sim_now(s.c->s);
    run_until(first, 5);
    clocks_set(YEAR_NS, restart);
    delete("after");
    second = sim_now(s.c->s);
    ck_assert(status_has("expiry_delayed"));
    ck_assert_uint_lt(tc_client_expiry_horizon(s.c->clients[0].tc), true_time() + 5 * NS_PER_S);
    ck_assert_uint_gt(tc_client_expiry_horizon(s.c->clients[0].tc), true_time() - 10 * NS_PER_S);
    if (metas > 1)
        ck_assert(meta_server_transfer(leader()));
    run_until(first, KEEP_S * 10 / 11 - 1);
    ck_assert_uint_eq(in_trash(), 2);
    run_until(second, KEEP_S - 1);
    ck_assert_uint_eq(in_trash(), 1);
    run_until(second, KEEP_S + 3);
    ck_assert_uint_eq(in_trash(), 0);
    finish();
}

START_TEST(all_clocks_jump)
{
    jump(3, false);
}
END_TEST

START_TEST(the_only_server_restarts_with_a_wrong_clock)
{
    jump(1, true);
}
END_TEST

START_TEST(reset)
{
    struct wire_arena arena = {0};
    uint64_t deleted;
    struct attr attr;

    start(3, 0);
    clocks_set(YEAR_NS, false);
    act(write_file, "kept");
    ck_assert_uint_gt(mtime, true_time() + YEAR_NS / 2);
    delete("gone");
    deleted = sim_now(s.c->s);
    clocks_set(0, false);
    ck_assert(status_has("clock_ahead"));
    command(CLOCK_OP_CONFIRM, 0);     /* This would confirm a time that the clocks contradict. */
    command(CLOCK_OP_RESET, YEAR_NS); /* The operator has approved another time. */
    ck_assert_uint_eq(fsm_expiry(fsm())->confirmed + fsm_expiry(fsm())->resets, 0);
    cluster_say_clock(s.c, CLOCK_OP_RESET, true_time());
    for (unsigned i = 0; i < 40; i++) { /* Other entries follow the reset before it is applied. */
        cluster_say_quota(s.c, &(struct quota_req){.dir = INO_ROOT, .remove = true});
        cluster_run_until(s.c, sim_now(s.c->s) + 100 * NS_PER_MS / 1000);
    }
    scene_run(&s, 2000);
    ck_assert_uint_eq(fsm_expiry(fsm())->resets, 1);
    ck_assert(!status_has("clock_ahead") && !status_has("expiry_delayed"));
    ck_assert(meta_server_transfer(leader()));
    scene_run(&s, 2000);

    act(write_file, "kept");
    ck_assert_uint_le(mtime, true_time() + NS_PER_S);
    scene_run(&s, 8000); /* An overwrite is committed later. */
    ck_assert_int_eq(fsm_getattr(fsm(), 0, s.ino, &arena, &attr), 0);
    ck_assert_uint_eq(attr.mtime, mtime);
    ck_assert_uint_le(attr.ctime, true_time() + NS_PER_S);
    wire_arena_fini(&arena);
    run_until(deleted, KEEP_S - 1);
    ck_assert_uint_eq(in_trash(), 1);
    run_until(deleted, KEEP_S + 10); /* The cluster time ran at half speed until the reset. */
    ck_assert_uint_eq(in_trash(), 0);
    finish();
}
END_TEST

/* The year has really passed. The confirmation ends the retentions from before it, and only those. */
START_TEST(confirm)
{
    start(3, 0);
    delete("before");
    clocks_set(YEAR_NS, true);
    delete("after");
    ck_assert_uint_eq(in_trash(), 2);
    command(CLOCK_OP_CONFIRM, YEAR_NS);
    scene_run(&s, 3000);
    ck_assert_uint_eq(in_trash(), 1);
    ck_assert(!status_has("expiry_delayed"));
    finish();
}
END_TEST

START_TEST(below_the_feature_level)
{
    start(3, LEVEL_EVIDENCE - 2);
    delete("before");
    clocks_set(YEAR_NS, true);
    act(write_file, "other");
    scene_run(&s, 2000);
    ck_assert_uint_eq(in_trash(), 1);
    s.c->opt.level = 0;
    clocks_set(0, true); /* The servers are upgraded too. */
    ck_assert_uint_lt(fsm_level(fsm()), LEVEL_EVIDENCE);
    ck_assert(status_has("clock_ahead"));
    command(CLOCK_OP_RESET, 0);
    scene_run(&s, 3000);
    ck_assert_uint_eq(fsm_expiry(fsm())->resets, 1);
    ck_assert_uint_eq(in_trash(), 1);
    scene_run(&s, KEEP_S * 1000ULL);
    ck_assert_uint_eq(in_trash(), 0);
    finish();
}
END_TEST

/* A follower has measured the idle time too, so it needs no entry to know that it has passed. */
START_TEST(an_idle_cluster_writes_nothing)
{
    uint64_t applied;

    start(3, 0);
    scene_run(&s, 12000);
    applied = fsm_applied(fsm());
    scene_run(&s, 15000);
    ck_assert_uint_eq(fsm_applied(fsm()), applied);
    member_kill(cluster_leader(s.c));
    delete("file");
    ck_assert_uint_eq(fsm_expiry(fsm())->n, 1);
    ck_assert_int_lt(fsm_expiry(fsm())->eras[0].lag, (int64_t)NS_PER_S / 10);
    finish();
}
END_TEST

/* Jumps of different sizes, more than there are eras. No deadline comes closer, and the newest one does not wait. */
START_TEST(many_jumps)
{
    uint64_t stamps[3 * EXPIRY_ERAS_MAX], now = NS_PER_S;
    struct expiry_horizon h;

    expiry_init(&h);
    for (uint64_t i = 0; i < ARRAY_SIZE(stamps); i++) {
        uint64_t to = now + (i + 1) * 100 * NS_PER_S;

        expiry_advance(&h, (struct expiry_step){now, to, i}, 0);
        stamps[i] = now = to;
        ck_assert_uint_le(h.n, EXPIRY_ERAS_MAX);
        ck_assert_uint_eq(expiry_earliest(&h, now), NS_PER_S);
        for (uint64_t k = 0; k <= i; k++)
            ck_assert_uint_le(expiry_of_stamp(&h, stamps[k], now), stamps[k]);
    }
    ck_assert_uint_eq(expiry_of_stamp(&h, stamps[ARRAY_SIZE(stamps) - 1], now), now);
    expiry_confirm(&h, now);
    ck_assert_uint_eq(h.n, 1);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {all_clocks_jump,         the_only_server_restarts_with_a_wrong_clock, reset, confirm,
                                  below_the_feature_level, an_idle_cluster_writes_nothing,             many_jumps};

    return cases_run("expiry", tests, ARRAY_SIZE(tests));
}
