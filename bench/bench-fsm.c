/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Measures the cost of log entries in the metadata state machine, without a Raft log or a network. It creates files in directories of a
 * given depth, commits one write to each, and deletes them.
 *
 *   bench-fsm LEVEL [FILES [DIRECTORIES [DEPTH]]]
 *
 * Run it under `perf stat -e instructions` at two feature levels. The difference is the cost that the higher level adds.
 */
#include <check.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "meta/quota/quota.h"
#include "unit/fsm-world.h"

static struct cmd_level cmd = {.level = LEVEL_NOW};
static uint64_t files = 50000, dirs = 10, depth = 5;

START_TEST(run) /* fsm-world.c asserts as tests do */
{
    const uint64_t n_dirs = dirs;
    uint64_t *dir = tc_calloc(n_dirs, sizeof *dir), parent = INO_ROOT;
    struct world w = {0};
    char name[32];

    ASSERT(n_dirs > 0);
    world_open(&w, true);
    world_format(&w, 1);
    (void)world_apply(&w, CMD_LEVEL, &cmd_level_schema, &cmd);
    for (uint64_t i = 1; i < depth; i++) {
        (void)w_make(&w, parent, "down", S_IFDIR | 0755, 0);
        parent = w.entry.attr.ino;
    }
    for (uint64_t i = 0; i < n_dirs; i++) {
        snprintf(name, sizeof name, "dir%llu", (unsigned long long)i);
        (void)w_make(&w, parent, name, S_IFDIR | 0755, 0);
        dir[i] = w.entry.attr.ino;
    }
    for (uint64_t i = 0; i < files; i++) {
        snprintf(name, sizeof name, "file%llu", (unsigned long long)i);
        (void)w_make(&w, dir[i % n_dirs], name, S_IFREG | 0644, LEASE_X);
        (void)w_commit(&w, (struct commit_item){.ino = w.entry.attr.ino, .has_size = true, .size = 5000, .mtime = w.now, .blocks = 2,
                                                .action = COMMIT_RELEASE});
    }
    for (uint64_t i = 0; i < files; i++) {
        snprintf(name, sizeof name, "file%llu", (unsigned long long)i);
        (void)w_unlink(&w, dir[i % n_dirs], name, false);
    }
    world_close(&w);
    free(dir);
}
END_TEST

int main(int argc, char **argv)
{
    uint64_t *const numbers[] = {&files, &dirs, &depth};
    Suite *s = suite_create("bench");
    TCase *c = tcase_create("fsm");
    SRunner *r;

    if (argc > 1)
        cmd.level = (uint32_t)atoi(argv[1]);
    for (int i = 2; i < argc && i < 5; i++)
        *numbers[i - 2] = strtoull(argv[i], NULL, 10);
    tcase_set_timeout(c, 3600);
    tcase_add_test(c, run);
    suite_add_tcase(s, c);
    r = srunner_create(s);
    srunner_set_fork_status(r, CK_NOFORK);
    srunner_run_all(r, CK_SILENT);
    srunner_free(r);
    return 0;
}
