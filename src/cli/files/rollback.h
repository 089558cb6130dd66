/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Rolls a live directory tree back to its state in a snapshot, for `tercet snapshot restore`. It works through the mount, with no more than
 * the caller's own permissions and key, and reports whatever it could not restore as a list of problems.
 *
 * Entries that the snapshot lacks are deleted, files that differ are replaced, and renamed files and directories are moved back.
 * Subdirectories also get back their attributes, quotas, snapshot schedules and trash retention. The rollback is not atomic, but it plans
 * first, and changes nothing if the result would exceed a quota. A dry run only reports the changes.
 *
 * S3 access that was revoked and lifecycle rules that were deleted do not come back (restore_limits.h). Files that return to a
 * versioned bucket become versions, a deleted write-once directory is write-once again, and locks that do not return with their
 * files are named.
 */
#pragma once

#include <uthash.h>

#include "cli/tercet.h"

struct rollback {
    struct context *context; /* It is connected only if a quota has to be set. */
    const char *path;  /* of the live directory, for messages */
    int saved, live;   /* descriptors of the directory in the snapshot and of the live one */
    uint64_t saved_at; /* when the snapshot was taken; 0 if that is unknown */
    bool opened_above; /* as in struct snapshot_list_res */
    bool dry_run;
    /* A dry run calls this for each change that it would make. */
    void (*planned)(struct rollback *r, const char *action, const char *path);

    uint64_t restored, deleted, moved, unchanged;
    bool refused;             /* The result would exceed a quota, so nothing was changed. */
    bool top_settings_differ; /* The directory itself keeps a quota, schedule or retention other than it had. */
    bool stays_coded;         /* Files have returned from another class to the default one, which their data cannot do. */
    bool settings_unrecorded; /* Directories were created again, but the snapshot is too old to know their settings for certain. */
    struct rollback_note {
        char *path;
        const char *text;
        UT_hash_handle hh;
    } *s3_notes; /* the paths whose S3 access needs attention; the caller frees them */
    bool s3_notes_truncated;
    struct rollback_note *protection_notes; /* likewise for versioning and locks; a path may have several */
    bool protection_notes_truncated;
    json_t *changes; /* for the use of planned() */
    struct rollback_problem {
        char *path, *reason;
    } *problems; /* everything that still differs from the snapshot */
    size_t n_problems;
};

/* Carries out the rollback. The caller sets the members up to @planned, and finds the outcome in the others. */
void rollback_run(struct rollback *r);
/* Adds a problem, and takes both strings. */
void rollback_problem(struct rollback *r, char *path, char *reason);
void rollback_problems_clear(struct rollback *r);
void rollback_notes_free(struct rollback *r);
