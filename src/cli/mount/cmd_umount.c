/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet umount DIR: unmounts, and returns when all that was written is safe. umount(8) does the same through
 * umount.fuse.tercet.
 *
 *   write out ──► unmount ──► the daemon ends          Each step has what is left of --timeout.
 *                    └──► it is mounted elsewhere, too: named, and not waited for
 *
 * The mount itself is asked only by processes of their own, which can be left behind: it may not answer.
 */
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "cli/mount/mounts.h"
#include "cli/tercet.h"
#include "common/env/mountinfo.h"
#include "fuse/control.h"

#define UNMOUNT_MS 2000 /* for this step, whatever the one before took */

struct umount {
    const struct cli *cli;
    char dir[PATH_MAX];
    bool lazy, force;
    uint64_t timeout_s;
    uint64_t end_ms;
};

static uint64_t now_ms(void)
{
    struct timespec t;

    (void)clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * 1000 + (uint64_t)t.tv_nsec / 1000000;
}

/* Until the process behind @pidfd has ended, or the time is up: false. */
static bool await_end(const struct umount *u, int pidfd)
{
    struct pollfd p = {.fd = pidfd, .events = POLLIN};
    uint64_t now = now_ms();
    int r;

    do
        r = poll(&p, 1, (int)MIN(u->end_ms > now ? u->end_ms - now : 0, (uint64_t)INT_MAX));
    while (r < 0 && errno == EINTR);
    return r > 0;
}

/* What it returns, at most 255; -1: the time was up, it is killed and left behind. */
static int in_process(const struct umount *u, int (*fn)(const struct umount *u))
{
    pid_t pid = fork();
    int fd, status;

    if (pid == 0)
        _exit(fn(u));
    fd = pid < 0 ? -1 : (int)syscall(SYS_pidfd_open, pid, 0);
    if (fd >= 0 && !await_end(u, fd)) {
        (void)kill(pid, SIGKILL);
        /* It keeps the mount busy until the daemon has answered the interrupt. */
        (void)poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, UNMOUNT_MS);
        (void)close(fd);
        return -1;
    }
    if (fd >= 0)
        (void)close(fd);
    if (pid < 0 || waitpid(pid, &status, 0) < 0 || !WIFEXITED(status))
        return EAGAIN;
    return WEXITSTATUS(status);
}

/* The errno of the first write that failed. */
static int write_out(const struct umount *u)
{
    int fd;

    (void)prctl(PR_SET_NAME, "umount"); /* a mount that has not reached its servers yet answers nobody else */
    fd = open(u->dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0 || ioctl(fd, TERCET_IOC_SYNC) == 0 || errno == ENOTTY || errno == ENOSYS)
        return 0; /* there is nobody to ask, or one of a release that does not know the question */
    return errno;
}

static int unmount(const struct umount *u)
{
    /* -i: without umount.fuse.tercet, which calls us. -c: without looking at the mount point. */
    const char *const as_root[] = {"umount", u->lazy ? (u->force ? "-iclf" : "-icl") : u->force ? "-icf" : "-ic", u->dir, NULL};
    const char *const as_user[] = {"fusermount3", u->lazy ? "-uz" : "-u", u->dir, NULL};
    const char *const *argv = geteuid() == 0 ? as_root : as_user;

    (void)execvp(argv[0], (char *const *)(uintptr_t)argv);
    return 127;
}

/* Linux 6.15 tells the exit status of a process that was another's child. */
static bool ended_badly(int pidfd)
{
    struct {
        uint64_t mask, cgroup;
        uint32_t ids[11];
        int32_t exit_code;
    } info = {.mask = 1u << 3 /* PIDFD_INFO_EXIT */};

    return ioctl(pidfd, _IOC(_IOC_READ | _IOC_WRITE, 0xff, 11, sizeof(info)), &info) == 0 && (info.mask & 1u << 3) &&
           info.exit_code != 0;
}

static int await_daemon(const struct umount *u, int daemon)
{
    if (!await_end(u, daemon))
        return cli_failed(u->cli, "%s is unmounted, but its daemon is still flushing data after %llu s; it continues in the background",
                          cli_quote(u->dir),
                          (unsigned long long)u->timeout_s);
    if (ended_badly(daemon))
        return cli_failed(u->cli, "%s is unmounted, but some written data could not be saved; see the mount's log", cli_quote(u->dir));
    return 0;
}

/* It is unmounted; @written: errno, -1: not in time. */
static int await_rest(const struct umount *u, const char *dev, int daemon, int written)
{
    char *elsewhere;

    if (written > 0)
        return cli_failed(u->cli, "%s is unmounted, but some written data could not be saved: %s", cli_quote(u->dir), strerror(written));
    elsewhere = mounts_elsewhere(dev);
    if (elsewhere) {
        (void)cli_failed(u->cli, "%s is unmounted here, but still mounted on %s. Its daemon keeps running until the last mount is gone%s",
                         cli_quote(u->dir), elsewhere,
                         written ? "; some written data is not durable yet" : "");
        free(elsewhere);
        return written ? CLI_FAILED : CLI_OK;
    }
    if (daemon < 0 || (u->lazy && written == 0)) /* it lives as long as files are open */
        return CLI_OK;
    return await_daemon(u, daemon);
}

static int umount_dir(struct umount *u)
{
    uint64_t end_ms = u->end_ms;
    int daemon, written, r;
    struct mountinfo m;

    if (!mountinfo_find(u->dir, &m) || strcmp(m.type, "fuse.tercet") != 0)
        return cli_failed(u->cli, "%s is not a Tercet mount point", cli_quote(u->dir));
    daemon = mounts_daemon(u->dir, m.dev);
    written = u->force || daemon < 0 ? 0 : in_process(u, write_out);
    u->end_ms = MAX(u->end_ms, now_ms() + UNMOUNT_MS);
    r = in_process(u, unmount);
    u->end_ms = end_ms;
    if (r == 0)
        r = await_rest(u, m.dev, daemon, written);
    else if (r < 0)
        r = cli_failed(u->cli, "%s could not be unmounted within %llu s; try --force or --lazy",
                       cli_quote(u->dir), (unsigned long long)u->timeout_s);
    else
        r = cli_failed(u->cli, "cannot unmount %s; if it is busy, `fuser -m %s` shows which processes use it",
                       cli_quote(u->dir), cli_quote(u->dir));
    if (daemon >= 0)
        (void)close(daemon);
    return r;
}

int cmd_umount(int argc, char **argv)
{
    struct umount u = {.timeout_s = 60};
    bool json = false;
    const struct cli_option options[] = {
        {.name = "lazy", .letter = 'l', .text = "detach now, even if files are open", .flag = &u.lazy},
        {.name = "force", .letter = 'f', .text = "abort system calls that are blocked on the mount", .flag = &u.force},
        {.name = "timeout", .value = "SECONDS", .text = "how long to wait for written data to be flushed", .by_default = "60",
         .number = &u.timeout_s, .unit_ns = NS_PER_S},
        OPTION_JSON(&json),
        {0},
    };
    struct cli cli = {
        .program = "tercet umount",
        .synopsis = "[--lazy] [--force] [--timeout=SECONDS] DIR",
        .summary = "Unmount DIR and wait until all written data is durable. The exit status is 1 if any could not be saved.",
        .options = options,
        .examples = "tercet umount /mnt/tercet\n"
                    "tercet umount --force /mnt/tercet       # when the servers are unreachable",
    };
    int status = 0;
    size_t len;

    if (!cli_parse(&cli, argc, argv, &status))
        return status;
    if (cli.n_args != 1)
        return cli_usage_error(&cli, "expected one mount point");
    u.cli = &cli;
    u.end_ms = now_ms() + MIN(u.timeout_s, (uint64_t)INT_MAX) * 1000;
    len = strlen(cli.args[0]);
    while (len > 1 && cli.args[0][len - 1] == '/') /* realpath() would ask the mount whether it is a directory */
        cli.args[0][--len] = '\0';
    if (!realpath(cli.args[0], u.dir)) {
        /* The mount point of a dead daemon cannot be looked at: take it as it is written. */
        if (errno != ENOTCONN)
            return cli_failed(&cli, "%s: %s", cli_quote(cli.args[0]), strerror(errno));
        snprintf(u.dir, sizeof u.dir, "%s", cli.args[0]);
    }
    status = umount_dir(&u);
    if (json)
        printf("{\"unmounted\": %s}\n", status == 0 ? "true" : "false");
    return status;
}
