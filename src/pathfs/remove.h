/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Deletes a whole tree, and renames a file or tree over whatever has the new name. A tree is normally deleted in one metadata operation. If
 * the metadata cluster refuses that, because of hard links, versioning, locks or its feature level, the tree is first searched for
 * anything that could not be deleted, and then deleted entry by entry, as rm -rf does it. Whatever is deleted goes to the trash under its
 * own path, with the retention of the directory that it was in (PROTOCOL 14), or stays in its bucket as a version.
 *
 * Both operations may take several steps, so cancelling the fiber does not stop them once they have begun.
 */
#pragma once

#include "pathfs/calls.h"

#define PATHFS_HAS_SNAPSHOTS TC_E_NODATA /* A directory in the tree has snapshots or versions, or another client keeps filling it. */

/*
 * Deletes the file or directory @at, with everything below it. It fails with PERM if a file is locked. @ret_partly, which may be NULL,
 * says whether it has failed after deleting something, which takes an outage or a concurrent change.
 */
int pathfs_remove(struct fiber *f, struct pathfs_name at, struct pathfs_user user, bool *ret_partly);

/* Zero-initialize, and set the members up to `overwrite`. */
struct pathfs_move {
    struct pathfs_name from, to;
    struct pathfs_user user;
    uint64_t top;       /* as for pathfs_lookup() */
    struct node target; /* what the caller has found at @to, and is willing to replace */
    bool overwrite;     /* The caller would replace any other target too, so it can retry after the first one has been deleted. */

    bool replaced;    /* Something had the name. */
    bool lost;        /* After a failure: the target has been deleted, and could not be restored. */
    bool partly;      /* After a failure: a part of the target has been deleted. */
    bool unprotected; /* After a failure: the file has been moved, but has not become a version. */
    uint64_t trash_id;
    unsigned races;
};

#define PATHFS_MOVE_AGAIN 1

/*
 * Renames @from to @to. A target that a rename cannot replace is deleted first, and restored if the rename then fails. Returns
 * PATHFS_MOVE_AGAIN if another client took the name first; the caller then checks the new `target`, and may call again. A file that
 * is moved to where versioning is enabled becomes a version.
 */
int pathfs_move(struct fiber *f, struct pathfs_move *m);
