/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases for creates below a quota (PROTOCOL 15.5) and in a directory that several clients share (3.10, 11.15): what they cost in
 * log entries and recalls, and that the quota stays exact and the directory coherent. TC_SEEDS sets the number of seeds for the cases with
 * faults.
 */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "client/inodes/inodes.h"
#include "common/host/takeover_memory.h"
#include "meta/quota/quota.h"
#include "sim/scene.h"
#include "unit/seed-offset.h"

enum { CLIENTS = 4 };
#define CREATE_NS (200 * NS_PER_US) /* that the kernel and the application need */
#define MIB (UINT64_C(1) << 20)

struct worker {
    struct play *p;
    uint64_t dir;
    unsigned goal, tried, made;
    uint64_t bytes; /* acknowledged */
    bool done;
};

struct play {
    struct scene s;
    struct worker workers[CLIENTS];
    uint64_t top; /* the directory of the quota */
    struct quota_req quota;
    bool faults;
    bool syncs;       /* after each create in a shared directory */
    uint64_t longest; /* of those creates */
};

static struct fsm *fsm_of(struct play *p)
{
    struct member *m = cluster_leader(p->s.c);

    return m && m->server ? meta_server_fsm(m->server) : NULL;
}

static uint64_t entries(struct play *p)
{
    return meta_server_applied(cluster_leader(p->s.c)->server);
}

static uint64_t recalls(struct play *p)
{
    uint64_t n = 0;

    for (unsigned i = 0; i < CLIENTS; i++)
        n += p->s.c->clients[i].tc->stats.recalls;
    return n;
}

static bool quota_of(struct play *p, struct fsm_quota *q)
{
    return fsm_of(p) && fsm_quota_of(fsm_of(p), p->top, q);
}

static void run(struct play *p, uint64_t ms)
{
    struct fsm_quota q;

    for (uint64_t t = 0; t < ms; t += 5) {
        scene_run(&p->s, 5);
        ck_assert_msg(!p->s.c->failed, "%s", p->s.c->why);
        if (!quota_of(p, &q))
            continue;
        ck_assert(!q.limits.bytes || q.used.bytes + q.deleted <= q.limits.bytes);
        ck_assert(!q.limits.files || q.used.files + q.used.dirs <= q.limits.files);
    }
}

static void start(struct play *p, unsigned client, actor_fn *fn)
{
    p->workers[client].done = false;
    actor_new(&p->s.c->clients[client], fn, &p->workers[client]);
}

static void finish(struct play *p, unsigned client)
{
    for (unsigned i = 0; i < 20000 && !p->workers[client].done; i++)
        run(p, 5);
    ck_assert(p->workers[client].done);
}

static void perform(struct play *p, unsigned client, actor_fn *fn)
{
    start(p, client, fn);
    finish(p, client);
}

static void perform_on_all(struct play *p, actor_fn *fn)
{
    for (unsigned i = 0; i < CLIENTS; i++)
        start(p, i, fn);
    for (unsigned i = 0; i < CLIENTS; i++)
        finish(p, i);
}

static uint64_t dir_new(struct actor *a, uint64_t parent, const char *name)
{
    ck_assert(actor_ready(a));
    ck_assert_int_eq(a_make(a, parent, name, S_IFDIR | 0755, true), 0);
    return a->ino;
}

static void make_top(struct actor *a)
{
    struct worker *w = a->arg;

    ck_assert(actor_ready(a));
    w->p->top = dir_new(a, tc_client_root(a->cl->tc), "top");
    w->done = true;
}

static void make_own(struct actor *a)
{
    struct worker *w = a->arg;
    char name[16];

    (void)snprintf(name, sizeof name, "d%u", a->cl->index);
    w->dir = dir_new(a, w->p->top, name);
    w->done = true;
}

static void quota_set(struct play *p, uint64_t bytes, uint64_t files)
{
    struct fsm_quota q;

    p->quota = (struct quota_req){.dir = p->top, .mask = QUOTA_BYTES | QUOTA_FILES, .bytes = bytes, .files = files};
    for (unsigned i = 0; i < 100 && !(quota_of(p, &q) && q.limits.bytes == bytes && q.limits.files == files); i++) {
        cluster_say_quota(p->s.c, &p->quota);
        run(p, 100);
    }
    ck_assert(quota_of(p, &q) && q.limits.bytes == bytes && q.limits.files == files);
    run(p, 200);
}

static void play_start(struct play *p, uint64_t bytes, uint64_t files)
{
    p->s.behind = true;
    p->s.ttl_ms = 10000;
    ck_assert(scene_start(&p->s, CLIENTS, NULL));
    for (unsigned i = 0; i < CLIENTS; i++)
        p->workers[i].p = p;
    perform(p, 0, make_top);
    if (bytes || files)
        quota_set(p, bytes, files);
}

/* Creates a file in the worker's directory, and writes the last of its @size bytes. */
static int put(struct actor *a, struct worker *w, uint64_t size)
{
    uint64_t kills = a->cl->kills;
    struct tc_file *f;
    char name[24];
    int r;

    (void)snprintf(name, sizeof name, "%u.%u", a->cl->index, w->tried++);
    r = a_make(a, w->dir, name, S_IFREG | 0644, true);
    w->made += r == 0;
    if (r || !size)
        return r;
    r = a_open(a, a->ino, TC_OPEN_READ | TC_OPEN_WRITE, &f);
    if (r)
        return r;
    r = a_write(a, f, "x", 1, size - 1, false);
    w->bytes += r == 0 ? size : 0;
    a_release(a, f, kills);
    return r;
}

static void put_some(struct actor *a)
{
    struct worker *w = a->arg;

    for (unsigned i = 0; i < w->goal; i++)
        ck_assert_int_eq(put(a, w, 100), 0);
    ck_assert_int_eq(a_fsync_dir(a, w->dir), 0);
    w->done = true;
}

static void put_steadily(struct actor *a)
{
    struct worker *w = a->arg;

    for (unsigned i = 0; i < w->goal; i++) {
        ck_assert_int_eq(put(a, w, 100), 0);
        actor_sleep(a, 10 * NS_PER_MS);
    }
    w->done = true;
}

/* Each write request costs a storage node a sync. Four times as many nodes must not need four times as many for the same files. */
START_TEST(small_files_share_requests)
{
    static struct play p = {.s.stores = 12, .s.pgs = 64};
    const unsigned files = 400, plenty = 100000;

    play_start(&p, 0, 0);
    perform(&p, 0, make_own);
    p.s.holds[0] = (struct hold){.type = MSG_WRITE, .kind = WIRE_REQUEST, .ns = 1, .times = plenty};
    p.workers[0].goal = files;
    perform(&p, 0, put_steadily);
    run(&p, 1100);
    ck_assert_uint_eq(p.s.c->clients[0].tc->stats.flushes, files);
    ck_assert_uint_eq(p.s.c->clients[0].tc->dirty_bytes, 0);
    ck_assert_uint_ge(plenty - p.s.holds[0].times, 12);
    ck_assert_uint_le(plenty - p.s.holds[0].times, files / 3);
}
END_TEST

/* ---- below a quota ---- */

static uint64_t entries_for(struct play *p, unsigned files)
{
    uint64_t before;

    play_start(p, 1024 * MIB, 100000);
    perform(p, 0, make_own);
    before = entries(p);
    p->workers[0].goal = files;
    perform(p, 0, put_some);
    return entries(p) - before;
}

START_TEST(creates_are_batched)
{
    static struct play p;
    struct fsm_quota q;

    ck_assert_uint_le(entries_for(&p, 300), 30);
    run(&p, 7000);
    ck_assert(quota_of(&p, &q));
    ck_assert_uint_eq(q.used.files, 300);
    ck_assert_uint_eq(q.used.bytes, 30000);
    ck_assert_uint_eq(q.reserved, 0); /* The credit has ended with the idle delegation. */
}
END_TEST

START_TEST(not_below_the_level)
{
    static struct play p = {.s.level = LEVEL_SCALE - 1};

    ck_assert_uint_ge(entries_for(&p, 50), 50);
}
END_TEST

/* Without faults, the quota is full at the very moment at which a create is refused. */
static void put_until_refused(struct actor *a)
{
    struct worker *w = a->arg;
    struct fsm_quota q;
    int r;

    do {
        r = actor_ready(a) ? put(a, w, 0) : ACTOR_KILLED;
        if (w->p->faults)
            actor_sleep(a, NS_PER_MS);
    } while (r == 0 || r == ACTOR_KILLED);
    ck_assert_int_eq(r, -TC_E_DQUOT);
    if (!w->p->faults)
        ck_assert(quota_of(w->p, &q) && q.used.files + q.used.dirs == q.limits.files);
    w->done = true;
}

static unsigned made_by_all(const struct play *p)
{
    unsigned n = 0;

    for (unsigned i = 0; i < CLIENTS; i++)
        n += p->workers[i].made;
    return n;
}

START_TEST(to_the_last_file)
{
    static struct play p;

    play_start(&p, 0, 1400);
    for (unsigned i = 0; i < CLIENTS; i++)
        perform(&p, i, make_own);
    ck_assert(fsm_has_credit(fsm_of(&p), p.workers[0].dir) && fsm_has_credit(fsm_of(&p), p.workers[1].dir));
    ck_assert(!fsm_has_credit(fsm_of(&p), p.workers[2].dir)); /* Too little is left for a third. */
    perform_on_all(&p, put_until_refused);
    ck_assert_uint_eq(made_by_all(&p) + CLIENTS, 1400);
}
END_TEST

/* The new leader never gets a lease list from the holder, and finds the credit all the same. */
START_TEST(credit_of_a_dead_client)
{
    static struct play p;
    struct member *leader;

    play_start(&p, 0, 1100);
    perform(&p, 0, make_own);
    perform(&p, 1, make_own);
    ck_assert(fsm_has_credit(fsm_of(&p), p.workers[0].dir));
    client_kill(&p.s.c->clients[0]);
    for (unsigned i = 0; i < 3; i++) { /* Each server reads the credit from its database. */
        leader = &p.s.c->members[i];
        member_kill(leader);
        member_boot(leader);
        run(&p, 1000);
    }
    perform(&p, 1, put_until_refused);
    ck_assert_uint_eq(p.workers[1].made + 2, 1100);
}
END_TEST

static void change_modes(struct actor *a)
{
    struct worker *w = a->arg;

    ck_assert(actor_ready(a));
    for (unsigned i = 0; i < MUTATION_WINDOW; i++)
        ck_assert_int_eq(a_chmod(a, tc_client_root(a->cl->tc), i % 2 ? 0755 : 0775), 0);
    w->done = true;
}

static void put_until_killed(struct actor *a)
{
    while (actor_ready(a) && put(a, a->arg, 0) == 0)
        ;
}

/* A create waits for the credit of a dead client, so the outcome that the next process gets for it is LEASE_CONFLICT. */
START_TEST(takeover_of_a_refused_create)
{
    static struct play p;
    struct client *cl;

    play_start(&p, 0, 1100);
    cl = &p.s.c->clients[1];
    client_kill(cl);
    ck_assert_int_eq(takeover_mem_open(-1, &cl->keep), 0);
    client_boot(cl);
    perform(&p, 0, make_own);
    perform(&p, 1, make_own);
    client_kill(&p.s.c->clients[0]);
    start(&p, 1, put_until_killed);
    run(&p, 2000);
    p.s.holds[0] = (struct hold){MSG_MAKE, WIRE_REPLY, cl->node, UINT64_MAX, 100};
    run(&p, 500);
    client_kill(cl);
    client_boot(cl);
    perform(&p, 1, change_modes);
}
END_TEST

static void put_bytes_until_refused(struct actor *a)
{
    struct worker *w = a->arg;

    for (uint64_t most = 8 * MIB; most;) {
        int r = put(a, w, 1 + sim_below(&a->rng, w->tried % 4 ? MIN(most, 4096u) : most));

        ck_assert(r == 0 || r == -TC_E_DQUOT);
        if (r) /* Only the refusal of a single byte shows that the quota is full. */
            most = most == 1 ? 0 : (most + 3) / 4;
    }
    w->done = true;
}

START_TEST(to_the_last_byte)
{
    static struct play p;
    struct fsm_quota q;
    uint64_t bytes = 0;

    play_start(&p, 80 * MIB, 0);
    for (unsigned i = 0; i < CLIENTS; i++) {
        perform(&p, i, make_own);
        ck_assert(fsm_has_credit(fsm_of(&p), p.workers[i].dir));
    }
    perform_on_all(&p, put_bytes_until_refused);
    run(&p, 7000);
    for (unsigned i = 0; i < CLIENTS; i++)
        bytes += p.workers[i].bytes;
    ck_assert_uint_eq(bytes, 80 * MIB);
    ck_assert(quota_of(&p, &q) && q.used.bytes == bytes && q.reserved == 0);
}
END_TEST

static void cross_the_border(struct actor *a)
{
    struct worker *w = a->arg;
    uint64_t inside = w->dir, large;

    w->dir = dir_new(a, tc_client_root(a->cl->tc), "outside");
    ck_assert_int_eq(put(a, w, 0), 0);
    ck_assert_int_eq(put(a, w, 0), 0);
    large = a->ino;
    ck_assert_int_eq(a_truncate(a, large, 200 * MIB), 0);
    ck_assert_int_eq(a_link(a, large, inside, "link"), -TC_E_XDEV);
    ck_assert_int_eq(put(a, w, 200 * MIB), 0);
    ck_assert(fsm_has_credit(fsm_of(w->p), inside));
    ck_assert_int_eq(a_rename(a, w->dir, "0.2", inside, "moved", 0), -TC_E_DQUOT);
    ck_assert_int_eq(put(a, w, 100 * MIB), 0); /* It fits exactly, once the credit has been recalled. */
    ck_assert_int_eq(a_rename(a, w->dir, "0.3", inside, "moved", 0), 0);
    w->done = true;
}

/* The client holds both directories, and still asks the leader. */
START_TEST(moves_and_links_into_a_quota)
{
    static struct play p;

    play_start(&p, 100 * MIB, 0);
    perform(&p, 0, make_own);
    perform(&p, 0, cross_the_border);
}
END_TEST

START_TEST(lowering_the_limit)
{
    static struct play p;

    play_start(&p, 0, 100000);
    perform(&p, 0, make_own);
    ck_assert(fsm_has_credit(fsm_of(&p), p.workers[0].dir));
    quota_set(&p, 0, 10);
    perform(&p, 0, put_until_refused);
    ck_assert_uint_eq(p.workers[0].made, 9);
}
END_TEST

static uint64_t seed;

/* Client 0 is taken over whenever it is killed, and leaders are killed too. */
static bool fill_through_faults(struct scene *s, const uint64_t off[RULE_LAYERS])
{
    static struct play p = {.faults = true};
    struct client *cl;
    struct fsm_quota q;

    (void)off;
    p.s.seed = seed;
    play_start(&p, 0, 1300);
    s->c = p.s.c;
    cl = &p.s.c->clients[0];
    client_kill(cl);
    ck_assert_int_eq(takeover_mem_open(-1, &cl->keep), 0);
    client_boot(cl);
    for (unsigned i = 0; i < 2; i++) {
        perform(&p, i, make_own);
        start(&p, i, put_until_refused);
    }
    for (unsigned i = 0; i < 4; i++) {
        struct member *m;

        run(&p, sim_below(sim_rng(s->c->s), 200));
        m = sim_below(sim_rng(s->c->s), 2) ? cluster_leader(s->c) : NULL;
        if (m) {
            member_kill(m);
            member_boot(m);
        } else {
            client_kill(cl);
            client_boot(cl);
        }
    }
    finish(&p, 0);
    finish(&p, 1);
    run(&p, 2000);
    return !quota_of(&p, &q) || q.used.files + q.used.dirs != 1300;
}

START_TEST(through_faults)
{
    const char *more = getenv("TC_SEEDS");
    uint64_t seeds = more ? strtoull(more, NULL, 10) : 2;

    for (seed = seed_offset() + 1; seed <= seed_offset() + seeds; seed++)
        ck_assert_msg(case_outcome(fill_through_faults, NULL) == 0, "seed %lu", seed);
}
END_TEST

/* ---- in a shared directory ---- */

/* It makes the calls of the kernel's open(O_CREAT), and checks that the directory shows every create that has returned. */
static void put_shared(struct actor *a)
{
    struct worker *w = a->arg;

    w->dir = w->p->top;
    for (unsigned i = 0; i < w->goal; i++) {
        unsigned before = made_by_all(w->p), other = (a->cl->index + 1) % CLIENTS, next = w->p->workers[other].made;
        uint64_t began = env_now(a->cl->tc->env);
        char name[24];

        ck_assert_int_eq(a_getattr(a, w->dir), 0);
        ck_assert_uint_ge(a->size, before);
        (void)snprintf(name, sizeof name, "%u.%u", other, next);
        (void)a_lookup(a, w->dir, name); /* If this is cached as absent, the next round finds out. */
        (void)snprintf(name, sizeof name, "%u.%u", other, next - 1);
        ck_assert(next == 0 || a_lookup(a, w->dir, name) == 0);
        ck_assert_int_eq(put(a, w, 0), 0);
        ck_assert(!w->p->syncs || a_fsync_dir(a, w->dir) == 0);
        w->p->longest = MAX(w->p->longest, env_now(a->cl->tc->env) - began);
        actor_sleep(a, CREATE_NS);
    }
    w->done = true;
}

static void stat_often(struct actor *a)
{
    struct worker *w = a->arg;

    for (unsigned i = 0; i < w->goal; i++)
        ck_assert_int_eq(a_getattr(a, w->p->top), 0);
    w->done = true;
}

static uint64_t requests_for_stats(struct play *p, unsigned n)
{
    const struct tc_client *c = p->s.c->clients[1].tc;
    uint64_t before = c->stats.rpcs;

    p->workers[1].goal = n;
    perform(p, 1, stat_often);
    return c->stats.rpcs - before;
}

START_TEST(shared_directory)
{
    static struct play p = {.syncs = true};

    play_start(&p, 0, 0);
    for (unsigned i = 0; i < CLIENTS; i++)
        p.workers[i].goal = 100;
    perform_on_all(&p, put_shared);
    ck_assert_uint_le(recalls(&p), 100);                  /* With read leases, each of the 400 creates would need three. */
    ck_assert_uint_le(requests_for_stats(&p, 6000), 5000); /* A client that mostly reads gets its lease back ... */
    run(&p, 11000);
    perform_on_all(&p, put_shared);
    run(&p, 1100);
    ck_assert_uint_le(requests_for_stats(&p, 100), 10); /* ... and so does any client, once the changes have stopped. */
}
END_TEST

/* ---- in turns ---- */

static uint64_t lookups_sent(const struct play *p)
{
    uint64_t n = 0;

    for (unsigned i = 0; i < CLIENTS; i++)
        n += p->s.c->clients[i].tc->stats.lookups - p->s.c->clients[i].tc->stats.lookup_hits;
    return n;
}

/* Makes the calls of open(O_CREAT | O_EXCL). All clients compete for every eighth name. */
static void put_same_names(struct actor *a)
{
    struct worker *w = a->arg;

    for (unsigned i = 0; i < w->goal; i++) {
        bool contested = i % 8 == 0;
        uint64_t began = env_now(a->cl->tc->env);
        char name[24];
        int r;

        (void)snprintf(name, sizeof name, "%u.%u", contested ? CLIENTS : a->cl->index, i);
        ck_assert_int_eq(a_getattr(a, w->p->top), 0);
        r = a_lookup(a, w->p->top, name);
        if (r == -TC_E_NOENT) {
            r = a_make(a, w->p->top, name, S_IFREG | 0644, true);
            w->made += r == 0;
        }
        ck_assert_msg(r == 0 || (contested && r == -TC_E_EXIST), "%s: %d", name, r);
        w->p->longest = MAX(w->p->longest, env_now(a->cl->tc->env) - began);
        actor_sleep(a, CREATE_NS);
    }
    ck_assert_int_eq(a_fsync_dir(a, w->p->top), 0); /* A create of an existing name would have been lost. */
    w->done = true;
}

static void count_names(struct actor *a)
{
    struct worker *w = a->arg;

    ck_assert_int_eq(a_getattr(a, w->p->top), 0);
    ck_assert_uint_eq(a->size, made_by_all(w->p));
    w->done = true;
}

static uint64_t entries_in_turns(struct play *p, actor_fn *fn)
{
    uint64_t before;

    play_start(p, 0, 0);
    before = entries(p);
    for (unsigned i = 0; i < CLIENTS; i++)
        p->workers[i].goal = 400;
    perform_on_all(p, fn);
    perform(p, 0, count_names);
    return entries(p) - before;
}

START_TEST(turns_are_cheap_and_fair)
{
    static struct play p;

    ck_assert_uint_le(entries_in_turns(&p, put_same_names), 400);
    ck_assert_uint_eq(made_by_all(&p), CLIENTS * 350 + 50);
    ck_assert_uint_le(lookups_sent(&p), 400); /* of 1600, and 150 of them find another client's file */
    ck_assert_uint_lt(p.longest, 150 * NS_PER_MS); /* a round of four turns on the simulated disks */
}
END_TEST

START_TEST(turns_are_coherent)
{
    static struct play p;

    (void)entries_in_turns(&p, put_shared);
    for (unsigned i = 0; i < CLIENTS; i++)
        ck_assert_uint_gt(p.s.c->clients[i].tc->stats.behind_ops, 0);
}
END_TEST

START_TEST(no_turns_below_the_level)
{
    static struct play p = {.s.level = LEVEL_SAFEGUARDS - 1};

    ck_assert_uint_ge(entries_in_turns(&p, put_same_names), 1200);
}
END_TEST

static void look_up_missing_names(struct actor *a)
{
    struct worker *w = a->arg;
    uint64_t began = env_now(a->cl->tc->env);

    for (unsigned i = 0; i < 100; i++) {
        char name[24];

        (void)snprintf(name, sizeof name, "missing%u", i);
        ck_assert_int_eq(a_lookup(a, w->p->top, name), -TC_E_NOENT);
    }
    ck_assert_uint_le(env_now(a->cl->tc->env) - began, 500 * NS_PER_MS); /* One turn for each lookup would be more than 1.3 s. */
    w->done = true;
}

START_TEST(turns_yield_to_a_reader)
{
    static struct play p;
    struct fsm_lease lease;

    play_start(&p, 0, 0);
    for (unsigned i = 1; i < CLIENTS; i++) {
        p.workers[i].goal = 1000;
        start(&p, i, put_same_names);
    }
    run(&p, 200);
    for (unsigned i = 0; i < 20 && !fsm_lease(fsm_of(&p), p.top, &lease); i++)
        scene_run(&p.s, 1);
    ck_assert(fsm_lease(fsm_of(&p), p.top, &lease));
    perform(&p, 0, look_up_missing_names);
    ck_assert(!p.workers[1].done);
}
END_TEST

/* Each new leader starts another name log. */
static bool turns_through_faults(struct scene *s, const uint64_t off[RULE_LAYERS])
{
    static struct play p;

    (void)off;
    p.s.seed = seed;
    play_start(&p, 0, 0);
    s->c = p.s.c;
    for (unsigned i = 0; i < CLIENTS; i++) {
        p.workers[i].goal = 400;
        start(&p, i, put_same_names);
    }
    for (unsigned i = 0; i < 3; i++) {
        struct member *m;

        run(&p, 50 + sim_below(sim_rng(s->c->s), 100));
        m = cluster_leader(s->c);
        if (m) {
            member_kill(m);
            member_boot(m);
        }
        run(&p, 500);
    }
    for (unsigned i = 0; i < CLIENTS; i++)
        finish(&p, i);
    perform(&p, 0, count_names);
    return made_by_all(&p) != CLIENTS * 350 + 50;
}

START_TEST(turns_and_leader_changes)
{
    const char *more = getenv("TC_SEEDS");
    uint64_t seeds = more ? strtoull(more, NULL, 10) : 2;

    for (seed = seed_offset() + 1; seed <= seed_offset() + seeds; seed++)
        ck_assert_msg(case_outcome(turns_through_faults, NULL) == 0, "seed %lu", seed);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {creates_are_batched,          not_below_the_level, to_the_last_file, credit_of_a_dead_client,
                                  takeover_of_a_refused_create,
                                  to_the_last_byte,             lowering_the_limit,  through_faults,   shared_directory,
                                  moves_and_links_into_a_quota, small_files_share_requests,
                                  turns_are_cheap_and_fair,     turns_are_coherent,  no_turns_below_the_level,
                                  turns_yield_to_a_reader,      turns_and_leader_changes};

    return cases_run("creates", tests, ARRAY_SIZE(tests));
}
