/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases for files that are replaced by a rename (PROTOCOL 5.5): whichever process dies in between, the name must have either the
 * old or the new content. Further cases check that a client that has a deleted file open reads what was last written to it (5.7).
 */
#include <string.h>
#include <sys/stat.h>

#include "common/wire/schema.h"
#include "sim/scene.h"

/* A file "f" with synced 'a's, and one beside it, "t", with 'b's that are nowhere but here. */
static int old_and_new(struct actor *a)
{
    struct scene *s = a->arg;
    uint8_t data[LEN];
    struct tc_file *f;
    int r = make_file(a, LEN);

    memset(data, 'b', sizeof data);
    r = r ? r : a_fsync(a, s->f);
    r = r ? r : a_make(a, tc_client_root(a->cl->tc), "t", S_IFREG | 0644, true);
    r = r ? r : a_open(a, a->ino, TC_OPEN_WRITE, &f);
    return r ? r : a_write(a, f, data, LEN, 0, false);
}

static void writer(struct actor *a)
{
    struct scene *s = a->arg;

    s->written = false;
    s->replaced = old_and_new(a) == 0;
}

static void mover(struct actor *a)
{
    struct scene *s = a->arg;
    uint64_t root;

    if (!actor_ready(a))
        return;
    root = tc_client_root(a->cl->tc);
    s->status = a_rename(a, root, "t", root, "f", (uint32_t)s->done);
    s->stale = true;
}

/* What "f" holds: 'a' or 'b' if all of it is that, else '?'. */
static void looker(struct actor *a)
{
    struct scene *s = a->arg;
    struct tc_file *f;

    s->n = '?';
    if (!actor_ready(a) || a_lookup(a, tc_client_root(a->cl->tc), "f") || a_open(a, a->ino, TC_OPEN_READ, &f) || a_read(a, f, 0, 2ul * LEN))
        return;
    s->n = a->len == LEN ? a->data[0] : '?';
    for (size_t i = 0; i < a->len; i++)
        s->n = a->data[i] == s->n ? s->n : '?';
    s->ended = true;
}

static uint64_t content(struct scene *s, unsigned client)
{
    s->ended = false;
    actor_new(&s->c->clients[client], looker, s);
    ck_assert(scene_wait(s, &s->ended, 30000));
    return s->n;
}

/* @by moves what client 0 wrote over the old file, and client 0 dies when that is done. */
static void replaced_and_killed(unsigned by, uint64_t flags)
{
    struct scene s = {.done = flags};

    ck_assert(scene_start(&s, 3, NULL));
    actor_new(&s.c->clients[0], writer, &s);
    ck_assert(scene_wait(&s, &s.replaced, 1000));
    actor_new(&s.c->clients[by], mover, &s);
    ck_assert(scene_wait(&s, &s.stale, 10000));
    client_kill(&s.c->clients[0]);
    ck_assert_int_eq(s.status, 0);
    ck_assert_uint_eq(content(&s, 2), 'b');
}

START_TEST(renamed_over)
{
    replaced_and_killed(0, 0);
}
END_TEST

START_TEST(renamed_over_by_another)
{
    replaced_and_killed(1, 0);
}
END_TEST

START_TEST(exchanged)
{
    replaced_and_killed(0, 2);
}
END_TEST

/* Killed at any moment of it. */
START_TEST(killed_while_replacing) /* Promise: atomic-replace */
{
    unsigned olds = 0, news = 0;

    for (uint64_t us = 0; us < 16000; us += 1000) {
        struct scene s = {0};
        uint64_t is;

        ck_assert(scene_start(&s, 2, NULL));
        actor_new(&s.c->clients[0], writer, &s);
        ck_assert(scene_wait(&s, &s.replaced, 1000));
        actor_new(&s.c->clients[0], mover, &s);
        cluster_run_until(s.c, sim_now(s.c->s) + us * 1000);
        client_kill(&s.c->clients[0]);
        is = content(&s, 1);
        ck_assert(is == 'a' || is == 'b');
        olds += is == 'a';
        news += is == 'b';
        cluster_free(s.c);
    }
    ck_assert_uint_gt(olds, 0);
    ck_assert_uint_gt(news, 0);
}
END_TEST

/* Writes over what "f" held, closes and removes it: nothing here refers to it any more, and nothing was synced. */
static void remover(struct actor *a)
{
    struct scene *s = a->arg;
    uint8_t data[LEN];

    memset(data, 'b', sizeof data);
    if (a_write(a, s->f, data, LEN, 0, false))
        return;
    a_release(a, s->f, a->cl->kills);
    if (a_lookup(a, tc_client_root(a->cl->tc), "f") || a_unlink(a, tc_client_root(a->cl->tc), "f", false))
        return;
    tc_forget(a->cl->tc, s->ino, 1000);
    s->replaced = true;
}

static void synced_writer(struct actor *a)
{
    struct scene *s = a->arg;

    if (make_file(a, LEN) == 0 && a_fsync(a, s->f) == 0)
        s->stale = true;
}

/* Has it open before and after. */
static void follower(struct actor *a)
{
    struct scene *s = a->arg;
    struct tc_file *f;

    if (!actor_ready(a) || a_open(a, s->ino, TC_OPEN_READ, &f) || a_read(a, f, 0, LEN))
        return;
    s->stale = true;
    while (!s->replaced)
        actor_sleep(a, NS_PER_MS);
    s->status = a_read(a, f, 0, LEN);
    for (size_t i = 0; s->status == 0 && i < a->len; i++)
        s->n += a->data[i] == 'b';
    s->ended = true;
}

START_TEST(removed_and_read)
{
    struct scene s = {0};

    ck_assert(scene_start(&s, 2, NULL));
    actor_new(&s.c->clients[0], synced_writer, &s);
    ck_assert(scene_wait(&s, &s.stale, 3000));
    s.stale = false;
    actor_new(&s.c->clients[1], follower, &s);
    ck_assert(scene_wait(&s, &s.stale, 3000));
    actor_new(&s.c->clients[0], remover, &s);
    ck_assert(scene_wait(&s, &s.ended, 10000));
    ck_assert_int_eq(s.status, 0);
    ck_assert_uint_eq(s.n, LEN);
}
END_TEST

static uint64_t flushes(const struct scene *s)
{
    char *stats = tc_client_stats(s->c->clients[0].tc);
    const char *at = strstr(stats, "\"flushes\":");
    uint64_t n;

    ck_assert_ptr_nonnull(at);
    n = strtoull(at + strlen("\"flushes\":"), NULL, 10);
    free(stats);
    return n;
}

static void late_opener(struct actor *a)
{
    struct scene *s = a->arg;
    struct tc_file *f;

    if (!actor_ready(a))
        return;
    s->status = a_open(a, s->ino, TC_OPEN_READ, &f);
    s->ended = true;
}

/* What nobody else has is not written out, and nobody gets at it afterwards. */
START_TEST(removed_unread)
{
    struct scene s = {0};

    ck_assert(scene_start(&s, 2, NULL));
    actor_new(&s.c->clients[0], synced_writer, &s);
    ck_assert(scene_wait(&s, &s.stale, 3000));
    s.n = flushes(&s);
    actor_new(&s.c->clients[0], remover, &s);
    ck_assert(scene_wait(&s, &s.replaced, 3000));
    actor_new(&s.c->clients[1], late_opener, &s);
    ck_assert(scene_wait(&s, &s.ended, 10000));
    ck_assert_int_eq(s.status, -TC_E_STALE);
    scene_run(&s, 3000);
    ck_assert_uint_eq(flushes(&s), s.n);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {renamed_over,           renamed_over_by_another, exchanged,
                                  killed_while_replacing, removed_and_read,        removed_unread};

    return cases_run("replace", tests, ARRAY_SIZE(tests));
}
