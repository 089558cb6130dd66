/* SPDX-License-Identifier: Apache-2.0 */
/* Tests the event history in the metadata state machine (PROTOCOL 19): the bound on its size, and which events it refuses. */
#include <check.h>

#include "meta/events/events.h"
#include "unit/fsm-world.h"

static struct world w;

static void start(uint32_t level)
{
    world_open(&w, false);
    world_format(&w, 1);
    ck_assert_int_eq(world_apply(&w, CMD_LEVEL, &cmd_level_schema, &(struct cmd_level){.level = level}), 0);
}

/* One entry with @n events of @node, at the times from @first on. */
static int add(uint32_t node, uint64_t first, uint32_t n)
{
    struct cluster_event items[EVENTS_BATCH + 1];

    for (uint32_t i = 0; i < n; i++)
        items[i] = (struct cluster_event){.time = first + i, .topic = EVENT_NODE, .subject = node, .text = wire_str_of("down")};
    return world_apply(&w, CMD_EVENTS, &cmd_events_schema, &(struct cmd_events){.items = {items, n}});
}

struct tally {
    unsigned n[3];
    uint64_t oldest[3];
};

static void count(void *arg, const struct cluster_event *e)
{
    struct tally *t = arg;

    if (t->n[e->subject]++ == 0)
        t->oldest[e->subject] = e->time;
}

static struct tally stored(void)
{
    struct tally t = {0};

    fsm_events(w.f, count, &t);
    return t;
}

START_TEST(a_flood_displaces_only_itself)
{
    const uint64_t end = 100 + UINT64_C(50) * EVENTS_BATCH;
    struct tally t;

    start(LEVEL_REBUILD);
    ck_assert_int_eq(add(1, 1, 3), 0);
    ck_assert_int_eq(add(1, 1, 3), 0);
    for (uint64_t time = 100; time < end; time += EVENTS_BATCH)
        ck_assert_int_eq(add(2, time, EVENTS_BATCH), 0);
    ck_assert_int_eq(add(2, 100, 5), 0); /* A late duplicate of events that are gone does not bring them back. */
    t = stored();
    ck_assert_uint_eq(t.n[1], 3);
    ck_assert_uint_eq(t.n[2], EVENTS_MAX - 3);
    ck_assert_uint_eq(t.oldest[2], end - (EVENTS_MAX - 3));
    world_close(&w);
}
END_TEST

START_TEST(refusals_store_nothing)
{
    static const char text[EVENT_TEXT_MAX + 1];
    struct cluster_event large = {.time = 1, .topic = EVENT_NODE, .subject = 1, .text = {text, sizeof text}};

    start(LEVEL_REBUILD - 1);
    ck_assert_int_eq(add(1, 1, 1), -TC_E_BAD_MESSAGE);
    ck_assert_int_eq(world_apply(&w, CMD_LEVEL, &cmd_level_schema, &(struct cmd_level){.level = LEVEL_REBUILD}), 0);
    ck_assert_int_eq(add(1, 1, EVENTS_BATCH + 1), -TC_E_INVAL);
    ck_assert_int_lt(world_apply(&w, CMD_EVENTS, &cmd_events_schema, &(struct cmd_events){.items = {&large, 1}}), 0);
    ck_assert_uint_eq(stored().n[1], 0);
    world_close(&w);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("fsm-events");
    TCase *all = tcase_create("all");
    SRunner *runner = srunner_create(suite);

    tcase_set_timeout(all, 60);
    tcase_add_test(all, a_flood_displaces_only_itself);
    tcase_add_test(all, refusals_store_nothing);
    suite_add_tcase(suite, all);
    srunner_run_all(runner, CK_ENV);
    srunner_free(runner);
    return 0;
}
