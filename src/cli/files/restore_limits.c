/* SPDX-License-Identifier: Apache-2.0 */
/* Implements restore_limits.h through the mount. */
#include "cli/files/restore_limits.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <string.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "cli/files/version_copy.h"
#include "namespace/acl.h"

static char buffer[2][XATTR_SIZE_MAX];

/* A record that the caller may not read grants nothing. */
static bool has_public_read(const char *path)
{
    ssize_t n = getxattr(path, XATTR_S3_RECORD, buffer[0], XATTR_SIZE_MAX);

    return n > 0 && s3_record_withdraw(buffer[0], (size_t)n) != (size_t)n;
}

/* Returns 1, 0 or an error. Unlike reading an attribute, listing it needs no permission. */
static int has_xattr(const char *path, const char *name)
{
    ssize_t n = listxattr(path, buffer[0], XATTR_SIZE_MAX);

    for (ssize_t at = 0; at < n; at += (ssize_t)strlen(buffer[0] + at) + 1) {
        if (strcmp(buffer[0] + at, name) == 0)
            return 1;
    }
    return n >= 0 || errno == EOPNOTSUPP ? 0 : -errno;
}

/* Returns 1, 0 or an error. Root does not need the alias, which mounts of release 0.3.0 lack. */
static int has_bucket_acl(const char *path)
{
    if (getxattr(path, geteuid() == 0 ? XATTR_S3_BUCKET_ACL : XATTR_S3_BUCKET_ACL_ALIAS, NULL, 0) >= 0)
        return 1;
    return errno == ENODATA || errno == EOPNOTSUPP ? 0 : -errno;
}

/* Returns 1 if the directory @start in @dir, or one above it on the device @dev, is a public bucket; otherwise 0 or an error. */
static int in_public_bucket(int dir, const char *start, dev_t dev)
{
    int fd = openat(dir, start, O_PATH | O_CLOEXEC), r = 0;
    char path[FD_PATH_MAX];
    struct stat st;

    for (ino_t below = 0; r == 0; below = st.st_ino) {
        int child = fd;

        if (fd < 0 && errno == EACCES) /* The caller may not search the directories further up. */
            break;
        r = fd < 0 || fstat(fd, &st) < 0 ? -EIO : 0;
        if (r < 0 || st.st_dev != dev || st.st_ino == below)
            break;
        r = has_bucket_acl(fd_path(fd, path));
        fd = openat(child, "..", O_PATH | O_CLOEXEC);
        (void)close(child);
    }
    close_fd(&fd);
    return r;
}

static const char *entry_path(int dir, const char *name, char out[FD_PATH_MAX + NAME_MAX + 1])
{
    char path[FD_PATH_MAX];

    (void)snprintf(out, FD_PATH_MAX + NAME_MAX + 1, "%s%s%s", fd_path(dir, path), *name ? "/" : "", name);
    return out;
}

int restore_limits_find(int dir, const char *name, mode_t saved_mode, struct restore_limits *out)
{
    char path[FD_PATH_MAX + NAME_MAX + 1];
    int is_private, in_bucket = 0;
    struct stat is;

    *out = (struct restore_limits){.object.not_public = true, .is_left_alone = S_ISDIR(saved_mode) ? xattr_is_s3_grant : NULL};
    if (dir < 0 || (!S_ISREG(saved_mode) && !S_ISDIR(saved_mode)))
        return 0;
    if (fstatat(dir, name, &is, AT_SYMLINK_NOFOLLOW | AT_EMPTY_PATH) < 0)
        return errno == ENOENT ? 0 : -errno;
    if ((is.st_mode ^ saved_mode) & S_IFMT)
        return 0;
    is_private = has_xattr(entry_path(dir, name, path), XATTR_S3_PRIVATE);
    if (saved_mode & s3_limits_of(is.st_mode, false, false, true).withheld)
        in_bucket = in_public_bucket(dir, *name ? "." : "..", is.st_dev);
    *out = (struct restore_limits){.object = s3_limits_of(is.st_mode, has_public_read(path), is_private > 0, in_bucket > 0),
                                   .replaces = true, .is_left_alone = S_ISDIR(saved_mode) ? xattr_is_s3_setting : NULL};
    return is_private < 0 ? is_private : MIN(in_bucket, 0);
}

ssize_t restore_limits_xattr(const struct restore_limits *l, const char *path, const char *name, char *value)
{
    ssize_t n;

    if (l->object.is_private && strcmp(name, XATTR_S3_PRIVATE) == 0) {
        *value = '1';
        return 1;
    }
    n = getxattr(path, name, value, XATTR_SIZE_MAX);
    if (n > 0 && l->object.withheld && strcmp(name, ACL_ACCESS) == 0) { /* Setting it also sets the mode. */
        const struct wire_bin acl = {(const uint8_t *)value, (uint32_t)n};

        if (acl_check(acl) == 0)
            acl_chmod((uint8_t *)value, (size_t)n, acl_to_mode(acl, &(bool){false}) & ~l->object.withheld);
    }
    return n > 0 && l->object.not_public && strcmp(name, XATTR_S3_RECORD) == 0 ? (ssize_t)s3_record_withdraw(value, (size_t)n) : n;
}

static int limit_file(const struct restore_limits *l, const char *path, mode_t mode)
{
    int has_record = l->object.not_public ? has_xattr(path, XATTR_S3_RECORD) : 0;
    ssize_t n = has_record > 0 ? getxattr(path, XATTR_S3_RECORD, buffer[0], XATTR_SIZE_MAX) : has_record;
    size_t kept = n > 0 ? s3_record_withdraw(buffer[0], (size_t)n) : 0;

    if (n < 0 || (kept != (size_t)n && setxattr(path, XATTR_S3_RECORD, buffer[0], kept, 0) < 0))
        return -errno;
    if ((mode & l->object.withheld) && chmod(path, mode & 07777 & ~l->object.withheld) < 0)
        return -errno;
    if (l->object.is_private && has_xattr(path, XATTR_S3_PRIVATE) != 1 && setxattr(path, XATTR_S3_PRIVATE, "1", 1, 0) < 0)
        return -errno;
    return 0;
}

int restore_limits_apply(const struct restore_limits *l, int dir, const char *name)
{
    int fd = openat(dir, name, O_PATH | O_NOFOLLOW | O_CLOEXEC), r = 0;
    char path[FD_PATH_MAX];
    struct stat st;

    if (fd < 0 || fstat(fd, &st) < 0)
        r = -errno;
    else if (S_ISREG(st.st_mode))
        r = limit_file(l, fd_path(fd, path), st.st_mode);
    close_fd(&fd);
    return r;
}

/* Whether @saved has a setting that is left alone, and that @live lacks or has with another value. */
static bool leaves_setting(const struct restore_limits *l, const char *saved, int live)
{
    static char names[XATTR_LIST_MAX];
    ssize_t n = l->is_left_alone ? listxattr(saved, names, sizeof names) : 0;
    char path[FD_PATH_MAX];

    for (ssize_t at = 0; at < n; at += (ssize_t)strlen(names + at) + 1) {
        const char *name = names + at;
        ssize_t len = l->is_left_alone(name) && !strstr(name, ".origin") ? getxattr(saved, name, buffer[0], XATTR_SIZE_MAX) : -1;

        if (len >= 0 && (live < 0 || getxattr(fd_path(live, path), name, buffer[1], XATTR_SIZE_MAX) != len ||
                         memcmp(buffer[0], buffer[1], (size_t)len) != 0))
            return true;
    }
    return false;
}

const char *restore_limits_exposure(int live, bool is_top)
{
    char path[FD_PATH_MAX];
    struct stat st;

    if (has_bucket_acl(fd_path(live, path)) > 0 || getxattr(path, S3_SETTING_PREFIX "policy", NULL, 0) >= 0)
        return "keeps its present S3 bucket settings, whose ACL or policy can publish the deleted files that return";
    if (is_top && fstat(live, &st) == 0 && in_public_bucket(live, "..", st.st_dev) > 0)
        return "is in an S3 bucket whose ACL can publish the deleted files that return";
    return NULL;
}

const char *restore_limits_note(const struct restore_limits *l, int saved, const struct stat *was, int live)
{
    char path[FD_PATH_MAX];
    bool was_public = has_public_read(fd_path(saved, path));

    if (leaves_setting(l, path, live))
        return l->replaces ? "keeps its present S3 bucket settings, which differ from the snapshot's"
                           : "returns without its S3 policy, ACL and lifecycle rules; set them again if they still apply";
    if (was->st_mode & l->object.withheld)
        return "keeps its restricted mode, because the earlier one could make it public through S3";
    if (was_public && !l->replaces)
        return "was deleted, and returns without the S3 ACL public-read; set that again if it still applies";
    if (was_public ? l->object.not_public : l->object.is_private && has_xattr(path, XATTR_S3_PRIVATE) == 0)
        return "keeps its present S3 ACL, because the earlier one could make it public";
    return NULL;
}
