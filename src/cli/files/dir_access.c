/* SPDX-License-Identifier: Apache-2.0 */
/* Implements dir_access.h. */
#include "cli/files/dir_access.h"

#include <errno.h>
#include <linux/limits.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "cli/tercet.h"
#include "control/mount_request.h"
#include "namespace/acl.h"

static bool access_read(const char *path, struct dir_access *out)
{
    static uint8_t acl[XATTR_SIZE_MAX];
    const ssize_t n = getxattr(path, ACL_ACCESS, acl, sizeof acl);
    struct stat st;

    if ((n < 0 && errno != ENODATA && errno != EOPNOTSUPP) || stat(path, &st) < 0)
        return false;
    *out = dir_access_make(st.st_mode, st.st_uid, st.st_gid, (struct wire_bin){acl, n > 0 ? (uint32_t)n : 0});
    return true;
}

bool dir_access_exceeds(const struct dir_access *was, const struct dir_access *is)
{
    return dir_access_exceeds_for(was, is, geteuid());
}

bool dir_admits_more(const struct dir_access *was, const char *live)
{
    struct dir_access is;

    return !access_read(live, &is) || dir_access_exceeds(was, &is);
}

bool dir_is_more_open(const char *was, const char *is)
{
    struct dir_access access;

    return !access_read(was, &access) || dir_admits_more(&access, is);
}

int dir_compare_path(int saved, int live, struct snapshot_list_res *out)
{
    struct stat st;

    if (fstat(saved, &st) < 0)
        return 1;
    return mount_request(live, MSG_SNAPSHOT_LIST, &(struct snapshot_list_req){.has_ctx = true, .compare = st.st_ino}, out);
}

struct dir_access dir_access_of(const char *path)
{
    struct dir_access is;

    return access_read(path, &is) ? is : (struct dir_access){.mode = S_IFDIR};
}

/* One directory cannot have two owners, groups or ACLs, so where those differ, it admits only the caller. */
bool dir_narrow(const char *saved, const char *live, struct dir_access *out)
{
    const uint32_t others = S_IRWXG | S_IRWXO;
    struct dir_access was, is;

    if (!access_read(saved, &was) || !access_read(live, &is))
        return false;
    *out = is;
    out->mode &= was.mode | ~others;
    /* An empty mask disables an ACL, and the saved group arrives before the saved ACL. */
    if (dir_access_exceeds(&was, out) || (is.acl_hash && (is.mode & S_IRWXG) && !(out->mode & S_IRWXG)) ||
        (is.gid != was.gid && (is.acl_hash || was.acl_hash) && !dir_access_is_open(&was)))
        out->mode &= ~others;
    if (dir_access_exceeds(&was, out))
        out->uid = geteuid();
    return out->mode != is.mode || out->uid != is.uid;
}
