/* SPDX-License-Identifier: Apache-2.0 */
/* The trash (PROTOCOL 14): what the core and the other features call. */
#pragma once

#include "meta/feature.h"

/* ---- fsm_trash.c ---- */
/* @name of @dir led to @in, which has one less by now. Is it kept? Then in->trash says so. */
void trash_take(struct fsm *f, struct inode *dir, struct wire_str name, struct inode *in, const struct deletion *how);
/* What @dir, an orphan, still has of names goes, at most *left of them. True: there are none. */
bool trash_emptied(struct fsm *f, struct inode *dir, uint32_t *left);
/* A new inode in @share's share with the attributes of @old; without names, size and data. */
struct inode *inode_new_like(struct fsm *f, const struct inode *old, uint64_t share);
void name_put(struct fsm *f, struct inode *dir, uint64_t cookie, struct wire_str name, struct inode *in); /* it leads to @in from now on */
/* The directory @in, which has no place and keeps what is in it, is @name in the trash of @dir. Returns its id. */
uint64_t trash_tree(struct fsm *f, struct inode *dir, struct wire_str name, struct inode *in, uint64_t until, const struct deleter *by);
void trash_drop_entry(struct fsm *f, const struct fsm_trash *t); /* permanently, before its time */
int op_trash(struct fsm *f, const struct trash_req *req);
int op_trash_due(struct fsm *f, const struct cmd_trash *cmd);
bool trash_contains(struct fsm *f, const struct inode *dir); /* with a directory above it, perhaps: it is in no tree */
/* It is of a tree that is being restored or cloned. That work relies on its names, and its number is easily guessed. */
bool tree_being_built(struct fsm *f, const struct inode *dir);

/* ---- fsm_trash_restore.c ---- */
uint64_t fsm_trash_id_of(struct fsm *f, uint64_t dir, struct wire_str name); /* the newest such item of a deleted directory, or 0 */

/* ---- fsm_trash_dismantle.c ---- */
#define TRASH_ABANDONED 0 /* in cmd_trash, in place of a time: the other number is a tree that is to be dismantled */
uint64_t fsm_trash_abandoned(struct fsm *f, uint64_t now); /* a tree that its client left assembled or partly dismantled, or 0 */

/* ---- fsm_trash_rows.c ---- */
enum trash_rows {
    TRASH_CLONES = 'c', /* directory that is being cloned, what is still to do: fsm_clone_tree.c */
    TRASH_KEEPS = 'k', /* directory, 0: seconds */
    TRASH_MARKS = 'm', /* top of a tree, 0: struct tree_mark */
    TRASH_NAMES = 'n', /* directory, id: struct fsm_trash */
    TRASH_PARTS = 'p', /* directory that comes back, removed directory in it: its new inode */
    TRASH_QUOTAS = 'q', /* deleted directory, 0: the limits of its quota */
    TRASH_TIMES = 't', /* until, id: directory */
};
void trash_open(struct fsm *f);
void trash_close(struct fsm *f);
int trash_load(struct fsm *f);
struct key key_trash(enum trash_rows rows, uint64_t a, uint64_t b);
int trash_get(struct fsm *f, uint64_t dir, uint64_t id, struct kv_value *ret_row, struct fsm_trash *ret);
void trash_put(struct fsm *f, const struct fsm_trash *t);
bool trash_has_retentions(const struct fsm *f); /* Does any directory have its own retention? */
/* For how long what is removed from @dir is kept, in seconds; whose word that is (0: nobody's). */
uint64_t trash_retention(struct fsm *f, const struct inode *dir, uint64_t *ret_from);
bool trash_own_retention(struct fsm *f, uint64_t dir, uint64_t *ret_seconds); /* False: @dir inherits its retention. */
bool trash_quota_get(struct fsm *f, uint64_t dir, struct quota_req *ret); /* the quota that the deleted directory @dir had */
uint64_t trash_retention_next(const struct fsm *f, uint64_t after); /* the next directory with its own retention, or UINT64_MAX */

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
bool trash_may_use(struct fsm *f, const struct inode *dir, const struct inode *in, const struct trash_user *u);

/* ---- server_trash.c ---- */
void trash_lead_begin(struct lead *l); /* The state is one allocation, which lead_end() frees. */
void trash_space_freed(struct meta_server *s, int status); /* Entries have expired, or the storage nodes have deleted data. */
bool trash_can_free_space(struct meta_server *s);          /* It holds more than the small remainder that a shortage leaves. */
void trash_links_changed(struct meta_server *s, uint64_t ino); /* FSM_LINKS_CHANGED */
void trash_tick(struct meta_server *s, uint64_t now);
void trash_list(struct meta_server *s, const struct request *q);
struct json_t *trash_json(struct meta_server *s); /* the caller's */
bool trash_refuses(struct meta_server *s, const struct request *q); /* its level is not in force: answered */
