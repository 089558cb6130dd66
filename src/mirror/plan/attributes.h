/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads, compares and applies the attributes that `tercet mirror` copies besides a file's name and data: owner, mode, modification time,
 * link target, ACLs and extended attributes. It also parses --without, which names the attributes that a destination omits, and validates
 * attributes that were received from a sender. SELinux labels are never copied. No function here follows a symbolic link.
 */
#pragma once

#include <sys/stat.h>

#include "mirror/support.h"

/* The attributes that a destination omits (--without), because its filesystem or its user cannot store them. */
enum without {
    WITHOUT_OWNERS = 1, /* also the setuid and setgid bits and privileged extended attributes; the copy's user gets read and write access */
    WITHOUT_ACLS = 2,
    WITHOUT_XATTRS = 4,
    WITHOUT_SUBSECONDS = 8,
    WITHOUT_ALL = 15,
    WITHOUT_VERSIONS = 16, /* No destination gets the history of a versioned directory, so only the sender knows this one. */
};
/* Parses a list such as "owners,acls". */
TC_MUST_CHECK int without_parse(const char *text, uint32_t *ret);
const char *without_format(uint32_t without, char out[48]);
bool xattr_is_copied(const char *name, uint32_t without);
/* XFS lists each ACL a second time, in its own format. Such a name is never read or written, but senders of release 0.2.0 may send it. */
bool xattr_is_alias(const char *name);
/* Changes the attributes of a file at the source into those that its copy gets. */
void stat_reduce(struct stat *st, uint32_t without);
/* If the copy of @name lacks its ACL, takes those permissions out of @st that the ACL denies to anyone. Call it before stat_reduce(). */
TC_MUST_CHECK int stat_absorb_acl(int dir, const char *name, uint32_t without, struct stat *st);

struct attributes {
    uint32_t mode, uid, gid;
    uint64_t size; /* of a regular file */
    uint64_t rdev;
    struct timespec mtime;
    const char *target;     /* of a symbolic link */
    struct wire_bin xattrs; /* sorted by name: the name, a NUL, the length as a 32-bit little-endian number, and the value */
};

/* These return 0, or -1 with errno set and no message. After E2BIG, *@ret has everything but the extended attributes. */
TC_MUST_CHECK int attributes_read(int dir, const char *name, uint32_t without, struct wire_arena *pool, struct attributes *ret);
/*
 * Changes only what differs, and still sets the others if one attribute fails. The file must have the type that @a says. EOVERFLOW means
 * that the filesystem has stored another time.
 */
TC_MUST_CHECK int attributes_apply(int dir, const char *name, uint32_t without, const struct attributes *a);

bool attributes_equal(const struct attributes *a, const struct attributes *b);
bool attributes_valid(const struct attributes *a, uint32_t without);

static inline bool same_time(struct timespec a, struct timespec b)
{
    return a.tv_sec == b.tv_sec && a.tv_nsec == b.tv_nsec;
}
bool bin_equal(struct wire_bin a, struct wire_bin b);
