/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The lineage of a directory is the directory itself followed by its ancestors, each with the attributes that control who may search it.
 * Comparing the lineage in a snapshot with the current one decides who may enter that snapshot there (PROTOCOL 13.14).
 *
 * The module stores, encodes and compares lineages, without any I/O. It also has the general evaluation of mode bits and ACLs for a user
 * (struct identity), which other permission checks use. A *view* is an inode as a snapshot shows it.
 */
#pragma once

#include "common/wire/schema.h"

/* A GETXATTR of this name on the root of a snapshot returns the encoded ancestors of that root when the snapshot was taken. */
#define LINEAGE_XATTR "tercet.ancestors"
#define LINEAGE_RECORDED_MAX (60u << 10) /* bytes, so that the answer is no larger than an extended attribute */

struct ancestor {
    uint64_t ino;
    uint32_t mode, uid, gid;
    struct wire_bin acl; /* the access ACL; empty if there is none */
};

/* Zero-initialised, it is empty. */
struct lineage {
    struct ancestor *items; /* nearest first; they own their ACLs */
    uint32_t n;
};

void lineage_add(struct lineage *l, const struct ancestor *a); /* copies the ACL */
void lineage_copy(const struct lineage *from, struct lineage *ret);
void lineage_fini(struct lineage *l);
struct buf *lineage_encode(const struct lineage *l);
/* Appends the encoded ancestors to @l. Errors: BAD_MESSAGE. */
TC_MUST_CHECK int lineage_decode(struct slice encoded, struct lineage *l);
/* Whether a directory had other ancestors @then than it has @now. */
bool lineage_moved(const struct lineage *then, const struct lineage *now);
/* The position of the nearest of @roots in @l, or l->n. A live directory also matches its views. */
uint32_t lineage_find(const struct lineage *l, const uint64_t *roots, uint32_t n_roots);

struct identity {
    uint32_t uid, gid;
    bool privileged;   /* it may search every directory */
    bool groups_known; /* otherwise it may be a member of any group */
    uint32_t *groups;  /* supplementary */
    uint32_t n_groups;
};

/* Whether @gid is the primary group of @who or one of its known supplementary groups. */
bool identity_is_member(const struct identity *who, uint32_t gid);

enum search { SEARCH_DENIED, SEARCH_ALLOWED, SEARCH_UNKNOWN /* it depends on groups that are not known */ };

/* Evaluates the search (x) permission as the kernel does. */
enum search ancestor_search(const struct ancestor *a, const struct identity *who);
/* The same for any combination @want of read (4), write (2) and search (1) permission. */
enum search ancestor_permits(const struct ancestor *a, const struct identity *who, uint32_t want);
/* Whether @who can certainly search all proper ancestors in @l. NULL stands for everybody. */
bool lineage_open_to(const struct lineage *l, const struct identity *who);

/*
 * Whether @who, who has reached a directory through one of @roots, may see it as it was in a snapshot. The directory must have been
 * below one of the roots, and each of its ancestors must have been searchable. An ancestor that is still in place and restricts @who
 * no less than it did is exempt, because @who evidently has a way around it, such as a bind mount.
 */
bool lineage_admits(const struct lineage *then, const struct lineage *now, const struct identity *who, const uint64_t *roots,
                    uint32_t n_roots);
