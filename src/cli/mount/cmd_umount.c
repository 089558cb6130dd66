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
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "cli/mount/mount_daemon.h"
#include "cli/mount/mount_table.h"
#include "cli/tercet.h"
#include "common/env/mountinfo.h"
#include "fuse/control.h"

#define UNMOUNT_MS 2000 /* for this step, whatever the one before took */

/* The result of write_out(), unless it is the errno of a write that failed. */
enum {
    FLUSH_DONE = 0,
    FLUSH_LATE = -1,       /* as returned by in_process() */
    FLUSH_NO_ANSWER = 254, /* the mount gave up waiting for its servers */
    FLUSH_NOT_ASKED = 255, /* because of --force, missing permissions, or a daemon of the first release */
};

static bool lazy, force;
static uint64_t timeout_s = 60;

struct umount {
    const struct cli *cli;
    const char *dir;
    uint64_t instance; /* from mounts_instance(), before the unmount */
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

static int write_out(const struct umount *u)
{
    struct stat st;
    int fd;

    (void)prctl(PR_SET_NAME, "umount"); /* a mount that has not reached its servers yet answers nobody else */
    fd = open(u->dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0 && errno == ENOTDIR && stat(u->dir, &st) == 0 && S_ISREG(st.st_mode)) /* a bind mount of one file */
        fd = open(u->dir, O_RDONLY | O_CLOEXEC);
    if (fd < 0 && (errno == ENOTCONN || errno == ECONNABORTED))
        return FLUSH_DONE; /* The mount is dead or has never connected, so it holds no data. */
    if (fd < 0)
        return errno == ETIMEDOUT || errno == EIO ? FLUSH_NO_ANSWER : FLUSH_NOT_ASKED;
    if (ioctl(fd, TERCET_IOC_SYNC) == 0)
        return FLUSH_DONE;
    return errno == ENOTTY || errno == ENOSYS ? FLUSH_NOT_ASKED : errno;
}

static int unmount(const struct umount *u)
{
    /* -i: without umount.fuse.tercet, which calls us. -c: without looking at the mount point. */
    const char *const as_root[] = {"umount", lazy ? (force ? "-iclf" : "-icl") : force ? "-icf" : "-ic", u->dir, NULL};
    const char *const as_user[] = {"fusermount3", lazy ? "-uz" : "-u", u->dir, NULL};
    const char *const *argv = geteuid() == 0 ? as_root : as_user;

    (void)execvp(argv[0], (char *const *)(uintptr_t)argv);
    return 127;
}

static int unconfirmed(const struct umount *u)
{
    return cli_fail(u->cli, FAIL_INCOMPLETE, "%s is unmounted, but its daemon could not confirm that all written data is durable; see the "
                    "mount's log", cli_quote(u->dir));
}

static int await_daemon(const struct umount *u, const struct mount_daemon *daemon, int written)
{
    enum daemon_outcome outcome;

    if (!await_end(u, daemon->pidfd))
        return cli_fail(u->cli, FAIL_INCOMPLETE, "%s is unmounted, but its daemon is still flushing data after %llu s; it continues in the "
                        "background", cli_quote(u->dir), (unsigned long long)timeout_s);
    outcome = mount_daemon_outcome(daemon);
    if (outcome == DAEMON_FAILED)
        return cli_fail(u->cli, FAIL_INCOMPLETE, "%s is unmounted, but some written data could not be saved; see the mount's log",
                        cli_quote(u->dir));
    return outcome == DAEMON_UNKNOWN && (written == FLUSH_LATE || written == FLUSH_NO_ANSWER) ? unconfirmed(u) : CLI_OK;
}

/* It is unmounted; @written: the result of write_out(). */
static int await_rest(const struct umount *u, const char *dev, const struct mount_daemon *daemon, int written)
{
    bool may_stay = written == FLUSH_DONE || force; /* The daemon need not be waited for if others still use it. */
    char *elsewhere;

    if (written > 0 && written < FLUSH_NO_ANSWER)
        return cli_fail(u->cli, FAIL_INCOMPLETE, "%s is unmounted, but some written data could not be saved: %s", cli_quote(u->dir),
                        strerror(written));
    elsewhere = mounts_elsewhere(dev, u->instance);
    if (elsewhere) {
        (void)cli_fail(u->cli, FAIL_INCOMPLETE, "%s is unmounted here, but still mounted on %s. Its daemon keeps running until the last "
                       "mount is gone%s", cli_quote(u->dir), elsewhere, may_stay ? "" : "; some written data may not be durable yet");
        free(elsewhere);
        return may_stay ? CLI_OK : CLI_FAILED;
    }
    if (lazy && may_stay) /* it lives as long as files are open */
        return CLI_OK;
    if (daemon->pidfd < 0)
        return written == FLUSH_DONE ? CLI_OK : unconfirmed(u);
    return await_daemon(u, daemon, written);
}

static int umount_dir(struct umount *u, const struct mountinfo *m)
{
    struct mount_daemon daemon = mount_daemon_open(m);
    uint64_t end_ms = u->end_ms;
    int written, r;

    u->dir = m->dir;
    u->instance = mounts_instance(m->dev);
    if (force) /* The mount is asked briefly, and only if the daemon's exit status may not become known. */
        u->end_ms = now_ms() + UNMOUNT_MS;
    written = force && daemon.record >= 0 ? FLUSH_NOT_ASKED : in_process(u, write_out);
    u->end_ms = MAX(end_ms, now_ms() + UNMOUNT_MS);
    r = in_process(u, unmount);
    u->end_ms = end_ms;
    if (r == 0)
        r = await_rest(u, m->dev, &daemon, written);
    else if (r < 0)
        r = cli_fail(u->cli, FAIL_UNREACHABLE, "%s could not be unmounted within %llu s; try --force or --lazy", cli_quote(u->dir),
                     (unsigned long long)timeout_s);
    else
        r = cli_failed(u->cli, "cannot unmount %s; if it is busy, `fuser -m %s` shows which processes use it",
                       cli_quote(u->dir), cli_quote(u->dir));
    mount_daemon_close(&daemon);
    return r;
}

static int run(struct context *c)
{
    struct umount u = {.cli = c->cli, .end_ms = now_ms() + MIN(timeout_s, (uint64_t)INT_MAX) * 1000};
    const char *dir = c->cli->args[0];
    struct mountinfo m;
    int r = mounts_find(dir, &m), status;

    if (r < 0 && r != -EINVAL)
        return cli_fail_on(c->cli, dir, r);
    status = r < 0 ? cli_fail(c->cli, FAIL_NOT_TERCET, "%s is not a Tercet mount point", cli_quote(dir)) : umount_dir(&u, &m);
    if (c->json)
        json_print_line(json_pack("{s:b}", "unmounted", status == 0));
    return status;
}

static const struct cli_option options[] = {
    {.name = "lazy", .letter = 'l', .text = "detach now, even if files are open", .flag = &lazy},
    {.name = "force", .letter = 'f', .text = "abort system calls that are blocked on the mount", .flag = &force},
    {.name = "timeout", .value = "SECONDS", .text = "how long to wait for written data to be flushed", .by_default = "60",
     .number = &timeout_s, .unit_ns = NS_PER_S},
    {0},
};

const struct family umount_command = {
    .name = "umount",
    .brief = "flush all pending writes and unmount",
    .summary = "Unmount DIR and wait until all written data is durable. The exit status is 1 if any could not be saved.",
    .examples = "tercet umount /mnt/tercet\n"
                "tercet umount --force /mnt/tercet       # when the servers are unreachable",
    .options = options,
    .commands = ONE_ROW(.args = "DIR", .options = "*", .changes = true, .run = run),
};
