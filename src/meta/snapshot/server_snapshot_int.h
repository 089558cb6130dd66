/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leader's in-memory state for snapshots (snapshot.h), which lasts for one term: the snapshot being taken, the cleanup of deleted ones,
 * the schedules, the last refusal and the estimate of snapshot space (the *survey*). It also declares the periodic tasks and status helpers
 * that the server's files call in each other. Only the server's files in this folder include this header.
 */
#pragma once

#include "meta/server/server_internal.h"
#include "meta/snapshot/snapshot_admin_int.h"

struct snapshots_lead {
    struct gate *gate;     /* the barrier of the snapshot being taken, or NULL */
    bool wanted;           /* A snapshot or a clone has been requested. */
    struct meta_op *views; /* waits until no client caches the deleted snapshot ... */
    uint32_t views_of;     /* ... that has this number */
    uint32_t views_left;   /* At most this many of its views are still to be recalled. */
    struct proposal sweep; /* the Raft entry in flight that cleans up after a deleted snapshot */
    unsigned sweeps;       /* such entries since the last tick */
    struct {
        uint64_t next;  /* when to look for a due snapshot again */
        uint64_t tried; /* the directory that was tried last */
        uint64_t room_at;   /* when a snapshot was last deleted to free space */
        unsigned in_vain;   /* how many of those before it freed too little, in a row */
        bool giving_way;    /* It has not been swept yet. */
        uint32_t room_cursor; /* for fsm_schedule_spare_on() */
        uint64_t lacks_since; /* since when a storage node has lacked space that the trash cannot free; 0: none does */
    } schedule;
    struct {
        uint64_t dir, file; /* of the last snapshot that failed because of a file; 0: none */
        uint64_t epoch;     /* the epoch of that file at the time */
    } refused;
    struct survey *survey; /* NULL until there is a snapshot */
    struct waiting_listing *listings; /* in the order in which they continue */
    struct env_timer listing_timer;   /* armed while there are any */
};

/* Starts the scheduled snapshot of @dir. @applied is called when its entry has been applied, and not at all if the attempt is given up. */
void snapshot_due(struct meta_server *s, uint64_t dir, void (*applied)(struct meta_server *s, struct meta_op *op, int status));
/* Adds a problem that names the file, if there is one, which still prevents snapshots. */
void refusal_problem(struct meta_server *s, struct meta_status *d);
/* Takes @op out of the listings that wait to continue, if it is among them. */
void listing_forget(struct meta_op *op);
void schedule_tick(struct meta_server *s, uint64_t now);
/* Adds a problem for each scheduled snapshot that is late or refused. */
void schedule_problems(struct meta_server *s, struct meta_status *d);
void survey_tick(struct meta_server *s, uint64_t now);
/* Returns the quoted path of @dir, for messages. The caller frees it. */
char *survey_path_quoted(struct meta_server *s, uint64_t dir);
/* The same path without quotes, for the status document @d, which owns it. Returns NULL if the path is not known. */
const char *survey_path(struct meta_server *s, struct meta_status *d, uint64_t dir);
