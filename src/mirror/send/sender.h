/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The sending side of `tercet mirror`. A sender manages the mirror's snapshots of the source directory, starts the receiver locally or
 * through ssh, and then brings the copy up to date (send.c) or verifies and optionally repairs it (verify.c). It keeps the connection alive
 * with pings, and deletes the snapshots that the copy no longer needs. overlap.c checks that a local destination and the source do not
 * contain each other. Errors are reported as support.h describes.
 */
#pragma once

#include <limits.h>
#include <pthread.h>

#include "mirror/channel.h"
#include "mirror/mirrors.h"
#include "mirror/send/settings.h"

struct source_snapshot {
    struct frame_snapshot id;
    bool added; /* It marks a mirror without a copy. */
    bool recovered; /* The cluster has been recovered since it was taken, so it may have lost data (PROTOCOL 18.9). */
    char name[NAME_MAX + 1];
};

struct source {
    const struct mirror *mirror;
    int dir;
    char snapdir[NAME_MAX + 1]; /* the name under which the mount shows snapshots */
    struct source_snapshot *snapshots; /* of this mirror, oldest first */
    size_t n;
    uint32_t faults; /* that the cluster has recorded: enum mirror_fault */
};

/* Call source_close() in any case. */
TC_MUST_CHECK int source_open(struct source *s, const struct mirror *m);
void source_close(struct source *s);
/* Returns whether the snapshot exists and can be trusted, which one from before a recovery cannot. */
bool source_has(const struct source *s, struct frame_snapshot id);
bool source_was_recovered(const struct source *s); /* since any of its snapshots was taken */
/* Asks the cluster again, and fails if it has been recovered since the snapshot @id was taken. */
TC_MUST_CHECK int source_confirm(struct source *s, struct frame_snapshot id);
/* Takes a snapshot of the source, with @stamp in its name. @stamp is NULL for the current time. */
TC_MUST_CHECK int source_take(struct source *s, const char *stamp, struct frame_snapshot *ret);
/* Deletes all of the mirror's snapshots but these two, either of which may be none. */
TC_MUST_CHECK int source_keep_only(struct source *s, struct frame_snapshot one, struct frame_snapshot other);
/* Returns a descriptor of the directory in that snapshot, or -1. */
int source_enter(const struct source *s, struct frame_snapshot id);

struct sender {
    struct source source;
    struct channel channel;
    pid_t child; /* the receiver, or the ssh process that leads to it */
    struct frame_welcome far; /* the destination's state, kept up to date */
    char *stuck;              /* why the destination cannot complete its last run, or NULL */
    char *loss;               /* how the copy was found to be incomplete, or NULL */
    struct plan skipped;      /* the files that the copy lacks (skipped.h) */
    pthread_t pinger;
    pthread_mutex_t mutex;
    pthread_cond_t closing;
    bool pinging;

    uint64_t changes, data_bytes; /* that were sent */
    /* For the summary: the trees were walked instead of using the index, an interrupted run was resumed, and the copy was repaired. */
    bool walked, resumed, repaired;
    struct protected_paths protected; /* relative to the source */
    char displaced[64]; /* the directory in DEST with the files that a repair has taken out of the tree, or empty */
};

/* @without counts only if @action is not HELLO_USE. Call sender_close() in any case. */
TC_MUST_CHECK int sender_open(struct sender *s, const struct mirror *m, enum hello_action action, uint32_t without);
void sender_close(struct sender *s);
/* Starts another receiver, because the first one exits after an error. */
TC_MUST_CHECK int sender_reconnect(struct sender *s);
/* Receives the list that follows WELCOME and DONE. */
TC_MUST_CHECK int sender_receive_skipped(struct sender *s);
/* Deletes the snapshots that are no longer needed, so that the oldest one tells the lag (PROTOCOL 18.4). */
TC_MUST_CHECK int sender_tidy(struct sender *s);

/* The path of a local destination, or NULL if it is HOST:PATH. */
const char *destination_local(const char *destination);

/* ---- overlap.c ---- */

struct directory_id {
    char cluster[40];
    uint64_t ino;
};
/* Returns false unless @path is a directory on a Tercet mount. */
bool directory_identify(const char *path, struct directory_id *ret);
/* Fails if the source and the local destination, which are canonical paths, contain each other. */
TC_MUST_CHECK int overlap_check(const struct mirror *m);

/* ---- send.c ---- */

/*
 * Brings the destination up to date, and fails if the copy then lacks any file. With @restart, an interrupted run is abandoned instead of
 * resumed.
 */
TC_MUST_CHECK int mirror_run(struct sender *s, bool restart);
/* Sends a plan that has no patches, and its data from the snapshot @target, which is open as @top. What it removes is preserved. */
TC_MUST_CHECK int send_repair(struct sender *s, struct plan *plan, struct frame_snapshot target, int top);
/* Explains why the destination's tree cannot be the base of a run, and returns -1. Returns 0 if it can. */
TC_MUST_CHECK int require_base(const struct sender *s);

/* ---- verify.c ---- */

struct verification {
    bool quick, repair; /* `quick` omits the content of regular files, and `repair` corrects the differences. */
    void (*report)(void *arg, const char *path, const char *difference); /* may be NULL */
    void *arg;
    uint64_t entries, differences;
    uint64_t unreadable; /* the differences that are files which cannot be read at the source */
    bool has_base;       /* The source has the snapshot that the copy was made from. */
    uint64_t as_of;      /* the time of the snapshot that was compared */
};
/* Returns 0 if the comparison, and any repair, was carried out. The copy may still lack files after that. */
TC_MUST_CHECK int mirror_compare(struct sender *s, struct verification *v);
/* Records the differences that @v has found as a failure, with advice that depends on which side is in doubt. */
void mirror_fail_differences(const struct sender *s, const struct verification *v);
/* Calls mirror_compare(), and also fails if a repair has left any difference. */
TC_MUST_CHECK int mirror_verify(struct sender *s, struct verification *v);
