/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases for batched lookups (client/writeback/batch_lookup.c). A client that looks up, moves or deletes the entries of a directory
 * one by one must fetch many of them from the leader at once. The cases count the requests for single names.
 */
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "client/inodes/inodes.h"
#include "common/wire/schema.h"
#include "sim/scene.h"

#define COUNTED 1000000u /* more messages than there are */
#define SINGLE 24u       /* requests for single names that may be: members that do not lead answer some, and grant nothing */
#define MANY 1100u       /* more than a client has told at once, when it gets a directory to itself */

static const char *name_of(unsigned n)
{
    static char name[16];

    snprintf(name, sizeof name, "n%04u", n);
    return name;
}

/* A directory with s->n files. */
static void maker(struct actor *a)
{
    struct scene *s = a->arg;

    if (!actor_ready(a) || a_make(a, tc_client_root(a->cl->tc), "d", S_IFDIR | 0755, true))
        return;
    s->ino = a->ino;
    actor_sleep(a, 100 * NS_PER_MS); /* numbers for inodes have come */
    for (unsigned n = 0; n < s->n; n++) {
        if (a_make(a, s->ino, name_of(n), S_IFREG | 0644, true))
            return;
    }
    s->written = true;
}

struct listing {
    uint64_t cookie;
    bool answered, eof;
};

static void on_names(void *arg, int status, const struct tc_dirent *e, unsigned n, bool eof)
{
    struct listing *l = arg;

    ck_assert_int_eq(status, 0);
    if (n)
        l->cookie = e[n - 1].cookie;
    l->eof = eof || n == 0;
    l->answered = true;
}

/* Names alone, as `ls -f` asks for them. */
static void list_names(struct actor *a, uint64_t dir)
{
    struct listing l = {0};

    while (!l.eof) {
        l.answered = false;
        (void)tc_readdir(a->cl->tc, dir, l.cookie, 100, false, on_names, &l);
        while (!l.answered)
            actor_sleep(a, NS_PER_MS);
    }
}

static void look(struct actor *a, bool listed)
{
    struct scene *s = a->arg;

    if (!actor_ready(a) || a_lookup(a, tc_client_root(a->cl->tc), "d"))
        return;
    actor_sleep(a, 3 * NS_PER_S); /* nobody writes to them any more */
    if (listed)
        list_names(a, s->ino);
    s->holds[0] = (struct hold){MSG_LOOKUP, WIRE_REQUEST, NULL, 0, COUNTED};
    for (s->done = 0; s->done < s->n; s->done++) {
        if (a_lookup(a, s->ino, name_of((unsigned)s->done)))
            return;
    }
    s->ended = true;
}

static void looker(struct actor *a)
{
    look(a, true);
}

static void looker_unlisted(struct actor *a)
{
    look(a, false);
}

static void look_up(void (*looks)(struct actor *a))
{
    struct scene s = {.n = 40};

    ck_assert(scene_start(&s, 2, NULL));
    actor_new(&s.c->clients[0], maker, &s);
    ck_assert(scene_wait(&s, &s.written, 10000));
    actor_new(&s.c->clients[1], looks, &s);
    ck_assert(scene_wait(&s, &s.ended, 30000));
    ck_assert_uint_le(COUNTED - s.holds[0].times, SINGLE);
}

START_TEST(looked_up)
{
    look_up(looker);
}
END_TEST

/* Whoever knows the names need not list them. */
START_TEST(looked_up_unlisted)
{
    look_up(looker_unlisted);
}
END_TEST

static void mover(struct actor *a)
{
    struct scene *s = a->arg;

    if (!actor_ready(a) || a_lookup(a, tc_client_root(a->cl->tc), "d"))
        return;
    s->holds[0] = (struct hold){MSG_LOOKUP, WIRE_REQUEST, NULL, 0, COUNTED};
    s->holds[1] = (struct hold){MSG_RENAME, WIRE_REQUEST, NULL, 0, COUNTED};
    for (s->done = 0; s->done < s->n; s->done++) {
        char to[32];

        snprintf(to, sizeof to, "%s.old", name_of((unsigned)s->done));
        if (a_lookup(a, s->ino, name_of((unsigned)s->done)) || a_lookup(a, s->ino, to) != -TC_E_NOENT ||
            a_rename(a, s->ino, name_of((unsigned)s->done), s->ino, to, 0))
            return;
    }
    s->ended = true;
}

static void on_gone(void *arg, int status)
{
    ck_assert_int_eq(status, 0);
    ((struct scene *)arg)->replaced = true;
}

/* Files that this mount has not seen before: as it gets their directory to itself, it learns enough to move them. */
START_TEST(moved)
{
    struct scene s = {.n = 200, .behind = true};

    ck_assert(scene_start(&s, 2, NULL));
    actor_new(&s.c->clients[0], maker, &s);
    ck_assert(scene_wait(&s, &s.written, 10000));
    tc_client_shutdown(s.c->clients[0].tc, 5000, on_gone, &s); /* else it may still use what it has made */
    ck_assert(scene_wait(&s, &s.replaced, 10000));
    actor_new(&s.c->clients[1], mover, &s);
    ck_assert(scene_wait(&s, &s.ended, 60000));
    ck_assert_uint_le(COUNTED - s.holds[0].times, SINGLE);
    ck_assert_uint_le(COUNTED - s.holds[1].times, SINGLE);
}
END_TEST

static void remover(struct actor *a)
{
    struct scene *s = a->arg;

    if (!actor_ready(a))
        return;
    actor_sleep(a, 10 * NS_PER_S); /* it has not been used, and is nobody's */
    list_names(a, s->ino);
    s->holds[0] = (struct hold){MSG_UNLINK, WIRE_REQUEST, NULL, 0, COUNTED};
    for (s->done = 0; s->done < s->n; s->done++) {
        if (a_unlink(a, s->ino, name_of((unsigned)s->done), false))
            return;
    }
    s->ended = a_unlink(a, tc_client_root(a->cl->tc), "d", true) == 0;
}

/* With names written behind, the same says which files may be removed without asking (PROTOCOL 11.7). */
START_TEST(removed)
{
    struct scene s = {.n = MANY, .behind = true};

    ck_assert(scene_start(&s, 1, NULL));
    actor_new(&s.c->clients[0], maker, &s);
    ck_assert(scene_wait(&s, &s.written, 30000));
    actor_new(&s.c->clients[0], remover, &s);
    ck_assert(scene_wait(&s, &s.ended, 60000));
    ck_assert_uint_le(COUNTED - s.holds[0].times, SINGLE);
}
END_TEST

#define DIRS 20u

static void tree_maker(struct actor *a)
{
    struct scene *s = a->arg;
    uint64_t root = tc_client_root(a->cl->tc);

    if (!actor_ready(a))
        return;
    for (unsigned d = 0; d < DIRS; d++) {
        uint64_t dir;

        if (a_make(a, root, name_of(d), S_IFDIR | 0755, true))
            return;
        dir = a->ino;
        for (unsigned n = 0; n < s->n; n++) {
            if (a_make(a, dir, name_of(n), S_IFREG | 0644, true))
                return;
        }
    }
    s->written = true;
}

static void tree_remover(struct actor *a)
{
    struct scene *s = a->arg;
    uint64_t root = tc_client_root(a->cl->tc);

    if (!actor_ready(a))
        return;
    actor_sleep(a, 3 * NS_PER_S);
    s->holds[0] = (struct hold){MSG_UNLINK, WIRE_REQUEST, NULL, 0, COUNTED};
    for (unsigned d = 0; d < DIRS; d++) {
        uint64_t dir;

        if (a_lookup(a, root, name_of(d)))
            return;
        dir = a->ino;
        list_names(a, dir);
        for (unsigned n = 0; n < s->n; n++) {
            if (a_unlink(a, dir, name_of(n), false))
                return;
        }
        if (a_unlink(a, root, name_of(d), true))
            return;
    }
    s->ended = true;
}

static unsigned unlinks_by_leader(uint64_t seed)
{
    struct scene s = {.seed = seed, .n = 10, .behind = true};

    ck_assert(scene_start(&s, 2, NULL));
    actor_new(&s.c->clients[0], tree_maker, &s);
    ck_assert(scene_wait(&s, &s.written, 10000));
    tc_client_shutdown(s.c->clients[0].tc, 5000, on_gone, &s);
    ck_assert(scene_wait(&s, &s.replaced, 10000));
    actor_new(&s.c->clients[1], tree_remover, &s);
    ck_assert(scene_wait(&s, &s.ended, 60000));
    return COUNTED - s.holds[0].times;
}

/*
 * Of a tree, the first names alone are removed by the leader: behind them, each directory is asked for before its first name goes. The
 * limit applies to the average of three runs, because a single slow grant sends a whole directory to the leader.
 */
START_TEST(tree_removed)
{
    ck_assert_uint_le(unlinks_by_leader(7) + unlinks_by_leader(8) + unlinks_by_leader(9), 3 * DIRS / 2);
}
END_TEST

/* ---- directories that are asked for ahead (client/writeback/delegation_request.c) ---- */

static struct walk {
    bool open;      /* the directory above stays open, as rm -r has it */
    bool disturbed; /* another client makes a file in each directory that was asked for ahead */
    unsigned ahead; /* directories that were the client's own before it came to them */
} walk;

static void disturber(struct actor *a)
{
    struct scene *s = a->arg;

    s->stale = actor_ready(a) && a_make(a, s->ino, "late", S_IFREG | 0644, true) == 0;
}

/* All that a listing shows goes, then the directory. */
static int walk_one(struct actor *a, const struct actor_entry *e)
{
    struct scene *s = a->arg;
    const struct inode *d;
    int r;

    actor_sleep(a, 20 * NS_PER_MS);
    d = inode_find(a->cl->tc, e->ino);
    s->stale = false;
    if (d && d->own == OWN_HELD) {
        walk.ahead++;
        s->ino = e->ino;
        if (walk.disturbed)
            actor_new(&s->c->clients[2], disturber, s);
        while (walk.disturbed && !s->stale)
            actor_sleep(a, NS_PER_MS);
    }
    r = a_list(a, e->ino);
    ck_assert_uint_eq(a->n_entries, s->n + s->stale);
    for (unsigned n = 0; r == 0 && n < a->n_entries; n++)
        r = a_unlink(a, e->ino, a->entries[n].name, false);
    return r ? r : a_unlink(a, tc_client_root(a->cl->tc), e->name, true);
}

static void walker(struct actor *a)
{
    struct actor_entry dirs[DIRS];
    struct scene *s = a->arg;
    uint64_t root;

    if (!actor_ready(a))
        return;
    root = tc_client_root(a->cl->tc);
    actor_sleep(a, 11 * NS_PER_S); /* nobody has used them lately */
    if (walk.open)
        tc_dir_open(a->cl->tc, root);
    ck_assert_int_eq(a_list(a, root), 0);
    ck_assert_uint_eq(a->n_entries, DIRS);
    memcpy(dirs, a->entries, sizeof dirs);
    for (unsigned d = 0; d < DIRS; d++)
        ck_assert_int_eq(walk_one(a, &dirs[d]), 0);
    if (walk.open)
        tc_dir_close(a->cl->tc, root);
    s->ended = true;
}

static unsigned walked_ahead(struct walk how)
{
    struct scene s = {.n = 4, .behind = true};

    walk = how;
    ck_assert(scene_start(&s, 3, NULL));
    actor_new(&s.c->clients[0], tree_maker, &s);
    ck_assert(scene_wait(&s, &s.written, 10000));
    tc_client_shutdown(s.c->clients[0].tc, 5000, on_gone, &s);
    ck_assert(scene_wait(&s, &s.replaced, 10000));
    s.c->clients[1].tc->link.read_anywhere = false; /* A listing that a follower happens to answer is not cached. */
    actor_new(&s.c->clients[1], walker, &s);
    ck_assert(scene_wait(&s, &s.ended, 60000));
    return walk.ahead;
}

START_TEST(asked_ahead)
{
    ck_assert_uint_ge(walked_ahead((struct walk){.open = true}), DIRS / 2);
}
END_TEST

/* Whoever removes directories by their paths may mean these alone. */
START_TEST(neighbours_left_alone)
{
    ck_assert_uint_eq(walked_ahead((struct walk){0}), 0);
}
END_TEST

/* The listing that came ahead is not shown when another mount has made a name since. */
START_TEST(changed_behind_the_asking)
{
    ck_assert_uint_gt(walked_ahead((struct walk){.open = true, .disturbed = true}), 0);
}
END_TEST

/* It has no listing, as in a directory that is larger than its cache, so each name needs a lookup. */
static void blind_remover(struct actor *a)
{
    struct scene *s = a->arg;
    struct tc_client *c = a->cl->tc;
    uint64_t settled = 0;

    ck_assert(actor_ready(a) && a_lookup(a, tc_client_root(c), "d") == 0);
    for (unsigned n = 0; n < 60; n++) {
        if (n == 40) { /* It has the delegation by now. */
            actor_sleep(a, 100 * NS_PER_MS);
            s->holds[0] = (struct hold){MSG_STREAM, WIRE_REQUEST, NULL, 500 * NS_PER_MS, COUNTED};
            settled = c->link.settled;
        }
        ck_assert_int_eq(a_lookup(a, s->ino, name_of(n)), 0);
        ck_assert_int_eq(a_unlink(a, s->ino, name_of(n), false), 0);
    }
    ck_assert(settled > 0 && c->link.settled == settled);
    dir_drop(c, inode_get(c, s->ino));
    ck_assert_int_eq(a_lookup(a, s->ino, name_of(50)), -TC_E_NOENT);
    ck_assert_uint_eq(c->link.settled, settled + 20);
    s->ended = true;
}

START_TEST(lookups_overtake_other_deletes)
{
    struct scene s = {.n = MANY, .behind = true};

    ck_assert(scene_start(&s, 2, NULL));
    actor_new(&s.c->clients[0], maker, &s);
    ck_assert(scene_wait(&s, &s.written, 30000));
    scene_run(&s, 8000);
    client_kill(&s.c->clients[0]); /* Its leases would keep the files from being exclusive. */
    member_kill(cluster_leader(s.c));
    scene_run(&s, 8000);
    actor_new(&s.c->clients[1], blind_remover, &s);
    ck_assert(scene_wait(&s, &s.ended, 30000));
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {looked_up, looked_up_unlisted, moved, removed, tree_removed,
                                  asked_ahead, neighbours_left_alone, changed_behind_the_asking, lookups_overtake_other_deletes};

    return cases_run("together", tests, ARRAY_SIZE(tests));
}
