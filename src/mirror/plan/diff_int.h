/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The private interface between the two ways of comparing snapshots (diff.h): walking both trees (diff.c) and reading the leader's index of
 * changes (diff_index.c). Both collect directories, which become items of the plan at once, and the entries of files, which become items
 * when all entries of each inode are known.
 */
#pragma once

#include <uthash.h>

#include "mirror/plan/diff.h"

struct diff_dir {
    uint64_t ino;
    uint32_t index; /* of its item */
    UT_hash_handle hh;
};

struct diff_file {
    uint64_t ino;
    const char *name;
    uint32_t dir; /* the item of its directory */
    uint32_t in; /* which of the snapshots have this entry (DIFF_IN_*) */
};

struct diff {
    struct plan *plan;
    struct plan_tree trees[PLAN_SIDES];
    struct diff_facts facts;
    const struct retries *retries; /* may be NULL */
    struct diff_dir *dirs; /* iterated in the order of their discovery */
    struct diff_file *files;
    size_t n_files;
};

int diff_begin(struct diff *d, const int top[PLAN_SIDES], struct plan *plan);
void diff_end(struct diff *d);
/* The item of the directory @ino, which is added if necessary. */
uint32_t diff_dir(struct diff *d, uint64_t ino);
void diff_add_file(struct diff *d, uint64_t ino, uint32_t dir, const char *name, uint32_t in);
/* Sorts the entries by inode, and merges those with the same place. */
void diff_sort_files(struct diff *d);
/* Adds the skipped files that the index has not reported, and which are therefore in both snapshots. */
void diff_add_retries(struct diff *d);
/* Lists the directory with the item @dir in the tree @side, and counts the subdirectories that the snapshot omits. */
TC_MUST_CHECK int diff_list(struct diff *d, uint32_t dir, int side, struct listing *ret);

/* Returns 1 if the index is not available, and the trees have to be walked. */
TC_MUST_CHECK int diff_by_index(struct diff *d);
