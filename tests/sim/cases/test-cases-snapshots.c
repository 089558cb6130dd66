/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases for snapshots in a whole cluster (PROTOCOL 13). Two clients write numbered records, each into its own files, while
 * snapshots are taken and metadata servers and storage nodes die. Each snapshot must contain a prefix of the records that includes all
 * those acknowledged before it was requested, and must read the same every time.
 *
 * Record n overwrites block n % BLOCKS of a file, so most of what a snapshot contains no longer exists in the live file.
 */
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "common/wire/schema.h"
#include "sim/scene.h"
#include "unit/seed-offset.h"

enum { WRITERS = 2, BLOCKS = 24, SNAPSHOTS = 8 };

struct shot {
    uint64_t dir;
    uint64_t before[WRITERS], after[WRITERS]; /* acknowledged before, begun by the end */
    uint64_t has[WRITERS];                    /* as it was first read; 0: not yet */
    bool gone;
};

struct play {
    struct scene s;
    struct shot shots[SNAPSHOTS];
    uint64_t begun[WRITERS], acked[WRITERS];
    unsigned made, rounds; /* how often all were read */
    bool stop, ended;
    unsigned want;   /* so many are to be made */
    unsigned remove; /* so many are to be removed, from the second on */
    const char *failed;
};

static void write_records(struct actor *a)
{
    struct play *p = a->arg;
    unsigned me = a->cl == &p->s.c->clients[0] ? 0 : 1;
    uint8_t data[BLOCK_SIZE] = {0};
    struct tc_file *f;

    if (!actor_ready(a) || a_make(a, tc_client_root(a->cl->tc), me ? "b" : "a", S_IFREG | 0644, true) ||
        a_open(a, a->ino, TC_OPEN_READ | TC_OPEN_WRITE, &f)) {
        p->failed = "making a file";
        return;
    }
    for (uint64_t n = 1; !p->stop; n++) {
        memcpy(data, &n, sizeof n);
        p->begun[me] = n;
        if (a_write(a, f, data, sizeof data, n % BLOCKS * BLOCK_SIZE, false)) {
            p->failed = "writing a record";
            return;
        }
        p->acked[me] = n;
        if (n % 10 == 0)
            (void)a_fsync(a, f);
        actor_sleep(a, 3 * NS_PER_MS);
    }
}

/* The last record in the file; UINT64_MAX: it is not a prefix. */
static uint64_t records(const uint8_t *data, size_t len)
{
    uint64_t last = 0;

    for (size_t at = 0; at + BLOCK_SIZE <= len; at += BLOCK_SIZE) {
        uint64_t n;

        memcpy(&n, data + at, sizeof n);
        last = MAX(last, n);
    }
    for (uint64_t b = 0; b < BLOCKS; b++) {
        uint64_t want = last < b ? 0 : last - (last - b) % BLOCKS, n = 0;

        if ((b + 1) * BLOCK_SIZE <= len)
            memcpy(&n, data + b * BLOCK_SIZE, sizeof n);
        if (n != want)
            return UINT64_MAX;
    }
    return last;
}

static const char *read_shot(struct actor *a, struct shot *shot)
{
    for (unsigned w = 0; w < WRITERS; w++) {
        struct tc_file *f;
        uint64_t has;

        if (a_lookup(a, shot->dir, w ? "b" : "a") || a_open(a, a->ino, TC_OPEN_READ, &f))
            return "opening a file of a snapshot";
        if (a_read(a, f, 0, (size_t)BLOCKS * BLOCK_SIZE))
            return "reading a file of a snapshot";
        has = records(a->data, a->len);
        a_release(a, f, a->cl->kills);
        if (has == UINT64_MAX)
            return "a snapshot has records with gaps";
        if (has < shot->before[w])
            return "a snapshot lacks what was acknowledged";
        if (has > shot->after[w])
            return "a snapshot has what was written later";
        if (shot->has[w] && shot->has[w] != has)
            return "a snapshot has changed";
        shot->has[w] = has;
    }
    return NULL;
}

static void make_and_read(struct actor *a)
{
    struct play *p = a->arg;
    uint64_t root;

    if (!actor_ready(a))
        return;
    root = tc_client_root(a->cl->tc);
    while (!p->acked[0] || !p->acked[1])
        actor_sleep(a, 5 * NS_PER_MS);
    while (!p->ended && !p->failed) {
        if (p->made < p->want) {
            struct shot *shot = &p->shots[p->made];
            char name[8] = {'s', (char)('0' + p->made)};
            int r;

            memcpy(shot->before, p->acked, sizeof shot->before);
            r = a_snapshot(a, root, name);
            if (r == -TC_E_BUSY) /* somebody did not answer in time */
                continue;
            if (r) {
                p->failed = tc_error_name(r);
                return;
            }
            memcpy(shot->after, p->begun, sizeof shot->after);
            shot->dir = a->ino;
            p->made++;
        }
        for (unsigned i = 1; i <= p->remove && !p->failed; i++) {
            char name[8] = {'s', (char)('0' + i)};
            int r = p->shots[i].gone ? 0 : a_snapshot_remove(a, root, name);

            if (r)
                p->failed = tc_error_name(r);
            p->shots[i].gone = true;
        }
        for (unsigned i = 0; i < p->made && !p->failed; i++)
            p->failed = p->shots[i].gone ? NULL : read_shot(a, &p->shots[i]);
        p->rounds++;
        actor_sleep(a, 150 * NS_PER_MS);
    }
}

static bool all_made(void *arg)
{
    struct play *p = arg;

    return p->failed || p->made == p->want;
}

static void run_until(struct play *p, bool (*fn)(void *arg), uint64_t ms)
{
    for (uint64_t t = 0; t < ms && !fn(p); t += 50)
        scene_run(&p->s, 50);
    ck_assert_msg(!p->failed, "%s", p->failed);
    ck_assert(fn(p));
}

static unsigned rounds_wanted;

static bool read_again(void *arg)
{
    struct play *p = arg;

    return p->failed || p->rounds >= rounds_wanted;
}

static void check_again(struct play *p)
{
    rounds_wanted = p->rounds + 2;
    run_until(p, read_again, 60000);
}

/* Nothing fails. */
START_TEST(prefixes)
{
    struct play p = {.s = {.snapshots = true}, .want = 5};

    ck_assert(scene_start(&p.s, 3, NULL));
    for (unsigned i = 0; i < WRITERS; i++)
        actor_new(&p.s.c->clients[i], write_records, &p);
    actor_new(&p.s.c->clients[2], make_and_read, &p);
    run_until(&p, all_made, 60000);
    check_again(&p);
}
END_TEST

/* Stores and the leader die and come back, while snapshots are made and after that. */
START_TEST(prefixes_under_faults)
{
    struct play p = {.s = {.snapshots = true}, .want = 5};
    struct member *m;

    ck_assert(scene_start(&p.s, 3, NULL));
    for (unsigned i = 0; i < WRITERS; i++)
        actor_new(&p.s.c->clients[i], write_records, &p);
    actor_new(&p.s.c->clients[2], make_and_read, &p);
    for (unsigned i = 0; i < 3; i++) {
        scene_run(&p.s, 300);
        store_kill(&p.s.c->stores[i]);
        scene_run(&p.s, 400);
        store_boot(&p.s.c->stores[i]);
        check_again(&p);
    }
    m = cluster_leader(p.s.c);
    if (m) {
        member_kill(m);
        scene_run(&p.s, 1000);
        member_boot(m);
    }
    run_until(&p, all_made, 60000);
    p.stop = true;
    check_again(&p);
}
END_TEST

/* Anything that one machine can do to the others, at any time, while snapshots come and go. */
static uint64_t seed;

static bool random_faults(struct scene *s, const uint64_t off[RULE_LAYERS])
{
    struct play p = {.s = {.snapshots = true, .seed = seed}};
    struct sim_rng *rng;

    ck_assert(scene_start(&p.s, 3, off));
    s->c = p.s.c;
    rng = sim_rng(p.s.c->s);
    for (unsigned i = 0; i < WRITERS; i++)
        actor_new(&p.s.c->clients[i], write_records, &p);
    actor_new(&p.s.c->clients[2], make_and_read, &p);
    for (unsigned round = 0; round < 10; round++) {
        struct store *store = &p.s.c->stores[sim_below(rng, 3)];
        struct member *m = sim_below(rng, 2) ? cluster_leader(p.s.c) : &p.s.c->members[sim_below(rng, 3)];
        unsigned what = (unsigned)sim_below(rng, 4);

        p.want += (unsigned)sim_below(rng, 3);
        p.want = MIN(p.want, (unsigned)SNAPSHOTS);
        scene_run(&p.s, sim_below(rng, 200));
        if (what == 0)
            store_kill(store);
        else if (what == 1)
            sim_node_pause(store->node, true);
        else if (m)
            member_kill(m);
        scene_run(&p.s, 100 + sim_below(rng, 2500));
        if (what == 0)
            store_boot(store);
        else if (what == 1)
            sim_node_pause(store->node, false);
        else if (m)
            member_boot(m);
        check_again(&p);
        if (p.made > p.remove + 2 && sim_below(rng, 3) == 0)
            p.remove++;
    }
    p.want = SNAPSHOTS;
    run_until(&p, all_made, 60000);
    p.stop = true;
    check_again(&p);
    return false;
}

START_TEST(prefixes_under_random_faults)
{
    const char *more = getenv("TC_SEEDS");
    uint64_t seeds = more ? strtoull(more, NULL, 10) : 4;

    for (seed = seed_offset() + 1; seed <= seed_offset() + seeds; seed++)
        ck_assert_msg(case_outcome(random_faults, NULL) == 0, "seed %lu", seed);
}
END_TEST

static bool placed(void *arg)
{
    struct play *p = arg;

    return p->failed || cluster_placed(p->s.c);
}

/* Some snapshots are removed, and the disk of a store is lost. What is left is read from it and one other. */
START_TEST(prefixes_of_a_new_disk)
{
    struct play p = {.s = {.snapshots = true}, .want = 5};

    ck_assert(scene_start(&p.s, 3, NULL));
    for (unsigned i = 0; i < WRITERS; i++)
        actor_new(&p.s.c->clients[i], write_records, &p);
    actor_new(&p.s.c->clients[2], make_and_read, &p);
    run_until(&p, all_made, 60000);
    p.remove = 2;
    check_again(&p);
    scene_run(&p.s, 3000);
    store_kill(&p.s.c->stores[0]);
    sim_disk_erase(sim_node_disk(p.s.c->stores[0].node));
    store_boot(&p.s.c->stores[0]);
    scene_run(&p.s, 3000);
    run_until(&p, placed, 120000);
    p.stop = true;
    for (unsigned i = 1; i < 3; i++) {
        store_kill(&p.s.c->stores[i]);
        check_again(&p);
        store_boot(&p.s.c->stores[i]);
        scene_run(&p.s, 3000);
    }
}
END_TEST

/* ---- delegations that an earlier leader granted ---- */

/*
 * Creates d and, unless the reply to that is lost, d/sub. Both are delegated to their creator. When s->replaced is set, creates "late"
 * in the deepest of them, and the batch with it is delayed.
 */
static void delegate(struct actor *a)
{
    struct scene *s = a->arg;
    uint64_t deepest;

    ck_assert(actor_ready(a));
    actor_sleep(a, 500 * NS_PER_MS);
    s->stale = true;
    ck_assert_int_eq(a_make(a, tc_client_root(a->cl->tc), "d", S_IFDIR | 0755, true), 0);
    s->ino = a->ino;
    actor_sleep(a, 100 * NS_PER_MS);
    s->holds[1].times = s->holds[1].type ? UINT_MAX : 0;
    if (!s->holds[0].type)
        ck_assert_int_eq(a_make(a, s->ino, "sub", S_IFDIR | 0755, true), 0);
    deepest = a->ino;
    while (!s->replaced)
        actor_sleep(a, 10 * NS_PER_MS);
    s->holds[2] = (struct hold){MSG_STREAM, WIRE_REQUEST, NULL, 800 * NS_PER_MS, UINT_MAX};
    ck_assert_int_eq(a_symlink(a, deepest, "late", "target"), 0);
    s->written = true;
}

static void snapshot_root(struct actor *a)
{
    struct scene *s = a->arg;

    ck_assert(actor_ready(a));
    ck_assert_int_eq(a_snapshot(a, tc_client_root(a->cl->tc), "now"), 0);
    ck_assert_int_eq(a_lookup(a, a->ino, "d"), 0);
    if (!s->holds[0].type)
        ck_assert_int_eq(a_lookup(a, a->ino, "sub"), 0);
    ck_assert_msg(a_lookup(a, a->ino, "late") == 0, "the snapshot lacks a name that was acknowledged before it");
    s->ended = true;
}

static void snapshot_delegated(struct actor *a)
{
    struct scene *s = a->arg;

    ck_assert_int_eq(a_snapshot(a, s->ino, "now"), 0);
    s->ended = true;
}

/* The leader dies while client 0 holds delegations. Replies that the scene's holds name are lost until then. */
static void change_leader_under_delegations(struct scene *s)
{
    s->behind = s->snapshots = true;
    s->ttl_ms = 20000;
    ck_assert(scene_start(s, 2, NULL));
    actor_new(&s->c->clients[0], delegate, s);
    ck_assert(scene_wait(s, &s->stale, 5000));
    scene_run(s, 300);
    member_kill(cluster_leader(s->c));
    s->holds[0].times = s->holds[1].times = 0;
    scene_run(s, 3000);
}

static void check_late_name(struct scene *s)
{
    change_leader_under_delegations(s);
    s->replaced = true;
    ck_assert(scene_wait(s, &s->written, 5000));
    actor_new(&s->c->clients[1], snapshot_root, s);
    ck_assert(scene_wait(s, &s->ended, 20000));
}

START_TEST(delegated_directory_after_leader_change)
{
    struct scene s = {0};

    change_leader_under_delegations(&s);
    actor_new(&s.c->clients[0], snapshot_delegated, &s);
    ck_assert(scene_wait(&s, &s.ended, 20000));
}
END_TEST

START_TEST(delegated_subdirectory_after_leader_change)
{
    check_late_name(&(struct scene){0});
}
END_TEST

/* The client learns of the delegation only from the new leader, which repeats the reply of the old one. */
START_TEST(delegation_in_a_repeated_reply)
{
    check_late_name(&(struct scene){.holds[0] = {MSG_MAKE, WIRE_REPLY, NULL, UINT64_MAX, UINT_MAX}});
}
END_TEST

START_TEST(delegation_in_a_repeated_batch)
{
    check_late_name(&(struct scene){.holds[1] = {MSG_STREAM, WIRE_REPLY, NULL, UINT64_MAX, 0}});
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {prefixes, prefixes_under_faults, prefixes_under_random_faults, prefixes_of_a_new_disk,
                                  delegated_directory_after_leader_change, delegated_subdirectory_after_leader_change,
                                  delegation_in_a_repeated_reply, delegation_in_a_repeated_batch};

    return cases_run("cases-snapshots", tests, ARRAY_SIZE(tests));
}
