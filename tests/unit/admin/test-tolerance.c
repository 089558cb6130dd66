/* SPDX-License-Identifier: Apache-2.0 */
/* Tests which daemons `tercet ready` blames for each fault that a leader can report, and how holder groups are judged. */
#include <check.h>
#include <string.h>

#include "admin/class_needs.h"
#include "admin/report.h"
#include "common/status/holder_sets.h"
#include "common/wire/classes.h"

/* Three metadata servers, of which the first leads, and four storage nodes, of which the last holds nothing. */
#define SERVER "'endpoint':'tcp://m1:7101', 'learner':false, 'match':9, 'silent_ms':0, 'state':'replicate', 'behind_ms':0"
#define NODE "'endpoint':'tcp://m1:7201', 'zone':'', 'state':'up', 'admin':'in', 'silent_ms':0, 'behind':0, 'flags':[], 'coming':0," \
             " 'scrub':{'unrepaired':0}, 'mute_to':0, 'reached':true"
static const char healthy[] =
    "{'version':'0.3.0', 'id':1, 'last':9, 'n':3, 'w':2, 'r':2, 'pgs':{'total':8, 'unavailable':0}, 'replica_sets':[[8, 1,2,3]],"
    " 'members':[{'id':1, " SERVER "}, {'id':2, 'links':[], " SERVER "}, {'id':3, 'links':[], " SERVER "}], 'unreachable':[],"
    " 'stores':[{'node':1, 'pgs':8, " NODE "}, {'node':2, 'pgs':8, " NODE "}, {'node':3, 'pgs':8, " NODE "},"
    " {'node':4, 'pgs':0, " NODE "}]}";

static const struct {
    const char *list; /* @change applies to item @id of this list, or to the whole document if this is NULL */
    size_t id;
    const char *change;
    const char *blamed; /* 'x' for each metadata server and then each storage node that is not ready */
    const char *words;
} cases[] = {
    {NULL, 0, "{}", ".......", NULL},
    {NULL, 0, "{'history':'unverified'}", "xxxxxxx", "resume service"},
    {NULL, 0, "{'replica_sets':[[7, 1,2,3]]}", "xxxxxxx", "incomplete"},
    {NULL, 0, "{'loading':true}", "xxxxxxx", "resume service"},
    {NULL, 0, "{'pgs':{'total':0, 'unavailable':0}, 'replica_sets':[]}", "...xxxx", "other storage nodes"},
    {NULL, 0, "{'unreachable':[{'node':2}]}", "....x..", "cannot be reached"},
    {NULL, 0, "{'replica_sets':[[8, 1,2,3, 1,2,4]]}", ".......", NULL},
    {NULL, 0, "{'replica_sets':[[8, 1,2,0, 1,2,4]]}", "......x", "rebuild"},
    {NULL, 0, "{'replica_sets':[[8, 1,2,0]]}", ".....xx", "rebuild"},
    {NULL, 0, "{'n':1, 'w':1, 'r':1, 'replica_sets':[[4, 1], [4, 2]]}", ".......", NULL},
    {"members", 2, "{'silent_ms':600}", ".x.....", "has not been heard"},
    {"members", 2, "{'silent_ms':5000}", ".x.....", "does not respond"},
    {"members", 2, "{'behind_ms':5000}", ".x.....", "catching up"},
    {"members", 2, "{'learner':true}", ".x.....", "catching up"},
    {"members", 2, "{'learner':true, 'standby':true}", ".......", NULL},
    {"members", 2, "{'full':true}", ".x.....", "full disk"},
    {"members", 2, "{'links':[{'id':3, 'state':'down'}]}", ".xx....", "can reach the other"},
    {"members", 2, "{'links':[{'id':3, 'state':'down'}], 'silent_ms':5000}", ".x.....", "does not respond"},
    {"stores", 3, "{'silent_ms':600}", ".....x.", "has not been heard"},
    {"stores", 3, "{'reached':false}", ".....x.", "has not yet answered"},
    {"stores", 3, "{'behind':1}", ".....x.", "catching up"},
    {"stores", 3, "{'mute_to':1}", ".....x.", "some clients"},
    {"stores", 3, "{'flags':['full']}", ".....x.", "is full"},
    {"stores", 3, "{'flags':['nearly_full'], 'admin':'maintenance'}", ".......", NULL},
    {"stores", 3, "{'flags':['disk_error'], 'admin':'drain'}", ".....x.", "disk errors"},
    {"stores", 4, "{'flags':['disk_error'], 'admin':'drain'}", ".......", NULL},
    {"stores", 4, "{'state':'down', 'admin':'drain'}", "......x", "is down"},
    {"stores", 4, "{'state':'replaced'}", "......x", "not registered"},
};

static json_t *parse(const char *text)
{
    char *copy = tc_strdup(text);
    json_t *doc;

    for (char *c = copy; (c = strchr(c, '\''));)
        *c = '"';
    doc = json_loads(copy, 0, NULL);
    ck_assert_ptr_nonnull(doc);
    free(copy);
    return doc;
}

START_TEST(blames)
{
    json_t *leader = parse(healthy);
    struct meta_status status;
    char blamed[8] = "";

    json_object_update_new(cases[_i].list ? json_array_get(json_object_get(leader, cases[_i].list), cases[_i].id - 1) : leader,
                           parse(cases[_i].change));
    meta_status_parse(leader, &status);
    for (unsigned i = 0; i < 7; i++) {
        const char *fault = tolerance_fault(&status, i >= 3, i >= 3 ? i - 2 : i + 1, 500);

        blamed[i] = fault ? 'x' : '.';
        ck_assert_msg(!fault || (cases[_i].words && strstr(fault, cases[_i].words)), "daemon %u %s", i, fault);
    }
    ck_assert_str_eq(blamed, cases[_i].blamed);
    status_fini(&status);
}
END_TEST

static const char *machine_fault(const json_t *leader, bool storage, uint64_t id)
{
    struct meta_status status;
    const char *fault;

    meta_status_parse(json_deep_copy(leader), &status);
    fault = tolerance_machine_fault(&status, storage, id);
    status_fini(&status);
    return fault;
}

START_TEST(blames_the_machine)
{
    json_t *leader = parse(healthy), *nodes = json_object_get(leader, "stores");

    json_object_update_new(json_array_get(nodes, 2), parse("{'behind':1}"));
    ck_assert_ptr_null(machine_fault(leader, false, 2)); /* There is only one machine so far. */
    json_object_update_new(json_array_get(nodes, 2), parse("{'endpoint':'tcp://m2:7201'}"));
    json_object_update_new(json_array_get(json_object_get(leader, "members"), 1), parse("{'endpoint':'tcp://m2:7101'}"));
    ck_assert_ptr_nonnull(machine_fault(leader, false, 2));
    ck_assert_ptr_null(machine_fault(leader, false, 3));
    ck_assert_ptr_null(machine_fault(leader, true, 2));
    json_object_update_new(json_array_get(nodes, 2), parse("{'state':'down', 'pgs':0}"));
    ck_assert_ptr_null(machine_fault(leader, false, 2));
    json_decref(leader);
}
END_TEST

/* Node N is on machine N modulo @machines. The first three have the placement groups, and the others are spinning disks. */
static void with_layouts(unsigned machines, unsigned nodes, unsigned layouts, const char *table, struct meta_status *out)
{
    json_t *leader = parse(healthy), *stores = json_array(), *numbers = json_pack("[i]", 0), *tables = json_array(), *list = json_array();
    unsigned groups = 0;

    for (const char *c = table; *c; c++)
        groups += *c == ';' ? layouts : 0;
    for (unsigned i = 1; i <= nodes; i++) {
        json_t *node = parse("{'pgs':8, " NODE "}"), *machine = json_sprintf("tcp://m%u:7201", i % machines);

        json_object_set(json_array_get(json_object_get(leader, "members"), i - 1), "endpoint", machine);
        json_object_update_new(node, json_pack("{s:i, s:o, s:s}", "node", i, "endpoint", machine, "kind", i <= 3 ? "ssd" : "hdd"));
        json_array_append_new(stores, node);
        json_array_append_new(numbers, json_integer(i));
    }
    for (unsigned i = 0; i < layouts; i++) {
        json_array_append_new(list, parse("{'name':'archive', 'k':4, 'm':2, 'disks':'hdd'}"));
        json_array_append_new(tables, json_string(table));
    }
    json_object_update_new(leader, json_pack("{s:o, s:o, s:{s:i}, s:{s:o, s:o}}", "stores", stores, "layouts", list, "holder_groups",
                                             "total", groups, "holder_sets", "nodes", numbers, "tables", tables));
    meta_status_parse(leader, out);
}

static const struct {
    const char *table, *verdict;
    bool ready; /* of node 10 */
} holder_cases[] = {
    {"040506070809;0a0506070809;", "any one machine can fail", true},
    {"0405060708090a0506070809;", "any one machine can fail", true},
    {"040506070809;04050607080a;", "failure of m1 could block reads and writes, because some holder groups have more nodes", true},
    {"04050607080904050607080a;", "failure of m1 could", true},
    {"000506070809;", "failure of m2 or m0 could block reads and writes, because some holder groups have lost a node", true},
    {"0005060708090a0506070809;", "failure of m2 or m0 could", false},
    {"0405060708;", "no valid `holder_sets`", false},
    {"04050607080b;", "no valid `holder_sets`", false},
    {"040506070809;0", "no valid `holder_sets`", false},
    {"040506070809040506070809040506070809;", "no valid `holder_sets`", false},
};

START_TEST(judges_holder_groups)
{
    struct meta_status status;
    struct tolerance v;

    with_layouts(3, 10, 1, holder_cases[_i].table, &status);
    v = tolerance_of(&status, NULL);
    ck_assert_msg(strstr(v.text, holder_cases[_i].verdict), "%s", v.text);
    ck_assert_int_eq(!tolerance_fault(&status, true, 10, 500), holder_cases[_i].ready);
    status_fini(&status);
}
END_TEST

START_TEST(finds_one_crowded_group_among_all)
{
    static char table[LAYOUT_GROUPS_MAX * HOLDER_SET_TEXT_MAX];
    char *end = table;
    struct meta_status status;
    struct tolerance v;

    for (unsigned g = 1; g < LAYOUT_GROUPS_MAX; g++) {
        struct holder_set set = {.n = 6};

        for (unsigned i = 0; i < set.n; i++)
            set.members[i] = (uint16_t)(4 + (g + 7 * i) % 500);
        end = holder_set_write(end, &set);
    }
    (void)holder_set_write(end, &(struct holder_set){6, {4, 5, 6, 49, 99, 599}});
    with_layouts(50, 600, LAYOUTS_MAX, table, &status);
    v = tolerance_of(&status, NULL);
    ck_assert_msg(strstr(v.text, "the failure of m49 could"), "%s", v.text);
    status_fini(&status);
}
END_TEST

static bool is_on(const struct status_node *n, const void *host)
{
    return strstr(n->endpoint, host) != NULL;
}

START_TEST(a_server_leaves_only_if_the_classes_fit)
{
    static const struct {
        unsigned machines, nodes;
        const char *need;
    } clusters[] = {{4, 11, NULL}, {4, 10, "archive needs 6 hdd nodes, and only 5"}, {3, 12, "loss of 0 machines instead of 1"}};
    const struct departure server = {.leaves = is_on, .arg = "m0", .spread = true};
    struct meta_status status;
    char *need;

    with_layouts(clusters[_i].machines, clusters[_i].nodes, 1, "040506070809;", &status);
    need = class_needs(&status, &server);
    need = need ? need : class_weakening(&status, &server).text;
    ck_assert_msg(clusters[_i].need ? need && strstr(need, clusters[_i].need) : !need, "%s", need ? need : "it may leave");
    free(need);
    status_fini(&status);
}
END_TEST

/* Each of the machines has three hard disks. */
START_TEST(no_confirmation_lets_a_server_leave_while_its_successor_is_down)
{
    const struct departure server = {.leaves = is_on, .arg = "m0", .spread = true, .accepts = 1};
    struct meta_status status;
    char *text;

    with_layouts(4, 15, 1, "04050608090a;", &status);
    ck_assert_ptr_null(class_weakening_at_once(&status, &server).text);
    for (size_t i = 1; i < status.nodes.n; i += 4)
        status.nodes.items[i].state = NODE_DOWN;
    ck_assert_ptr_null(class_weakening(&status, &(struct departure){.leaves = is_on, .arg = "m0", .spread = true}).text);
    text = class_weakening_at_once(&status, &server).text;
    ck_assert_pstr_eq(text, "the class archive would survive the loss of 0 machines instead of 1");
    free(text);
    status_fini(&status);
}
END_TEST

START_TEST(a_server_leaves_only_if_its_fragments_fit)
{
    const struct departure first = {.leaves = is_on, .arg = "m0"};
    const uint64_t mib = 1 << 20;
    struct meta_status status;
    char *need;

    with_layouts(4, 11, 1, "040506070809;", &status);
    status.layouts.items[0].stored = 48 * mib;
    for (size_t i = 3; i < status.nodes.n; i++) {
        status.nodes.items[i].fragment_bytes = 6 * mib;
        status.nodes.items[i].free = 100 * mib;
    }
    ck_assert_ptr_null(class_needs(&status, &first));
    status.nodes.items[4].free = mib; /* Each of the six remaining nodes needs 8 MiB, whatever the others have. */
    need = class_needs(&status, &first);
    ck_assert_pstr_eq(need, "the class archive would lack at least 1.0 MiB of disk space");
    status.nodes.items[3].state = NODE_DOWN;
    status.nodes.items[7].smart = SMART_FAILING;
    ck_assert_ptr_null(class_needs(&status, &first));
    free(need);
    status_fini(&status);
}
END_TEST

/* Node 3 is an SSD, and there are only five hard disks. */
START_TEST(a_class_needs_its_holder_of_another_kind)
{
    const struct departure third = {.leaves = is_on, .arg = "m3"}, second = {.leaves = is_on, .arg = "m2"};
    struct meta_status status;
    char *need;

    with_layouts(8, 8, 1, "030405060708;", &status);
    need = class_needs(&status, &third);
    ck_assert_pstr_eq(need, "the class archive needs 6 hdd nodes, and only 5 would remain");
    ck_assert_ptr_null(class_needs(&status, &second));
    free(need);
    status_fini(&status);
}
END_TEST

#define ARCHIVE(figures) "{'default_disks':'ssd', 'classes':[{'id':9, 'name':'archive', 'disks':'hdd', " figures "}]}"

static const struct {
    const char *cluster, *node; /* changes to the status, and to its last node */
    enum problem_code code;
    const char *advice; /* NULL if there is no such problem */
} class_cases[] = {
    {"{'deletions_paused':true}", "{'admin':'drain', 'fragment_bytes':1}", PROBLEM_NODE_DRAINING, "follow the progress"},
    {"{}", "{'admin':'drain', 'fragment_bytes':1}", PROBLEM_NODE_DRAINING, "follow the progress"},
    {"{'capacity':{'usable':1}}", "{'holder_groups':8, 'flags':['full']}", PROBLEM_NODE_FULL, "that the class uses"},
    {ARCHIVE("'usable':100, 'free':10"), "{}", PROBLEM_CLUSTER_FULL, "that the class uses"},
    {ARCHIVE("'usable':100, 'free':20"), "{}", PROBLEM_CLUSTER_FULL, NULL},
    {ARCHIVE("'usable':100"), "{}", PROBLEM_CLUSTER_FULL, NULL},
    {ARCHIVE("'stalled':true, 'waits':['holders_full']"), "{}", PROBLEM_MIGRATION_STALLED, "add disks"},
    {"{'class_commands':true, 'capacity':{'percent_full':60}}", "{}", PROBLEM_CLASSES_SUGGESTED, "--dry-run"},
    {"{'class_commands':true, 'capacity':{'percent_full':10}}", "{}", PROBLEM_CLASSES_SUGGESTED, NULL},
    {"{'capacity':{'percent_full':60}}", "{}", PROBLEM_CLASSES_SUGGESTED, NULL},
};

START_TEST(advises_on_classes)
{
    struct meta_status base, status;
    struct report r = {.leader = &status};
    const char *advice = NULL;

    with_layouts(3, 6, 0, "", &base);
    json_object_update_new(base.json, parse(class_cases[_i].cluster));
    json_object_update_new(base.stores.items[5].json, parse(class_cases[_i].node));
    meta_status_parse(json_deep_copy(base.json), &status);
    report_storage(&r);
    report_space(&r);
    report_classes(&r);
    STATUS_FOREACH(p, r.problems)
        advice = p->code == class_cases[_i].code ? p->cure : advice;
    ck_assert_msg(class_cases[_i].advice ? advice && strstr(advice, class_cases[_i].advice) : !advice, "%s", advice ? advice : "no advice");
    status_pool_fini(&r.pool);
    status_fini(&status);
    status_fini(&base);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("tolerance");
    TCase *tc = tcase_create("tolerance");
    SRunner *sr = srunner_create(s);

    tcase_add_loop_test(tc, blames, 0, (int)ARRAY_SIZE(cases));
    tcase_add_test(tc, blames_the_machine);
    tcase_add_loop_test(tc, judges_holder_groups, 0, (int)ARRAY_SIZE(holder_cases));
    tcase_add_test(tc, finds_one_crowded_group_among_all);
    tcase_add_test(tc, a_server_leaves_only_if_its_fragments_fit);
    tcase_add_test(tc, no_confirmation_lets_a_server_leave_while_its_successor_is_down);
    tcase_add_test(tc, a_class_needs_its_holder_of_another_kind);
    tcase_add_loop_test(tc, a_server_leaves_only_if_the_classes_fit, 0, 3);
    tcase_add_loop_test(tc, advises_on_classes, 0, (int)ARRAY_SIZE(class_cases));
    tcase_set_timeout(tc, 60);
    suite_add_tcase(s, tc);
    srunner_run_all(sr, CK_ENV);
    srunner_free(sr);
    return 0;
}
