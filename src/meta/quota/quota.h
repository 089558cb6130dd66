/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Directory quotas and recursive directory usage (PROTOCOL 15). This header declares what the core of the metadata server and the other
 * features call (see meta/feature.h).
 *
 * The state machine keeps the usage of every directory tree up to date, and refuses an operation that would exceed a quota. Clients write
 * and create files without asking each time, so they reserve space in advance. These terms are used:
 *
 * - The *home* of a file is the one directory in which it is counted, even if it has several hard links.
 * - The *reach* of a write lease is the size up to which its holder may extend the file.
 * - A *charge* is space that counts against a quota in addition to the usage: a reach, or a deleted file that may still be open.
 * - A *credit* reserves files and bytes for the creates that a client may have pending in delegated directories.
 *
 * The fsm_*() functions only read, and are for the leader. The other functions that take a struct fsm are called by the state machine.
 */
#pragma once

#include "meta/feature.h"

/* The usage of a tree: the sizes of its regular files, and the numbers of non-directories and directories. Hard links count once. */
struct fsm_below {
    uint64_t bytes, files, dirs;
};
/* Returns the usage below the directory @ino in @ret. The errors are NOENT and NOTDIR. */
TC_MUST_CHECK int fsm_below(struct fsm *f, uint64_t ino, struct fsm_below *ret);
/* Returns whether the initial usage scan (CMD_USAGE) is incomplete. Until it is complete, usage is too low and no quota is enforced. */
bool fsm_counting(const struct fsm *f);
/* Recounts all usage, for tests and the simulator. Returns a directory whose stored usage is wrong, or 0. */
uint64_t fsm_usage_mismatch(struct fsm *f);

struct quota_limits {
    uint64_t bytes, soft_bytes, files, soft_files; /* 0: no limit */
    uint64_t bytes_since, files_since;             /* when the soft limit was exceeded, in leader time; 0: it is not exceeded */
};
/* Copies the limits that the mask of @req selects into @l. */
void quota_limits_set(struct quota_limits *l, const struct quota_req *req);
struct fsm_quota {
    uint64_t dir;
    struct quota_limits limits;
    uint64_t bytes_now, files_now; /* the limits in force; a soft limit is enforced after QUOTA_GRACE_NS */
    struct fsm_below used;
    uint64_t reserved; /* bytes reserved by write leases and credits */
    uint64_t deleted;  /* bytes of deleted files that may still be open; they count beside `used` */
};
/* Calls @fn for each quota at or above the directory @ino, nearest first, until it returns false. @up is the distance in levels. */
void fsm_quotas_above(struct fsm *f, uint64_t ino, bool (*fn)(void *arg, const struct fsm_quota *q, uint32_t up), void *arg);
bool fsm_has_quotas(const struct fsm *f);
/* Finds the quota with the lowest directory number above @after. Returns false if there is none. */
bool fsm_quota_next(struct fsm *f, uint64_t after, struct fsm_quota *ret);
/* Finds the nearest quota at or above @ino. Returns false if there is none. */
bool fsm_quota_of(struct fsm *f, uint64_t ino, struct fsm_quota *ret);
/* The largest size that the file could have if nobody had reserved anything. */
uint64_t fsm_quota_fits(struct fsm *f, uint64_t ino);
/*
 * These return the outermost directory whose quota lacks the bytes for an operation, as far as the state machine knows, or 0. @moved and
 * @replaced are the inodes under the two names of a rename. *@ret_dir_enters is set if the nearest quota above a moved directory changes.
 */
uint64_t fsm_quota_short_rename(struct fsm *f, const struct rename_req *req, uint64_t moved, uint64_t replaced, bool *ret_dir_enters);
uint64_t fsm_quota_short_restore(struct fsm *f, const struct trash_req *req, uint64_t ino);
uint64_t fsm_quota_short_clone(struct fsm *f, const struct clone_req *req);
/*
 * The first lists the files below @dir (0: anywhere) that are under a write lease or are charged as deleted, and the second lists only the
 * deleted ones. The caller frees the items.
 */
struct wire_u64s fsm_quota_charged(struct fsm *f, uint64_t dir);
struct wire_u64s fsm_quota_deleted(struct fsm *f, uint64_t dir);
bool fsm_quota_is_charged_below(struct fsm *f, uint64_t ino, uint64_t dir);
bool fsm_quota_has_deleted(const struct fsm *f);
bool fsm_quota_is_deleted(const struct fsm *f, uint64_t ino);
/* Returns whether @ino is a file that has left a quota as part of a deleted tree, and is not charged to that quota. */
bool fsm_quota_is_uncharged(struct fsm *f, uint64_t ino);
/* Does the delegation of the directory @ino have a credit (PROTOCOL 15.5)? */
bool fsm_has_credit(const struct fsm *f, uint64_t ino);
/* Adds the credit, if there is one, to the grant of a delegation. */
void fsm_credit_describe(const struct fsm *f, struct grant *g);
/* The delegated directories whose credits concern the quota of @below (0: any quota). Free the items. */
struct wire_u64s fsm_credit_dirs(struct fsm *f, uint64_t below, bool only_closed);
/*
 * Writes the path of the directory @ino from the root of the filesystem, such as "/home/u17", to @ret. Returns RANGE if it does not fit
 * into @room bytes, or NOENT if it is not known.
 */
int fsm_path_of(struct fsm *f, uint64_t ino, char *ret, size_t room);

/* ---- fsm_usage.c: recursive usage ---- */
/*
 * These account for a directory entry of @in that is added, removed or moved. The usage of a directory's whole tree moves with it. Changes
 * of size need no call, because usage_finish() examines every inode that a log entry has changed.
 */
void usage_name_put(struct fsm *f, const struct inode *dir, uint64_t cookie, struct inode *in);
void usage_name_gone(struct fsm *f, const struct inode *dir, uint64_t cookie, struct inode *in);
void usage_name_moved(struct fsm *f, struct inode *in, const struct inode *from, uint64_t from_cookie, const struct inode *to,
                      uint64_t to_cookie);
/* Accounts for the current size and reach of @in at once. usage_finish() does this for all changed inodes. */
void usage_sized(struct fsm *f, struct inode *in);
/* Adds @n, modulo 2^64, to the usage of @dir for something that has no name there. */
void usage_adjust(struct fsm *f, const struct inode *dir, const struct fsm_below *n);
struct fsm_below usage_below(struct fsm *f, uint64_t ino);
/* Call this at the end of each log entry, before its inodes are written. */
void usage_finish(struct fsm *f);
/* Walks from the pending changes to their quotas, which the first operation below any quota would otherwise have to do. */
void usage_preload(struct fsm *f);
/* Call this before the feature level is raised to @level. */
void usage_level(struct fsm *f, uint32_t level);
int op_usage(struct fsm *f, const struct cmd_usage *cmd);
#define USAGE_SUMS_MAX 32u    /* More pending changes than this are propagated. */
#define USAGE_SUMS_STORED 255u /* The meta row counts them in one byte. */
#define QUOTA_LINKS_MAX 4096u /* of a file with links outside its quota, because one step searches them for a new home */
#define USAGE_SUM_BYTES 32u
#define USAGE_ROOM (USAGE_SUMS_STORED * USAGE_SUM_BYTES + 1)
/* Appends the usage changes that have not been added to their directories yet to the meta row. */
void usage_encode(const struct fsm *f, struct rowbuf *b);
/* Reads those changes, and removes them from the end of @row. Returns false if the row is corrupt. */
bool usage_decode(struct fsm *f, struct rowget *row);
/* Takes over those changes, and the position of the usage scan, from @old, the state of a dump. */
void usage_take(struct fsm *f, struct fsm *old);

/* ---- fsm_quota.c ---- */
void quota_open(struct fsm *f);
void quota_close(struct fsm *f);
int quota_load(struct fsm *f);
int op_quota(struct fsm *f, const struct quota_req *req);
void quota_drop(struct fsm *f, uint64_t dir);
/* Returns NULL if @dir has no quota of its own. */
const struct quota_limits *quota_limits_of(const struct fsm *f, uint64_t dir);
/* Drops the quota of @dir, which has lost its name but may still have entries. */
void quota_lost(struct fsm *f, const struct inode *dir);
/* Returns whether there is a quota at or above @dir. */
bool quota_above(struct fsm *f, const struct inode *dir);
/* Returns the directory of the nearest quota at or above @dir, or 0. */
uint64_t quota_nearest(struct fsm *f, const struct inode *dir);
/* Returns the reach for a new write lease on @in. It is at least @from, and without a quota it is at least @want. */
uint64_t quota_reach(struct fsm *f, const struct inode *in, uint64_t from, uint64_t want);
/*
 * Tries to extend the reach to @want, for a writer that waits for it, and emits FSM_QUOTA_FULL if that does not fit. It returns false only
 * below LEVEL_RETENTION, if @want would not fit even without the reservations of others.
 */
bool quota_want(struct fsm *f, struct inode *in, uint64_t want);
/* Extends the reach of a new lease to @want if that fits, and otherwise does nothing. */
void quota_offer(struct fsm *f, struct inode *in, uint64_t want);
/*
 * These checks precede any change. They ask whether a file may grow to @size, whether an inode may be created in @dir, and whether @in may
 * move from @from to @to, where it replaces @old or is exchanged with it. They return 0, DQUOT or XDEV, or LEASE_CONFLICT if the files may
 * fit once the leader has recalled the credits.
 */
int quota_size(struct fsm *f, const struct inode *in, uint64_t session, uint64_t size);
int quota_make(struct fsm *f, const struct inode *dir);
/* May @comes enter the quotas of @dir, while @goes leaves them? Those that are also above @from, which may be NULL, are not checked. */
int quota_admit(struct fsm *f, const struct inode *dir, struct fsm_below comes, struct fsm_below goes, const struct inode *from);
int quota_move(struct fsm *f, const struct inode *in, const struct inode *from, const struct inode *old, const struct inode *to,
               bool exchange);
/* Checks whether a file as large as @in may replace @old in @to. @ret_short_dir, unless NULL, receives the quota that lacks bytes. */
int quota_replace(struct fsm *f, const struct inode *in, const struct inode *old, const struct inode *to, uint64_t *ret_short_dir);
/* Checks whether @in may be restored from the trash into @to. */
int quota_back(struct fsm *f, const struct inode *in, const struct inode *to);
/* @in has been restored into @dir, which is @to or part of a tree that is being restored there. That may become its home (15.4). */
void quota_restored(struct fsm *f, struct inode *in, const struct inode *dir, const struct inode *to);
/* Returns XDEV if a hard link to @in in @dir would be below a quota that does not count the file. */
int quota_link(struct fsm *f, const struct inode *in, const struct inode *dir);
/* Returns MLINK if a link of @in in @to would be outside a quota of the directory @from, and the file has too many @links for that. */
int quota_link_count(struct fsm *f, const struct inode *in, uint64_t from, const struct inode *to, uint32_t links);
int op_quota_release(struct fsm *f, const struct cmd_reap *cmd);
/* Call this after @in has been moved into @to. */
void quota_enters(struct fsm *f, const struct inode *in, const struct inode *to);
/* Notes that the next operation of a batch deletes @ino, which nobody has open. It is 0 if no such file is known. */
void quota_batch_closed(struct fsm *f, uint64_t ino);

/* ---- fsm_quota_credit.c ---- */
/* May @dir be delegated to @session? Below a quota that takes a credit, which the client must support. On success, grant it. */
bool credit_take(struct fsm *f, const struct inode *dir, uint64_t session, bool supported);
/* A batch has created @made in @dir and granted its lease. @reach is the one that the client has assumed, or 0. */
void credit_spend(struct fsm *f, const struct inode *dir, struct inode *made, uint64_t reach);
/* At the end of a batch, returns whether the batch has used a closed credit, and resets that flag. */
bool credit_take_spent(struct fsm *f);
/* Call this when the delegation of @ino ends. */
void credit_return(struct fsm *f, uint64_t ino);
/* The quotas count these credits until the end of the entry, which may end many sessions. */
void credits_session_ended(struct fsm *f, uint64_t session);
/* Returns the number of rows that the end of @session writes, at most. */
uint64_t fsm_session_end_rows(const struct fsm *f, uint64_t session);

/* ---- server_quota.c ---- */
/* Handles an operator's request to set or remove a quota. */
void quota_request(struct meta_server *s, const struct request *q);
/* Returns true if it has refused @q, because a client that is not known to support quotas wants to write below one. */
bool quota_refuses(struct meta_server *s, const struct request *q);
/* Makes the leader look for delegations below quotas again, after a directory has moved below one or a client has listed its leases. */
void quota_dirs_unsure(struct meta_server *s);
void quota_tick(struct meta_server *s, uint64_t now);
/* Limits the figures in @res to the nearest quota at or above @ino. */
void quota_statfs(struct meta_server *s, uint64_t ino, struct statfs_res *res);
/* Adds the problems with quotas to the status document. */
void quotas_status(struct meta_server *s, struct meta_status *d);

/* ---- server_quota_settle.c ---- */
void quota_lead_begin(struct lead *l);
void quota_lead_end(struct lead *l);
/* Returns true if @op, a rename, restore or clone that does not seem to fit, has to wait until leases have been recalled. */
bool quota_waits(struct meta_op *op);
/* The writer of @ino was refused by the quota of @dir; @only_reserved: the write would fit if nobody had reserved anything. */
void quota_full(struct meta_server *s, uint64_t ino, uint64_t dir, bool only_reserved);
/* Sets in @res whether the refusal of a writer that wants the reach @want is final. */
void quota_answer(struct meta_server *s, uint64_t want, struct commit_result *res);
/* Call this when the recalls that quota_full() has started are complete. */
void quota_round_ready(struct meta_op *op);
/* The file that an unlink or a rename deletes, if nobody has it open; otherwise 0. */
uint64_t quota_closed(struct meta_server *s, const struct meta_op *op);

/* ---- server_quota_trees.c ---- */
/* Call this after an entry has moved a whole tree from @dir to the trash. */
void quota_tree_deleted(struct meta_server *s, uint64_t dir);

/* ---- server_usage.c ---- */
void usage_tick(struct meta_server *s);
void usage_request(struct meta_server *s, const struct request *q);
