/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The credentials of the thread that is waiting for a FUSE request, and the identities that they give it on this filesystem. Handlers use
 * them through caller.h.
 *
 * Normally the request names the one identity. If ID-mapped mounts are allowed, it names neither the user nor the mount, so the thread has
 * one identity for each way in which its namespace mounts the filesystem (docs/internals/FUSE.md 10).
 */
#pragma once

#include "fuse/caller/idmap.h"
#include "namespace/lineage.h"

struct credentials {
    struct identity local; /* before any mapping */
    uint64_t capabilities; /* effective, in the thread's user namespace; 0 unless local.groups_known */
    uint32_t n;            /* identities; the first is the one in whose name the thread acts */
    const struct id_mapping *mappings[ID_MAPPINGS_MAX + 1]; /* of each; NULL stands for a mount that is not ID-mapped */
    bool incomplete; /* It may have further identities. */
    bool assumed;    /* No mount confirms the identity, so it only serves to repeat a check that the kernel has made. */
    struct id_mapping *of_user_namespace;
};

/* Only one result may be in use at a time. */
void credentials_init(struct credentials *c, struct tc_mount *m, const struct fuse_ctx *ctx);
void credentials_fini(struct credentials *c);
/* Identity @i in stored IDs and without privileges. The caller of this function frees its groups. */
struct identity credentials_identity(const struct credentials *c, uint32_t i);
/* Only the local user and group of thread @tid, which is much cheaper. They are ID_UNKNOWN if it is not visible. */
struct identity thread_ids(int tid);
