/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sim-owners: three clients compete for one volume under faults, and each also works in a volume of its own (PROTOCOL 22).
 *
 *   sim-owners [--seed=N] [--runs=N] [--time=SECONDS] [--verbose]
 *
 * Each file holds one number, which grows with every write and every owner. An owner is often disconnected in the middle of its work, and
 * continues it when it returns. The checks:
 * - While a client is the owner, its calls succeed and nothing but its own changes appears. In its own volume, that is always.
 *   Other clients list the volumes meanwhile, which costs it nothing. Only the end of its session may cost it unsynced names.
 * - An owner finds every number that an earlier one has synced, even if that fsync returns later.
 * - A file that a client had open when it lost the volume stays unwritable when the volume returns.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "common/wire/messages/owners.h"
#include "sim/checks/check_sessions.h"
#include "sim/checks/excuses.h"
#include "sim/nemesis.h"
#include "sim/programs/seed_runner.h"

enum { CLIENTS = 3, FILES = 3, NAMES = 8, STEPS_MAX = 60, SERIAL_SHIFT = 16, CUT_MS = 3000, MISMATCH = -TC_E_DAMAGED };

struct volume {
    uint64_t top, inos[FILES];
    uint64_t synced[FILES];
    uint64_t found[FILES], found_by[FILES]; /* by the latest owner that has read the file before writing it */
};

/* One client's time as the owner. */
struct tenure {
    struct actor *a;
    struct volume *v;
    uint64_t serial, kills, writes;
    uint64_t begun;
    struct tc_file *files[FILES];
    uint64_t values[FILES]; /* 0 until the file is read or written */
    unsigned names;         /* a bit for each further name in the directory */
};

static struct {
    struct cluster *c;
    struct volume volumes[1 + CLIENTS]; /* The first is contested. */
    uint64_t cut_until[CLIENTS];
    unsigned tenures, losses, returns, syncs;
} w;

static unsigned draw(struct actor *a, unsigned n)
{
    return (unsigned)sim_below(&a->rng, n);
}

static void cut(const struct client *cl, bool on)
{
    for (unsigned k = 0; k < w.c->opt.n_meta + w.c->opt.n_store; k++) {
        sim_net_cut(w.c->s, cl->node, cluster_node(w.c, k), on);
        sim_net_cut(w.c->s, cluster_node(w.c, k), cl->node, on);
    }
    w.cut_until[cl->index] = on ? sim_now(w.c->s) + (CUT_MS * NS_PER_MS) : 0;
}

/* ---- an owner ---- */

static bool is_killed(const struct tenure *t)
{
    return t->a->cl->kills != t->kills;
}

/* The result is empty after a failure. */
static struct owner_res record(const struct tenure *t)
{
    struct wire_arena arena = {0};
    struct owner_res res = {0};

    if (!is_killed(t) && a_leader_request(t->a, MSG_OWNER_GET, &(struct owner_get_req){.ino = t->v->top}) == 0)
        ASSERT(wire_decode(slice_of(t->a->data, t->a->len), &owner_res_schema, &arena, &res) == 0);
    wire_arena_fini(&arena);
    return res;
}

static int list_names(const struct tenure *t, unsigned *out)
{
    const int r = a_list(t->a, t->v->top);

    *out = 0;
    for (unsigned i = 0; r == 0 && i < t->a->n_entries; i++)
        *out |= t->a->entries[i].name[0] >= 'a' ? 1U << (t->a->entries[i].name[0] - 'a') : 0;
    return r;
}

static int toggle_name(struct tenure *t, unsigned k)
{
    const char name[] = {(char)('a' + k), '\0'};

    t->names ^= 1U << k;
    if (t->names >> k & 1)
        return a_make(t->a, t->v->top, name, (k % 2 ? S_IFDIR : S_IFREG) | 0755, true);
    return a_unlink(t->a, t->v->top, name, k % 2);
}

static int read_value(struct tenure *t, unsigned k)
{
    const uint64_t synced = t->v->synced[k];
    const int r = a_read(t->a, t->files[k], 0, sizeof(uint64_t));
    uint64_t value = 1;

    if (r != 0)
        return r;
    memcpy(&value, t->a->data, t->a->len);
    if (t->values[k])
        return value == t->values[k] ? 0 : MISMATCH;
    if (t->serial > t->v->found_by[k]) {
        t->v->found_by[k] = t->serial;
        t->v->found[k] = value;
    }
    t->values[k] = value;
    return value >= synced ? 0 : MISMATCH;
}

static int write_value(struct tenure *t, unsigned k, bool sync)
{
    const uint64_t value = t->values[k] = t->serial << SERIAL_SHIFT | ++t->writes;
    int r = a_write(t->a, t->files[k], &value, sizeof(value), 0, false);

    r = r == 0 && sync ? a_fsync(t->a, t->files[k]) : r;
    if (r != 0 || !sync)
        return r;
    if (t->v->found_by[k] > t->serial && t->v->found[k] < value)
        cluster_fail(w.c, "client %u has synced a write that the next owner did not find", t->a->cl->index);
    t->v->synced[k] = MAX(t->v->synced[k], value);
    w.syncs++;
    return 0;
}

static bool expired_since(const struct client *cl, uint64_t time)
{
    return (cl->outage.causes & OUTAGE_NO_RESEND) || cl->outage.severe_ended > time;
}

/* If operations were lost with the session, the directory's fsync must say so. */
static int check_names(const struct tenure *t)
{
    unsigned names;
    int r = list_names(t, &names);

    if (r != 0 || names == t->names)
        return r;
    r = expired_since(t->a->cl, t->begun) ? a_fsync_dir(t->a, t->v->top) : 0;
    return r ? r : MISMATCH;
}

static int step(struct tenure *t)
{
    const unsigned what = draw(t->a, 20), k = draw(t->a, FILES);

    if (t->v == w.volumes && draw(t->a, 40) == 0)
        cut(t->a->cl, true);
    if (what < 5)
        return read_value(t, k);
    if (what < 11)
        return write_value(t, k, what < 7);
    if (what < 18)
        return toggle_name(t, draw(t->a, NAMES));
    if (what < 19)
        return a_fsync_dir(t->a, t->v->top);
    return check_names(t);
}

static int work(struct tenure *t)
{
    int r = list_names(t, &t->names);

    for (unsigned k = 0; k < FILES && r == 0; k++)
        r = a_open(t->a, t->v->inos[k], TC_OPEN_READ | TC_OPEN_WRITE, &t->files[k]);
    for (unsigned n = draw(t->a, STEPS_MAX); n > 0 && r == 0; n--) {
        actor_sleep(t->a, draw(t->a, 20) * NS_PER_MS);
        r = is_killed(t) ? ACTOR_KILLED : step(t);
    }
    return r;
}

static void close_files(struct tenure *t, bool must_fail)
{
    for (unsigned k = 0; k < FILES && t->files[k] && !is_killed(t); k++) {
        if (must_fail && a_write(t->a, t->files[k], "old", 3, 0, false) == 0)
            cluster_fail(w.c, "client %u can write through a file from before it lost the volume", t->a->cl->index);
        a_release(t->a, t->files[k], t->kills);
        w.returns += must_fail && k == 0;
    }
}

/* An owner may be told of a loss after its session has ended. */
static bool is_excused(const struct actor *a, int r)
{
    return r != MISMATCH && a->excused && expired_since(a->cl, 0);
}

static void finish(struct tenure *t, int r)
{
    const struct owner_req release = {.op = OWNER_RELEASE, .ino = t->v->top, .serial = t->serial};
    const bool excused = is_excused(t->a, r);
    const struct owner_res now = record(t);

    cluster_log(w.c, "client %u ends tenure %" PRIu64 " of %" PRIu64 ": %s", t->a->cl->index, t->serial, t->v->top, tc_error_name(r));
    w.losses += now.fenced;
    if (now.serial != t->serial)
        return;
    if (r != 0 && !excused)
        cluster_fail(w.c, "client %u is the owner, and gets %s", t->a->cl->index, r == MISMATCH ? "wrong content" : tc_error_name(r));
    (void)a_leader_request(t->a, MSG_OWNER, &release);
}

static void compete(struct actor *a)
{
    struct tenure last = {0};

    for (; !w.c->stopping && actor_ready(a); actor_sleep(a, draw(a, 300) * NS_PER_MS)) {
        struct tenure t = {.a = a, .v = a->arg, .kills = a->cl->kills, .begun = sim_now(w.c->s)};
        const struct owner_res before = record(&t);
        struct owner_res now;

        if (is_killed(&t) || a_owner_acquire(a, &(struct owner_req){.op = OWNER_CLAIM, .ino = t.v->top}) != 0)
            continue;
        close_files(&last, before.fenced);
        now = record(&t);
        t.serial = now.serial;
        if (now.mine)
            finish(&t, work(&t));
        w.tenures += now.mine && t.v == w.volumes;
        last = t;
    }
}

/* A listing revokes the delegation of a disconnected owner. */
static void look_around(struct actor *a)
{
    for (; !w.c->stopping && actor_ready(a); actor_sleep(a, draw(a, 6000) * NS_PER_MS)) {
        const int r = a_list(a, w.volumes[draw(a, ARRAY_SIZE(w.volumes))].top);

        if (r != 0 && !outcome_unknown(a, r, "listing"))
            cluster_fail(w.c, "client %u cannot list a volume: %s", a->cl->index, tc_error_name(r));
    }
}

/* ---- the run ---- */

static void prepare(struct actor *a)
{
    for (unsigned i = 0; i < ARRAY_SIZE(w.volumes); i++) {
        ASSERT(a_make(a, INO_ROOT, (char[]){(char)('0' + i), '\0'}, S_IFDIR | 0755, true) == 0);
        w.volumes[i].top = a->ino;
        for (unsigned k = 0; k < FILES; k++) {
            ASSERT(a_make(a, w.volumes[i].top, (char[]){(char)('0' + k), '\0'}, S_IFREG | 0644, true) == 0);
            w.volumes[i].inos[k] = a->ino;
        }
    }
    ASSERT(a_sync(a) == 0);
}

/* Also reconnects the clients whose time has come. */
static bool all_done(struct cluster *c)
{
    bool done = true;

    for (unsigned i = 0; i < CLIENTS; i++) {
        if (w.cut_until[i] && sim_now(c->s) > w.cut_until[i])
            cut(&c->clients[i], false);
    }
    for (unsigned i = 0; i < c->n_actors; i++)
        done = done && c->actors[i]->done;
    return done;
}

static bool run(uint64_t seed, uint64_t seconds, bool verbose)
{
    static const uint32_t faults[] = {0, FAULT_KILL_CLIENT | FAULT_KILL_STORE | FAULT_KILL_META, FAULT_PARTITION | FAULT_NET,
                                      FAULT_KILL_META | FAULT_POWER | FAULT_PAUSE, FAULT_ALL};
    const struct cluster_options opt = {
        .seed = seed, .n_meta = 3, .n_store = 3, .n_client = CLIENTS, .n = 3, .w = 2, .r = 2, .pg_count = 16, .strike = 12, .ttl_ms = 2000,
        .faults = faults[seed % ARRAY_SIZE(faults)], .behind = seed % 3 != 0, .trash = (unsigned)(seed % 2), .verbose = verbose};
    struct cluster *c = w.c = cluster_new(&opt);
    struct nemesis *n = nemesis_new(c);

    if (cluster_start(c) && actor_new(&c->clients[0], prepare, NULL) && cluster_run(c, sim_now(c->s) + (60 * NS_PER_S), all_done)) {
        const uint64_t end = sim_now(c->s) + (seconds * NS_PER_S);

        check_sessions(c, end + (CUT_MS * NS_PER_MS));
        for (unsigned i = 0; i < CLIENTS; i++) {
            actor_new(&c->clients[i], look_around, NULL);
            actor_new(&c->clients[i], compete, &w.volumes[0]);
            actor_new(&c->clients[i], compete, &w.volumes[1 + i]);
        }
        if (opt.faults)
            nemesis_start(n, end);
        (void)cluster_run(c, end, all_done);
        c->stopping = true;
        if (!cluster_run(c, end + (120 * NS_PER_S), all_done))
            cluster_fail(c, "an operation does not end");
        for (unsigned i = 0; i < CLIENTS; i++)
            cut(&c->clients[i], false);
        (void)check_sessions_settle(c);
    }
    if (!w.syncs || (!opt.faults && !w.losses))
        cluster_fail(c, "too little was done to show anything");
    printf("seed=%" PRIu64 " %s tenures=%u losses=%u returns=%u syncs=%u trace=%016" PRIx64 " %s\n", seed, c->failed ? "FAILED" : "ok",
           w.tenures, w.losses, w.returns, w.syncs, sim_trace(c->s), c->why);
    (void)fflush(stdout);
    if (c->failed && !verbose)
        cluster_dump_log();
    return !c->failed;
}

int main(int argc, char **argv)
{
    return seed_runner_main(argc, argv, run);
}
