/* SPDX-License-Identifier: Apache-2.0 */
/* Implements held_mount.h. A pidfd is opened before its process is examined, so that a reused process ID does no harm. */
#include "fuse/takeover/held_mount.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "control/control.h"
#include "fuse/takeover/supervise.h"

#define PIDS (1 << 22) /* the kernel's upper limit */
#define MEMFD(name) "/memfd:" name " (deleted)"

struct process {
    pid_t pid;
    int pidfd;
    int fuse, memory, record; /* the numbers of its descriptors, or -1 */
};

/* ---- roles ---- */

/* Every second byte is used, because the kernel merges adjacent locks. */
static struct flock role_range(short type, enum held_role role, pid_t pid)
{
    return (struct flock){.l_type = type, .l_start = 2 * ((off_t)role * PIDS + pid), .l_len = pid ? 1 : 2 * PIDS};
}

void role_announce(int memory, enum held_role role, pid_t pid)
{
    struct flock range = role_range(F_RDLCK, role, pid);

    ASSERT(pid > 0 && pid < PIDS);
    (void)fcntl(memory, F_SETLK, &range);
}

pid_t role_find(int memory, enum held_role role, pid_t pid)
{
    struct flock range = role_range(F_WRLCK, role, pid);

    return fcntl(memory, F_GETLK, &range) == 0 && range.l_type != F_UNLCK ? (pid_t)(range.l_start / 2 % PIDS) : 0;
}

/* Unlike a lock, the mode outlasts the process that sets it. */
void held_mount_end(int memory)
{
    (void)fchmod(memory, 0);
}

static bool is_connected(int fuse)
{
    return fuse >= 0 && poll(&(struct pollfd){.fd = fuse}, 1, 0) <= 0;
}

bool held_mount_has_ended(const struct held_mount *m)
{
    struct stat st;

    return !is_connected(m->fuse) || (fstat(m->memory, &st) == 0 && !(st.st_mode & S_IRUSR));
}

/* ---- processes ---- */

static bool same_file(const char *a, const char *b)
{
    struct stat x, y;

    return stat(a, &x) == 0 && stat(b, &y) == 0 && x.st_dev == y.st_dev && x.st_ino == y.st_ino;
}

static bool shares_namespace(pid_t pid, const char *kind)
{
    char theirs[48], ours[48];

    (void)snprintf(theirs, sizeof(theirs), "/proc/%d/ns/%s", (int)pid, kind);
    (void)snprintf(ours, sizeof(ours), "/proc/self/ns/%s", kind);
    return same_file(theirs, ours) || (access(ours, F_OK) < 0 && errno == ENOENT); /* The kernel may lack this kind. */
}

static bool is_trusted(pid_t pid)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3, .pid = pid};
    struct __user_cap_data_struct caps[_LINUX_CAPABILITY_U32S_3] = {0};

    return syscall(SYS_capget, &header, caps) == 0 && (caps[0].effective & (1U << CAP_SYS_ADMIN)) && shares_namespace(pid, "user") &&
           shares_namespace(pid, "pid");
}

/* Only the names are read, because examining a file could wait for the very mount that has no daemon. */
static void find_descriptors(struct process *p)
{
    char path[32];
    DIR *fds;

    (void)snprintf(path, sizeof(path), "/proc/%d/fd", (int)p->pid);
    fds = opendir(path);
    if (!fds)
        return;
    for (const struct dirent *e; (e = readdir(fds));) {
        int fd = (int)strtol(e->d_name, NULL, 10);
        char name[64] = "";

        (void)!readlinkat(dirfd(fds), e->d_name, name, sizeof(name) - 1);
        if (strcmp(name, MEMFD(SUPERVISOR_MEMORY)) == 0)
            p->memory = fd;
        else if (strcmp(name, MEMFD(TERCET_RECORD)) == 0)
            p->record = fd;
        else if (strcmp(name, "/dev/fuse") == 0 || strcmp(name, "/fuse") == 0) /* The latter was opened in a container that is gone. */
            p->fuse = fd;
    }
    (void)closedir(fds);
}

/* Finds the next other process that has some takeover memory. The caller closes out->pidfd. */
static bool next_process(DIR *proc, struct process *out)
{
    for (const struct dirent *e; (e = readdir(proc));) {
        *out = (struct process){.pid = (pid_t)strtol(e->d_name, NULL, 10), .fuse = -1, .memory = -1, .record = -1};
        if (out->pid <= 0 || out->pid == getpid())
            continue;
        out->pidfd = (int)syscall(SYS_pidfd_open, out->pid, 0);
        if (is_trusted(out->pid))
            find_descriptors(out);
        if (out->memory >= 0)
            return true;
        (void)close(out->pidfd);
    }
    return false;
}

static int copy_descriptor(const struct process *p, int fd)
{
    int copy = (int)syscall(SYS_pidfd_getfd, p->pidfd, fd, 0);

    return copy >= 0 ? copy : errno == EBADF ? -ESRCH : -errno;
}

/* A device number is reused only after its connection has ended. */
static int copy_mount(const struct process *p, const char *dev, struct held_mount *ret)
{
    struct tercet_record record = {0};
    struct held_mount m;
    int r = copy_descriptor(p, p->record);

    if (r < 0)
        return r;
    (void)!pread(r, &record, sizeof(record), 0);
    (void)close(r);
    if (strncmp(record.dev, dev, sizeof(record.dev)) != 0)
        return -ESRCH;
    m = (struct held_mount){.fuse = copy_descriptor(p, p->fuse), .memory = copy_descriptor(p, p->memory)};
    if (m.memory >= 0 && is_connected(m.fuse)) {
        *ret = m;
        return 0;
    }
    r = MIN(m.fuse, m.memory);
    held_mount_close(&m);
    return r < 0 ? r : -ESRCH;
}

int held_mount_open(const char *dev, struct held_mount *ret)
{
    DIR *proc = opendir("/proc");
    struct process p;
    int result = -ESRCH;

    if (!proc)
        return -errno;
    while (result < 0 && next_process(proc, &p)) {
        int r = copy_mount(&p, dev, ret);

        result = r == -ESRCH ? result : r;
        (void)close(p.pidfd);
    }
    (void)closedir(proc);
    return result;
}

void held_mount_close(struct held_mount *m)
{
    if (m->fuse >= 0)
        (void)close(m->fuse);
    if (m->memory >= 0)
        (void)close(m->memory);
    m->fuse = m->memory = -1;
}

/*
 * A process shows no descriptors once its main thread has exited. Its other threads run no more code of ours, but may be stuck in the
 * kernel until the next daemon answers (FUSE.md 3.1). The second pass finds the child of a supervisor that died during the first.
 */
bool held_mount_sweep(const struct held_mount *m)
{
    DIR *proc = opendir("/proc");
    char theirs[48], ours[48];
    struct process p;
    bool none = true;

    if (!proc)
        return false;
    (void)snprintf(ours, sizeof(ours), "/proc/self/fd/%d", m->memory);
    for (int pass = 0; pass < 2 && none; pass++) {
        rewinddir(proc);
        while (next_process(proc, &p)) {
            (void)snprintf(theirs, sizeof(theirs), "/proc/%d/fd/%d", (int)p.pid, p.memory);
            if (!role_find(m->memory, ROLE_HOLDER, p.pid) && same_file(theirs, ours)) {
                (void)syscall(SYS_pidfd_send_signal, p.pidfd, SIGKILL, NULL, 0);
                none = false;
            }
            (void)close(p.pidfd);
        }
    }
    (void)closedir(proc);
    return none;
}
