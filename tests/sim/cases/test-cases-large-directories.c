/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases which check that an operation costs no more in a large directory than in a small one. They count the requests to the
 * leader and how often the client evicts cached entries, and test the Bloom filter that answers lookups of missing names.
 */
#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>

#include "client/inodes/inodes.h"
#include "common/wire/schema.h"
#include "sim/scene.h"

#define NAMES 18000u /* many pages of a listing */
#define MAKERS 16u
#define REMOVED 20u
#define COUNTED 1000000u /* more answers than there are */

static void maker(struct actor *a)
{
    struct scene *s = a->arg;
    uint64_t first = s->n++;

    if (!actor_ready(a))
        return;
    for (uint64_t k = first; k < NAMES; k += MAKERS) {
        char name[16];

        snprintf(name, sizeof name, "n%" PRIu64, k);
        if (a_make(a, tc_client_root(a->cl->tc), name, S_IFIFO | 0644, true))
            return;
        s->done++;
    }
    s->written = s->done == NAMES;
}

/* How many answers of a kind came since holds[@i] was set. */
static unsigned answers(const struct scene *s, unsigned i)
{
    return COUNTED - s->holds[i].times;
}

struct listing {
    uint64_t cookie;
    unsigned n;
    bool came, eof;
};

static void on_page(void *arg, int status, const struct tc_dirent *e, unsigned n, bool eof)
{
    struct listing *l = arg;

    ck_assert_int_eq(status, 0);
    l->n += n;
    l->cookie = n ? e[n - 1].cookie : l->cookie;
    l->eof = eof;
    l->came = true;
}

/* How many entries a listing has. */
static unsigned list(struct actor *a, uint64_t ino)
{
    struct listing l = {0};

    while (!l.eof) {
        l.came = false;
        (void)tc_readdir(a->cl->tc, ino, l.cookie, 300, false, on_page, &l);
        while (!l.came)
            actor_sleep(a, NS_PER_MS);
    }
    return l.n;
}

static void lister(struct actor *a)
{
    struct scene *s = a->arg;
    uint64_t root = tc_client_root(a->cl->tc);
    struct sim_node *node = a->cl->node;
    char name[16];

    s->holds[0] = (struct hold){MSG_READDIR, WIRE_REPLY, node, 0, COUNTED};
    ck_assert_uint_eq(list(a, root), NAMES + 2);
    ck_assert_uint_ge(answers(s, 0), NAMES / 2000);

    /* From here on every name is known, those that there are and those that there are not. */
    s->holds[0].times = COUNTED;
    s->holds[1] = (struct hold){MSG_LOOKUP, WIRE_REPLY, node, 0, COUNTED};
    for (unsigned k = 0; k < REMOVED; k++) {
        snprintf(name, sizeof name, "absent%u", k);
        ck_assert_int_eq(a_lookup(a, root, name), -TC_E_NOENT);
        snprintf(name, sizeof name, "n%u", k * 700);
        ck_assert_int_eq(a_unlink(a, root, name, false), 0);
        ck_assert_int_eq(a_lookup(a, root, name), -TC_E_NOENT);
    }
    ck_assert_uint_eq(list(a, root), NAMES + 2 - REMOVED);
    ck_assert_uint_eq(answers(s, 0), 0);
    ck_assert_uint_eq(answers(s, 1), 0);
    s->ended = true;
}

START_TEST(listed)
{
    struct scene s = {0};

    ck_assert(scene_start(&s, 2, NULL));
    for (unsigned i = 0; i < MAKERS; i++)
        actor_new(&s.c->clients[1], maker, &s);
    ck_assert(scene_wait(&s, &s.written, 600000));
    actor_new(&s.c->clients[0], lister, &s);
    ck_assert(scene_wait(&s, &s.ended, 600000));
}
END_TEST

/* More names than are kept, all of one directory: no step evicts or frees more than a batch, and the limit holds. */
static void namer(struct actor *a)
{
    struct scene *s = a->arg;
    struct tc_client *c = a->cl->tc;
    struct inode *d = inode_get(c, tc_client_root(c));

    if (!actor_ready(a) || a_lookup(a, d->ino, "absent") != -TC_E_NOENT)
        return;
    for (uint64_t k = 0; k < 1000000; k++) {
        unsigned had = c->n_dentries;
        char name[24];
        int len = snprintf(name, sizeof name, "n%" PRIu64, k);

        dir_put(c, d, name, (size_t)len, 0, d->attr.change);
        s->n = MAX(s->n, had + 1 - c->n_dentries);
        s->done = MAX(s->done, (unsigned)c->dentry_bytes);
    }
    dir_drop(c, d);
    ck_assert(c->n_dentries == 0 && c->dentry_bytes == 0 && c->dropped.dentries);
    actor_sleep(a, NS_PER_S);
    ck_assert_ptr_null(c->dropped.dentries);
    s->ended = true;
}

START_TEST(room)
{
    struct scene s = {0};

    ck_assert(scene_start(&s, 1, NULL));
    actor_new(&s.c->clients[0], namer, &s);
    ck_assert(scene_wait(&s, &s.ended, 3000));
    ck_assert_uint_ge(s.n, 1);
    ck_assert_uint_le(s.n, 1024);
    ck_assert_uint_le(s.done, s.c->clients[0].tc->budget.dentries);
}
END_TEST

static void other_maker(struct actor *a)
{
    struct scene *s = a->arg;

    s->written = actor_ready(a) && a_make(a, s->ino, "other", S_IFIFO | 0644, true) == 0;
}

/* As if so many names were made in @d that all its earlier dentries are evicted. */
static void crowd(struct tc_client *c, struct inode *d, const char *prefix)
{
    for (unsigned k = 0; c->n_dentries >= k; k++) {
        char name[24];
        int len = snprintf(name, sizeof name, "%s%u", prefix, k);

        dir_put(c, d, name, (size_t)len, d->ino, d->attr.change);
    }
}

static void filler(struct actor *a)
{
    struct scene *s = a->arg;
    struct tc_client *c = a->cl->tc;
    struct inode *d;

    if (!actor_ready(a))
        return;
    ck_assert_int_eq(a_make(a, tc_client_root(c), "d", S_IFDIR | 0755, true), 0);
    s->ino = a->ino;
    d = inode_get(c, s->ino);
    ck_assert_int_eq(a_make(a, s->ino, "first", S_IFIFO | 0644, true), 0);
    ck_assert_int_eq(a_make(a, s->ino, "gone", S_IFIFO | 0644, true), 0);
    ck_assert_uint_eq(list(a, s->ino), 4);
    crowd(c, d, "a");
    ck_assert_int_eq(a_make(a, s->ino, "second", S_IFIFO | 0644, true), 0);
    ck_assert_int_eq(a_unlink(a, s->ino, "gone", false), 0);
    crowd(c, d, "b");

    s->holds[0] = (struct hold){MSG_LOOKUP, WIRE_REPLY, a->cl->node, 0, COUNTED};
    ck_assert_int_eq(a_lookup(a, s->ino, "other"), -TC_E_NOENT);
    ck_assert_uint_eq(answers(s, 0), 0);
    ck_assert_int_eq(a_lookup(a, s->ino, "gone"), -TC_E_NOENT);
    ck_assert_int_eq(a_lookup(a, s->ino, "first"), 0);
    ck_assert_int_eq(a_make(a, s->ino, "second", S_IFIFO | 0644, true), -TC_E_EXIST);

    actor_new(&s->c->clients[1], other_maker, s);
    while (!s->written)
        actor_sleep(a, NS_PER_MS);
    ck_assert_int_eq(a_lookup(a, s->ino, "other"), 0);
    s->ended = true;
}

static void fill(bool behind)
{
    struct scene s = {.behind = behind};

    ck_assert(scene_start(&s, 2, NULL));
    actor_new(&s.c->clients[0], filler, &s);
    ck_assert(scene_wait(&s, &s.ended, 30000));
}

/* Beyond the names that are kept it is still known which are not there, until another client makes one. */
START_TEST(sieved)
{
    fill(false);
}
END_TEST

START_TEST(sieved_behind)
{
    fill(true);
}
END_TEST

/* The simulator fails on a step that handles this many. */
START_TEST(forgotten_in_steps)
{
    enum { REFERENCES = 65000 };
    struct scene s = {0};
    struct tc_client *c;
    struct inode *root;

    ck_assert(scene_start(&s, 1, NULL));
    c = s.c->clients[0].tc;
    root = inode_get(c, INO_ROOT);
    root->lookups = 2 * REFERENCES + 1;
    for (unsigned n = 0; n < REFERENCES; n++)
        tc_forget_later(c, INO_ROOT, 2);
    scene_run(&s, 100);
    ck_assert_uint_eq(root->lookups, 1);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {listed, room, sieved, sieved_behind, forgotten_in_steps};

    return cases_run("names", tests, ARRAY_SIZE(tests));
}
