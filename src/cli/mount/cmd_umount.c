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
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "cli/mount/mount_daemon.h"
#include "cli/mount/mount_table.h"
#include "cli/tercet.h"
#include "common/host/mountinfo.h"
#include "control/control.h"

#define UNMOUNT_NS (2 * NS_PER_S) /* for this step, whatever the one before took */
#define CLEAN_NS (3 * NS_PER_S)   /* for the flush of a mount that has nothing to write, which still needs the servers */

/* The result of write_out(), unless it is the errno of a write that failed. */
enum {
    FLUSH_DONE = 0,
    FLUSH_LATE = -1,       /* as returned by process_run() */
    FLUSH_LOST = 253,      /* the mount has lost data earlier, and no application has been told */
    FLUSH_NO_ANSWER = 254, /* the mount gave up waiting for its servers */
    FLUSH_NOT_ASKED = 255, /* because of --force, missing permissions, or a daemon of the first release */
};

static bool lazy, force;
static uint64_t timeout_s = 60;

struct umount {
    const struct cli *cli;
    const char *dir;
    uint64_t instance; /* from mountinfo_instance(), before the unmount */
    uint64_t end_ns;   /* when --timeout expires */
};

static int write_out(void *dir)
{
    struct stat st;
    int fd;

    (void)prctl(PR_SET_NAME, "umount"); /* a mount that has not reached its servers yet answers nobody else */
    fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0 && errno == ENOTDIR && stat(dir, &st) == 0 && S_ISREG(st.st_mode)) /* a bind mount of one file */
        fd = open(dir, O_RDONLY | O_CLOEXEC);
    if (fd < 0 && (errno == ENOTCONN || errno == ECONNABORTED))
        return FLUSH_DONE; /* The mount is dead or has never connected, so it holds no data. */
    if (fd < 0)
        return errno == ETIMEDOUT || errno == EIO ? FLUSH_NO_ANSWER : FLUSH_NOT_ASKED;
    if (ioctl(fd, TERCET_IOC_SYNC) == 0)
        return FLUSH_DONE;
    return errno == ENOTTY || errno == ENOSYS ? FLUSH_NOT_ASKED : errno;
}

static bool mount_says(const char *dir, enum tercet_field field, const char *word)
{
    char value[TERCET_CLUSTER_SIZE] = "";
    const ssize_t n = getxattr(dir, TERCET_XATTR_CLUSTER, value, sizeof value - 1);

    return n > 0 && strcmp(tercet_cluster_field(value, (size_t)n, field), word) == 0;
}

static int is_clean(void *dir)
{
    return mount_says(dir, TERCET_FIELD_CLEAN, TERCET_CLEAN);
}

static int has_lost(void *dir)
{
    return mount_says(dir, TERCET_FIELD_LOST, TERCET_LOST);
}

static bool is_loss(int written)
{
    return written > 0 && written < FLUSH_NO_ANSWER;
}

/* Returns the result of write_out(). A clean mount does not wait out an outage, as when all machines shut down together. */
static int flush(char *dir, uint64_t end_ns)
{
    const uint64_t soon_ns = MIN(end_ns, monotonic_ns() + CLEAN_NS);

    if (process_run(is_clean, dir, soon_ns) == true) {
        const int written = process_run(write_out, dir, soon_ns);

        if (written != FLUSH_LATE)
            return written;
        if (process_run(is_clean, dir, monotonic_ns() + UNMOUNT_NS) == true)
            return FLUSH_DONE;
    }
    return process_run(write_out, dir, end_ns);
}

/* A flush does not show a loss that an earlier one has reported, and during an outage it shows nothing. */
static int flush_and_check(char *dir, uint64_t end_ns)
{
    const int written = flush(dir, end_ns);

    return !is_loss(written) && process_run(has_lost, dir, monotonic_ns() + UNMOUNT_NS) == true ? FLUSH_LOST : written;
}

static int unmount(void *dir)
{
    /* -i: without umount.fuse.tercet, which calls us. -c: without looking at the mount point. */
    const char *const as_root[] = {"umount", lazy ? (force ? "-iclf" : "-icl") : force ? "-icf" : "-ic", dir, NULL};
    const char *const as_user[] = {"fusermount3", lazy ? "-uz" : "-u", dir, NULL};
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

    if (!process_await(daemon->pidfd, u->end_ns))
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

    if (is_loss(written))
        return cli_fail(u->cli, FAIL_INCOMPLETE, "%s is unmounted, but some written data could not be saved: %s", cli_quote(u->dir),
                        written == FLUSH_LOST ? "it was discarded earlier; see the mount's log" : strerror(written));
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

static int umount_dir(const struct cli *cli, struct mountinfo *m)
{
    const struct umount *u = &(struct umount){.cli = cli, .dir = m->dir, .instance = mountinfo_instance(m->dev),
                                              .end_ns = monotonic_ns() + MIN(timeout_s, (uint64_t)INT_MAX) * NS_PER_S};
    struct mount_daemon daemon = mount_daemon_open(m, u->instance);
    int written = FLUSH_NOT_ASKED, r;

    if (!force || daemon.record < 0) /* With --force, the mount is asked briefly, and only if the daemon's outcome may stay unknown. */
        written = flush_and_check(m->dir, force ? monotonic_ns() + UNMOUNT_NS : u->end_ns);
    r = process_run(unmount, m->dir, MAX(u->end_ns, monotonic_ns() + UNMOUNT_NS));
    if (r == 0)
        r = await_rest(u, m->dev, &daemon, written);
    else if (r < 0)
        r = cli_fail(u->cli, FAIL_UNREACHABLE, "%s could not be unmounted within %llu s; try --force or --lazy", cli_quote(u->dir),
                     (unsigned long long)timeout_s);
    else
        r = cli_fail(u->cli, FAIL_SYSTEM, "cannot unmount %s; if it is busy, `fuser -m %s` shows which processes use it%s",
                     cli_quote(u->dir), cli_quote(u->dir),
                     is_loss(written) ? ". In addition, some written data could not be saved; see the mount's log" : "");
    mount_daemon_close(&daemon);
    return r;
}

static int run(struct context *c)
{
    const char *dir = c->cli->args[0];
    struct mountinfo m;
    int r = mounts_find(dir, &m), status;

    if (r < 0 && r != -EINVAL)
        return cli_fail_on(c->cli, dir, r);
    status = r < 0 ? cli_fail(c->cli, FAIL_NOT_TERCET, "%s is not a Tercet mount point", cli_quote(dir)) : umount_dir(c->cli, &m);
    if (c->json)
        json_print_line(json_pack("{s:b}", "unmounted", status == 0));
    return status;
}

static const struct cli_option options[] = {
    {.name = "lazy", .letter = 'l', .text = "detach now, even if files are open", .flag = &lazy},
    {.name = "force", .letter = 'f', .text = "skip the initial flush, and as root, abort system calls that are blocked on the mount",
     .flag = &force},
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
