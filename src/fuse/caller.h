/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads from /proc the groups, capabilities, mounts and program name of the thread that made a FUSE request, and checks permissions with
 * them. A daemon whose PID namespace does not contain that thread learns nothing beyond the user and group in the request. None of these
 * functions makes a request to a filesystem, so none can block on this mount.
 */
#pragma once

#include "fuse/fuse_internal.h"
#include "namespace/lineage.h"

/* The caller of this function frees ret->groups. */
void caller_identity(fuse_req_t req, struct identity *ret);

/*
 * Whether the caller has the permissions @want on @inode, as the kernel would decide, with supplementary groups and capabilities.
 * The result is SEARCH_UNKNOWN if it depends on those and /proc does not show them.
 */
enum search caller_may(fuse_req_t req, const struct ancestor *inode, uint32_t want);
/* The same for a capability, such as CAP_FOWNER. In a user namespace it applies only to inodes whose owner and group are mapped. */
enum search caller_capable(fuse_req_t req, const struct attr *inode, unsigned capability);
/* FUSE sends only the caller's primary group. libfuse reads the others from /proc; where that fails, the caller counts as a member. */
bool caller_outside_group(fuse_req_t req, uint32_t gid);

#define CALLER_ROOTS_MAX 64u

/*
 * The directories of this filesystem that are mounted, and not covered by another mount, in the caller's mount namespace. A caller that
 * shares the namespace and root directory of the daemon has the root of the mount.
 */
struct caller_roots {
    uint32_t n; /* 0: it has none, or they are not known */
    uint64_t ino[CALLER_ROOTS_MAX];
    bool read_only[CALLER_ROOTS_MAX];
};
/*
 * @ret receives those at or below the caller's root directory. @ret_namespace, if given, also receives those that a chroot(2) hides, but
 * stays empty unless the daemon is privileged enough to enter the namespace.
 */
void caller_roots(fuse_req_t req, struct caller_roots *ret, struct caller_roots *ret_namespace);

/* The name of the caller's program, or an empty string. */
void caller_program(fuse_req_t req, char ret[32]);
