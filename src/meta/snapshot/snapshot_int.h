/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What fsm_preimage.c, fsm_snapshot.c and fsm_view.c share: snapshots in memory, and rows of the past.
 *
 * Table `h` keeps the value that a row had when it was first changed after snapshot k, under (key of the row, k). It counts for k,
 * and for all older snapshots that see the row, down to the kept value before it. So a row as of k is the first one kept at or above
 * k, and the row of now if there is none. Table `j` has the keys of `h` by k, for the end of that snapshot.
 */
#pragma once

#include "meta/fsm/fsm_int.h"

#define SNAPSHOTS_MAX FSM_SNAPSHOTS_MAX    /* at a time: slots of view numbers, without 0 */
#define SNAPSHOTS_EVER ((1u << 24) - 1)    /* generations of epochs */
#define KEPT_END 0x01000000u               /* behind every k */
#define VIEWER_DIRS 6u                      /* directories with snapshots, one in the other; more: any */

/* Snapshots that may see an inode: those of the directories above it. Too many cost room, too few the past. */
struct viewers {
    uint32_t top;  /* the newest; 0: none */
    uint32_t from; /* older ones were made before the inode */
    bool any;      /* it is not known where the inode has its names */
    uint8_t n;
    uint64_t dirs[VIEWER_DIRS];
};

struct snap_dir { /* a directory with live ones */
    uint64_t ino;
    uint32_t newest;
    UT_hash_handle hh;
};

struct schedules {
    struct scheduled *list; /* in ascending order of directories */
    uint32_t n;
};

struct past {
    uint32_t made;          /* the highest generation that a file may have, and number that a snapshot has had */
    bool used;              /* stores are relied on to keep older generations */
    uint64_t paced;         /* leader time until which generations were begun for clones, at one a minute */
    uint64_t paced_cuts;    /* the same for truncates, from LEVEL_RETENTION on */
    uint32_t newest;        /* live one; 0: none */
    uint64_t trim_barrier;  /* see fsm_trim_barrier(); only the leader reads it, so it need not be the same on all servers */
    uint32_t n;             /* in list: ascending k, those of all states */
    struct snapshot **list;
    struct snapshot *slots[SNAPSHOTS_MAX + 1];
    struct snap_dir *dirs;  /* that have live ones */
    struct kept_row *fresh; /* kept by the entry being applied: the kv does not show them yet */
    uint64_t memo_ino, memo_index;
    struct viewers memo; /* of memo_ino, in the entry memo_index */
    uint64_t known_inos[4096], recent_share; /* hints for view_true_ino(), which are not replicated */
};

/* ---- fsm_preimage.c ---- */
uint32_t preimages_sweep(struct fsm *f, uint32_t k, uint32_t max); /* how many rows that were kept for it */
struct key preimage_key(const struct key *row, uint32_t k);
bool preimage_since(struct fsm *f, const struct key *row, uint32_t k); /* Does snapshot @k, or a newer one, keep a pre-image of @row? */
struct key preimage_index_start(uint32_t k);                           /* the start of the rows of snapshot @k in table `j` */
/* Keeps @old, or NULL for a row that is absent, as the value of @row in snapshot @k. */
void preimage_put(struct fsm *f, const struct key *row, uint32_t k, const struct viewers *s, const struct kv_value *old);
/* Keeps @old as the value of @row, which belongs to @in, if a snapshot still needs it. */
void preimage_save_value(struct fsm *f, const struct inode *in, const struct key *row, const struct kv_value *old);
/* A row of `h`. False: damaged. */
bool preimage_decode(struct slice value, struct viewers *ret_viewers, bool *ret_present, struct slice *ret_old);
/* The newest snapshot above @above and below @below that is one of @s; NULL: none. */
const struct snapshot *viewers_newest(const struct past *p, const struct viewers *s, uint32_t above, uint32_t below);

/* ---- fsm_snapshot.c ---- */
struct snapshot *snapshot_find(const struct past *p, uint64_t dir, struct wire_str name); /* of @dir itself; NULL: none that lives */
void snapshot_save(struct fsm *f, const struct snapshot *s);
static inline bool snapshot_by_user(const struct snapshot *s)
{
    return s->owner > 1;
}
uint32_t snapshot_owner(struct fsm *f, const struct snapshot *s);
uint32_t snapshot_from(const struct past *p, uint32_t k); /* the position in the list of the first one whose number is at least @k */

/* ---- fsm_lineage.c ---- */
void lineage_record(struct fsm *f, const struct snapshot *s, const struct inode *dir); /* @s is being taken of @dir */

/* ---- fsm_dir_settings.c ---- */
struct dir_settings dir_settings_now(struct fsm *f, uint64_t dir); /* only those that @dir has of its own */
void dir_settings_mark(struct fsm *f, const struct snapshot *s);   /* @s is being taken */
int dir_settings_list(struct fsm *f, uint64_t dir, struct wire_arena *a, struct snapshot_list_res *ret); /* @dir may be a view */

/* ---- fsm_mirror.c ---- */
bool snapshot_shows_shares(const struct fsm *f, const struct snapshot *s); /* @s may be NULL */
uint64_t view_true_ino(struct fsm *f, uint64_t view); /* the number of the inode that @view shows, including its share */
bool mirror_holds(const struct fsm *f, const struct snapshot_req *removal); /* Is it a user's request to delete a mirror's snapshot? */
uint8_t mirror_faults(const struct fsm *f, const struct snapshot *s);       /* those that the new snapshot @s inherits */
int mirror_report_apply(struct fsm *f, uint64_t dir, const struct mirror_report *report);

/* ---- fsm_snapshot_blockers.c ---- */
uint32_t busy_below(struct fsm *f, uint64_t dir, uint64_t *ret_inos, uint32_t max); /* as fsm_busy_below() */

/* ---- fsm_schedule.c ---- */
int schedule_set(struct fsm *f, const struct snapshot_req *req, const struct inode *dir);
const struct schedule *schedule_of(const struct fsm *f, uint64_t dir);
uint64_t schedule_next(const struct fsm *f, uint64_t after); /* the next directory that has one, or UINT64_MAX */
uint64_t schedule_keeps(const struct schedule *s); /* snapshots at most, not counting the kinds of which it keeps all */
uint64_t schedules_of_root_keep(struct fsm *f);
uint32_t schedule_replaces(const struct fsm *f, uint64_t dir, uint64_t now); /* snapshots that would end if one were taken at @now */

/* ---- fsm_view.c ---- */
void view_forget(struct fsm *f, uint32_t slot); /* inodes in the cache */
bool view_shows(struct fsm *f, uint64_t dir, const struct snapshot *s); /* in its `.snapshots` */
