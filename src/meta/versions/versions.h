/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Versioned directories (PROTOCOL 20). This header declares what the core of the metadata server and the other features call.
 *
 * The current version of a key is an ordinary file, and older ones are nameless inodes that their rows keep alive. Two invariants hold
 * after every entry: the newest row of a key is a delete marker or the file at its path, and an inode with a row has no write lease.
 */
#pragma once

#include "common/wire/messages/versioning.h"
#include "meta/feature.h"

struct dentry;
struct work_budget;

/* ---- fsm_version_keep.c: ordinary operations on versions. @at is the file's name, or NULL if the caller does not know it. ---- */
/* Must the content of @in outlive a change? @in may be NULL. */
bool is_version(struct fsm *f, const struct inode *in, const struct dentry *at);
/* Returns the error for writing or renaming @in. */
int version_detach_check(struct fsm *f, const struct inode *in, const struct dentry *at);
/* Call this after that check, and before the change. Returns true if @in was a version, whose row now has a clone. */
bool version_detach(struct fsm *f, struct inode *in, const struct dentry *at);
/* Call this before @in loses its name. If it is a version, its row keeps it, and the key gets a delete marker. @by may be NULL. */
void version_unlinked(struct fsm *f, struct inode *in, const struct dentry *at, const struct deleter *by);
/* Gives the file @in, which has one name below the versioned directory @root, a row if it has none. False: S3 cannot write its key. */
bool version_adopt_file(struct fsm *f, struct inode *root, struct inode *in);
/* Would a gateway's upload @in have to become a version as @name in @dir? Returns 0 if not, NOLCK if so, or why it cannot. */
int versions_upload_check(struct fsm *f, const struct inode *in, const struct inode *dir, struct wire_str name);
/* Returns MLINK or BUSY if the file @in cannot get a row itself. */
int version_admit(const struct inode *in);
/* Call this after @in has got the name @to, by a move from the directory @from unless that is NULL. Its row stays if it @was_version. */
void versions_note_name(struct fsm *f, struct inode *in, struct inode *from, const struct dentry *to, bool was_version);
/* Call this before @in, which may be of any type, loses a name in @dir. */
void versions_note_deletion(struct fsm *f, struct inode *in, struct inode *dir);
/* @old is the previous version that a truncation of @in leaves in the trash. */
void versions_note_truncation(struct fsm *f, struct inode *old, const struct inode *in);
/* The file @in has lost a name in @dir, and the trash does not keep it. */
void versions_note_unkept(struct fsm *f, struct inode *dir, const struct inode *in);
/* The entry @t, whose inode is @in, enters the trash of @dir, which the caller marks as dirty. */
void versions_note_trashed(struct fsm *f, struct inode *dir, const struct fsm_trash *t, const struct inode *in);
/* The entry @t, whose inode is @in, leaves the trash of @dir without returning there. */
void versions_note_untrashed(struct fsm *f, struct inode *dir, const struct fsm_trash *t, const struct inode *in);
/* The content of @in may have changed at @time without getting a row. It then no longer counts as a file from before versioning. */
void versions_note_change(struct fsm *f, struct inode *in, uint64_t time);
/* The holder of a write lease, which can be older than the directory's versioning or default retention, has written @in at @time. */
void protected_note_write(struct fsm *f, struct inode *in, uint64_t time);
/* Would @ino be a version, or become one when @by deletes it, if it had no write lease? @by may be NULL. */
bool fsm_would_be_version(struct fsm *f, uint64_t ino, const struct deleter *by);

/* ---- fsm_version_keep.c: for the trash ---- */
/* Has the key @name in @dir had a version or a delete marker after @time? */
bool version_follows(struct fsm *f, const struct inode *dir, struct wire_str name, uint64_t time);
/* The same for the entry @t of the directory @below, in the tree @top that is to become @name in @dir. It charges @budget. */
bool version_follows_in_tree(struct fsm *f, const struct inode *dir, struct wire_str name, struct inode *top, const struct inode *below,
                             const struct fsm_trash *t, struct work_budget *budget);

/* ---- fsm_versioning.c ---- */
int op_versioning(struct fsm *f, const struct versioning_req *req);
/* Returns a delegated directory on the path of the request's key, or 0. */
uint64_t fsm_versioning_delegation(struct fsm *f, const struct versioning_req *req);

/* ---- fsm_version_list.c ---- */
int fsm_version_list(struct fsm *f, const struct version_list_req *req, struct wire_arena *a, struct version_list_res *out);

/* ---- fsm_version_check.c: these read the whole table, and are for tests ---- */
/* Returns the invariant that does not hold, or NULL. */
const char *fsm_versions_mismatch(struct fsm *f);
/* Returns what the rows of the directory @dir add to its usage. */
struct fsm_below versions_usage_of(struct fsm *f, uint64_t dir);

/* ---- server_versions.c ---- */
/* Returns true if it has answered @q, which may be of any type. */
bool versioning_refuses(struct meta_server *s, const struct request *q);
void versioning_waits(struct meta_op *op);
/* Recalls the write leases that keep the files whose names @op changes from being versions. */
void versions_recall(struct meta_op *op);
void version_list_request(struct meta_server *s, const struct request *q);
void versions_status(struct meta_server *s, struct meta_status *d);
