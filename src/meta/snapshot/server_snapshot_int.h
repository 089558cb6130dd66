/* SPDX-License-Identifier: Apache-2.0 */
/* What the leader keeps in memory about snapshots. */
#pragma once

#include "meta/server/server_internal.h"
#include "meta/snapshot/snapshot_admin_int.h"

struct snapshots_lead {
    struct gate *gate;     /* a snapshot is being made */
    bool wanted;           /* somebody asked for one, or for clones */
    struct meta_op *views; /* waits until nobody reads a removed one ... */
    uint32_t views_of;     /* ... with this number */
    struct proposal sweep;
    struct {
        uint64_t next;  /* look */
        uint64_t tried; /* the directory that had its turn last */
        uint64_t room_next;
        uint64_t lacks_since; /* a store lacks room, and the trash was empty then; 0: no */
    } schedule;
    struct {
        uint64_t dir, file; /* of the last snapshot that failed because of a file; 0: none */
        uint64_t epoch;     /* of that file then */
    } refused;
    struct survey *survey; /* NULL until there is a snapshot */
};

/* One of @dir is due: @applied follows, unless it has to wait for too long. */
void snapshot_due(struct meta_server *s, uint64_t dir, void (*applied)(struct meta_server *s, struct meta_op *op, int status));
void refusal_problem(struct meta_server *s, struct json_t *problems); /* adds the file that is in the way of snapshots */
void schedule_tick(struct meta_server *s, uint64_t now);
void schedule_problems(struct meta_server *s, struct json_t *problems); /* adds those that are late */
void survey_tick(struct meta_server *s, uint64_t now);
char *survey_path_quoted(struct meta_server *s, uint64_t dir); /* for messages; the caller frees it */
