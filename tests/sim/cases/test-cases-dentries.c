/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases which check that no operation waits for a dentry to time out, whether in the kernel of another client or in that of its
 * own, unless the kernel leaves no other way (docs/internals/FUSE.md 4).
 */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "client/inodes/inodes.h"
#include "sim/kernel.h"
#include "sim/scene.h"

#define NOTIFY_NS (200 * NS_PER_US)
#define PROMPT_NS (60 * NS_PER_MS)

enum { NEAR, FAR, THIRD, CLIENTS };

/* Only the near client has a kernel. Each test runs in a process of its own. */
static struct {
    struct scene s;
    struct env *env;
    bool old_kernel;    /* It cannot expire a dentry. */
    bool may_miss;      /* Its notifications may miss a dentry. */
    bool locked;        /* Notifications for names block. */
    unsigned names;     /* that it was notified of */
    uint64_t tmp, dest; /* directories */
    unsigned running;
    uint64_t longest;
    bool entered; /* The kernel's GETATTR was answered. */
} t;

struct notification {
    struct env_timer timer;
    bool needs_lock;
    void (*done)(void *arg);
    void (*expired)(void *arg, bool succeeded);
    void *arg;
};

static void notification_runs(struct env_timer *timer)
{
    struct notification *n = container_of(timer, struct notification, timer);

    if (n->needs_lock && t.locked) {
        env_timer_set(t.env, timer, env_now(t.env) + NOTIFY_NS);
        return;
    }
    if (n->done)
        n->done(n->arg);
    else
        n->expired(n->arg, true);
    free(n);
}

static void notify(struct notification what)
{
    struct notification *n = tc_malloc(sizeof(*n));

    *n = what;
    n->timer.fn = notification_runs;
    env_timer_set(t.env, &n->timer, env_now(t.env) + NOTIFY_NS);
}

static void invalidate_inode(void *arg TC_UNUSED, uint64_t ino TC_UNUSED, uint64_t off TC_UNUSED, uint64_t len TC_UNUSED,
                             void (*done)(void *arg), void *done_arg)
{
    notify((struct notification){.done = done, .arg = done_arg});
}

static void invalidate_entry(void *arg TC_UNUSED, uint64_t parent TC_UNUSED, const char *name TC_UNUSED, void (*done)(void *arg),
                             void *done_arg)
{
    t.names++;
    notify((struct notification){.needs_lock = true, .done = done, .arg = done_arg});
}

static bool expire_entries(void *arg TC_UNUSED, uint64_t parent TC_UNUSED, uint64_t moved_from TC_UNUSED,
                           const char *const *names TC_UNUSED, unsigned n, void (*done)(void *arg, bool succeeded), void *done_arg)
{
    if (t.old_kernel)
        return false;
    t.names += n;
    notify((struct notification){.needs_lock = true, .expired = done, .arg = done_arg});
    return true;
}

static void kernel_boot(struct client *cl, struct env *env, struct tc_client_config *cfg)
{
    if (cl->index != NEAR)
        return;
    t.env = env;
    cfg->invalidate_inode = invalidate_inode;
    cfg->invalidate_entry = invalidate_entry;
    cfg->invalidate_entry_may_miss = t.may_miss;
    cfg->expire_entries = expire_entries;
}

static void kernel_changes(struct client *cl TC_UNUSED, bool begins TC_UNUSED)
{
}

/* ---- the actors ---- */

static void start(unsigned client, actor_fn *fn)
{
    t.running++;
    actor_new(&t.s.c->clients[client], fn, NULL);
}

/* Returns the time until at most @left actors are running. */
static uint64_t finish(unsigned left)
{
    uint64_t ms = 0;

    for (; t.running > left && ms < 20000; ms++)
        scene_run(&t.s, 1);
    ck_assert_msg(t.running <= left && !t.s.c->failed, "%s", t.s.c->why);
    return ms * NS_PER_MS;
}

static uint64_t perform(unsigned client, actor_fn *fn)
{
    unsigned others = t.running;

    start(client, fn);
    return finish(others);
}

#define ACTOR(name, ...) \
    static void name(struct actor *a) \
    { \
        ck_assert(actor_ready(a)); \
        ck_assert_int_eq(__VA_ARGS__, 0); \
        t.running--; \
    }

static int make_tree(struct actor *a)
{
    ck_assert_int_eq(a_make(a, tc_client_root(a->cl->tc), "tmp", S_IFDIR | 0755, true), 0);
    t.tmp = a->ino;
    ck_assert_int_eq(a_make(a, tc_client_root(a->cl->tc), "dest", S_IFDIR | 0755, true), 0);
    t.dest = a->ino;
    ck_assert_int_eq(a_make(a, t.tmp, "directory", S_IFDIR | 0755, true), 0);
    return a_make(a, t.tmp, "file", S_IFIFO | 0644, true);
}

static int create_many(struct actor *a)
{
    for (unsigned k = 0; k < 30; k++) {
        uint64_t began = env_now(a->cl->tc->env);
        char name[16];

        (void)snprintf(name, sizeof name, "%u.%u", a->cl->index, k);
        ck_assert_int_eq(a_make(a, t.tmp, name, S_IFIFO | 0644, true), 0);
        t.longest = MAX(t.longest, env_now(a->cl->tc->env) - began);
    }
    return 0;
}

static void entered(void *arg TC_UNUSED, int status, const struct tc_entry *e TC_UNUSED)
{
    ck_assert_int_eq(status, 0);
    t.entered = true;
}

ACTOR(prepare, make_tree(a))
ACTOR(look_up, a_lookup(a, t.tmp, "file") | a_lookup(a, t.tmp, "directory"))
ACTOR(look_into_dest, a_getattr(a, t.dest))
ACTOR(create, a_make(a, t.tmp, "new", S_IFIFO | 0644, true))
ACTOR(create_in_dest, a_make(a, t.dest, "new", S_IFIFO | 0644, true))
ACTOR(creates, create_many(a))
ACTOR(delete_file, a_unlink(a, t.tmp, "file", false))
ACTOR(delete_directory, a_unlink(a, t.tmp, "directory", true))
ACTOR(deliver, a_rename(a, t.tmp, "file", t.dest, "file", 0))
ACTOR(enter_tmp, !tc_getattr_for_kernel(a->cl->tc, t.tmp, entered, NULL))
ACTOR(enter_dest, !tc_getattr_for_kernel(a->cl->tc, t.dest, entered, NULL))

/* Afterwards the near kernel has both names in tmp. */
static void begin(void)
{
    static const struct kernel_ops ops = {.boot = kernel_boot, .changes = kernel_changes};

    t.s.kernel = &ops;
    t.s.ttl_ms = 10000;
    ck_assert(scene_start(&t.s, CLIENTS, NULL));
    (void)perform(FAR, prepare);
    scene_run(&t.s, 1000);
    (void)perform(NEAR, look_up);
}

static void delay_near_replies(uint16_t type, uint64_t ns)
{
    t.s.holds[0] = (struct hold){.type = type, .kind = WIRE_REPLY, .to = t.s.c->clients[NEAR].node, .ns = ns, .times = 1};
}

static void check_gate(actor_fn *enter)
{
    (void)perform(NEAR, enter);
    scene_run(&t.s, 20);
    ck_assert(!t.entered);
    t.locked = false;
    ck_assert(scene_wait(&t.s, &t.entered, 20));
}

/* ---- the cases ---- */

START_TEST(name_that_was_not_given)
{
    begin();
    t.locked = true;
    ck_assert_uint_lt(perform(FAR, create), PROMPT_NS);
    ck_assert_uint_eq(t.names, 0);
}
END_TEST

START_TEST(whole_lease)
{
    begin();
    ck_assert_uint_lt(perform(FAR, delete_directory), PROMPT_NS);
    ck_assert_uint_eq(t.names, 2);
}
END_TEST

START_TEST(whole_lease_on_an_old_kernel)
{
    t.old_kernel = true;
    begin();
    ck_assert_uint_gt(perform(FAR, delete_directory), 250 * NS_PER_MS);
    ck_assert_uint_eq(t.names, 0);
}
END_TEST

START_TEST(contended_directory_on_an_old_kernel)
{
    t.old_kernel = true;
    begin();
    start(FAR, creates);
    start(THIRD, creates);
    (void)finish(0);
    ck_assert_uint_lt(t.longest, PROMPT_NS);
    scene_run(&t.s, 400);
    ck_assert(!(inode_find(t.s.c->clients[NEAR].tc, t.tmp)->held & LEASE_S));
}
END_TEST

static void recall_during_own_change(actor_fn *recall)
{
    begin();
    t.locked = true;
    delay_near_replies(MSG_MAKE, 100 * NS_PER_MS);
    start(NEAR, create);
    ck_assert_uint_lt(perform(FAR, recall), PROMPT_NS);
    check_gate(enter_tmp);
    (void)finish(0);
}

START_TEST(name_in_a_locked_directory)
{
    recall_during_own_change(delete_file);
}
END_TEST

START_TEST(whole_lease_on_a_locked_directory)
{
    recall_during_own_change(delete_directory);
}
END_TEST

START_TEST(rename_without_a_lease)
{
    begin();
    t.locked = true;
    ck_assert_uint_lt(perform(NEAR, deliver), PROMPT_NS);
    check_gate(enter_dest);
}
END_TEST

static void renamed(void *arg TC_UNUSED, int status)
{
    ck_assert_int_eq(status, 0);
}

static int deliver_for_request(struct tc_client *c, uint64_t request)
{
    tc_on_behalf(c, request);
    (void)tc_rename(c, t.tmp, "file", t.dest, "file", 0, renamed, NULL);
    tc_on_behalf(c, 0);
    return 0;
}

ACTOR(deliver_for_the_kernel, deliver_for_request(a->cl->tc, 42))

/* Otherwise a daemon that takes over would not find its outcome, and would repeat it. */
START_TEST(gated_rename_keeps_its_request)
{
    const struct rpc *r;

    begin();
    delay_near_replies(MSG_RENAME, 100 * NS_PER_MS);
    (void)perform(NEAR, deliver_for_the_kernel);
    scene_run(&t.s, 20);
    DL_SEARCH_SCALAR(t.s.c->clients[NEAR].tc->link.inflight, r, type, MSG_RENAME);
    ck_assert(r && t.names > 0);
    ck_assert_uint_eq(r->behalf, 42);
}
END_TEST

START_TEST(rename_beside_another_change)
{
    t.old_kernel = true;
    begin();
    (void)perform(NEAR, look_into_dest);
    t.locked = true;
    delay_near_replies(MSG_RENAME, 30 * NS_PER_MS);
    start(NEAR, deliver);
    start(FAR, create_in_dest);
    ck_assert_uint_lt(finish(0), 30 * NS_PER_MS + PROMPT_NS);
}
END_TEST

START_TEST(notification_that_may_miss)
{
    t.old_kernel = t.may_miss = true;
    begin();
    ck_assert_uint_lt(perform(FAR, create), PROMPT_NS);
    ck_assert_uint_gt(perform(FAR, delete_file), 200 * NS_PER_MS);
    ck_assert_uint_eq(t.names, 1);
}
END_TEST

START_TEST(no_gate_if_the_notification_may_miss)
{
    t.old_kernel = t.may_miss = true;
    begin();
    t.locked = true;
    delay_near_replies(MSG_MAKE, 100 * NS_PER_MS);
    start(NEAR, create);
    start(FAR, delete_file);
    ck_assert_uint_gt(finish(0), 250 * NS_PER_MS);
    t.locked = false;
    scene_run(&t.s, 20);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {name_that_was_not_given, whole_lease, whole_lease_on_an_old_kernel, contended_directory_on_an_old_kernel,
                                  name_in_a_locked_directory, whole_lease_on_a_locked_directory, rename_without_a_lease,
                                  rename_beside_another_change, notification_that_may_miss, no_gate_if_the_notification_may_miss,
                                  gated_rename_keeps_its_request};

    return cases_run("dentries", tests, ARRAY_SIZE(tests));
}
