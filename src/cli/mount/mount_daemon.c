/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the FUSE daemon of a mount through /proc, and reads how it exited (see mount_daemon.h). */
#include "cli/mount/mount_daemon.h"

#include <dirent.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cli/mount/mount_table.h"
#include "control/control.h"

#define INFO_EXIT (1u << 3) /* PIDFD_INFO_EXIT, since Linux 6.15 */
#define KILL_MS 2000

static DIR *proc_list(const char *pid, const char *name)
{
    char path[64];

    (void)snprintf(path, sizeof(path), "/proc/%.16s/%s", pid, name);
    return opendir(path);
}

/* Whether the last component of a link's target starts with @prefix. The kernel may have appended " (deleted)". */
static bool links_to(DIR *dir, const char *link, const char *prefix)
{
    char target[PATH_MAX] = "";
    const char *slash = readlinkat(dirfd(dir), link, target, sizeof(target) - 1) > 0 ? strrchr(target, '/') : NULL;

    return slash && strncmp(slash + 1, prefix, strlen(prefix)) == 0;
}

/* Returns the ID of the next tercet-fuse process of the user @owner in /proc, or NULL. */
static const char *next_process(DIR *proc, uid_t owner)
{
    for (const struct dirent *e; (e = readdir(proc));) {
        struct stat st;
        char exe[32];

        (void)snprintf(exe, sizeof(exe), "%.16s/exe", e->d_name);
        if (links_to(proc, exe, "tercet-fuse") && fstatat(dirfd(proc), e->d_name, &st, 0) == 0 && st.st_uid == owner)
            return e->d_name;
    }
    return NULL;
}

static int open_process(const char *pid)
{
    return (int)syscall(SYS_pidfd_open, atoi(pid), 0);
}

static int open_record(const char *pid)
{
    DIR *fds = proc_list(pid, "fd");
    int fd = -1;

    if (!fds)
        return -1;
    for (const struct dirent *e; fd < 0 && (e = readdir(fds));) {
        if (links_to(fds, e->d_name, "memfd:" TERCET_RECORD))
            fd = openat(dirfd(fds), e->d_name, O_RDONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
    }
    (void)closedir(fds);
    return fd;
}

static bool read_record(int fd, struct tercet_record *ret)
{
    *ret = (struct tercet_record){0};
    return fd >= 0 && pread(fd, ret, sizeof(*ret), 0) >= (ssize_t)offsetof(struct tercet_record, instance);
}

/* An earlier mount with the same device number can still have a daemon, which is flushing. An instance of 0 is unknown. */
static bool describes(const struct tercet_record *r, const struct mountinfo *m, uint64_t instance)
{
    return strncmp(r->dev, m->dev, sizeof(r->dev)) == 0 && (!r->instance || !instance || r->instance == instance);
}

static struct mount_daemon find_by_record(DIR *proc, const struct mountinfo *m, uint64_t instance)
{
    struct mount_daemon found = {-1, -1};
    uint64_t newest_ms = 0;

    for (const char *pid; (pid = next_process(proc, m->owner));) {
        struct mount_daemon d = {.pidfd = open_process(pid), .record = open_record(pid)};
        struct tercet_record r;

        if (read_record(d.record, &r) && describes(&r, m, instance) && r.mounted_ms > newest_ms) {
            mount_daemon_close(&found);
            found = d;
            newest_ms = r.mounted_ms;
        } else {
            mount_daemon_close(&d);
        }
    }
    return found;
}

/* ---- mounts without a record, which were made by 0.2.0 or earlier ---- */

/* The minor device number of the mount that @pid serves, or -1 if the kernel does not tell, like Linux 6.12. */
static int connection_of(const char *pid)
{
    static const char label[] = "fuse_connection:";
    DIR *fds = proc_list(pid, "fdinfo");
    int found = -1;

    if (!fds)
        return -1;
    for (const struct dirent *e; found < 0 && (e = readdir(fds));) {
        char file[32], text[512];
        const char *at;

        (void)snprintf(file, sizeof(file), "fdinfo/%.16s", e->d_name);
        (void)proc_read(pid, file, text, sizeof(text));
        at = strstr(text, label);
        if (at)
            found = atoi(at + strlen(label));
    }
    (void)closedir(fds);
    return found;
}

/* Whether an argument of @pid leads to a mount point of the device @dev. */
static bool names_mount(const char *pid, const char *dev)
{
    char args[8192];
    size_t len = proc_read(pid, "cmdline", args, sizeof(args));
    bool found = false;

    for (size_t i = strlen(args) + 1; i < len && !found; i += strlen(args + i) + 1) {
        char *path = args[i] == '/' ? tc_strdup(args + i) : tc_asprintf("/proc/%s/cwd/%s", pid, args + i);
        struct mountinfo m;

        found = args[i] != '-' && mounts_find_from_outside(path, &m) && strcmp(m.dev, dev) == 0;
        free(path);
    }
    return found;
}

static bool has_other_record(const char *pid, const struct mountinfo *m, uint64_t instance)
{
    struct tercet_record r;
    int fd = open_record(pid);
    bool other = read_record(fd, &r) && r.dev[0] && !describes(&r, m, instance);

    close_fd(&fd);
    return other;
}

/* Whether the record of @pid, or that of its supervisor, shows that it belongs to another mount. */
static bool serves_other_mount(const char *pid, const struct mountinfo *m, uint64_t instance)
{
    char status[512], parent[16] = "0";
    const char *at;

    (void)proc_read(pid, "status", status, sizeof(status));
    at = strstr(status, "\nPPid:");
    if (at)
        (void)sscanf(at, "\nPPid: %15[0-9]", parent);
    return has_other_record(pid, m, instance) || has_other_record(parent, m, instance);
}

static int find_without_record(DIR *proc, const struct mountinfo *m, uint64_t instance)
{
    for (const char *pid; (pid = next_process(proc, m->owner));) {
        int connection = connection_of(pid);
        bool matches = connection >= 0 ? connection == atoi(strchr(m->dev, ':') + 1) : names_mount(pid, m->dev);

        if (matches && !serves_other_mount(pid, m, instance))
            return open_process(pid);
    }
    return -1;
}

static enum daemon_outcome outcome_without_record(int pidfd)
{
    struct {
        uint64_t mask, cgroup;
        uint32_t ids[11];
        int32_t exit_code;
    } info = {.mask = INFO_EXIT};

    if (ioctl(pidfd, _IOC(_IOC_READ | _IOC_WRITE, 0xff, 11, sizeof(info)), &info) != 0 || !(info.mask & INFO_EXIT))
        return DAEMON_UNKNOWN;
    return info.exit_code ? DAEMON_FAILED : DAEMON_SUCCEEDED;
}

/* ---- any mount ---- */

struct mount_daemon mount_daemon_open(const struct mountinfo *m, uint64_t instance)
{
    struct mount_daemon d = {-1, -1};
    DIR *proc = opendir("/proc");

    if (!proc)
        return d;
    d = find_by_record(proc, m, instance);
    rewinddir(proc);
    if (d.record < 0)
        d.pidfd = find_without_record(proc, m, instance);
    (void)closedir(proc);
    return d;
}

void mount_daemon_close(struct mount_daemon *d)
{
    close_fd(&d->pidfd);
    close_fd(&d->record);
}

enum daemon_outcome mount_daemon_outcome(const struct mount_daemon *d)
{
    struct tercet_record r;

    if (!read_record(d->record, &r))
        return outcome_without_record(d->pidfd);
    return r.succeeded ? DAEMON_SUCCEEDED : DAEMON_FAILED;
}

/* ---- waiting for processes ---- */

bool process_await(int pidfd, uint64_t end_ns)
{
    int r;

    do {
        uint64_t left_ms = (end_ns - MIN(end_ns, monotonic_ns())) / NS_PER_MS;

        r = poll(&(struct pollfd){.fd = pidfd, .events = POLLIN}, 1, (int)MIN(left_ms, (uint64_t)INT_MAX));
    } while (r < 0 && errno == EINTR);
    return r > 0;
}

int process_run(int (*fn)(void *arg), void *arg, uint64_t end_ns)
{
    pid_t pid = fork();
    int fd, status;
    bool late;

    if (pid == 0)
        _exit(fn(arg));
    fd = pid < 0 ? -1 : (int)syscall(SYS_pidfd_open, pid, 0);
    late = fd >= 0 && !process_await(fd, end_ns);
    if (late && kill(pid, SIGKILL) == 0) /* It keeps the mount busy until the daemon has answered the interrupt. */
        (void)process_await(fd, monotonic_ns() + KILL_MS * NS_PER_MS);
    close_fd(&fd);
    if (late)
        return -1;
    return pid > 0 && waitpid(pid, &status, 0) == pid && WIFEXITED(status) ? WEXITSTATUS(status) : EAGAIN;
}
