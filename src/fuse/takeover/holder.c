/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements holder.h. tests/model/mount-holders.c is the model.
 *
 *   outside ──dry run──► watching ──SIGTERM, and another holder serves──► exits
 *      │                  │    ▲
 *      │   it is new, or the   another holder
 *      │   supervisor is gone  takes over
 *      │   or retiring    ▼    │
 *      └──no mount──────► serving ──SIGTERM, and nobody takes over──► unmounts
 *
 * Every step is taken under the lock. A holder kills the previous supervisor and daemon instead of asking them, so that a planned handover
 * is the same as the recovery from a crash, and works during an outage.
 */
#include "fuse/takeover/holder.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <sys/xattr.h>
#include <time.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/host/helpers.h"
#include "common/host/mountinfo.h"
#include "control/control.h"
#include "fuse/takeover/held_mount.h"
#include "fuse/takeover/upgrade_check.h"

#define WATCH_MS 100   /* Applications pause for up to this long, plus the takeover, when the serving container is killed. */
#define OUTSIDE_MS 500 /* between searches of /proc */
#define STEP_MS 10
#define LINGER_S 60
#define PROBE_S 30 /* A daemon answers the probe without its servers, so only a mount that has none takes this long. */

struct holder {
    const struct cli *cli;
    const struct holder_options *opt;
    struct supervised what;
    const char *source;
    struct mountinfo entry;
    struct held_mount mount; /* -1 while outside */
    int lock, record;
    sigset_t signals;
    pid_t child;          /* our supervisor, or 0 */
    uint64_t leave_at_ms; /* 0 until a signal arrives */
    bool said_waiting;
};

TC_NORETURN static void refuse(const struct holder *h, const char *why)
{
    _exit(cli_failed(h->cli, "cannot take over the mount on %s: %s. To replace it, stop its users and unmount it",
                     cli_quote(h->what.mountpoint), why));
}

/* A supervisor that exits has unmounted or cannot serve, so we exit too. One that was killed can be replaced. */
static void pause_for(struct holder *h, long ms)
{
    int signo = sigtimedwait(&h->signals, NULL, &(struct timespec){.tv_nsec = ms * (long)NS_PER_MS}), status;

    if (signo > 0 && signo != SIGCHLD && !h->leave_at_ms) {
        LOG_INFO("fuse", "exiting as soon as another process serves the mount", "signal=%d", signo);
        h->leave_at_ms = monotonic_ms() + (h->opt->linger_s ? h->opt->linger_s : LINGER_S) * 1000;
    }
    if (!h->child || waitpid(h->child, &status, WNOHANG) <= 0)
        return;
    if (WIFEXITED(status) || h->mount.fuse < 0)
        _exit(WIFEXITED(status) ? WEXITSTATUS(status) : CLI_FAILED);
    LOG_INFO("fuse", "this process no longer serves the mount, and stands by", "mount=%s", h->what.mountpoint);
    h->child = 0;
}

static pid_t fork_or_exit(const struct holder *h)
{
    pid_t pid = fork();

    if (pid < 0)
        _exit(cli_failed(h->cli, "cannot start a process: %s", strerror(errno)));
    return pid;
}

static bool is_mounted(struct holder *h)
{
    return mountinfo_find(h->what.mountpoint, &h->entry) && strcmp(h->entry.type, "fuse.tercet") == 0;
}

/* Returns false if the connection has ended, or if no daemon reads its requests. */
static bool has_daemon(const struct holder *h)
{
    pid_t pid = fork_or_exit(h);
    int status = 0;

    if (pid == 0) {
        (void)alarm(PROBE_S);
        _exit(getxattr(h->what.mountpoint, TERCET_XATTR_CLUSTER, NULL, 0) < 0 && (errno == ENOTCONN || errno == ECONNABORTED));
    }
    (void)waitpid(pid, &status, 0);
    return WIFEXITED(status) ? WEXITSTATUS(status) == 0 : WTERMSIG(status) != SIGALRM;
}

/* Returns false if no process has the descriptors. */
static bool copy_descriptors(struct holder *h)
{
    int r = held_mount_open(h->entry.dev, &h->mount);

    if (r < 0 && r != -ESRCH) {
        if (h->child)
            (void)kill(h->child, SIGTERM);
        _exit(cli_failed(h->cli, "cannot copy the descriptors of the mount on %s: %s; --handover needs Linux 5.6, CAP_SYS_PTRACE, and "
                         "kernel.yama.ptrace_scope below 3", cli_quote(h->what.mountpoint), strerror(-r)));
    }
    return r == 0;
}

/* The record lets other holders find us. It has no time, so tercet umount passes over it and waits for the supervisor. */
static void hold(struct holder *h)
{
    h->record = supervise_record_new(h->entry.dev, 0);
    if (h->record < 0)
        refuse(h, strerror(errno));
    role_announce(h->mount.memory, ROLE_HOLDER, getpid());
    LOG_INFO("fuse", "holding the mount", "mount=%s", h->what.mountpoint);
}

static void report_ready(const struct holder *h)
{
    if (h->opt->ready_path && mknod(h->opt->ready_path, S_IFREG | 0644, 0) < 0 && errno != EEXIST)
        LOG_ERR("fuse", "cannot create the ready file", "file=%s errno=%d", h->opt->ready_path, errno);
}

/* The supervisor limits the time that its daemon may take. */
static void take_over(struct holder *h)
{
    while (!h->child || !role_find(h->mount.memory, ROLE_SERVING, h->child)) {
        if (!h->child && held_mount_sweep(&h->mount)) {
            h->child = fork_or_exit(h);
            if (h->child == 0) {
                (void)close(h->record);
                supervise_adopted(&h->what, h->mount.fuse, h->mount.memory, h->entry.dev);
            }
        }
        pause_for(h, STEP_MS);
    }
}

/* The last ":/" ends the servers, as in find_members(). The directory may contain other colons. */
static const char *servers_end(const char *source)
{
    const char *end = NULL;

    for (const char *at = source; (at = strstr(at, ":/")); at++)
        end = at;
    return end;
}

/* Whether two sources have the same directory and a server in common. Otherwise the mount may belong to another installation. */
static bool same_filesystem(const char *a, const char *b)
{
    const char *dir_a = servers_end(a), *dir_b = servers_end(b);
    char *servers;
    bool found = false;

    if (!dir_a || !dir_b || strcmp(dir_a, dir_b) != 0)
        return strcmp(a, b) == 0;
    servers = tc_asprintf(",%.*s,", (int)(dir_b - b), b);
    for (const char *at = a; at < dir_a && !found; at += strcspn(at, ",") + 1) {
        char *server = tc_asprintf(",%.*s,", (int)MIN(strcspn(at, ","), (size_t)(dir_a - at)), at);

        found = strstr(servers, server);
        free(server);
    }
    free(servers);
    return found;
}

/* A standby leaves a mount without holders alone, because a supervisor of 0.3.0 announces neither that it serves nor that it unmounts. */
static void join(struct holder *h)
{
    if (held_mount_has_ended(&h->mount) || (h->opt->standby && !role_find(h->mount.memory, ROLE_HOLDER, 0))) {
        held_mount_close(&h->mount);
        return;
    }
    if (!same_filesystem(h->entry.source, h->source))
        refuse(h, tc_asprintf("its source is %s", cli_quote(h->entry.source)));
    if (!upgrade_check_run(h->what.argv, h->mount.memory))
        refuse(h, "this version failed its dry run");
    hold(h);
    if (!h->opt->standby)
        take_over(h);
    report_ready(h);
}

/* The probe returns once the daemon has recorded the INIT exchange, without which nobody could take over. */
static void await_new_mount(struct holder *h)
{
    while (!is_mounted(h) || !has_daemon(h) || !copy_descriptors(h)) {
        pause_for(h, WATCH_MS);
        if (h->leave_at_ms)
            (void)kill(h->child, SIGTERM);
    }
    hold(h);
    take_over(h);
    report_ready(h);
}

/* A killed daemon's thread that is stuck in the kernel keeps the connection open. MNT_FORCE ends it, and releases the applications. */
static void remove_if_dead(struct holder *h)
{
    if (!has_daemon(h)) {
        LOG_WARN("fuse", "replacing a mount that has lost its daemon; its users get ENOTCONN until they restart", "mount=%s",
                 h->what.mountpoint);
        if (umount2(h->what.mountpoint, MNT_FORCE | MNT_DETACH | UMOUNT_NOFOLLOW) < 0 && errno != EINVAL)
            refuse(h, strerror(errno));
    } else if (!h->said_waiting) {
        LOG_WARN("fuse", "the mount has no supervisor in this PID namespace; waiting until it is unmounted", "mount=%s",
                 h->what.mountpoint);
        h->said_waiting = true;
    }
}

/* Returns true in the child that is to mount. */
static bool step_outside(struct holder *h)
{
    bool mounted = is_mounted(h);

    if (mounted && copy_descriptors(h)) {
        join(h);
    } else if (mounted && !h->opt->standby) {
        remove_if_dead(h);
    } else if (!h->opt->standby) {
        h->child = fork_or_exit(h);
        if (h->child == 0)
            return true;
        await_new_mount(h);
    }
    return false;
}

/* The connection ends only when every copy of its descriptor is closed. */
TC_NORETURN static void finish(struct holder *h)
{
    held_mount_close(&h->mount);
    (void)close(h->lock);
    while (h->child && !h->leave_at_ms)
        pause_for(h, OUTSIDE_MS);
    if (h->child)
        (void)kill(h->child, SIGTERM);
    while (h->child)
        pause_for(h, OUTSIDE_MS);
    _exit(CLI_OK);
}

static void step_inside(struct holder *h)
{
    pid_t serving = role_find(h->mount.memory, ROLE_SERVING, 0);

    if (held_mount_has_ended(&h->mount)) {
        LOG_INFO("fuse", "the mount has ended", "mount=%s", h->what.mountpoint);
        finish(h);
    } else if (!serving || (!h->leave_at_ms && role_find(h->mount.memory, ROLE_RETIRING, serving))) {
        take_over(h);
    } else if (h->leave_at_ms && serving != h->child) {
        _exit(CLI_OK);
    } else if (h->leave_at_ms && monotonic_ms() < h->leave_at_ms) {
        role_announce(h->mount.memory, ROLE_RETIRING, h->child);
    } else if (h->leave_at_ms) {
        LOG_WARN("fuse", "no other process has taken over; flushing and unmounting", "mount=%s", h->what.mountpoint);
        held_mount_end(h->mount.memory);
        finish(h);
    }
}

void holder_run(const struct cli *cli, const struct holder_options *options, const struct supervised *what, const char *source)
{
    struct holder h = {.cli = cli, .opt = options, .what = *what, .source = source, .mount = {-1, -1}};

    h.lock = open(options->lock_path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (h.lock < 0)
        _exit(cli_failed(cli, "cannot open the lock file %s: %s", cli_quote(options->lock_path), strerror(errno)));
    log_setup(LOG_LEVEL_INFO, STDERR_FILENO);
    supervise_block_signals(&h.signals, NULL);
    while (h.mount.fuse >= 0 || !h.leave_at_ms) {
        if (lockf(h.lock, F_LOCK, 0) < 0)
            _exit(cli_failed(cli, "cannot lock %s: %s", cli_quote(options->lock_path), strerror(errno)));
        if (h.mount.fuse >= 0) {
            step_inside(&h);
        } else if (step_outside(&h)) {
            (void)close(h.lock);
            return;
        }
        (void)!lockf(h.lock, F_ULOCK, 0);
        pause_for(&h, h.mount.fuse >= 0 ? WATCH_MS : OUTSIDE_MS);
    }
    _exit(CLI_OK);
}
