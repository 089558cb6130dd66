/* SPDX-License-Identifier: Apache-2.0 */
/* Implements dir_access.h. The permission to list counts as well, because a name that nobody can guess protects a file. */
#include "cli/files/dir_access.h"

#include <errno.h>
#include <linux/limits.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>
#include <xxhash.h>

#include "common/wire/schema.h"
#include "namespace/acl.h"

#define ADMITS ((uint32_t)(S_IRGRP | S_IXGRP | S_IROTH | S_IXOTH))

static bool access_read(const char *path, struct dir_access *out, uint64_t *out_ino)
{
    static char acl[XATTR_SIZE_MAX];
    const ssize_t n = getxattr(path, ACL_ACCESS, acl, sizeof acl);
    struct stat st;

    if ((n < 0 && errno != ENODATA && errno != EOPNOTSUPP) || stat(path, &st) < 0)
        return false;
    *out = (struct dir_access){.mode = st.st_mode, .uid = st.st_uid, .gid = st.st_gid, .acl_hash = n > 0 ? XXH3_64bits(acl, (size_t)n) : 0};
    *out_ino = ino_count(st.st_ino);
    return true;
}

bool dir_access_is_open(const struct dir_access *dir)
{
    return (dir->mode & ADMITS) == ADMITS && !dir->acl_hash;
}

bool dir_access_exceeds(const struct dir_access *was, const struct dir_access *is)
{
    if (dir_access_is_open(was))
        return false;
    if ((is->mode & ~was->mode & ADMITS) || (is->uid != was->uid && is->uid != 0 && is->uid != geteuid()))
        return true;
    return (is->mode & ADMITS) && (is->gid != was->gid || is->acl_hash != was->acl_hash);
}

bool dir_admits_more(const struct dir_access *was, const char *live)
{
    struct dir_access is;

    return !access_read(live, &is, &(uint64_t){0}) || dir_access_exceeds(was, &is);
}

bool dir_replaces_more_private(const char *saved, const char *live)
{
    struct dir_access was, is;
    uint64_t old, ino;

    return !access_read(saved, &was, &old) || !access_read(live, &is, &ino) || (old != ino && dir_access_exceeds(&was, &is));
}

bool dir_would_open(const char *live, const char *saved)
{
    struct dir_access is;

    return !access_read(live, &is, &(uint64_t){0}) || dir_admits_more(&is, saved);
}

struct dir_access dir_access_of(const char *path)
{
    struct dir_access is;

    return access_read(path, &is, &(uint64_t){0}) ? is : (struct dir_access){.mode = S_IFDIR};
}

/* One directory cannot have two owners, groups or ACLs, so where those differ, it admits only the caller. */
bool dir_narrow(const char *saved, const char *live, struct dir_access *out)
{
    const uint32_t others = S_IRWXG | S_IRWXO;
    struct dir_access was, is;
    uint64_t ino;

    if (!access_read(saved, &was, &ino) || !access_read(live, &is, &ino))
        return false;
    *out = is;
    out->mode &= was.mode | ~others;
    if (dir_access_exceeds(&was, out) || (is.acl_hash && (is.mode & S_IRWXG) && !(out->mode & S_IRWXG)))
        out->mode &= ~others; /* The second case is there because an empty mask disables an ACL. */
    if (dir_access_exceeds(&was, out))
        out->uid = geteuid();
    return out->mode != is.mode || out->uid != is.uid;
}
