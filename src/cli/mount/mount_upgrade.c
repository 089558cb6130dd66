/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet mount --upgrade: the program that is installed now takes the place of the one that serves a mount, while that is used
 * (docs/FUSE.md 7). Each mount is asked by a process of its own, as it may not answer.
 */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/mountinfo.h"
#include "fuse/control.h"
#include "mounts.h"

#define WAIT_MS 60000

/* In a process of its own. */
static int upgrade(const struct cli *cli, const char *dir)
{
    struct tercet_about before, after = {0};
    int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC), error = 0;

    if (fd < 0)
        return cli_failed(cli, "%s: %s", dir, strerror(errno));
    if (ioctl(fd, TERCET_IOC_ABOUT, &before) != 0)
        error = EOPNOTSUPP;
    else if (ioctl(fd, TERCET_IOC_REPLACE) != 0)
        error = errno;
    if (error == EOPNOTSUPP)
        return cli_failed(cli, "%s: its program cannot be replaced in use. Mount it again: tercet umount %s && mount %s", dir, dir, dir);
    if (ioctl(fd, TERCET_IOC_ABOUT, &after) != 0)
        return cli_failed(cli, "%s: the mount failed during the upgrade (%s); its log says why", dir, strerror(errno));
    if (after.generation == before.generation && error != ENOEXEC)
        return cli_failed(cli, "%s: %s; nothing was changed", dir,
                          error == EPERM ? "only root and who has mounted it may do that" : "not all that was written could be saved");
    if (error == ENOEXEC || after.went_back)
        return cli_failed(cli, "%s: the installed program cannot go on with this mount, so version %s does; the mount's log says why", dir,
                          after.version);
    printf("%s is served by version %s; it was version %s.\n", dir, after.version, before.version);
    return CLI_OK;
}

static int upgrade_one(const struct cli *cli, const char *dir)
{
    struct pollfd p = {.events = POLLIN};
    int status, ready;
    pid_t pid;

    (void)fflush(NULL);
    pid = fork();
    if (pid == 0) {
        status = upgrade(cli, dir);
        (void)fflush(NULL);
        _exit(status);
    }
    p.fd = pid < 0 ? -1 : (int)syscall(SYS_pidfd_open, pid, 0);
    if (p.fd < 0)
        return cli_failed(cli, "%s: %s", dir, strerror(errno));
    ready = poll(&p, 1, WAIT_MS);
    (void)close(p.fd);
    if (ready <= 0) {
        (void)kill(pid, SIGKILL);
        return cli_failed(cli, "%s does not answer, maybe as no servers are up; its program is replaced when it does", dir);
    }
    return waitpid(pid, &status, 0) == pid && WIFEXITED(status) ? WEXITSTATUS(status) : CLI_FAILED;
}

int mounts_upgrade(const struct cli *cli, const char *dir)
{
    FILE *f = dir ? NULL : fopen("/proc/self/mountinfo", "re");
    char path[PATH_MAX], seen[64][sizeof(((struct mountinfo *)0)->dev)];
    struct mountinfo m;
    int status = CLI_OK, one;
    unsigned n = 0;

    if (dir && (!realpath(dir, path) || !mountinfo_find(path, &m) || strcmp(m.type, "fuse.tercet") != 0))
        return cli_failed(cli, "%s: no Tercet filesystem is mounted here", dir);
    if (dir)
        return upgrade_one(cli, path);
    while (f && mountinfo_next(f, &m)) {
        bool again = strcmp(m.type, "fuse.tercet") != 0;

        for (unsigned i = 0; i < n; i++)
            again = again || strcmp(seen[i], m.dev) == 0; /* another place of it */
        if (again || n == ARRAY_SIZE(seen))
            continue;
        memcpy(seen[n++], m.dev, sizeof(m.dev));
        one = upgrade_one(cli, m.dir);
        status = MAX(status, one);
    }
    if (f)
        (void)fclose(f);
    if (n == 0)
        printf("No Tercet filesystem is mounted.\n");
    return status;
}
