/* SPDX-License-Identifier: Apache-2.0 */
/* Scripted cases for the event history (PROTOCOL 19), as every metadata server stores it. */
#include <stdio.h>
#include <string.h>

#include "common/base/steps.h"
#include "meta/events/events.h"
#include "sim/scene.h"

struct tally {
    uint32_t topic, subject; /* A topic of 0 matches every event. */
    unsigned n, omitted;
    uint64_t state; /* of the newest */
    char text[EVENT_TEXT_MAX + 1];
};

static void count(void *arg, const struct cluster_event *e)
{
    struct tally *t = arg;

    if (t->topic && (e->topic != t->topic || e->subject != t->subject))
        return;
    t->n++;
    t->omitted += e->omitted;
    t->state = e->state;
    (void)snprintf(t->text, sizeof t->text, "%.*s", (int)e->text.n, e->text.p);
}

static struct fsm *leader_fsm(struct scene *s)
{
    ck_assert(cluster_leader(s->c));
    return meta_server_fsm(cluster_leader(s->c)->server);
}

static struct tally stored(struct scene *s, uint32_t topic, uint32_t subject)
{
    struct tally t = {.topic = topic, .subject = subject};

    fsm_events(leader_fsm(s), count, &t);
    return t;
}

static void start(struct scene *s)
{
    ck_assert(scene_start(s, 0, NULL));
    scene_run(s, 8000);
}

START_TEST(idle_cluster_writes_nothing)
{
    struct scene s = {0};
    uint64_t applied;

    start(&s);
    ck_assert_uint_eq(stored(&s, 0, 0).n, 1);
    ck_assert_uint_eq(stored(&s, EVENT_ELECTION, 0).n, 1);
    applied = fsm_applied(leader_fsm(&s));
    scene_run(&s, 60000);
    ck_assert_uint_eq(fsm_applied(leader_fsm(&s)), applied);
    cluster_free(s.c);
}
END_TEST

/* One leader sees the node fail, a second one finds it still down, and after a restart of all servers a third one sees it return. */
START_TEST(leaders_continue_the_history)
{
    struct scene s = {0};
    struct member *first;
    struct store *node;

    start(&s);
    node = &s.c->stores[1];
    first = cluster_leader(s.c);
    store_kill(node);
    scene_run(&s, 5000);
    member_kill(first);
    scene_run(&s, 8000);
    ck_assert_uint_eq(stored(&s, EVENT_NODE, node->id).n, 1);
    ck_assert_uint_eq(stored(&s, EVENT_SERVER, first->id).state, 1);
    for (unsigned i = 0; i < 3; i++) {
        if (&s.c->members[i] != first)
            member_kill(&s.c->members[i]);
    }
    for (unsigned i = 0; i < 3; i++)
        member_boot(&s.c->members[i]);
    store_boot(node);
    scene_run(&s, 10000);
    ck_assert_uint_eq(stored(&s, EVENT_NODE, node->id).n, 2);
    ck_assert_uint_eq(stored(&s, EVENT_NODE, node->id).state, 0);
    ck_assert_uint_eq(stored(&s, EVENT_SERVER, first->id).n, 2);
    ck_assert_uint_ge(stored(&s, EVENT_ELECTION, 0).n, 3);
    cluster_free(s.c);
}
END_TEST

static void isolate(struct scene *s, const struct member *m, bool on)
{
    for (const struct member *other = s->c->members; other < s->c->members + 3; other++) {
        if (other == m)
            continue;
        sim_net_cut(s->c->s, m->node, other->node, on);
        sim_net_cut(s->c->s, other->node, m->node, on);
    }
}

/* The server that was cut off returns as a follower, and the first answers to its requests are lost. */
START_TEST(events_without_a_quorum_are_stored_once)
{
    struct scene s = {0};
    struct member *alone;

    start(&s);
    alone = cluster_leader(s.c);
    s.holds[0] = (struct hold){.type = MSG_EVENTS, .kind = WIRE_REPLY, .ns = UINT64_MAX, .times = 2};
    for (int on = 1; on >= 0; on--) {
        isolate(&s, alone, on);
        scene_run(&s, 15000);
        ck_assert(cluster_leader(s.c) != alone);
        ck_assert_uint_eq(stored(&s, EVENT_QUORUM, alone->id).n, on ? 0 : 2);
    }
    ck_assert_uint_eq(s.holds[0].times, 0);
    cluster_free(s.c);
}
END_TEST

static void check_election(struct scene *s, const struct member *previous, const char *what)
{
    char words[EVENT_TEXT_MAX];
    struct tally t;

    scene_run(s, 8000);
    t = stored(s, EVENT_ELECTION, 0);
    (void)snprintf(words, sizeof words, "after metadata server %u %s", previous->id, what);
    ck_assert_msg(strstr(t.text, words), "\"%s\" lacks \"%s\"", t.text, words);
}

static uint64_t step_time;

static uint64_t step_clock(void)
{
    return step_time;
}

START_TEST(elections_have_a_cause)
{
    struct scene s = {0};
    struct member *m;

    start(&s);
    m = cluster_leader(s.c);
    ck_assert(meta_server_transfer(m->server));
    check_election(&s, m, "had transferred the leadership");

    m = cluster_leader(s.c);
    member_kill(m);
    check_election(&s, m, "had stopped responding");
    member_boot(m);
    scene_run(&s, 5000);

    m = cluster_leader(s.c);
    member_kill(m);
    scene_run(&s, 1000);
    member_boot(m);
    check_election(&s, m, "had restarted");

    m = cluster_leader(s.c);
    isolate(&s, m, true);
    scene_run(&s, 1000);
    isolate(&s, m, false);
    check_election(&s, m, "had been silent");
    cluster_free(s.c);
}
END_TEST

/* The simulator measures no steps, so this makes one up. It belongs to the process, and so every server reports it as its own. */
START_TEST(a_stall_is_an_event_and_explains_its_election)
{
    struct scene s = {0};
    struct member *m;

    start(&s);
    m = cluster_leader(s.c);
    steps_start(step_clock, step_clock);
    step_time = env_now(sim_node_env(m->node));
    isolate(&s, m, true);
    scene_run(&s, 1000);
    steps_begin(step_time, "connection");
    step_rename(STEP_REQUEST, "READDIR");
    step_time += 900 * NS_PER_MS;
    steps_end(&(struct work){0});
    isolate(&s, m, false);
    check_election(&s, m, "had been stalled by a step of 900 ms (900 ms of CPU time) for request READDIR");
    ck_assert_uint_eq(stored(&s, EVENT_SERVER_STALL, m->id).n, 1);
    ck_assert_ptr_nonnull(strstr(stored(&s, EVENT_SERVER_STALL, m->id).text, "request READDIR"));
    ck_assert_uint_eq(stored(&s, EVENT_NODE_STALL, s.c->stores[0].id).n, 1);
    steps_start(NULL, NULL);
    cluster_free(s.c);
}
END_TEST

START_TEST(flapping_is_limited)
{
    enum { FLAPS = 12 };
    struct scene s = {0};
    struct store *node, *other;
    struct tally t;

    start(&s);
    node = &s.c->stores[0];
    other = &s.c->stores[1];
    for (unsigned i = 0; i < FLAPS; i++) {
        store_kill(node);
        scene_run(&s, 3000);
        store_boot(node);
        scene_run(&s, 2000);
    }
    store_kill(other);
    scene_run(&s, 5000);
    ck_assert_uint_eq(stored(&s, EVENT_NODE, node->id).n, 10);
    ck_assert_uint_eq(stored(&s, EVENT_NODE, other->id).n, 1);
    scene_run(&s, 250000);
    t = stored(&s, EVENT_NODE, node->id);
    ck_assert(t.n == 11 && t.state == 0);
    ck_assert_uint_eq(t.n + t.omitted, UINT64_C(2) * FLAPS);
    cluster_free(s.c);
}
END_TEST

START_TEST(full_disks_and_failed_backups)
{
    struct scene s = {.backup_ms = 1000};

    start(&s);
    for (int full = 1; full >= 0; full--) {
        for (unsigned i = 0; i < 3; i++) {
            struct sim_disk *disk = sim_node_disk(s.c->stores[i].node);

            sim_disk_set_limit(disk, full ? sim_disk_used(disk) : 0);
        }
        scene_run(&s, 20000); /* The events themselves are changes, which are due for a backup. */
        ck_assert_int_eq(stored(&s, EVENT_NODE_SPACE, s.c->stores[0].id).state != 0, full);
        ck_assert_int_eq(stored(&s, EVENT_BACKUP, 0).state != 0, full);
    }
    cluster_free(s.c);
}
END_TEST

static void writer(struct actor *a)
{
    struct scene *s = a->arg;

    s->written = actor_ready(a) && make_file(a, LEN) == 0;
}

START_TEST(unresponsive_client)
{
    struct scene s = {0};

    ck_assert(scene_start(&s, 2, NULL));
    actor_new(&s.c->clients[0], writer, &s);
    ck_assert(scene_wait(&s, &s.written, 20000));
    scene_cut(&s, 0, true, true, true);
    actor_new(&s.c->clients[1], replacer, &s);
    ck_assert(scene_wait(&s, &s.replaced, 60000));
    scene_run(&s, 3000);
    ck_assert_uint_ge(stored(&s, EVENT_CLIENT, 0).n, 1);
}
END_TEST

START_TEST(nothing_is_stored_below_the_level)
{
    struct scene s = {.level = LEVEL_RECOVER};

    start(&s);
    s.c->opt.level = 0; /* the upgrade */
    for (unsigned i = 0; i < 3; i++) {
        member_kill(&s.c->members[i]);
        member_boot(&s.c->members[i]);
    }
    store_kill(&s.c->stores[0]);
    scene_run(&s, 10000);
    ck_assert_uint_eq(fsm_level(leader_fsm(&s)), LEVEL_RECOVER);
    ck_assert_uint_eq(stored(&s, 0, 0).n, 0);
    cluster_say_member(s.c, 0, META_UPGRADE, NULL);
    scene_run(&s, 5000);
    ck_assert_uint_eq(stored(&s, EVENT_NODE, s.c->stores[0].id).n, 1);
    cluster_free(s.c);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {idle_cluster_writes_nothing, leaders_continue_the_history, events_without_a_quorum_are_stored_once,
                                  elections_have_a_cause, a_stall_is_an_event_and_explains_its_election,
                                  flapping_is_limited, full_disks_and_failed_backups, unresponsive_client, nothing_is_stored_below_the_level};

    return cases_run("events", tests, ARRAY_SIZE(tests));
}
