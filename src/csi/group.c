/* SPDX-License-Identifier: Apache-2.0 */
/* Implements group.h. */
#include "csi/group.h"

#include <dirent.h>
#include <errno.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* Returns 1, 0 or a negative errno. */
static int has_entries(int fd)
{
    DIR *dir = fdopendir(dup(fd));
    const struct dirent *entry;
    int r;

    if (!dir)
        return -errno;
    do {
        errno = 0;
        entry = readdir(dir);
    } while (entry && (strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0));
    r = entry ? 1 : -errno;
    (void)closedir(dir);
    return r;
}

/* A user's private directory keeps its permissions once it has data, because PostgreSQL refuses to start if they exceed 0750. */
static int change(int fd, gid_t group)
{
    struct stat st;
    mode_t mode;
    int private;

    if (fstat(fd, &st) < 0)
        return -errno;
    private = st.st_uid != 0 && !(st.st_mode & (S_IWGRP | S_IRWXO)) ? has_entries(fd) : 0;
    if (private < 0)
        return private;
    mode = st.st_mode | S_ISGID | (private ? 0 : S_IRWXG);
    if (st.st_gid == group && st.st_mode == mode)
        return 0;
    /* The group changes first, so that the former one never gains permissions. */
    return fchown(fd, (uid_t)-1, group) < 0 || fchmod(fd, mode & ALLPERMS) < 0 || fsync(fd) < 0 ? -errno : 0;
}

int group_apply(struct call *call, const struct volume *v, gid_t group)
{
    int r = change(v->data, group);

    return r < 0 ? call_fail(call, GRPC_UNAVAILABLE, "cannot apply the fsGroup %u to volume %s: %s", group, v->id, strerror(-r)) : 0;
}
