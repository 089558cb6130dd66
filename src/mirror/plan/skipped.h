/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tracks and reports the files that a run of a mirror could not copy, wholly or in part, because the source could not read them or the
 * destination refused them (PROTOCOL 18.8). They are marked in the run's plan (the list of changes in plan.h), and the rest of it is
 * applied. The receiver keeps them in a list, which has the form of a plan in which nothing moves, and the sender retries them in each
 * later run. This module also decides which errors concern only one file.
 */
#pragma once

#include "mirror/plan/plan.h"

/* Does this errno from the destination concern one file, so that the others can still be stored? */
bool error_is_refusal(int error);
/* Does this errno from reading the source concern one file, and not the mount, the snapshot or this process? */
bool error_is_unreadable(int error);

/* ---- the plan of a run, at the receiver ---- */

/* Marks the item if its directory is missing. A new item that has no use without its name becomes absent. */
void skipped_inherit(struct plan *p, uint32_t index);
/*
 * When all data has arrived: marks the other files of each SQLite database of which one was skipped, and the links to absent files, and
 * keeps each old file whose replacement is absent.
 */
void skipped_settle(struct plan *p);
/* Makes the list for a plan that has been applied. The caller ends with plan_fini(). */
void skipped_list(const struct plan *p, struct plan *ret);

/* ---- the list ---- */

uint32_t skipped_count(const struct plan *list);
/* Returns 0 if the list is empty. Otherwise it fails with the first file, and prints a note for up to @most others. */
TC_MUST_CHECK int skipped_report(const struct plan *list, uint32_t most);

/* The list in terms of the source's inodes, sorted by inode. */
struct retries {
    struct retry {
        uint64_t ino, dir; /* as from ino_count() */
        const char *name;  /* belongs to the list */
        uint32_t skip, skip_of_inode; /* under this name, and under any name */
        bool is_dir, has_links;
    } *entries;
    size_t n;
};
/* @top is the snapshot that the list belongs to. The caller frees @ret->entries in any case. */
TC_MUST_CHECK int retries_load(const struct plan *list, int top, struct retries *ret);
/* What was skipped of the inode under any of its names, and what under one name. @r may be NULL. */
uint32_t retries_of_inode(const struct retries *r, uint64_t ino);
uint32_t retries_of_name(const struct retries *r, uint64_t ino, uint64_t dir, const char *name);
