/* SPDX-License-Identifier: Apache-2.0 */
/* Scripted cases about how promptly and how fairly a contended file lock changes hands (PROTOCOL 9.2). */
#include <string.h>
#include <sys/stat.h>

#include "client/inodes/inodes.h"
#include "common/wire/messages/lock_notice.h"
#include "meta/fsm/fsm.h"
#include "sim/scene.h"

enum { CLIENTS = 4, WORKERS_MAX = 20 };

#define MS NS_PER_MS
#define FOREVER (60 * NS_PER_S)

static struct scene s;

/* Each worker increments a counter in the file under its exclusive lock. */
static struct job {
    unsigned workers;
    enum lock_family family;
    uint64_t section_ns, pause_ns;
    uint64_t total;
    unsigned running;
    bool stop;
} job;

static struct worker {
    uint64_t rounds, longest;
} workers[WORKERS_MAX];

static struct file_lock whole_file(uint64_t owner, enum lock_type type)
{
    return (struct file_lock){.owner = owner, .end = LOCK_END, .family = (uint8_t)job.family, .type = (uint8_t)type};
}

static void maker(struct actor *a)
{
    ck_assert(actor_ready(a));
    ck_assert_int_eq(a_make(a, tc_client_root(a->cl->tc), "f", S_IFREG | 0644, true), 0);
    s.ino = a->ino;
    s.written = true;
}

static struct tc_file *open_file(struct actor *a)
{
    struct tc_file *f;

    ck_assert(actor_ready(a));
    ck_assert_int_eq(a_open(a, s.ino, TC_OPEN_READ | TC_OPEN_WRITE, &f), 0);
    return f;
}

static void begin(void)
{
    s = (struct scene){0};
    job = (struct job){0};
    ck_assert(scene_start(&s, CLIENTS, NULL));
    actor_new(&s.c->clients[0], maker, NULL);
    ck_assert(scene_wait(&s, &s.written, 10000));
    scene_run(&s, 1500);
}

/* ---- counters ---- */

static void worker_main(struct actor *a)
{
    struct worker *w = a->arg;
    struct file_lock take = whole_file(a->index, LOCK_EXCLUSIVE), give = whole_file(a->index, LOCK_UNLOCK);
    struct tc_file *f = open_file(a);

    while (!job.stop) {
        uint64_t began = sim_now(s.c->s), value = 0;

        ck_assert_int_eq(a_lock(a, f, &take, FOREVER), 0);
        w->longest = MAX(w->longest, sim_now(s.c->s) - began);
        ck_assert_int_eq(a_read(a, f, 0, sizeof value), 0);
        memcpy(&value, a->data, a->len);
        ck_assert_uint_eq(value, job.total);
        actor_sleep(a, job.section_ns);
        value = ++job.total;
        ck_assert_int_eq(a_write(a, f, &value, sizeof value, 0, false), 0);
        ck_assert_int_eq(a_lock(a, f, &give, 0), 0);
        w->rounds++;
        actor_sleep(a, job.pause_ns ? job.pause_ns + sim_below(&a->rng, job.pause_ns) : 20 * NS_PER_US);
    }
    tc_release(a->cl->tc, f);
    s.ended = --job.running == 0;
}

static void job_start(struct job j)
{
    job = j;
    job.running = j.workers;
    for (unsigned i = 0; i < j.workers; i++)
        actor_new(&s.c->clients[i % CLIENTS], worker_main, &workers[i]);
    scene_run(&s, 500);
}

static void job_stop(void)
{
    job.stop = true;
    ck_assert(scene_wait(&s, &s.ended, 10000));
    scene_run(&s, 3000);
    ck_assert(!s.c->failed);
    for (unsigned i = 0; i < CLIENTS; i++) {
        const struct inode *ino = inode_find(s.c->clients[i].tc, s.ino);

        ck_assert(!ino || !ino->locks);
    }
}

struct result {
    uint64_t rounds, fewest, most, longest; /* of all workers, and of one */
    uint64_t entries, recalls, requests;
};

static struct result counts_now(void)
{
    struct result r = {.rounds = job.total, .entries = fsm_applied(meta_server_fsm(cluster_leader(s.c)->server))};

    for (unsigned i = 0; i < CLIENTS; i++) {
        r.recalls += s.c->clients[i].tc->stats.recalls;
        r.requests += s.c->clients[i].tc->stats.rpcs;
    }
    return r;
}

static struct result measure(uint64_t ms)
{
    struct result before = counts_now(), r;

    memset(workers, 0, sizeof workers);
    scene_run(&s, ms);
    r = counts_now();
    r.rounds -= before.rounds;
    r.entries -= before.entries;
    r.recalls -= before.recalls;
    r.requests -= before.requests;
    r.fewest = UINT64_MAX;
    for (unsigned i = 0; i < job.workers; i++) {
        r.fewest = MIN(r.fewest, workers[i].rounds);
        r.most = MAX(r.most, workers[i].rounds);
        r.longest = MAX(r.longest, workers[i].longest);
    }
    return r;
}

/* A transfer is shared by many short critical sections, and every client has its part. */
static void busy(unsigned n, enum lock_family family)
{
    struct result r;

    begin();
    job_start((struct job){.workers = n, .family = family, .section_ns = 100 * NS_PER_US});
    r = measure(1000);
    ck_assert_uint_gt(r.rounds, 5 * r.entries);
    ck_assert_uint_gt(2 * r.fewest, r.most);
    ck_assert_uint_lt(r.longest, 100 * MS);
    job_stop();
}

START_TEST(short_sections)
{
    busy(CLIENTS, LOCK_RANGES);
}
END_TEST

START_TEST(short_sections_of_many)
{
    busy(WORKERS_MAX, LOCK_FLOCK);
}
END_TEST

/* A holder that locks again at once goes to the end of the queue, and the lock is never free for as long as a polling interval. */
static void slow(unsigned n)
{
    struct result r;

    begin();
    job_start((struct job){.workers = n, .section_ns = 50 * MS});
    scene_run(&s, UINT64_C(60) * n);
    r = measure(4000);
    ck_assert_uint_gt(r.rounds, 4000 / 65);
    ck_assert_uint_le(r.most, r.fewest + 1);
    ck_assert_uint_lt(r.longest, 65 * MS * n);
    job_stop();
}

START_TEST(long_sections)
{
    slow(CLIENTS);
}
END_TEST

START_TEST(long_sections_of_many)
{
    slow(WORKERS_MAX);
}
END_TEST

/* Every critical section is on another client. It costs two entries for the lock and two for the write lease, and no recall. */
START_TEST(lease_travels)
{
    struct result r;

    begin();
    job_start((struct job){.workers = CLIENTS, .pause_ns = 5 * MS});
    r = measure(2000);
    ck_assert_uint_lt(2 * r.entries, 9 * r.rounds);
    ck_assert_uint_lt(10 * r.recalls, r.rounds);
    ck_assert_uint_gt(2 * r.fewest, r.most);
    job_stop();
}
END_TEST

/* Each of two clients waits for the other nearly half of the time, but never both at once. A worker fails if it gets EDEADLK. */
START_TEST(alternating_is_no_deadlock)
{
    begin();
    job_start((struct job){.workers = 2, .section_ns = 200 * MS, .pause_ns = 20 * MS});
    ck_assert_uint_gt(measure(5000).fewest, 8);
    job_stop();
}
END_TEST

START_TEST(notices_are_lost)
{
    begin();
    s.holds[0] = (struct hold){MSG_LOCK_NOTICE, WIRE_NOTICE, NULL, UINT64_MAX, UINT32_MAX};
    job_start((struct job){.workers = CLIENTS, .section_ns = MS});
    ck_assert_uint_gt(measure(3000).fewest, 0);
    job_stop();
}
END_TEST

START_TEST(leader_dies)
{
    struct member *m;
    struct result r;

    begin();
    job_start((struct job){.workers = CLIENTS, .section_ns = 20 * MS});
    m = cluster_leader(s.c);
    m->down = true;
    member_kill(m);
    scene_run(&s, 2000);
    r = measure(1000);
    ck_assert_uint_gt(r.fewest, 0);
    ck_assert_uint_le(r.most, r.fewest + 1);
    job_stop();
}
END_TEST

/* ---- single callers ---- */

static struct caller {
    uint64_t start, end, wait_ns;
    uint64_t began, answered;
    int status;
    bool done, release;
} callers[CLIENTS];

static void caller_main(struct actor *a)
{
    struct caller *c = a->arg;
    struct file_lock l = {.owner = a->index, .start = c->start, .end = c->end, .type = LOCK_EXCLUSIVE};
    struct tc_file *f = open_file(a);

    c->began = sim_now(s.c->s);
    c->status = a_lock(a, f, &l, c->wait_ns);
    c->answered = sim_now(s.c->s);
    c->done = true;
    while (!c->release)
        actor_sleep(a, MS);
    tc_release(a->cl->tc, f);
}

static struct caller *call(unsigned client, uint64_t start, uint64_t end, uint64_t wait_ns)
{
    callers[client] = (struct caller){.start = start, .end = end, .wait_ns = wait_ns};
    actor_new(&s.c->clients[client], caller_main, &callers[client]);
    scene_run(&s, 100);
    return &callers[client];
}

/* Returns how long after the unlock of @holder the lock of @next is granted. */
static uint64_t pass_on(struct caller *holder, struct caller *next)
{
    uint64_t at = sim_now(s.c->s);

    ck_assert(holder->done && holder->status == 0 && !next->done);
    holder->release = true;
    ck_assert(scene_wait(&s, &next->done, 5000));
    ck_assert_int_eq(next->status, 0);
    return next->answered - at;
}

START_TEST(oldest_first)
{
    begin();
    for (unsigned i = 0; i < CLIENTS; i++)
        (void)call(i, 0, 9, FOREVER);
    for (unsigned i = 1; i < CLIENTS; i++)
        ck_assert_uint_lt(pass_on(&callers[i - 1], &callers[i]), 20 * MS); /* Promise: lock-order */
}
END_TEST

START_TEST(oldest_gives_up)
{
    begin();
    (void)call(0, 0, 9, FOREVER);
    (void)call(1, 0, 9, 180 * MS);
    (void)call(2, 0, 9, FOREVER);
    ck_assert_int_eq(callers[1].status, -TC_E_CANCELLED);
    ck_assert_uint_lt(pass_on(&callers[0], &callers[2]), 20 * MS);
}
END_TEST

START_TEST(oldest_is_cut_off)
{
    begin();
    for (unsigned i = 0; i < 3; i++)
        (void)call(i, 0, 9, FOREVER);
    scene_cut(&s, 1, true, true, true);
    ck_assert_uint_lt(pass_on(&callers[0], &callers[2]), 200 * MS);
}
END_TEST

/* The older waiter is blocked by a lock that the younger one does not care about, and whose holder may be waiting for the younger. */
START_TEST(blocked_waiter_delays_nobody)
{
    begin();
    (void)call(0, 0, 0, FOREVER);
    (void)call(1, 5, 5, FOREVER);
    (void)call(2, 0, 9, FOREVER);
    (void)call(3, 5, 5, FOREVER);
    ck_assert_uint_lt(pass_on(&callers[1], &callers[3]), 20 * MS);
    ck_assert(!callers[2].done);
}
END_TEST

/* A request that does not wait is answered without waiting for the turns of others, even while they hold the lock for long. */
START_TEST(trying_does_not_queue)
{
    struct caller *c;

    begin();
    job_start((struct job){.workers = 3, .section_ns = 50 * MS});
    for (unsigned n = 0; n < 10; n++) {
        c = call(3, 0, 9, 0);
        ck_assert(c->done && (c->status == 0 || c->status == -TC_E_AGAIN));
        ck_assert_uint_lt(c->answered - c->began, 15 * MS);
        c->release = true;
        scene_run(&s, 7);
    }
    job_stop();
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {short_sections, short_sections_of_many, long_sections, long_sections_of_many, lease_travels,
                                  notices_are_lost, leader_dies, oldest_first, oldest_gives_up, oldest_is_cut_off,
                                  blocked_waiter_delays_nobody, trying_does_not_queue, alternating_is_no_deadlock};

    return cases_run("cases-lock-turns", tests, ARRAY_SIZE(tests));
}
