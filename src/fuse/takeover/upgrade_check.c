/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks in a dry run that the installed program can take this mount over (upgrade_check.h).
 *
 * The program is started as the supervisor would start it, but with a copy of the records that describe the mount, a socket in place of
 * /dev/fuse, and a dummy mount point. It thus loads its libraries, parses the options, checks the format of the records and answers INIT.
 * This works with a program of any release, which need not know that it is being tested.
 *
 * The check passes when the program tells its supervisor that it has the mount. That very message makes the kernel kill it (F_SETSIG), so
 * it never gets as far as opening a session.
 */
#include "fuse/takeover/upgrade_check.h"

#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/host/takeover_memory.h"
#include "fuse/fuse_internal.h"
#include "fuse/takeover/supervise.h"

#define TRIAL_MS 30000
#define NO_MOUNTPOINT "/dev/null"

enum { OURS, THEIRS };

struct trial {
    struct env_job job;
    const char **argv;
    char **envp; /* Only the first string is allocated. */
    int memory, fuse[2], talk[2], output[2];
    bool passed;
    char said[512]; /* the beginning of its output, or why it could not be started */
    void (*done)(void *arg, bool passed);
    void *arg;
};

/* Between fork() and exec in a process with threads: system calls only. */
TC_NORETURN static void trial_exec(const struct trial *t)
{
    static const char failed[] = "it cannot be executed";
    const int inherited[] = {t->memory, t->fuse[THEIRS], t->talk[THEIRS]};
    bool ready = prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 && dup2(t->output[1], 1) >= 0 && dup2(t->output[1], 2) >= 0 &&
                 fcntl(t->talk[OURS], F_SETOWN, getpid()) == 0 && fcntl(t->talk[OURS], F_SETSIG, SIGKILL) == 0 &&
                 fcntl(t->talk[OURS], F_SETFL, O_ASYNC) == 0;

    for (size_t i = 0; i < ARRAY_SIZE(inherited); i++)
        ready = ready && fcntl(inherited[i], F_SETFD, 0) == 0;
    if (ready)
        (void)execve(t->argv[0], (char *const *)(uintptr_t)t->argv, t->envp);
    (void)!write(2, failed, sizeof(failed) - 1);
    _exit(DAEMON_REFUSES);
}

/* Waits on the descriptor itself, not in recv(): the kernel sends no signal for a socket whose reader is waiting there. */
static void trial_run(struct env_job *j)
{
    struct trial *t = container_of(j, struct trial, job);
    struct pollfd p = {.fd = t->talk[OURS], .events = POLLIN};
    char word = 0;
    pid_t pid = t->said[0] ? -1 : fork();

    if (pid == 0)
        trial_exec(t);
    if (pid < 0)
        return;
    (void)close(t->talk[THEIRS]);
    t->talk[THEIRS] = -1;
    t->passed = poll(&p, 1, TRIAL_MS) > 0 && recv(p.fd, &word, 1, MSG_DONTWAIT) == 1 && word == SUPERVISOR_MOUNTED;
    (void)kill(pid, SIGKILL);
    (void)waitpid(pid, NULL, 0);
    (void)!read(t->output[0], t->said, sizeof(t->said) - 1);
}

static void trial_done(struct env_job *j)
{
    struct trial *t = container_of(j, struct trial, job);
    const int fds[] = {t->memory, t->fuse[0], t->fuse[1], t->talk[0], t->talk[1], t->output[0], t->output[1]};

    for (size_t i = 0; i < ARRAY_SIZE(fds); i++) {
        if (fds[i] >= 0)
            (void)close(fds[i]);
    }
    for (char *at = t->said; (at = strpbrk(at, "\n\""));)
        *at = ' ';
    if (!t->passed)
        LOG_ERR("fuse", "the installed version cannot take over the mount; continuing with the running version",
                "program=%s output=\"%s\"", t->argv[0],
                t->said);
    t->done(t->arg, t->passed);
    free(t->envp[0]);
    free(t->envp);
    free(t->argv);
    free(t);
}

static int stand_ins_open(struct trial *t, struct takeover_mem *keep)
{
    t->memory = memfd_create("tercet-trial", MFD_CLOEXEC);
    if (t->memory < 0 || socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, t->fuse) != 0 ||
        socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, t->talk) != 0 || pipe2(t->output, O_CLOEXEC | O_NONBLOCK) != 0)
        return tc_error_from_errno(errno);
    return takeover_mem_copy(keep, RECORD_MOUNT | RECORD_KEY, t->memory);
}

static void command_make(struct trial *t, const char *const *argv)
{
    size_t n = 0;

    while (argv[n])
        n++;
    t->argv = tc_calloc(n + 1, sizeof(*t->argv));
    memcpy(t->argv, argv, n * sizeof(*argv));
    t->argv[n - 1] = NO_MOUNTPOINT;
    for (n = 0; environ[n];)
        n++;
    t->envp = tc_calloc(n + 2, sizeof(*t->envp));
    t->envp[0] = supervise_variable(&(struct supervisor_link){.memory = t->memory, .fuse = t->fuse[THEIRS], .talk = t->talk[THEIRS]}, 'r');
    memcpy(t->envp + 1, environ, n * sizeof(*environ));
}

static struct trial *trial_new(const char *const *argv, struct takeover_mem *keep, void (*done)(void *arg, bool passed), void *arg)
{
    struct trial *t = tc_malloc(sizeof(*t));
    int status;

    *t = (struct trial){.job = {.run = trial_run, .done = trial_done}, .fuse = {-1, -1}, .talk = {-1, -1}, .output = {-1, -1},
                        .done = done, .arg = arg};
    status = stand_ins_open(t, keep);
    if (status < 0)
        (void)snprintf(t->said, sizeof(t->said), "cannot prepare the compatibility check: %s", tc_strerror(status));
    command_make(t, argv);
    return t;
}

void upgrade_check_start(struct tc_mount *m, void (*done)(void *arg, bool passed), void *arg)
{
    env_job_submit(m->env, &m->pages_queue, &trial_new(m->argv, m->keep, done, arg)->job); /* This queue gives each job its own thread. */
}

static void store_result(void *arg, bool passed)
{
    *(bool *)arg = passed;
}

bool upgrade_check_run(const char *const *argv, int memory)
{
    struct takeover_mem *keep;
    int status = takeover_mem_view(memory, &keep);
    bool passed = false;
    struct trial *t;

    if (status < 0) {
        LOG_ERR("fuse", "this version cannot read the takeover state of the mount", "error=%s", tc_error_name(status));
        return false;
    }
    t = trial_new(argv, keep, store_result, &passed);
    takeover_mem_close(keep);
    trial_run(&t->job);
    trial_done(&t->job);
    return passed;
}
