/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sim-verdict: checks the promise of `tercet status` and `tercet ok-to-stop` under the nemesis.
 *
 * At regular intervals the world is forked. In the copy, the faults of that moment become permanent, and once failure detection has had
 * its time, an observer runs the real status code against the servers. For every machine that the verdict allows to fail, the world is
 * forked again and that machine is killed. A new client must then read an old file and write a new one in every placement group. In some
 * copies, single links between followers are cut as well.
 *
 * Simulated daemons each have a host of their own. Here they share machines: the observer renames the hosts in the leader's reply.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "admin/report.h"
#include "common/wire/map.h"
#include "sim/nemesis.h"
#include "sim/observer.h"
#include "sim/programs/seed_runner.h"
#include "sim/workload.h"

#define SAMPLE_NS (700 * NS_PER_MS)
#define DETECTION_NS (3500 * NS_PER_MS) /* the longest that status takes to notice a fault: a follower's stalled disk */
#define PROBE_NS (90 * NS_PER_S)
#define PG_COUNT 8
#define PROBE_CHUNKS 256 /* among which every placement group occurs */

enum outcome { WRONG = 1, HEALTHY = 10, PARTLY_STOPPABLE, NOT_STOPPABLE };

struct world {
    struct nemesis *nemesis;
    unsigned machines;
    bool probed;
};

static struct world world;

/* ---- the probe ---- */

/* Writes or checks one block in each placement group. */
static bool visit_groups(struct actor *a, const char *name, bool write)
{
    const struct map map = {.pg_count = PG_COUNT};
    uint64_t root = tc_client_root(a->cl->tc), ino;
    uint32_t visited = 0;
    struct tc_file *f;

    if (write ? a_make(a, root, name, S_IFREG | 0644, true) : a_lookup(a, root, name))
        return false;
    ino = a->ino;
    if (a_open(a, ino, write ? TC_OPEN_WRITE : TC_OPEN_READ, &f))
        return false;
    for (uint32_t chunk = 0; chunk < PROBE_CHUNKS; chunk++) {
        uint32_t bit = 1u << map_pg_of(&map, ino, chunk);
        uint64_t off = (uint64_t)chunk * CHUNK_SIZE;

        if (visited & bit)
            continue;
        visited |= bit;
        if (write ? a_write(a, f, &off, sizeof off, off, false) != 0
                  : a_read(a, f, off, sizeof off) != 0 || a->len != sizeof off || memcmp(a->data, &off, sizeof off) != 0)
            return false;
    }
    if (write && a_fsync(a, f))
        return false;
    a_release(a, f, a->cl->kills);
    return visited == (1u << PG_COUNT) - 1;
}

static void prepare(struct actor *a)
{
    world.probed = actor_ready(a) && visit_groups(a, "old", true);
}

static void probe(struct actor *a)
{
    world.probed = actor_ready(a) && visit_groups(a, "old", false) && visit_groups(a, "new", true);
}

static bool probed(struct cluster *c TC_UNUSED)
{
    return world.probed;
}

/* Runs @fn on a new client that no fault touches. */
static bool on_new_client(struct cluster *c, const char *host, actor_fn *fn)
{
    struct client *cl = &c->clients[c->opt.n_client];

    *cl = (struct client){.c = c, .index = c->opt.n_client, .node = sim_node_new(c->s, host)};
    client_boot(cl);
    world.probed = false;
    actor_new(cl, fn, NULL);
    return cluster_run(c, sim_now(c->s) + PROBE_NS, probed);
}

static int exit_status(pid_t pid)
{
    int status = 0;

    return pid > 0 && waitpid(pid, &status, 0) == pid && WIFEXITED(status) ? WEXITSTATUS(status) : WRONG;
}

static bool survives_loss_of(struct cluster *c, unsigned machine)
{
    pid_t pid = fork();

    if (pid != 0)
        return exit_status(pid) == 0;
    for (unsigned i = machine; i < c->n_members; i += world.machines) {
        if (c->members[i].server)
            member_kill(&c->members[i]);
    }
    for (unsigned i = machine; i < c->opt.n_store; i += world.machines) {
        if (c->stores[i].server)
            store_kill(&c->stores[i]);
    }
    if (on_new_client(c, "probe", probe))
        _exit(0);
    cluster_dump_log();
    _exit(WRONG);
}

/* ---- the observer ---- */

/* tcp://m2:7101 and tcp://s2:7201 are both on machine1. */
static void rename_hosts(json_t *daemons)
{
    json_t *d;
    size_t i;

    json_array_foreach(daemons, i, d)
    {
        unsigned long number = strtoul(json_text(d, "endpoint", "tcp://x0") + strlen("tcp://m"), NULL, 10);

        json_object_set_new(d, "endpoint", json_sprintf("tcp://machine%lu:%zu", (number - 1) % world.machines, 1 + i));
    }
}

static bool ok_to_stop(const struct report *r, unsigned machine, uint64_t since)
{
    char name[32];
    const char *target = name;

    snprintf(name, sizeof name, "machine%u", machine);
    return tolerance_ok_to_stop(&r->s, &(struct status_texts){&target, 1}, since).ok;
}

/* The partitions of the nemesis separate whole groups, so they always affect the leader's links too. */
static void cut_between_followers(struct cluster *c)
{
    struct sim_rng rng = sim_stream(c->opt.seed, sim_now(c->s), 0);
    struct member *leader = cluster_leader(c);

    for (uint64_t left = 1 + sim_below(&rng, c->opt.n_meta > 3 ? 5 : 1); left;) {
        struct member *a = &c->members[sim_below(&rng, c->opt.n_meta)], *b = &c->members[sim_below(&rng, c->opt.n_meta)];

        if (a == b || a == leader || b == leader)
            continue;
        sim_net_cut(c->s, a->node, b->node, true);
        if (sim_below(&rng, 2))
            sim_net_cut(c->s, b->node, a->node, true);
        left--;
    }
}

/* Runs in a copy of the world, which ends with it. */
static enum outcome sample(struct cluster *c, bool cut_links)
{
    struct env *env = sim_node_boot(sim_node_new(c->s, "observer"));
    struct report r = {0};
    uint64_t since = env_now(env);
    enum outcome outcome = NOT_STOPPABLE;
    bool healthy;

    nemesis_freeze(world.nemesis);
    if (cut_links)
        cut_between_followers(c);
    c->stopping = true;
    cluster_run_until(c, sim_now(c->s) + DETECTION_NS);
    c->stopping = false;
    for (unsigned i = 0; i < c->n_members; i++) {
        if (c->members[i].in)
            tool_members_add(&r.m, c->members[i].id, c->members[i].endpoint);
    }
    if (!observer_ask(c, env, &r, PROBE_NS))
        return WRONG;
    if (r.s.leader >= 0) {
        rename_hosts(json_object_get(tool_leader(&r.s)->json, "members"));
        rename_hosts(json_object_get(tool_leader(&r.s)->json, "stores"));
        meta_status_copy(&r.s.servers[r.s.leader], tool_leader(&r.s));
    }
    report_conclude(&r);
    healthy = strcmp(report_verdict(&r), "HEALTHY") == 0;
    for (unsigned i = 0; i < world.machines; i++) {
        if (!healthy && !ok_to_stop(&r, i, since))
            continue;
        outcome = healthy ? HEALTHY : PARTLY_STOPPABLE;
        if (survives_loss_of(c, i))
            continue;
        printf("%s, but the filesystem is unavailable without machine%u\n%s\n", healthy ? "status says HEALTHY" : "ok-to-stop agrees", i,
               json_dumps(report_json(&r), JSON_COMPACT));
        fflush(stdout);
        return WRONG;
    }
    return outcome;
}

/* ---- a run ---- */

static struct cluster_options options_of(uint64_t seed, bool verbose)
{
    static const struct {
        unsigned metas, stores, machines;
        bool zones;
    } layouts[] = {{3, 3, 3, true}, {3, 6, 3, true}, {3, 4, 4, true}, {5, 5, 5, true}, {3, 5, 3, false}};
    static const uint32_t faults[] = {
        FAULT_PARTITION | FAULT_TRANSFER,
        FAULT_MEMBERS | FAULT_KILL_META,
        FAULT_KILL_STORE | FAULT_MOVE | FAULT_NODES | FAULT_NET,
        FAULT_PAUSE | FAULT_PARTITION | FAULT_KILL_META | FAULT_KILL_STORE | FAULT_DISK | FAULT_SLOW | FAULT_RESET,
    };
    size_t at = seed % ARRAY_SIZE(layouts);

    world.machines = layouts[at].machines;
    return (struct cluster_options){.seed = seed, .n_meta = layouts[at].metas, .n_store = layouts[at].stores, .n_client = 1, .n_actor = 1,
                                    .zones = layouts[at].zones ? world.machines : 0, .n = 3, .w = 2, .r = 2, .pg_count = PG_COUNT,
                                    .ttl_ms = 3000, .settle_ns = PROBE_NS, .faults = faults[seed % ARRAY_SIZE(faults)],
                                    .work = WORK_SHARED, .strike = 3, .change = 16, .move = 16, .verbose = verbose};
}

static bool run(uint64_t seed, uint64_t seconds, bool verbose)
{
    struct cluster_options opt = options_of(seed, verbose);
    struct cluster *c = cluster_new(&opt);
    struct workload *w = workload_new(c);
    unsigned counts[NOT_STOPPABLE + 1] = {0};
    uint64_t end;
    bool ok;

    world.nemesis = nemesis_new(c);
    if (cluster_start(c) && workload_setup(w)) {
        actor_new(&c->clients[0], prepare, NULL);
        if (!cluster_run(c, sim_now(c->s) + PROBE_NS, probed))
            cluster_fail(c, "the file for the probe cannot be written");
    }
    end = sim_now(c->s) + seconds * NS_PER_S;
    for (unsigned n = 0; !c->failed && !counts[WRONG] && sim_now(c->s) < end; n++) {
        bool first = n == 0;
        pid_t pid = fork();
        int outcome;

        if (pid == 0)
            _exit((int)sample(c, n % 3 == 1));
        outcome = exit_status(pid);
        counts[outcome >= HEALTHY && outcome <= NOT_STOPPABLE ? outcome : WRONG]++;
        if (first && opt.zones && outcome != HEALTHY)
            cluster_fail(c, "the cluster is not HEALTHY before the first fault");
        if (first) {
            workload_start(w);
            nemesis_start(world.nemesis, UINT64_MAX);
        }
        cluster_run_until(c, sim_now(c->s) + SAMPLE_NS);
    }
    ok = !c->failed && !counts[WRONG];
    printf("seed=%" PRIu64 " %s healthy=%u partly_stoppable=%u not_stoppable=%u trace=%016" PRIx64 " %s\n", seed, ok ? "ok" : "FAILED",
           counts[HEALTHY], counts[PARTLY_STOPPABLE], counts[NOT_STOPPABLE], sim_trace(c->s), c->why);
    fflush(stdout);
    return ok;
}

int main(int argc, char **argv)
{
    return seed_runner_main(argc, argv, run);
}
