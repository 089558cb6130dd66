/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Retention locks and legal holds of files (PROTOCOL 21). This header declares what the core and the other features call.
 *
 * A file is *locked* while it has a legal hold or a running retention. It is then in a protected tree, has no write lease, is not unclean,
 * and has one name or the row of a version. Expiry needs no entry: the inode keeps its date until the file next changes.
 */
#pragma once

#include "common/wire/messages/versioning.h"
#include "meta/retention/policy.h"

struct status_locks;

/* ---- fsm_locked_file.c: the rule. The checks return 0 or PERM, and @in may be NULL or of any type. ---- */
bool file_is_locked(const struct fsm *f, const struct inode *in);
/* For a change of the content, the modification time or the name. */
int locked_check(const struct fsm *f, const struct inode *in);
/* A version may lose its name, because its row keeps it. */
int locked_check_unlink(const struct fsm *f, const struct inode *in);
/* For setting an extended attribute, or for removing it if @value is empty. */
int locked_check_xattr(struct fsm *f, const struct inode *in, struct wire_str name, struct wire_bin value);
/* For deleting a version. It also fails with ACCES. */
int locked_check_drop(const struct fsm *f, const struct inode *in, const struct versioning_req *req);
void locked_note_drop(struct fsm *f, const struct inode *in); /* That deletion is about to happen. */
/* Call this when @in changes or is deleted after such a check. It forgets a retention that has expired or was bypassed. */
void lock_forget(struct fsm *f, struct inode *in);

/* ---- fsm_retention.c ---- */
int op_retention(struct fsm *f, const struct retention_req *req);
/* These check and set the lock that an upload into @bucket gets. */
int upload_lock_check(const struct fsm *f, const struct inode *bucket, const struct versioning_req *req);
void upload_lock(struct fsm *f, const struct inode *bucket, struct inode *in, const struct versioning_req *req);
int fsm_retention_get(struct fsm *f, uint64_t ino, uint64_t horizon, struct retention_res *out);
/* Returns a delegated directory that keeps the file @ino from being locked, or 0. */
uint64_t fsm_retention_delegation(struct fsm *f, uint64_t ino);

/* ---- fsm_write_once.c ---- */
/* Call this when @in gets a name or may get new content. It includes lock_forget(), and ignores versions. */
void write_once_note(struct fsm *f, struct inode *in);
/* Returns XDEV if moving @in from @from to @to would let the user @by lock somebody else's file. @in and @by may be NULL. */
int write_once_move_check(struct fsm *f, const struct inode *in, const struct inode *from, const struct inode *to,
                          const struct deleter *by);
/* Adds up to @max items that are due at @horizon to the empty lists of @out. */
void fsm_write_once_due(struct fsm *f, uint64_t horizon, uint32_t max, struct cmd_write_once *out);
int op_write_once(struct fsm *f, const struct cmd_write_once *cmd);

/* ---- fsm_tally.c ---- */
/* Fills in the figures as of @horizon. Returns the number of files that hard links keep from being locked. */
uint64_t fsm_locks_status(const struct fsm *f, uint64_t horizon, struct status_locks *out);

/* ---- server_retention.c ---- */
/* Returns true if it has answered @q, which may be of any type. */
bool retention_refuses(struct meta_server *s, const struct request *q);
void retention_waits(struct meta_op *op);
void retention_get_request(struct meta_server *s, const struct request *q);
void write_once_tick(struct meta_server *s);
void retention_status(struct meta_server *s, struct meta_status *d);
