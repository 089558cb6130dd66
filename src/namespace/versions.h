/* SPDX-License-Identifier: Apache-2.0 */
/* States of one file, as snapshots and the trash have them: which are alike, and how it was at some time. Pure. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "common/wire/schema.h"

#define VERSION_NOW UINT64_MAX

struct file_version {
    uint64_t at;    /* it was so then; of those that are alike, the newest; VERSION_NOW: it is so now */
    uint64_t since; /* and had been from here on, or longer */
    uint64_t size, mtime;
    uint64_t ctime;
    uint64_t ino;   /* as in the live tree; 0: in the trash, where nothing proves that two versions are identical */
    uint32_t same;  /* older ones that are alike */
    void *it;       /* the caller's */
};

struct file_version version_in_trash(const struct trash_item *it);
/* True only if they are certainly identical: the same inode, with no change between the two. */
bool versions_same(const struct file_version *a, const struct file_version *b);
void versions_sort(struct file_version *list, size_t n); /* newest first */
/* Sorts, and folds identical neighbours into the newer one. Returns how many remain. @merge gets `it` of both, and frees the older. */
size_t versions_fold(struct file_version *list, size_t n, void (*merge)(void *newer, void *older));
/* Of a sorted list: the state that the file was in at @when, or else the last one before. NULL: none. */
const struct file_version *versions_at(const struct file_version *list, size_t n, uint64_t when);
