/* SPDX-License-Identifier: Apache-2.0 */
/* With the default timeouts, a cluster works with long round trips: between all nodes, or only to some or all clients. */
#include <stdio.h>
#include <sys/stat.h>

#include "admin/report.h"
#include "meta/fsm/fsm.h"
#include "sim/scene.h"

enum { CLIENTS = 3 };
enum geography { SITES, ALL_CLIENTS_DISTANT, ONE_CLIENT_DISTANT };

static struct scene s;
static struct fibers observer; /* runs `tercet status`, as far away as client 0 */

static struct {
    bool done;
    const char *problem; /* the worst, or NULL */
    uint64_t term;
} health;

static int ask_status(struct fiber *f, void *arg TC_UNUSED)
{
    struct tool_members servers = {0};
    struct report r;

    for (unsigned k = 0; k < s.c->opt.n_meta; k++)
        tool_members_add(&servers, s.c->members[k].id, s.c->members[k].endpoint);
    report_init(&r, &servers);
    tool_status_query(f, &r.m, 2000, true, &r.s);
    report_conclude(&r);
    health.problem = r.unhealthy ? tc_strdup(r.problems.items[0].what) : NULL;
    health.term = r.leader->term;
    health.done = true;
    report_fini(&r);
    tool_members_fini(&servers);
    return 0;
}

static uint64_t current_term(void)
{
    health.done = false;
    ck_assert(fiber_start(&observer, ask_status, NULL) == 0 && scene_wait(&s, &health.done, 10000));
    return health.term;
}

static void stays_healthy(uint64_t term, unsigned seconds)
{
    for (unsigned k = 0; k < seconds; k++) {
        scene_run(&s, 900);
        ck_assert_uint_eq(current_term(), term);
        ck_assert_msg(!health.problem, "status reports: %s", health.problem);
    }
}

static void move_away(struct sim_node *n, uint64_t rtt_ns)
{
    for (unsigned k = 0; cluster_node(s.c, k); k++) {
        sim_net_lag(s.c->s, n, cluster_node(s.c, k), rtt_ns / 2);
        sim_net_lag(s.c->s, cluster_node(s.c, k), n, rtt_ns / 2);
    }
}

static void save(struct actor *a)
{
    const uint64_t zero = 0;
    struct tc_file *f;
    char name[16];

    snprintf(name, sizeof name, "f%u", (unsigned)s.n++);
    ck_assert(actor_ready(a) && a_make(a, tc_client_root(a->cl->tc), name, S_IFREG | 0644, true) == 0);
    s.ino = a->ino;
    ck_assert(a_open(a, s.ino, TC_OPEN_WRITE, &f) == 0 && a_write(a, f, &zero, sizeof zero, 0, false) == 0 && a_fsync(a, f) == 0);
    a_release(a, f, a->cl->kills);
}

static void saves_within(uint64_t ms)
{
    ck_assert(scene_wait(&s, &actor_new(&s.c->clients[0], save, NULL)->done, ms));
}

static void start(enum geography layout, uint64_t rtt_ms)
{
    const uint64_t rtt_ns = rtt_ms * NS_PER_MS;
    struct sim_node *n;

    s = (struct scene){.ttl_ms = FSM_SESSION_TTL_MS, .behind = true};
    ck_assert(scene_start(&s, CLIENTS, NULL));
    n = sim_node_new(s.c->s, "observer");
    observer.env = sim_node_boot(n);
    move_away(n, rtt_ns);
    for (unsigned k = 0; k < (layout == ONE_CLIENT_DISTANT ? 1 : CLIENTS); k++)
        move_away(s.c->clients[k].node, rtt_ns);
    for (unsigned k = 0; layout == SITES && cluster_node(s.c, k); k++)
        move_away(cluster_node(s.c, k), rtt_ns);
    saves_within(2000);
}

/* Increments the counter in the scene's file under its lock, and counts its own increments in a->arg. */
static void increment(struct actor *a)
{
    const struct file_lock take = {.owner = 1, .end = LOCK_END, .type = LOCK_EXCLUSIVE};
    const struct file_lock give = {.owner = 1, .end = LOCK_END, .type = LOCK_UNLOCK};
    struct tc_file *f;

    ck_assert(actor_ready(a) && a_open(a, s.ino, TC_OPEN_READ | TC_OPEN_WRITE, &f) == 0);
    for (unsigned *count = a->arg; !s.c->failed; ++*count) {
        ck_assert(a_lock(a, f, &take, 60 * NS_PER_S) == 0 && a_read(a, f, 0, sizeof s.done) == 0);
        ck_assert_mem_eq(a->data, &s.done, sizeof s.done);
        actor_sleep(a, 20 * NS_PER_MS);
        s.done++;
        ck_assert(a_write(a, f, &s.done, sizeof s.done, 0, false) == 0 && a_lock(a, f, &give, 0) == 0);
    }
}

static void every_client_gets_the_lock(unsigned times)
{
    unsigned counts[CLIENTS] = {0};

    for (unsigned k = 0; k < CLIENTS; k++)
        actor_new(&s.c->clients[k], increment, &counts[k]);
    stays_healthy(current_term(), 20);
    for (unsigned k = 0; k < CLIENTS; k++)
        ck_assert_uint_ge(counts[k], times);
}

static void servers_fail_and_return(void)
{
    struct member *leader = cluster_leader(s.c);
    uint64_t term;

    ck_assert(leader);
    member_kill(leader);
    saves_within(3000);
    term = current_term();
    member_boot(leader);
    store_kill(&s.c->stores[0]);
    saves_within(2000);
    scene_run(&s, 3000);
    store_boot(&s.c->stores[0]);
    scene_run(&s, 5000);
    stays_healthy(term, 3);
}

START_TEST(cluster_spans_sites)
{
    start(SITES, 100);
    servers_fail_and_return();
    every_client_gets_the_lock(4);
}
END_TEST

START_TEST(clients_behind_a_vpn)
{
    start(ALL_CLIENTS_DISTANT, 100);
    servers_fail_and_return();
    every_client_gets_the_lock(4);
}
END_TEST

/* Its round trip is longer than its first turn at the lock (PROTOCOL 9.2). */
START_TEST(near_clients_do_not_starve_a_distant_one)
{
    start(ONE_CLIENT_DISTANT, 200);
    every_client_gets_the_lock(10);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {cluster_spans_sites, clients_behind_a_vpn, near_clients_do_not_starve_a_distant_one};

    return cases_run("sites", tests, ARRAY_SIZE(tests));
}
