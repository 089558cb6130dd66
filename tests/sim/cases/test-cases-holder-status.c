/* SPDX-License-Identifier: Apache-2.0 */
/* Tests the leader's status with as many holder groups as a cluster can have (PROTOCOL 23.12), and during an election. */
#include "admin/tolerance.h"
#include "common/base/work.h"
#include "common/status/holder_sets.h"
#include "sim/classes.h"
#include "sim/scene.h"

enum { GROUPS = LAYOUTS_MAX * LAYOUT_GROUPS_MAX };

/* A holder that is down keeps the closed layouts from being removed. */
static void create_layouts(struct scene *s)
{
    for (unsigned i = 0; i < LAYOUTS_MAX; i++) {
        const bool add = i < CLASSES_MAX;
        const char name[] = {(char)('a' + i % CLASSES_MAX), 0};
        const struct class_req req = class_command(add ? CLASS_ADD : CLASS_EDIT, name, (struct layout_shape){.k = add ? 5 : 4, .m = 2});

        if (i == CLASSES_MAX) {
            store_kill(&s->c->stores[6]);
            scene_run(s, 3000);
        }
        ck_assert_int_eq(cluster_class(s->c, &req), 0);
    }
}

START_TEST(the_status_stays_bounded)
{
    struct scene s = {.stores = 7, .pgs = LAYOUT_GROUPS_MAX};
    const uint64_t widest = (uint64_t)CLASSES_MAX * LAYOUT_GROUPS_MAX;
    struct meta_status d;
    const json_t *for_older;
    uint64_t work;
    char *text;

    ck_assert(scene_start(&s, 0, NULL));
    scene_run(&s, 2000);
    create_layouts(&s);
    work = work_done();
    text = meta_server_status_json(cluster_leader(s.c)->server);
    ck_assert_uint_le(work_done() - work, WORK_STEP_MAX / 2);
    ck_assert_uint_le(strlen(text), (size_t)GROUPS * 16);
    meta_status_parse(json_loads(text, 0, NULL), &d);
    ck_assert(holder_sets_valid(&d) && d.holder_groups.total == GROUPS);
    ck_assert_uint_eq(d.holder_groups.degraded, widest);
    ck_assert_uint_eq(status_find_node(&d, 7)->holder_groups, widest);
    ck_assert_pstr_eq(tolerance_fault(&d, true, 7, UINT64_MAX), "is down");
    for_older = json_array_get(d.replica_sets, d.sets.n);
    ck_assert_int_eq(json_integer_value(json_array_get(for_older, 0)), GROUPS);
    status_fini(&d);
    free(text);
}
END_TEST

/* A server answers as the leader from its election on, but has the state of its term only once it has applied an entry. */
static void poll_through_election(struct scene *s)
{
    struct member *former = cluster_leader(s->c);
    bool early = false, serving = false;

    member_kill(former);
    for (unsigned i = 0; i < 50000 && !serving; i++) {
        cluster_run_until(s->c, sim_now(s->c->s) + NS_PER_MS / 5);
        for (struct member *m = s->c->members; m < s->c->members + s->c->n_members; m++) {
            char *text = m->server ? meta_server_status_json(m->server) : NULL;

            serving = serving || (text && strstr(text, "\"placement\""));
            early = early || (!serving && text && strstr(text, "\"stores\""));
            free(text);
        }
    }
    ck_assert_msg(early && serving, "early: %d, serving: %d", early, serving);
    member_boot(former);
    scene_run(s, 3000);
}

START_TEST(a_new_leader_reports_a_drain_before_it_serves)
{
    const struct class_req add = class_command(CLASS_ADD, "archive", (struct layout_shape){.k = 2, .m = 1});
    struct scene s = {.stores = 5};

    ck_assert(scene_start(&s, 0, NULL));
    cluster_say(s.c, 4, STORE_DRAIN);
    scene_run(&s, 1000);
    poll_through_election(&s);
    ck_assert_int_eq(cluster_class(s.c, &add), 0);
    store_kill(&s.c->stores[4]);
    poll_through_election(&s);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {the_status_stays_bounded, a_new_leader_reports_a_drain_before_it_serves};

    return cases_run("holder-status", tests, ARRAY_SIZE(tests));
}
