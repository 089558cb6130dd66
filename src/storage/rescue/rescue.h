/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Gives the cluster what it has lost, from the data directory of a node that was abandoned, replaced or removed (PROTOCOL 6.15 and 23.17).
 *
 * The directory is opened without a port, a registration or any background work. It therefore answers no request and deletes nothing, and
 * the cluster's current map is kept only in memory. A rescue may be interrupted and repeated at any time.
 */
#pragma once

#include "storage/server/server.h"

/* What the directory still has for the cluster. Each figure counts fragments and blocks, unless it says otherwise. */
struct rescue_remainder {
    uint64_t unchecked;   /* fragments and chunks: A node did not answer, or a group kept changing. */
    uint64_t unplaced;    /* The cluster has no node or no space for them. */
    uint64_t obsolete;    /* fragments: Their layout has been removed, or is closed and has no trace of the stripe. */
    uint64_t unreadable;  /* They are corrupt here too. */
    uint64_t unconfirmed; /* blocks: They are newer than the cluster's, but no replica confirms that they were the latest. */
    uint64_t saved;       /* those of the unconfirmed blocks that are in rescue_options.save_dir */
};

struct rescue_report {
    /* UNREACHABLE: no leader has answered. EXIST: the map still has this node. Any other error is from this disk or from saving. */
    int status;
    uint64_t fragments, blocks; /* that the cluster has taken */
    struct rescue_remainder left;
    bool index_gaps; /* The directory has lost a part of its index, so it may have data that was not examined. */
};

struct rescue_options {
    /* An existing directory within save_vfs, or NULL. It gets a sparse file for each inode with unconfirmed blocks. It is borrowed. */
    const char *save_dir;
    struct vfs *save_vfs;
    void (*done)(void *arg, const struct rescue_report *report); /* on the loop, once, and never from inside rescue_open() */
    void *arg;
};

/*
 * Opens cfg->dir with the fast device that it has recorded, and starts the rescue. The result is closed with storage_server_close(). The
 * errors are those of storage_server_open(), and NOENT if the directory has never belonged to a cluster.
 */
TC_MUST_CHECK int rescue_open(struct env *env, const struct storage_config *cfg, const struct rescue_options *options,
                              struct storage_server **ret_server);

/* Whether the directory has nothing left that the cluster lacks. */
bool rescue_is_complete(const struct rescue_report *report);
