/* SPDX-License-Identifier: Apache-2.0 */
/* States of one file, as snapshots and the trash have them: which are alike, and how it was at some time. Pure. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define VERSION_NOW UINT64_MAX

struct file_version {
    uint64_t at;    /* it was so then; of those that are alike, the newest; VERSION_NOW: it is so now */
    uint64_t since; /* and had been from here on, or longer */
    uint64_t size, mtime;
    uint64_t ctime; /* 0: not known */
    uint32_t same;  /* older ones that are alike */
    void *it;       /* the caller's */
};

/* Newest first, those that are alike as one; how many remain. @drop gets what the others had as `it`. */
size_t versions_fold(struct file_version *list, size_t n, void (*drop)(void *it));
/* Of a list that was folded: the state that the file was in at @when, or else the last one before. NULL: none. */
const struct file_version *versions_at(const struct file_version *list, size_t n, uint64_t when);
