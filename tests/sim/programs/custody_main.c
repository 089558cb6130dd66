/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sim-custody: shows that Tercet never destroys data on an assumption. Each seed takes a small cluster through these phases, while the
 * oracle (oracle.h) judges every event:
 *
 *   prepare ──► load ──► faults ──► settle ──► verify
 *
 * Each seed runs in a child process, which leaves its verdict and its counts in shared memory.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "sim/checks/stripe_oracle.h"
#include "sim/command_line.h"
#include "sim/faults/kv_faults.h"
#include "sim/nemesis.h"
#include "sim/programs/custody.h"

#define HOUR_S 3600U
#define FIRST_HOUR_S 2800U /* A simulated wall clock shows the first full hour at this true time. */
#define STEP_MS 250U
#define SETTLE_MS 150000U /* for placement and for repairs, each */
#define ACCEPT_MS 100000U /* The operator intervenes only if the cluster has not settled by then. */
#define DELETION_MS 40000U
#define RESCRUB_MS 20000U
#define PROMPT_NS (10 * NS_PER_S) /* for any call, once the cluster has settled */

static const char *const fault_names[CUSTODY_FAULTS] = {"rot", "rows", "index", "read-errors", "full", "clock", "reboot", "replicas",
                                                        "move"};
#define TEXT_OF(name, text) text,
static const char *const tally_names[TALLIES] = {CUSTODY_COUNTS(TEXT_OF)};

struct arguments {
    uint64_t seed, runs, seconds;
    bool has_faults; /* Otherwise each seed chooses. */
    uint32_t fault_bits, without_bits;
    bool keep_going, verbose, coverage, require_coverage, exhaustive, classes;
};

struct totals {
    enum oracle_verdict verdict; /* of the last seed */
    uint64_t verdicts[VERDICTS], counts[COUNTS], tally[TALLIES];
};

static void wait_ms(struct custody *k, uint64_t ms)
{
    cluster_run_until(k->c, sim_now(k->c->s) + ms * NS_PER_MS);
}

/* Waits for the actor to end. No call may take longer than PROMPT_NS from now on. */
static void join(struct custody *k, const struct actor *a)
{
    uint64_t start = sim_now(k->c->s);

    while (!a->done && !k->c->failed) {
        wait_ms(k, 20);
        if (a->calling && sim_now(k->c->s) > MAX(a->since, start) + PROMPT_NS)
            oracle_fail(k->o, strcmp(a->doing, "read") == 0 ? VERDICT_READ_HANGS : VERDICT_CALL_HANGS,
                        "the %s of actor %u has waited since %.3f", a->doing, a->index, (double)a->since / 1e9);
    }
}

/* ---- the phases ---- */

/* Switches everything off until true time @until, which lets an hour pass at no cost. */
static void switch_off(struct custody *k, uint64_t until)
{
    struct cluster *c = k->c;

    for (unsigned i = 0; i < c->opt.n_client; i++)
        client_kill(&c->clients[i]);
    for (unsigned i = 0; i < c->opt.n_store; i++)
        store_kill(&c->stores[i]);
    for (unsigned i = 0; i < c->n_members; i++)
        member_kill(&c->members[i]);
    cluster_run_until(c, until);
    for (unsigned i = 0; i < c->n_members; i++)
        member_boot(&c->members[i]);
    for (unsigned i = 0; i < c->opt.n_store; i++)
        store_boot(&c->stores[i]);
    for (unsigned i = 0; i < c->opt.n_client; i++)
        client_boot(&c->clients[i]);
}

static bool clients_ready(struct cluster *c)
{
    return c->clients[0].ready && c->clients[1].ready;
}

static void add_class(struct custody *k)
{
    struct class_req add = class_command(CLASS_ADD, "archive", k->code);
    struct cluster *c = k->c;

    add.after_s = sim_below(&k->rng, 8); /* Some data is then sealed in the middle of the faults. */
    stripe_oracle_start(c, PROMPT_NS);
    c->stripes->budgeted = true;
    if (!cluster_run(c, sim_now(c->s) + PROMPT_NS, cluster_placed) || cluster_class(c, &add) < 0 ||
        cluster_class(c, &(struct class_req){.op = CLASS_SET, .name = add.name, .ino = INO_ROOT}) < 0)
        cluster_fail(c, "the class is refused");
}

/* The clocks are set so that a full hour, and with it a scheduled snapshot, comes soon. In a third of the runs it is the second one. */
static void prepare(struct custody *k)
{
    struct cluster *c = k->c;
    bool second_hour = sim_below(&k->rng, 3) == 0;
    uint64_t hour_at = second_hour ? 3 : 4 + sim_below(&k->rng, 8);
    struct sim_node *n;
    struct actor *a;

    k->options.wall_offset = (int64_t)((FIRST_HOUR_S - hour_at) * NS_PER_S);
    k->options.hourly = 1 + (uint32_t)sim_below(&k->rng, 3);
    for (unsigned i = 0; (n = cluster_node(c, i)); i++)
        sim_node_set_wall(n, k->options.wall_offset);
    if (!cluster_start(c))
        return;
    a = actor_new(&c->clients[0], custody_prepare, k);
    while (!a->done && !c->failed && sim_now(c->s) < PROMPT_NS)
        wait_ms(k, 20);
    if (!a->done)
        cluster_fail(c, "the directory cannot be prepared");
    if (k->code.k)
        add_class(k);
    k->o = oracle_new(c, &k->options);
    if (!second_hour || c->failed)
        return;
    cluster_run_until(c, (hour_at + 2) * NS_PER_S);
    switch_off(k, (hour_at + HOUR_S - 3 - sim_below(&k->rng, 6)) * NS_PER_S);
    if (!cluster_run(c, sim_now(c->s) + PROMPT_NS, clients_ready))
        cluster_fail(c, "the clients get no sessions after the outage");
}

/* In two thirds of the runs with full disks, the users write nothing more, so no shortage can be blamed on them. */
static struct actor *load(struct custody *k)
{
    struct actor *writer;

    custody_faults_start(k);
    k->paused = true;
    writer = actor_new(&k->c->clients[0], custody_write, k);
    for (unsigned ms = 0; !k->loaded && !k->c->failed; ms += STEP_MS) {
        wait_ms(k, STEP_MS);
        if (ms > SETTLE_MS)
            oracle_fail(k->o, VERDICT_CALL_HANGS, "the first files cannot be written");
    }
    for (unsigned i = 0; i < k->c->opt.n_store && !k->c->failed; i++)
        storage_server_checkpoint(k->c->stores[i].server);
    if (custody_has(k, FULL))
        wait_ms(k, 5500);
    if (custody_has(k, FULL) && !k->c->failed) {
        k->no_data = sim_below(&k->rng, 3);
        k->bulk = !k->no_data && k->c->opt.seed % 2;
        custody_squeeze(k);
    }
    k->paused = false;
    return writer;
}

/* Names a placement group that is still moving, and what a fault has destroyed in it. */
static void fail_stuck(struct custody *k)
{
    const struct oracle *o = k->o;
    const char *cause = "nothing";
    uint32_t pg = 0;

    while (pg < k->c->opt.pg_count && !o->pgs[pg].map.n_next)
        pg++;
    for (uint32_t id = 1; id <= o->n_versions; id++) {
        const struct oracle_version *v = o->versions[id];

        if (v->chunk->pg == pg && (oracle_holes_doubtful(v->chunk) || (v->holds && oracle_fate(o, v) != FATE_READABLE)))
            cause = oracle_describe(o, v);
    }
    if (pg < k->c->opt.pg_count)
        oracle_fail(k->o, VERDICT_CHANGE_STUCK, "pg %u is still moving; faults have destroyed the data or the row of %s", pg, cause);
    else
        oracle_fail(k->o, VERDICT_CHANGE_STUCK, "nothing moves, but the operator wants %u replicas and has drained node %u (0: none)",
                    k->c->opt.n, k->draining);
}

static void await_placement(struct custody *k)
{
    for (unsigned ms = 0; !k->c->failed && !custody_placed(k); ms += STEP_MS) {
        wait_ms(k, STEP_MS);
        if (ms == ACCEPT_MS)
            custody_accept(k);
        if (ms > SETTLE_MS)
            fail_stuck(k);
    }
}

/* Only a scrub finds silent corruption, so the operator starts one on every node, and repeats it while replicas are missing. */
static void await_replication(struct custody *k)
{
    const struct oracle_version *v;

    for (unsigned ms = 0; !k->c->failed && ((v = oracle_underreplicated(k->o)) || ms == 0); ms += STEP_MS) {
        for (unsigned i = 0; i < k->c->opt.n_store && ms % RESCRUB_MS == 0; i++) {
            custody_scrub(k, i, SCRUB_START);
            custody_scrub(k, i, SCRUB_COMPARE);
        }
        if (ms == ACCEPT_MS)
            custody_accept(k);
        if (ms > SETTLE_MS)
            oracle_fail(k->o, VERDICT_NOT_REPLICATED, "%s", oracle_describe(k->o, v));
        wait_ms(k, STEP_MS);
    }
}

/* Nodes delete their former replicas after a delay. Keeping them is never wrong, but deleting them may be, so the run waits for that. */
static void await_deletions(struct custody *k)
{
    for (unsigned ms = 0; !k->c->failed && ms < DELETION_MS && oracle_has_former_replicas(k->o); ms += STEP_MS)
        wait_ms(k, STEP_MS);
    k->tally[TALLY_LINGERING] += !k->c->failed && oracle_has_former_replicas(k->o);
}

static void story(struct custody *k, uint64_t seconds)
{
    struct actor *writer, *reader;

    prepare(k);
    if (k->c->failed)
        return;
    writer = load(k);
    if (k->c->failed)
        return;
    reader = actor_new(&k->c->clients[1], custody_read, k);
    k->striking = true;
    wait_ms(k, seconds * 1000);
    if (k->c->failed)
        return;
    k->finished = true;
    custody_faults_stop(k);
    await_placement(k);
    if (sim_below(&k->rng, 3) == 0) /* Otherwise the scrub repairs what a deletion should have had to find. */
        await_deletions(k);
    await_replication(k);
    join(k, reader);
    join(k, writer);
    if (!k->c->failed)
        join(k, actor_new(&k->c->clients[1], custody_verify, k));
    await_placement(k);
    await_replication(k);
}

/* ---- seeds ---- */

/* A quarter of the seeds have every class of fault. The others have about half of them, so that rare paths are not always cut short. */
static uint32_t draw_faults(struct sim_rng *rng)
{
    uint32_t all = (1U << CUSTODY_FAULTS) - 1, some = (uint32_t)sim_below(rng, all + 1);

    return sim_below(rng, 4) ? some : all;
}

static void report(const struct custody *k, const struct replication *first, struct totals *totals)
{
    const struct cluster *c = k->c;
    const char *separator = "";

    totals->verdict = !c->failed ? VERDICT_NONE : k->o && k->o->verdict ? k->o->verdict : VERDICT_OTHER;
    for (unsigned i = 0; i < COUNTS && k->o; i++)
        totals->counts[i] += k->o->counts[i];
    for (unsigned i = 0; i < TALLIES; i++)
        totals->tally[i] += k->tally[i];
    printf("seed=%" PRIu64 " %s nodes=%u replicas=%u..%u faults=", c->opt.seed, c->failed ? "FAILED" : "ok", c->opt.n_store, first->n,
           c->opt.n);
    for (enum custody_fault fault = 0; fault < CUSTODY_FAULTS; fault++) {
        if (!custody_has(k, fault))
            continue;
        printf("%s%s", separator, fault_names[fault]);
        separator = ",";
    }
    printf(" time=%.3f events=%" PRIu64 " trace=%016" PRIx64 " %s\n", (double)sim_now(c->s) / 1e9, sim_events(c->s), sim_trace(c->s),
           c->why);
    (void)fflush(stdout);
}

static void run(const struct arguments *args, uint64_t seed, struct totals *totals)
{
    struct custody *k = tc_calloc(1, sizeof *k);
    struct cluster_options opt = {.seed = seed, .n_client = 2, .pg_count = 8, .ttl_ms = 10000, .backup_ms = UINT64_C(1000) * HOUR_S,
                                  .faults = FAULT_FULL, .behind = true, .verbose = args->verbose};
    struct replication first;
    unsigned nodes;

    k->rng = sim_stream(seed, 0xc057, 0);
    k->faults = draw_faults(&k->rng);
    k->faults = (args->has_faults ? args->fault_bits : k->faults) & ~args->without_bits;
    k->options.exhaustive = args->exhaustive;
    nodes = 3 + (unsigned)sim_below(&k->rng, 3);
    if (args->classes) { /* One node can always be drained. */
        k->code.m = 1 + (uint32_t)sim_below(&k->rng, MIN(nodes - 2, 2U));
        k->code.k = 1 + (uint32_t)sim_below(&k->rng, nodes - 1 - k->code.m);
        opt.tiny_stripes = true;
    }
    first = custody_draw_factor(k, nodes);
    opt.n = first.n;
    opt.w = first.w;
    opt.r = first.r;
    opt.n_meta = sim_below(&k->rng, 3) ? 1 : 3;
    opt.trash = sim_below(&k->rng, 3) ? 86400 : 12 + (unsigned)sim_below(&k->rng, 20);
    k->c = cluster_new(&opt);
    k->c->index_opened = kv_faults_install;
    while (k->c->opt.n_store < nodes)
        (void)custody_add_node(k);
    story(k, args->seconds);
    report(k, &first, totals);
}

static bool run_in_child(const struct arguments *args, uint64_t seed, struct totals *totals)
{
    int status = 0;
    pid_t pid;

    totals->verdict = VERDICT_CRASH;
    (void)fflush(stdout);
    pid = fork();
    ASSERT(pid >= 0);
    if (pid == 0) {
        run(args, seed, totals);
        _exit(0);
    }
    ASSERT(waitpid(pid, &status, 0) == pid);
    if (status != 0) {
        totals->verdict = VERDICT_CRASH;
        printf("seed=%" PRIu64 " FAILED crash: wait status %d\n", seed, status);
    }
    totals->verdicts[totals->verdict]++;
    return totals->verdict == VERDICT_NONE;
}

/* ---- the command line ---- */

static void parse_arguments(int argc, char **argv, struct arguments *out)
{
    struct sim_name names[CUSTODY_FAULTS + 3] = {{"all", (1U << CUSTODY_FAULTS) - 1}, {"none", 0}};
    struct sim_option options[] = {{"seed", .u64 = &out->seed, .max = SIM_SEED_MAX},
                                   {"runs", .u64 = &out->runs, .min = 1, .max = SIM_SEED_MAX},
                                   {"time", .u64 = &out->seconds, .min = 1, .max = SIM_SECONDS_MAX},
                                   {"faults", .bits = &out->fault_bits, .names = names},
                                   {"without", .bits = &out->without_bits, .names = names},
                                   {"keep-going", .flag = &out->keep_going},
                                   {"coverage", .flag = &out->coverage},
                                   {"require-coverage", .flag = &out->require_coverage},
                                   {"exhaustive", .flag = &out->exhaustive},
                                   {"classes", .flag = &out->classes},
                                   {"verbose", .flag = &out->verbose},
                                   {0}};

    for (unsigned i = 0; i < CUSTODY_FAULTS; i++)
        names[2 + i] = (struct sim_name){fault_names[i], 1U << i};
    command_line_parse(argc, argv, options,
                       "Simulate --runs seeds under the oracle, starting at --seed. --time is in simulated seconds.\n");
    out->has_faults = command_line_has(options, "faults");
    if (out->has_faults && command_line_has(options, "without") && !(out->fault_bits & out->without_bits))
        command_line_refuse("--without has no effect, because it names none of --faults");
}

static void print_totals(const struct totals *totals, bool coverage)
{
    for (unsigned i = 0; i < COUNTS && coverage; i++)
        printf("coverage: %8" PRIu64 " %s\n", totals->counts[i], oracle_count_names[i]);
    for (unsigned i = 0; i < TALLIES && coverage; i++)
        printf("coverage: %8" PRIu64 " %s\n", totals->tally[i], tally_names[i]);
    for (unsigned i = 0; i < VERDICTS; i++) {
        if (totals->verdicts[i])
            printf("verdict:  %8" PRIu64 " %s\n", totals->verdicts[i], oracle_verdict_names[i]);
    }
}

/* A few events take hundreds of seeds to reach, and are not required. */
static bool is_covered(const struct totals *totals)
{
    const char *missing = NULL;

    for (unsigned i = 0; i < COUNTS; i++) {
        bool rare = i == COUNT_EXCUSED_LATE || i == COUNT_EXCUSED_UNREADABLE || i == COUNT_QUARANTINED || i == COUNT_SNAPSHOT_EVICTED;

        if (!totals->counts[i] && !rare)
            missing = oracle_count_names[i];
    }
    for (unsigned i = 0; i < TALLIES; i++) {
        if (!totals->tally[i] && i != TALLY_ACCEPTED)
            missing = tally_names[i];
    }
    if (missing)
        printf("FAILED: no seed has reached this: %s\n", missing);
    return !missing;
}

int main(int argc, char **argv)
{
    struct totals *totals = mmap(NULL, sizeof *totals, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    struct arguments args = {.seed = 1, .runs = 1, .seconds = 12};
    bool failed = false;

    ASSERT(totals != MAP_FAILED);
    parse_arguments(argc, argv, &args);
    for (uint64_t seed = args.seed; seed < args.seed + args.runs && (args.keep_going || !failed); seed++) {
        if (run_in_child(&args, seed, totals))
            continue;
        failed = true;
        command_line_print_replay(argv, seed);
    }
    print_totals(totals, args.coverage);
    return failed || (args.require_coverage && !is_covered(totals));
}
