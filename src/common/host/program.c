/* SPDX-License-Identifier: Apache-2.0 */
/* Implements program.h. */
#include "common/host/program.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/host/helpers.h"

void program_exec(const char *const *argv, int out, int err)
{
    sigset_t none;

    sigemptyset(&none);
    (void)sigprocmask(SIG_SETMASK, &none, NULL);
    (void)signal(SIGPIPE, SIG_DFL);
    if (out >= 0)
        (void)dup2(out, STDOUT_FILENO);
    if (err >= 0)
        (void)dup2(err, STDERR_FILENO);
    (void)close_range(3, ~0U, 0);
    execvp(argv[0], (char *const *)(uintptr_t)argv);
    _exit(127);
}

int program_run(const char *const *argv, bool quiet)
{
    int status, out = quiet ? open("/dev/null", O_WRONLY | O_CLOEXEC) : -1;
    pid_t pid;

    fflush(NULL);
    pid = fork();
    if (pid == 0)
        program_exec(argv, out, -1);
    close_fd(&out);
    if (pid < 0)
        return -1;
    while (waitpid(pid, &status, 0) < 0)
        if (errno != EINTR)
            return -1;
    return WIFEXITED(status) && WEXITSTATUS(status) != 127 ? WEXITSTATUS(status) : -1;
}
