/* SPDX-License-Identifier: Apache-2.0 */
/* Checks that paths and descriptors are on a Tercet mount, and builds the paths of snapshots (see mount_path.h). */
#include "control/mount_path.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "common/host/mountinfo.h"
#include "common/wire/schema.h"
#include "control/control.h"

/* The mount table is consulted first, so that a foreign filesystem receives none of our ioctls. A chroot may lack the table. */
bool mount_has_fd(int fd)
{
    struct tercet_about about;
    struct mountinfo info;
    struct statfs fs;
    struct statx st;
    bool found = false;
    char dev[sizeof(info.dev)];
    FILE *table;

    if (statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, 0, &st) < 0)
        return false;
    (void)snprintf(dev, sizeof(dev), "%u:%u", st.stx_dev_major, st.stx_dev_minor);
    table = fopen("/proc/self/mountinfo", "re");
    while (table && !found && mountinfo_next(table, &info))
        found = strcmp(info.dev, dev) == 0;
    if (table)
        (void)fclose(table);
    if (found)
        return strcmp(info.type, "fuse.tercet") == 0;
    return fstatfs(fd, &fs) == 0 && fs.f_type == FUSE_SUPER_MAGIC && ioctl(fd, TERCET_IOC_ABOUT, &about) == 0;
}

int mount_not_tercet(const struct cli *cli, const char *path)
{
    return cli_fail(cli, FAIL_NOT_TERCET, "%s is not on a Tercet mount", cli_quote(path));
}

bool mount_of_other_cluster(const struct cli *cli, const char *path, const char *mounted, const char *asked)
{
    if (!*mounted || !*asked || strcmp(mounted, asked) == 0)
        return false;
    (void)cli_fail(cli, FAIL_CONFIG, "%s is on a mount of a different Tercet cluster; select that cluster with --config or --servers",
                   cli_quote(path));
    return true;
}

void mount_snapdir(int fd, char ret_snapdir[NAME_MAX + 1])
{
    struct tercet_snapdir answer = {0};
    bool known = ioctl(fd, TERCET_IOC_SNAPDIR, &answer) == 0; /* Mounts of earlier releases always use the default name. */

    (void)snprintf(ret_snapdir, NAME_MAX + 1, "%.*s", NAME_MAX, known ? answer.name : SNAPSHOTS_NAME);
}

int mount_dir_open(const struct cli *cli, const char *dir, char ret_snapdir[NAME_MAX + 1])
{
    int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

    if (fd < 0) {
        (void)cli_fail_on(cli, dir, errno);
        return -1;
    }
    if (!mount_has_fd(fd)) {
        (void)close(fd);
        (void)mount_not_tercet(cli, dir);
        return -1;
    }
    if (ret_snapdir)
        mount_snapdir(fd, ret_snapdir);
    return fd;
}

char *mount_snapshot_path(const struct cli *cli, const char *dir, const char *name)
{
    char snapdir[NAME_MAX + 1], *path = NULL;
    int fd = mount_dir_open(cli, dir, snapdir);
    struct stat st;

    if (fd < 0)
        return NULL;
    if (!*snapdir)
        (void)cli_fail(cli, FAIL_REFUSED, "%s is on a mount that hides snapshots (snapdir=none); use a mount without that option",
                       cli_quote(dir));
    else if (fstat(fd, &st) == 0 && ino_is_view(st.st_ino))
        (void)cli_fail(cli, FAIL_REFUSED, "%s is inside a snapshot; use the live directory instead", cli_quote(dir));
    else if (fstatat(fd, snapdir, &st, AT_SYMLINK_NOFOLLOW) == 0 && !ino_is_view(st.st_ino))
        (void)cli_fail(cli, FAIL_REFUSED, "%s contains a stored '%s' that hides its snapshots; rename it, or use a mount with -o "
                       "snapdir=NAME", cli_quote(dir), snapdir);
    else
        path = tc_asprintf("%s/%s/%s", dir, snapdir, name);
    (void)close(fd);
    return path;
}
