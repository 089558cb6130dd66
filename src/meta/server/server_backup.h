/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Automatic backups of the metadata to the storage nodes (PROTOCOL 17). The leader periodically streams a consistent dump of its database
 * to a few nodes, the *targets*, and ships the committed log to them in between. The cluster can thus be rebuilt from the data disks alone.
 * A backup is also taken on an operator's request, after a change of the client keys, and when the shipped log has a gap or has grown too
 * long. The status reports on the backups. Everything here runs on the leader's event loop, except where noted.
 */
#pragma once

#include "meta/server/server_internal.h"

/* ---- server_backup_send.c: the transfer of one backup ---- */

struct backup_target {
    uint64_t store;
    uint32_t node;
    int status; /* not 0: it was given up for this reason */
};

struct backup_targets {
    struct backup_target items[PG_VOTERS_MAX];
    uint32_t n;
};

/* Sends the state as it is now, on a job's fiber. The backup is durable on the @targets whose status is 0 afterwards. */
struct backup_info backup_send(struct fiber *f, struct backup_targets *targets);

/* ---- server_log_shipping.c: the log between backups ---- */

struct shipping_state {
    uint32_t able;     /* targets that are up and whose release takes the log */
    uint32_t targets;  /* of those: they have a log, or space for the backup that it needs */
    uint32_t complete; /* of those: their log continues their backup without a gap */
    uint32_t current;  /* of those: they lack at most the last few seconds */
    bool too_long;     /* A backup would be smaller than the log. */
};

bool store_refuses_backups(const struct meta_store *h); /* for lack of space */
void shipping_tick(struct meta_server *s, const struct backup_targets *targets);
struct shipping_state shipping_state(struct meta_server *s, const struct backup_targets *targets);

/* ---- server_backup_plan.c: the schedule and the choice of targets ---- */

/* Returns the number of targets that a backup should have. */
uint32_t backups_wanted(struct meta_server *s);
/* Notes changes of the key list, which call for an early backup. Followers do this too, because one of them may be the next leader. */
void backups_watch_keys(struct meta_server *s);
void backups_tick(struct meta_server *s);
void backups_request(struct meta_server *s, const struct request *q);
void backups_status(struct meta_server *s, struct meta_status *d);
