/* SPDX-License-Identifier: Apache-2.0 */
/* Implements supervisor.h. The job and the loop use the state in turns. */
#include "common/config/supervisor.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/host/subprocess.h"

#define CHECK_NS (2 * NS_PER_S)
#define RETRY_CHECKS 5 /* A program that has failed is started again after so many checks, and is trusted again after as many more. */
#define ARGS_MAX 8

struct supervisor {
    struct env *env;
    const char *file, *name, *argv[ARGS_MAX];
    supervisor_fn *fn;
    void *arg;
    struct env_timer timer;
    struct env_queue jobs;
    struct env_job job;
    pid_t pid; /* 0 if the program is not running */
    int lifeline;
    unsigned checks; /* since it started or ended */
    bool configured;
    char path[PATH_MAX], trouble[200];
};

static void start(struct supervisor *s)
{
    int fds[2], r = pipe2(fds, O_CLOEXEC) == 0 ? 0 : -errno;

    if (r == 0) {
        r = subprocess_start(s->argv, fds[0], -1, STDERR_FILENO, &s->pid);
        (void)close(fds[0]);
        s->lifeline = fds[1];
        if (r < 0)
            (void)close(fds[1]);
    }
    if (r < 0) {
        s->pid = 0;
        snprintf(s->trouble, sizeof s->trouble, "cannot run %s: %s", s->name, strerror(-r));
    }
    s->checks = 0;
}

/* A daemon that has restarted in the same process still has its previous helper as a child. */
static void reap(struct supervisor *s)
{
    int status;

    for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG)) > 0;) {
        char *how;

        if (pid != s->pid)
            continue;
        (void)close(s->lifeline);
        s->pid = 0;
        s->checks = 0;
        s->trouble[0] = '\0';
        if (status == 0) /* Its configuration has changed. */
            continue;
        how = subprocess_describe(status);
        snprintf(s->trouble, sizeof s->trouble, "%s %s", s->name, how);
        free(how);
    }
}

static void run(struct env_job *j)
{
    struct supervisor *s = container_of(j, struct supervisor, job);

    s->checks++;
    reap(s);
    s->configured = access(s->file, F_OK) == 0;
    if (!s->configured || (s->pid && s->checks >= RETRY_CHECKS))
        s->trouble[0] = '\0';
    if (s->configured && !s->pid && (!s->trouble[0] || s->checks >= RETRY_CHECKS))
        start(s);
}

static void done(struct env_job *j)
{
    struct supervisor *s = container_of(j, struct supervisor, job);

    s->fn(s->arg, s->configured, s->trouble);
    env_timer_set(s->env, &s->timer, env_now(s->env) + CHECK_NS);
}

static void on_timer(struct env_timer *t)
{
    struct supervisor *s = container_of(t, struct supervisor, timer);

    env_job_submit(s->env, &s->jobs, &s->job);
}

void supervisor_start(struct env *env, const char *file, const char *const *argv, supervisor_fn *fn, void *arg)
{
    struct supervisor *s = tc_calloc(1, sizeof *s);
    char own[PATH_MAX] = "";
    const char *slash = readlink("/proc/self/exe", own, sizeof own - 1) > 0 ? strrchr(own, '/') : NULL;

    *s = (struct supervisor){.env = env, .file = file, .name = argv[0], .fn = fn, .arg = arg, .timer.fn = on_timer,
                             .job = {.run = run, .done = done}};
    snprintf(s->path, sizeof s->path, "%.*s%s", slash ? (int)(slash + 1 - own) : 0, own, s->name);
    s->argv[0] = s->path;
    for (size_t i = 1; argv[i]; i++) {
        ASSERT(i + 1 < ARGS_MAX);
        s->argv[i] = argv[i];
    }
    env_queue_init(env, &s->jobs, false);
    s->jobs.apart = true;
    on_timer(&s->timer);
}
