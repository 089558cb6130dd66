/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements atomic_file.h. A writer holds a lock on its temporary file, and only the holder of that lock renames or deletes the file. One
 * that can be locked has therefore been abandoned.
 */
#include "common/host/atomic_file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "common/env/vfs_fd.h"

#define LINKS_MAX 40        /* as in the kernel */
#define TEMPORARIES_MAX 100 /* simultaneous writers of one file */
#define ACL_NAME "system.posix_acl_access"

/* ---- finding the file ---- */

/* Makes f->dir and f->name the parent and the last component of @path, which is relative to @from and is modified. */
static int enter_parent(struct atomic_file *f, int from, char *path)
{
    char *slash = strrchr(path, '/');
    const char *name = slash ? slash + 1 : path;
    int dir;

    if (!*name)
        return slash ? -EISDIR : -ENOENT;
    if (strlen(name) > NAME_MAX)
        return -ENAMETOOLONG;
    strcpy(f->name, name);
    if (slash)
        slash[1] = '\0';
    dir = openat(from, slash ? path : ".", O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (dir < 0)
        return -errno;
    if (f->dir >= 0)
        (void)close(f->dir);
    f->dir = dir;
    return 0;
}

/* Examines what has the name now. Returns ENOENT also for what another user may have planted, by the rule of fs.protected_symlinks. */
static int look(const struct atomic_file *f, struct stat *out)
{
    struct stat dir;

    if (fstatat(f->dir, f->name, out, AT_SYMLINK_NOFOLLOW) < 0 || fstat(f->dir, &dir) < 0)
        return -errno;
    return dir.st_mode & S_ISVTX && dir.st_mode & S_IWOTH && out->st_uid != geteuid() && out->st_uid != dir.st_uid ? -ENOENT : 0;
}

static int locate(struct atomic_file *f, int from, const char *path)
{
    char next[PATH_MAX];

    if (snprintf(next, sizeof next, "%s", path) >= (int)sizeof next)
        return -ENAMETOOLONG;
    for (int i = 0; i < LINKS_MAX; i++) {
        struct stat st;
        ssize_t n;
        int r = enter_parent(f, i == 0 ? from : f->dir, next);

        if (r < 0)
            return r;
        r = look(f, &st);
        if (r < 0)
            return r == -ENOENT ? 0 : r;
        if (!S_ISLNK(st.st_mode))
            return S_ISREG(st.st_mode) ? 0 : S_ISDIR(st.st_mode) ? -EISDIR : -EINVAL;
        if (f->options.no_follow)
            return 0;
        n = readlinkat(f->dir, f->name, next, sizeof next - 1);
        if (n < 0)
            return -errno;
        next[n] = '\0';
    }
    return -ELOOP;
}

/* ---- the temporary file ---- */

static bool is_temporary(const struct atomic_file *f, int fd)
{
    struct stat open, named;

    return fstat(fd, &open) == 0 && fstatat(f->dir, f->temporary, &named, AT_SYMLINK_NOFOLLOW) == 0 && open.st_dev == named.st_dev &&
           open.st_ino == named.st_ino;
}

static void delete_abandoned(const struct atomic_file *f)
{
    int fd = openat(f->dir, f->temporary, O_WRONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);

    if (fd < 0)
        return;
    if (flock(fd, LOCK_EX | LOCK_NB) == 0 && is_temporary(f, fd))
        (void)unlinkat(f->dir, f->temporary, 0);
    (void)close(fd);
}

static int create_temporary(struct atomic_file *f)
{
    for (int i = 0; i < TEMPORARIES_MAX; i++) {
        snprintf(f->temporary, sizeof f->temporary, ".%.200s.tercet-%d", f->name, i);
        delete_abandoned(f);
        f->fd = openat(f->dir, f->temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
        if (f->fd < 0 && errno != EEXIST)
            return -errno;
        if (f->fd < 0)
            continue;
        /* Until it is locked, another writer can take it for abandoned. On a filesystem without locks, none does. */
        if ((flock(f->fd, LOCK_EX | LOCK_NB) == 0 || errno != EWOULDBLOCK) && is_temporary(f, f->fd))
            return 0;
        (void)close(f->fd);
    }
    return -EBUSY;
}

/* ---- permissions ---- */

static int copy_owner(const struct atomic_file *f, const struct stat *old, const struct stat *now)
{
    bool group_matters = (old->st_mode >> 3 & 07) != (old->st_mode & 07), owner_matters = old->st_uid != 0 && !(old->st_mode & S_IROTH);

    if (old->st_gid != now->st_gid && fchown(f->fd, (uid_t)-1, old->st_gid) < 0 && group_matters)
        return -errno;
    if (old->st_uid != now->st_uid && fchown(f->fd, old->st_uid, (gid_t)-1) < 0 && owner_matters)
        return -errno;
    return 0;
}

static bool means_no_acl(int err)
{
    return err == ENODATA || err == EOPNOTSUPP;
}

/* If the old file has no ACL, the new one loses the one that it has inherited from the directory. */
static int copy_acl(const struct atomic_file *f, const struct stat *old)
{
    int fd = openat(f->dir, f->name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC), r = 0;
    char *acl;
    ssize_t n;

    if (fd < 0) /* Without group permissions, which are its mask, an ACL grants nothing. */
        return old->st_mode & S_IRWXG ? -errno : 0;
    acl = tc_malloc(XATTR_SIZE_MAX);
    n = fgetxattr(fd, ACL_NAME, acl, XATTR_SIZE_MAX);
    if (n >= 0 ? fsetxattr(f->fd, ACL_NAME, acl, (size_t)n, 0) < 0 : !means_no_acl(errno))
        r = -errno;
    else if (n < 0 && fgetxattr(f->fd, ACL_NAME, nullptr, 0) > 0 && fremovexattr(f->fd, ACL_NAME) < 0)
        r = -errno;
    free(acl);
    (void)close(fd);
    return r;
}

/* It changes only what differs, because some filesystems, such as FAT, have one owner and mode for all files and refuse any change. */
static int set_permissions(const struct atomic_file *f)
{
    mode_t mode = f->options.mode ? f->options.mode : 0600;
    struct stat old, now;
    int r = look(f, &old);

    if (r < 0 && r != -ENOENT)
        return r;
    if (fstat(f->fd, &now) < 0)
        return -errno;
    if (r < 0 || !S_ISREG(old.st_mode)) {
        if (f->options.group && fchown(f->fd, (uid_t)-1, f->options.group) < 0)
            mode &= ~(mode_t)S_IRWXG;
        return mode != 0600 && fchmod(f->fd, mode) < 0 ? -errno : 0;
    }
    r = copy_owner(f, &old, &now);
    if (r == 0 && !(f->options.secret && old.st_mode & (S_IROTH | S_IWOTH))) {
        mode = old.st_mode & 0777;
        r = copy_acl(f, &old);
    } else if ((now.st_mode & 0777) == (old.st_mode & 0777)) {
        return r;
    }
    return r == 0 && mode != (now.st_mode & 0777) && fchmod(f->fd, mode) < 0 ? -errno : r;
}

/* ---- replacing ---- */

static int put_in_place(const struct atomic_file *f)
{
    if (!f->options.exclusive)
        return renameat(f->dir, f->temporary, f->dir, f->name) < 0 ? -errno : 0;
    if (renameat2(f->dir, f->temporary, f->dir, f->name, RENAME_NOREPLACE) == 0)
        return 0;
    if ((errno != EINVAL && errno != ENOSYS) || linkat(f->dir, f->temporary, f->dir, f->name, 0) < 0) /* NFS lacks the flag. */
        return -errno;
    (void)unlinkat(f->dir, f->temporary, 0);
    return 0;
}

static void release(struct atomic_file *f)
{
    (void)close(f->fd);
    (void)close(f->dir);
    f->fd = f->dir = -1;
}

int atomic_file_begin(struct atomic_file *f, int dir, const char *path, struct atomic_file_options options)
{
    int r;

    *f = (struct atomic_file){.fd = -1, .dir = -1, .options = options};
    r = locate(f, dir, path);
    if (r == 0)
        r = create_temporary(f);
    if (r < 0 && f->dir >= 0)
        (void)close(f->dir);
    return r;
}

void atomic_file_abort(struct atomic_file *f)
{
    ASSERT(f->fd >= 0);
    (void)unlinkat(f->dir, f->temporary, 0);
    release(f);
}

int atomic_file_commit(struct atomic_file *f)
{
    int r = set_permissions(f);

    if (r == 0)
        r = vfs_sync_fd(f->fd);
    if (r == 0)
        r = put_in_place(f);
    if (r < 0) {
        atomic_file_abort(f);
        return r;
    }
    r = vfs_sync_dir_fd(f->dir, f->fd);
    release(f);
    return r;
}

int atomic_file_write(int dir, const char *path, const void *data, size_t n, struct atomic_file_options options)
{
    struct atomic_file f;
    int r = atomic_file_begin(&f, dir, path, options);

    if (r < 0)
        return r;
    for (size_t done = 0; done < n;) {
        ssize_t written = write(f.fd, (const char *)data + done, n - done);

        if (written < 0 && errno != EINTR) {
            r = -errno;
            atomic_file_abort(&f);
            return r;
        }
        done += (size_t)MAX(written, (ssize_t)0);
    }
    return atomic_file_commit(&f);
}
