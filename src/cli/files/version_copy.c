/* SPDX-License-Identifier: Apache-2.0 */
#include "version_copy.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#define PIECE (1u << 20)

char *version_temp(int dir)
{
    struct stat st;
    uint64_t any;
    char *name;

    for (;;) {
        if (getrandom(&any, sizeof any, 0) != sizeof any)
            any = (uint64_t)getpid();
        name = tc_asprintf(".tercet-restore-%016" PRIx64, any);
        if (fstatat(dir, name, &st, AT_SYMLINK_NOFOLLOW) < 0)
            return name;
        free(name);
    }
}

/* ---- data ---- */

/* From @at to @end, which has no holes. 0 or -errno. */
static int copy_by_hand(int from, int to, off_t at, off_t end)
{
    char *buf = tc_malloc(PIECE);
    ssize_t n = 1;

    while (at < end && n > 0) {
        n = pread(from, buf, (size_t)MIN(end - at, (off_t)PIECE), at);
        for (ssize_t done = 0, w; n > 0 && done < n; done += w) {
            w = pwrite(to, buf + done, (size_t)(n - done), at + done);
            if (w < 0) {
                n = -1;
                break;
            }
        }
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

        if (n <= 0) /* of an older kernel, or it was cut meanwhile: read(2) says which */
            return copy_by_hand(from, to, at, end);
        at += n;
    }
    return 0;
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
    return r == 0 && at != size && ftruncate(to, size) < 0 ? -errno : r; /* last: only an empty file becomes a clone */
}

/* ---- all else ---- */

/* ACLs are among them. 0 or -errno. */
static int copy_xattrs(int from, int to, char failed[256])
{
    char *names = tc_malloc(XATTR_LIST_MAX), *value = tc_malloc(XATTR_SIZE_MAX);
    ssize_t n = flistxattr(from, names, XATTR_LIST_MAX), len;
    int r = n < 0 && errno != EOPNOTSUPP ? -errno : 0;

    for (const char *name = names; r == 0 && n > 0 && name < names + n; name += strlen(name) + 1) {
        len = fgetxattr(from, name, value, XATTR_SIZE_MAX);
        if (len < 0 || fsetxattr(to, name, value, (size_t)len, 0) < 0) {
            r = -errno;
            snprintf(failed, 256, "%s", name);
        }
    }
    free(names);
    free(value);
    return r;
}

static int copy_all(const struct cli *cli, const char *from, int in, int out, const struct stat *st)
{
    const struct timespec times[2] = {st->st_atim, st->st_mtim};
    char name[256] = "";
    int r;

    if (fchown(out, st->st_uid, st->st_gid) < 0)
        return cli_failed(cli, "%s was of user %u, group %u. Only root may give it back to them: %s", from, (unsigned)st->st_uid,
                          (unsigned)st->st_gid, strerror(errno));
    r = copy_data(in, out, st->st_size);
    if (r == 0 && fchmod(out, st->st_mode & 07777) < 0)
        r = -errno;
    if (r == 0)
        r = copy_xattrs(in, out, name);
    if (r == 0 && (futimens(out, times) < 0 || fsync(out) < 0))
        r = -errno;
    return r < 0 ? cli_failed(cli, "%s%s%s could not be copied: %s", from, *name ? ", attribute " : "", name, strerror(-r)) : 0;
}

static int copy_link(const struct cli *cli, const char *from, int dir, const char *name, const struct stat *st)
{
    const struct timespec times[2] = {st->st_atim, st->st_mtim};
    char target[PATH_MAX];
    ssize_t n = readlink(from, target, sizeof target - 1);

    if (n >= 0)
        target[n] = '\0';
    if (n < 0 || symlinkat(target, dir, name) < 0 || fchownat(dir, name, st->st_uid, st->st_gid, AT_SYMLINK_NOFOLLOW) < 0 ||
        utimensat(dir, name, times, AT_SYMLINK_NOFOLLOW) < 0)
        return cli_failed(cli, "%s could not be copied: %s", from, strerror(errno));
    return 0;
}

static int copy(const struct cli *cli, const char *from, int dir, const char *name)
{
    struct stat st;
    int in = -1, out = -1, r;

    if (lstat(from, &st) < 0)
        return cli_failed(cli, "%s: %s", from, strerror(errno));
    if (S_ISLNK(st.st_mode)) {
        r = copy_link(cli, from, dir, name, &st);
    } else if (!S_ISREG(st.st_mode)) {
        return cli_failed(cli, "%s is neither a file nor a symlink", from);
    } else {
        in = open(from, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
        if (in >= 0)
            out = openat(dir, name, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
        r = out < 0 ? cli_failed(cli, "%s could not be copied: %s", from, strerror(errno)) : copy_all(cli, from, in, out, &st);
    }
    if (in >= 0)
        (void)close(in);
    if (out >= 0 && close(out) < 0 && r == 0)
        r = cli_failed(cli, "%s could not be copied: %s", from, strerror(errno));
    if (r && (out >= 0 || S_ISLNK(st.st_mode)))
        (void)unlinkat(dir, name, 0);
    return r;
}

/* ---- an end in the middle leaves no half of a copy ---- */

static struct {
    int dir;
    const char *name;
} begun;

static void on_end(int signo)
{
    (void)unlinkat(begun.dir, begun.name, 0);
    (void)raise(signo);
}

int version_copy(const struct cli *cli, const char *from, int dir, const char *name)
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
    r = copy(cli, from, dir, name);
    for (size_t i = 0; i < ARRAY_SIZE(ends); i++)
        (void)sigaction(ends[i], &before[i], NULL);
    return r;
}
