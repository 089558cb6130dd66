/* SPDX-License-Identifier: Apache-2.0 */
/* Directory quotas and usage (PROTOCOL 15): what the core and the other features call. */
#pragma once

#include "meta/feature.h"

/* Sizes of regular files, everything that is no directory, and directories. A file with several names counts once. */
struct fsm_below {
    uint64_t bytes, files, dirs;
};
TC_MUST_CHECK int fsm_below(struct fsm *f, uint64_t ino, struct fsm_below *ret); /* NOENT, NOTDIR */
bool fsm_counting(const struct fsm *f); /* not everything is in there yet: CMD_USAGE is due */
/* Tests and simulation: count everything again; the first directory whose sums are others, 0: none. */
uint64_t fsm_usage_mismatch(struct fsm *f);

struct quota_limits {
    uint64_t bytes, soft_bytes, files, soft_files; /* 0: none */
    uint64_t bytes_since, files_since;             /* over the soft one, leader time; 0: not */
};
void quota_limits_set(struct quota_limits *l, const struct quota_req *req); /* those that its mask names */
struct fsm_quota {
    uint64_t dir;
    struct quota_limits limits;
    uint64_t bytes_now, files_now; /* what binds: a soft limit does after QUOTA_GRACE_NS */
    struct fsm_below used;
    uint64_t reserved; /* by those who write, and by credits */
    uint64_t deleted;  /* bytes of deleted files that may still be open; they count beside `used` */
};
/* Calls @fn for each quota at or above the directory @ino, nearest first, until it returns false. @up is the distance in levels. */
void fsm_quotas_above(struct fsm *f, uint64_t ino, bool (*fn)(void *arg, const struct fsm_quota *q, uint32_t up), void *arg);
bool fsm_has_quotas(const struct fsm *f);
bool fsm_quota_next(struct fsm *f, uint64_t after, struct fsm_quota *ret); /* the first with a directory > @after */
bool fsm_quota_of(struct fsm *f, uint64_t ino, struct fsm_quota *ret);     /* the nearest at or above it; false: none */
/* The largest size that the file could have if nobody had reserved anything. */
uint64_t fsm_quota_fits(struct fsm *f, uint64_t ino);
/* The outermost directory whose quota lacks bytes for the operation, as far as the state machine knows; 0: none. @moved and @replaced
 * are what the names lead to. *@ret_dir_enters: the nearest quota above a directory changes. */
uint64_t fsm_quota_short_rename(struct fsm *f, const struct rename_req *req, uint64_t moved, uint64_t replaced, bool *ret_dir_enters);
uint64_t fsm_quota_short_restore(struct fsm *f, const struct trash_req *req, uint64_t ino);
uint64_t fsm_quota_short_clone(struct fsm *f, const struct clone_req *req);
/* The files below @dir (0: anywhere) that are under a write lease or are charged as deleted; only the latter. Free the items. */
struct wire_u64s fsm_quota_charged(struct fsm *f, uint64_t dir);
struct wire_u64s fsm_quota_deleted(struct fsm *f, uint64_t dir);
bool fsm_quota_has_deleted(const struct fsm *f);
bool fsm_quota_is_deleted(const struct fsm *f, uint64_t ino);
bool fsm_quota_is_uncharged(struct fsm *f, uint64_t ino); /* a file that left a quota with a deleted tree, and is not charged there */
/* Does the delegation of the directory @ino have a credit (PROTOCOL 15.5)? */
bool fsm_has_credit(const struct fsm *f, uint64_t ino);
void fsm_credit_describe(const struct fsm *f, struct grant *g); /* adds it to the grant of a delegation */
/* The delegated directories whose credits concern the quota of @below (0: any quota). Free the items. */
struct wire_u64s fsm_credit_dirs(struct fsm *f, uint64_t below, bool only_closed);
/* From the root of the filesystem: "/home/u17". RANGE: longer than @room. NOENT: not known. */
int fsm_path_of(struct fsm *f, uint64_t ino, char *ret, size_t room);

/* ---- fsm_usage.c: what is below directories ---- */
/* A name leads to @in from now on, or does so no more: it was removed, or is in no directory for now. What comes and goes with a
 * directory is all that is below it. Sizes need no call: usage_finish() looks at each inode that an entry has changed. */
void usage_name_put(struct fsm *f, const struct inode *dir, uint64_t cookie, struct inode *in);
void usage_name_gone(struct fsm *f, const struct inode *dir, uint64_t cookie, struct inode *in);
void usage_name_moved(struct fsm *f, struct inode *in, const struct inode *from, uint64_t from_cookie, const struct inode *to,
                      uint64_t to_cookie);
void usage_sized(struct fsm *f, struct inode *in); /* its size or reach as of now counts; done for all at the end of an entry */
struct fsm_below usage_below(struct fsm *f, uint64_t ino);
void usage_finish(struct fsm *f); /* before the entry's inodes are written */
void usage_level(struct fsm *f, uint32_t level); /* The feature level is about to be raised to @level. */
int op_usage(struct fsm *f, const struct cmd_usage *cmd);
#define USAGE_SUMS_MAX 32u
#define USAGE_SUM_BYTES 32u
#define USAGE_ROOM (USAGE_SUMS_MAX * USAGE_SUM_BYTES + 1)
void usage_encode(const struct fsm *f, struct rowbuf *b); /* at the end of the meta row */
bool usage_decode(struct fsm *f, struct rowget *row); /* and cuts it off */
void usage_take(struct fsm *f, struct fsm *old);      /* of a dump */

/* ---- fsm_quota.c ---- */
void quota_open(struct fsm *f);
void quota_close(struct fsm *f);
int quota_load(struct fsm *f);
int op_quota(struct fsm *f, const struct quota_req *req);
void quota_drop(struct fsm *f, uint64_t dir);
const struct quota_limits *quota_limits_of(const struct fsm *f, uint64_t dir); /* NULL: it has no quota of its own */
void quota_lost(struct fsm *f, const struct inode *dir); /* it has no name any more, but perhaps names in it */
bool quota_above(struct fsm *f, const struct inode *dir); /* at @dir or above it */
/* How far a holder of X may write who may up to @from anyhow; @want without a quota. */
uint64_t quota_reach(struct fsm *f, const struct inode *in, uint64_t from, uint64_t want);
/* Its holder waits for that reach. False, only below LEVEL_RETENTION: there is not so much left, whatever others have reserved. */
bool quota_want(struct fsm *f, struct inode *in, uint64_t want);
void quota_offer(struct fsm *f, struct inode *in, uint64_t want); /* the same with a new grant, but only if there is room */
/* 0, DQUOT or XDEV, before anything is changed: a file becomes @size large; something is made in @dir; @in moves from @from to @to, where
 * @old is replaced, or goes the other way. LEASE_CONFLICT: the files may fit once the leader has recalled the credits. */
int quota_size(struct fsm *f, const struct inode *in, uint64_t session, uint64_t size);
int quota_make(struct fsm *f, const struct inode *dir);
int quota_move(struct fsm *f, const struct inode *in, const struct inode *from, const struct inode *old, const struct inode *to,
               bool exchange);
/* A file as large as @in takes the place of @old in @to. @ret_short_dir, unless NULL, receives the quota that lacks bytes. */
int quota_replace(struct fsm *f, const struct inode *in, const struct inode *old, const struct inode *to, uint64_t *ret_short_dir);
int quota_back(struct fsm *f, const struct inode *in, const struct inode *to); /* @in had no name, and gets one in @to */
/* @in has been restored into @dir, which is @to or part of a tree that is being restored there. That may become its home (15.4). */
void quota_restored(struct fsm *f, struct inode *in, const struct inode *dir, const struct inode *to);
int quota_link(struct fsm *f, const struct inode *in, const struct inode *dir); /* it gets one more name there */
int op_quota_release(struct fsm *f, const struct cmd_reap *cmd);
void quota_enters(struct fsm *f, const struct inode *in, const struct inode *to); /* it was moved there */
void quota_batch_closed(struct fsm *f, uint64_t ino); /* The next operation of a batch deletes @ino, which nobody has open; 0: unknown. */

/* ---- fsm_quota_credit.c ---- */
/* May @dir be delegated to @session? Below a quota that takes a credit, which the client must support. On success, grant it. */
bool credit_take(struct fsm *f, const struct inode *dir, uint64_t session, bool supported);
/* A batch has created @made in @dir and granted its lease. @reach is the one that the client has assumed, or 0. */
void credit_spend(struct fsm *f, const struct inode *dir, struct inode *made, uint64_t reach);
bool credit_take_spent(struct fsm *f);           /* At the end of a batch: has it used a closed credit? */
void credit_return(struct fsm *f, uint64_t ino); /* The delegation of @ino ends. */
void credits_session_ended(struct fsm *f, uint64_t session);

/* ---- server_quota.c ---- */
void quota_request(struct meta_server *s, const struct request *q);
bool quota_refuses(struct meta_server *s, const struct request *q); /* of a mount that knows no quotas: answered */
void quota_dirs_unsure(struct meta_server *s); /* a directory was moved below a quota, or a session has said what it holds */
void quota_tick(struct meta_server *s, uint64_t now);
void quota_statfs(struct meta_server *s, uint64_t ino, struct statfs_res *res);
struct json_t *quotas_json(struct meta_server *s); /* problems, as status has them; the caller's */

/* ---- server_quota_settle.c ---- */
void quota_lead_begin(struct lead *l);
void quota_lead_end(struct lead *l);
bool quota_waits(struct meta_op *op); /* a rename, restore or clone that does not seem to fit waits for recalls */
/* The writer of @ino was refused by the quota of @dir; @only_reserved: the write would fit if nobody had reserved anything. */
void quota_full(struct meta_server *s, uint64_t ino, uint64_t dir, bool only_reserved);
void quota_answer(struct meta_server *s, uint64_t want, struct commit_result *res); /* says in @res whether a refusal is final */
void quota_round_ready(struct meta_op *op);
/* The file that an unlink or a rename deletes, if nobody has it open; otherwise 0. */
uint64_t quota_closed(struct meta_server *s, const struct meta_op *op);

/* ---- server_quota_trees.c ---- */
void quota_tree_deleted(struct meta_server *s, uint64_t dir); /* An entry has moved a tree from @dir to the trash whole. */

/* ---- server_usage.c ---- */
void usage_tick(struct meta_server *s);
void usage_request(struct meta_server *s, const struct request *q);
