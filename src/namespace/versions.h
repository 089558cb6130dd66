/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Builds the version history of one file from what the snapshots and the trash contain. These functions sort the versions, merge neighbours
 * that are provably identical (the same inode, size and times, which never holds for the trash), and find the version at a given time. They
 * perform no I/O; history.h collects the versions.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "common/wire/messages/versioning.h"

#define VERSION_NOW UINT64_MAX

struct file_version {
    uint64_t at;    /* when the file was last seen in this state; VERSION_NOW for the current version */
    uint64_t since; /* It has been in this state at least since this time. */
    /* Of a version or a delete marker of a bucket: it was current from `since` to `until`, except between the other two times. */
    uint64_t until, hole_from, hole_to;
    bool is_certain; /* It is such a version, so no other file had the name while it was current. */
    bool has_links;  /* The current file has several names. */
    uint64_t size, mtime;
    uint64_t ctime;
    uint64_t ino;  /* the live inode number; 0 in the trash, where nothing proves that two versions are identical */
    uint32_t same; /* the number of older, identical versions that were merged into this one */
    void *it;      /* the caller's data for this version */
};

/* Describes a row of a bucket as a version. It is dated as S3 shows it. */
struct file_version version_in_bucket(const struct version_item *it);
/* Describes an item of the trash as a version. */
struct file_version version_in_trash(const struct trash_item *it);
/*
 * Did a version get its key, at the time @keyed, below the directory that was created at @dir_btime? Otherwise it was in an earlier
 * directory of the same name, whose permissions are unknown. @since is when the bucket became versioned, after which no directory moves.
 */
static inline bool version_was_below(uint64_t keyed, uint64_t dir_btime, uint64_t since)
{
    return dir_btime <= MAX(keyed, since);
}
/* Removes the items for which that is false from a listing of the directory. */
void versions_keep_below(struct version_list_res *res, uint64_t dir_btime);
/* True only if they are certainly identical: the same inode, with no change between the two. */
bool versions_same(const struct file_version *a, const struct file_version *b);
void versions_sort(struct file_version *list, size_t n); /* newest first */
/*
 * Sorts, and folds identical neighbours into the newer one. Returns how many remain. @merge gets the member `it` of both versions, and must
 * free that of the older.
 */
size_t versions_fold(struct file_version *list, size_t n, void (*merge)(void *newer, void *older));
/* Returns the version in a sorted @list that was current at @when, or else the last one before then. Returns NULL if there is none. */
const struct file_version *versions_at(const struct file_version *list, size_t n, uint64_t when);
/* Was this version of a bucket the current one at @when? */
bool version_was_current(const struct file_version *version, uint64_t when);
/* Does a bucket's history show that @found, which versions_at() has returned, was no longer the file's content at @when? */
bool versions_have_gap(const struct file_version *list, size_t n, const struct file_version *found, uint64_t when);
