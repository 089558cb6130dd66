/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases for failure detection. The configured timeouts must apply, and a leader that could not receive heartbeats must not declare
 * running storage nodes down.
 */
#include <string.h>

#include "common/wire/schema.h"
#include "sim/scene.h"

static unsigned heartbeats, declared_down;

static void count_down(const char *line)
{
    declared_down += strstr(line, "storage node is down") != NULL;
}

static void count_heartbeat(void *node, struct sim_node *from, struct buf *head, struct buf *payload TC_UNUSED)
{
    struct wire_header h;
    struct slice body;

    heartbeats += from == node && wire_check_frame(slice_of(head->data, head->len), &h, &body) == 0 && h.type == MSG_STORE_BEAT;
}

static bool status_has(struct cluster *c, const char *text)
{
    char *json = cluster_leader(c) ? meta_server_status_json(cluster_leader(c)->server) : NULL;
    bool found = json && strstr(json, text);

    free(json);
    return found;
}

/* Runs for @ms, during which the leader must neither log nor report that a node is down. */
static void run_without_alarm(struct scene *s, uint64_t ms)
{
    s->c->watch_log = count_down;
    for (uint64_t passed = 0; passed < ms; passed += 10) {
        ck_assert(!status_has(s->c, "\"state\":\"down\"") && !status_has(s->c, "no quorum for"));
        scene_run(s, 10);
    }
    ck_assert_uint_eq(declared_down, 0);
}

START_TEST(configured_times)
{
    struct scene s = {.metas = 1};

    ck_assert_ptr_nonnull(scene_start(&s, 0, NULL));
    s.c->opt.detection = (struct detection){.heartbeat_ms = 1000, .suspect_ms = 4000, .down_ms = 9000};
    member_kill(&s.c->members[0]);
    member_boot(&s.c->members[0]);
    scene_run(&s, 10000);
    sim_net_set_tap(s.c->s, count_heartbeat, s.c->stores[0].node);
    run_without_alarm(&s, 10500);
    ck_assert(heartbeats == 10 || heartbeats == 11);
    ck_assert(!status_has(s.c, "\"state\":\"suspect\""));

    store_kill(&s.c->stores[0]);
    run_without_alarm(&s, 2900);
    ck_assert(!status_has(s.c, "\"state\":\"suspect\""));
    run_without_alarm(&s, 1200);
    ck_assert(status_has(s.c, "\"state\":\"suspect\""));
    run_without_alarm(&s, 3800);
    scene_run(&s, 1300);
    ck_assert(status_has(s.c, "\"state\":\"down\""));
    ck_assert_uint_eq(declared_down, 1);
}
END_TEST

/* With three servers, at least one of them leads for a second time, and then remembers heartbeats from its earlier term. */
START_TEST(new_leader)
{
    struct scene s = {0};

    ck_assert_ptr_nonnull(scene_start(&s, 0, NULL));
    for (unsigned i = 0; i < 4; i++) {
        struct member *old = cluster_leader(s.c);

        ck_assert(old && meta_server_transfer(old->server));
        run_without_alarm(&s, 3000);
        ck_assert_ptr_ne(cluster_leader(s.c), old);
    }
}
END_TEST

START_TEST(stalled_leader)
{
    struct scene s = {.metas = 1};

    ck_assert_ptr_nonnull(scene_start(&s, 0, NULL));
    s.c->watch_log = count_down;
    sim_node_pause(s.c->members[0].node, true);
    scene_run(&s, 5000);
    sim_node_pause(s.c->members[0].node, false);
    scene_run(&s, 3000);
    ck_assert_uint_eq(declared_down, 0);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {configured_times, new_leader, stalled_leader};

    return cases_run("detection", tests, ARRAY_SIZE(tests));
}
