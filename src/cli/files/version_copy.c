/* SPDX-License-Identifier: Apache-2.0 */
/* Copies one file with all of its attributes, preserving holes (see version_copy.h). A failure or a signal leaves no partial copy. */
#include "cli/files/version_copy.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "control/control.h"
#include "control/mount_path.h"
#include "namespace/trash_rule.h"
#include "namespace/xattr_cache.h"

#define PIECE (1u << 20)

char *version_temp(int dir)
{
    struct stat st;
    uint64_t any;
    char *name;

    for (;;) {
        if (getrandom(&any, sizeof any, 0) != sizeof any)
            any = (uint64_t)getpid();
        name = tc_asprintf(TRASH_UNFINISHED_PREFIX "%016" PRIx64, any);
        if (fstatat(dir, name, &st, AT_SYMLINK_NOFOLLOW) < 0)
            return name;
        free(name);
    }
}

/* ---- data ---- */

/* Copies the range from @at to @end with read and write calls. Returns 0 or -errno. */
static int copy_by_hand(int from, int to, off_t at, off_t end)
{
    char *buf = tc_malloc(PIECE);
    ssize_t n = 1;

    while (at < end && n > 0) {
        n = pread(from, buf, (size_t)MIN(end - at, (off_t)PIECE), at);
        if (n > 0 && write_at(to, buf, (size_t)n, (uint64_t)at) < 0)
            n = -1;
        at += n > 0 ? n : 0;
    }
    n = n < 0 ? -errno : 0;
    free(buf);
    return (int)n;
}

static int copy_piece(int from, int to, off_t at, off_t end)
{
    while (at < end) {
        off_t in = at, out = at;
        ssize_t n = copy_file_range(from, &in, to, &out, (size_t)(end - at), 0);

        if (n <= 0) /* The kernel is too old or the file was truncated; a plain copy handles both. */
            return copy_by_hand(from, to, at, end);
        at += n;
    }
    return 0;
}

/* Returns false if the data has to be cloned or copied one extent at a time. */
static bool clone_whole(int from, int to)
{
    struct stat source, target;
    struct rlimit limit;

    if (fstat(from, &source) < 0 || fstat(to, &target) < 0 || source.st_size < PIECE || source.st_dev != target.st_dev || !mount_has_fd(to))
        return false;
    if (getrlimit(RLIMIT_FSIZE, &limit) < 0 || (rlim_t)source.st_size > limit.rlim_cur)
        return false;
    /* For copy_file_range(2), the kernel writes back only those mapped pages that are in the requested range. */
    if (sync_file_range(from, 0, 0, SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER) < 0)
        return false;
    /* A daemon that takes over the mount between these calls clones only one byte. */
    return ioctl(to, TERCET_IOC_CLONE_WHOLE) == 0 && copy_file_range(from, &(off_t){0}, to, &(off_t){0}, 1, 0) == 1 &&
           fstat(to, &target) == 0 && target.st_size > 1;
}

static int copy_data(int from, int to, off_t size)
{
    off_t at = 0;
    int r = 0;

    while (r == 0 && at < size) {
        off_t data = lseek(from, at, SEEK_DATA), hole;

        if (data < 0 && errno == ENXIO)
            break;
        data = data < 0 ? at : data;
        hole = lseek(from, data, SEEK_HOLE);
        hole = hole < 0 ? size : hole;
        r = copy_piece(from, to, data, hole);
        at = hole;
    }
    return r == 0 && at != size && ftruncate(to, size) < 0 ? -errno : r; /* last, because only an empty file can become a clone */
}

/* ---- attributes ---- */

/* Calls that do not accept an O_PATH descriptor reach the same inode through this path, even if it is a symbolic link. */
const char *fd_path(int fd, char out[FD_PATH_MAX])
{
    (void)snprintf(out, FD_PATH_MAX, "/proc/self/fd/%d", fd);
    return out;
}

static ssize_t xattr_names(const char *path, char *names)
{
    ssize_t n = listxattr(path, names, XATTR_LIST_MAX);

    return n >= 0 ? n : errno == EOPNOTSUPP ? 0 : -errno;
}

/* Counts the extended attributes that differ between @from and @to or, with @fix, makes them equal. Returns the count or -errno. */
static int xattrs_match(const char *from, const char *to, const struct restore_limits *limits, bool fix, char failed[VERSION_STEP_MAX])
{
    char *names = tc_malloc(2 * (size_t)XATTR_LIST_MAX + 2 * (size_t)XATTR_SIZE_MAX);
    char *value = names + 2 * (size_t)XATTR_LIST_MAX, *present = value + XATTR_SIZE_MAX;
    ssize_t n = xattr_names(from, names), more = n < 0 ? n : xattr_names(to, names + n);
    int r = more < 0 ? (int)more : 0;

    if (r == 0 && fix && limits->object.is_private && setxattr(to, XATTR_S3_PRIVATE, "1", 1, 0) < 0)
        r = -errno;
    /* The access ACL comes in a second round, because it may take away the write permission that the others need. */
    for (int round = 0; round < 2; round++) {
        for (const char *name = names; r >= 0 && name < names + n + more; name += strlen(name) + 1) {
            ssize_t len;
            bool absent;

            if ((strcmp(name, "system.posix_acl_access") == 0) != round || xattr_is_cache(name) ||
                (limits->is_left_alone && limits->is_left_alone(name)))
                continue;
            len = restore_limits_xattr(limits, from, name, value);
            absent = len < 0 && errno == ENODATA;
            if (len >= 0 && getxattr(to, name, present, XATTR_SIZE_MAX) == len && memcmp(value, present, (size_t)len) == 0)
                continue;
            r++;
            if ((len < 0 && !absent) || (fix && (absent ? removexattr(to, name) : setxattr(to, name, value, (size_t)len, 0)) < 0)) {
                r = -errno;
                (void)snprintf(failed, VERSION_STEP_MAX, "attribute %s", name);
            }
        }
    }
    free(names);
    return r;
}

bool version_attrs_equal(int from, const struct stat *was, int to, const struct stat *is, const struct restore_limits *limits)
{
    char a[FD_PATH_MAX], b[FD_PATH_MAX], step[VERSION_STEP_MAX];

    return (was->st_mode & ~limits->object.withheld) == is->st_mode && was->st_uid == is->st_uid && was->st_gid == is->st_gid &&
           same_time(&was->st_mtim, &is->st_mtim) && xattrs_match(fd_path(from, a), fd_path(to, b), limits, false, step) == 0;
}

static int copy_owner(int to, const struct stat *st, char step[VERSION_STEP_MAX])
{
    struct stat now;
    int r;

    if (fstat(to, &now) == 0 && now.st_uid == st->st_uid && now.st_gid == st->st_gid)
        return 0;
    r = fchownat(to, "", st->st_uid, st->st_gid, AT_EMPTY_PATH) < 0 ? -errno : 0;
    if (r < 0)
        (void)snprintf(step, VERSION_STEP_MAX, "only root can give it back to user %u, group %u", (unsigned)st->st_uid,
                       (unsigned)st->st_gid);
    return r;
}

/* If @to has another group than @st, it gains only the permissions that did not depend on the group. */
static struct restore_limits limits_for_other_group(const struct restore_limits *limits, const struct stat *st, int to)
{
    const mode_t common = st->st_mode & (st->st_mode >> 3) & S_IRWXO;
    struct restore_limits stricter = *limits;
    struct stat now = {0};

    if (fstat(to, &now) < 0 || now.st_gid != st->st_gid)
        stricter.object.withheld |= (S_IRWXG | S_IRWXO) & ~(now.st_mode | common << 3 | common);
    return stricter;
}

int version_attrs_copy(int from, const struct stat *st, int to, const struct restore_limits *limits, char step[VERSION_STEP_MAX])
{
    const struct timespec times[2] = {st->st_atim, st->st_mtim};
    char a[FD_PATH_MAX], b[FD_PATH_MAX];
    const int owner = copy_owner(to, st, step);
    const struct restore_limits actual = owner < 0 ? limits_for_other_group(limits, st, to) : *limits;
    int r = xattrs_match(fd_path(from, a), fd_path(to, b), &actual, true, step);
    mode_t mode = st->st_mode & ~actual.object.withheld;
    struct stat now;
    bool has_mode = fstat(to, &now) == 0 && now.st_mode == mode; /* A needless chmod could drop the setgid bit. */

    if (((!S_ISLNK(st->st_mode) && !has_mode && chmod(b, mode & 07777) < 0) || utimensat(AT_FDCWD, b, times, 0) < 0) && r >= 0)
        r = -errno;
    if (r >= 0 && (st->st_mode & S_ISGID) && fstat(to, &now) == 0 && !(now.st_mode & S_ISGID)) { /* chmod drops it silently */
        (void)snprintf(step, VERSION_STEP_MAX, "only users in group %u can restore its setgid bit", (unsigned)st->st_gid);
        r = -EPERM;
    }
    return r < 0 ? r : owner;
}

/* ---- one file ---- */

static int copy_regular(int from, const struct stat *st, int dir, const char *name, const struct restore_limits *limits,
                        char step[VERSION_STEP_MAX])
{
    char path[FD_PATH_MAX];
    int in = open(fd_path(from, path), O_RDONLY | O_CLOEXEC);
    int out = in < 0 ? -1 : openat(dir, name, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    int r = out < 0 ? -errno : restore_limits_prepare(limits, out);

    if (r == 0 && geteuid() != 0) /* Fail before the data is copied. Root hands the file over only when its content is final. */
        r = copy_owner(out, st, step);
    if (r == 0 && !clone_whole(in, out))
        r = copy_data(in, out, st->st_size);
    if (r == 0)
        r = version_attrs_copy(from, st, out, limits, step);
    if (r == 0 && fsync(out) < 0)
        r = -errno;
    close_fd(&in);
    if (out >= 0 && close(out) < 0 && r == 0)
        r = -errno;
    if (r < 0 && out >= 0)
        (void)unlinkat(dir, name, 0);
    return r;
}

/* A symbolic link, FIFO, socket or device. The owner of @dir may put another file in its place, which must not get these attributes. */
static int copy_special(int from, const struct stat *st, int dir, const char *name, char step[VERSION_STEP_MAX])
{
    char target[PATH_MAX] = "";
    struct stat made;
    int out, r;

    if (S_ISLNK(st->st_mode) ? readlinkat(from, "", target, sizeof target - 1) < 0 || symlinkat(target, dir, name) < 0
                             : mknodat(dir, name, (st->st_mode & S_IFMT) | 0600, st->st_rdev) < 0)
        return -errno;
    out = openat(dir, name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    if (out < 0 || fstat(out, &made) < 0)
        r = -errno;
    else if (((made.st_mode ^ st->st_mode) & S_IFMT) || made.st_rdev != st->st_rdev || made.st_nlink != 1 || made.st_uid != geteuid())
        r = -ESTALE;
    else
        r = version_attrs_copy(from, st, out, &(struct restore_limits){0}, step);
    close_fd(&out);
    if (r < 0)
        (void)unlinkat(dir, name, 0);
    return r;
}

/* ---- deleting a partial copy when a signal ends the program ---- */

static struct {
    int dir;
    const char *name;
} begun;

static void on_end(int signo)
{
    (void)unlinkat(begun.dir, begun.name, 0);
    (void)raise(signo);
}

int version_copy_fd(int from, const struct stat *st, int dir, const char *name, const struct restore_limits *limits,
                    char step[VERSION_STEP_MAX])
{
    static const int ends[] = {SIGINT, SIGTERM, SIGHUP};
    const struct sigaction once = {.sa_handler = on_end, .sa_flags = (int)SA_RESETHAND};
    struct sigaction before[ARRAY_SIZE(ends)];
    int r;

    begun.dir = dir;
    begun.name = name;
    for (size_t i = 0; i < ARRAY_SIZE(ends); i++) {
        (void)sigaction(ends[i], NULL, &before[i]);
        if (before[i].sa_handler != SIG_IGN)
            (void)sigaction(ends[i], &once, NULL);
    }
    *step = '\0';
    r = S_ISREG(st->st_mode) ? copy_regular(from, st, dir, name, limits, step) : copy_special(from, st, dir, name, step);
    for (size_t i = 0; i < ARRAY_SIZE(ends); i++)
        (void)sigaction(ends[i], &before[i], NULL);
    return r;
}

int version_copy(const struct cli *cli, const char *from, int dir, const char *name, const struct restore_limits *limits)
{
    int fd = open(from, O_PATH | O_NOFOLLOW | O_CLOEXEC), r;
    char step[VERSION_STEP_MAX] = "";
    struct stat st;

    if (fd < 0 || fstat(fd, &st) < 0)
        r = cli_fail_on(cli, from, errno);
    else if (!S_ISREG(st.st_mode) && !S_ISLNK(st.st_mode))
        r = cli_fail(cli, FAIL_INPUT, "%s is not a regular file or a symbolic link", cli_quote(from));
    else
        r = version_copy_fd(fd, &st, dir, name, limits, step);
    if (r < 0)
        r = cli_fail(cli, failure_of(r), "%s could not be copied: %s%s%s", from, step, *step ? ": " : "", strerror(-r));
    close_fd(&fd);
    return r;
}
