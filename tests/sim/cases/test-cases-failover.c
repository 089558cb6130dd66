/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases that check how long clients stall when the leader is killed, in simulated time (PROTOCOL 1.2, 2.6). One client creates,
 * appends and reads, and another is idle; the new leader has to wait for the lease lists of both. TC_SEEDS sets the number of seeds, and
 * TC_VERBOSE prints the stalls of each kill.
 */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "client/inodes/inodes.h"
#include "common/base/work.h"
#include "sim/scene.h"
#include "unit/seed-offset.h"

enum { CREATE, APPEND, READ, LOOPS };
enum { KILLS = 25, ELECTION_LIMIT_MS = 600, DATA_LIMIT_MS = 150 };

struct loop {
    int (*step)(struct actor *a, struct loop *l);
    const char *file;
    struct tc_file *f;
    uint64_t steps, longest;
    bool active;
};

static const uint8_t data[4096];

static int file_new(struct actor *a, const char *name, struct tc_file **ret)
{
    int r = a_make(a, tc_client_root(a->cl->tc), name, S_IFREG | 0644, true);

    r = r ? r : a_open(a, a->ino, TC_OPEN_READ | TC_OPEN_WRITE, ret);
    r = r ? r : a_write(a, *ret, data, sizeof(data), 0, false);
    return r ? r : a_fsync(a, *ret);
}

static int create_step(struct actor *a, struct loop *l)
{
    struct tc_file *f;
    char name[32];
    int r;

    (void)snprintf(name, sizeof name, "%llu", (unsigned long long)l->steps);
    r = file_new(a, name, &f);
    if (r == 0)
        a_release(a, f, a->cl->kills);
    return r;
}

static int append_step(struct actor *a, struct loop *l)
{
    int r = a_write(a, l->f, data, 128, 0, true);

    return r ? r : a_fsync(a, l->f);
}

static int read_step(struct actor *a, struct loop *l)
{
    return a_read(a, l->f, 0, sizeof(data));
}

static void repeat(struct actor *a)
{
    struct loop *l = a->arg;

    ck_assert(actor_ready(a));
    if (l->file)
        ck_assert_int_eq(file_new(a, l->file, &l->f), 0);
    for (;; l->steps++) {
        uint64_t began = sim_now(a->c->s);

        ck_assert_int_eq(l->step(a, l), 0);
        l->longest = MAX(l->longest, sim_now(a->c->s) - began);
        actor_sleep(a, (l->active ? 20 : 400) * NS_PER_MS);
    }
}

static bool kills(struct scene *s, uint64_t seed)
{
    struct loop loops[LOOPS] = {
        [CREATE] = {.step = create_step}, [APPEND] = {.step = append_step, .file = "log"}, [READ] = {.step = read_step, .file = "read"}};
    bool in_time = true;

    *s = (struct scene){.seed = seed, .ttl_ms = 10000, .behind = seed % 2};
    ck_assert(scene_start(s, 2, NULL));
    for (unsigned i = 0; i < LOOPS; i++) /* An fsync waits for the asynchronous creates of its own client (PROTOCOL 11.14). */
        actor_new(&s->c->clients[i == APPEND && s->behind], repeat, &loops[i]);
    for (unsigned kill = 0; kill < KILLS; kill++) {
        struct member *leader;
        uint64_t steps;

        scene_run(s, 5000);
        for (unsigned i = 0; i < LOOPS; i++)
            loops[i].active = true;
        scene_run(s, 400 + sim_below(sim_rng(s->c->s), 500));
        for (unsigned i = 0; i < LOOPS; i++)
            loops[i].longest = 0;
        leader = cluster_leader(s->c);
        ck_assert_ptr_nonnull(leader);
        member_kill(leader);
        steps = loops[CREATE].steps;
        for (unsigned n = 0; n < 100 && loops[CREATE].steps < steps + 10; n++)
            scene_run(s, 100);
        ck_assert(loops[CREATE].steps >= steps + 10 && !s->c->failed);
        for (unsigned i = 0; i < LOOPS; i++) {
            bool late = loops[i].longest > (i == CREATE ? ELECTION_LIMIT_MS : DATA_LIMIT_MS) * NS_PER_MS; /* Promise: leader-fails */

            if (late || getenv("TC_VERBOSE"))
                printf("# seed %llu, kill %u, loop %u: %llu ms\n", (unsigned long long)seed, kill, i,
                       (unsigned long long)(loops[i].longest / NS_PER_MS));
            in_time = in_time && !late;
            loops[i].active = false;
        }
        member_boot(leader);
    }
    return in_time;
}

static uint64_t next_seed;

static bool stalls(struct scene *s, const uint64_t off[RULE_LAYERS])
{
    bool in_time = kills(s, next_seed);

    (void)off;
    (void)fflush(stdout);
    return !in_time;
}

START_TEST(hundred_kills)
{
    const char *more = getenv("TC_SEEDS");
    uint64_t seeds = more ? strtoull(more, NULL, 10) : 4;
    unsigned failed = 0;

    for (next_seed = seed_offset() + 1; next_seed <= seed_offset() + seeds; next_seed++)
        failed += case_outcome(stalls, NULL) != 0;
    ck_assert_uint_eq(failed, 0);
}
END_TEST

/* ---- a client with a large cache ---- */

static void creates(struct actor *a)
{
    ck_assert(actor_ready(a));
    ck_assert_int_eq(make_file(a, LEN), 0);
}

static void reads(struct actor *a)
{
    struct scene *s = a->arg;

    ck_assert_int_eq(read_file(a, LEN), 0);
    s->n = a->data[0];
    s->ended = true;
}

static uint64_t first_byte(struct scene *s)
{
    s->ended = false;
    actor_new(&s->c->clients[0], reads, s);
    ck_assert(scene_wait(s, &s->ended, 5000));
    return s->n;
}

static bool is_dropping(struct cluster *c)
{
    return c->clients[0].tc->walk.dropping;
}

/* The simulator fails on a step that visits this many inodes. The file comes last in the table. */
START_TEST(large_cache)
{
    struct scene s = {0};
    struct tc_client *c;

    ck_assert(scene_start(&s, 2, NULL));
    actor_new(&s.c->clients[1], creates, &s);
    scene_run(&s, 3000);
    c = s.c->clients[0].tc;
    c->budget.inodes = UINT32_MAX;
    for (uint64_t n = 0; n < WORK_STEP_MAX / 3; n++)
        (void)inode_get(c, UINT32_MAX + n);
    ck_assert_uint_eq(first_byte(&s), 'a');

    member_kill(cluster_leader(s.c));
    actor_new(&s.c->clients[1], replacer, &s);
    ck_assert(cluster_run(s.c, sim_now(s.c->s) + 5 * NS_PER_S, is_dropping));
    ck_assert(inode_find(c, s.ino)->held & LEASE_S);
    ck_assert(!lease_s_ok(c, inode_find(c, s.ino)));
    inode_free(c, c->walk.next); /* as an eviction would */
    ck_assert(scene_wait(&s, &s.replaced, 1000)); /* The leader would wait longer for a list that does not come. */
    ck_assert_uint_eq(inode_find(c, s.ino)->held, LEASE_O);
    ck_assert_uint_eq(first_byte(&s), 'b');
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {hundred_kills, large_cache};

    return cases_run("failover", tests, ARRAY_SIZE(tests));
}
