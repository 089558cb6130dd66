/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases for calls that are waiting when their session expires (PROTOCOL 2.4, 11.4 and 11.9). Client 0 holds a lock and a directory
 * delegation, and is cut off from the cluster. Client 1 then requests the lock, which makes the leader expire client 0's session.
 */
#include <string.h>
#include <sys/stat.h>

#include "client/unsaved.h"
#include "client/unsaved.h"
#include "client/writeback/writeback_internal.h"
#include "common/host/takeover_memory.h"
#include "sim/scene.h"

static struct {
    uint64_t dir, old; /* "a" in it, with LEN bytes that are synced */
    uint64_t number;   /* of the file that has the lock */
    actor_fn *then;
    bool no_batch; /* it has sent none: the directory stays empty */
    bool replaced; /* by another process, while it is cut off */
} it;

static int file_made(struct actor *a, const char *name, struct tc_file **ret)
{
    static const uint8_t data[LEN] = {1};
    int r = a_make(a, it.dir, name, S_IFREG | 0644, true);

    if (r == 0)
        r = a_open(a, a->ino, TC_OPEN_WRITE, ret);
    return r ? r : a_write(a, *ret, data, LEN, 0, false);
}

static void old_made(struct actor *a)
{
    struct tc_file *f = NULL;

    actor_sleep(a, 100 * NS_PER_MS); /* numbers for inodes have come */
    ck_assert_int_eq(file_made(a, "a", &f), 0);
    it.old = a->ino;
    ck_assert_int_eq(a_fsync(a, f), 0);
    tc_release(a->cl->tc, f);
}

static void holder(struct actor *a)
{
    struct scene *s = a->arg;
    struct file_lock l = {.owner = 1, .end = LOCK_END, .type = LOCK_EXCLUSIVE};

    ck_assert(actor_ready(a));
    if (it.no_batch) /* as while the group's level is too low */
        a->cl->tc->writeback->refused_at = env_now(a->cl->tc->env);
    ck_assert_int_eq(make_file(a, 1), 0);
    it.number = tc_file_number(a->cl->tc, s->f, 0);
    ck_assert_int_eq(a_lock(a, s->f, &l, 0), 0);
    ck_assert_int_eq(a_make(a, tc_client_root(a->cl->tc), "d", S_IFDIR | 0755, true), 0);
    it.dir = a->ino;
    if (!it.no_batch)
        old_made(a);
    s->stale = true;
    it.then(a);
    s->ended = true;
}

static void taker(struct actor *a)
{
    struct scene *s = a->arg;
    struct file_lock l = {.owner = 2, .end = LOCK_END, .type = LOCK_EXCLUSIVE};
    struct tc_file *f;

    s->replaced = actor_ready(a) && a_open(a, s->ino, TC_OPEN_WRITE, &f) == 0 && a_lock(a, f, &l, 30 * NS_PER_S) == 0;
}

/* Client 0 does @then, which cuts it off. What that waited for has ended afterwards. */
static void session_ends(struct scene *s, actor_fn *then)
{
    *s = (struct scene){.behind = true};
    it.then = then;
    ck_assert(scene_start(s, 2, NULL));
    client_kill(&s->c->clients[0]);
    ck_assert_int_eq(takeover_mem_open(-1, &s->c->clients[0].keep), 0);
    client_boot(&s->c->clients[0]);
    actor_new(&s->c->clients[0], holder, s);
    ck_assert(scene_wait(s, &s->stale, 3000));
    scene_run(s, 3000);
    if (it.replaced) {
        client_kill(&s->c->clients[0]);
        client_boot(&s->c->clients[0]);
    }
    actor_new(&s->c->clients[1], taker, s);
    ck_assert(scene_wait(s, &s->replaced, 30000));
    scene_run(s, 3000);
    s->holds[0].times = 0;
    scene_cut(s, 0, true, true, false);
    ck_assert(scene_wait(s, &s->ended, 10000));
}

static void cut(struct actor *a)
{
    scene_cut(a->arg, 0, true, true, true);
}

static void looker(struct actor *a)
{
    struct scene *s = a->arg;

    s->written = actor_ready(a) && a_lookup(a, it.dir, "a") == 0 && a->ino == it.old && a->size == LEN;
}

static bool old_is_there(struct scene *s)
{
    s->written = false;
    actor_new(&s->c->clients[1], looker, s);
    return scene_wait(s, &s->written, 10000);
}

static void syncs_a_file(struct actor *a)
{
    struct scene *s = a->arg;
    struct tc_file *f = NULL;

    cut(a);
    ck_assert_int_eq(a_make(a, it.dir, "late", S_IFREG | 0644, true), 0);
    ck_assert_int_eq(a_open(a, a->ino, TC_OPEN_WRITE, &f), 0);
    s->status = a_fsync(a, f);
}

static void syncs_all(struct actor *a)
{
    struct scene *s = a->arg;

    cut(a);
    ck_assert_int_eq(a_make(a, it.dir, "late", S_IFDIR | 0755, true), 0);
    s->status = a_sync(a);
}

/* "a" is a new file to this mount, and the old one to the group. */
static void removes_the_new(struct actor *a)
{
    struct scene *s = a->arg;

    cut(a);
    ck_assert_int_eq(a_rename(a, it.dir, "a", it.dir, "b", 0), 0);
    ck_assert_int_eq(a_make(a, it.dir, "a", S_IFREG | 0644, true), 0);
    actor_sleep(a, 2500 * NS_PER_MS); /* it answers nothing itself any more */
    s->status = a_unlink(a, it.dir, "a", false);
}

/* The group has made the file, and its data never leaves. */
static void replaces(struct actor *a)
{
    struct scene *s = a->arg;
    struct tc_file *f = NULL;

    scene_cut(s, 0, false, true, true);
    ck_assert_int_eq(file_made(a, "new", &f), 0);
    tc_release(a->cl->tc, f);
    actor_sleep(a, 100 * NS_PER_MS);
    cut(a);
    s->status = a_rename(a, it.dir, "new", it.dir, "a", 0);
}

static void fails(actor_fn *then)
{
    struct scene s;

    session_ends(&s, then);
    ck_assert_int_eq(s.status, -TC_E_IO);
    ck_assert(old_is_there(&s));
}

/* The next session counts its operations anew: the fsync waits for none of them. */
START_TEST(fsync_waits)
{
    fails(syncs_a_file);
}
END_TEST

START_TEST(sync_waits)
{
    fails(syncs_all);
}
END_TEST

START_TEST(unlink_waits)
{
    fails(removes_the_new);
}
END_TEST

START_TEST(rename_waits)
{
    fails(replaces);
}
END_TEST

static void left(void *arg, int status)
{
    struct scene *s = arg;

    s->status = status;
    s->done = 1;
}

static void leaves(struct actor *a)
{
    struct scene *s = a->arg;

    actor_sleep(a, 100 * NS_PER_MS);
    ck_assert_int_eq(a_sync(a), 0);
    delegation_end_all(a->cl->tc);
    actor_sleep(a, 2000 * NS_PER_MS); /* it holds nothing but its lock */
    cut(a);
    actor_sleep(a, 2500 * NS_PER_MS);
    tc_client_shutdown(a->cl->tc, 60000, left, s);
    while (!s->done)
        actor_sleep(a, 10 * NS_PER_MS);
}

/* There is no session to close any more. */
START_TEST(unmount_waits)
{
    struct scene s;

    session_ends(&s, leaves);
    ck_assert_int_eq(s.status, 0);
}
END_TEST

static void extends(struct actor *a)
{
    struct scene *s = a->arg;
    struct tc_file *f = NULL;

    ck_assert_int_eq(file_made(a, "b", &f), 0);
    ck_assert_int_eq(a_sync(a), 0);
    cut(a);
    ck_assert_uint_eq(unsaved_report(a->cl->tc).files, 0);
    (void)tc_fallocate(a->cl->tc, f, 0, LEN, 1, left, s);
    while (!s->done)
        actor_sleep(a, NS_PER_MS);
    ck_assert_int_eq(s->status, 0);
    ck_assert_uint_eq(unsaved_report(a->cl->tc).files, 1);
}

/* A size that only the client knows would be lost at exit, although no data is buffered. */
START_TEST(new_size_is_unsaved)
{
    struct scene s;

    session_ends(&s, extends);
}
END_TEST

static void goes_on(struct actor *a)
{
    struct scene *s = a->arg;

    ck_assert(actor_ready(a));
    s->f = tc_file_of(a->cl->tc, it.number);
    ck_assert_int_eq(a_write(a, s->f, "x", 1, 0, false), -TC_E_IO);
    s->status = a_fsync(a, s->f);
    s->ended = true;
}

/* The lock is lost, and then the daemon is another. The file stays failed, and no fsync succeeds. */
START_TEST(told_by_the_next_process)
{
    struct scene s;

    session_ends(&s, cut);
    scene_run(&s, 3000);
    for (unsigned n = 0; n < 2; n++) {
        client_kill(&s.c->clients[0]);
        client_boot(&s.c->clients[0]);
        s.ended = false;
        actor_new(&s.c->clients[0], goes_on, &s);
        ck_assert(scene_wait(&s, &s.ended, 10000));
        ck_assert_int_eq(s.status, -TC_E_IO);
    }
}
END_TEST

static void changes_later(struct actor *a)
{
    struct scene *s = a->arg;

    cut(a);
    while (!s->replaced)
        actor_sleep(a, 100 * NS_PER_MS);
    actor_sleep(a, 5 * NS_PER_S); /* it has another session */
    s->status = a_unlink(a, it.dir, "a", false);
}

/* All that was left unsaid is that it gives the directory back: no change was lost, so none is reported. */
START_TEST(nothing_was_lost)
{
    struct scene s;

    session_ends(&s, changes_later);
    ck_assert_int_eq(s.status, 0);
}
END_TEST

static void makes_in_vain(struct actor *a)
{
    cut(a);
    ck_assert_int_eq(a_make(a, it.dir, "b", S_IFDIR | 0755, true), 0);
}

static void removes(struct actor *a)
{
    struct scene *s = a->arg;

    ck_assert(actor_ready(a));
    s->status = a_unlink(a, it.dir, "a", false);
    s->ended = true;
}

/* The next process knows of the directory only that a change of it is under way. */
START_TEST(loss_found_by_the_next_process)
{
    struct scene s;

    it.replaced = true;
    session_ends(&s, makes_in_vain);
    scene_run(&s, 3000);
    s.ended = false;
    actor_new(&s.c->clients[0], removes, &s);
    ck_assert(scene_wait(&s, &s.ended, 10000));
    ck_assert_int_eq(s.status, -TC_E_IO);
}
END_TEST

static void begins_anew(struct actor *a)
{
    struct scene *s = a->arg;

    cut(a);
    ck_assert_uint_eq(a->cl->tc->writeback->log->n, 0);
    while (!s->replaced)
        actor_sleep(a, 100 * NS_PER_MS);
    actor_sleep(a, 5 * NS_PER_S);
    ck_assert_uint_eq(unsaved_untold(a->cl->tc), 1); /* The data of the locked file is lost, and the writer learns that here. */
    ck_assert_int_eq(a_write(a, s->f, (const uint8_t[]){1}, 1, 0, false), -TC_E_IO);
    a->cl->tc->writeback->refused_at = 0;
    ck_assert_int_eq(a_make(a, tc_client_root(a->cl->tc), "e", S_IFDIR | 0755, true), 0);
    it.dir = a->ino;
    ck_assert_int_eq(a_make(a, it.dir, "first", S_IFDIR | 0755, true), 0);
    actor_sleep(a, 100 * NS_PER_MS);
    ck_assert_int_eq(a_unlink(a, it.dir, "first", true), 0);
    s->status = a_sync(a);
}

/* Batch 1, which gives the directory back, waits to be sent. It must not count as batch 1 of the next session. */
START_TEST(first_batch_waits)
{
    struct scene s;

    it.no_batch = true;
    session_ends(&s, begins_anew);
    ck_assert_int_eq(s.status, 0);
}
END_TEST

static void syncs_the_directory(struct actor *a)
{
    struct scene *s = a->arg;
    int r = a_fsync_dir(a, it.dir);

    s->n += r == -TC_E_IO;
}

static void two_sync_it(struct actor *a)
{
    makes_in_vain(a);
    actor_new(a->cl, syncs_the_directory, a->arg);
    syncs_the_directory(a);
}

/* Each may wait for a change of its own, so each is told. */
START_TEST(two_wait_for_a_directory)
{
    struct scene s;

    session_ends(&s, two_sync_it);
    scene_run(&s, 100);
    ck_assert_uint_eq(s.n, 2);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {fsync_waits, sync_waits, unlink_waits, rename_waits, unmount_waits, told_by_the_next_process,
                                  nothing_was_lost, loss_found_by_the_next_process, first_batch_waits, two_wait_for_a_directory,
                                  new_size_is_unsaved};

    return cases_run("a session ends", tests, ARRAY_SIZE(tests));
}
