/* SPDX-License-Identifier: Apache-2.0 */
/* Declarations that only the files of the trash (fsm_trash*.c) share. */
#pragma once

#include "meta/fsm/fsm_int.h"

#define TRASH_PAUSE_NS (60 * NS_PER_S) /* a longer pause ends a run of deletions (struct inode_trash) */

struct trash_keep {
    uint64_t dir, seconds;
};

struct trash_state {
    struct trash_keep *keeps; /* of directories that have their own retention, in ascending order */
    uint32_t n_keeps;
    uint64_t recent[64]; /* some directories with recent deletions: a hint for the leader, and not replicated */
};

/* ---- fsm_trash.c ---- */
void trash_let_go(struct fsm *f, struct inode *dir, const struct fsm_trash *t); /* removes the entry and leaves its inode unchanged */
void trash_name_ends(struct fsm *f, struct inode *in);                          /* one entry fewer leads to @in */
/* Iterates over the deleted directories whose content is being restored into the tree @root. */
struct kv_iter *trash_parts_of(struct fsm *f, struct row_bounds *bounds, const struct inode *root);

/* ---- fsm_trash_restore.c ---- */
int trash_restore(struct fsm *f, const struct trash_req *req, struct trash_res *res);

/* ---- fsm_trash_rows.c ---- */
bool trash_decode(struct slice row, struct fsm_trash *ret); /* all but dir and id */
void trash_keep_set(struct fsm *f, uint64_t dir, uint64_t seconds);
void trash_keep_drop(struct fsm *f, uint64_t dir);
const struct trash_keep *trash_keep_find(const struct fsm *f, uint64_t dir);
/* Iterates over the entries of @dir, oldest first, starting at the ID @first. */
struct kv_iter *trash_oldest(struct fsm *f, struct row_bounds *bounds, uint64_t dir, uint64_t first);
/* Iterates over the entries of @dir, starting at the newest; continue with kv_iter_prev(). */
struct kv_iter *trash_newest(struct fsm *f, struct row_bounds *bounds, uint64_t dir);
void trash_quota_save(struct fsm *f, uint64_t dir); /* if the directory, which is being deleted, has a quota */
bool trash_quota_get(struct fsm *f, uint64_t dir, struct quota_req *ret);

/* ---- fsm_trash_access.c ---- */
enum trash_access {
    ACCESS_NONE,
    ACCESS_OWN, /* only to entries whose inode the user owns */
    ACCESS_ALL,
};
enum trash_access trash_access(struct fsm *f, const struct inode *dir, const struct trash_user *u);
