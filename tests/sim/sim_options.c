/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/sim_options.h"

#include <inttypes.h>
#include <string.h>

#include "sim/command_line.h"
#include "sim/faults/hardware.h"
#include "sim/kernel.h"
#include "sim/nemesis.h"
#include "sim/workload.h"

static const struct cluster_options defaults = {
    .seed = 1,
    .n_meta = 3,
    .n_store = 3,
    .n_client = 3,
    .n_actor = 3,
    .n = 3,
    .w = 2,
    .r = 2,
    .pg_count = 64,
    .duration_ns = 20 * NS_PER_S,
    .settle_ns = 120 * NS_PER_S,
    .ttl_ms = 3000,
    .faults = FAULT_ALL,
    .work = WORK_USUAL,
    .strike = 8,
    .hurt = 40,
    .change = 40,
    .move = 16,
    .cut = 40,
};

/* Faults that harm or move the replicas of a node. Each of them assumes that the other nodes have their disks. */
#define FAULTS_AGAINST_MOUNTS ((uint32_t)(FAULT_DAMAGE | FAULT_NODES | FAULT_MOVE | FAULT_ROT | FAULT_FULL | FAULT_SYNC))
/* Faults that would destroy the only replica, which the fault `replicas` can leave. */
#define FAULTS_AGAINST_REPLICAS ((uint32_t)(FAULT_ROT | FAULT_DAMAGE | FAULT_SYNC | FAULT_MOUNTS))
/* The faults that the workload of --restores can judge. */
#define FAULTS_WITH_RESTORES ((uint32_t)(FAULT_ALL | FAULT_MOVE | FAULT_CUT | FAULT_REPLICAS | FAULT_CLASSES | FAULT_MACHINE))

enum { SWARM_CLIENTS_MAX = 4, SWARM_ACTORS_MAX = 4 };
enum { OTHER_ACTORS = 12 }; /* per client, for the workloads that have their own, and for the final checks */

static const struct sim_name fault_names[] = {
    {"kill-meta", FAULT_KILL_META}, {"kill-store", FAULT_KILL_STORE}, {"kill-client", FAULT_KILL_CLIENT},
    {"power", FAULT_POWER},         {"pause", FAULT_PAUSE},           {"partition", FAULT_PARTITION},
    {"net", FAULT_NET},             {"disk", FAULT_DISK},             {"clock", FAULT_CLOCK},
    {"reset", FAULT_RESET},         {"transfer", FAULT_TRANSFER},     {"slow", FAULT_SLOW},
    {"erase", FAULT_ERASE},         {"move", FAULT_MOVE},             {"rot", FAULT_ROT},
    {"damage", FAULT_DAMAGE},       {"members", FAULT_MEMBERS},       {"nodes", FAULT_NODES},
    {"cut", FAULT_CUT},             {"full", FAULT_FULL},             {"sync", FAULT_SYNC},
    {"mounts", FAULT_MOUNTS},         {"all", FAULT_ALL},             {"none", 0},
    {"replicas", FAULT_REPLICAS},     {"host", FAULT_HOST},     {"evict", FAULT_EVICT},     {"classes", FAULT_CLASSES},
    {"machine", FAULT_MACHINE},       {"tight", FAULT_TIGHT},   {"kinds", FAULT_KINDS},     {0}};
static const struct sim_name work_names[] = {
    {"shared", WORK_SHARED}, {"turns", WORK_TURNS}, {"names", WORK_NAMES}, {"scans", WORK_SCANS}, {"walks", WORK_WALKS},
    {"fight", WORK_FIGHT},   {"locks", WORK_LOCKS}, {"quota", WORK_QUOTA}, {"outages", WORK_OUTAGES}, {"all", WORK_ALL},
    {"none", 0},             {0}};

/* ---- lists of names ------------------------------------------------------------------------------- */

static void bits_print(FILE *f, const char *option, uint32_t bits, const struct sim_name *t)
{
    const char *sep = "";

    fprintf(f, "%s", option);
    for (size_t i = 0; t[i].name; i++)
        if ((bits & t[i].bits) && strcmp(t[i].name, "all") != 0) {
            fprintf(f, "%s%s", sep, t[i].name);
            sep = ",";
        }
    if (!bits)
        fprintf(f, "none");
}

/* ---- swarm ---------------------------------------------------------------------------------------- */

/* What takes copies away, or moves them: each in a part of the seeds, and at a rate of its own. */
static void swarm_changes(struct cluster_options *o, struct sim_rng *rng)
{
    static const unsigned rates[] = {10, 30, 30, 100}, keeps[] = {0, 0, 20, 300};
    static const struct {
        uint32_t fault;
        unsigned one_in;
    } drawn[] = {{FAULT_DAMAGE, 3}, {FAULT_MEMBERS, 3}, {FAULT_NODES, 4}, {FAULT_MOVE, 3}, {FAULT_ROT, 5}, {FAULT_CUT, 3}};

    for (size_t i = 0; i < ARRAY_SIZE(drawn); i++)
        if (sim_below(rng, drawn[i].one_in) == 0)
            o->faults |= drawn[i].fault;
    o->hurt = rates[sim_below(rng, ARRAY_SIZE(rates))];
    o->change = rates[sim_below(rng, ARRAY_SIZE(rates))];
    o->move = rates[sim_below(rng, ARRAY_SIZE(rates))];
    o->keep_entries = keeps[sim_below(rng, ARRAY_SIZE(keeps))];
    o->cut = rates[sim_below(rng, ARRAY_SIZE(rates))];
}

/* The client's features are drawn independently, so that any two of them meet within a few dozen seeds. */
static void swarm_client(struct cluster_options *o)
{
    static const uint32_t works[] = {WORK_SCANS, WORK_WALKS, WORK_QUOTA, WORK_OUTAGES};
    struct sim_rng rng = sim_stream(o->seed, 0x5c2, 0);
    uint32_t work = 0;

    for (size_t i = 0; i < ARRAY_SIZE(works); i++)
        work |= sim_below(&rng, 4) ? 0 : works[i];
    o->outlive |= sim_below(&rng, 4) == 0;
    o->evict |= sim_below(&rng, 4) == 0;
    o->distant |= sim_below(&rng, 5) == 0;
    o->kernel = sim_below(&rng, 3) ? o->kernel : &sim_kernel;
    o->faults |= sim_below(&rng, 6) ? 0 : FAULT_EVICT;
    o->faults |= work & WORK_OUTAGES ? FAULT_CUT : 0;
    o->behind |= sim_below(&rng, 8) > 0 && (work & (WORK_WALKS | WORK_OUTAGES)); /* These two are about asynchronous metadata. */
    o->relaxed |= sim_below(&rng, 4) > 0 && work; /* This pays for the additional work. */
    o->work |= work;
}

/*
 * Seeds that are all alike find the same things. Here each draws a cluster, classes of faults (often few, so that
 * rare states are not washed away by frequent ones) and how often they strike.
 */
static void swarm_draw(struct cluster_options *o)
{
    static const unsigned metas[] = {3, 3, 3, 3, 5, 1}, stores[] = {3, 3, 3, 4, 5, 7}, strikes[] = {3, 8, 8, 16, 40};
    static const uint64_t ttls[] = {2400, 3000, 3000, 5000};
    struct sim_rng rng = sim_stream(o->seed, 0x5a4, 0), full = sim_stream(o->seed, 0x5a5, 0),
                   behind = sim_stream(o->seed, 0x5a6, 0), keys = sim_stream(o->seed, 0x5a7, 0),
                   snapshots = sim_stream(o->seed, 0x5a8, 0), trash = sim_stream(o->seed, 0x5a9, 0),
                   clones = sim_stream(o->seed, 0x5aa, 0), relay = sim_stream(o->seed, 0x5c1, 0),
                   workers = sim_stream(o->seed, 0x5f7, 0);

    o->n_meta = metas[sim_below(&rng, ARRAY_SIZE(metas))];
    o->n_store = stores[sim_below(&rng, ARRAY_SIZE(stores))];
    o->n_client = 1 + (unsigned)sim_below(&rng, SWARM_CLIENTS_MAX);
    o->n_actor = 1 + (unsigned)sim_below(&rng, SWARM_ACTORS_MAX);
    o->ttl_ms = ttls[sim_below(&rng, ARRAY_SIZE(ttls))];
    o->pg_count = 16u << sim_below(&rng, 4);
    o->strike = strikes[sim_below(&rng, ARRAY_SIZE(strikes))];
    o->faults = FAULT_ALL;
    if (sim_below(&rng, 5)) {
        o->faults = 0;
        for (unsigned i = 0; i < FAULTS_DRAWN; i++)
            o->faults |= sim_below(&rng, 3) ? 0 : 1u << i;
    }
    if (sim_below(&rng, 4) == 0)
        o->faults |= FAULT_ERASE;
    o->work = WORK_USUAL;
    if (sim_below(&rng, 3) == 0)
        o->work = 1 + (uint32_t)sim_below(&rng, WORK_USUAL);
    swarm_changes(o, &rng);
    if (sim_below(&behind, 3) == 0)
        o->behind = true;
    if (sim_below(&keys, 6) == 0)
        o->keys = true;
    if (sim_below(&snapshots, 3) == 0)
        o->snapshots = true;
    if (sim_below(&trash, 3) == 0)
        o->trash = TRASH_KEPT_S;
    if (sim_below(&clones, 3) == 0)
        o->clones = true;
    if (sim_below(&relay, 3) == 0)
        o->relay = true;
    if (sim_below(&workers, 2) == 0)
        o->workers = true;
    if (sim_below(&full, 4) == 0)
        o->faults |= FAULT_FULL;
    if (sim_below(&rng, 4) == 0 || o->lockers) /* last: the other draws of a seed are what they were */
        o->work = WORK_LOCKS | (sim_below(&rng, 2) ? o->work : 0);
    if (sim_below(&rng, 4) == 0)
        o->faults |= FAULT_SYNC;
    if (sim_below(&rng, 5) == 0 && !(o->faults & FAULTS_AGAINST_MOUNTS))
        o->faults |= FAULT_MOUNTS;
    swarm_client(o);
}

/* Half of the seeds have classes, and most of those have several nodes on a machine. Returns whether this one does. */
static bool swarm_storage(struct cluster_options *o)
{
    static const unsigned stores[] = {4, 5, 6, 7, 7, 8};
    struct sim_rng rng = sim_stream(o->seed, 0x5c3, 0);
    const bool classes = sim_below(&rng, 2), machines = sim_below(&rng, 4) < (classes ? 3U : 2U);

    o->n_store = machines ? stores[sim_below(&rng, ARRAY_SIZE(stores))] : o->n_store;
    o->faults |= classes ? FAULT_CLASSES : 0;
    o->faults |= sim_below(&rng, machines ? 2 : 6) ? 0 : FAULT_MACHINE;
    o->faults |= machines && sim_below(&rng, 3) == 0 && !(o->faults & FAULT_MOUNTS) ? FAULT_MOVE : 0;
    if (sim_below(&rng, 4) == 0 && (o->faults & (FAULT_MOVE | FAULT_NODES | FAULT_MACHINE)) && !(o->faults & (FAULT_FULL | FAULT_MOUNTS))) {
        o->faults |= FAULT_TIGHT;
        o->trash = TRASH_KEPT_S;
    }
    o->faults |= sim_below(&rng, 4) || (o->faults & FAULTS_AGAINST_REPLICAS) ? 0 : FAULT_REPLICAS;
    o->relaxed |= sim_below(&rng, 4) > 0 && classes; /* More data becomes idle, and this pays for the stripes. */
    o->faults |= sim_below(&rng, 4) == 0 && classes ? FAULT_KINDS : 0;
    o->pg_count = classes || machines ? MIN(o->pg_count, 32U) : o->pg_count;
    return machines;
}

/* This follows the options, because it depends on the number of nodes. */
static void swarm_hardware(struct cluster_options *o, bool machines)
{
    static const struct replication others[] = {{2, 2, 1}, {3, 3, 1}, {4, 3, 2}, {5, 3, 3}, {5, 4, 2}};
    struct sim_rng rng = sim_stream(o->seed, 0x5c4, 0);
    const struct replication q = others[sim_below(&rng, ARRAY_SIZE(others))];

    if (sim_below(&rng, 3) == 0 && q.n <= o->n_store) {
        o->n = q.n;
        o->w = q.w;
        o->r = q.r;
    }
    if (sim_below(&rng, 3) == 0)
        hardware_draw_sizes(o, &rng);
    if (machines)
        hardware_draw_machines(o, &rng);
}

/* Whether the command line asks for nothing that --restores cannot do. */
static bool allows_restores(const struct run_options *run)
{
    const struct cluster_options *b = &run->base;

    return !run->given.work && !b->keys && !b->lockers && !b->clones && !b->relaxed && !b->quota && !b->backup_ms &&
           !(run->given.faults && (b->faults & ~FAULTS_WITH_RESTORES));
}

/* Restores have a workload of their own, so the seed gives up what that cannot do. */
static void swarm_restores(struct cluster_options *o)
{
    o->restores = o->snapshots = true;
    o->keys = o->clones = o->relaxed = false;
    o->faults &= FAULTS_WITH_RESTORES;
    o->work = 0;
}

/* Adds the faults of the command line to those that were drawn. A drawn fault gives way to a named one with which it cannot be combined. */
static uint32_t swarm_faults(uint32_t drawn, uint32_t named)
{
    if (named & FAULT_REPLICAS)
        drawn &= ~FAULTS_AGAINST_REPLICAS;
    if (named & FAULTS_AGAINST_REPLICAS)
        drawn &= ~(uint32_t)FAULT_REPLICAS;
    if (named & (FAULT_FULL | FAULT_MOUNTS))
        drawn &= ~(uint32_t)FAULT_TIGHT;
    if (named & FAULT_MOUNTS)
        drawn &= ~FAULTS_AGAINST_MOUNTS;
    if (named & FAULTS_AGAINST_MOUNTS)
        drawn &= ~(uint32_t)FAULT_MOUNTS;
    return named ? drawn | named : 0;
}

/* Everything is drawn first, so that an option does not change what the seed draws for the others. */
void options_swarm(const struct run_options *run, struct cluster_options *o)
{
    const struct cluster_options *b = &run->base;
    struct sim_rng restores = sim_stream(o->seed, 0x5c5, 0);
    bool machines;

    swarm_draw(o);
    machines = swarm_storage(o);
    o->n_meta = run->given.metas ? b->n_meta : o->n_meta;
    o->n_store = run->given.stores ? b->n_store : o->n_store;
    o->n_client = run->given.clients ? b->n_client : o->n_client;
    o->n_actor = run->given.actors ? b->n_actor : o->n_actor;
    o->ttl_ms = run->given.ttl ? b->ttl_ms : o->ttl_ms;
    o->strike = run->given.strike ? b->strike : o->strike;
    o->hurt = run->given.hurt ? b->hurt : o->hurt;
    o->change = run->given.change ? b->change : o->change;
    o->move = run->given.move ? b->move : o->move;
    o->cut = run->given.cut ? b->cut : o->cut;
    o->keep_entries = run->given.keep_entries ? b->keep_entries : o->keep_entries;
    if (run->given.faults)
        o->faults = swarm_faults(o->faults, b->faults);
    if (run->given.work)
        o->work = b->work ? o->work | b->work : 0;
    if (b->clones) /* Only this workload makes clones. */
        o->work |= WORK_TURNS;
    swarm_hardware(o, machines);
    if (b->restores || (sim_below(&restores, 10) == 0 && allows_restores(run)))
        swarm_restores(o);
}

void options_print_swarm(const struct cluster_options *o, FILE *f)
{
    fprintf(f, "seed=%" PRIu64 " swarm metas=%u stores=%u clients=%u actors=%u pgs=%u ttl-ms=%" PRIu64
               " strike=%u hurt=%u change=%u move=%u cut=%u keep=%u ",
            o->seed, o->n_meta, o->n_store, o->n_client, o->n_actor, o->pg_count, o->ttl_ms, o->strike, o->hurt, o->change,
            o->move, o->cut, o->keep_entries);
    fprintf(f, "quorums=%u/%u/%u", o->n, o->w, o->r);
    hardware_print(o, f);
    bits_print(f, " faults=", o->faults, fault_names);
    bits_print(f, " work=", o->work, work_names);
    fprintf(f, "%s%s%s%s%s%s%s%s%s%s%s\n", o->behind ? " behind" : "", o->keys ? " keys" : "", o->snapshots ? " snapshots" : "",
            o->trash ? " trash" : "", o->clones ? " clones" : "", o->outlive ? " outlive" : "", o->kernel ? " kernel" : "",
            o->evict ? " evict" : "", o->distant ? " distant" : "", o->relaxed ? " relaxed" : "", o->restores ? " restores" : "");
}

/* ---- the command line ----------------------------------------------------------------------------- */

static const char help[] =
    "Simulate a cluster under faults, for --runs seeds or for --minutes, starting at --seed. --time is in simulated seconds.\n"
    "--strike, --hurt, --change, --move, --cut: in one of N turns, a fault occurs, files are damaged, the metadata cluster is\n"
    "changed, storage nodes are moved, or a client is cut off.\n"
    "--swarm: each seed draws its sizes, rates, faults and work. A size or rate that is given replaces the drawn one. --faults and\n"
    "--work add to what is drawn, except that \"none\" removes it.\n"
    "--lockers: locks are among the work. --outlive: half of the clients are taken over when they are killed.\n"
    "--messages: like --verbose, and also prints every message.\n"
    "--kernel: repeated reads are answered from a page cache until the client invalidates it.\n"
    "--quota: everything is below a quota, which is set again every second.\n"
    "--relaxed: actors pause ten times as long between their turns, so that more data becomes idle.\n"
    "--evict: clients cache only a few inodes.\n"
    "--relay: writes of any size are relayed, not only large ones.\n"
    "--workers: clients leave checksums of any size to workers, which finish in a random order.\n"
    "--distant: the round trip from each client to the servers takes 20 to 100 ms.\n"
    "--behind: clients write names behind. --keys: all have keys, which are added, renewed and revoked.\n"
    "--snapshots: made, read and removed all the time. --trash: what was removed is kept, and comes back.\n"
    "--clones: files are cloned, and become clones of their clones.\n"
    "--restores: the metadata is recovered or loaded from a dump three times, under a workload of its own.\n"
    "--backups: the metadata is backed up every second, and every backup on a disk must be intact.\n"
    "--coverage prints how often interesting states were reached, --require-coverage fails if one never was.\n"
    "With --expect-failure the exit status is 0 if some seed fails: a rule is off, and the checks must notice.\n";

/* Refuses each of the given options among @names, which are separated by spaces, unless the run @has what they need. */
static void require(const struct sim_option *options, const char *names, bool has, const char *what)
{
    char *copy = tc_strdup(names), *save;

    for (const char *name = strtok_r(copy, " ", &save); name; name = strtok_r(NULL, " ", &save)) {
        if (command_line_has(options, name) && !has)
            command_line_refuse("--%s has no effect %s", name, what);
    }
    free(copy);
}

static void refuse_ineffective(const struct run_options *o, const struct sim_option *options)
{
    const struct cluster_options *b = &o->base;
    /* These are the faults and the work that some seed may have. */
    const uint32_t faults = b->swarm && b->faults ? swarm_faults(UINT32_MAX, o->given.faults ? b->faults : FAULT_ALL) : b->faults;
    const uint32_t work = b->swarm && b->work ? b->work | WORK_ALL : b->work;

    require(options, "runs", !o->minutes, "with --minutes");
    require(options, "work lockers clones relaxed quota backups", !b->restores, "with --restores, which has a workload of its own");
    require(options, "actors lockers kernel evict relay workers distant outlive behind snapshots trash clones relaxed restores", b->n_client,
            "without clients");
    require(options, "work", b->n_client || !b->work, "without clients");
    require(options, "lockers", work, "with --swarm --work=none");
    require(options, "clones", work & WORK_TURNS, "without the work turns");
    require(options, "relaxed", work & WORK_ALL, "with this --work");
    require(options, "actors", work & (WORK_ALL | WORK_WALKS), "with this --work");
    require(options, "strike", faults & (FAULT_ALL | FAULT_FULL), "with these --faults");
    require(options, "hurt", faults & FAULT_DAMAGE, "without the fault damage");
    require(options, "change", faults & FAULT_MEMBERS, "without the fault members");
    require(options, "move", faults & (FAULT_MOVE | FAULT_NODES | FAULT_MOUNTS), "without one of the faults move, nodes and mounts");
    require(options, "cut", faults & FAULT_CUT, "without the fault cut");
    if (!b->n_store && b->swarm)
        command_line_refuse("the swarm draws work and faults that need storage nodes, so it does not work with --stores=0");
    if (!b->n_client && (b->faults & (FAULT_CUT | FAULT_HOST | FAULT_EVICT)))
        command_line_refuse("the faults cut, host and evict need clients");
    if (!b->n_store &&
        (b->faults & (FAULT_MOVE | FAULT_ROT | FAULT_NODES | FAULT_MOUNTS | FAULT_REPLICAS | FAULT_HOST | FAULT_MACHINE | FAULT_TIGHT)))
        command_line_refuse("the faults move, rot, nodes, mounts, replicas, host, machine and tight need storage nodes");
    if ((b->faults & FAULT_KINDS) && !(b->faults & FAULT_CLASSES))
        command_line_refuse("the fault kinds has no effect without the fault classes");
    if (b->n_store < b->n && (b->faults & FAULT_CLASSES))
        command_line_refuse("the fault classes needs at least %u storage nodes", b->n);
}

static void refuse_impossible(const struct run_options *o)
{
    const struct cluster_options *b = &o->base;
    const unsigned clients = b->swarm && !o->given.clients ? SWARM_CLIENTS_MAX : b->n_client;
    const unsigned actors = b->swarm && !o->given.actors ? SWARM_ACTORS_MAX : b->n_actor;

    if ((b->faults & FAULT_REPLICAS) && (b->faults & FAULTS_AGAINST_REPLICAS))
        command_line_refuse("the fault replicas can leave one replica, so it does not work with rot, damage, sync or mounts");
    if (b->restores && (b->keys || (b->faults & ~FAULTS_WITH_RESTORES)))
        command_line_refuse("--restores works only with the faults all, move, cut, replicas, classes and machine, and without --keys");
    if (b->n_store && b->n_store < b->n) /* Without any, the metadata can still be simulated. */
        command_line_refuse("--stores=%u is too few for the replication factor of %u", b->n_store, b->n);
    if (!b->n_client && (b->n_store || b->swarm))
        command_line_refuse("the final checks need a client, so --clients=0 works only with --stores=0 and without --swarm");
    if (clients * (2 * actors + OTHER_ACTORS) + 4 > ACTORS_MAX)
        command_line_refuse("%u clients with %u actors each are too many", clients, actors);
}

bool options_parse(int argc, char **argv, struct run_options *ret)
{
    struct cluster_options *b = &ret->base;
    uint64_t seconds = defaults.duration_ns / NS_PER_S;
    bool list_rules = false, kernel = false, trash = false, backups = false;
    struct sim_option options[] = {
        {"seed", .u64 = &b->seed, .max = SIM_SEED_MAX},
        {"runs", .u64 = &ret->runs, .min = 1, .max = SIM_SEED_MAX},
        {"minutes", .u64 = &ret->minutes, .min = 1, .max = UINT32_MAX},
        {"time", .u64 = &seconds, .min = 1, .max = SIM_SECONDS_MAX},
        {"swarm", .flag = &b->swarm},
        {"metas", .number = &b->n_meta, .min = 1, .max = METAS_MAX},
        {"stores", .number = &b->n_store, .max = STORES_MAX},
        {"clients", .number = &b->n_client, .max = CLIENTS_MAX},
        {"actors", .number = &b->n_actor, .max = ACTORS_MAX},
        {"faults", .bits = &b->faults, .names = fault_names},
        {"work", .bits = &b->work, .names = work_names},
        {"strike", .number = &b->strike, .min = 1, .max = UINT32_MAX},
        {"hurt", .number = &b->hurt, .min = 1, .max = UINT32_MAX},
        {"change", .number = &b->change, .min = 1, .max = UINT32_MAX},
        {"move", .number = &b->move, .min = 1, .max = UINT32_MAX},
        {"cut", .number = &b->cut, .min = 1, .max = UINT32_MAX},
        {"keep-entries", .number = &b->keep_entries, .max = UINT32_MAX},
        {"ttl-ms", .u64 = &b->ttl_ms, .min = 1, .max = UINT32_MAX},
        {"lockers", .flag = &b->lockers},
        {"outlive", .flag = &b->outlive},
        {"kernel", .flag = &kernel},
        {"evict", .flag = &b->evict},
        {"relay", .flag = &b->relay},
        {"workers", .flag = &b->workers},
        {"distant", .flag = &b->distant},
        {"behind", .flag = &b->behind},
        {"keys", .flag = &b->keys},
        {"snapshots", .flag = &b->snapshots},
        {"trash", .flag = &trash},
        {"clones", .flag = &b->clones},
        {"restores", .flag = &b->restores},
        {"backups", .flag = &backups},
        {"quota", .flag = &b->quota},
        {"relaxed", .flag = &b->relaxed},
        {"coverage", .flag = &ret->coverage},
        {"require-coverage", .flag = &ret->require_coverage},
        {"verbose", .flag = &b->verbose},
        {"messages", .flag = &b->messages},
        {"keep-going", .flag = &ret->keep_going},
        {"expect-failure", .flag = &ret->expect_failure},
        {"rules-off", .parse = rules_parse, .parsed = b->rules_off},
        {"list-rules", .flag = &list_rules},
        {0}};

    *ret = (struct run_options){.base = defaults, .runs = 1};
    command_line_parse(argc, argv, options, help);
    if (list_rules) {
        if (argc > 2)
            command_line_refuse("--list-rules takes no other options");
        rules_list();
        return false;
    }
    ret->given = (struct given_options){
        .metas = command_line_has(options, "metas"), .stores = command_line_has(options, "stores"),
        .clients = command_line_has(options, "clients"), .actors = command_line_has(options, "actors"),
        .ttl = command_line_has(options, "ttl-ms"), .strike = command_line_has(options, "strike"),
        .hurt = command_line_has(options, "hurt"), .change = command_line_has(options, "change"),
        .move = command_line_has(options, "move"), .cut = command_line_has(options, "cut"),
        .keep_entries = command_line_has(options, "keep-entries"), .faults = command_line_has(options, "faults"),
        .work = command_line_has(options, "work")};
    b->duration_ns = seconds * NS_PER_S;
    b->kernel = kernel ? &sim_kernel : NULL;
    b->trash = trash ? TRASH_KEPT_S : 0;
    b->backup_ms = backups ? 1000 : 0;
    b->snapshots |= b->restores;
    b->verbose |= b->messages;
    ret->coverage |= ret->require_coverage;
    if (b->lockers && !b->swarm)
        b->work |= WORK_LOCKS;
    refuse_impossible(ret);
    refuse_ineffective(ret, options);
    return true;
}
