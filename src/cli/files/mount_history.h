/* SPDX-License-Identifier: Apache-2.0 */
/* Collects the versions of a file (namespace/history.h) through a mount, with the permissions of the calling user. */
#pragma once

#include <limits.h>

#include "cli/files/restore_limits.h"
#include "cli/tercet.h"
#include "control/mount_request.h"
#include "namespace/history.h"

/* Set the first two members and zero the rest. */
struct mount_history {
    const struct cli *cli;
    const char *wanted; /* optional: a name that may be a snapshot's */

    struct history history;
    bool is_snapshot;           /* A snapshot has the wanted name, whether or not it contains the file. */
    char dir[PATH_MAX];         /* the deepest directory on the path that exists */
    char rest[PATH_MAX];        /* the rest of the path, relative to dir */
    int fd;                     /* of dir */
    char snapdir[NAME_MAX + 1]; /* the name of the snapshot directory; empty if the mount hides it */
    const char **dirs, **paths; /* dir and its ancestors on the mount, and the path of the file below each */
    struct wire_arena strings;
    struct restore_limits limits; /* for the caller: those of the file that a restore replaces */
};

/* Returns 0, or an exit status after printing the reason. Call mount_history_fini() in any case. */
TC_MUST_CHECK int mount_history_read(struct mount_history *m, const char *path);
void mount_history_fini(struct mount_history *m);
/* Returns whether the directories of a version kept out users whom its path admits now. The file's directory must exist. */
bool mount_history_was_hidden(struct mount_history *m, const struct version_place *place);
/* Returns the path of a version in its snapshot, which lasts as long as @m, or NULL if it is in none. */
const char *mount_history_path(struct mount_history *m, const struct version_place *place);
