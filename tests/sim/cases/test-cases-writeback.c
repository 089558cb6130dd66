/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases for asynchronous metadata (PROTOCOL 11). They check which operations survive when a client that has completed them locally
 * dies. The client works in a directory that it has created, so it holds the delegation.
 */
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "client/writeback/writeback.h"
#include "sim/scene.h"
#include "sim/sim_internal.h"

#define NAMES 40u
#define SYNCED 25u
#define COUNTED 1000000u /* more messages than there are */

/* A directory, and files in it: written[s->n] are there. It stops where it is told to. */
static void maker(struct actor *a)
{
    struct scene *s = a->arg;
    struct tc_file *f;
    char name[16];

    if (!actor_ready(a) || a_make(a, tc_client_root(a->cl->tc), "d", S_IFDIR | 0755, true))
        return;
    s->ino = a->ino;
    actor_sleep(a, 100 * NS_PER_MS); /* numbers for inodes have come */
    for (s->n = 0; s->n < NAMES; s->n++) {
        snprintf(name, sizeof name, "n%02u", (unsigned)s->n);
        if (a_make(a, s->ino, name, S_IFREG | 0644, true))
            return;
        if (s->n + 1 == s->done) { /* this one is synced, and the client dies at once */
            if (a_open(a, a->ino, TC_OPEN_WRITE, &f) == 0 && a_fsync(a, f) == 0)
                break;
        }
    }
    s->written = true;
}

/* The names in it, which must be the first ones: their number in s->done. */
static void lister(struct actor *a)
{
    struct scene *s = a->arg;
    uint64_t seen = 0;

    if (!actor_ready(a) || a_list(a, s->ino))
        return;
    for (unsigned i = 0; i < a->n_entries; i++)
        seen |= UINT64_C(1) << (unsigned)strtoul(a->entries[i].name + 1, NULL, 10);
    ck_assert_uint_eq(seen & (seen + 1), 0); /* nothing is missing before what is there */
    s->done = a->n_entries;
    s->ended = true;
}

static uint64_t listed(struct scene *s, unsigned client)
{
    s->ended = false;
    actor_new(&s->c->clients[client], lister, s);
    ck_assert(scene_wait(s, &s->ended, 30000));
    return s->done;
}

static void early_maker(struct actor *a)
{
    struct scene *s = a->arg;

    if (actor_ready(a) && a_make(a, tc_client_root(a->cl->tc), "d", S_IFDIR | 0755, true) == 0)
        s->ino = a->ino;
    s->written = true;
}

static void early_looker(struct actor *a)
{
    struct scene *s = a->arg;

    s->ended = actor_ready(a) && a_make(a, s->ino, "x", S_IFREG | 0644, true) == 0;
}

/* The first directory of a new cluster: its D comes before the client has heard of the level that allows it. */
START_TEST(level_comes_late)
{
    struct scene s = {.behind = true};

    ck_assert(scene_start(&s, 2, NULL));
    s.c->clients[0].tc->link.level = LEVEL_RELEASED;
    actor_new(&s.c->clients[0], early_maker, &s);
    ck_assert(scene_wait(&s, &s.written, 3000));
    s.c->clients[0].tc->link.level = LEVEL_RELEASED;
    actor_new(&s.c->clients[1], early_looker, &s);
    ck_assert(scene_wait(&s, &s.ended, 3000));
}
END_TEST

/* What was synced is there, with all that was done before. */
START_TEST(synced)
{
    struct scene s = {.behind = true, .done = SYNCED};

    ck_assert(scene_start(&s, 2, NULL));
    actor_new(&s.c->clients[0], maker, &s);
    while (!s.written && !s.c->failed)
        cluster_run_until(s.c, sim_now(s.c->s) + 10000);
    client_kill(&s.c->clients[0]);
    ck_assert_uint_ge(listed(&s, 1), SYNCED); /* Promise: fsync-durable, async-metadata */
}
END_TEST

/* What another client has seen is there, whenever the one that made it dies. */
START_TEST(seen)
{
    for (uint64_t us = 0; us < 3000; us += 300) {
        struct scene s = {.behind = true};
        uint64_t n;

        ck_assert(scene_start(&s, 3, NULL));
        actor_new(&s.c->clients[0], maker, &s);
        while (s.n < 10 && !s.c->failed)
            cluster_run_until(s.c, sim_now(s.c->s) + 10000);
        cluster_run_until(s.c, sim_now(s.c->s) + us * 1000);
        n = listed(&s, 1);
        client_kill(&s.c->clients[0]);
        ck_assert_uint_ge(listed(&s, 2), n); /* Promise: async-metadata */
        cluster_free(s.c);
    }
}
END_TEST

static void writer(struct actor *a)
{
    struct scene *s = a->arg;
    uint8_t data[LEN] = {1};

    if (!actor_ready(a) || a_make(a, tc_client_root(a->cl->tc), "d", S_IFDIR | 0755, true))
        return;
    s->ino = a->ino;
    actor_sleep(a, 100 * NS_PER_MS);
    s->holds[0] = (struct hold){MSG_STREAM, WIRE_REQUEST, NULL, UINT64_MAX, COUNTED};
    s->holds[1] = (struct hold){MSG_WRITE, WIRE_REQUEST, NULL, 0, COUNTED};
    if (a_make(a, s->ino, "f", S_IFREG | 0644, true) || a_open(a, a->ino, TC_OPEN_WRITE, &s->f) || a_write(a, s->f, data, LEN, 0, false))
        return;
    s->written = true;
    actor_sleep(a, 1500 * NS_PER_MS);
    s->replaced = a_write(a, s->f, data, 1, 256 << 10, false) == 0 && a_fsync(a, s->f) == 0;
}

/* No block leaves before the create is applied, however old it gets, unless the file is both small and synced. */
START_TEST(made_first)
{
    struct scene s = {.behind = true};

    ck_assert(scene_start(&s, 1, NULL));
    actor_new(&s.c->clients[0], writer, &s);
    ck_assert(scene_wait(&s, &s.written, 1000));
    scene_run(&s, 1700);
    ck_assert(!s.replaced);
    ck_assert_uint_eq(s.holds[1].times, COUNTED);
    s.holds[0].times = 0;
    ck_assert(scene_wait(&s, &s.replaced, 2000));
    ck_assert_uint_lt(s.holds[1].times, COUNTED);
}
END_TEST

/* A rename over a file, without any fsync, by a client that dies: the old content or the new one. */
static void replacing(struct actor *a)
{
    struct scene *s = a->arg;
    uint8_t data[LEN];
    struct tc_file *f;

    if (!actor_ready(a) || a_make(a, tc_client_root(a->cl->tc), "d", S_IFDIR | 0755, true))
        return;
    s->ino = a->ino;
    actor_sleep(a, 100 * NS_PER_MS);
    for (unsigned k = 0; k < 2; k++) {
        memset(data, k ? 'b' : 'a', sizeof data);
        if (a_make(a, s->ino, "t", S_IFREG | 0644, true) || a_open(a, a->ino, TC_OPEN_WRITE, &f) || a_write(a, f, data, LEN, 0, false) ||
            (!k && a_fsync(a, f)))
            return;
        s->written = k;
        if (a_rename(a, s->ino, "t", s->ino, "f", 0) || (!k && a_fsync_dir(a, s->ino)))
            return;
    }
    s->replaced = true;
}

static void reader(struct actor *a)
{
    struct scene *s = a->arg;
    struct tc_file *f;

    if (!actor_ready(a) || a_lookup(a, s->ino, "f") || a_open(a, a->ino, TC_OPEN_READ, &f) || a_read(a, f, 0, LEN))
        return;
    s->n = a->len == LEN ? a->data[LEN - 1] : '?';
    s->ended = true;
}

START_TEST(replaced)
{
    unsigned news = 0;

    for (uint64_t us = 0; us < 10000; us += 1000) {
        struct scene s = {.behind = true};

        ck_assert(scene_start(&s, 2, NULL));
        actor_new(&s.c->clients[0], replacing, &s);
        while (!s.written && !s.c->failed)
            cluster_run_until(s.c, sim_now(s.c->s) + 10000);
        cluster_run_until(s.c, sim_now(s.c->s) + us * 1000);
        client_kill(&s.c->clients[0]);
        actor_new(&s.c->clients[1], reader, &s);
        ck_assert(scene_wait(&s, &s.ended, 30000));
        ck_assert(s.n == 'a' || s.n == 'b');
        news += s.n == 'b';
        cluster_free(s.c);
    }
    ck_assert_uint_ge(news, 1);
}
END_TEST

/* Changes in a directory that was there, until the client asks for its D. */
static void claimer(struct actor *a)
{
    char name[2] = "a";

    for (; actor_ready(a); name[0]++)
        (void)a_make(a, tc_client_root(a->cl->tc), name, S_IFREG | 0644, true);
}

/* A client that ends while it waits for the answer leaves no timer behind: its process may go on. */
START_TEST(ends_while_it_asks)
{
    struct scene s = {.behind = true};
    struct client *cl;

    ck_assert(scene_start(&s, 1, NULL));
    cl = &s.c->clients[0];
    s.holds[0] = (struct hold){MSG_LEASE_GET_X, WIRE_REPLY, cl->node, UINT64_MAX, COUNTED};
    actor_new(cl, claimer, &s);
    for (unsigned n = 0; n < 5000 && !(cl->ready && inode_get(cl->tc, tc_client_root(cl->tc))->claiming == CLAIM_AWAITED); n++)
        scene_run(&s, 1);
    ck_assert_int_eq(inode_get(cl->tc, tc_client_root(cl->tc))->claiming, CLAIM_AWAITED);
    tc_client_free(cl->tc);
    for (size_t n = 0; n < s.c->s->n_heap; n++)
        ck_assert(s.c->s->heap[n]->kind != SIM_TIMER || s.c->s->heap[n]->env != cl->node->env);
}
END_TEST

/* s->n times: a file is removed, made again and given its times, as a database does with its journal. Then s->done batches have left. */
static void journalist(struct actor *a)
{
    struct scene *s = a->arg;

    if (!actor_ready(a) || a_make(a, tc_client_root(a->cl->tc), "d", S_IFDIR | 0755, true))
        return;
    s->ino = a->ino;
    actor_sleep(a, 100 * NS_PER_MS);
    if (a_make(a, s->ino, "j", S_IFREG | 0644, true) || a_fsync_dir(a, s->ino))
        return;
    s->done = a->cl->tc->stats.behind_batches;
    for (unsigned n = 0; n < s->n; n++) {
        actor_sleep(a, 50 * NS_PER_MS);
        if (a_unlink(a, s->ino, "j", false))
            return;
        actor_sleep(a, NS_PER_MS / 2);
        if (a_make(a, s->ino, "j", S_IFREG | 0644, true) || a_utimes(a, a->ino, NS_PER_S))
            return;
    }
    actor_sleep(a, 50 * NS_PER_MS);
    s->done = a->cl->tc->stats.behind_batches - s->done;
    s->ended = writeback_idle(a->cl->tc);
}

/* Changes that follow each other closely are one entry. They leave although nobody waits for them. */
START_TEST(gathered)
{
    struct scene s = {.behind = true, .n = 10};

    ck_assert(scene_start(&s, 1, NULL));
    actor_new(&s.c->clients[0], journalist, &s);
    ck_assert(scene_wait(&s, &s.ended, 10000));
    ck_assert_uint_eq(s.done, s.n);
}
END_TEST

/* It fills a directory before the mkdir has settled, as tar does, and then loses that directory's cached entries. */
static void filler(struct actor *a)
{
    struct scene *s = a->arg;
    struct tc_client *c = a->cl->tc;

    ck_assert(actor_ready(a) && a_make(a, tc_client_root(c), "d", S_IFDIR | 0755, true) == 0);
    actor_sleep(a, 100 * NS_PER_MS); /* It has inode numbers by then. */
    ck_assert_int_eq(a_make(a, a->ino, "sub", S_IFDIR | 0755, true), 0);
    s->ino = a->ino;
    ck_assert_int_eq(a_make(a, s->ino, "f", S_IFREG | 0644, true), 0);
    ck_assert(c->stats.behind_ops == 2 && c->link.settled == 0);
    ck_assert_int_eq(a_fsync_dir(a, s->ino), 0);
    dir_drop(c, inode_get(c, s->ino));
    ck_assert_int_eq(a_lookup(a, s->ino, "missing"), -TC_E_NOENT);
    ck_assert_int_eq(a_lookup(a, s->ino, "f"), 0);
    s->ended = true;
}

START_TEST(filled_directory_is_not_taken_for_empty)
{
    struct scene s = {.behind = true};

    ck_assert(scene_start(&s, 1, NULL));
    actor_new(&s.c->clients[0], filler, &s);
    ck_assert(scene_wait(&s, &s.ended, 30000));
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {level_comes_late, synced, seen, made_first, replaced, ends_while_it_asks, gathered,
                                  filled_directory_is_not_taken_for_empty};

    return cases_run("behind", tests, ARRAY_SIZE(tests));
}
