/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What fsm_past.c, fsm_snapshot.c and fsm_view.c share: snapshots in memory, and rows of the past.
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
#define SEERS_DIRS 6u                      /* directories with snapshots, one in the other; more: any */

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
    uint8_t name_len;
    char name[NAME_LEN_MAX];
};

/* Snapshots that may see an inode: those of the directories above it. Too many cost room, too few the past. */
struct seers {
    uint32_t top;  /* the newest; 0: none */
    uint32_t from; /* older ones were made before the inode */
    bool any;      /* it is not known where the inode has its names */
    uint8_t n;
    uint64_t dirs[SEERS_DIRS];
};

struct snap_dir { /* a directory with live ones */
    uint64_t ino;
    uint32_t newest;
    UT_hash_handle hh;
};

struct past {
    uint32_t made;          /* the highest generation that a file may have, and number that a snapshot has had */
    bool used;              /* stores are relied on to keep older generations */
    uint64_t paced;         /* leader time until which generations were begun for clones, at one a minute */
    uint32_t newest;        /* live one; 0: none */
    uint32_t n;             /* in list: ascending k, those of all states */
    struct snapshot **list;
    struct snapshot *slots[SNAPSHOTS_MAX + 1];
    struct snap_dir *dirs;  /* that have live ones */
    struct kept_row *fresh; /* kept by the entry being applied: the kv does not show them yet */
    uint64_t memo_ino, memo_index;
    struct seers memo; /* of memo_ino, in the entry memo_index */
};

/* ---- fsm_past.c ---- */
struct key kept_key(const struct key *row, uint32_t k);
/* A row of `h`. False: damaged. */
bool kept_decode(struct slice value, struct seers *ret_seers, bool *ret_present, struct slice *ret_old);
/* The newest snapshot above @above and below @below that is one of @s; NULL: none. */
const struct snapshot *seers_newest(const struct past *p, const struct seers *s, uint32_t above, uint32_t below);

/* ---- fsm_snapshot.c ---- */
void past_dirs(struct fsm *f); /* the list has changed */
struct snapshot *snapshot_find(const struct past *p, uint64_t dir, struct wire_str name); /* of @dir itself; NULL: none that lives */
int snapshot_make(struct fsm *f, const struct inode *dir, struct wire_str name, bool scheduled);
void snapshot_end(struct fsm *f, struct snapshot *s);

/* ---- fsm_busy.c ---- */
uint32_t busy_below(struct fsm *f, uint64_t dir, uint64_t *ret_inos, uint32_t max); /* as fsm_busy_below() */

/* ---- fsm_schedule.c ---- */
int schedule_set(struct fsm *f, const struct snapshot_req *req, const struct inode *dir);

/* ---- fsm_view.c ---- */
const struct snapshot *view_snapshot(const struct fsm *f, uint64_t ino); /* NULL: none, or it has ended */
void view_forget(struct fsm *f, uint32_t slot); /* inodes in the cache */
bool view_shows(struct fsm *f, uint64_t dir, const struct snapshot *s); /* in its `.snapshots` */
