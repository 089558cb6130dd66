/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements proc.h. The state is global because a process serves one mount.
 *
 *   idle ──the loop submits──► working ──the access ends──► done ──the loop takes the result──► idle
 *                                 └──it has slept for too long──► abandoned ──the access ends──► idle
 *
 * The loop waits for as long as the helper is runnable, so a busy machine does not make callers unknown. There is one helper, and another
 * for each access that is still blocked. Helpers never exit.
 */
#include "fuse/caller/proc.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/base.h"

#define LOOK_EVERY_MS 1
#define SLEEPS_MAX 50U          /* A read of "syscall" may sleep for a timer tick, which is at most 10 ms. */
#define HELPERS_MAX 256U        /* While all are blocked, every access ends with PROC_BLOCKED. */
#define STACK_SIZE (256U << 10) /* The default would exceed a limit on the address space. */
#define LINK_MAX_LEN 64U        /* enough for a namespace and for our own root, which is all that is compared */

struct access {
    enum { ACCESS_READ, ACCESS_OPEN, ACCESS_LINK, ACCESS_INODE } kind;
    int tid, flags;
    char name[32];

    bool succeeded;
    char *text; /* of a file or a link; otherwise NULL */
    int fd;     /* otherwise -1 */
    uint64_t ino;
};

enum helper_state { HELPER_IDLE, HELPER_WORKING, HELPER_DONE, HELPER_ABANDONED };

struct helper {
    _Atomic enum helper_state state;
    atomic_int stat; /* its own file "stat": 0 before it has started, and -1 if that cannot be opened */
    sem_t submitted;
    int tid; /* of the last access; only the loop uses it */
    struct access access;
};

static struct helper helpers[HELPERS_MAX];
static unsigned n_helpers;
static int done_event = -1; /* The one helper that is working signals it. */
static uint64_t blocked_count;
static _Thread_local bool is_loop;

/* ---- the access itself, which may block ---- */

/* /proc may be that of another PID namespace than ours, where the same numbers are other threads. */
static bool proc_is_ours(void)
{
    char self[32] = "";

    return readlink("/proc/self", self, sizeof(self) - 1) > 0 && strtol(self, NULL, 10) == getpid();
}

static char *read_file(const char *path)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    size_t len = 0, size = 4096;
    char *text;
    ssize_t n;

    if (fd < 0)
        return NULL;
    text = tc_malloc(size);
    while ((n = read(fd, text + len, size - len - 1)) > 0) {
        len += (size_t)n;
        if (len == size - 1)
            text = tc_realloc(text, size *= 2);
    }
    (void)close(fd);
    text[len] = '\0';
    if (n == 0 && len > 0)
        return text;
    free(text);
    return NULL;
}

static void access_run(struct access *a)
{
    char path[64];
    struct statx st = {0};

    if (!proc_is_ours())
        return;
    (void)snprintf(path, sizeof(path), "/proc/%d/%s", a->tid, a->name);
    switch (a->kind) {
    case ACCESS_READ:
        a->text = read_file(path);
        a->succeeded = a->text != NULL;
        break;
    case ACCESS_OPEN:
        a->fd = open(path, a->flags | O_CLOEXEC);
        a->succeeded = a->fd >= 0;
        break;
    case ACCESS_LINK:
        a->text = tc_calloc(1, LINK_MAX_LEN);
        a->succeeded = readlink(path, a->text, LINK_MAX_LEN - 1) > 0;
        break;
    case ACCESS_INODE:
        a->succeeded = statx(AT_FDCWD, path, AT_STATX_DONT_SYNC, STATX_INO, &st) == 0;
        a->ino = st.stx_ino;
        break;
    }
}

/* ---- helpers ---- */

static void *helper_run(void *arg)
{
    struct helper *h = arg;

    atomic_store(&h->stat, open("/proc/thread-self/stat", O_RDONLY | O_CLOEXEC));
    for (;;) {
        enum helper_state working = HELPER_WORKING;

        if (sem_wait(&h->submitted) != 0)
            continue;
        access_run(&h->access);
        if (atomic_compare_exchange_strong(&h->state, &working, HELPER_DONE)) {
            (void)eventfd_write(done_event, 1);
            continue;
        }
        free(h->access.text);
        if (h->access.fd >= 0)
            (void)close(h->access.fd);
        atomic_store(&h->state, HELPER_IDLE);
    }
    return NULL;
}

static struct helper *helper_start(void)
{
    struct helper *h = &helpers[n_helpers];
    sigset_t all, before;
    pthread_attr_t attr;
    pthread_t thread;
    int error;

    if (done_event < 0)
        done_event = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (done_event < 0 || n_helpers == HELPERS_MAX || pthread_attr_init(&attr) != 0)
        return NULL;
    (void)sem_init(&h->submitted, 0, 0);
    (void)pthread_attr_setstacksize(&attr, STACK_SIZE);
    (void)pthread_attr_setdetachstate(&attr, PTHREAD_CREATE_DETACHED);
    (void)sigfillset(&all);
    (void)pthread_sigmask(SIG_SETMASK, &all, &before);
    error = pthread_create(&thread, &attr, helper_run, h);
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    (void)pthread_attr_destroy(&attr);
    return error ? NULL : &helpers[n_helpers++];
}

/* If its state cannot be read, it counts as asleep, so that the loop's wait still ends. */
static bool helper_sleeps(struct helper *h)
{
    int fd = atomic_load(&h->stat);

    return fd != 0 && proc_own_state(fd) != 'R';
}

/* Returns NULL if an earlier access to thread @tid is still blocked, so that each thread delays the loop only once. */
static struct helper *helper_for(int tid)
{
    struct helper *idle = NULL;

    for (struct helper *h = helpers; h < helpers + n_helpers; h++) {
        if (h->tid == tid && atomic_load(&h->state) == HELPER_ABANDONED && helper_sleeps(h) && atomic_load(&h->state) == HELPER_ABANDONED)
            return NULL;
        if (!idle && atomic_load(&h->state) == HELPER_IDLE)
            idle = h;
    }
    return idle ? idle : helper_start();
}

/* Waits until the next look, and returns whether the access has ended. */
static bool helper_await(void)
{
    eventfd_t count;

    return poll(&(struct pollfd){.fd = done_event, .events = POLLIN}, 1, LOOK_EVERY_MS) > 0 && eventfd_read(done_event, &count) == 0;
}

/* Returns false, and leaves @a unchanged, if the access was abandoned. */
static bool access_delegate(struct access *a)
{
    struct helper *h = helper_for(a->tid);
    unsigned sleeps = 0;

    if (!h)
        return false;
    h->access = *a;
    h->tid = a->tid;
    atomic_store(&h->state, HELPER_WORKING);
    (void)sem_post(&h->submitted);
    while (!helper_await()) {
        enum helper_state working = HELPER_WORKING;

        if (helper_sleeps(h) && ++sleeps >= SLEEPS_MAX && atomic_compare_exchange_strong(&h->state, &working, HELPER_ABANDONED))
            return false;
    }
    *a = h->access;
    atomic_store(&h->state, HELPER_IDLE);
    return true;
}

static enum proc_result access_perform(struct access *a, const char *name)
{
    (void)snprintf(a->name, sizeof(a->name), "%s", name);
    a->fd = -1;
    if (a->tid <= 0) /* The kernel reports 0 for a thread that our PID namespace does not contain. */
        return PROC_HIDDEN;
    if (!is_loop) {
        access_run(a);
    } else if (!access_delegate(a)) {
        blocked_count++;
        return PROC_BLOCKED;
    }
    if (a->succeeded)
        return PROC_OK;
    return kill(a->tid, 0) != 0 && errno == ESRCH ? PROC_GONE : PROC_HIDDEN;
}

void proc_protect_loop(void)
{
    is_loop = true;
}

uint64_t proc_blocked_count(void)
{
    return blocked_count;
}

/* ---- files ---- */

enum proc_result proc_read(int tid, const char *name, char **out)
{
    struct access a = {.kind = ACCESS_READ, .tid = tid};
    enum proc_result result = access_perform(&a, name);

    *out = a.text ? a.text : tc_strdup("");
    return result;
}

int proc_open(int tid, const char *name, int flags)
{
    struct access a = {.kind = ACCESS_OPEN, .tid = tid, .flags = flags};

    (void)access_perform(&a, name);
    return a.fd;
}

bool proc_shares(int tid, const char *name)
{
    struct access a = {.kind = ACCESS_LINK, .tid = tid};
    char path[64], ours[LINK_MAX_LEN] = "";
    bool same;

    (void)snprintf(path, sizeof(path), "/proc/self/%s", name);
    same = access_perform(&a, name) == PROC_OK && readlink(path, ours, sizeof(ours) - 1) > 0 && a.text && strcmp(a.text, ours) == 0;
    free(a.text);
    return same;
}

/* Returns what follows @label in @text, or NULL. */
static const char *field(const char *text, const char *label)
{
    const char *at = strstr(text, label);

    return at ? at + strlen(label) : NULL;
}

uint64_t proc_descriptor_inode(int tid, int fd)
{
    struct access a = {.kind = ACCESS_INODE, .tid = tid};
    char name[sizeof(a.name)], *info;
    enum proc_result result;
    const char *ino;

    (void)snprintf(name, sizeof(name), "fdinfo/%d", fd);
    result = proc_read(tid, name, &info);
    ino = field(info, "\nino:");
    (void)snprintf(name, sizeof(name), "fd/%d", fd);
    if (ino)
        a.ino = strtoull(ino, NULL, 10);
    else if (result == PROC_OK) /* Linux 5.14 added that line, which is preferable because it does not involve the filesystem. */
        (void)access_perform(&a, name);
    free(info);
    return a.ino;
}

/* The file "stat" has the state too, but waits for execve(). */
char proc_state(int tid)
{
    char *status, state = proc_read(tid, "status", &status) == PROC_GONE ? 'X' : '?';
    const char *letter = field(status, "\nState:\t");

    if (letter && *letter)
        state = *letter;
    free(status);
    return state;
}

uint64_t proc_cpu_time(int tid)
{
    uint64_t ns;
    char *times;

    (void)proc_read(tid, "schedstat", &times);
    ns = strtoull(times, NULL, 10);
    free(times);
    return ns;
}

int proc_process(int tid)
{
    const char *number;
    char *status;
    int pid;

    (void)proc_read(tid, "status", &status);
    number = field(status, "\nTgid:");
    pid = number ? (int)strtol(number, NULL, 10) : -1;
    free(status);
    return pid;
}

size_t proc_threads(int tid, int **out)
{
    int fd = proc_open(tid, "task", O_RDONLY | O_DIRECTORY);
    DIR *dir = fd >= 0 ? fdopendir(fd) : NULL;
    size_t n = 0;

    ASSERT(!is_loop);
    *out = NULL;
    for (const struct dirent *entry; dir && (entry = readdir(dir));) {
        if (entry->d_name[0] == '.')
            continue;
        *out = tc_realloc(*out, (n + 1) * sizeof(**out));
        (*out)[n++] = (int)strtol(entry->d_name, NULL, 10);
    }
    if (dir)
        (void)closedir(dir);
    else if (fd >= 0)
        (void)close(fd);
    return n;
}

char proc_own_state(int stat_fd)
{
    char text[256] = "";
    const char *name_end = pread(stat_fd, text, sizeof(text) - 1, 0) > 0 ? strrchr(text, ')') : NULL;

    if (!name_end || !name_end[1] || !name_end[2])
        return '?';
    return name_end[2];
}

/* The kernel makes SIGKILL pending for every signal that will end the thread. */
bool proc_is_dying(int tid)
{
    char *status;
    bool dying = proc_read(tid, "status", &status) == PROC_GONE;
    const char *pending = field(status, "\nSigPnd:");

    dying = dying || (pending && (strtoull(pending, NULL, 16) & (1ULL << (SIGKILL - 1))));
    free(status);
    return dying;
}

bool proc_goes_on(int tid)
{
    enum { PF_EXITING = 0x4, FIELDS_BEFORE_FLAGS = 7 };
    char *stat;
    const char *at = proc_read(tid, "stat", &stat) == PROC_OK ? strrchr(stat, ')') : NULL;
    bool goes_on;

    for (int i = 0; at && i < FIELDS_BEFORE_FLAGS; i++)
        at = strchr(at + 1, ' ');
    goes_on = at && !(strtoul(at, NULL, 10) & PF_EXITING);
    free(stat);
    return goes_on;
}

bool proc_program(int tid, char *out, size_t size)
{
    char *comm;
    bool known = proc_read(tid, "comm", &comm) == PROC_OK;

    (void)snprintf(out, size, "%.*s", (int)strcspn(comm, "\n"), comm);
    free(comm);
    return known;
}
