/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The supervisor process, which restarts a mount's daemon after a crash or for an upgrade, and the daemon's messages to it (supervise.h).
 *
 *   daemon ──mounted──► supervised ──killed──► a new daemon, after a pause that grows with each crash
 *                           │  └──DAEMON_REPLACE──► the installed program ──fails──► the previous program
 *                           └──exits──► the supervisor exits with the same status
 *
 * A daemon whose main thread has exited may have other threads that are stuck in the kernel (FUSE.md 3.1). The supervisor does not wait for
 * them, because only the next daemon can answer the requests that they are waiting for.
 */
#include "fuse/takeover/supervise.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/host/helpers.h"
#include "common/host/takeover_memory.h"
#include "common/host/mountinfo.h"
#include "control/control.h"
#include "fuse/takeover/held_mount.h"

#define FOLLOWS "TERCET_FOLLOWS" /* in the environment of a daemon that takes over */
#define QUICK_MAX 10             /* consecutive crashes without a healthy daemon, after which the mount is aborted */
#define PAUSE_MS 50              /* From the third consecutive crash on, the pause is this, doubled for each crash. */
#define PAUSE_MAX_MS 2000
#define LOOK_MS 1000
#define BEGIN_MS 30000 /* the time limit for a takeover, in which a program that does not support one might hang */

struct supervisor {
    const struct supervised *s;
    pid_t pid; /* of the daemon; 0 while there is none */
    int memory, fuse, talk, signals, record;
    uint64_t started, start_at;
    unsigned quick;
    bool leaving;   /* A signal has asked for the mount to end. */
    bool replacing; /* The installed program has been started for an upgrade, and has not taken over yet. */
    bool last_try;  /* the installed program was started because the supervisor's own cannot take over any more */
    bool there;     /* The current daemon has reported that it serves the mount. */
};

/* ---- the daemon's side ------------------------------------------------------------------------------------------------- */

static void tell(int talk, char word, int fd)
{
    union {
        struct cmsghdr h;
        char room[CMSG_SPACE(sizeof(int))];
    } control = {0};
    struct iovec iov = {&word, 1};
    struct msghdr m = {.msg_iov = &iov, .msg_iovlen = 1};

    if (fd >= 0) {
        m.msg_control = &control;
        m.msg_controllen = sizeof(control);
        control.h = (struct cmsghdr){.cmsg_len = CMSG_LEN(sizeof(int)), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS};
        memcpy(CMSG_DATA(&control.h), &fd, sizeof(fd));
    }
    if (sendmsg(talk, &m, MSG_NOSIGNAL) < 0)
        LOG_WARN("fuse", "the supervisor has exited; this daemon will not be restarted if it crashes", "errno=%d", errno);
}

void supervisor_mounted(const struct supervisor_link *k, int fuse)
{
    if (k->talk >= 0)
        tell(k->talk, SUPERVISOR_MOUNTED, k->fuse >= 0 ? -1 : fuse);
}

void supervisor_record(struct supervisor_link *k, const char *mountpoint)
{
    struct tercet_record r = {.mounted_ms = monotonic_ms()};
    struct mountinfo m;

    if (k->record < 0)
        return;
    if (mountinfo_find(mountpoint, &m)) {
        (void)snprintf(r.dev, sizeof(r.dev), "%s", m.dev);
        r.instance = mountinfo_instance(m.dev);
    }
    if (pwrite(k->record, &r, sizeof(r), 0) < 0)
        LOG_WARN("fuse", "cannot write the record that identifies this daemon to tercet umount", "errno=%d", errno);
    (void)close(k->record);
    k->record = -1;
}

void supervisor_healthy(const struct supervisor_link *k)
{
    if (k->talk >= 0)
        tell(k->talk, 'w', -1);
}

void supervisor_leave(const struct supervisor_link *k)
{
    char word;

    if (k->talk < 0)
        return;
    tell(k->talk, 'l', -1);
    while (recv(k->talk, &word, 1, 0) < 0 && errno == EINTR)
        ;
}

char *supervise_variable(const struct supervisor_link *k, char why)
{
    return tc_asprintf(FOLLOWS "=%d,%d,%d,%c", k->memory, k->fuse, k->talk, why);
}

bool supervise_inherited(struct supervisor_link *ret)
{
    const char *text = getenv(FOLLOWS);
    char why = 0;

    *ret = (struct supervisor_link){.memory = -1, .fuse = -1, .talk = -1, .record = -1};
    if (!text || sscanf(text, "%d,%d,%d,%c", &ret->memory, &ret->fuse, &ret->talk, &why) != 4)
        return false;
    (void)unsetenv(FOLLOWS);
    ret->replaced = why == 'r';
    ret->went_back = why == 'b';
    (void)fcntl(ret->memory, F_SETFD, FD_CLOEXEC);
    (void)fcntl(ret->fuse, F_SETFD, FD_CLOEXEC);
    (void)fcntl(ret->talk, F_SETFD, FD_CLOEXEC);
    return true;
}

/* ---- the supervisor ---------------------------------------------------------------------------------------------------- */

static void start(struct supervisor *s, const char *program, char why)
{
    int pair[2];

    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) != 0) {
        s->start_at = monotonic_ms() + LOOK_MS;
        return;
    }
    s->pid = fork();
    if (s->pid == 0) {
        (void)putenv(supervise_variable(&(struct supervisor_link){.memory = s->memory, .fuse = s->fuse, .talk = pair[1]}, why));
        (void)fcntl(s->memory, F_SETFD, 0);
        (void)fcntl(s->fuse, F_SETFD, 0);
        (void)fcntl(pair[1], F_SETFD, 0);
        (void)execv(program, (char *const *)(uintptr_t)s->s->argv);
        _exit(DAEMON_REFUSES);
    }
    (void)close(pair[1]);
    if (s->talk >= 0)
        (void)close(s->talk);
    s->talk = pair[0];
    s->there = false;
    s->started = monotonic_ms();
    s->start_at = s->pid < 0 ? s->started + LOOK_MS : 0;
    s->pid = s->pid < 0 ? 0 : s->pid;
    if (s->pid && s->leaving)
        (void)kill(s->pid, SIGTERM); /* The signal stays blocked until the daemon can flush its data. */
}

/* Aborts the FUSE connection, so that all system calls on the mount fail, including those that would otherwise hang. */
TC_NORETURN static void give_up(const struct supervisor *s, const char *why)
{
    struct pollfd gone = {.fd = s->fuse};
    struct tercet_record r = {0};
    char path[96];
    int fd = -1;

    if (role_find(s->memory, ROLE_HOLDER, 0)) { /* The connection ends when the last holder has failed too. */
        LOG_ERR("fuse", "leaving the mount to its other holders, if any", "mount=%s why=\"%s\"", s->s->mountpoint, why);
        _exit(CLI_FAILED);
    }
    LOG_ERR("fuse", "aborting the mount; mount it again to restore access", "mount=%s why=\"%s\"", s->s->mountpoint, why);
    /* Another mount may have taken the path, and also the device number once this connection has ended. */
    if (poll(&gone, 1, 0) == 0 && pread(s->record, &r, sizeof(r), 0) > 0 && strchr(r.dev, ':')) {
        (void)snprintf(path, sizeof(path), "/sys/fs/fuse/connections/%s/abort", strchr(r.dev, ':') + 1);
        fd = open(path, O_WRONLY | O_CLOEXEC);
    }
    if (fd >= 0 && write(fd, "1", 1) != 1)
        LOG_WARN("fuse", "cannot abort the FUSE connection", "errno=%d", errno);
    _exit(CLI_FAILED);
}

/* Dies of the signal that killed the daemon, so that the parent sees what it would without a supervisor. */
TC_NORETURN static void die_of(int signo)
{
    const struct rlimit none = {0};
    sigset_t set;

    (void)setrlimit(RLIMIT_CORE, &none);
    (void)signal(signo, SIG_DFL);
    (void)sigemptyset(&set);
    (void)sigaddset(&set, signo);
    (void)sigprocmask(SIG_UNBLOCK, &set, NULL);
    (void)raise(signo);
    _exit(CLI_FAILED);
}

static void daemon_died(struct supervisor *s)
{
    uint64_t now = monotonic_ms();

    s->pid = 0;
    s->quick++;
    LOG_WARN("fuse", "the mount daemon died; starting a new one to take over", "mount=%s", s->s->mountpoint);
    if (s->quick > QUICK_MAX)
        give_up(s, "its daemon keeps crashing");
    s->start_at = now + (s->quick > 2 ? MIN((uint64_t)PAUSE_MS << s->quick, PAUSE_MAX_MS) : 0);
}

static void daemon_ended(struct supervisor *s, int status)
{
    s->pid = 0;
    if (WIFSIGNALED(status) && s->fuse < 0)
        die_of(WTERMSIG(status));
    if (s->replacing) {
        s->replacing = false;
        LOG_ERR("fuse", "the installed version cannot take over the mount; continuing with the previous version",
                "program=%s", s->s->argv[0]);
        start(s, "/proc/self/exe", 'b');
    } else if (WIFSIGNALED(status)) {
        daemon_died(s);
    } else if (WEXITSTATUS(status) == DAEMON_REPLACE && s->fuse >= 0) {
        s->replacing = true;
        start(s, s->s->argv[0], 'r');
    } else if (s->fuse >= 0 && !s->there && !s->last_try) { /* its libraries may have been removed */
        s->last_try = true;
        LOG_WARN("fuse", "the original version cannot take over the mount; trying the installed version", "program=%s", s->s->argv[0]);
        start(s, s->s->argv[0], 'd');
    } else if (s->fuse >= 0 && !s->there) {
        give_up(s, "no daemon can take it over");
    } else {
        uint64_t succeeded = WEXITSTATUS(status) == 0;

        (void)!pwrite(s->record, &succeeded, sizeof(succeeded), offsetof(struct tercet_record, succeeded));
        _exit(WEXITSTATUS(status));
    }
}

static bool is_zombie(pid_t pid, int *ret_status)
{
    char path[32], text[1280];
    const char *state;
    ssize_t n;
    int fd;

    (void)snprintf(path, sizeof(path), "/proc/%d/stat", (int)pid);
    fd = open(path, O_RDONLY | O_CLOEXEC);
    n = fd >= 0 ? read(fd, text, sizeof(text) - 1) : 0;
    text[n > 0 ? n : 0] = '\0';
    if (fd >= 0)
        (void)close(fd);
    state = strrchr(text, ')');
    if (!state || !state[1] || state[2] != 'Z')
        return false;
    *ret_status = (int)strtol(strrchr(text, ' '), NULL, 10); /* the last field is the wait status */
    return true;
}

/* Detects a daemon whose main thread has exited while other threads are stuck, for which no SIGCHLD arrives. */
static void look(struct supervisor *s)
{
    int status;

    if (!is_zombie(s->pid, &status))
        return;
    if (waitpid(s->pid, &status, WNOHANG) > 0 || (WIFEXITED(status) && WEXITSTATUS(status) == DAEMON_REPLACE))
        daemon_ended(s, status);
    else
        daemon_died(s);
}

static void on_signal(struct supervisor *s)
{
    struct signalfd_siginfo info;
    int status;
    pid_t pid;

    while (read(s->signals, &info, sizeof(info)) == sizeof(info)) {
        if (info.ssi_signo == SIGCHLD)
            continue;
        s->leaving = true;
        if (s->pid)
            (void)kill(s->pid, (int)info.ssi_signo);
        else
            start(s, "/proc/self/exe", 'd');
    }
    while ((pid = waitpid(-1, &status, WNOHANG)) > 0) {
        if (pid == s->pid)
            daemon_ended(s, status);
    }
}

static void on_word(struct supervisor *s)
{
    union {
        struct cmsghdr h;
        char room[CMSG_SPACE(sizeof(int))];
    } control = {0};
    char word = 0;
    struct iovec iov = {&word, 1};
    struct msghdr m = {.msg_iov = &iov, .msg_iovlen = 1, .msg_control = &control, .msg_controllen = sizeof(control)};

    if (recvmsg(s->talk, &m, MSG_CMSG_CLOEXEC) <= 0) {
        (void)close(s->talk); /* The daemon is exiting, and SIGCHLD will follow. */
        s->talk = -1;
    } else if (word == SUPERVISOR_MOUNTED) {
        s->replacing = s->last_try = false;
        s->there = true;
        role_announce(s->memory, ROLE_SERVING, getpid());
        if (m.msg_controllen >= CMSG_LEN(sizeof(int)) && s->fuse < 0)
            memcpy(&s->fuse, CMSG_DATA(&control.h), sizeof(int));
    } else if (word == 'w') {
        s->quick = 0;
    } else if (word == 'l') {
        held_mount_end(s->memory);
        if (s->fuse >= 0)
            (void)close(s->fuse);
        s->fuse = -1;
        (void)!send(s->talk, &word, 1, MSG_NOSIGNAL);
    }
}

TC_NORETURN static void run(struct supervisor *s)
{
    for (;;) {
        struct pollfd p[2] = {{.fd = s->signals, .events = POLLIN}, {.fd = s->talk, .events = POLLIN}};
        uint64_t now = monotonic_ms();
        int wait = LOOK_MS, n;

        if (!s->pid)
            wait = s->start_at > now ? (int)(s->start_at - now) : 0;
        n = poll(p, 2, wait);
        if (p[1].revents)
            on_word(s);
        if (p[0].revents)
            on_signal(s);
        if (!s->pid && monotonic_ms() >= s->start_at)
            start(s, "/proc/self/exe", 'd');
        else if (n == 0 && s->pid && s->fuse >= 0)
            look(s);
        if (s->pid && s->fuse >= 0 && !s->there && monotonic_ms() > s->started + BEGIN_MS)
            (void)kill(s->pid, SIGKILL);
    }
}

void supervise_block_signals(sigset_t *ret, sigset_t *ret_previous)
{
    (void)sigemptyset(ret);
    (void)sigaddset(ret, SIGCHLD);
    (void)sigaddset(ret, SIGTERM);
    (void)sigaddset(ret, SIGINT);
    (void)sigaddset(ret, SIGHUP);
    (void)sigprocmask(SIG_BLOCK, ret, ret_previous);
}

int supervise_record_new(const char *dev, uint64_t mounted_ms)
{
    struct tercet_record r = {.mounted_ms = mounted_ms, .instance = mountinfo_instance(dev)};
    int fd = memfd_create(TERCET_RECORD, MFD_CLOEXEC);

    (void)snprintf(r.dev, sizeof(r.dev), "%s", dev);
    if (fd < 0 || pwrite(fd, &r, sizeof(r), 0) == sizeof(r))
        return fd;
    (void)close(fd);
    return -1;
}

void supervise_adopted(const struct supervised *what, int fuse, int memory, const char *dev)
{
    struct supervisor s = {.s = what, .fuse = fuse, .memory = memory, .talk = -1,
                           .record = supervise_record_new(dev, monotonic_ms())};
    sigset_t set;

    supervise_block_signals(&set, NULL);
    s.signals = signalfd(-1, &set, SFD_NONBLOCK | SFD_CLOEXEC);
    if (s.signals < 0 || s.record < 0)
        give_up(&s, strerror(errno));
    start(&s, what->argv[0], 'd');
    run(&s);
}

void supervise(const struct supervised *what, struct supervisor_link *ret)
{
    struct supervisor s = {.s = what, .fuse = -1, .memory = takeover_mem_fits_file() ? memfd_create(SUPERVISOR_MEMORY, MFD_CLOEXEC) : -1};
    sigset_t set, was;
    int pair[2];

    *ret = (struct supervisor_link){.memory = -1, .fuse = -1, .talk = -1, .record = -1};
    if (s.memory < 0 || socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) != 0)
        return; /* The daemon runs without a supervisor. */
    supervise_block_signals(&set, &was);
    s.signals = signalfd(-1, &set, SFD_NONBLOCK | SFD_CLOEXEC);
    s.record = memfd_create(TERCET_RECORD, MFD_CLOEXEC);
    s.started = monotonic_ms();
    s.pid = s.signals < 0 ? -1 : fork();
    if (s.pid <= 0) {
        (void)sigdelset(&set, SIGCHLD);
        if (s.pid == 0) /* The daemon will soon handle these signals itself. */
            (void)sigprocmask(SIG_SETMASK, &set, NULL);
        else
            (void)sigprocmask(SIG_SETMASK, &was, NULL);
        (void)close(pair[0]);
        if (s.signals >= 0)
            (void)close(s.signals);
        if (s.pid == 0)
            *ret = (struct supervisor_link){.memory = s.memory, .fuse = -1, .talk = pair[1], .record = s.record};
        return;
    }
    (void)close(pair[1]);
    s.talk = pair[0];
    if (what->close >= 0)
        (void)close(what->close);
    run(&s);
}
