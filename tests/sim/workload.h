/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the actors do, and the models that say what they may see.
 *
 * shared files (registers.c): several clients read and write the same cells at once. Each cell of 1 KiB holds
 *   the number of the write that filled it; the history of each must be linearizable (PROTOCOL 10.1).
 * turn-taking files (turns.c): one actor at a time, on whatever client, any operation at any byte; every byte and
 *   size must be exactly as after a local sequence of these operations, with what a dead client had not synced
 *   lost block by block at most (10.5, 10.8).
 * names (names.c): one actor at a time per tree, exact results of every operation, exactly once (10.11); and names
 *   that all fight for at once.
 * locks (lockers.c): counters that whoever holds the lock increments; nobody believes to hold what another one does, and
 *   in the end nothing is locked (9.2, 9.3).
 * snapshots (workload_snapshots.c): of all that, while others work; each must go on showing what the models had when it was made (13).
 * trees (workload_trash.c): directories with files are removed and come back, whole.
 */
#pragma once

#include "sim/checks/excuses.h"

enum work { WORK_SHARED = 1, WORK_TURNS = 2, WORK_NAMES = 4, WORK_FIGHT = 8, WORK_USUAL = 15, WORK_LOCKS = 16, WORK_ALL = 31,
            WORK_SCANS = 32, WORK_WALKS = 64, WORK_OUTAGES = 128, WORK_QUOTA = 256 /* These have actors of their own. */ };

enum { SHARED_FILES = 3, TURN_FILES = 4, NAME_TREES = 3, FIGHT_NAMES = 4, CELL = 1024 };

struct workload;

struct workload *workload_new(struct cluster *c);
void workload_free(struct workload *w);
/* Make directories and files, by an actor of client 0. False: failed. */
bool workload_setup(struct workload *w);
/* The inodes of its files; the number. */
unsigned workload_files(struct workload *w, uint64_t ret_inos[SHARED_FILES + TURN_FILES]);
/* Walks need trees that are some seconds old, so this starts them and lets that time pass before the faults. */
void workload_lead_in(struct workload *w);
/* Start the actors; they end when cluster.stopping is set. */
void workload_start(struct workload *w);
bool workload_ended(struct cluster *c);
/* Fail with whoever does not end. */
void workload_say_who_waits(struct cluster *c, const char *phase);
/* After everything settled: read all back, on every client, and judge the histories. */
bool workload_verify(struct workload *w);

/* With the fault `cut`, one in @odds calls asks the nemesis to cut the client off, so that its next changes are still unsent in an outage. */
void ask_for_cut(struct actor *a, uint64_t odds);

/* An open file, valid for the client's present process. */
struct handle {
    struct tc_file *f;
    uint64_t kills;
    uint64_t opened; /* true time of the open or of the last error: a loss after it is told here, one before it is not */
};
int handle_open(struct actor *a, struct handle *h, uint64_t ino, uint32_t flags);
void handle_close(struct actor *a, struct handle *h);

/*
 * The fsync after the acknowledged change @t has returned @status. If the change must have survived all the same, these functions make it
 * durable and return 0. Otherwise they return @status, or ACTOR_KILLED if the protocol leaves the outcome open.
 */
int settle_write(struct actor *a, const struct attempt *t, int status);
int settle_names(struct actor *a, const struct attempt *t, uint64_t dir, int status); /* @dir is any directory that stays. */

/* A snapshot of the root: all that it shows was so at one moment, while it was made. */
struct view {
    char name[12];
    uint64_t root;        /* its inode there */
    uint64_t begun, made; /* true time */
    uint32_t life;        /* that reads it: nobody's */
};
/* The number that an inode has there. */
uint64_t ino_in_view(const struct view *v, uint64_t ino);

/* registers.c */
struct shared;
struct shared *shared_new(struct cluster *c, const char *name, uint64_t base, uint32_t n_cells);
void shared_free(struct shared *s);
void shared_setup(struct actor *a, struct shared *s, uint64_t dir);
void shared_turn(struct actor *a, struct shared *s);
void shared_verify(struct actor *a, struct shared *s); /* reads all of it */
void shared_judge(struct shared *s);
uint64_t shared_ino(const struct shared *s);
/* As @v has it: only to be verified. What it reads there counts in the history of @s. */
struct shared *shared_view(struct shared *s, const struct view *v);

/* turns.c */
struct turns;
struct turns *turns_new(struct cluster *c, const char *name, uint64_t base);
void turns_free(struct turns *t);
void turns_setup(struct actor *a, struct turns *t, uint64_t dir);
void turns_turn(struct actor *a, struct turns *t);
void turns_verify(struct actor *a, struct turns *t);
uint64_t turns_ino(const struct turns *t);
/* Nobody works on it until it is let go; false: somebody does now. */
bool turns_hold(struct turns *t);
void turns_let_go(struct turns *t);
/* While this is on, it records each state that the file passes through, because a snapshot is being made. */
void turns_record(struct turns *t, bool on);
/* As @v has it: only to be verified. @held: since before the snapshot was asked for. Otherwise it was recorded since then. */
struct turns *turns_view(struct turns *t, const struct view *v, bool held);

/* names.c */
struct names;
struct names *names_new(struct cluster *c, const char *name);
void names_free(struct names *n);
void names_setup(struct actor *a, struct names *n, uint64_t dir);
void names_turn(struct actor *a, struct names *n);
void names_verify(struct actor *a, struct names *n);
bool names_hold(struct names *n); /* as turns_hold() */
void names_let_go(struct names *n);
struct names *names_view(struct names *n, const struct view *v); /* it was held */

struct fight;
struct fight *fight_new(struct cluster *c);
void fight_free(struct fight *f);
void fight_setup(struct actor *a, struct fight *f, uint64_t dir);
void fight_turn(struct actor *a, struct fight *f);
void fight_verify(struct actor *a, struct fight *f);

/* lockers.c */
struct lockers;
struct lockers *lockers_new(struct cluster *c);
void lockers_free(struct lockers *l);
void lockers_setup(struct actor *a, struct lockers *l, uint64_t dir);
void lockers_turn(struct actor *a, struct lockers *l);
void lockers_verify(struct actor *a, struct lockers *l);
void lockers_judge(struct lockers *l); /* nothing is left of any lock, on no client and no member */

/* workload_trash.c */
#define TRASH_KEPT_S 1000000u /* longer than any run */
int tree_make(struct actor *a, uint64_t parent, const char *name, unsigned files); /* synced; ino: of the directory */
int tree_remove(struct actor *a, uint64_t parent, const char *name, uint64_t dir, unsigned files);
int tree_check(struct actor *a, uint64_t parent, const char *name, unsigned files); /* DAMAGED: not as it was made */

struct trees;
struct trees *trees_new(struct cluster *c);
void trees_free(struct trees *t);
void trees_setup(struct actor *a, struct trees *t, uint64_t dir);
void trees_turn(struct actor *a, struct trees *t);
void trees_verify(struct actor *a, struct trees *t);
/* Those in which nobody works stay as they are until they are let go. @v has them. */
void trees_hold(struct trees *t);
void trees_let_go(struct trees *t);
struct trees *trees_view(const struct trees *t, const struct view *v);

/* workload.c: those that say what there is at one time. NULL: none. */
struct models {
    struct shared *shared[SHARED_FILES];
    struct turns *turns[TURN_FILES];
    struct names *names[NAME_TREES];
    struct trees *trees;
};
void models_free(struct models *m);
/* Read all of it, until a failure or the client's end. */
void models_verify(struct actor *a, struct models *m);

/* workload_walks.c: starts its own actors. The caller frees the result. */
struct walks *walks_start(struct cluster *c);
void walks_verify(struct actor *a, struct walks *ws); /* the changes that an outage or a death has put at risk */

/* workload_snapshots.c */
struct shots;
struct shots *shots_new(struct cluster *c, struct models *m);
void shots_free(struct shots *s);
void shots_setup(struct shots *s, uint64_t root);
void shots_turn(struct actor *a, struct shots *s);
void shots_verify(struct actor *a, struct shots *s);

/* ---- workload_scans.c ---- */

struct scans *scans_setup(struct actor *a, uint64_t root); /* The caller frees the result. */
void scans_turn(struct actor *a, struct scans *s, bool reads);
void scans_verify(struct actor *a, struct scans *s);
