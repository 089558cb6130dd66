/* SPDX-License-Identifier: Apache-2.0 */
/* Restores a version of a versioned bucket through a mount (PROTOCOL 20.6). */
#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/files/mount_history.h"

#define DIR_FLAGS (O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)

/* A new directory gets the permissions of its parent and, if root creates it, also the owner. Returns -1 with errno set on failure. */
static int dir_create(int parent, const char *name)
{
    struct stat above, made;
    int fd;

    if (fstat(parent, &above) < 0 || mkdirat(parent, name, 0700) < 0)
        return errno == EEXIST ? openat(parent, name, DIR_FLAGS) : -1;
    fd = openat(parent, name, DIR_FLAGS);
    if (fd < 0 || fstat(fd, &made) < 0 || made.st_uid != geteuid())
        return fd;
    if ((geteuid() == 0 && fchown(fd, above.st_uid, above.st_gid) < 0) || fchmod(fd, (above.st_mode & 03777) | S_IRWXU) < 0)
        close_fd(&fd);
    return fd;
}

/* Opens the directory of the file, after creating those in m->rest. */
static int parent_open(const struct mount_history *m)
{
    char *copy = tc_strdup(m->rest), *rest = copy;
    int fd = fcntl(m->fd, F_DUPFD_CLOEXEC, 0);

    for (const char *name = strsep(&rest, "/"); fd >= 0 && rest; name = strsep(&rest, "/")) {
        int next = dir_create(fd, name);

        close_fd(&fd);
        fd = next;
    }
    free(copy);
    return fd;
}

static int refused(const struct mount_history *m, const char *path, int r)
{
    const char *file = cli_quote(path);

    switch (r) {
    case -TC_E_NODATA:
        return cli_fail(m->cli, geteuid() ? FAIL_PERMISSION : FAIL_NOT_FOUND, "%s: that version has just been deleted%s", file,
                        geteuid() ? ", or it belongs to another user and only root can restore it" : "");
    case -TC_E_OPNOTSUPP:
        return cli_fail(m->cli, FAIL_LIMIT, "%s: that version cannot be cloned; copy it through S3 instead", file);
    case -TC_E_MLINK:
        return cli_fail(m->cli, FAIL_REFUSED, "%s: the current file has other hard links; rename it and try again", file);
    case -TC_E_ISDIR:
        return cli_fail(m->cli, FAIL_EXISTS, "%s is not a regular file; rename it and try again", file);
    case -TC_E_CHANGED:
    case -TC_E_NOENT:
        return cli_fail(m->cli, FAIL_AGAIN, "%s: its directory was deleted during the restore; try again", file);
    default:
        return mount_report_error(m->cli, "versioned buckets", path, r);
    }
}

int bucket_restore(const struct mount_history *m, const char *path, const struct version_place *version, uint64_t *ret_id)
{
    const char *slash = strrchr(m->rest, '/');
    struct versioning_req req = {.has_ctx = true, .op = VERSIONING_RESTORE, .key = wire_str_of(m->paths[version->dir]),
                                 .name = wire_str_of(slash ? slash + 1 : m->rest), .id = version->version_id};
    int top = open(m->dirs[version->dir], O_RDONLY | O_DIRECTORY | O_CLOEXEC), dir = top < 0 ? -1 : parent_open(m), r = 1;
    struct versioning_res res = {0};
    struct stat st;

    if (dir >= 0 && fstat(top, &st) == 0) {
        req.bucket = st.st_ino;
        (void)ioctl(dir, TERCET_IOC_CLONES); /* If that fails, so does the restore. */
        r = mount_request_from(dir, top, MSG_VERSIONING, &req, &res);
    }
    close_fd(&top);
    close_fd(&dir);
    if (r == 0)
        *ret_id = res.id;
    return r ? refused(m, path, r) : 0;
}
