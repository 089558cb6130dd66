/* SPDX-License-Identifier: Apache-2.0 */
/* The replicated state of retention locks, for the state machine's files in this folder. DISK_FORMAT.md describes the rows. */
#pragma once

#include "meta/fsm/fsm_int.h"
#include "meta/retention/retention.h"

/* The first number in a key of TAB_RETENTION. Any higher number is the due time of an item in the write-once queue. */
enum { RETENTION_ROW_STATE = 0, RETENTION_ROW_TALLY = 1, RETENTION_ROW_QUEUE = 2 };

struct retention_state {
    uint64_t max_s;           /* the policy */
    uint64_t lag;             /* the cluster time minus the lock horizon */
    uint64_t latest;          /* the latest date that was ever stored; while it is 0, the lag is not tracked */
    uint64_t queued, blocked; /* files in the write-once queue, and those among them that have several names */
    uint64_t write_once_used; /* 0 until the first write-once directory, which spares other clusters all checks for one */
    struct tally *tallies;    /* sorted by their ends */
    uint32_t n_tallies;
    uint64_t queue_from; /* No item is due before this. It is a hint that is not replicated. */
};

static inline struct retention retention_of(const struct inode *file)
{
    return (struct retention){file->lock & RETAIN_MODES, file->retain_until};
}

/* It stops at 0, because a reset of the clock can revive a lock that is no longer counted. */
static inline void count_add(uint64_t *count, int sign, uint64_t n)
{
    *count = sign > 0 ? *count + n : *count - MIN(n, *count);
}

/* ---- fsm_policy.c: every row is a few numbers ---- */
void words_put(struct fsm *f, struct key key, uint64_t *const *words, size_t n);
bool words_decode(struct slice row, uint64_t *const *words, size_t n);
void retention_save(struct fsm *f);

/* ---- fsm_locked_file.c ---- */
/* Returns the write-once directory or the bucket with object lock that @in belongs to, or NULL. */
struct inode *lock_tree_of(struct fsm *f, const struct inode *in);
uint64_t lock_delegation(struct fsm *f, const struct inode *root, const struct inode *in);
/* May the file @in, which belongs to @root, get a lock now? The errors are MLINK and BUSY. */
int lock_admit(struct fsm *f, const struct inode *root, const struct inode *in);
void lock_store(struct fsm *f, struct inode *in, struct retention r, bool hold);
/* Returns false only if no file in the write-once directory @root is locked. */
bool tree_has_locks(const struct fsm *f, const struct inode *root);

/* ---- fsm_retention.c ---- */
struct retention retention_default(const struct fsm *f, const struct inode *root);

/* ---- fsm_tally.c ---- */
int tallies_load(struct fsm *f);
void tally_add(struct fsm *f, struct inode *in);
void tally_remove(struct fsm *f, struct inode *in);
