/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Snapshots of directory trees (PROTOCOL 13). This header declares what the core of the metadata server and the other features call (see
 * meta/feature.h).
 *
 * Taking a snapshot writes one log entry and copies nothing. The metadata is copied on write, and the storage nodes retain the overwritten
 * blocks. These terms are used:
 *
 * - A *pre-image* is the value that a database row had before its first change after a snapshot.
 * - A *generation* is the upper part of a file's epoch. Each snapshot, and some clones, begin a new one, and the storage nodes keep the
 *   newest version of a block from each generation that is still needed.
 * - A *view* is an inode as a snapshot sees it. Its inode number contains the snapshot's *slot*, a small reusable number.
 * - The *barrier* holds back new write leases and delegations below a directory while the leader takes its snapshot.
 *
 * Functions that take a struct fsm belong to the replicated state machine, and the others run on the leader.
 *
 * The header also covers snapshot schedules, the policy on who may take snapshots, estimates of their space, the virtual directory
 * `.snapshots`, and *mirrors*, which replicate a directory to another site from its snapshots.
 */
#pragma once

#include "meta/feature.h"
#include "namespace/rules.h"

enum snapshot_state {
    SNAPSHOT_LIVE,
    SNAPSHOT_ENDED, /* It is deleted and cannot be looked up, but clients may still be reading it. */
    SNAPSHOT_SWEPT, /* Its pre-images are being removed (op_snapshot_sweep()). */
};

struct snapshot {
    uint32_t k;
    uint32_t slot; /* the part of its views' inode numbers that identifies it: 1 to SNAPSHOTS_MAX */
    uint8_t state; /* enum snapshot_state */
    uint64_t dir;
    uint64_t made;  /* leader time, ns */
    bool scheduled; /* A schedule took it and will delete it. Otherwise both are done by hand. */
    uint64_t owner; /* 1 + the user who took it or set its schedule; 0: unknown, and the owner of the directory stands in */
    uint64_t locked_until;
    uint8_t lock;   /* RETAIN_GOVERNANCE, RETAIN_COMPLIANCE or 0 (snapshot_lock.h) */
    uint8_t faults; /* enum mirror_fault; all live snapshots of a mirror have the same */
    uint8_t name_len;
    char name[NAME_LEN_MAX];
};

/* A request for one page of a directory. */
struct listing {
    uint64_t session, ino;
    uint64_t cookie; /* The page starts after this one, and advances it to the last that was examined. */
    uint32_t max;
    size_t max_bytes; /* 0: no limit */
    bool plus;
};

/*
 * Works like fsm_readdir() (fsm_read.c). A page ends when the work budget is used up. In a snapshot and in `.snapshots` it may then be
 * empty, and only l->cookie tells where to continue. Clients take an empty page for the end, so the server must not send it.
 */
TC_MUST_CHECK int fsm_list(struct fsm *f, struct listing *l, struct wire_arena *a, struct readdir_res *ret);

/* ---- fsm_preimage.c: call these before changing anything that a snapshot may see ---- */
/* Saves the pre-image of @row, which is about to be written or deleted, if it is a directory entry, an xattr or a symlink's target. */
void preimage_save_row(struct fsm *f, const struct key *row);
/* Saves the pre-image of the row of @in. Returns true if any snapshot may see the inode. */
bool preimage_save_inode(struct fsm *f, struct inode *in);
/* Does the same for inode_flush(), which has just taken @in from the list of dirty inodes. */
void preimage_save_flushed(struct fsm *f, struct inode *in);
/* Returns whether @in may have existed when any of the snapshots was taken. */
bool snapshots_may_see(const struct fsm *f, const struct inode *in);
/* Decodes the newest pre-image of an inode, and returns whether there is one. */
bool preimage_last_inode(struct fsm *f, uint64_t ino, struct inode *out);
/* Call this before @in loses a name or moves to another directory. */
void preimage_before_move(struct fsm *f, struct inode *in);
/* Call this before the quota, the schedule or the trash retention of @dir changes. */
void preimage_save_settings(struct fsm *f, uint64_t dir);
/* Call this at the end of each log entry. */
void preimages_applied(struct fsm *f);
/* Has the storage nodes delete those old blocks of @live below the offset @bound that no snapshot or clone needs any more. */
void trim_old_blocks(struct fsm *f, const struct inode *live, uint64_t bound);
/* Returns the lowest epoch that a new write lease on @in may have, so that its writes leave the snapshots intact. */
uint64_t snapshot_min_epoch(struct fsm *f, const struct inode *in);

/* ---- fsm_snapshot*.c, fsm_lineage.c ---- */
void snapshots_open(struct fsm *f);
void snapshots_close(struct fsm *f);
int snapshots_load(struct fsm *f);
void snapshots_unload(struct fsm *f);
/* Takes the generation counter from a row of a dump that is loaded without its snapshots, and bumps it. Other rows are ignored. */
void generations_restore(struct fsm *f, const struct key *row, struct slice value);
/* Applies the same bump to a state that is recovered in place. */
void generations_recover(struct fsm *f);
/* Counts one more generation as begun. */
void generation_skip(struct fsm *f);
/* Skips the generations that clones and truncates may have begun in @age ns, and those of @more additional counter bumps. */
void bump_generations(struct fsm *f, uint64_t age, uint32_t more);
/* Returns the first epoch of the newest generation. */
uint64_t generation_epoch_floor(const struct fsm *f);
/*
 * The first says whether the rate limit lets a file continue in generation @gen, and the second records that one does. Truncates have a
 * budget of their own (PROTOCOL 16.5).
 */
bool generation_allowed(struct fsm *f, uint32_t gen, bool truncate);
void generation_begin(struct fsm *f, uint32_t gen, bool truncate);
/* Takes a snapshot of @dir. It fails with BUSY if @dir is delegated, or a file below it is being written or awaits recovery. */
int snapshot_make(struct fsm *f, const struct inode *dir, struct wire_str name, bool scheduled, uint64_t owner);
/* Returns the snapshot with the number @k, or NULL if there is none or it has been deleted. */
struct snapshot *snapshot_live(const struct fsm *f, uint32_t k);
/* Deletes @s. Later entries remove its pre-images. */
void snapshot_end(struct fsm *f, struct snapshot *s);
bool snapshots_within(struct fsm *f, const struct inode *top); /* Has @top or a directory below it a live snapshot? */
int op_clones(struct fsm *f, const struct empty_msg *cmd);
int op_snapshot(struct fsm *f, const struct snapshot_req *req);
int op_snapshot_sweep(struct fsm *f, const struct cmd_snapshot_sweep *cmd);
/* Counts the blocks that a commit has overwritten, for the estimate of snapshot space. Call it before @it is applied to @in. */
void space_committed(const struct fsm *f, struct inode *in, const struct commit_item *it);
/* The encoded ancestors of the root of the snapshot that @view is in. Errors: NODATA if none were recorded, NOENT. */
int lineage_recorded(struct fsm *f, uint64_t view, struct wire_arena *a, struct wire_bin *ret);
int policy_change(struct fsm *f, const struct snapshot_policy *change);

/* ---- fsm_snapshot_blockers.c ---- */
/* Updates the index of the files that block snapshots. Call it whenever the row of @in is written. */
void busy_written(struct fsm *f, const struct inode *in);
void busy_unload(struct fsm *f);
/* Calls @fn for every file that is under a write lease or awaits recovery, possibly twice for the same file. */
void busy_each(struct fsm *f, void (*fn)(struct fsm *f, const struct inode *in));

/* ---- fsm_schedule.c ---- */
int schedule_load(struct fsm *f);
void schedule_drop(struct fsm *f, uint64_t dir);
/* Copies the schedule of a deleted directory to the new inode with which it is restored. */
void schedule_copy(struct fsm *f, uint64_t from, uint64_t to);
int op_schedule(struct fsm *f, const struct cmd_schedule *cmd);

/* ---- fsm_view.c: reading inodes as a snapshot sees them ---- */
/* Returns the number of the view of @ino in the snapshot that has @slot. Slot 0 gives the `.snapshots` directory of @ino. */
uint64_t view_ino(uint32_t slot, uint64_t ino);
/* Returns the view of @ino in the same snapshot as @beside, or @ino itself if @beside is not a view. */
uint64_t view_beside(uint64_t beside, uint64_t ino);
/* Returns the number of the inode that @view shows, including its share. */
uint64_t view_true_ino(struct fsm *f, uint64_t view);
/* Returns the snapshot of the view @ino, or NULL if there is none or it has been deleted. */
const struct snapshot *view_snapshot(const struct fsm *f, uint64_t ino);
/*
 * These two read a row, or a range of rows, whose key starts with the number of a view. A directory slot that was first used after the
 * snapshot appears with an empty value, which dslot_decode() rejects. The caller can thus stop among any number of newer entries.
 */
int view_get(struct fsm *f, struct key k, struct kv_value *ret);
struct kv_iter *view_iter(struct fsm *f, struct key from, struct key to);
/* Adjusts a view that has just been decoded. Returns false if its snapshot is deleted, or is older than the inode. */
bool view_inode(const struct fsm *f, struct inode *in);
void view_attr(struct fsm *f, const struct inode *in, struct attr *ret);

/* ---- fsm_snapshot_dir.c: the virtual directory `.snapshots`, whose inode number is @ino ---- */
int view_list_getattr(struct fsm *f, uint64_t ino, struct attr *ret);
int view_list_lookup(struct fsm *f, uint64_t session, uint64_t ino, struct wire_str name, struct wire_arena *a, struct attr *ret_attr,
                     struct attr *ret_dir);
int view_list_readdir(struct fsm *f, struct listing *l, struct wire_arena *a, struct readdir_res *ret);

/* ---- fsm_mirror.c ---- */
bool view_hides(struct fsm *f, uint64_t dir, uint64_t ino); /* Is @dir a view that omits @ino because that is in a share? */

/* ---- server_listing.c ---- */
/* Runs the read @op again in a later step. The caller has advanced the cursor in op->msg. */
void listing_continue(struct meta_op *op);

/* ---- server_mirror.c ---- */
void snapshot_diff_request(struct meta_server *s, const struct request *q);
/* Adds the mirrors to the status document, and the late and the failed ones to its problems. */
void mirrors_status(struct meta_server *s, struct meta_status *d);

/* ---- server_snapshot.c ---- */
void snapshots_lead_begin(struct lead *l);
void snapshots_lead_end(struct lead *l);
/* Returns true if it has refused @q, a SNAPSHOT or CLONE_TREE request that is not possible or not allowed now. */
bool snapshot_refuses(struct meta_server *s, const struct request *q);
/*
 * Returns true if @op needs no further handling by the caller: it takes a snapshot, which has now begun, or it would modify one, and has
 * been refused and freed.
 */
bool snapshot_takes(struct meta_op *op);
/* Continues @op, which takes a snapshot, after one of its waits has ended. */
void snapshot_ready(struct meta_op *op);
/* Returns true if @op has to wait at the barrier. It is resumed when the barrier is lifted. */
bool snapshot_holds(struct meta_op *op);
/* Call this for every operation that is freed. It lifts the barrier if that belongs to @op, and ends its listing. */
void snapshot_freed(struct meta_op *op);
void snapshots_tick(struct meta_server *s, uint64_t now);
/* Returns the directory of which this request takes a snapshot, or 0. */
uint64_t snapshot_wanted(uint16_t type, const void *msg);
/* Returns whether all storage nodes are recent enough to retain the blocks of older generations. */
bool stores_keep_generations(struct meta_server *s);
/*
 * Prepares the first use of a feature that needs such nodes and the feature level @level. Returns 0, AGAIN if the caller should retry, or
 * OPNOTSUPP if a server is too old, which the status then names.
 */
int generations_require(struct meta_server *s, uint32_t level);
/* Returns the storage node that is too old for the snapshots or clones that were requested, or 0. */
uint32_t snapshots_blocked_by(struct meta_server *s);
/* Adds the generations that must be retained to the trims in a heartbeat reply. Returns how many of the @n items can be sent. */
uint32_t snapshots_of_gc(struct meta_server *s, struct gc_item *items, uint32_t n);
/* Does the same for the reply to INO_CHECK, and reports a deleted file as alive while a snapshot or clone needs its blocks. */
void snapshots_of_inos(struct meta_server *s, const struct ino_check_req *req, uint8_t *states, uint8_t *held, struct ino_check_res *res);

/* ---- server_snapshot_survey.c ---- */
/* Lists the snapshots of the whole cluster for an operator, with estimates of their space. */
void survey_request(struct meta_server *s, const struct request *q);
/* Logs a snapshot request that has been applied. */
void survey_log(struct meta_server *s, const struct snapshot_req *req);
/* Adds `snapshots` to the status document. */
void survey_status(struct meta_server *s, struct meta_status *d);

/* ---- fsm_snapshot_set.c ---- */
/* Lists the live snapshots in the cluster map (PROTOCOL 17.5). */
void snapshots_to_map(const struct fsm *f, struct wire_arena *a, struct cluster_map *map);
/* After a restore, deletes the snapshots that @set, from the storage nodes' map, shows as deleted. */
void snapshots_reconcile(struct fsm *f, const struct snapshot_set *set);
