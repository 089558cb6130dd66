/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the placement planner on the holder groups of a layout (PROTOCOL 23.4).
 *
 * A random history begins with a random code on unequal disks, machines and zones. Nodes are then added, drained, lost, replaced, filled
 * and brought back while transitions are in progress, and every move is checked. In the end, the table is compared with limits and with
 * an optimum that are calculated here, without the planner's code.
 *
 * TC_LAYOUTS sets the number of histories. With TC_VERBOSE, the worst results are printed.
 */
#include <check.h>
#include <math.h>
#include <stdio.h>
#include <string.h>

#include "common/wire/classes.h"
#include "meta/fsm/placement.h"

enum { GROUPS = LAYOUT_GROUPS_MAX, NODES_MAX = 128, MACHINES_MAX = 20, EVENTS = 6, ROUNDS_MAX = 200 };
#define GIB (UINT64_C(1) << 30)

/* A passing ck_assert() makes a system call, which is too slow for every move. */
#define EXPECT(condition) ((condition) ? (void)0 : fail_history(#condition))

static struct placement_store nodes[NODES_MAX]; /* The ID of a node is its index plus one. */
static uint32_t machine_of[NODES_MAX], zone_of[MACHINES_MAX], n_nodes, n_machines, n_racks, width, parity, history;
static uint32_t moved; /* positions that have got another holder */
static struct map_pg groups[GROUPS];
static struct survival promised;
static uint8_t why[GROUPS];
static uint64_t former[GROUPS], random_state;

static void fail_history(const char *condition)
{
    ck_abort_msg("history %u, code %u+%u: expected %s", history, width - parity, parity, condition);
}

static uint32_t below(uint32_t n)
{
    ASSERT(n > 0);
    random_state = random_state * UINT64_C(6364136223846793005) + UINT64_C(1442695040888963407);
    return (uint32_t)(random_state >> 33) % n;
}

static void add_node(uint32_t machine, uint64_t gib)
{
    static char names[MACHINES_MAX][32];

    ASSERT(n_nodes < NODES_MAX && machine <= n_machines && machine < MACHINES_MAX);
    if (machine == n_machines) {
        zone_of[n_machines++] = n_racks && machine >= n_racks ? below(n_racks) : machine;
        (void)snprintf(names[machine], sizeof(names[machine]), "tcp://m%u:1", machine);
    }
    machine_of[n_nodes] = machine;
    nodes[n_nodes] = (struct placement_store){.store = n_nodes + 1, .zone = names[zone_of[machine]], .endpoint = names[machine],
                                              .capacity = gib * GIB, .alive = true};
    n_nodes++;
}

static void begin(uint32_t k, uint32_t m)
{
    width = k + m;
    parity = m;
    n_nodes = n_machines = n_racks = 0;
    promised = survival_uniform(0);
    memset(former, 0, sizeof(former));
}

/* ---- The leader ---- */

static struct placement_task task(void)
{
    return (struct placement_task){.stores = nodes, .n_stores = n_nodes, .n = width, .quorum = width - parity, .parity = parity,
                                   .pgs = groups, .pg_count = GROUPS, .why = why, .former = former, .moving_max = 512,
                                   .promised = promised};
}

static void check_set(const struct map_pg *g, const uint64_t *set)
{
    for (uint32_t i = 0; i < width; i++) {
        EXPECT(set[i] >= 1 && set[i] <= n_nodes);
        for (uint32_t other = 0; other < width; other++)
            EXPECT(other == i || (set[i] != set[other] && set[i] != g->voters[other]));
    }
}

static void first_table(void)
{
    static uint64_t holders[GROUPS * PG_VOTERS_MAX];
    struct placement_task t = task();

    t.pgs = NULL;
    EXPECT(placement_compute(&t, holders) == 0);
    for (size_t i = 0; i < GROUPS; i++) {
        groups[i] = (struct map_pg){.n = (uint8_t)width, .quorums = {width, width, t.quorum}};
        memcpy(groups[i].voters, holders + i * width, width * sizeof(*holders));
        check_set(&groups[i], groups[i].voters);
    }
}

/* Starts the moves of one plan, and returns whether there was nothing to do or to wait for. */
static bool plan(void)
{
    const struct placement_task t = task();
    struct placement_plan p;
    bool idle;

    placement_plan(&t, &p);
    for (const struct placement_move *mv = p.moves; mv < p.moves + p.n_moves; mv++) {
        struct map_pg *g = &groups[mv->pg];

        EXPECT(mv->n_next == width || (mv->n_next == 0 && g->n_next));
        if (mv->n_next)
            check_set(g, mv->next);
        g->n_next = mv->n_next;
        g->next_quorums = g->quorums;
        memcpy(g->next, mv->next, sizeof(g->next));
        why[mv->pg] = mv->reason;
    }
    idle = !p.n_moves && !p.moving && !p.waiting;
    placement_plan_fini(&p);
    return idle;
}

static void complete(uint32_t percent)
{
    for (struct map_pg *g = groups; g < groups + GROUPS; g++) {
        bool ready = g->n_next && below(100) < percent;

        for (uint32_t i = 0; ready && i < width; i++)
            ready = g->next[i] == g->voters[i] || nodes[g->next[i] - 1].alive;
        for (uint32_t i = 0; ready && i < width; i++) {
            if (g->next[i] != g->voters[i])
                former[g - groups] = g->voters[i];
            moved += g->next[i] != g->voters[i];
            g->voters[i] = g->next[i];
            g->n_next = 0;
        }
    }
}

static void settle(void)
{
    for (uint32_t round = 0; !plan(); round++) {
        EXPECT(round < ROUNDS_MAX);
        complete(100);
    }
}

/* ---- The oracle ---- */

struct limits {
    uint32_t zone, machine;
};

/* The maximum flow from a group through the zones and machines to the nodes, if each position of the table is to hold @bytes. */
static double flow(struct limits most, double bytes)
{
    double machines[MACHINES_MAX] = {0}, zones[MACHINES_MAX] = {0}, sum = 0;

    for (uint32_t i = 0; i < n_nodes; i++)
        machines[machine_of[i]] += nodes[i].role == PLACEMENT_OUT ? 0 : fmin((double)nodes[i].capacity / bytes, 1);
    for (uint32_t i = 0; i < n_machines; i++)
        zones[zone_of[i]] += fmin(machines[i], most.machine);
    for (uint32_t i = 0; i < n_machines; i++)
        sum += fmin(zones[i], most.zone);
    return sum;
}

static bool possible(uint32_t per_zone, uint32_t per_machine)
{
    return flow((struct limits){per_zone, per_machine}, 1) >= width;
}

/* No table within the limits holds more than this, even with infinitely many groups. */
static double optimum(struct limits most)
{
    double low = 1, high = 0x1p52;

    for (int i = 0; i < 52; i++) {
        const double middle = (low + high) / 2;

        *(flow(most, middle) >= width ? &low : &high) = middle;
    }
    return low;
}

static bool is_replicated(void)
{
    return width == parity + 1;
}

static bool affordable(uint32_t per_zone, uint32_t per_machine)
{
    if (is_replicated())
        return possible(per_zone, per_machine);
    return optimum((struct limits){per_zone, per_machine}) >= 0.98 * optimum((struct limits){parity, parity});
}

/* The limits that survive the most failures, for at most 2% of the capacity unless the layout is replicated. */
static struct limits required(void)
{
    struct limits most = {1, 1};

    while (!affordable(most.zone, width) || parity / (most.zone + 1) == parity / most.zone)
        most.zone++;
    while (!affordable(most.zone, most.machine) || parity / (most.machine + 1) == parity / most.machine)
        most.machine++;
    return most;
}

/* The limits that a preview reports. */
static struct limits previewed(void)
{
    struct placement_task t = task();
    struct placement_limits limits;

    t.pgs = NULL;
    free(placement_holder_seats(&t, &limits, NULL));
    return (struct limits){limits.zone, limits.machine};
}

/* Checks that the table is within the limits, and returns the bytes that each position holds when the first node is full. */
static double capacity_within(struct limits most)
{
    uint32_t held[NODES_MAX] = {0};
    double fits = INFINITY;

    for (const struct map_pg *g = groups; g < groups + GROUPS; g++) {
        uint32_t in_zone[MACHINES_MAX] = {0}, on_machine[MACHINES_MAX] = {0};

        for (uint32_t i = 0; i < width; i++) {
            const uint64_t node = g->voters[i] - 1;

            held[node]++;
            EXPECT(nodes[node].role != PLACEMENT_OUT);
            EXPECT(++in_zone[zone_of[machine_of[node]]] <= most.zone);
            EXPECT(++on_machine[machine_of[node]] <= most.machine);
        }
    }
    for (uint32_t i = 0; i < n_nodes; i++)
        fits = held[i] ? fmin(fits, (double)nodes[i].capacity * (double)GROUPS / held[i]) : fits;
    return fits;
}

/* ---- Random histories ---- */

static uint64_t random_size(void)
{
    return 1000 + below(history % 2 ? 15000 : 1000);
}

/* As in the state machine, an empty directory takes the position of its predecessor. */
static void replace(uint32_t old)
{
    add_node(machine_of[old], random_size());
    for (struct map_pg *g = groups; g < groups + GROUPS; g++) {
        if (!g->n_next)
            memcpy(g->next, g->voters, sizeof(g->next));
        for (uint32_t i = 0; i < width; i++) {
            if (g->next[i] != nodes[old].store)
                continue;
            g->next[i] = n_nodes;
            g->n_next = g->n;
        }
    }
}

static void random_event(void)
{
    enum { ADD_DISK, ADD_MACHINE, DRAIN, LOSE, REPLACE, RETURN, FILL, PAUSE, NEW_LEADER, KINDS };
    const uint32_t kind = below(KINDS);
    uint32_t node = below(n_nodes), dead = 0;

    for (uint32_t i = 0; i < n_nodes; i++) {
        dead += !nodes[i].alive;
        node = kind == RETURN && nodes[i].role != PLACEMENT_LIVE ? i : node;
    }
    if (kind == ADD_DISK || kind == ADD_MACHINE) {
        add_node(kind == ADD_DISK ? machine_of[node] : n_machines, random_size());
    } else if (kind == NEW_LEADER) {
        memset(why, PLACEMENT_UNKNOWN, sizeof(why));
    } else if (kind == RETURN || kind == FILL || kind == PAUSE) {
        nodes[node].role = kind == RETURN ? PLACEMENT_LIVE : kind == FILL ? PLACEMENT_FULL : PLACEMENT_KEEP;
        nodes[node].alive = true;
    } else {
        nodes[node].role = PLACEMENT_OUT;
        nodes[node].alive = nodes[node].alive && (kind == DRAIN || dead == parity); /* One more would lose data. */
        if (kind == REPLACE)
            replace(node);
    }
}

static void random_cluster(void)
{
    const uint32_t m = below(2) ? 2 : 1 + below(4), machines = 3 + below(below(2) ? 3 : 6), disks = 1 + below(4);

    begin(PG_VOTERS_MAX - m - below(below(3) ? 2 : PG_VOTERS_MAX - m), m); /* Wide codes on few machines are the hard cases. */
    n_racks = below(3) ? 0 : (width + m - 1) / m + below(2);
    for (uint32_t i = 0; i < machines; i++) {
        for (uint32_t left = 1 + below(disks); left > 0; left--)
            add_node(i, random_size());
    }
    while (!possible(m, m))
        add_node(n_machines * m < width ? n_machines : below(n_machines), random_size());
}

static void random_history(void)
{
    random_state = history * UINT64_C(0x9e3779b97f4a7c15);
    random_cluster();
    first_table();
    (void)capacity_within(required());
    EXPECT(previewed().zone == required().zone && previewed().machine == required().machine);
    for (int i = 0; i < EVENTS; i++) {
        random_event();
        (void)plan();
        complete(below(100));
    }
    for (uint32_t i = 0; i < n_nodes; i++)
        nodes[i].role = nodes[i].role == PLACEMENT_OUT ? PLACEMENT_OUT : PLACEMENT_LIVE;
    if (!possible(parity, parity) && possible(width, width)) { /* A crowded group is better than a missing fragment. */
        settle();
        (void)capacity_within((struct limits){width, width});
    }
    while (!possible(parity, parity))
        add_node(below(n_machines), random_size());
    settle();
}

START_TEST(random_histories)
{
    const char *asked = getenv("TC_LAYOUTS");
    const uint64_t count = asked ? strtoul(asked, NULL, 10) : 1000;
    double worst = 1;

    for (history = 1; history <= count; history++) {
        double fits, ratio;

        random_history();
        EXPECT(required().zone <= parity);
        fits = capacity_within(required());
        ratio = fits / optimum(is_replicated() ? required() : (struct limits){parity, parity});
        ck_assert_msg(ratio >= 0.95 && ratio < 1.0001, "history %u has %.4f of the optimal capacity", history, ratio);
        worst = fmin(worst, ratio);
    }
    if (getenv("TC_VERBOSE"))
        (void)fprintf(stderr, "worst capacity: %.4f\n", worst);
}
END_TEST

/* ---- Examples ---- */

/* A holder of every group on the small machine would limit the capacity to a tenth, and the groups would survive no further failure. */
START_TEST(small_machine_adds_capacity)
{
    begin(4, 2);
    for (uint32_t i = 0; i < 6; i++)
        add_node(i / 2, 10000);
    first_table();
    add_node(3, 1000);
    settle();
    ck_assert_double_gt(capacity_within((struct limits){2, 2}), 10000.0 * GIB);
}
END_TEST

START_TEST(new_disk_keeps_replicas_apart)
{
    begin(1, 2);
    for (uint32_t i = 0; i < 6; i++)
        add_node(i / 2, 1000);
    first_table();
    add_node(0, 1000);
    settle();
    ck_assert_double_gt(capacity_within((struct limits){1, 1}), 1940.0 * GIB);
}
END_TEST

/* Five machines with two disks of 1000 GiB each are joined by one with two disks of @gib. */
static void add_sixth_machine(uint64_t gib)
{
    begin(4, 2);
    for (uint32_t i = 0; i < 10; i++)
        add_node(i / 2, 1000);
    first_table();
    add_node(5, gib);
    add_node(5, gib);
    settle();
}

START_TEST(six_machines_survive_two)
{
    for (uint64_t gib = 980; gib <= 1100; gib += 20) {
        add_sixth_machine(gib);
        ck_assert_double_gt(capacity_within((struct limits){1, 1}), 1940.0 * GIB);
    }
}
END_TEST

START_TEST(small_sixth_machine_adds_capacity)
{
    add_sixth_machine(200);
    ck_assert_double_gt(capacity_within((struct limits){2, 2}), 10000.0 / 6 * GIB);
}
END_TEST

/* Without the promise, the groups would use the new disk by putting two holders on its machine. */
START_TEST(new_disk_keeps_the_promise)
{
    add_sixth_machine(1000);
    promised = survival_uniform(2);
    add_node(0, 1000);
    settle();
    (void)capacity_within((struct limits){1, 1});
    promised = survival_uniform(1);
    settle();
    ck_assert_double_gt(capacity_within((struct limits){2, 2}), 2100.0 * GIB);
}
END_TEST

/* Each of three machines has two pairs of disks, and each pair has a fast device. */
START_TEST(shared_devices_are_kept_apart)
{
    begin(4, 2);
    for (uint32_t i = 0; i < 12; i++)
        add_node(i / 4, 1000);
    first_table();
    for (uint32_t i = 0; i < 12; i++)
        nodes[i].device = 1 + i % 2;
    if (_i)
        first_table();
    settle();
    ck_assert_double_gt(capacity_within((struct limits){2, 2}), 1940.0 * GIB);
    for (const struct map_pg *g = groups; g < groups + GROUPS; g++) {
        uint32_t devices = 0;

        for (uint32_t i = 0; i < width; i++)
            devices |= 1U << (machine_of[g->voters[i] - 1] * UINT64_C(2) + nodes[g->voters[i] - 1].device);
        EXPECT(__builtin_popcount(devices) == 6);
    }
}
END_TEST

/* Returns the fraction of the data that moves when the sixth machine's disks change to @gib. */
static double drift_to(uint64_t gib)
{
    nodes[10].capacity = nodes[11].capacity = gib * GIB;
    moved = 0;
    settle();
    if (getenv("TC_VERBOSE"))
        (void)fprintf(stderr, "drift to %u GiB: %u of %u positions moved\n", (unsigned)gib, moved, GROUPS * width);
    return (double)moved / (GROUPS * width);
}

/* One holder per machine costs 2% of the capacity at 976 GiB, and 3% at 964 GiB. */
START_TEST(drifting_weights_move_little)
{
    add_sixth_machine(970);
    (void)drift_to(980); /* The groups are spread once. */
    for (int i = 0; i < 3; i++) {
        EXPECT(drift_to(966) == 0 && drift_to(980) == 0);
        (void)capacity_within((struct limits){1, 1});
        EXPECT(drift_to(945) < 0.01);
        EXPECT(drift_to(966) < 0.01 && drift_to(945) < 0.01 && drift_to(980) < 0.01);
    }
}
END_TEST

/* A new holder would have to fetch all its fragments again at another position. */
START_TEST(new_holder_keeps_its_position)
{
    begin(2, 2);
    for (uint32_t i = 0; i < 4; i++)
        add_node(i, 1000);
    first_table();
    add_node(4, 1000);
    nodes[3].role = PLACEMENT_OUT;
    nodes[3].alive = false;
    (void)plan();
    add_node(5, 1000);
    nodes[0].role = PLACEMENT_OUT;
    (void)plan();
    for (const struct map_pg *g = groups; g < groups + GROUPS; g++) {
        for (uint32_t i = 0; i < width; i++)
            EXPECT(g->next[i] == (g->voters[i] == 4 ? 5 : g->voters[i] == 1 ? 6 : g->voters[i]));
    }
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("holders");
    TCase *tc = tcase_create("planner");
    SRunner *runner = srunner_create(suite);
    int failed;

    tcase_set_timeout(tc, 600);
    tcase_add_test(tc, random_histories);
    tcase_add_test(tc, small_machine_adds_capacity);
    tcase_add_test(tc, new_disk_keeps_replicas_apart);
    tcase_add_test(tc, six_machines_survive_two);
    tcase_add_test(tc, small_sixth_machine_adds_capacity);
    tcase_add_test(tc, new_disk_keeps_the_promise);
    tcase_add_loop_test(tc, shared_devices_are_kept_apart, 0, 2);
    tcase_add_test(tc, drifting_weights_move_little);
    tcase_add_test(tc, new_holder_keeps_its_position);
    suite_add_tcase(suite, tc);
    srunner_run_all(runner, CK_ENV);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed != 0;
}
