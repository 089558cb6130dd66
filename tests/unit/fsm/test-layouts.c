/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that the placement planner uses the capacity of unequal disks well.
 *
 * The test generates random layouts of unequal disks, and random histories of added and removed disks. After every change the planner runs
 * until it is idle, and the capacity of its table is compared with an optimum that is calculated independently. The last table is filled
 * with data at random, and what fits is compared with the figure for df.
 *
 * TC_LAYOUTS sets the number of layouts. With CK_FORK=no and TC_VERBOSE, the worst results are printed.
 */
#include <check.h>
#include <math.h>
#include <stdio.h>
#include <string.h>

#include "meta/fsm/placement_space.h"

enum { PGS = 4096, DISKS_MAX = 200, SERVERS_MAX = 50, CHANGES = 4 };
#define GIB (UINT64_C(1) << 30)

static struct placement_store disks[DISKS_MAX]; /* The ID of a disk is its index plus one. */
static uint32_t server_of[DISKS_MAX], n_disks, n_servers, n_racks, replicas;
static struct map_pg pgs[PGS];
static uint8_t outdated[PGS];
static uint64_t random_state;
static double worst_capacity = 1, worst_df;

static uint32_t below(uint32_t n)
{
    random_state = random_state * UINT64_C(6364136223846793005) + UINT64_C(1442695040888963407);
    return (uint32_t)(random_state >> 33) % n;
}

static uint32_t zone_of(uint32_t disk)
{
    return n_racks ? server_of[disk] % n_racks : server_of[disk];
}

static void add_disk(uint32_t server, uint64_t bytes)
{
    static char zones[DISKS_MAX][16], endpoints[DISKS_MAX][40];
    uint32_t i = n_disks++;

    ck_assert_uint_lt(i, DISKS_MAX);
    server_of[i] = server;
    n_servers = MAX(n_servers, server + 1);
    snprintf(zones[i], sizeof zones[i], "z%u", zone_of(i));
    snprintf(endpoints[i], sizeof endpoints[i], "tcp://m%u:%u", server, i + 1);
    disks[i] = (struct placement_store){.store = i + 1, .zone = zones[i], .endpoint = endpoints[i], .capacity = bytes, .alive = true};
}

static uint64_t random_size(void)
{
    static const uint64_t gib[] = {240, 500, 1000, 2000, 4000, 8000, 12000, 20000};

    return gib[below(ARRAY_SIZE(gib))] * GIB;
}

static void first_table(void)
{
    static uint64_t voters[PGS * PG_VOTERS_MAX];

    ck_assert_int_eq(placement_compute(&(struct placement_task){.stores = disks, .n_stores = n_disks, .n = replicas, .pg_count = PGS},
                                       voters), 0);
    for (size_t i = 0; i < PGS; i++) {
        pgs[i] = (struct map_pg){.epoch = 1, .n = (uint8_t)replicas, .quorums.w = replicas / 2 + 1};
        memcpy(pgs[i].voters, voters + i * replicas, replicas * sizeof(*voters));
    }
}

static void settle(void)
{
    for (uint32_t round = 0, moves = 1; moves; round++) {
        struct placement_task t = {.stores = disks, .n_stores = n_disks, .n = replicas, .quorum = 1, .pgs = pgs, .pg_count = PGS,
                                   .outdated = outdated, .moving_max = 512};
        struct placement_plan p;

        ck_assert_uint_lt(round, 100);
        placement_plan(&t, &p);
        moves = p.n_moves;
        ck_assert_uint_eq(p.stuck, 0);
        for (const struct placement_move *m = p.moves; m < p.moves + moves; m++) {
            outdated[m->pg] = 0;
            pgs[m->pg].n = m->n_next;
            memcpy(pgs[m->pg].voters, m->next, sizeof m->next);
        }
        placement_plan_fini(&p);
    }
}

/* Whether @bytes of files fit with a replica per server at most, and with each zone's number of replicas as even as possible. */
static bool could_fit(double bytes)
{
    double servers[SERVERS_MAX + CHANGES] = {0}, zones[SERVERS_MAX + CHANGES] = {0}, sum = 0, n_zones = 0;

    for (uint32_t i = 0; i < n_disks; i++)
        servers[server_of[i]] += disks[i].role == PLACEMENT_OUT ? 0 : (double)disks[i].capacity;
    for (uint32_t i = 0; i < n_servers; i++)
        zones[n_racks ? i % n_racks : i] += fmin(servers[i], bytes);
    for (uint32_t i = 0; i < n_servers; i++)
        n_zones += zones[i] > 0;
    for (uint32_t i = 0; i < n_servers; i++) {
        if (zones[i] > 0 && zones[i] < floor(replicas / n_zones) * bytes)
            return false;
        sum += fmin(zones[i], ceil(replicas / n_zones) * bytes);
    }
    return sum >= replicas * bytes;
}

static double optimum(void)
{
    uint64_t bytes = 0;

    for (uint64_t step = UINT64_C(1) << 60; step >> 20; step /= 2)
        bytes += could_fit((double)(bytes + step)) ? step : 0;
    return (double)bytes;
}

/* The bytes of files at which the first disk is full. Also checks that no group has two replicas on a server. */
static double table_capacity(void)
{
    uint32_t held[DISKS_MAX] = {0}, misplaced = 0;
    double fits = INFINITY;

    for (uint32_t pg = 0; pg < PGS; pg++) {
        uint64_t servers = 0;

        for (uint32_t v = 0; v < pgs[pg].n; v++) {
            held[pgs[pg].voters[v] - 1]++;
            servers |= UINT64_C(1) << server_of[pgs[pg].voters[v] - 1];
        }
        misplaced += (uint32_t)__builtin_popcountll(servers) != replicas;
    }
    ck_assert_uint_eq(misplaced, 0);
    for (uint32_t i = 0; i < n_disks; i++) {
        if (held[i])
            fits = fmin(fits, disks[i].role == PLACEMENT_OUT ? 0 : (double)disks[i].capacity * (double)PGS / held[i]);
    }
    return fits;
}

static void settle_and_check(uint32_t seed)
{
    double best = optimum(), ratio;

    settle();
    ratio = table_capacity() / best;
    ck_assert_msg(ratio >= 0.95 && ratio < 1.001, "layout %u has %.3f of the optimal capacity", seed, ratio);
    ck_assert_double_eq_tol((double)placement_capacity(disks, n_disks, replicas) / best, 1, 0.001);
    worst_capacity = fmin(worst_capacity, ratio);
}

/* Writes pieces of @piece bytes to random groups, until @limit bytes are written or a replica does not fit. Returns the bytes written. */
static uint64_t write_data(struct space_node *nodes, uint64_t piece, uint64_t limit)
{
    uint64_t written = 0;

    for (; written < limit; written += piece) {
        const struct map_pg *g = &pgs[below(PGS)];

        for (uint32_t v = 0; v < g->n; v++) {
            struct space_node *node = &nodes[g->voters[v] - 1];

            if (node->free < piece)
                return written;
            node->free -= piece;
            node->used += piece;
        }
    }
    return written;
}

static struct space empty_space(struct space_node *nodes)
{
    for (uint32_t i = 0; i < n_disks; i++)
        nodes[i] = (struct space_node){.total = disks[i].capacity, .free = disks[i].capacity};
    return (struct space){.stores = disks, .nodes = nodes, .n_stores = n_disks, .n = replicas, .pgs = pgs, .pg_count = PGS};
}

/* Also checks that the suggested disks double the capacity. */
static void check_df(uint32_t seed)
{
    const uint64_t piece = GIB / 16; /* Real chunks are smaller, and so spread more evenly. */
    const uint64_t best = (uint64_t)optimum();
    struct space_node nodes[DISKS_MAX];
    struct space s = empty_space(nodes);
    uint64_t needs[DISKS_MAX];
    double error;

    (void)write_data(nodes, piece, best / 100 * below(50));
    space_measure(&s);
    error = fabs((double)s.available / (double)write_data(nodes, piece, UINT64_MAX) - 1);
    ck_assert_msg(error <= 0.1, "df is off by %.3f in layout %u", error, seed);
    worst_df = fmax(worst_df, error);
    (void)space_needs(&s, 2 * best, needs);
    for (uint32_t i = 0; i < s.n_stores; i++)
        disks[i].capacity += needs[i];
    ck_assert_double_eq_tol(optimum() / (double)best, 2, 0.01);
}

static void random_layout(uint32_t seed)
{
    static const uint32_t factors[] = {1, 2, 3, 3, 3, 3, 3, 5};
    uint32_t servers;

    random_state = seed * UINT64_C(0x9e3779b97f4a7c15);
    replicas = factors[below(ARRAY_SIZE(factors))];
    servers = replicas + below(below(20) ? 5 : SERVERS_MAX + 1 - replicas);
    n_racks = below(4) ? 0 : 2 + below(3);
    n_disks = n_servers = 0;
    for (uint32_t i = 0; i < servers; i++) {
        for (uint32_t k = 1 + below(3); k > 0; k--)
            add_disk(i, random_size());
    }
    first_table();
}

static void random_change(void)
{
    struct placement_store *disk = &disks[below(n_disks)];

    if (below(5) < 2 && disk->role != PLACEMENT_OUT) {
        disk->role = PLACEMENT_OUT;
        if (could_fit(1)) {
            disk->alive = replicas == 1 || below(2);
            return;
        }
        disk->role = PLACEMENT_LIVE;
    }
    add_disk(below(3) ? below(n_servers) : n_servers, random_size());
}

START_TEST(random_histories)
{
    const char *asked = getenv("TC_LAYOUTS");
    uint32_t layouts = asked ? (uint32_t)strtoul(asked, NULL, 10) : 100;

    for (uint32_t seed = 1; seed <= layouts; seed++) {
        random_layout(seed);
        settle_and_check(seed);
        for (int i = 0; i < CHANGES; i++) {
            random_change();
            settle_and_check(seed);
        }
        check_df(seed);
    }
    if (getenv("TC_VERBOSE"))
        printf("# the lowest capacity is %.3f of the optimum, and df is off by %.3f at most\n", worst_capacity, worst_df);
}
END_TEST

START_TEST(replication_factor_changes)
{
    static const uint32_t factors[] = {3, 5, 3, 3, 1};

    replicas = 1;
    n_disks = n_servers = n_racks = 0;
    for (uint32_t i = 0; i < 10; i++)
        add_disk(i % 6, random_size());
    first_table();
    for (uint32_t i = 0; i < ARRAY_SIZE(factors); i++) {
        replicas = factors[i];
        memset(outdated, PLACEMENT_C1_OUTDATED, sizeof outdated);
        settle_and_check(i);
        ck_assert_ptr_null(memchr(outdated, PLACEMENT_C1_OUTDATED, sizeof outdated));
    }
}
END_TEST

/* A disk that its server cannot use must not shift groups between the disks of another server. */
START_TEST(added_disk_keeps_capacity)
{
    replicas = 3;
    n_disks = n_servers = n_racks = 0;
    add_disk(0, 10 * GIB);
    add_disk(0, 40 * GIB);
    add_disk(1, 50 * GIB);
    add_disk(2, 50 * GIB);
    first_table();
    add_disk(1, 160 * GIB);
    settle();
    ck_assert_double_ge(table_capacity(), 49.9 * GIB);
}
END_TEST

static struct space space_of(struct space_node *nodes, const uint64_t *gib, uint32_t servers)
{
    replicas = 3;
    n_disks = n_servers = n_racks = 0;
    for (uint32_t i = 0; i < servers; i++)
        add_disk(i, gib[i] * GIB);
    first_table();
    return empty_space(nodes);
}

START_TEST(stranded_space)
{
    struct space_node nodes[3];
    struct space s = space_of(nodes, (uint64_t[]){900, 300, 900}, 3);
    struct space_outlook o;
    uint64_t needs[3];

    space_measure(&s);
    o = space_outlook(&s, false);
    ck_assert_uint_eq(s.available, 300 * GIB);
    ck_assert_uint_eq(s.writable, 900 * GIB);
    ck_assert_uint_eq(o.stranded, 1200 * GIB);
    ck_assert(space_needs(&s, o.complete, needs));
    ck_assert(needs[0] == 0 && needs[1] == 600 * GIB && needs[2] == 0);
}
END_TEST

/* The rebuild would take any space that was added to the other two servers alone. */
START_TEST(a_dead_server_needs_a_disk_too)
{
    struct space_node nodes[3];
    struct space s = space_of(nodes, (uint64_t[]){700, 700, 700}, 3);
    uint64_t needs[3];

    s.stores[0].role = PLACEMENT_OUT;
    s.stores[0].lost = true;
    space_measure(&s);
    ck_assert(space_needs(&s, 1000 * GIB, needs));
    ck_assert(needs[0] == 1000 * GIB && needs[1] == 300 * GIB && needs[2] == 300 * GIB);
}
END_TEST

START_TEST(fragments_do_not_use_stranded_space)
{
    struct space_node nodes[3];
    struct space s = space_of(nodes, (uint64_t[]){900, 300, 900}, 3);

    for (uint32_t i = 0; i < 3; i++) {
        nodes[i].used = nodes[i].fragment_bytes = 270 * GIB;
        nodes[i].free -= nodes[i].used;
    }
    space_measure(&s);
    ck_assert_uint_eq(space_outlook(&s, false).striped, 270 * GIB);
}
END_TEST

/* The class of node 3 would otherwise seem to be nearly full. */
START_TEST(small_replicas_do_not_inflate_other_disks)
{
    struct space_node nodes[3];
    struct space s = space_of(nodes, (uint64_t[]){900, 900, 900}, 3);

    nodes[0] = (struct space_node){.total = 900 * GIB, .free = GIB, .used = GIB, .chunks = GIB / 4096, .few_inodes = true};
    nodes[2] = (struct space_node){.total = 900 * GIB, .free = 800 * GIB, .used = 100 * GIB, .fragment_bytes = 100 * GIB};
    space_measure(&s);
    ck_assert_uint_eq(s.stores[2].capacity, 900 * GIB);
}
END_TEST

START_TEST(fragments_are_not_replicas)
{
    struct space_node nodes[3];
    struct space s = space_of(nodes, (uint64_t[]){900, 900, 900}, 3);

    for (uint32_t i = 0; i < 3; i++) {
        nodes[i].fragment_bytes = 100 * GIB * i;
        nodes[i].used = 200 * GIB + nodes[i].fragment_bytes;
        nodes[i].free -= nodes[i].used;
    }
    space_measure(&s);
    for (uint32_t i = 0; i < 3; i++) /* Striping changes no weight, and so moves no replica. */
        ck_assert_uint_eq(s.stores[i].capacity, 900 * GIB);
    ck_assert_uint_eq(s.available, 500 * GIB);
    ck_assert_uint_eq(space_outlook(&s, false).stored, 200 * GIB);
    ck_assert_uint_eq(space_outlook(&s, false).striped, 100 * GIB);
}
END_TEST

START_TEST(shared_disk_counts_once)
{
    struct space_node nodes[4];
    struct space s = space_of(nodes, (uint64_t[]){900, 900, 900, 900}, 4);

    for (uint32_t i = 0; i < 4; i++)
        nodes[i].disk = 7;
    space_measure(&s);
    ck_assert_uint_eq(s.available, 300 * GIB);
    ck_assert_uint_eq(space_outlook(&s, false).usable, 300 * GIB);
    ck_assert_uint_eq(space_outlook(&s, false).stranded, 0);
}
END_TEST

/* With fewer nodes than replicas, the space of the missing replica is not free for more files. */
START_TEST(lost_nodes_add_no_capacity)
{
    for (uint32_t count = 3; count <= 5; count++) {
        for (uint32_t lost = 1; lost < count; lost++) {
            struct space_node nodes[5];
            struct space s = space_of(nodes, (uint64_t[]){900, 900, 900, 900, 900}, count);

            for (uint32_t i = 0; i < count; i++)
                nodes[i].disk = 7;
            for (uint32_t i = 0; i < lost; i++) {
                s.stores[i].role = PLACEMENT_OUT;
                s.stores[i].alive = false;
            }
            space_measure(&s);
            ck_assert_uint_eq(space_outlook(&s, false).usable, 300 * GIB);
        }
    }
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("layouts");
    TCase *tc = tcase_create("capacity");
    SRunner *runner = srunner_create(suite);
    int failed;

    tcase_add_test(tc, random_histories);
    tcase_add_test(tc, added_disk_keeps_capacity);
    tcase_add_test(tc, replication_factor_changes);
    tcase_add_test(tc, stranded_space);
    tcase_add_test(tc, fragments_do_not_use_stranded_space);
    tcase_add_test(tc, small_replicas_do_not_inflate_other_disks);
    tcase_add_test(tc, a_dead_server_needs_a_disk_too);
    tcase_add_test(tc, fragments_are_not_replicas);
    tcase_add_test(tc, shared_disk_counts_once);
    tcase_add_test(tc, lost_nodes_add_no_capacity);
    suite_add_tcase(suite, tc);
    srunner_run_all(runner, CK_ENV);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed != 0;
}
