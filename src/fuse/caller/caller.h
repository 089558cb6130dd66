/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads from /proc the groups, capabilities, mounts and program name of the thread that made a FUSE request, and checks permissions with
 * them. A daemon whose PID namespace does not contain that thread learns nothing beyond the user and group in the request. None of these
 * functions makes a request to a filesystem, so none can block on this mount.
 *
 * Handlers take the caller's IDs from here. If ID-mapped mounts are allowed, those in a request are valid only as the owner of a new inode.
 */
#pragma once

#include "fuse/caller/idmap.h"
#include "namespace/lineage.h"

/* The caller's IDs as inodes store them, for guards and for the record of who did something. Either may be ID_UNKNOWN. */
struct caller {
    uint32_t uid, gid;
    bool unmapped; /* They are certainly its own, and not the result of an ID mapping. */
};

/* This notices a change of the thread's IDs at once, but a change of its mounts only within 0.1 s. */
struct caller caller_of_context(struct tc_mount *m, const struct fuse_ctx *ctx);

static inline struct caller caller_of(fuse_req_t req)
{
    return caller_of_context(mount_of(req), fuse_req_ctx(req));
}

/* A user who is mapped to 0 owns root's files, but has none of root's privileges. */
static inline bool caller_is_root(struct caller caller)
{
    return caller.unmapped && caller.uid == 0;
}

/* For checks that the kernel does not make. The user is ID_UNKNOWN unless it is certain. The caller of this function frees ret->groups. */
void caller_identity(fuse_req_t req, struct identity *ret);

/* Whether the servers can check permissions for @who. They take user 0 for root. */
static inline bool identity_suits_servers(const struct identity *who)
{
    return who->uid != ID_UNKNOWN && (who->uid != 0 || who->privileged);
}

/* The user of caller_identity() if it suits the servers, and otherwise ID_UNKNOWN. */
uint32_t caller_uid_for_servers(fuse_req_t req);
/* Whether the caller is known to own the inodes of @uid. */
bool caller_is_user(fuse_req_t req, uint32_t uid);

/*
 * Whether the caller has the permissions @want on @inode, as the kernel would decide, with supplementary groups and capabilities.
 * The result is SEARCH_UNKNOWN if it depends on those and /proc does not show them.
 */
enum search caller_may(fuse_req_t req, const struct ancestor *inode, uint32_t want);
/* The same for a capability, such as CAP_FOWNER. In a user namespace it applies only to inodes whose owner and group are mapped. */
enum search caller_capable(fuse_req_t req, const struct attr *inode, unsigned capability);
/* Where /proc does not show the caller's groups, it is a member only of its primary group. */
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
 * @out receives those at or below the caller's root directory. @out_namespace, if given, also receives those that a chroot(2) hides, but
 * stays empty unless the daemon is privileged enough to enter the namespace. Returns false if the caller is visible but the search has
 * failed. A mount that restricts it may then be missing.
 */
bool caller_roots(fuse_req_t req, struct caller_roots *out, struct caller_roots *out_namespace) TC_MUST_CHECK;

/* The name of the caller's program, or an empty string. */
void caller_program(fuse_req_t req, char ret[32]);
