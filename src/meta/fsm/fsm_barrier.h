/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the barriers (namespace/barrier.h) of live and deleted directories, and of those in snapshots (PROTOCOL 14.9). */
#pragma once

#include "meta/fsm/fsm_int.h"
#include "namespace/barrier.h"

#define BARRIER_DEPTH 64U /* Directories that are further above a file do not count, which bounds the cost of a deletion. */

struct dir_access inode_access(struct fsm *f, const struct inode *dir);
/* A deleted directory counts as being where it was. @dir may be NULL. */
struct barrier barrier_at(struct fsm *f, const struct inode *dir);

/* What the trash records for a deletion from @dir. If the true one is unknown, or with @is_private, it keeps out everybody but root. */
struct barrier barrier_of_deletion(struct fsm *f, const struct inode *dir, bool is_private);
/* Call these before @in, which may be of any type, gets other permissions or another parent. If @acl is NULL, it keeps its ACL. */
void barrier_note_attrs(struct fsm *f, struct inode *in, uint32_t mode, uint32_t uid, uint32_t gid, const struct wire_bin *acl);
void barrier_note_move(struct fsm *f, struct inode *in, const struct inode *to);

/* The barrier of the directory that was examined last. Zero it before a step in which no directory changes its permissions. */
struct barrier_cache {
    uint64_t dir;
    struct barrier barrier;
};

/* Returns whether @in would be open to further users if it returned from the trash entry @t to @dir. */
bool barrier_hid_entry(struct fsm *f, struct barrier_cache *cache, const struct inode *dir, const struct fsm_trash *t,
                       const struct inode *in, uint32_t caller);
/* Compares the live @dir with its @view in a snapshot, and sets `opened` and `opened_above`. Errors: INVAL, NOENT. */
TC_MUST_CHECK int barrier_compare_view(struct fsm *f, const struct inode *dir, uint64_t view, struct wire_arena *a,
                                       struct snapshot_list_res *out);
