/* SPDX-License-Identifier: Apache-2.0 */
/* Says where an inode is, for logs and for `tercet top` (status/server_activity.h). Clients supply the numbers, so any may be invalid. */
#include <stdio.h>
#include <sys/stat.h>

#include "meta/fsm/fsm_int.h"
#include "meta/status/server_activity.h"

uint64_t fsm_directory_of(struct fsm *f, uint64_t ino)
{
    const struct inode *in = ino_is_view(ino) ? NULL : fsm_inode_get(f, ino);

    return in && !S_ISDIR(in->mode) && in->home ? in->home : ino;
}

bool fsm_describe(struct fsm *f, uint64_t ino, char out[DESCRIBED_PATH_SIZE])
{
    const struct snapshot *snapshot = ino_is_view(ino) ? view_snapshot(f, ino) : NULL;
    size_t n;

    if (fsm_path_of(f, fsm_directory_of(f, ino_is_view(ino) ? ino_count(ino) : ino), out, DESCRIBED_PATH_SIZE) < 0)
        return false;
    n = strlen(out);
    if (snapshot)
        (void)snprintf(out + n, DESCRIBED_PATH_SIZE - n, " (snapshot %.*s)", (int)snapshot->name_len, snapshot->name);
    else if (ino == view_ino(0, ino))
        (void)snprintf(out + n, DESCRIBED_PATH_SIZE - n, "%s" SNAPSHOTS_NAME, n > 1 ? "/" : "");
    return true;
}
