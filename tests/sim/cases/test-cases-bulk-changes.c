/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scripted cases for changes of many existing files (PROTOCOL 11.16). They limit the round trips that such a program waits for, the
 * directories that are delegated to it, and what it costs another client.
 */
#include <stdio.h>
#include <sys/stat.h>

#include "client/inodes/inodes.h"
#include "sim/cases/everyday.h"

#define MTIME (UINT64_C(1000000000) * NS_PER_S)
enum { LARGE = 1100 }; /* more entries than are listed along with a delegation */

static void assert_round_trips(struct scene *s, unsigned client, actor_fn *fn, unsigned limit)
{
    unsigned n = everyday_round_trips(s, client, fn);

    printf("# %s: %u round trips\n", tcase_name(), n);
    ck_assert_uint_le(n, limit);
}

static unsigned delegations(const struct scene *s)
{
    unsigned n = 0;

    for (const struct inode *i = s->c->clients[0].tc->inodes; i; i = i->hh.next)
        n += i->own != OWN_NONE && i->attr.nlink > 0;
    return n;
}

static uint64_t find(struct actor *a, uint64_t dir, const char *name)
{
    ck_assert_int_eq(a_lookup(a, dir, name), 0);
    return a->ino;
}

static uint64_t find_tree(struct actor *a)
{
    return find(a, tc_client_root(a->cl->tc), "tree");
}

/* The client treats times, modes and owners alike. */
static void change(struct actor *a, uint64_t dir TC_UNUSED, const struct actor_entry *e)
{
    ck_assert_int_eq(a_utimes(a, e->ino, MTIME), 0);
}

static void assert_changed(struct actor *a, uint64_t dir TC_UNUSED, const struct actor_entry *e TC_UNUSED)
{
    ck_assert_uint_eq(a->mtime, MTIME);
}

static void erase(struct actor *a, uint64_t dir, const struct actor_entry *e)
{
    ck_assert_int_eq(a_unlink(a, dir, e->name, S_ISDIR(e->mode)), 0);
}

/* chmod -R changes a directory before its entries. */
static void chmod_unsynced(struct actor *a)
{
    uint64_t tree = find_tree(a);

    ck_assert_int_eq(a_utimes(a, tree, MTIME), 0);
    everyday_walk(a, tree, change, NULL);
}

static void chmod_tree(struct actor *a)
{
    chmod_unsynced(a);
    ck_assert_int_eq(a_fsync_dir(a, find_tree(a)), 0);
    ck_assert_uint_eq(tc_unsaved(a->cl->tc), 0);
}

/* chown -R changes it after them. */
static void chown_tree(struct actor *a)
{
    uint64_t tree = find_tree(a);

    everyday_walk(a, tree, NULL, change);
    ck_assert(a_utimes(a, tree, MTIME) == 0 && a_sync(a) == 0);
}

static void delete_tree(struct actor *a)
{
    everyday_walk(a, find_tree(a), NULL, erase);
    ck_assert(a_unlink(a, tc_client_root(a->cl->tc), "tree", true) == 0 && a_sync(a) == 0);
}

static void verify_tree(struct actor *a)
{
    everyday_walk(a, find_tree(a), assert_changed, NULL);
}

START_TEST(recursive_chmod)
{
    struct scene s = {0};

    everyday_start(&s, 1, everyday_make_tree);
    assert_round_trips(&s, 0, chmod_tree, 35);
    scene_run(&s, 1500);
    ck_assert_uint_eq(delegations(&s), 0);
}
END_TEST

START_TEST(recursive_chown)
{
    struct scene s = {0};

    everyday_start(&s, 1, everyday_make_tree);
    assert_round_trips(&s, 0, chown_tree, 45);
}
END_TEST

START_TEST(recursive_delete)
{
    struct scene s = {0};

    everyday_start(&s, 1, everyday_make_tree);
    assert_round_trips(&s, 0, delete_tree, 47);
}
END_TEST

static void make_large(struct actor *a)
{
    uint64_t dir;

    ck_assert_int_eq(a_make(a, tc_client_root(a->cl->tc), "tree", S_IFDIR | 0755, true), 0);
    dir = a->ino;
    for (unsigned n = 0; n < LARGE; n++)
        ck_assert_int_eq(a_make(a, dir, everyday_name(n), S_IFREG | 0644, true), 0);
}

START_TEST(large_directory)
{
    struct scene s = {0};

    everyday_start(&s, 1, make_large);
    assert_round_trips(&s, 0, chown_tree, 45);
}
END_TEST

/* The reader arrives while changes are still in the write-back log. Its first recall returns all the delegations. */
START_TEST(a_reader_waits_once)
{
    struct scene s = {0};

    everyday_start(&s, 2, everyday_make_tree);
    (void)everyday_round_trips(&s, 0, chmod_unsynced);
    ck_assert_uint_gt(delegations(&s), 30);
    assert_round_trips(&s, 1, verify_tree, 12);
    ck_assert_uint_le(s.c->clients[0].tc->stats.recalls, 2);
}
END_TEST

static uint64_t open_tree(struct actor *a)
{
    uint64_t tree = find_tree(a);

    tc_dir_open(a->cl->tc, tree);
    ck_assert_int_eq(a_list(a, tree), 0);
    return tree;
}

static void change_one_file(struct actor *a)
{
    uint64_t dir = find(a, open_tree(a), "email"), file = find(a, dir, everyday_name(0));

    for (unsigned n = 0; n < 5; n++)
        ck_assert_int_eq(a_utimes(a, file, MTIME + n), 0);
    ck_assert_int_eq(a_unlink(a, dir, everyday_name(0), false), 0);
}

static void change_one_subtree(struct actor *a)
{
    everyday_walk(a, find(a, open_tree(a), "xml"), change, NULL);
}

/* That holds even if a program has the directory above open. */
START_TEST(delegations_stay_within_the_walk)
{
    struct scene s = {0};

    everyday_start(&s, 1, everyday_make_tree);
    (void)everyday_round_trips(&s, 0, change_one_file);
    scene_run(&s, 500);
    ck_assert_uint_eq(delegations(&s), 0);
    scene_run(&s, 1000);
    (void)everyday_round_trips(&s, 0, change_one_subtree);
    scene_run(&s, 200);
    ck_assert(delegations(&s) > 0 && delegations(&s) <= 10); /* That subtree has ten directories. */
}
END_TEST

static void read_json(struct actor *a)
{
    everyday_walk(a, ((struct scene *)a->arg)->n, NULL, NULL);
}

static void find_json(struct actor *a)
{
    ((struct scene *)a->arg)->n = find(a, find_tree(a), "json");
}

static void change_two_subtrees(struct actor *a)
{
    uint64_t tree = open_tree(a);

    everyday_walk(a, find(a, tree, "email"), change, NULL);
    everyday_walk(a, find(a, tree, "xml"), change, NULL);
}

START_TEST(a_wrong_guess_recalls_nothing)
{
    struct scene s = {0};

    everyday_start(&s, 2, everyday_make_tree);
    (void)everyday_round_trips(&s, 0, find_json);
    (void)everyday_round_trips(&s, 1, read_json);
    scene_run(&s, 11000); /* The leader would now recall those read leases for a delegation. */
    (void)everyday_round_trips(&s, 0, change_two_subtrees);
    scene_run(&s, 200);
    ck_assert_uint_gt(delegations(&s), 30);
    ck_assert_uint_eq(s.c->clients[1].tc->stats.recalls, 0);
    assert_round_trips(&s, 1, read_json, 0);
}
END_TEST

static void read_tree(struct actor *a)
{
    everyday_walk(a, find_tree(a), NULL, NULL);
}

/* Each change has to recall a read lease, which takes three round trips. */
START_TEST(a_tree_that_another_client_has_cached)
{
    struct scene s = {0};

    everyday_start(&s, 2, everyday_make_tree);
    (void)everyday_round_trips(&s, 1, read_tree);
    assert_round_trips(&s, 0, chmod_unsynced, 1130);
    assert_round_trips(&s, 1, verify_tree, 12);
}
END_TEST

static void make_wide(struct actor *a)
{
    ck_assert_int_eq(a_make(a, tc_client_root(a->cl->tc), "tree", S_IFDIR | 0755, true), 0);
    for (unsigned n = 0; n < 40; n++) {
        ck_assert_int_eq(a_make(a, find_tree(a), everyday_name(n), S_IFDIR | 0755, true), 0);
        everyday_make_files(a, a->ino, 2, 1);
    }
}

static void list_top(struct actor *a)
{
    free(everyday_list(a, find_tree(a), &(unsigned){0}));
}

START_TEST(deleting_directories_that_another_client_has_seen)
{
    struct scene s = {0};

    everyday_start(&s, 2, make_wide);
    (void)everyday_round_trips(&s, 1, list_top);
    scene_run(&s, 11000);
    assert_round_trips(&s, 0, delete_tree, 55);
}
END_TEST

static void change_while_cut_off(struct actor *a)
{
    struct scene *s = a->arg;
    uint64_t file;

    find_json(a);
    for (unsigned n = 0; n < 4; n++)
        ck_assert_int_eq(a_utimes(a, find(a, s->n, everyday_name(n)), MTIME), 0);
    file = find(a, s->n, everyday_name(4));
    ck_assert_int_eq(a_sync(a), 0);
    scene_cut(s, 0, true, true, true);
    ck_assert_int_eq(a_utimes(a, file, MTIME), 0);
}

static void contradict(struct actor *a)
{
    const struct scene *s = a->arg;

    ck_assert_int_eq(a_utimes(a, find(a, s->n, everyday_name(4)), MTIME + 1), 0);
}

static void hear_of_loss(struct actor *a)
{
    const struct scene *s = a->arg;

    ck_assert_int_eq(a_fsync_dir(a, s->n), -TC_E_IO); /* Promise: disconnected-metadata */
    ck_assert_int_eq(a_fsync_dir(a, s->ino), -TC_E_IO);
    ck_assert_int_eq(a_fsync_dir(a, s->ino), 0);
    ck_assert(find(a, s->n, everyday_name(4)) && a->mtime != MTIME);
}

START_TEST(the_directory_reports_a_lost_change)
{
    struct scene s = {0};

    everyday_start(&s, 2, everyday_make_tree);
    (void)everyday_round_trips(&s, 0, change_while_cut_off);
    (void)everyday_round_trips(&s, 1, contradict);
    scene_cut(&s, 0, true, true, false);
    (void)everyday_round_trips(&s, 0, hear_of_loss);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {recursive_chmod, recursive_chown, recursive_delete, large_directory, a_reader_waits_once,
                                  delegations_stay_within_the_walk, a_wrong_guess_recalls_nothing, a_tree_that_another_client_has_cached,
                                  the_directory_reports_a_lost_change, deleting_directories_that_another_client_has_seen};

    return cases_run("bulk changes", tests, ARRAY_SIZE(tests));
}
