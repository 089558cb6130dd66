/* SPDX-License-Identifier: Apache-2.0 */
/* Shared by fsm_quota.c (limits), fsm_usage.c (sums), fsm_quota_charge.c (the bytes that the sums lack) and fsm_quota_credit.c. */
#pragma once

#include "meta/fsm/fsm_int.h"

#define QUOTA_NONE UINT64_MAX
#define CREDIT_FILES (UINT64_C(2) * STREAM_OPS_MAX) /* a client has one batch in flight, and gathers one more */

struct quota {
    uint64_t dir;
    struct quota_limits limits;
    uint64_t reserved, deleted; /* the sums of the charges below it; in memory only */
    uint64_t credits, credit_bytes; /* the number of credits at or below it, and the bytes that they reserve; in memory only */
};

struct quota_state {
    struct quota *list; /* in ascending order of directories */
    uint32_t n;
    struct quota_charge *charges;
    uint32_t n_deleted; /* of them, deleted files */
    bool moves;         /* this entry moved a directory that is not empty, or took its name */
    struct credit *credits;
    struct credit_dir *credit_dirs;
    uint32_t n_closed;    /* credits */
    bool spent;           /* the batch being applied has used a closed credit */
    uint64_t closed_file; /* the operation being applied from a batch says that this file is not open */
};

struct quota_room {
    uint64_t bytes, files; /* QUOTA_NONE: no limit */
    uint64_t unused;       /* bytes, if nobody had reserved any */
    uint64_t short_dir;    /* the outermost directory whose quota lacks the bytes that are needed; 0: they fit */
};

struct quota_room quota_room_in(struct fsm *f, const struct inode *dir);
uint64_t quota_nearest(struct fsm *f, const struct inode *dir); /* the directory of the nearest quota at or above @dir; 0: none */

/* The next quota at or above *@dir, which becomes the directory above that; NULL: none. */
struct quota *quota_next(struct fsm *f, const struct inode **dir);
bool quota_is_below(struct fsm *f, uint64_t ino, const struct inode *dir); /* is @dir the directory @ino, or below it? */
const struct inode *quota_trash_top(struct fsm *f, uint64_t ino); /* of the tree in the trash that has this directory; NULL: none */
unsigned quota_depth(struct fsm *f, uint64_t dir); /* so many quotas are above it */
bool quota_has_charges(const struct fsm *f, uint64_t dir); /* may deleted files or credits be charged to this very directory? */

/* ---- fsm_usage.c ---- */

void usage_home_move(struct fsm *f, struct inode *in, uint64_t dir); /* to another directory in which the file has a name */

/* ---- fsm_quota_charge.c ---- */

void quota_charge(struct fsm *f, const struct inode *in);
void quota_moved(struct fsm *f);
void quota_unlinked(struct fsm *f, struct inode *in, const struct inode *dir); /* it was counted there, and has lost that name */
void quota_named(struct fsm *f, struct inode *in); /* it has a new home */
/* The directory whose quotas limit the file @in, whether it has a name or was deleted; NULL: none. */
const struct inode *charge_dir(struct fsm *f, const struct inode *in);
uint64_t charges_below(struct fsm *f, uint64_t dir); /* in bytes */
/* Of what the tree @top in the trash would bring to @to, the bytes that the quotas there count already as deleted files. */
uint64_t charges_counted(struct fsm *f, uint64_t top, const struct inode *to);
bool charge_outlives_name(const struct fsm *f, const struct inode *in); /* would @in be charged if this entry deleted it? */
void charge_reopened(struct fsm *f, const struct inode *in); /* somebody is about to write to @in, which may have been deleted */
void charges_pass_up(struct fsm *f, uint64_t dir);           /* the quota of @dir ends */
int charges_load(struct fsm *f);                             /* of deleted files */
void charges_unload(struct fsm *f);

/* ---- fsm_quota_credit.c ---- */

void credits_close_below(struct fsm *f, uint64_t dir); /* the limits of @dir change */
void credits_moved(struct fsm *f);                     /* directories may have come below other quotas */
int credits_load(struct fsm *f);
void credits_unload(struct fsm *f);
