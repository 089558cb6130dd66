/* SPDX-License-Identifier: Apache-2.0 */
/* Snapshots (PROTOCOL 13): what the core and the other features call. */
#pragma once

#include "meta/feature.h"
#include "namespace/rules.h"

enum snapshot_state {
    SNAPSHOT_LIVE,
    SNAPSHOT_ENDED, /* removed: nobody gets anything of it any more, but mounts may still read */
    SNAPSHOT_SWEPT, /* what it kept goes (op_snapshot_sweep) */
};

struct snapshot {
    uint32_t k;
    uint32_t slot; /* of its views' inode numbers: 1 to SNAPSHOTS_MAX */
    uint8_t state; /* enum snapshot_state */
    uint64_t dir;
    uint64_t made;  /* leader time, ns */
    bool scheduled; /* else made by hand, and removed so */
    uint64_t owner; /* 1 + the user who took it or set its schedule; 0: unknown, and the owner of the directory stands in */
    uint8_t faults; /* enum mirror_fault; all live snapshots of a mirror have the same */
    uint8_t name_len;
    char name[NAME_LEN_MAX];
};

/* ---- fsm_preimage.c: before anything that a snapshot sees is changed ---- */
void preimage_save_row(struct fsm *f, const struct key *row); /* it will be put or removed */
bool preimage_save_inode(struct fsm *f, struct inode *in);    /* its row will; true: some snapshot may see it */
void preimage_before_move(struct fsm *f, struct inode *in);   /* it loses a name, or moves to another directory */
void preimage_save_settings(struct fsm *f, uint64_t dir);     /* its quota, schedule or trash retention will change */
void preimages_applied(struct fsm *f);
void trim_old_blocks(struct fsm *f, const struct inode *live, uint64_t bound); /* of old blocks below @bound that nothing holds any more */
uint64_t snapshot_min_epoch(struct fsm *f, const struct inode *in); /* no X granted on it from now on has a lower one (PROTOCOL 13) */

/* ---- fsm_snapshot*.c, fsm_lineage.c ---- */
void snapshots_open(struct fsm *f);
void snapshots_close(struct fsm *f);
int snapshots_load(struct fsm *f);
void snapshots_unload(struct fsm *f);
void generations_restore(struct fsm *f, const struct key *row, struct slice value); /* a row of a dump: what is taken of its snapshots */
void generations_recover(struct fsm *f); /* the same leap, of a state that stays */
void generation_skip(struct fsm *f);    /* one more generation counts as begun */
void bump_generations(struct fsm *f, uint64_t age, uint32_t more); /* the state is so old, in ns; @more leaps than the first */
uint64_t generation_epoch_floor(const struct fsm *f);
/* A file is to continue in generation @gen. Truncates have a budget of their own (PROTOCOL 16.5). */
bool generation_allowed(const struct fsm *f, uint32_t gen, bool truncate);
void generation_begin(struct fsm *f, uint32_t gen, bool truncate);
int snapshot_make(struct fsm *f, const struct inode *dir, struct wire_str name, bool scheduled, uint64_t owner);
struct snapshot *snapshot_live(const struct fsm *f, uint32_t k); /* NULL: there is none with that number, or it has ended */
void snapshot_end(struct fsm *f, struct snapshot *s);
bool snapshots_within(struct fsm *f, const struct inode *top); /* Has @top or a directory below it a live snapshot? */
int op_clones(struct fsm *f, const struct empty_msg *cmd);
int op_snapshot(struct fsm *f, const struct snapshot_req *req);
int op_snapshot_sweep(struct fsm *f, const struct cmd_snapshot_sweep *cmd);
void space_committed(const struct fsm *f, struct inode *in, const struct commit_item *it); /* before @in takes its values */
/* The encoded ancestors of the root of the snapshot that @view is in. Errors: NODATA if none were recorded, NOENT. */
int lineage_recorded(struct fsm *f, uint64_t view, struct wire_arena *a, struct wire_bin *ret);
int policy_change(struct fsm *f, const struct snapshot_policy *change);

/* ---- fsm_snapshot_blockers.c ---- */
void busy_written(struct fsm *f, const struct inode *in); /* its row is: each time */
void busy_unload(struct fsm *f);
/* All that are held in X or unclean, by their rows; some twice. Dead X is among the unclean if it is not its session's any more. */
void busy_each(struct fsm *f, void (*fn)(struct fsm *f, const struct inode *in));

/* ---- fsm_schedule.c ---- */
int schedule_load(struct fsm *f);
void schedule_drop(struct fsm *f, uint64_t dir);
void schedule_copy(struct fsm *f, uint64_t from, uint64_t to); /* the directory is another inode from now on */
int op_schedule(struct fsm *f, const struct cmd_schedule *cmd);

/* ---- fsm_view.c: inodes by their numbers in a snapshot ---- */
uint64_t view_ino(uint32_t slot, uint64_t ino);
uint64_t view_beside(uint64_t beside, uint64_t ino); /* in the same snapshot as @beside, or as it is */
const struct snapshot *view_snapshot(const struct fsm *f, uint64_t ino); /* NULL: none, or it has ended */
int view_get(struct fsm *f, struct key k, struct kv_value *ret);
struct kv_iter *view_iter(struct fsm *f, struct key from, struct key to);
bool view_inode(const struct fsm *f, struct inode *in); /* just decoded. False: the snapshot is older */
void view_attr(struct fsm *f, const struct inode *in, struct attr *ret);
int view_list_getattr(struct fsm *f, uint64_t ino, struct attr *ret);
int view_list_lookup(struct fsm *f, uint64_t session, uint64_t ino, struct wire_str name, struct wire_arena *a, struct attr *ret_attr,
                     struct attr *ret_dir);
int view_list_readdir(struct fsm *f, uint64_t session, uint64_t ino, uint64_t cookie, uint32_t max, bool plus, struct wire_arena *a,
                      struct readdir_res *ret);

/* ---- fsm_mirror.c ---- */
bool view_hides(struct fsm *f, uint64_t dir, uint64_t ino); /* Is @dir a view that omits @ino because that is in a share? */

/* ---- server_mirror.c ---- */
void snapshot_diff_request(struct meta_server *s, const struct request *q);
struct json_t *mirrors_json(struct meta_server *s, struct json_t *problems); /* adds the late and the failed ones to @problems */

/* ---- server_snapshot.c ---- */
void snapshots_lead_begin(struct lead *l);
void snapshots_lead_end(struct lead *l);
bool snapshot_refuses(struct meta_server *s, const struct request *q); /* a SNAPSHOT that cannot be: answered */
bool snapshot_takes(struct meta_op *op); /* it makes a snapshot, or would change one (answered): not the way of others */
void snapshot_ready(struct meta_op *op); /* what it waited for is over */
bool snapshot_holds(struct meta_op *op); /* until a snapshot is made: it is asked again then */
void snapshot_freed(struct meta_op *op); /* of any kind */
void snapshots_tick(struct meta_server *s, uint64_t now);
uint64_t snapshot_wanted(uint16_t type, const void *msg); /* the directory of which this request makes one; 0: none */
bool stores_keep_generations(struct meta_server *s);
/* Somebody wants what needs that, and @level. 0; AGAIN: soon; OPNOTSUPP: status names the member or the store that is too old. */
int generations_require(struct meta_server *s, uint32_t level);
uint32_t snapshots_blocked_by(struct meta_server *s); /* the storage node that is too old for what somebody asked for; 0: none */
/* What the items of an answer to a beat have to say of snapshots; how many of them may go. */
uint32_t snapshots_of_gc(struct meta_server *s, struct gc_item *items, uint32_t n);
void snapshots_of_inos(struct meta_server *s, const struct ino_check_req *req, uint8_t *states, uint8_t *held, struct ino_check_res *res);

/* ---- server_schedule.c, server_snapshot_survey.c ---- */
void snapshot_list(struct meta_server *s, const struct request *q);
void survey_request(struct meta_server *s, const struct request *q);
void survey_log(struct meta_server *s, const struct snapshot_req *req); /* It has been applied. */
struct json_t *survey_json(struct meta_server *s); /* "snapshots" in the status document */

/* ---- fsm_snapshot_set.c ---- */
void snapshots_to_map(const struct fsm *f, struct wire_arena *a, struct cluster_map *map);
void snapshots_reconcile(struct fsm *f, const struct snapshot_set *set); /* deletes those that @set shows as deleted */
