/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The path at which a volume is published, and what is mounted there. The mount table is the node service's only state. Nothing here sends
 * a request to a FUSE daemon, so it works on dead mounts and during an outage.
 */
#pragma once

#include "common/base/base.h"
#include "common/host/mountinfo.h"

struct target {
    int parent;           /* an open directory */
    const char *name;     /* the last component of @path */
    char path[PATH_MAX]; /* as the mount table spells it */
};

enum target_use {
    TARGET_FREE,
    TARGET_VOLUME,       /* the volume in question, or one that cannot be told from it after a deletion or a rename */
    TARGET_OTHER_VOLUME,
    TARGET_FOREIGN,      /* a mount that the driver did not make */
};

/*
 * Opens the parent of @path, which itself need not exist. Returns 0 or a negative errno: -EINVAL unless the path is absolute and ends in a
 * name, and -ELOOP if it leads through a symbolic link.
 */
TC_MUST_CHECK int target_open(const char *path, struct target *out);
/* Examines the topmost mount at @t, which @out receives unless the target is free. */
enum target_use target_use(const struct target *t, const char *volume_id, struct mountinfo *out);
/* Whether @t shows the open directory @data, and with @same_mount also through the same FUSE daemon. */
bool target_shows(const struct target *t, int data, bool same_mount);
/* Whether the volume's open directory @data is bound anywhere. Read-only binds count only with @readers. A deleted volume's ID is "". */
bool volume_is_published(const char *volume_id, int data, bool readers);
/* Returns the ID of the volume that @m probably publishes for writing, or NULL. Confirm it with volume_is_published(). */
char *target_writable_volume(const struct mountinfo *m);

/* Creates @t if necessary, and binds the directory @source there. The MOUNT_ATTR_ flags are set before the mount appears anywhere. */
TC_MUST_CHECK int target_bind(const struct target *t, int source, uint64_t attributes);
/* Detaches the topmost mount at @t, even if it is in use. */
TC_MUST_CHECK int target_unbind(const struct target *t);
/*
 * Removes the binds of the mount @dev that the kubelet has made from this target for subPath. It cannot replace a dead one, but makes a
 * missing one again when the container restarts. Running containers keep their own copies.
 */
void target_unbind_subpaths(const struct target *t, const char *dev);
