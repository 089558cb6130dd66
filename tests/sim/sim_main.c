/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sim: a cluster in one process from one seed, under faults, checked.
 *
 * Each run is a process of its own, so that an assertion that fails ends that run alone. A failing run prints the
 * command that replays it exactly.
 */
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "common/base/test_rules.h"
#include "common/wire/map.h"
#include "meta/fsm/fsm.h"
#include "meta/quota/quota.h"
#include "sim/checks.h"
#include "sim/checks/check_backups.h"
#include "sim/checks/check_client.h"
#include "sim/checks/check_digests.h"
#include "sim/checks/check_sessions.h"
#include "sim/checks/protection.h"
#include "sim/checks/stripe_oracle.h"
#include "sim/command_line.h"
#include "sim/coverage.h"
#include "sim/keyring.h"
#include "sim/nemesis.h"
#include "sim/observer.h"
#include "sim/sim_options.h"
#include "sim/workload.h"
#include "sim/workloads/replica_work.h"
#include "sim/workloads/restore_work.h"
#include "sim/workloads/stripe_work.h"
#include "sim/workloads/workload_outages.h"
#include "sim/workloads/workload_quota.h"

/* With only these faults, a deletion follows its confirmations within a fraction of a second. */
#define PROMPT_FAULTS (FAULT_CLASSES | FAULT_ROT | FAULT_KILL_CLIENT | FAULT_CLOCK | FAULT_CUT)

static struct cluster_options opt;

/* Members agree: the same hash at the same index, and all of them get there (PROTOCOL 10.12, 10.15). */
static bool members_agree(struct cluster *c)
{
    uint64_t index = 0;

    for (unsigned i = 0; i < c->n_members; i++) {
        struct meta_server *s = c->members[i].server;

        if (!c->members[i].in)
            continue;
        if (!s || !meta_server_fsm(s))
            return false;
        if (index == 0)
            index = meta_server_applied(s);
        else if (meta_server_applied(s) != index)
            return false;
    }
    return true;
}

static void check_members(struct cluster *c)
{
    struct member *first = NULL;
    uint64_t hash = 0;

    if (!cluster_run(c, sim_now(c->s) + 60 * NS_PER_S, members_agree)) {
        for (unsigned i = 0; i < c->n_members; i++)
            cluster_log(c, "member %u applied %" PRIu64, c->members[i].id,
                        c->members[i].server ? meta_server_applied(c->members[i].server) : 0);
        cluster_fail(c, "the members never come to the same index");
        return;
    }
    for (unsigned i = 0; i < c->n_members; i++) {
        struct member *m = &c->members[i];

        if (!m->in)
            continue;
        if (!first)
            hash = fsm_state_hash(meta_server_fsm(m->server));
        else if (fsm_state_hash(meta_server_fsm(m->server)) != hash)
            cluster_fail(c, "members %u and %u differ at index %" PRIu64, first->id, m->id, meta_server_applied(m->server));
        first = first ? first : m;
    }
    if (first)
        check_standing(c, meta_server_fsm(first->server));
    if (first && !fsm_counting(meta_server_fsm(first->server)) && fsm_usage_mismatch(meta_server_fsm(first->server)))
        cluster_fail(c, "what is below directory %" PRIu64 " is not what it knows", fsm_usage_mismatch(meta_server_fsm(first->server)));
}

/* ---- a server is not there ------------------------------------------------------------------------ */

static unsigned members_in(struct cluster *c)
{
    unsigned n = 0;

    for (unsigned i = 0; i < c->n_members; i++)
        n += c->members[i].in;
    return n;
}

/* The @i-th of them, from 0, around. */
static struct member *member_in(struct cluster *c, unsigned i)
{
    struct member *m = c->members;

    for (i %= members_in(c); !m->in || i-- > 0;)
        m++;
    return m;
}

static bool can_spare_a_node(void)
{
    return opt.n_store && opt.n > MAX(opt.w, opt.r);
}

static void verify_without_store(struct cluster *c, struct workload *w, unsigned i)
{
    stripe_work_await_spare(&c->stores[i]);
    cluster_log(c, "verification without store %u", c->stores[i].id);
    c->stores[i].down = true;
    store_kill(&c->stores[i]);
    (void)workload_verify(w); /* what it found is in the cluster */
    if (!c->failed)
        store_boot(&c->stores[i]);
    c->stores[i].down = false;
}

static void verify_without_member(struct cluster *c, struct workload *w, struct member *m)
{
    cluster_log(c, "verification without member %u", m->id);
    m->down = true;
    member_kill(m);
    (void)workload_verify(w);
    if (!c->failed)
        member_boot(m);
    m->down = false;
}

/* Everything is read once more when it is sealed. In every other run, a node is down meanwhile, so that its fragments are decoded. */
static void verify_stripes(struct cluster *c, struct workload *w)
{
    struct store *s = &c->stores[opt.seed / 2 % opt.n_store];

    stripe_work_verify(c);
    if (c->failed || opt.restores)
        return;
    if (opt.seed % 2 && can_spare_a_node() && s->server && !opt.hardware[0].machine) {
        cluster_log(c, "verification of stubs without store %u", s->id);
        s->down = true;
        store_kill(s);
    }
    stripe_archive_verify(c);
    (void)workload_verify(w);
}

static bool is_ok_to_stop(struct cluster *c, const char *machine)
{
    struct sim_node *node = sim_node_new(c->s, "observer");
    struct stop_answer answer = {0};
    struct report r = {0};
    bool ok;

    keyring_server(c, node);
    for (unsigned i = 0; i < c->n_members; i++) {
        if (c->members[i].in)
            tool_members_add(&r.m, c->members[i].id, c->members[i].endpoint);
    }
    if (observer_ask(c, sim_node_boot(node), &r, opt.settle_ns))
        answer = tolerance_ok_to_stop(&r.s, &(struct status_texts){&machine, 1}, 0);
    ok = answer.ok;
    status_fini(&answer);
    tool_status_fini(&r.s);
    tool_members_fini(&r.m);
    sim_node_kill(node);
    return ok;
}

/* If `tercet ok-to-stop` agrees, everything must be readable without the machine of a random node. */
static void verify_without_machine(struct cluster *c, struct workload *w)
{
    const unsigned first = (unsigned)sim_below(sim_rng(c->s), opt.n_store);
    const uint32_t nodes = hardware_domain(c, first, UNIT_MACHINE);
    char machine[MACHINE_NAME_SIZE];

    tolerance_machine(c->stores[first].endpoint, machine);
    if (!is_ok_to_stop(c, machine))
        return;
    protection_check_loss(c, nodes, "ok-to-stop");
    cluster_log(c, "verification without machine %s", machine);
    for (unsigned i = 0; i < opt.n_store; i++) {
        c->stores[i].down = c->stores[i].down || (nodes >> i & 1);
        if (c->stores[i].down && c->stores[i].server)
            store_kill(&c->stores[i]);
    }
    if (opt.faults & FAULT_CLASSES)
        stripe_archive_verify(c);
    (void)workload_verify(w);
}

/*
 * If one node's journal and another's fragment are corrupt, the first is replaced only on an operator's word (PROTOCOL 23.8). Returns
 * whether status has asked for that, and the replicas are complete afterwards.
 */
static bool replace_as_advised(struct cluster *c)
{
    static const char advice[] = "holder groups are catching up, full or have corrupt data, and may need it. If the disk is lost, run "
                                 "`tercet node replace ";
    char *json = cluster_leader(c) ? meta_server_status_json(cluster_leader(c)->server) : NULL;
    const char *at = json && strstr(json, "\"node_lacks_fragments\"") ? strstr(json, advice) : NULL;
    const uint32_t node = at ? (uint32_t)strtoul(at + strlen(advice), NULL, 10) : 0;

    free(json);
    if (!node || c->failed)
        return false;
    cluster_log(c, "operator: node %u is replaced, as status advises", node);
    cluster_say(c, node, STORE_REPLACE);
    return cluster_run(c, sim_now(c->s) + opt.settle_ns, cluster_placed);
}

/* After faults that take copies away: all are there again. */
static bool await_redundancy(struct cluster *c)
{
    uint64_t until = sim_now(c->s) + opt.settle_ns;

    if (opt.faults & (FAULT_DAMAGE | FAULT_ROT)) /* the scrub comes around */
        cluster_run_until(c, sim_now(c->s) + 15 * NS_PER_S);
    if ((opt.faults & (FAULT_DAMAGE | FAULT_MEMBERS)) && !cluster_run(c, until, cluster_group_whole))
        cluster_fail(c, "the group is never whole again");
    if (opt.faults & (FAULT_NODES | FAULT_MOVE | FAULT_REPLICAS)) /* the last words about stores */
        cluster_run_until(c, sim_now(c->s) + 12 * NS_PER_S);
    if ((opt.faults & (FAULT_DAMAGE | FAULT_NODES | FAULT_MOVE | FAULT_MOUNTS | FAULT_REPLICAS | FAULT_CLASSES | FAULT_MACHINE)) &&
        opt.n_store && !cluster_run(c, until, cluster_placed) && !replace_as_advised(c))
        cluster_fail(c, "not all copies are there again");
    return !c->failed;
}

/* So any one server may go. */
static bool check_redundancy(struct cluster *c, struct workload *w)
{
    if (!(opt.faults & (FAULT_DAMAGE | FAULT_MEMBERS | FAULT_NODES | FAULT_MOUNTS | FAULT_REPLICAS)))
        return true;
    if (can_spare_a_node())
        verify_without_store(c, w, (unsigned)sim_below(sim_rng(c->s), opt.n_store));
    if (!c->failed && members_in(c) > 2 && cluster_run(c, sim_now(c->s) + opt.settle_ns, cluster_group_whole))
        verify_without_member(c, w, member_in(c, (unsigned)sim_below(sim_rng(c->s), MEMBERS_MAX)));
    return !c->failed;
}

/* ---- a disk is lost ------------------------------------------------------------------------------- */

/*
 * A store's or a member's disk is gone; it comes back empty and is filled; then another one stops, and all must
 * still be there.
 */
static void lose_store_disk(struct cluster *c, struct workload *w)
{
    unsigned i = (unsigned)sim_below(sim_rng(c->s), c->opt.n_store);

    if (opt.faults & (FAULT_ROT | FAULT_DAMAGE))
        i = (unsigned)(opt.seed % opt.n_store); /* no other copy is rotten */
    stripe_work_await_spare(&c->stores[i]);
    c->lost_store = cluster_store_of(c, c->stores[i].id);
    cluster_log(c, "store %u loses its disk", c->stores[i].id);
    c->stores[i].down = true;
    store_kill(&c->stores[i]);
    sim_disk_erase(sim_node_disk(c->stores[i].node));
    cluster_run_until(c, sim_now(c->s) + sim_below(sim_rng(c->s), 10) * NS_PER_S);
    store_boot(&c->stores[i]);
    c->stores[i].down = false;
    cluster_run_until(c, sim_now(c->s) + NS_PER_S);
    if (cluster_run(c, sim_now(c->s) + opt.settle_ns, cluster_placed))
        verify_without_store(c, w, (i + 1) % opt.n_store);
    else
        cluster_fail(c, "the empty store is not filled");
}

static void lose_member_disk(struct cluster *c, struct workload *w)
{
    unsigned i = (unsigned)sim_below(sim_rng(c->s), members_in(c));
    struct member *m = member_in(c, i);

    cluster_log(c, "member %u loses its disk", m->id);
    m->down = true;
    member_kill(m);
    sim_disk_erase(sim_node_disk(m->node));
    cluster_run_until(c, sim_now(c->s) + sim_below(sim_rng(c->s), 10) * NS_PER_S);
    member_boot(m);
    m->down = false;
    if (!cluster_run(c, sim_now(c->s) + opt.settle_ns, members_agree)) {
        cluster_fail(c, "the empty member does not catch up");
        return;
    }
    cluster_run_until(c, sim_now(c->s) + 5 * NS_PER_S); /* it is promoted meanwhile */
    verify_without_member(c, w, member_in(c, i + 1));
}

/* Setting a quota closes its credits (PROTOCOL 15.5), so they are granted and recalled throughout the run. */
static void run_below_quota(struct cluster *c, uint64_t end)
{
    const struct quota_req req = {.dir = INO_ROOT, .mask = QUOTA_BYTES, .bytes = UINT64_C(1) << 40};

    while (!c->failed && sim_now(c->s) < end) {
        cluster_say_quota(c, &req);
        cluster_run_until(c, MIN(end, sim_now(c->s) + NS_PER_S));
    }
}

/* Starts the cluster and the oracles. With --quota it also waits for the first quota, which takes one caching window (PROTOCOL 15.7). */
static bool start(struct cluster *c)
{
    if (!cluster_start(c))
        return false;
    if (opt.n_store) {
        stripe_oracle_start(c, (opt.faults & ~(uint32_t)PROMPT_FAULTS ? 20 : 1) * NS_PER_S);
        protection_start(c);
    }
    if (opt.quota)
        run_below_quota(c, sim_now(c->s) + 5 * NS_PER_S);
    return !c->failed;
}

/* Only messages to the clients are delayed, because the nemesis sets the lag of the other direction. */
static void move_clients(struct cluster *c, bool away)
{
    for (unsigned i = 0; i < opt.n_client; i++) {
        for (unsigned n = 0; cluster_node(c, n); n++)
            sim_net_lag(c->s, cluster_node(c, n), c->clients[i].node, away ? (1 + (opt.seed + i) % 5) * 20 * NS_PER_MS : 0);
    }
}

/* One run; true if everything held. */
static bool run_one(void)
{
    struct cluster *c = cluster_new(&opt);
    struct workload *w = workload_new(c);
    struct nemesis *n = nemesis_new(c);
    struct checks *k = checks_new(c);
    struct outages *outages = NULL;
    struct quota_work *quota = NULL;
    uint64_t end, inos[SHARED_FILES + TURN_FILES];
    bool ok;

    check_clients(c);
    for (unsigned i = 0; opt.workers && i < opt.n_client; i++)
        sim_node_give_workers(c->clients[i].node);
    if (opt.distant)
        move_clients(c, true);
    if (opt.restores) {
        if (start(c) && replica_work_setup(c) && stripe_work_start(c, n))
            restore_work_run(c, n);
        if (!c->failed)
            check_members(c);
    } else if (start(c) && (!opt.n_client || workload_setup(w)) && replica_work_setup(c) && stripe_work_start(c, n)) {
        quota = opt.work & WORK_QUOTA ? quota_work_setup(c) : NULL;
        workload_lead_in(w);
        end = sim_now(c->s) + opt.duration_ns;
        check_sessions(c, opt.faults ? end : 0);
        workload_start(w);
        outages = opt.work & WORK_OUTAGES ? outages_start(c) : NULL;
        if (quota)
            quota_work_start(c, quota);
        replica_work_start(c);
        nemesis_start(n, end);
        keyring_start(c);
        if (opt.backup_ms)
            backups_watch(c, end);
        if (opt.quota)
            run_below_quota(c, end);
        cluster_run_until(c, end);
        check_digests(c);
        c->stopping = true;
        if (!cluster_run(c, end + opt.settle_ns, workload_ended) && !c->failed)
            workload_say_who_waits(c, "after the faults");
        if (opt.distant && (opt.faults & FAULT_CLASSES)) /* The final checks would take minutes, with a walk after every scrub. */
            move_clients(c, false);
        if (outages && !c->failed)
            outages_check_events(c, outages);
        for (unsigned i = 0, files = workload_files(w, inos); i < files; i++)
            checks_add_file(k, inos[i], 2);
        if (check_sessions_settle(c) && await_redundancy(c) && keyring_verify(c) && workload_verify(w) &&
            (!opt.n_store || checks_replicas(k)) && check_redundancy(c, w) && (opt.faults & FAULT_ERASE)) {
            if (can_spare_a_node() && sim_below(sim_rng(c->s), 2))
                lose_store_disk(c, w);
            else if (members_in(c) > 2)
                lose_member_disk(c, w);
        }
        if (!c->failed && (!opt.backup_ms || backups_catch_up(c)))
            check_members(c);
    }
    replica_work_verify(c);
    if ((opt.faults & FAULT_CLASSES) && opt.n_store && !c->failed)
        verify_stripes(c, w);
    if (c->protection && !c->failed)
        protection_verify(c);
    if (opt.hardware[0].machine && !opt.restores && !c->failed)
        verify_without_machine(c, w);
    replica_work_stop(c); /* The last check writes to every file. */
    check_digests(c);
    if (!opt.restores && opt.n_store && !c->failed)
        check_access(c);
    ok = !c->failed;
    for (unsigned i = 0; !ok && i < opt.n_client; i++) {
        char *json = c->clients[i].tc ? tc_client_stats(c->clients[i].tc) : NULL;

        fprintf(stderr, "client %u %s\n", i, json ? json : "-");
        free(json);
    }
    if (!ok && cluster_leader(c)) {
        char *json = meta_server_status_json(cluster_leader(c)->server);

        fprintf(stderr, "%s\n", json);
        free(json);
    }
    if (opt.swarm)
        options_print_swarm(&opt, stdout);
    printf("seed=%" PRIu64 " %s ops=%" PRIu64 " errors=%" PRIu64 " events=%" PRIu64 " sim_s=%.1f trace=%016" PRIx64 "%s%s\n",
           opt.seed, ok ? "ok" : "FAILED", c->n_ops, c->n_errors, sim_events(c->s), (double)sim_now(c->s) / 1e9,
           sim_trace(c->s), ok ? "" : " why=", ok ? "" : c->why);
    fflush(stdout);
    if (!ok && !opt.verbose)
        cluster_dump_log();
    if (!ok)
        return false; /* its memory goes with the process */
    if (c->stripes) {
        stripe_oracle_stop(c);
        protection_stop(c);
    }
    nemesis_free(n);
    workload_free(w);
    free(outages);
    free(quota);
    cluster_free(c);
    checks_free(k);
    return ok;
}

static void on_abort(int sig)
{
    (void)sig;
    cluster_dump_log();
    fflush(stderr);
    signal(SIGABRT, SIG_DFL);
    abort();
}

/* The seed as it is in @base, in a process of its own. 0: it held, 1: it failed, 2: no process. */
static int run_seed(const struct run_options *o, uint64_t seed, char **argv)
{
    int status;
    pid_t pid;

    opt = o->base;
    opt.seed = seed;
    if (opt.swarm)
        options_swarm(o, &opt);
    opt.tiny_stripes = (opt.faults & FAULT_CLASSES) && seed % 5 != 0;
    opt.eager_merges = (opt.faults & FAULT_CLASSES) && seed % 7 > 1;
    if (opt.verbose && o->runs == 1 && !o->minutes) {
        signal(SIGABRT, on_abort);
        return run_one() ? 0 : 1;
    }
    fflush(NULL);
    pid = fork();
    if (pid == 0) {
        signal(SIGABRT, on_abort);
        exit(run_one() ? 0 : 1);
    }
    if (pid < 0 || waitpid(pid, &status, 0) < 0) {
        perror("sim: fork");
        return 2;
    }
    if (status == 0)
        return 0;
    if (WIFSIGNALED(status))
        printf("seed=%" PRIu64 " FAILED signal=%d\n", seed, WTERMSIG(status));
    if (!o->expect_failure)
        command_line_print_replay(argv, seed);
    return 1;
}

int main(int argc, char **argv)
{
    struct run_options o;
    uint64_t failed = 0, n = 0;
    time_t end;
    bool covered = true;

    if (!options_parse(argc, argv, &o))
        return 0;
    tc_test_rules_set(&o.base.rules_off[RULE_DATA]);
    if (o.coverage)
        coverage_init();
    end = time(NULL) + (time_t)(o.minutes * 60);
    for (; o.minutes ? time(NULL) < end : n < o.runs; n++) {
        int r = run_seed(&o, o.base.seed + n, argv);

        if (r == 2)
            return 2;
        coverage_run_ended();
        failed += (uint64_t)r;
        if (failed && !o.keep_going) {
            n++;
            break;
        }
    }
    if (o.coverage)
        covered = coverage_print() || !o.require_coverage || ((o.base.faults & FAULT_CLASSES) && coverage_of_stripes());
    printf("runs=%" PRIu64 " failed=%" PRIu64 " seeds=%" PRIu64 "..%" PRIu64 "\n", n, failed, o.base.seed,
           o.base.seed + n - 1);
    return (failed != 0) != o.expect_failure || !covered;
}
