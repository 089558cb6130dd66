/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases for clocks that are wrong by minutes (PROTOCOL 9.5). A leader with such a clock transfers the leadership once, but not if
 * no majority agrees on the time, and the timestamps of files do not jump. A new leader must not report a correct clock as wrong.
 *
 * The mtime that a writer has seen is the one that is committed, even if its estimate of the leader's clock is slightly ahead (9.1).
 */
#include <stdlib.h>
#include <string.h>

#include "meta/fsm/fsm.h"
#include "sim/scene.h"

#define MINUTES (60 * (int64_t)NS_PER_S)

/* What the leader says of stores, and members of themselves: is a clock called off, or only measured? */
static unsigned count_said(struct scene *s, const char *word)
{
    unsigned n = 0;

    for (unsigned i = 0; i < 3; i++) {
        char *text = meta_server_status_json(s->c->members[i].server);

        for (const char *at = text; (at = strstr(at, word)); at++)
            n++;
        free(text);
    }
    return n;
}

static unsigned index_of(struct scene *s, const struct member *m)
{
    return (unsigned)(m - s->c->members);
}

static uint64_t true_time(struct scene *s)
{
    return (UINT64_C(1700000000) * NS_PER_S) + sim_now(s->c->s);
}

/* The mtime of the scene's file less true time, as the leader has it. */
static int64_t dated(struct scene *s)
{
    struct member *m = cluster_leader(s->c);
    struct wire_arena arena = {0};
    struct attr attr = {0};
    int64_t off = INT64_MAX;

    if (m && s->ino && fsm_getattr(meta_server_fsm(m->server), 0, s->ino, &arena, &attr) == 0)
        off = (int64_t)attr.mtime - (int64_t)true_time(s);
    wire_arena_fini(&arena);
    return off;
}

static void hands_over(int64_t by)
{
    struct scene s = {0};
    struct member *wrong, *right;

    ck_assert(scene_start(&s, 1, NULL));
    actor_new(&s.c->clients[0], toucher, &s);
    scene_run(&s, 3000);
    wrong = cluster_leader(s.c);
    ck_assert_ptr_nonnull(wrong);
    sim_node_set_wall(wrong->node, by);
    for (unsigned i = 0; i < 150; i++) {
        scene_run(&s, 100);
        if (cluster_leader(s.c)) /* never dated by the wrong clock */
            ck_assert_int_lt(llabs(dated(&s)), 3 * (int64_t)NS_PER_S);
    }
    right = cluster_leader(s.c);
    ck_assert(right && right != wrong);
    scene_run(&s, 60000);
    ck_assert_ptr_eq(cluster_leader(s.c), right); /* nor does it come back */
    ck_assert_uint_eq(count_said(&s, "\"off\":true"), 1);
    sim_node_set_wall(wrong->node, 0);
    ck_assert(meta_server_transfer(right->server));
    scene_run(&s, 20000);
    ck_assert_uint_eq(count_said(&s, "\"off\":true"), 0);
}

START_TEST(leader_ahead)
{
    hands_over(7 * MINUTES);
}
END_TEST

START_TEST(leader_behind)
{
    hands_over(-7 * MINUTES);
}
END_TEST

/* Three clocks, three times; or two members that live, and two times. */
static void nobody_knows(bool one_away)
{
    struct scene s = {0};
    struct member *m;

    ck_assert(scene_start(&s, 1, NULL));
    m = cluster_leader(s.c);
    ck_assert_ptr_nonnull(m);
    for (unsigned i = 0; i < 3; i++)
        sim_node_set_wall(s.c->members[i].node, ((int64_t)i - 1) * 10 * MINUTES);
    if (one_away) {
        unsigned other = (index_of(&s, m) + 1) % 3;

        sim_node_set_wall(s.c->members[other].node, 0);
        sim_node_set_wall(s.c->members[3 - other - index_of(&s, m)].node, 0);
        sim_node_set_wall(m->node, 10 * MINUTES);
        sim_node_pause(s.c->members[other].node, true);
    }
    scene_run(&s, 40000);
    ck_assert_ptr_eq(cluster_leader(s.c), m);
}

START_TEST(three_times)
{
    nobody_knows(false);
}
END_TEST

START_TEST(two_times)
{
    nobody_knows(true);
}
END_TEST

/* Clocks differ as they do without NTP; the lead goes round, by transfer and by death. */
START_TEST(new_leader)
{
    struct scene s = {0};

    ck_assert(scene_start(&s, 1, NULL));
    for (unsigned i = 0; i < 3; i++)
        sim_node_set_wall(s.c->members[i].node, (int64_t)i * 400 * (int64_t)NS_PER_MS);
    scene_run(&s, 10000);
    for (unsigned i = 0; i < 6; i++) {
        struct member *m = cluster_leader(s.c);

        ck_assert_ptr_nonnull(m);
        if (i % 2)
            ck_assert(meta_server_transfer(m->server));
        else
            sim_node_pause(m->node, true);
        for (unsigned k = 0; k < 50; k++) {
            scene_run(&s, 200);
            ck_assert_uint_eq(count_said(&s, "\"off\":true"), 0);
        }
        sim_node_pause(m->node, false);
        scene_run(&s, 3000);
    }
    ck_assert_uint_ge(count_said(&s, "\"off\":false"), 6); /* three members, three stores: all are measured */
}
END_TEST

static void dated_writer(struct actor *a)
{
    struct scene *s = a->arg;

    ck_assert_int_eq(s->f ? a_write(a, s->f, "b", 1, 0, true) : make_file(a, 1), 0);
    ck_assert_int_eq(a_getattr(a, s->ino), 0);
    s->done = a->mtime;
    s->ended = true;
}

static void future_dater(struct actor *a)
{
    struct scene *s = a->arg;

    dated_writer(a);
    s->ended = false;
    s->done += NS_PER_S;
    ck_assert_int_eq(a_utimes(a, s->ino, s->done), 0);
    s->ended = true;
}

static void date_reader(struct actor *a)
{
    struct scene *s = a->arg;

    ck_assert(actor_ready(a));
    ck_assert_int_eq(a_getattr(a, s->ino), 0);
    ck_assert_uint_eq(a->mtime, s->done);
    s->ended = true;
}

static void act(struct scene *s, unsigned client, actor_fn *fn)
{
    s->ended = false;
    actor_new(&s->c->clients[client], fn, s);
    for (unsigned ms = 0; ms < 5000 && !s->ended; ms++)
        scene_run(s, 1);
    ck_assert(s->ended);
}

/* The rounds span several keepalives, each of which corrects the writer's estimate. */
static void both_see_the_same_mtime(struct scene *s)
{
    for (unsigned round = 0; round < 12; round++) {
        act(s, 0, dated_writer);
        act(s, 1, date_reader);
        act(s, 0, date_reader);
        scene_run(s, 90);
    }
}

START_TEST(mtime_of_a_client_whose_clock_is_fast)
{
    struct scene s = {0};

    ck_assert(scene_start(&s, 2, NULL));
    sim_node_set_drift(s.c->clients[0].node, 50000);
    both_see_the_same_mtime(&s);
}
END_TEST

/* After a step back, the leader's time advances at half speed until its clock has caught up, while the client's estimate does not. */
START_TEST(mtime_while_the_leader_slows_its_time)
{
    struct scene s = {.behind = true};

    ck_assert(scene_start(&s, 2, NULL));
    act(&s, 0, dated_writer);
    sim_node_set_wall(cluster_leader(s.c)->node, -500 * (int64_t)NS_PER_MS);
    both_see_the_same_mtime(&s);
}
END_TEST

START_TEST(utimes_does_not_advance_the_cluster_time)
{
    struct scene s = {0};

    ck_assert(scene_start(&s, 2, NULL));
    act(&s, 0, future_dater);
    act(&s, 1, date_reader);
    ck_assert_uint_lt(fsm_clock(meta_server_fsm(cluster_leader(s.c)->server)), s.done - (NS_PER_S / 2));
}
END_TEST

static void future_setter(struct actor *a)
{
    struct scene *s = a->arg;

    ck_assert_int_eq(a_utimes(a, s->ino, s->done), 0);
    s->written = true;
}

static void date_looker(struct actor *a)
{
    struct scene *s = a->arg;

    ck_assert(actor_ready(a));
    ck_assert_int_eq(a_getattr(a, s->ino), 0);
    s->ended = true;
}

/* Each round sets the mtime @ahead of the file's own, and another client's stat makes the writer commit it before the SETATTR arrives. */
static void race_utimes(struct scene *s, uint64_t ahead, int64_t allowed)
{
    for (unsigned round = 0; round < 10; round++) {
        act(s, 0, dated_writer);
        s->done += ahead;
        s->written = false;
        s->holds[0] = (struct hold){.type = MSG_SETATTR, .kind = WIRE_REQUEST, .ns = 30 * NS_PER_MS, .times = 1};
        actor_new(&s->c->clients[0], future_setter, s);
        scene_run(s, 1);
        act(s, 1, date_looker);
        ck_assert_int_le((int64_t)(fsm_clock(meta_server_fsm(cluster_leader(s->c)->server)) - true_time(s)), allowed);
        ck_assert(scene_wait(s, &s->written, 5000));
        act(s, 1, date_reader);
    }
}

START_TEST(commit_that_overtakes_utimes)
{
    struct scene s = {0};

    ck_assert(scene_start(&s, 2, NULL));
    race_utimes(&s, 1500 * NS_PER_MS, NS_PER_MS);
}
END_TEST

/* A time within the allowance for drift looks like that of a write, but the next one must not build on it. */
START_TEST(small_steps_do_not_add_up)
{
    struct scene s = {0};

    ck_assert(scene_start(&s, 2, NULL));
    race_utimes(&s, 45 * NS_PER_MS, 50 * NS_PER_MS);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {leader_ahead, leader_behind, three_times, two_times, new_leader, mtime_of_a_client_whose_clock_is_fast,
                                  mtime_while_the_leader_slows_its_time, utimes_does_not_advance_the_cluster_time, commit_that_overtakes_utimes,
                                  small_steps_do_not_add_up};

    return cases_run("clocks", tests, ARRAY_SIZE(tests));
}
