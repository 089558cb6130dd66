/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the WebDAV methods MOVE and COPY (a "transfer") have in common: reading the Destination, Overwrite and Depth headers, finding the
 * source and the destination, deciding whether the destination may be replaced, and responding.
 *
 * transfer.c also has the handler of MOVE, which is one rename even for a whole directory. A destination that a rename cannot replace is
 * deleted first (pathfs/remove.h). The handler of COPY is in copy.c.
 */
#pragma once

#include "gateway/files/handlers.h"
#include "pathfs/remove.h"

struct transfer {
    struct request *rq;
    bool copies; /* The source stays, and a symbolic link stands for its target. */

    const struct path *from_path, *to_path;
    struct node source, to_dir;
    bool keeps; /* Overwrite: F. A directory is replaced only with an explicit Overwrite: T, which sets move.overwrite. */
    /* Its `from` is the source with the request's condition on it, and has no directory if a symbolic link was followed. */
    struct pathfs_move move;
};

/* Reads the headers, finds both ends, and calls transfer_check(). The caller has set the first two members of @t. */
int transfer_find(struct transfer *t, const struct path *from);
/* Returns 0 if move.target may be replaced, and otherwise an error to which it has responded. */
int transfer_check(const struct transfer *t);
/* Responds with the outcome, unless there is a response already. */
int transfer_respond(const struct transfer *t, int status);
