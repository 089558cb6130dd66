/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The trash, which retains deleted and replaced files for a time so that users can restore them (PROTOCOL 14). This header declares what
 * the core of the metadata server and the other features call (see meta/feature.h).
 *
 * Each directory has its own trash. A trash entry is identified by that directory and an ID, and holds a former name and a reference to the
 * unchanged inode. When the entry expires, or space runs low, it is dropped, and an inode without other references is reclaimed.
 *
 * Functions that take a struct fsm belong to the replicated state machine, and the others run on the leader.
 *
 * The *retention* is the time for which entries are kept. A directory can set its own, which those below it inherit. A whole tree can be
 * moved to the trash as a single entry, and a large tree is restored in steps. The header also has the rules on who may use the trash.
 */
#pragma once

#include "meta/feature.h"

/* ---- fsm_trash.c ---- */
/*
 * Adds a trash entry for @name of @dir, if the retention calls for one. The link count of @in has been reduced already. Afterwards,
 * in->trash.names says whether the trash refers to the inode.
 */
void trash_take(struct fsm *f, struct inode *dir, struct wire_str name, struct inode *in, const struct deletion *how);
/* Returns how many names one log entry restores, dismantles or reclaims. */
uint32_t trash_step_names(const struct fsm *f);
/*
 * Deletes up to *@left of the entries and trash entries that the orphan @dir still has, and reduces *@left. Returns true if none remains.
 */
bool trash_emptied(struct fsm *f, struct inode *dir, uint32_t *left);
/*
 * Creates an inode with the attributes and xattrs of @old, but without a name, size or data. It is in the same share as the inode @share.
 */
struct inode *inode_new_like(struct fsm *f, const struct inode *old, uint64_t share);
/* Adds the entry @name for @in to @dir, in the free slot @cookie. */
void name_put(struct fsm *f, struct inode *dir, uint64_t cookie, struct wire_str name, struct inode *in);
/* Puts the directory @in, which has no name but keeps its entries, into the trash of @dir as @name. Returns the ID of the trash entry. */
uint64_t trash_tree(struct fsm *f, struct inode *dir, struct wire_str name, struct inode *in, uint64_t until, const struct deleter *by);
/* When the inode of @t stopped being the file at its path. */
static inline uint64_t trash_absent_since(const struct fsm_trash *t)
{
    return t->superseded ? t->superseded : t->removed;
}
/* Drops a trash entry permanently, before it expires. */
void trash_drop_entry(struct fsm *f, const struct fsm_trash *t);
/* Applies a user's request to restore or drop trash entries, to delete a whole tree, or to set a retention. */
int op_trash(struct fsm *f, const struct trash_req *req);
/* Applies the leader's command to drop expired or evicted entries, or to continue dismantling a tree. */
int op_trash_due(struct fsm *f, const struct cmd_trash *cmd);
/* Returns whether @dir is cut off from the root, because it or one of its ancestors is in the trash or is gone. */
bool trash_contains(struct fsm *f, const struct inode *dir);
/*
 * Returns whether @dir is part of a tree that is being restored or cloned. Clients must not change such a directory, whose number is easy
 * to guess, because that work relies on its entries.
 */
bool tree_being_built(struct fsm *f, const struct inode *dir);

/* ---- fsm_trash_holders.c ---- */
/* Call this when the directory @dir gets a name. It has no effect on the replicated state. */
void trash_dir_named(struct fsm *f, const struct inode *dir);

/* ---- fsm_trash_search.c ---- */
/* Returns the ID of the newest trash entry for @name in the deleted directory @dir, or 0 if the next request will not find one. */
uint64_t fsm_trash_id_of(struct fsm *f, uint64_t dir, struct wire_str name);

/* ---- fsm_trash_dismantle.c ---- */
#define TRASH_ABANDONED 0 /* in cmd_trash, in place of a time: the other number is a tree that is to be dismantled */
/* Returns a tree whose client has stopped in the middle of assembling or dismantling it, or 0. */
uint64_t fsm_trash_abandoned(struct fsm *f, uint64_t now);

/* ---- fsm_trash_rows.c ---- */
/* The kinds of rows in the trash table. Each comment gives the two numbers in the key, and then the value. */
enum trash_rows {
    TRASH_CLONES = 'c', /* top of a tree clone, item of work: see fsm_clone_tree.c */
    TRASH_KEEPS = 'k', /* directory, 0: its retention in seconds */
    TRASH_MARKS = 'm', /* top of a tree, 0: struct tree_mark */
    TRASH_NAMES = 'n', /* directory, id: struct fsm_trash */
    TRASH_PARTS = 'p', /* top of a tree being restored, deleted directory in it: that directory's new inode */
    TRASH_QUOTAS = 'q', /* deleted directory, 0: the limits of its quota */
    TRASH_SEARCHES = 's', /* deleted directory, hash of a name: the ID from which the search for that name continues downwards */
    /* With the highest bit of the hash set, such a row says that the directory's restore has left an entry of that name in the trash. */
    TRASH_TIMES = 't', /* expiry time, id: directory */
};
void trash_open(struct fsm *f);
void trash_close(struct fsm *f);
int trash_load(struct fsm *f);
struct key key_trash(enum trash_rows rows, uint64_t a, uint64_t b);
/* Reads the entry @id in the trash of @dir. On success, @ret borrows from @ret_row, which the caller frees. */
int trash_get(struct fsm *f, uint64_t dir, uint64_t id, struct kv_value *ret_row, struct fsm_trash *ret);
void trash_put(struct fsm *f, const struct fsm_trash *t);
/* Returns whether any directory has its own retention. */
bool trash_has_retentions(const struct fsm *f);
/* Returns the retention of @dir in seconds. @ret_from, unless NULL, receives the directory that sets it, or 0 for the default. */
uint64_t trash_retention(struct fsm *f, const struct inode *dir, uint64_t *ret_from);
/* Gets the retention that is set on @dir itself. Returns false if @dir inherits its retention. */
bool trash_own_retention(struct fsm *f, uint64_t dir, uint64_t *ret_seconds);
/* Gets the quota that the deleted directory @dir had. Returns false if it had none. */
bool trash_quota_get(struct fsm *f, uint64_t dir, struct quota_req *ret);
/* Returns the next directory after @after that has its own retention, or UINT64_MAX. */
uint64_t trash_retention_next(const struct fsm *f, uint64_t after);

/* ---- fsm_trash_access.c ---- */
struct trash_user {
    uint32_t uid;
    struct wire_u64s groups;
    uint64_t session; /* of the mount */
};
enum { MAY_SEARCH = 1, MAY_WRITE = 2, MAY_READ = 4 };
bool trash_is_owner(const struct inode *in, uint32_t uid);
/* Do the mode and the ACL of @dir grant all of @want? False if the user's groups are not known. */
bool trash_permits(struct fsm *f, const struct inode *dir, const struct trash_user *u, uint32_t want);
/* The user of a request that changes the state. Below LEVEL_RETENTION the groups do not count. */
struct trash_user trash_user_of(const struct fsm *f, const struct trash_req *req);
/* Returns whether @u may restore or drop @in, which is in the trash of @dir. */
bool trash_may_use(struct fsm *f, const struct inode *dir, const struct inode *in, const struct trash_user *u);

/* ---- server_trash.c ---- */
/* Allocates the state for one term as a single block, which lead_end() frees. */
void trash_lead_begin(struct lead *l);
/* Notes that trash entries have expired, or that the storage nodes have deleted data. */
void trash_space_freed(struct meta_server *s, int status);
/* Returns whether dropping trash entries early could still relieve a shortage of space. */
bool trash_can_free_space(struct meta_server *s);
/* Returns whether a shortage would cost any trash entries now. It reads many rows. */
bool trash_is_evictable(struct meta_server *s);
/* Handles FSM_LINKS_CHANGED by invalidating what clients have cached of @ino. */
void trash_links_changed(struct meta_server *s, uint64_t ino);
void trash_tick(struct meta_server *s, uint64_t now);
void trash_list(struct meta_server *s, const struct request *q);
/* Returns true if it has refused @q because the feature level does not include the trash. */
bool trash_refuses(struct meta_server *s, const struct request *q);

/* ---- expiry by era (fsm_trash_eras.c) ---- */

struct trash_era_cursor {
    uint64_t began;             /* of the era */
    uint64_t after_id, last_id; /* its entries */
    uint64_t until, id;         /* where the search continues */
};

uint64_t fsm_trash_last_id(const struct fsm *f);
/* Like fsm_trash_due(), for the entries of one era. It may return 0 before c->until has reached @horizon. */
uint32_t fsm_trash_due_in_era(struct fsm *f, struct trash_era_cursor *c, uint64_t horizon, uint64_t *ret_pairs, uint32_t max);
