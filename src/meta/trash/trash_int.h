/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state machine's in-memory state for the trash (trash.h), and the functions that its files, fsm_trash*.c, call in each other. The
 * state consists mainly of the directories that set their own retention (`keeps`).
 *
 * A large tree is restored by *assembling* it out of sight over many log entries. A tree in the trash that still has its directory entries
 * is *dismantled*, also in steps, if those must become ordinary trash entries. A *mark* is the row that tracks either kind of work.
 */
#pragma once

#include "common/base/work.h"
#include "meta/fsm/fsm_barrier.h"
#include "meta/fsm/fsm_int.h"
#include "meta/fsm/standing.h"
#include "meta/trash/trash_expiry.h"

#define TRASH_PAUSE_NS (60 * NS_PER_S) /* a longer pause ends a run of deletions (struct inode_trash) */

struct trash_keep {
    uint64_t dir, seconds;
};

/* Every live directory that has trash entries and a number under `below` is in this list. It is a hint for eviction, and not replicated. */
struct known_holders {
    uint64_t below;
    uint32_t n;
    uint64_t dirs[319];
};

struct trash_state {
    struct trash_keep *keeps; /* of directories that have their own retention, in ascending order */
    uint32_t n_keeps;
    uint64_t recent[64]; /* some directories with recent deletions: a hint for the leader, and not replicated */
    struct known_holders known;
    uint64_t earliest_added; /* see fsm_trash_earliest_added() */
    struct holder_walk *walks[16]; /* of the latest recursive listings */
    uint64_t n_walks;              /* that were ever given a slot */
};

/* Makes room for the inodes that one step on a tree brings in. It invalidates pointers to inodes. */
static inline void trash_cache_trim(struct fsm *f)
{
    for (unsigned i = 0; i <= TRASH_PAIRS_MAX / FSM_CACHE_VISITS; i++)
        inode_cache_trim(f);
}

/* ---- fsm_trash.c ---- */
/* Removes the entry @t from the trash of @dir, and leaves its inode unchanged. */
void trash_unlist(struct fsm *f, struct inode *dir, const struct fsm_trash *t);
/* Drops one of the trash's references to @in. */
void trash_name_ends(struct fsm *f, struct inode *in);
/* Iterates over the deleted directories whose content is being restored into the tree @root. */
struct kv_iter *trash_parts_of(struct fsm *f, struct row_bounds *bounds, const struct inode *root);
/* Returns whether a file in the tree @top could have a hard link outside it. */
bool trash_may_link_outside(struct fsm *f, const struct inode *top);

/* ---- fsm_trash_restore.c ---- */
/* Restores a trash entry, or performs one step of that. If res->more is set, the client must repeat its request. */
int trash_restore(struct fsm *f, const struct trash_req *req, struct trash_res *res);
/* Moves some of the items that have not been restored into the tree @root to the trash of its directories. False: there were none. */
bool trash_parts_stay(struct fsm *f, struct inode *root);

/* ---- fsm_trash_dismantle.c; below LEVEL_SAFEGUARDS there are no marks and no tops ---- */
enum tree_state { TREE_AT_REST, TREE_ASSEMBLING, TREE_DISMANTLING };
struct tree_mark {
    enum tree_state state;
    uint64_t removed; /* when the tree was deleted */
    uint64_t stepped; /* when a client last worked on it */
    uint64_t refused; /* the session that gets DQUOT once the tree has been dismantled, or 0 */
    uint64_t at;      /* from LEVEL_POSIX, the directory in which the dismantling continues; 0: the top */
};
enum tree_state trash_mark_get(struct fsm *f, uint64_t top, struct tree_mark *ret);
void trash_mark_put(struct fsm *f, uint64_t top, const struct tree_mark *mark);
void trash_mark_drop(struct fsm *f, uint64_t top);
enum tree_state trash_state_of(struct fsm *f, uint64_t top);
/* The top of the deleted tree in which the directory @ino still has its entries, or NULL. The tree may have expired. */
struct inode *trash_top_of(struct fsm *f, uint64_t ino);
/*
 * Performs one step, which must be the only change of its log entry. top->nlink is 0 after the last step. After LEASE_CONFLICT, nothing has
 * been changed. @refused is as in struct tree_mark.
 */
TC_MUST_CHECK int trash_dismantle(struct fsm *f, struct inode *top, uint64_t refused);
/* Continues dismantling the tree @ino if it has a mark, and no client has worked on it for some time. */
void trash_dismantle_abandoned(struct fsm *f, uint64_t ino);

/* ---- fsm_trash_rows.c ---- */
/* Decodes a trash entry, except for its dir and id. Returns false if the row is corrupt. */
bool trash_decode(struct slice row, struct fsm_trash *ret);
void trash_retention_set(struct fsm *f, uint64_t dir, uint64_t seconds);
void trash_retention_drop(struct fsm *f, uint64_t dir);
const struct trash_keep *trash_retention_find(const struct fsm *f, uint64_t dir);
/* Iterates over the entries of @dir, oldest first, starting at the ID @first. */
struct kv_iter *trash_oldest(struct fsm *f, struct row_bounds *bounds, uint64_t dir, uint64_t first);
/* Iterates over the entries of @dir, starting at the newest; continue with kv_iter_prev(). */
struct kv_iter *trash_newest(struct fsm *f, struct row_bounds *bounds, uint64_t dir);
/* Saves the quota, if there is one, of a directory that is being deleted. */
void trash_quota_save(struct fsm *f, uint64_t dir);

/* ---- fsm_trash_search.c ---- */
/* Sets res->id to the newest trash entry called req->entry in req->dir, or to 0. With res->more, the client must repeat its request. */
TC_MUST_CHECK int trash_search(struct fsm *f, const struct trash_req *req, struct trash_res *res);

/* ---- fsm_trash_evict.c ---- */
/* Call this when an entry is added to the trash of @dir. */
void known_holders_add(struct known_holders *known, uint64_t dir);

/* ---- fsm_trash_holders.c ---- */
/* Call this for each page of a recursive listing of @top. It may use half of the work budget. The result is valid during that page. */
struct holder_walk *holders_begin_page(struct fsm *f, uint64_t top, bool first);
/* Returns the lowest directory from @from on that may have trash entries and may be in the listed tree, or 0. */
uint64_t holders_next(struct fsm *f, const struct holder_walk *w, uint64_t from);
/* Reports the work that was spent on a directory that the listing does not include. */
void holders_wasted(struct holder_walk *w, uint64_t units);
/* Frees what is remembered about @top, or with 0 about all directories. */
void holders_forget(struct fsm *f, uint64_t top);

/* ---- fsm_trash_access.c ---- */
enum trash_access {
    ACCESS_NONE,
    ACCESS_OWN, /* only to entries whose inode the user owns */
    ACCESS_ALL,
};
enum trash_access trash_access(struct fsm *f, const struct inode *dir, const struct trash_user *u);
