/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state machine's in-memory state for directory quotas, and the functions that its four files call in each other: fsm_quota.c (limits),
 * fsm_usage.c (usage sums), fsm_quota_charge.c and fsm_quota_credit.c. A *charge* is space that counts in addition to the usage: what a
 * writer has reserved, or a deleted file that may still be open. A *credit* is reserved for the creates in delegated directories, and is
 * *closed* when it admits no new ones. The *home* of a file is the one directory in which it is counted.
 */
#pragma once

#include "meta/fsm/fsm_int.h"

#define QUOTA_NONE UINT64_MAX
#define CREDIT_FILES (UINT64_C(2) * STREAM_OPS_MAX) /* a client has one batch in flight, and gathers one more */

struct quota {
    uint64_t dir;
    struct quota_limits limits;
    uint64_t reserved, deleted; /* the sums of the charges below it; in memory only */
    uint64_t credits, credit_bytes; /* the number of credits at or below it, and the bytes that they reserve; in memory only */
    struct fsm_below pending;       /* the usage changes at and below it that have not been propagated (fsm_usage.c) ... */
    uint64_t spread;                /* ... if this equals quota_state.spread; otherwise there are none */
};

struct quota_state {
    struct quota *list; /* in ascending order of directories */
    uint32_t n;
    uint64_t spread; /* how often the pending usage changes have been spread over the quotas anew */
    struct quota_charge *charges;
    uint32_t n_deleted; /* the number of charges that are for deleted files */
    bool moves;         /* The entry being applied has moved or unlinked a non-empty directory. */
    struct credit *credits;
    struct credit_dir *credit_dirs;
    struct credit_holder *credit_holders;
    bool credits_ended;   /* The entry being applied has ended sessions with credits, which the quotas still count. */
    uint32_t n_closed;    /* the number of closed credits */
    bool spent;           /* the batch being applied has used a closed credit */
    uint64_t closed_file; /* the operation being applied from a batch says that this file is not open */
};

/* The space that is left below a directory, given all the quotas at and above it. */
struct quota_room {
    uint64_t bytes, files; /* QUOTA_NONE: no limit */
    uint64_t unused;       /* bytes, if nobody had reserved any */
    uint64_t short_dir;    /* the outermost directory whose quota lacks the bytes that are needed; 0: they fit */
};

/* Returns NULL if @dir has no quota of its own. */
struct quota *quota_at(const struct fsm *f, uint64_t dir);
struct quota_room quota_room_in(struct fsm *f, const struct inode *dir);

/* Returns the next quota at or above *@dir, or NULL, and sets *@dir to the parent of that quota's directory. */
struct quota *quota_next(struct fsm *f, const struct inode **dir);
/* Returns whether @dir is the directory @ino or lies below it. */
bool quota_is_below(struct fsm *f, uint64_t ino, const struct inode *dir);
/* Returns the top of the tree in the trash that contains the directory @ino, or NULL. */
const struct inode *quota_trash_top(struct fsm *f, uint64_t ino);
/* Returns the number of quotas at and above @dir. */
unsigned quota_depth(struct fsm *f, uint64_t dir);
/* Returns whether deleted files or credits may be charged to @dir itself. */
bool quota_has_charges(const struct fsm *f, uint64_t dir);

/* ---- fsm_usage.c ---- */

/* Makes @dir, in which the file has another hard link, the home of @in. */
void usage_home_move(struct fsm *f, struct inode *in, uint64_t dir);

/* ---- fsm_quota_charge.c ---- */

/* Updates the charge of @in from its size and lease. */
void quota_charge(struct fsm *f, const struct inode *in);
/* Recomputes the charges and credits of every quota, after directories have moved or quotas have changed. */
void quota_moved(struct fsm *f);
/* Call this when @in has lost its name in @dir, which was its home. */
void quota_unlinked(struct fsm *f, struct inode *in, const struct inode *dir);
/* Call this when @in has a new home. */
void quota_named(struct fsm *f, struct inode *in);
/* The directory whose quotas limit the file @in, whether it has a name or was deleted; NULL: none. */
const struct inode *charge_dir(struct fsm *f, const struct inode *in);
/* Returns the bytes that are charged below @dir. */
uint64_t charges_below(struct fsm *f, uint64_t dir);
/* Returns the bytes of the tree @top in the trash that the quotas of @to already count as deleted files. */
uint64_t charges_counted(struct fsm *f, uint64_t top, const struct inode *to);
/* Returns whether @in would remain charged if the current entry deleted it. */
bool charge_outlives_name(const struct fsm *f, const struct inode *in);
/* Charges @in again if it has been deleted and a client is about to use it. */
void charge_reopened(struct fsm *f, const struct inode *in);
/* Moves the deleted files that are charged to the quota of @dir, which is being removed, to the next quota above. */
void charges_pass_up(struct fsm *f, uint64_t dir);
/* Loads the charges of deleted files. */
int charges_load(struct fsm *f);
void charges_unload(struct fsm *f);

/* ---- fsm_quota_credit.c ---- */

/* Closes the credits at and below @dir, whose limits change. */
void credits_close_below(struct fsm *f, uint64_t dir);
/* Closes the credits whose directories have moved below another quota, and recomputes the sums. */
void credits_moved(struct fsm *f);
/* Recomputes how much the credits reserve in each quota. */
void credits_sum(struct fsm *f);
int credits_load(struct fsm *f);
void credits_unload(struct fsm *f);
