/* SPDX-License-Identifier: Apache-2.0 */
/* The walker's rules for depth, symbolic links, mount points and concurrent renames, in a real directory. */
#include <check.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

#include "common/host/tree_walk.h"

enum { DEEP = 3000, SHALLOW = 40 }; /* Paths at the first depth exceed PATH_MAX, and both exceed the number of open levels. */

static char top[] = "/tmp/tercet-walk-XXXXXX";
static struct tree_walk w;
static struct walk_entry e;

static void begin(bool streams)
{
    w = (struct tree_walk){.streams = streams};
    ck_assert_int_eq(walk_begin(&w, open(top, O_PATH | O_DIRECTORY), top), 0);
}

static void setup(void)
{
    strcpy(top + strlen(top) - 6, "XXXXXX");
    ck_assert_ptr_nonnull(mkdtemp(top));
    ck_assert_int_eq(chdir(top), 0);
}

static void teardown(void)
{
    walk_fini(&w);
    begin(false);
    while (w.depth) {
        if (!walk_next(&w, &e)) {
            const char *name = walk_here(&w)->name;

            ck_assert_int_eq(walk_leave(&w), 0);
            ck_assert_int_eq(unlinkat(w.depth ? walk_here(&w)->fd[LIVE] : AT_FDCWD, name, AT_REMOVEDIR), 0);
        } else {
            ck_assert_int_eq(e.is_dir ? walk_descend(&w, e.name) : unlinkat(walk_here(&w)->fd[LIVE], e.name, 0), 0);
        }
    }
    walk_fini(&w);
}

/* Each of the @depth nested directories is called "d", and has a file "f" beside it. */
static void make_chain(unsigned depth)
{
    for (unsigned i = 0; i < depth; i++)
        ck_assert(mknod("f", S_IFREG | 0600, 0) == 0 && mkdir("d", 0700) == 0 && chdir("d") == 0);
    ck_assert_int_eq(chdir(top), 0);
}

static void descend_to_the_bottom(void)
{
    make_chain(SHALLOW);
    begin(false);
    for (unsigned i = 0; i < SHALLOW; i++)
        ck_assert_int_eq(walk_step(&w, &e), WALK_ENTERED);
}

static unsigned count_files(enum walk_step *last)
{
    unsigned files = 0;

    while ((*last = walk_step(&w, &e)) == WALK_FILE || *last == WALK_ENTERED) {
        if (*last == WALK_FILE)
            ck_assert_int_eq(faccessat(walk_here(&w)->fd[LIVE], e.name, F_OK, AT_SYMLINK_NOFOLLOW), 0);
        files += *last == WALK_FILE;
    }
    return files;
}

START_TEST(depth_needs_neither_paths_nor_descriptors)
{
    struct rlimit before, few;
    enum walk_step last;

    make_chain(DEEP);
    ck_assert_int_eq(getrlimit(RLIMIT_NOFILE, &before), 0);
    few = (struct rlimit){64, before.rlim_max};
    ck_assert_int_eq(setrlimit(RLIMIT_NOFILE, &few), 0);
    begin(false);
    ck_assert_uint_eq(count_files(&last), DEEP);
    ck_assert_int_eq(last, WALK_END);
    ck_assert_int_eq(setrlimit(RLIMIT_NOFILE, &before), 0);
}
END_TEST

START_TEST(a_streaming_walk_has_a_limit)
{
    enum walk_step last;

    make_chain(WALK_STREAM_DEPTH_MAX + 1);
    begin(true);
    (void)count_files(&last);
    ck_assert(last == WALK_FAILED && e.error == -ELOOP && w.depth == WALK_STREAM_DEPTH_MAX);
}
END_TEST

START_TEST(a_directory_that_became_a_link_is_not_entered)
{
    make_chain(1);
    begin(false);
    ck_assert(rmdir("d") == 0 && symlink("/", "d") == 0);
    ck_assert_int_eq(walk_step(&w, &e), WALK_FAILED);
    ck_assert_str_eq(e.name, "d");
    ck_assert_int_eq(walk_step(&w, &e), WALK_FILE);
    ck_assert_int_eq(walk_step(&w, &e), WALK_END);
}
END_TEST

START_TEST(another_mount_is_not_entered)
{
    w = (struct tree_walk){.streams = _i};
    ck_assert_int_eq(walk_begin(&w, open("/", O_PATH | O_DIRECTORY), "/"), 0);
    ck_assert_int_eq(walk_descend(&w, "proc"), -EXDEV);
    ck_assert_uint_eq(w.depth, 1);
}
END_TEST

/* The parent of the deepest directory is now the top, which the walk must not take for the directory that it came from. */
START_TEST(a_walk_returns_from_a_moved_directory)
{
    enum walk_step last;
    char *path;

    descend_to_the_bottom();
    path = walk_path(&w, NULL);
    ck_assert(!walk_has_moved(&w));
    ck_assert_int_eq(rename(path, "moved"), 0);
    ck_assert(walk_has_moved(&w));
    free(path);
    ck_assert_uint_eq(count_files(&last), SHALLOW);
    ck_assert_int_eq(last, WALK_END);
}
END_TEST

START_TEST(a_walk_ends_if_it_cannot_return)
{
    char *path;

    descend_to_the_bottom();
    path = walk_path(&w, NULL);
    ck_assert_int_eq(rename(path, "moved"), 0);
    *strrchr(path, '/') = '\0';
    ck_assert(rename(path, "parent") == 0 && mkdir(path, 0700) == 0);
    free(path);
    ck_assert_int_eq(walk_step(&w, &e), WALK_FAILED);
    ck_assert(!e.name && e.error == -ESTALE);
    ck_assert_int_eq(walk_step(&w, &e), WALK_END);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("tree-walk");
    TCase *tc = tcase_create("tree-walk");
    SRunner *runner = srunner_create(s);
    int failed;

    tcase_add_checked_fixture(tc, setup, teardown);
    tcase_add_test(tc, depth_needs_neither_paths_nor_descriptors);
    tcase_add_test(tc, a_streaming_walk_has_a_limit);
    tcase_add_test(tc, a_directory_that_became_a_link_is_not_entered);
    tcase_add_loop_test(tc, another_mount_is_not_entered, 0, 2);
    tcase_add_test(tc, a_walk_returns_from_a_moved_directory);
    tcase_add_test(tc, a_walk_ends_if_it_cannot_return);
    suite_add_tcase(s, tc);
    srunner_run_all(runner, CK_ENV);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
