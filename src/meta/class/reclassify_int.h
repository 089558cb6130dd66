/* SPDX-License-Identifier: Apache-2.0 */
/* What the files that follow the classes of files share (PROTOCOL 23.5 and 23.18). */
#pragma once

#include "common/base/work.h"
#include "meta/class/class.h"
#include "meta/fsm/fsm_int.h"

/* The first number in the keys of TAB_CLASS (DISK_FORMAT.md). */
enum class_row {
    ROW_CLASSES, ROW_LAYOUT, ROW_FORWARD, ROW_DIRECTORY,
    ROW_PROGRESS, ROW_TASK, ROW_NOTICE, ROW_CLAIM, ROW_LINKS, ROW_CLONES, ROW_RETAINED, /* from LEVEL_POSIX */
};

static inline struct key class_key(enum class_row row, uint64_t id)
{
    return key_u64x2(TAB_CLASS, row, id);
}

/*
 * Stripes never return to the default class, so its users must not hide the code that others need. A *demand* is therefore the safest class
 * among some users, or the safest code with this bit if another of them has the default class. It is 0 if there are no users.
 */
#define AND_DEFAULT (UINT64_C(1) << 62)
#define DEMAND_UNKNOWN AND_DEFAULT /* It moves neither replicas nor stripes. */

/* The scans, in their order. The first two run once, and count the clones and hard links that are older than the claims. */
enum reclassify_scan { SCAN_INODES, SCAN_LINKS, SCAN_CLAIMS, SCAN_RETAINED, SCAN_NONE };

struct reclassify_progress {
    uint64_t scan, scanned[2];      /* enum reclassify_scan, and the last key that it has passed */
    uint64_t first_task, next_task; /* the queue */
    uint64_t directories;           /* among the tasks */
    uint64_t notices;               /* that were ever issued */
    uint64_t retained_changed;      /* 1: files that only snapshots retain may have another class, and have no notice yet */
};

/* The work of one log entry, which can read its own rows. */
struct reclassify {
    struct fsm *f;
    struct reclassify_progress progress;
    struct work_budget budget;
};

static inline bool claims_enabled(const struct fsm *f)
{
    return f->classes && fsm_level(f) >= LEVEL_POSIX;
}

static inline uint64_t unstriped_max(const struct fsm *f)
{
    return f->tiny_stripes ? 0 : UNSTRIPED_MAX;
}

/* Whether @in may have blocks of its own that are worth a stripe. Those from before it became a clone have a truncation record. */
static inline bool may_be_striped(const struct fsm *f, const struct inode *in)
{
    return S_ISREG(in->mode) && inode_reach(in) > unstriped_max(f) && (!clone_unmodified(f, in) || in->n_horizon);
}

/* ---- fsm_class_dirs.c ---- */

/* These return a class that exists, or CLASS_DEFAULT. The first accepts NULL for the root, and the second ignores hard links. */
uint64_t class_of_dir(struct fsm *f, const struct inode *dir);
uint64_t class_of_home(struct fsm *f, const struct inode *in);
/* The demand of an inode that no longer exists, or 0 if no snapshot retains it. The search is charged to @budget, if any. */
uint64_t demand_of_retained(struct fsm *f, uint64_t ino, struct work_budget *budget);
/* The demand that it has while @preimage is its newest pre-image. */
uint64_t demand_of_preimage(struct fsm *f, const struct inode *preimage, struct work_budget *budget);
/* Whether the files in @dir, which may be NULL, are uploads. */
bool holds_uploads(struct fsm *f, const struct inode *dir);
/* The same, but it also covers the trees that the gateway is copying, and costs more. */
bool holds_staged_files(struct fsm *f, const struct inode *dir);

/* ---- fsm_class_claims.c ---- */

/* A claim of a link has the number of its directory, and that of a clone 0. */
struct key claim_key(uint64_t ino, uint64_t dir);
bool claim_exists(struct fsm *f, uint64_t ino, uint64_t dir);
bool has_claiming_clones(struct fsm *f, uint64_t file);
/* These bring a claim up to date. @listed says whether TAB_NAMES has the row. A clone is NULL if it no longer exists. */
void claim_link(struct reclassify *r, uint64_t ino, uint64_t dir, bool listed);
void claim_clone(struct reclassify *r, uint64_t ino, const struct inode *clone);
/* The clone @ino has dropped its base @state. If snapshots still see that, the state takes over the claim. */
void claim_retain(struct reclassify *r, uint64_t ino, uint64_t state);

/* ---- fsm_reclassify.c ---- */

struct reclassify_progress reclassify_progress(struct fsm *f);
/* Whether some claims may be missing or have an outdated class. */
bool claims_outdated(const struct reclassify_progress *p);
/* Tells the storage nodes that the class of @ino may have changed. With 0, that of any file may have. */
void notice_add(struct reclassify *r, uint64_t ino);
