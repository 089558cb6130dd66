/* SPDX-License-Identifier: Apache-2.0 */
/* Scripted cases for recalls of dirty mapped pages, which a kernel cannot drop while it waits for a truncation (PROTOCOL 8.3). */
#include <stdlib.h>
#include <sys/stat.h>

#include "client/inodes/inodes.h"
#include "sim/kernel.h"
#include "sim/scene.h"

#define NOTIFY_NS (200 * NS_PER_US)

enum { FIRST, SECOND, WRITER, CLIENTS };
enum { SHORTER = LEN / 2, LONGER = 2 * LEN };

struct mapper {
    struct env *env;
    struct tc_file *file;
    bool has_pages, truncates;
    int status; /* of its truncation */
};

/* The writer has no kernel. Each test runs in a process of its own. */
static struct {
    struct scene s;
    struct mapper mappers[WRITER];
    unsigned running;
} t;

struct notification {
    struct env_timer timer;
    struct mapper *m;
    bool pages;
    void (*done)(void *arg);
    void *arg;
};

/* Like the FUSE daemon, this gives the truncation up once the caching window has closed. */
static void truncation_blocks(const struct mapper *m)
{
    struct tc_client *c = t.s.c->clients[m - t.mappers].tc;

    for (struct tc_call *call = c->calls.all; call && tc_caching_expired(c); call = call->next) {
        if (call->kind->op == MOUNT_OP_SETATTR)
            tc_client_abandon(call, false);
    }
}

static void notification_runs(struct env_timer *timer)
{
    struct notification *n = container_of(timer, struct notification, timer);

    if (n->pages && n->m->has_pages && n->m->truncates) {
        truncation_blocks(n->m);
        env_timer_set(n->m->env, timer, env_now(n->m->env) + NOTIFY_NS);
        return;
    }
    n->m->has_pages = n->m->has_pages && !n->pages;
    n->done(n->arg);
    free(n);
}

static void invalidate_inode(void *arg, uint64_t ino, uint64_t off TC_UNUSED, uint64_t len, void (*done)(void *arg), void *done_arg)
{
    struct notification *n = tc_malloc(sizeof(*n));

    *n = (struct notification){.timer.fn = notification_runs, .m = arg, .pages = len && ino == t.s.ino, .done = done, .arg = done_arg};
    env_timer_set(n->m->env, &n->timer, env_now(n->m->env) + NOTIFY_NS);
}

static void kernel_boot(struct client *cl, struct env *env, struct tc_client_config *cfg)
{
    if (cl->index == WRITER)
        return;
    t.mappers[cl->index].env = env;
    cfg->invalidate_inode = invalidate_inode;
    cfg->arg = &t.mappers[cl->index];
}

static void kernel_changes(struct client *cl TC_UNUSED, bool begins TC_UNUSED)
{
}

static void check_no_other_pages(const struct actor *a)
{
    for (unsigned k = 0; k < WRITER; k++)
        ck_assert_msg(k == a->cl->index || !t.mappers[k].has_pages, "client %u still has pages after a change by %u", k, a->cl->index);
}

/* ---- the actors ---- */

static void create(struct actor *a)
{
    ck_assert(actor_ready(a));
    ck_assert_int_eq(make_file(a, LEN), 0);
    ck_assert_int_eq(a_fsync(a, t.s.f), 0);
    t.running--;
}

static void map(struct actor *a)
{
    struct mapper *m = &t.mappers[a->cl->index];

    ck_assert(actor_ready(a));
    ck_assert_int_eq(a_open(a, t.s.ino, TC_OPEN_READ | TC_OPEN_WRITE, &m->file), 0);
    ck_assert_int_eq(a_read(a, m->file, 0, LEN), 0);
    m->has_pages = true;
    t.running--;
}

static void truncate_file(struct actor *a)
{
    struct mapper *m = &t.mappers[a->cl->index];

    m->truncates = true;
    m->status = a_truncate(a, t.s.ino, a->cl->index == FIRST ? SHORTER : LONGER);
    m->truncates = false;
    if (m->status == 0)
        check_no_other_pages(a);
    t.running--;
}

static void overwrite(struct actor *a)
{
    ck_assert_int_eq(a_write(a, t.s.f, "b", 1, 0, false), 0);
    check_no_other_pages(a);
    t.running--;
}

/* The next change needs no request for the lease. */
static void take_write_lease(struct actor *a)
{
    ck_assert_int_eq(a_write(a, t.mappers[FIRST].file, "c", 1, 0, false), 0);
    t.running--;
}

static void write_beyond_truncation(struct actor *a)
{
    ck_assert_int_eq(a_write(a, t.mappers[FIRST].file, "c", 1, SHORTER, false), 0);
    ck_assert_int_eq(a_fsync(a, t.mappers[FIRST].file), 0);
    t.running--;
}

static void look(struct actor *a)
{
    ck_assert_int_eq(a_getattr(a, t.s.ino), 0);
    t.s.n = a->size;
    t.running--;
}

static void start(unsigned client, actor_fn *fn)
{
    t.running++;
    actor_new(&t.s.c->clients[client], fn, &t.s);
}

/* Returns the milliseconds until all actors have ended. */
static uint64_t finish(void)
{
    uint64_t ms = 0;

    for (; t.running > 0 && ms < 20000; ms++)
        scene_run(&t.s, 1);
    ck_assert_msg(t.running == 0 && !t.s.c->failed, "%s", t.s.c->why);
    return ms;
}

static uint64_t final_size(void)
{
    scene_run(&t.s, 3000);
    start(WRITER, look);
    (void)finish();
    return t.s.n;
}

/* Afterwards, the first @mappers clients have a read lease and pages. */
static void begin(unsigned mappers)
{
    static const struct kernel_ops ops = {.boot = kernel_boot, .changes = kernel_changes};

    t.s.kernel = &ops;
    t.s.ttl_ms = 10000;
    ck_assert(scene_start(&t.s, CLIENTS, NULL));
    start(WRITER, create);
    (void)finish();
    scene_run(&t.s, 3000);
    for (unsigned k = 0; k < mappers; k++)
        start(k, map);
    (void)finish();
}

/* The first client's request reaches the leader after the writer's. */
static void truncate_behind_writer(void)
{
    t.s.holds[0] = (struct hold){.type = MSG_RECALL, .kind = WIRE_NOTICE, .ns = 20 * NS_PER_MS, .times = 1};
    start(WRITER, overwrite);
    scene_run(&t.s, 10);
    start(FIRST, truncate_file);
}

/* ---- the cases ---- */

START_TEST(truncation_overtakes_the_writer)
{
    begin(1);
    truncate_behind_writer();
    ck_assert_uint_lt(finish(), 300);
    ck_assert_int_eq(t.mappers[FIRST].status, 0);
    ck_assert_uint_eq(final_size(), SHORTER);
}
END_TEST

START_TEST(truncation_overtakes_although_reports_are_lost)
{
    begin(1);
    t.s.holds[1] = (struct hold){.type = MSG_RECALL_ACK, .kind = WIRE_REQUEST, .ns = UINT64_MAX, .times = 5};
    truncate_behind_writer();
    (void)finish();
    ck_assert_int_eq(t.mappers[FIRST].status, 0);
}
END_TEST

/* A leader of 0.4.0 ignores the reports. */
/* Promise: truncate-interrupted */
START_TEST(truncation_that_cannot_overtake_fails_without_effect)
{
    begin(1);
    t.s.holds[1] = (struct hold){.type = MSG_RECALL_ACK, .kind = WIRE_REQUEST, .ns = 4 * NS_PER_S, .times = 1000};
    truncate_behind_writer();
    (void)finish();
    ck_assert_int_eq(t.mappers[FIRST].status, -TC_E_INTR);
    t.s.holds[1].times = 0;
    ck_assert_uint_eq(final_size(), LEN);
}
END_TEST

/* Promise: truncate-interrupted */
START_TEST(two_truncations_end)
{
    int first, second;

    begin(2);
    start(FIRST, truncate_file);
    start(SECOND, truncate_file);
    ck_assert_uint_lt(finish(), 4000);
    first = t.mappers[FIRST].status;
    second = t.mappers[SECOND].status;
    ck_assert((first == 0 || first == -TC_E_INTR) && (second == -TC_E_INTR || (second == 0 && first != 0)));
    ck_assert_uint_eq(final_size(), first == 0 ? SHORTER : second == 0 ? LONGER : LEN);
}
END_TEST

/* The new leader changes nothing until it has every client's list, so the list must not wait for the invalidation. */
START_TEST(truncation_does_not_delay_a_failover)
{
    begin(1);
    member_kill(cluster_leader(t.s.c));
    start(WRITER, overwrite);
    start(FIRST, truncate_file);
    ck_assert_uint_lt(finish(), 1800);
    ck_assert_int_eq(t.mappers[FIRST].status, 0);
}
END_TEST

START_TEST(pages_do_not_outlive_a_list_that_is_lost)
{
    struct tc_client *c;

    begin(1);
    c = t.s.c->clients[FIRST].tc;
    member_kill(cluster_leader(t.s.c));
    t.s.holds[0] = (struct hold){.type = MSG_LEASE_LIST, .kind = WIRE_REQUEST, .ns = UINT64_MAX, .times = 1000};
    ck_assert(scene_wait(&t.s, &c->link.listing, 2000));
    scene_cut(&t.s, FIRST, true, true, true);
    t.s.holds[0].times = 0;
    scene_run(&t.s, 10);
    ck_assert(t.mappers[FIRST].has_pages);
    start(WRITER, overwrite);
    (void)finish();
}
END_TEST

static void cut_first_off(bool on)
{
    scene_cut(&t.s, FIRST, true, true, on);
}

/* Promise: strict-pages */
START_TEST(unsent_truncation_is_refused_in_an_outage)
{
    begin(1);
    cut_first_off(true);
    start(FIRST, truncate_file);
    start(WRITER, overwrite);
    (void)finish();
    ck_assert_int_eq(t.mappers[FIRST].status, -TC_E_INTR);
    cut_first_off(false);
    ck_assert_uint_eq(final_size(), LEN);
}
END_TEST

/* Its unflushed data keeps the client from returning the lease. */
START_TEST(pages_do_not_outlive_a_write_lease)
{
    begin(1);
    start(FIRST, take_write_lease);
    (void)finish();
    t.s.holds[0] = (struct hold){.type = MSG_WRITE, .kind = WIRE_REQUEST, .ns = UINT64_MAX, .times = 1000};
    cut_first_off(true);
    start(WRITER, overwrite);
    (void)finish();
}
END_TEST

/* The session resumes while the truncation is still on its way. */
START_TEST(truncation_that_timed_out_precedes_later_writes)
{
    begin(1);
    start(FIRST, take_write_lease);
    (void)finish();
    t.s.holds[0] = (struct hold){.type = MSG_SETATTR, .kind = WIRE_REQUEST, .ns = UINT64_MAX, .times = 1000};
    cut_first_off(true);
    start(FIRST, truncate_file);
    (void)finish();
    ck_assert_int_eq(t.mappers[FIRST].status, -TC_E_DEADLINE);
    start(FIRST, write_beyond_truncation);
    cut_first_off(false);
    scene_run(&t.s, 1000);
    t.s.holds[0].times = 0;
    (void)finish();
    ck_assert_uint_eq(final_size(), SHORTER + 1);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {truncation_overtakes_the_writer, truncation_overtakes_although_reports_are_lost,
                                  truncation_that_cannot_overtake_fails_without_effect, two_truncations_end,
                                  truncation_does_not_delay_a_failover, pages_do_not_outlive_a_list_that_is_lost,
                                  unsent_truncation_is_refused_in_an_outage, pages_do_not_outlive_a_write_lease,
                                  truncation_that_timed_out_precedes_later_writes};

    return cases_run("blocked-recall", tests, ARRAY_SIZE(tests));
}
