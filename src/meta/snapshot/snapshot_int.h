/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state machine's in-memory state for snapshots, and the functions that its files in this folder call in each other. They cover the
 * list of snapshots, schedules, mirrors, and the reading and saving of *pre-images*, the old values of rows that snapshots need, which the
 * code also calls *kept* rows. snapshot.h defines the other terms.
 *
 * Table `h` (TAB_KEPT) holds the pre-images. When a row first changes after snapshot k, its old value is stored under (key of the row, k).
 * That value is valid for k, and for all older snapshots that see the row, back to the previous pre-image. To read a row as of snapshot k,
 * take its first pre-image at or above k, or the live row if there is none. Table `j` (TAB_KEPT_BY) indexes the keys of `h` by k, so that
 * they can be found when that snapshot is deleted.
 */
#pragma once

#include "common/base/work.h"
#include "meta/fsm/fsm_int.h"

#define SNAPSHOTS_MAX FSM_SNAPSHOTS_MAX    /* at one time; each needs a slot, and slot 0 is reserved */
#define SNAPSHOTS_EVER ((1u << 24) - 1)    /* the number of generations that fit into an epoch */
#define KEPT_END 0x01000000u               /* greater than every snapshot number */
#define VIEWER_DIRS 6u                      /* With more nested directories than this, viewers.any is set. */

/*
 * The snapshots that may see an inode, which are those of the directories above it. This must err on the side of including a snapshot: too
 * many only waste space, but too few lose history.
 */
struct viewers {
    uint32_t top;  /* the newest; 0: none */
    uint32_t from; /* Snapshots with lower numbers were taken before the inode existed. */
    bool any;      /* Any snapshot may see it, for example because it has hard links. */
    uint8_t n;
    uint64_t dirs[VIEWER_DIRS];
};

struct snap_dir { /* a directory that has live snapshots */
    uint64_t ino;
    uint32_t n;
    struct snapshot **list; /* those, by ascending k */
    UT_hash_handle hh;
};

struct schedules {
    struct scheduled *list; /* in ascending order of directories */
    uint32_t n;
};

/*
 * Which inodes existed when a snapshot was taken. Their creation times tell that, unless the cluster time was set back in between (PROTOCOL
 * 9.9). Inode numbers never go back, so they tell on which side of a reset an inode was created. All fields are 0 without a reset.
 */
struct births {
    uint64_t from_ino; /* Lower numbers were issued before the last reset that preceded the snapshot. */
    uint64_t to_ino;   /* This and higher numbers were issued after the first reset that followed it. */
    uint64_t time;     /* with to_ino: when it was taken, by the clock that dated the inodes in between */
};

/* All snapshots of the filesystem, and the generation counter. */
struct past {
    uint32_t made;          /* the highest generation that a file may have, and number that a snapshot has had */
    bool used;              /* The cluster relies on the storage nodes to keep older generations. */
    uint64_t paced;         /* the rate limit for clones: each new generation advances this leader time by a minute */
    uint64_t paced_cuts;    /* the same for truncates, from LEVEL_RETENTION on */
    uint64_t reset_ino;     /* the first inode number after the last reset of the cluster time; 0: there was none */
    uint32_t newest;        /* the number of the newest live snapshot; 0: none */
    uint64_t trim_barrier;  /* see fsm_trim_barrier(); only the leader reads it, so it need not be the same on all servers */
    uint32_t n;             /* the length of `list`, which has the snapshots in all states, by ascending k */
    struct snapshot **list;
    struct snapshot *slots[SNAPSHOTS_MAX + 1];
    struct births births[SNAPSHOTS_MAX + 1]; /* by slot */
    struct snap_dir *dirs;  /* the directories that have live snapshots */
    struct kept_row *fresh; /* pre-images of the entry being applied, which the database does not show yet */
    uint64_t memo_ino, memo_index;
    struct viewers memo; /* the cached viewers of memo_ino, valid during the entry memo_index */
    struct newest_preimage { /* of directories, as the database has them, which does not change during the entry @index */
        uint64_t ino, index;
        uint32_t k; /* 0: there is none */
        struct viewers viewers;
    } newest_of[16];
    bool flushing;       /* These three serve preimage_save_flushed(). */
    uint64_t flushed_dir; /* 0 outside inode_flush() */
    struct viewers flushed;
    uint64_t known_inos[4096], recent_share; /* hints for view_true_ino(), which are not replicated */
    uint32_t sweeping;                       /* the deleted snapshot that was swept last ... */
    struct key sweep_cursor;                 /* ... and the last key that was removed from table `j` for it */
    bool viewed[SNAPSHOTS_MAX + 1];          /* by slot: the inode cache may have views of that snapshot */
    struct location *locations;              /* the cache of fsm_snapshot_dir.c */
    struct known_parent *known_parents;      /* the cache of fsm_diff.c */
};

/* ---- fsm_preimage.c ---- */
/* Removes the next pre-images of the deleted snapshot @k, or passes them on to an older snapshot. Returns how many there were. */
uint32_t preimages_sweep(struct fsm *f, uint32_t k);
/* Returns the key in table `h` of the pre-image of @row for snapshot @k. */
struct key preimage_key(const struct key *row, uint32_t k);
/* Returns the number of the snapshot under which the key @kept of table `h` is stored. */
uint32_t preimage_number(struct slice kept);
/* Returns whether snapshot @k, or a newer one, has a pre-image of @row. */
bool preimage_since(struct fsm *f, const struct key *row, uint32_t k);
/* Returns the first possible key of snapshot @k in table `j`. */
struct key preimage_index_start(uint32_t k);
/* Stores @old, or NULL for a row that is absent, as the pre-image of @row for snapshot @k. */
void preimage_put(struct fsm *f, const struct key *row, uint32_t k, const struct viewers *s, const struct kv_value *old);
/* Stores @old as the pre-image of @row, which belongs to @in, if a snapshot still needs one. */
void preimage_save_value(struct fsm *f, const struct inode *in, const struct key *row, const struct kv_value *old);
/* Decodes a row of table `h`. Returns false if it is corrupt. */
bool preimage_decode(struct slice value, struct viewers *ret_viewers, bool *ret_present, struct slice *ret_old);
/* Returns the newest live snapshot of @s whose number is between @above and @below, exclusively, or NULL. */
const struct snapshot *viewers_newest(const struct past *p, const struct viewers *s, uint32_t above, uint32_t below);

/* ---- fsm_snapshot.c ---- */
/* Returns the live snapshots of @dir itself, or NULL if it has none. */
const struct snap_dir *snapshots_of_dir(const struct past *p, uint64_t dir);
/* Returns the live snapshot of @dir itself that has @name, or NULL. */
struct snapshot *snapshot_find(const struct past *p, uint64_t dir, struct wire_str name);
void snapshot_save(struct fsm *f, const struct snapshot *s);
/* Returns whether @in may have existed when @s was taken. If so, that also holds for all newer snapshots. */
bool snapshot_follows(const struct past *p, const struct snapshot *s, const struct inode *in);
bool snapshot_follows_birth(const struct past *p, const struct snapshot *s, uint64_t ino, uint64_t btime);
/* Returns whether a user other than root is recorded as the owner of @s. */
static inline bool snapshot_by_user(const struct snapshot *s)
{
    return s->owner > 1;
}
/* Returns the uid of the owner of @s, or that of its directory if none is recorded. */
uint32_t snapshot_owner(struct fsm *f, const struct snapshot *s);
/* Returns the position in the list of the first snapshot whose number is at least @k. */
uint32_t snapshot_from(const struct past *p, uint32_t k);

/* ---- fsm_lineage.c ---- */
/* Records the permissions of the ancestors of @dir, of which @s is being taken. */
void lineage_record(struct fsm *f, const struct snapshot *s, const struct inode *dir);

/* ---- fsm_dir_settings.c ---- */
/* Returns the settings that @dir has of its own, without those that it inherits. */
struct dir_settings dir_settings_now(struct fsm *f, uint64_t dir);
/* Marks @s, which is being taken, as a snapshot that preserves directory settings. */
void dir_settings_mark(struct fsm *f, const struct snapshot *s);
/* Answers a request for the settings of @dir, which may be a view. */
int dir_settings_list(struct fsm *f, uint64_t dir, struct wire_arena *a, struct snapshot_list_res *ret);

/* ---- fsm_diff.c ---- */
void known_parents_forget(struct past *p);

/* ---- fsm_mirror.c ---- */
/* Returns whether @s, which may be NULL, includes the shares below its directory. Only the snapshots of mirrors do. */
bool snapshot_shows_shares(const struct fsm *f, const struct snapshot *s);
/* Returns whether @removal is an ordinary user's request to delete a mirror's snapshot. */
bool mirror_holds(const struct fsm *f, const struct snapshot_req *removal);
/* Returns the faults that the new snapshot @s inherits from the previous one of its mirror. */
uint8_t mirror_faults(const struct fsm *f, const struct snapshot *s);
int mirror_report_apply(struct fsm *f, uint64_t dir, const struct mirror_report *report);

/* ---- fsm_snapshot_blockers.c ---- */
/* Works like fsm_busy_below(), but does not clear a database error. */
uint32_t busy_below(struct fsm *f, uint64_t dir, uint64_t *ret_inos, uint32_t max);

/* ---- fsm_schedule.c ---- */
int schedule_set(struct fsm *f, const struct snapshot_req *req, const struct inode *dir);
const struct schedule *schedule_of(const struct fsm *f, uint64_t dir);
/* Returns the next directory after @after that has a schedule, or UINT64_MAX. */
uint64_t schedule_next(const struct fsm *f, uint64_t after);
/* Returns the most snapshots that @s retains, not counting the kinds of which it retains all. */
uint64_t schedule_keeps(const struct schedule *s);
/* Returns the sum of schedule_keeps() over root's schedules. */
uint64_t schedules_of_root_keep(struct fsm *f);
/* Returns the number of snapshots that would be deleted if the schedule of @dir took one at @now. */
uint32_t schedule_replaces(const struct fsm *f, uint64_t dir, uint64_t now);

/* ---- fsm_view.c ---- */
/* Drops the views of the snapshot in @slot from the inode cache. */
void view_forget(struct fsm *f, uint32_t slot);
/* Works like view_get(). The result also holds for the newer snapshots up to the number *@out_until. */
int view_get_until(struct fsm *f, struct key k, struct kv_value *ret, uint32_t *out_until);

/* ---- fsm_snapshot_dir.c ---- */
/* Empties the cache. Call it whenever the set of snapshots changes. */
void locations_forget(struct past *p);
/* Prepares to list the snapshots that appear in the `.snapshots` of @dir. The result is valid until the next log entry. */
struct visible *visible_new(struct fsm *f, uint64_t dir);
void visible_free(struct visible *v);
/*
 * Returns the next of them above the number *@cursor, which it advances, or NULL if the list or the budget has ended. With @out_shadowed,
 * it also returns those that a nearer snapshot of the same name hides.
 */
const struct snapshot *visible_next(struct visible *v, const struct work_budget *budget, uint32_t *cursor, bool *out_shadowed);
bool visible_ended(const struct visible *v, uint32_t cursor);
