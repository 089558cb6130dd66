/* SPDX-License-Identifier: Apache-2.0 */
/* Tests the suggested code and the fault tolerance of a proposed class, with the planner's real limits. */
#include <check.h>
#include <stdio.h>

#include "admin/class_outlook.h"
#include "meta/fsm/placement.h"

enum { NODES_MAX = 16 };

static struct placement_store stores[NODES_MAX];
static struct class_candidate candidates[NODES_MAX];
static struct status_node nodes[NODES_MAX];
static struct meta_status leader;

/* Each letter of @machines is a node on that machine, and the letter at the same place in @zones is its zone. */
static void cluster_of(const char *machines, const char *zones)
{
    static char endpoints[NODES_MAX][16], names[NODES_MAX][2];
    static struct status_member members[3];
    uint32_t n = 0;

    for (; machines[n]; n++) {
        (void)snprintf(endpoints[n], sizeof(endpoints[n]), "tcp://%c:1", machines[n]);
        names[n][0] = zones[n];
        stores[n] = (struct placement_store){.store = n + 1, .zone = names[n], .endpoint = endpoints[n], .capacity = UINT64_C(1) << 40};
        nodes[n] = (struct status_node){.store = n + 1, .endpoint = endpoints[n], .machine = "", .fast_device = ""};
        candidates[n] = (struct class_candidate){.store = n + 1};
    }
    for (int i = 0; i < 3; i++)
        members[i] = (struct status_member){.endpoint = endpoints[i], .machine = ""};
    leader = (struct meta_status){.n = 3, .w = 2, .r = 2, .stores = {.items = nodes, .n = n}, .members = {.items = members, .n = 3}};
    leader.nodes = leader.stores;
}

static struct class_outlook suggested(void)
{
    struct class_preview_res res = {.replicas = leader.n, .nodes = {candidates, (uint32_t)leader.stores.n}};
    struct class_outlook all[CLASS_CODES];

    for (int c = 0; c < CLASS_CODES; c++) {
        const struct placement_task task = {.stores = stores, .n_stores = res.nodes.n, .n = shape_width(class_codes[c]),
                                            .parity = class_codes[c].m};
        struct placement_limits limits, tightest;
        struct placement_seat *seats = placement_holder_seats(&task, &limits, &tightest);

        res.usable = UINT64_C(1) << 62;
        for (uint32_t i = 0; i < res.nodes.n; i++) {
            res.usable = MIN(res.usable, (uint64_t)((double)stores[i].capacity * class_codes[c].k / seats[i].share));
            candidates[i].zone = seats[i].zone;
            candidates[i].machine = seats[i].machine;
        }
        free(seats);
        res.per_zone = limits.zone;
        res.per_machine = limits.machine;
        res.tightest_per_zone = tightest.zone;
        res.tightest_per_machine = tightest.machine;
        res.refusal = limits.zone ? 0 : tc_error_to_wire(-TC_E_QUORUM_LOST);
        all[c] = class_outlook_of(class_codes[c], &res, &leader);
    }
    return *class_suggest(all);
}

/* The code, and how many zones, machines and disks it survives. */
static const char *summary(void)
{
    static char text[128];
    const struct class_outlook o = suggested();

    (void)snprintf(text, sizeof(text), "%u+%u: %u %u %u%s%s%s", o.shape.k, o.shape.m, o.zones.survived, o.machines.survived,
                   o.disks.survived, o.machines.survived < o.machines.survived_if_equal ? " unequal" : "",
                   o.weaker_than_replicas ? " weaker" : "", o.needs_confirmation ? " confirm" : "");
    return o.refusal ? "refused" : text;
}

START_TEST(suggestions)
{
    static const struct {
        const char *machines, *zones, *expected;
    } rows[] = {
        {"", NULL, "refused"},
        {"ab", NULL, "refused"},
        {"aaaaaa", NULL, "refused"},
        {"aabb", NULL, "2+2: 1 1 2"},
        {"abc", NULL, "2+1: 1 1 1 weaker confirm"},
        {"aabbc", NULL, "3+2: 1 1 2 weaker"},
        {"aabbcc", NULL, "4+2: 1 1 2 weaker"},
        {"aabbccdd", NULL, "4+2: 1 1 2 weaker"},
        {"abcd", NULL, "2+2: 2 2 2"},
        {"abcde", NULL, "3+2: 2 2 2"},
        {"aabcde", NULL, "4+2: 1 1 2 weaker"},
        {"aabbccddeef", NULL, "3+2: 2 2 2"},
        {"aaabbccddeeff", NULL, "4+2: 1 1 2 unequal weaker"},
        {"abcdef", NULL, "4+2: 2 2 2"},
        {"aabbccddeeffgg", NULL, "4+2: 2 2 2"},
        {"aabbccddeeff", "xxxxyyyyzzzz", "4+2: 1 2 2"},
        {"aaabbbccc", "123456789", "4+2: 2 0 2 weaker"}, /* These zones hide the machines from the planner. */
    };

    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        cluster_of(rows[i].machines, rows[i].zones ? rows[i].zones : rows[i].machines);
        ck_assert_msg(strcmp(summary(), rows[i].expected) == 0, "%s: got %s", rows[i].machines, summary());
    }
}
END_TEST

START_TEST(small_disk_gets_a_narrower_code)
{
    cluster_of("abcdef", "abcdef");
    stores[5].capacity /= 10;
    ck_assert_str_eq(summary(), "3+2: 2 2 2");
    cluster_of("abcd", "abcd");
    stores[3].capacity /= 10;
    ck_assert_str_eq(summary(), "2+2: 2 2 2"); /* 2+1 would hold more, but survive less. */
}
END_TEST

START_TEST(shared_devices)
{
    struct status_node_disk ssd = {.device = "/dev/nvme0n1", .fast = true};

    cluster_of("aabbcc", "aabbcc");
    nodes[0].disks = nodes[2].disks = (struct status_node_disk_list){.items = &ssd, .n = 1};
    ck_assert_str_eq(summary(), "4+2: 1 1 2 weaker"); /* On another machine, the same name is another device. */
    nodes[1].disks = nodes[0].disks;
    ck_assert_str_eq(summary(), "4+2: 1 1 1 weaker confirm");

    cluster_of("aabbcc", "aabbcc");
    candidates[4].disk = candidates[5].disk = 7;
    ck_assert_str_eq(summary(), "4+2: 1 1 1 weaker confirm");

    cluster_of("aabbccddeeff", "aabbccddeeff");
    nodes[0].fast_device = nodes[1].fast_device = "/dev/md0";
    ck_assert_uint_eq(suggested().disks.count, 11);
    ck_assert_str_eq(summary(), "4+2: 2 2 2"); /* No group has both nodes. */
}
END_TEST

START_TEST(availability_needs_quorums)
{
    cluster_of("abcdef", "abcdef");
    ck_assert_uint_eq(suggested().machines_down, 1);
    leader.w = 3;
    ck_assert_uint_eq(suggested().machines_down, 0);
    leader.w = 2;
    leader.members.n = 1;
    ck_assert_uint_eq(suggested().machines_down, 0);
}
END_TEST

static bool helps_on(const char *machines)
{
    cluster_of(machines, machines);
    for (size_t i = 0; i < leader.nodes.n; i++) {
        nodes[i].state = NODE_UP;
        nodes[i].admin = ADMIN_IN;
    }
    ck_assert(!class_would_help(&leader));
    leader.class_commands = true;
    return class_would_help(&leader);
}

START_TEST(only_safe_codes_are_advertised)
{
    ck_assert(!helps_on("abc") && !helps_on("aabbc") && !helps_on("aaabbb"));
    ck_assert(helps_on("abcabc") && helps_on("abcd") && helps_on("abcdef"));
    nodes[5].state = NODE_DOWN;
    ck_assert(!class_would_help(&leader));
}
END_TEST

/* @table has two groups of the code 2+2, as in holder_sets.h. The index 5 is a vacant position. */
static int survives(const char *table, const char *name)
{
    static uint64_t numbers[] = {1, 2, 3, 4, 5, 0};
    struct status_layout layout = {.name = "cold", .k = 2, .m = 2};
    struct meta_status status = leader;
    struct status_daemon daemons[ARRAY_SIZE(numbers)];

    for (size_t i = 0; i < leader.nodes.n; i++) {
        nodes[i].admin = ADMIN_IN;
        daemons[i] = (struct status_daemon){.node = &nodes[i], .endpoint = nodes[i].endpoint, .machine = "", .id = nodes[i].node};
    }
    status.members.n = 0;
    status.daemons.items = daemons;
    status.daemons.n = leader.nodes.n;
    status.has.replica_sets = true;
    status.layouts = (struct status_layout_list){.items = &layout, .n = 1};
    status.holder_groups.total = 2;
    status.holder_sets.nodes = (struct status_numbers){.items = numbers, .n = ARRAY_SIZE(numbers)};
    status.holder_sets.tables = (struct status_texts){.items = &table, .n = 1};
    return class_machines_survived(&status, name);
}

START_TEST(worst_group_decides)
{
    static struct status_problem unrepaired = {.code = PROBLEM_NODE_LACKS_FRAGMENTS, .subject.id = 1};

    cluster_of("abcdd", "abcdd");
    for (uint32_t i = 0; i < leader.nodes.n; i++) {
        nodes[i].node = i + 1;
        nodes[i].state = NODE_UP;
    }
    ck_assert_int_eq(survives("00010203;00010204;", "cold"), 2);
    ck_assert_int_eq(survives("00010203;00030204;", "cold"), 1);
    ck_assert_int_eq(survives("00010203;0003020400010204;", "cold"), 1); /* The move has yet to end. */
    ck_assert_int_eq(survives("00010203;05030204;", "cold"), 0);
    ck_assert_int_eq(survives("00010203;00010204;", "default"), -1);
    ck_assert_int_eq(survives("00010203;0001", "cold"), -1);
    nodes[4].behind = 1;
    ck_assert_int_eq(survives("00010203;00010204;", "cold"), 1);
    nodes[4].state = NODE_DOWN;
    ck_assert_int_eq(survives("00010203;00010204;", "cold"), 1);
    leader.protection.problems = (struct status_problem_list){.items = &unrepaired, .n = 1};
    ck_assert_int_eq(survives("00010203;00010204;", "cold"), 0);
}
END_TEST

/* Only the replicas know which versions of the stripes are current. */
START_TEST(stubs_must_survive_too)
{
    static uint64_t members[] = {1, 2, 3};
    static struct status_set sets[] = {{.pgs = 1, .current.nodes = {.items = members, .n = 3}}, {.pgs = 2}};

    cluster_of("abcde", "abcde");
    for (uint32_t i = 0; i < leader.nodes.n; i++) {
        nodes[i].node = i + 1;
        nodes[i].state = NODE_UP;
    }
    leader.sets.items = sets;
    leader.sets.n = ARRAY_SIZE(sets);
    ck_assert_int_eq(survives("01020304;01020304;", "cold"), 2);
    nodes[0].state = NODE_DOWN;
    ck_assert_int_eq(survives("01020304;01020304;", "cold"), 1);
    members[2] = 0;
    ck_assert_int_eq(survives("01020304;01020304;", "cold"), 0);
    ck_assert_int_eq(survives("01020304;01020304;", "default"), -1);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("class-outlook");
    TCase *tc = tcase_create("outlook");
    SRunner *runner = srunner_create(suite);
    int failed;

    tcase_add_test(tc, suggestions);
    tcase_add_test(tc, small_disk_gets_a_narrower_code);
    tcase_add_test(tc, shared_devices);
    tcase_add_test(tc, worst_group_decides);
    tcase_add_test(tc, stubs_must_survive_too);
    tcase_add_test(tc, only_safe_codes_are_advertised);
    tcase_add_test(tc, availability_needs_quorums);
    suite_add_tcase(suite, tc);
    srunner_run_all(runner, CK_ENV);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed != 0;
}
