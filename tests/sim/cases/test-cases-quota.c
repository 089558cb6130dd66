/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases in which clients fill a quota to the last byte while clients, metadata servers and storage nodes die (PROTOCOL 15.2 to
 * 15.5). Used and reserved space together must never exceed the limit. In the end the file sizes must add up to the limit, and every
 * acknowledged byte must be present.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "client/inodes/inodes.h"
#include "meta/quota/quota.h"
#include "meta/server/server.h"
#include "sim/scene.h"
#include "unit/seed-offset.h"

enum { FILLERS = 4, FILES = 400, LARGEST = 100000 };
#define LIMIT (UINT64_C(1) << 21)

struct filler {
    struct play *p;
    uint64_t sizes[FILES], kills[FILES]; /* as acknowledged; of the client till then */
    unsigned n;
    bool full;
};

struct play {
    struct scene s;
    struct filler fillers[FILLERS];
    uint64_t dir;
    uint64_t limit; /* 0: LIMIT */
    uint64_t size;  /* of the file that fill_and_close() makes */
    const char *failed;
};

static void set_up(struct actor *a)
{
    struct play *p = a->arg;

    if (!actor_ready(a) || a_make(a, tc_client_root(a->cl->tc), "q", S_IFDIR | 0755, true))
        p->failed = "making the directory";
    p->dir = a->ino;
    p->s.written = true;
}

/* One file of @size bytes, or what became of it. */
static int put(struct actor *a, struct filler *f, uint64_t size)
{
    static uint8_t data[LARGEST];
    struct tc_file *file;
    char name[16];
    int r;

    (void)snprintf(name, sizeof name, "%u.%u", a->cl->index, f->n);
    f->sizes[f->n] = 0;
    f->kills[f->n++] = a->cl->kills;
    r = a_make(a, f->p->dir, name, S_IFREG | 0644, false);
    if (r == 0)
        r = a_open(a, a->ino, TC_OPEN_READ | TC_OPEN_WRITE, &file);
    if (r)
        return r;
    r = a_write(a, file, data, size, 0, false);
    if (r == 0)
        f->sizes[f->n - 1] = size;
    a_release(a, file, f->kills[f->n - 1]);
    return r;
}

static void fill(struct actor *a)
{
    struct filler *f = a->arg;
    uint64_t most = LARGEST;

    while (most && f->n < FILES && actor_ready(a)) {
        int r = put(a, f, 1 + sim_below(&a->rng, most));

        if (r == -TC_E_DQUOT)
            most /= 4;
        else if (r && r != ACTOR_KILLED)
            f->p->failed = tc_error_name(r);
        actor_sleep(a, 5 * NS_PER_MS);
    }
    f->full = true;
}

static void check_sizes(struct actor *a)
{
    struct play *p = a->arg;
    uint64_t sum = 0;

    if (!actor_ready(a) || a_list(a, p->dir))
        p->failed = "reading the directory";
    for (unsigned i = 0; i < FILLERS; i++) {
        struct filler *f = &p->fillers[i];

        for (unsigned k = 0; k < f->n; k++) {
            char name[16];

            (void)snprintf(name, sizeof name, "%u.%u", i, k);
            if (a_lookup(a, p->dir, name))
                continue; /* never made */
            sum += a->size;
            if (f->kills[k] == p->s.c->clients[i].kills && a->size < f->sizes[k])
                p->failed = "a file lacks what was acknowledged";
        }
    }
    p->s.n = sum;
    p->s.ended = true;
}

static bool look(struct play *p, struct fsm_quota *q)
{
    struct member *m = cluster_leader(p->s.c);

    if (!m || !m->server || !fsm_quota_of(meta_server_fsm(m->server), p->dir, q))
        return false;
    ck_assert_msg(q->used.bytes + q->deleted + q->reserved <= p->limit, "%llu bytes are used, and %llu reserved",
                  (unsigned long long)(q->used.bytes + q->deleted), (unsigned long long)q->reserved);
    return true;
}

static void run(struct play *p, uint64_t ms)
{
    struct fsm_quota q;

    for (uint64_t t = 0; t < ms; t += 10) {
        scene_run(&p->s, 10);
        (void)look(p, &q);
        ck_assert_msg(!p->failed, "%s", p->failed);
    }
}

/* Starts a cluster that has a directory with a quota. */
static void start(struct play *p, unsigned clients, const uint64_t off[RULE_LAYERS])
{
    struct fsm_quota q;

    p->limit = p->limit ? p->limit : LIMIT;
    ck_assert(scene_start(&p->s, clients, off));
    actor_new(&p->s.c->clients[0], set_up, p);
    ck_assert(scene_wait(&p->s, &p->s.written, 5000));
    for (unsigned i = 0; i < 100; i++) {
        struct member *m = cluster_leader(p->s.c);

        if (m && fsm_quota_of(meta_server_fsm(m->server), p->dir, &q))
            break;
        cluster_say_quota(p->s.c, &(struct quota_req){.dir = p->dir, .mask = QUOTA_BYTES, .bytes = p->limit});
        scene_run(&p->s, 100);
    }
    ck_assert(look(p, &q));
}

static bool all_full(const struct play *p)
{
    for (unsigned i = 0; i < FILLERS; i++) {
        if (!p->fillers[i].full)
            return false;
    }
    return true;
}

static void strike(struct play *p, struct sim_rng *rng)
{
    struct client *cl = &p->s.c->clients[sim_below(rng, FILLERS)];
    struct store *store = &p->s.c->stores[sim_below(rng, 3)];
    struct member *m = cluster_leader(p->s.c);
    unsigned what = (unsigned)sim_below(rng, 3);

    if (what == 0)
        client_kill(cl);
    else if (what == 1)
        store_kill(store);
    else if (m)
        member_kill(m);
    run(p, 100 + sim_below(rng, 1500));
    if (what == 0)
        client_boot(cl);
    else if (what == 1)
        store_boot(store);
    else if (m)
        member_boot(m);
}

static void play(struct play *p, const uint64_t off[RULE_LAYERS], unsigned strikes)
{
    struct filler *last = &p->fillers[0];
    struct fsm_quota q = {0};

    start(p, FILLERS, off);
    for (unsigned i = 0; i < FILLERS; i++) {
        p->fillers[i].p = p;
        actor_new(&p->s.c->clients[i], fill, &p->fillers[i]);
    }
    for (unsigned i = 0; i < strikes; i++) {
        run(p, sim_below(sim_rng(p->s.c->s), 300));
        strike(p, sim_rng(p->s.c->s));
    }
    for (unsigned i = 0; i < 600 && !all_full(p); i++)
        run(p, 100);
    ck_assert(all_full(p));
    run(p, 15000); /* what the dead had reserved is free */
    last->full = false;
    actor_new(&p->s.c->clients[0], fill, last);
    for (unsigned i = 0; i < 600 && !last->full; i++)
        run(p, 100);
    for (unsigned i = 0; i < 100 && !(look(p, &q) && !q.reserved); i++)
        run(p, 100);
    actor_new(&p->s.c->clients[1], check_sizes, p);
    ck_assert(scene_wait(&p->s, &p->s.ended, 60000));
    ck_assert_msg(!p->failed, "%s", p->failed);
    ck_assert_uint_eq(p->s.n, LIMIT);
    ck_assert_uint_eq(q.used.bytes, LIMIT);
}

START_TEST(to_the_last_byte)
{
    static struct play p;

    play(&p, NULL, 0);
}
END_TEST

/* Fills the quota with a deleted file, and keeps that open. */
static void hold_deleted(struct actor *a)
{
    static uint8_t data[LIMIT / 32];
    struct play *p = a->arg;
    struct tc_file *file;
    int r = actor_ready(a) ? a_make(a, p->dir, "deleted", S_IFREG | 0644, true) : -TC_E_IO;

    if (r == 0)
        r = a_open(a, a->ino, TC_OPEN_READ | TC_OPEN_WRITE, &file);
    if (r == 0)
        r = a_unlink(a, p->dir, "deleted", false);
    for (uint64_t off = 0; r == 0 && off <= LIMIT; off += sizeof(data))
        r = a_write(a, file, data, sizeof(data), off, false);
    if (r != -TC_E_DQUOT)
        p->failed = "a deleted file grows past the quota";
    p->s.ended = true;
}

static void put_byte(struct actor *a)
{
    struct filler *f = a->arg;

    f->full = !actor_ready(a) || put(a, f, 1) == -TC_E_DQUOT;
    f->p->s.ended = true;
}

static bool is_full(struct play *p)
{
    p->s.ended = false;
    p->fillers[1].p = p;
    actor_new(&p->s.c->clients[1], put_byte, &p->fillers[1]);
    ck_assert(scene_wait(&p->s, &p->s.ended, 60000));
    return p->fillers[1].full;
}

/* It counts through a change of leaders, and until the session of its client ends (PROTOCOL 15.9). */
START_TEST(deleted_and_open)
{
    static struct play p;
    struct member *leader;
    struct fsm_quota q;

    start(&p, 2, NULL);
    actor_new(&p.s.c->clients[0], hold_deleted, &p);
    ck_assert(scene_wait(&p.s, &p.s.ended, 60000));
    ck_assert(is_full(&p));
    leader = cluster_leader(p.s.c);
    member_kill(leader);
    ck_assert(is_full(&p));
    member_boot(leader);
    run(&p, 3000);
    ck_assert(look(&p, &q) && q.deleted == LIMIT);
    client_kill(&p.s.c->clients[0]);
    ck_assert(!is_full(&p)); /* the write waits for the end of that session */
    ck_assert(look(&p, &q) && q.deleted == 0);
}
END_TEST

/* Makes a file below the quota, and closes it. */
static void fill_and_close(struct actor *a)
{
    struct play *p = a->arg;
    struct tc_file *file;

    ck_assert_int_eq(a_make(a, p->dir, "closed", S_IFREG | 0644, true), 0);
    p->s.ino = a->ino;
    ck_assert_int_eq(a_open(a, a->ino, TC_OPEN_WRITE, &file), 0);
    ck_assert_int_eq(a_write(a, file, "x", 1, p->size - 1, false), 0);
    ck_assert_int_eq(a_fsync(a, file), 0);
    a_release(a, file, a->cl->kills);
    p->s.ended = true;
}

static void start_with_file(struct play *p, const uint64_t off[RULE_LAYERS])
{
    start(p, 2, off);
    actor_new(&p->s.c->clients[0], fill_and_close, p);
    ck_assert(scene_wait(&p->s, &p->s.ended, 60000));
    p->s.ended = false;
}

static void delete_and_put_byte(struct actor *a)
{
    const struct filler *f = a->arg;

    ck_assert_int_eq(a_unlink(a, f->p->dir, "closed", false), 0);
    put_byte(a);
}

/* A client that was cut off lists a deleted file when it returns. It must be asked whether that is open before a writer is refused. */
START_TEST(deleted_while_cut_off)
{
    static struct play p;

    p.size = LIMIT;
    start_with_file(&p, NULL);
    scene_cut(&p.s, 0, true, true, true);
    p.fillers[1].p = &p;
    actor_new(&p.s.c->clients[1], delete_and_put_byte, &p.fillers[1]);
    scene_run(&p.s, 3000);
    member_kill(cluster_leader(p.s.c));
    scene_run(&p.s, 4000);
    scene_cut(&p.s, 0, true, true, false);
    ck_assert(scene_wait(&p.s, &p.s.ended, 60000));
    ck_assert(!p.fillers[1].full);
}
END_TEST

static void overwrite_and_close(struct actor *a)
{
    struct play *p = a->arg;
    struct tc_file *file;

    ck_assert_int_eq(a_lookup(a, p->dir, "closed"), 0);
    ck_assert_int_eq(a_open(a, a->ino, TC_OPEN_WRITE, &file), 0);
    ck_assert_int_eq(a_write(a, file, "y", 1, 0, false), 0);
    ck_assert_int_eq(a_fsync(a, file), 0);
    a_release(a, file, a->cl->kills);
    p->s.replaced = true;
}

/* The first client has closed a file whose size is committed, and still has its write lease. */
static struct cluster *start_with_idle_writer(struct play *p, const uint64_t off[RULE_LAYERS])
{
    start_with_file(p, off);
    scene_run(&p->s, 3000); /* The idle lease ends, which commits the size. */
    actor_new(&p->s.c->clients[0], overwrite_and_close, p);
    ck_assert(scene_wait(&p->s, &p->s.replaced, 5000));
    return p->s.c;
}

/* It creates its file before the cut, so that the other client is asked for nothing but its write lease afterwards. */
static void delete_cut_and_write(struct actor *a)
{
    struct play *p = a->arg;
    struct tc_file *file;

    ck_assert_int_eq(a_make(a, p->dir, "new", S_IFREG | 0644, true), 0);
    ck_assert_int_eq(a_open(a, a->ino, TC_OPEN_WRITE, &file), 0);
    ck_assert_int_eq(a_unlink(a, p->dir, "closed", false), 0);
    scene_cut(&p->s, 0, true, true, true);
    p->s.status = a_write(a, file, "x", 1, 0, false);
    p->s.ended = true;
}

static bool has_revoked(struct cluster *c)
{
    struct fsm_session session;

    return fsm_session(meta_server_fsm(cluster_leader(c)->server), c->clients[0].tc->link.session, &session) && session.incarnation > 1;
}

static bool returns;
static uint64_t delay_ms;

static bool delete_before_revocation(struct scene *s, const uint64_t off[RULE_LAYERS])
{
    static struct play p = {.s.ttl_ms = 10000, .size = LIMIT};

    s->c = start_with_idle_writer(&p, off);
    scene_run(&p.s, delay_ms);
    actor_new(&s->c->clients[1], delete_cut_and_write, &p);
    ck_assert(cluster_run(s->c, sim_now(s->c->s) + (10 * NS_PER_S), has_revoked));
    scene_cut(&p.s, 0, true, true, !returns);
    ck_assert(scene_wait(&p.s, &p.s.ended, 60000));
    return p.s.status != 0;
}

/* A revoked write lease does not show that a deleted file is open, whether its holder stays away or returns between two retries. */
START_TEST(deleted_and_revoked)
{
    ck_assert_int_eq(case_outcome(delete_before_revocation, NULL), 0);
    returns = true;
    for (delay_ms = 0; delay_ms < 160; delay_ms += 40)
        ck_assert_msg(case_outcome(delete_before_revocation, NULL) == 0, "after %lu ms", delay_ms);
}
END_TEST

static void delete_and_write(struct actor *a)
{
    struct play *p = a->arg;
    struct tc_file *file;

    ck_assert(actor_ready(a));
    ck_assert_int_eq(a_unlink(a, p->dir, "closed", false), 0);
    ck_assert_int_eq(a_make(a, p->dir, "next", S_IFREG | 0644, true), 0);
    ck_assert_int_eq(a_open(a, a->ino, TC_OPEN_WRITE, &file), 0);
    p->s.status = a_write(a, file, "x", 1, LIMIT - 1, false);
    p->s.ended = true;
}

static bool delete_during_downgrade(struct scene *s, const uint64_t off[RULE_LAYERS])
{
    static struct play p = {.size = LIMIT};

    s->c = start_with_idle_writer(&p, off);
    p.s.holds[0] = (struct hold){.type = MSG_COMMIT, .kind = WIRE_REQUEST, .ns = 80 * NS_PER_MS, .times = 1};
    while (p.s.holds[0].times)
        scene_run(&p.s, 1);
    scene_run(&p.s, delay_ms);
    actor_new(&s->c->clients[1], delete_and_write, &p);
    ck_assert(scene_wait(&p.s, &p.s.ended, 60000));
    return p.s.status != 0;
}

/* The idle writer's downgrade crosses the recall, and leaves a read lease about which nobody has asked. */
START_TEST(deleted_and_downgraded)
{
    for (delay_ms = 0; delay_ms < 80; delay_ms += 20)
        ck_assert_msg(case_outcome(delete_during_downgrade, NULL) == 0, "after %lu ms", delay_ms);
}
END_TEST

/* The first write has to wait for the other file's reservation, and the second for the news that it is closed. */
static void grow_twice(struct actor *a)
{
    struct play *p = a->arg;
    struct tc_file *file, *other;

    ck_assert_int_eq(a_make(a, p->dir, "growing", S_IFREG | 0644, true), 0);
    ck_assert_int_eq(a_open(a, a->ino, TC_OPEN_WRITE, &file), 0);
    ck_assert_int_eq(a_write(a, file, "x", 1, LIMIT - p->size - 1, false), 0);
    ck_assert_int_eq(a_fsync(a, file), 0);
    ck_assert_int_eq(a_lookup(a, p->dir, "closed"), 0);
    ck_assert_int_eq(a_open(a, a->ino, TC_OPEN_READ, &other), 0);
    ck_assert_int_eq(a_unlink(a, p->dir, "closed", false), 0);
    a_release(a, other, a->cl->kills);
    ck_assert_int_eq(a_write(a, file, "x", 1, LIMIT - 1, false), 0);
    p->s.ended = true;
}

/* The round of recalls for a write that has since got its space with a new lease does not count for the next write. */
START_TEST(refused_twice)
{
    static struct play p = {.size = LIMIT / 2};

    start_with_file(&p, NULL);
    actor_new(&p.s.c->clients[1], grow_twice, &p);
    ck_assert(scene_wait(&p.s, &p.s.ended, 60000));
}
END_TEST

/* The client does not have the other file's name cached, so its unlink cannot say that the file is closed. */
static void grow_after_deletion(struct actor *a)
{
    struct play *p = a->arg;
    struct tc_file *file, *other;

    ck_assert_int_eq(a_make(a, p->dir, "growing", S_IFREG | 0644, true), 0);
    ck_assert_int_eq(a_open(a, a->ino, TC_OPEN_WRITE, &file), 0);
    ck_assert_int_eq(a_write(a, file, "x", 1, p->limit - (16 << 20) - 1, false), 0);
    ck_assert_int_eq(a_fsync(a, file), 0);
    actor_sleep(a, 100 * NS_PER_MS);
    ck_assert_int_eq(a_open(a, p->s.ino, TC_OPEN_READ, &other), 0);
    a_release(a, other, a->cl->kills);
    ck_assert_int_eq(a_unlink(a, p->dir, "closed", false), 0);
    ck_assert_int_eq(a_write(a, file, "x", 1, p->limit - 1, false), 0);
    p->s.ended = true;
}

/* A client that flushes a large file asks for 16 MiB more, and does not retry. That round of recalls does not count for a later write. */
START_TEST(refused_ahead_of_need)
{
    static struct play p = {.limit = 96 << 20, .size = 4 << 20};

    start_with_file(&p, NULL);
    actor_new(&p.s.c->clients[1], grow_after_deletion, &p);
    ck_assert(scene_wait(&p.s, &p.s.ended, 60000));
}
END_TEST

static void write_past_limit(struct actor *a)
{
    struct play *p = a->arg;
    struct tc_file *file;

    ck_assert_int_eq(a_make(a, p->dir, "shared", S_IFREG | 0644, false), 0);
    ck_assert_int_eq(a_open(a, a->ino, TC_OPEN_WRITE, &file), 0);
    ck_assert_int_eq(a_write(a, file, "x", 1, ++p->s.n, false), -TC_E_DQUOT);
    p->s.ended = ++p->s.done == FILLERS;
}

/* Concurrent writes to one file ask for different sizes in turn. They must not restart each other's rounds until they time out. */
START_TEST(refused_together)
{
    static struct play p = {.s.n = LIMIT};

    start(&p, 2, NULL);
    actor_new(&p.s.c->clients[0], hold_deleted, &p);
    ck_assert(scene_wait(&p.s, &p.s.ended, 60000));
    p.s.ended = false;
    p.s.holds[0] = (struct hold){.type = MSG_RECALL_ACK, .kind = WIRE_REQUEST, .ns = 200 * NS_PER_MS, .times = 1000};
    for (unsigned i = 0; i < FILLERS; i++) {
        actor_new(&p.s.c->clients[1], write_past_limit, &p);
        scene_run(&p.s, 35);
    }
    ck_assert(scene_wait(&p.s, &p.s.ended, 10000));
}
END_TEST

static uint64_t seed;

static bool random_deaths(struct scene *s, const uint64_t off[RULE_LAYERS])
{
    static struct play p;

    p.s.seed = seed;
    p.s.behind = seed % 2;
    play(&p, off, 8);
    s->c = p.s.c;
    return false;
}

START_TEST(through_deaths)
{
    const char *more = getenv("TC_SEEDS");
    uint64_t seeds = more ? strtoull(more, NULL, 10) : 4;

    for (seed = seed_offset() + 1; seed <= seed_offset() + seeds; seed++)
        ck_assert_msg(case_outcome(random_deaths, NULL) == 0, "seed %lu", seed);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {to_the_last_byte, deleted_and_open, deleted_while_cut_off, deleted_and_revoked, refused_twice,
                                  deleted_and_downgraded, refused_ahead_of_need, refused_together, through_deaths};

    return cases_run("quota", tests, ARRAY_SIZE(tests));
}
