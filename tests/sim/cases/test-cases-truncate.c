/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases for files that are truncated to zero and rewritten (PROTOCOL 5.6). Whichever process dies in between, the file must end up
 * with either its old or its new content.
 */
#include <string.h>

#include "common/wire/schema.h"
#include "sim/scene.h"

enum { NEW = 100 }; /* bytes of 'b' that are written anew */

static void syncing_writer(struct actor *a)
{
    struct scene *s = a->arg;

    if (make_file(a, LEN) || a_fsync(a, s->f))
        return;
    a_release(a, s->f, a->cl->kills);
    s->stale = true;
}

/* What the file holds: 'a' or 'b' if that is all of the old or the new, 0 if it is empty, else '?'. */
static void cut_looker(struct actor *a)
{
    struct scene *s = a->arg;

    s->status = read_file(a, 2ul * LEN);
    s->n = a->len ? a->data[0] : 0;
    for (size_t i = 0; i < a->len; i++)
        s->n = a->data[i] == s->n ? s->n : '?';
    s->n = a->len == 0 || a->len == (s->n == 'a' ? LEN : NEW) ? s->n : '?';
    s->ended = s->status == 0;
}

/* As a shell does for `echo >f`: s->done 1: and leaves it open; 2: and writes nothing. */
static void anew(struct actor *a)
{
    struct scene *s = a->arg;
    uint8_t data[NEW];
    struct tc_file *f;

    memset(data, 'b', sizeof data);
    if (a_open(a, s->ino, TC_OPEN_WRITE | TC_OPEN_TRUNC, &f) || (s->done != 2 && a_write(a, f, data, NEW, 0, false)))
        return;
    if (s->done != 1)
        a_release(a, f, a->cl->kills);
    s->replaced = true;
}

/* A scene with the old file on the stores, and nobody at it. */
static void old_file(struct scene *s, unsigned clients)
{
    ck_assert(scene_start(s, clients, NULL));
    actor_new(&s->c->clients[0], syncing_writer, s);
    ck_assert(scene_wait(s, &s->stale, 5000));
    scene_run(s, 1000); /* the mounts hear of the level */
}

/* 'a', 'b': the old and the new; 0: nothing; else a mixture. */
static uint64_t cut_content(struct scene *s, unsigned client)
{
    s->ended = false;
    actor_new(&s->c->clients[client], cut_looker, s);
    ck_assert(scene_wait(s, &s->ended, 30000));
    return s->n;
}

/* Cut and written, not closed: whoever looks has the new; who does not, and the writer dies, has the old. */
START_TEST(cut_is_seen)
{
    struct scene s = {.done = 1};

    old_file(&s, 2);
    actor_new(&s.c->clients[0], anew, &s);
    ck_assert(scene_wait(&s, &s.replaced, 2000));
    ck_assert_uint_eq(cut_content(&s, 1), 'b');
}
END_TEST

START_TEST(cut_is_held) /* Promise: rewrite-in-place */
{
    struct scene s = {.done = 1};

    old_file(&s, 2);
    actor_new(&s.c->clients[0], anew, &s);
    ck_assert(scene_wait(&s, &s.replaced, 2000));
    scene_run(&s, 500);
    client_kill(&s.c->clients[0]);
    ck_assert_uint_eq(cut_content(&s, 1), 'a');
}
END_TEST

/* Nothing is written: it is empty as soon as it is closed. */
START_TEST(cut_and_closed)
{
    struct scene s = {.done = 2};

    old_file(&s, 2);
    actor_new(&s.c->clients[0], anew, &s);
    ck_assert(scene_wait(&s, &s.replaced, 2000));
    scene_run(&s, 200);
    client_kill(&s.c->clients[0]);
    ck_assert_uint_eq(cut_content(&s, 1), 0);
}
END_TEST

/* Written anew twice, and the size of the first is not committed yet: that is the old one then. */
START_TEST(cut_again)
{
    struct scene s = {0};

    old_file(&s, 2);
    actor_new(&s.c->clients[0], anew, &s);
    ck_assert(scene_wait(&s, &s.replaced, 2000));
    scene_run(&s, 300);
    s.done = 1;
    s.replaced = false;
    actor_new(&s.c->clients[0], anew, &s);
    ck_assert(scene_wait(&s, &s.replaced, 2000));
    client_kill(&s.c->clients[0]);
    ck_assert_uint_eq(cut_content(&s, 1), 'b');
}
END_TEST

/* All that a program may do to a file between its cut and the time when others hear of it. */
static void busy(struct actor *a)
{
    struct scene *s = a->arg;
    uint64_t mtime = 12345 * NS_PER_S;
    struct tc_file *f;
    uint8_t data[NEW];

    memset(data, 'b', sizeof data);
    s->status = a_open(a, s->ino, TC_OPEN_READ | TC_OPEN_WRITE | TC_OPEN_TRUNC, &f) || a_write(a, f, data, NEW, 3ul * BLOCK_SIZE, false) ||
                a_truncate(a, s->ino, 3 * BLOCK_SIZE + 10) || a_truncate(a, s->ino, LEN) || a_write(a, f, data, 10, 10, false) ||
                a_truncate(a, s->ino, BLOCK_SIZE) || a_truncate(a, s->ino, 2ul * BLOCK_SIZE) || a_utimes(a, s->ino, mtime) ||
                a_getattr(a, s->ino) || a->size != 2ul * BLOCK_SIZE || a->mtime != mtime || a_read(a, f, 0, LEN);
    s->done = a->len;
    a_release(a, f, a->cl->kills);
    s->replaced = true;
}

static void time_looker(struct actor *a)
{
    struct scene *s = a->arg;

    s->ended = a_getattr(a, s->ino) == 0 && a->size == 2ul * BLOCK_SIZE && a->mtime == 12345 * NS_PER_S && read_file(a, LEN) == 0;
    s->n = 0;
    for (size_t i = 0; i < a->len; i++)
        s->n += a->data[i] == (i >= 10 && i < 20 ? 'b' : 0);
}

START_TEST(cut_and_changed)
{
    struct scene s = {0};

    old_file(&s, 2);
    actor_new(&s.c->clients[0], busy, &s);
    ck_assert(scene_wait(&s, &s.replaced, 5000));
    ck_assert_int_eq(s.status, 0);
    ck_assert_uint_eq(s.done, 2ul * BLOCK_SIZE);
    scene_run(&s, 2000);
    actor_new(&s.c->clients[1], time_looker, &s);
    ck_assert(scene_wait(&s, &s.ended, 5000));
    ck_assert_uint_eq(s.n, 2ul * BLOCK_SIZE);
}
END_TEST

/* The writer sleeps (3.8) with a cut that nobody was told of, or with one whose answer is lost: when it is back the new is there. */
static void asleep(bool told)
{
    struct scene s = {.done = !told};

    old_file(&s, 2);
    if (told)
        s.holds[0] = (struct hold){MSG_COMMIT, WIRE_REPLY, s.c->clients[0].node, UINT64_MAX, 1000000};
    actor_new(&s.c->clients[0], anew, &s);
    ck_assert(scene_wait(&s, &s.replaced, 2000));
    scene_run(&s, 100);
    scene_cut(&s, 0, true, true, true);
    ck_assert_uint_eq(cut_content(&s, 1), told ? 0 : 'a');
    s.holds[0].times = 0;
    scene_cut(&s, 0, true, true, false);
    for (int n = 0; n < 100 && s.n != 'b'; n++) {
        scene_run(&s, 100);
        (void)cut_content(&s, 1);
    }
    ck_assert_uint_eq(s.n, 'b');
}

START_TEST(cut_and_asleep)
{
    asleep(false);
    asleep(true);
}
END_TEST

/* The writer dies at any moment: the old or the new, and between the cut's entry and the first block nothing; never both. */
START_TEST(killed_while_writing_anew) /* Promise: rewrite-in-place */
{
    unsigned olds = 0, news = 0, empty = 0;

    for (uint64_t us = 0; us < 24000; us += 500) {
        struct scene s = {0};
        uint64_t is;

        old_file(&s, 2);
        actor_new(&s.c->clients[0], anew, &s);
        cluster_run_until(s.c, sim_now(s.c->s) + us * 1000);
        client_kill(&s.c->clients[0]);
        is = cut_content(&s, 1);
        ck_assert_msg(is == 'a' || is == 'b' || is == 0, "%lu us: %lu", (unsigned long)us, (unsigned long)is);
        olds += is == 'a';
        news += is == 'b';
        empty += is == 0;
        cluster_free(s.c);
    }
    ck_assert_uint_gt(olds, 0);
    ck_assert_uint_gt(news, 0);
    ck_assert_uint_lt(empty, news);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {cut_is_seen, cut_is_held, cut_and_closed, cut_again, cut_and_changed, cut_and_asleep,
                                  killed_while_writing_anew};

    return cases_run("cut", tests, ARRAY_SIZE(tests));
}
