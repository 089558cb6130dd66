/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds a volume's directory on the node from its ID alone. These functions may wait for the servers, so they belong in a job, whose exit
 * closes the descriptors. They return 0, or -1 after failing the call.
 */
#pragma once

#include "csi/server/call.h"

struct volume {
    const char *id;
    const char *base; /* the local directory below which it was found */
    int data;         /* the directory that pods see, open for reading */
    int guard;        /* a directory above it that no pod can reach, and therefore none can lock */
};

/* Follows neither symbolic links nor mounts. It does not ask whether a static volume may be published (static.h). */
TC_MUST_CHECK int volume_open(struct call *call, const char *id, struct volume *out);
/* Excludes this node's other jobs for the volume until it is closed. */
TC_MUST_CHECK int volume_lock(struct call *call, const struct volume *v);
/* For a job that visits many volumes. It may follow a failed volume_open(). */
void volume_close(const struct volume *v);
