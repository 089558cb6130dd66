/* SPDX-License-Identifier: Apache-2.0 */
/* Implements subprocess.h with posix_spawn(), which is safe in a process with threads and does not copy its memory. */
#include "common/host/subprocess.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#define POLL_MS 20u

int subprocess_start(const char *const *argv, int in, int out, int err, pid_t *ret_pid)
{
    const int fds[] = {in, out, err};
    posix_spawn_file_actions_t actions;
    posix_spawnattr_t attr;
    sigset_t none, all;
    int r = 0;

    (void)sigemptyset(&none);
    (void)sigfillset(&all);
    (void)posix_spawnattr_init(&attr);
    (void)posix_spawnattr_setsigmask(&attr, &none);
    (void)posix_spawnattr_setsigdefault(&attr, &all);
    (void)posix_spawnattr_setflags(&attr, POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETPGROUP);
    (void)posix_spawn_file_actions_init(&actions);
    for (int i = 0; i < (int)ARRAY_SIZE(fds) && r == 0; i++)
        r = fds[i] < 0 ? posix_spawn_file_actions_addopen(&actions, i, "/dev/null", O_RDWR, 0)
                       : posix_spawn_file_actions_adddup2(&actions, fds[i], i);
    if (r == 0)
        r = posix_spawn_file_actions_addclosefrom_np(&actions, (int)ARRAY_SIZE(fds));
    if (r == 0)
        r = posix_spawnp(ret_pid, argv[0], &actions, &attr, (char *const *)argv, environ);
    (void)posix_spawn_file_actions_destroy(&actions);
    (void)posix_spawnattr_destroy(&attr);
    return -r;
}

bool subprocess_ended(pid_t pid, int *ret_status)
{
    int status = W_EXITCODE(255, 0); /* If the status is not available, the program is not taken to have succeeded. */

    ASSERT(pid > 0);
    if (waitpid(pid, &status, WNOHANG) == 0)
        return false;
    if (ret_status)
        *ret_status = status;
    return true;
}

int subprocess_wait(pid_t pid, uint64_t timeout_ms)
{
    int status;

    for (uint64_t waited_ms = 0; !subprocess_ended(pid, &status); waited_ms += POLL_MS) {
        if (waited_ms >= timeout_ms) {
            (void)kill(-pid, SIGKILL);
            return -ETIMEDOUT;
        }
        (void)usleep(POLL_MS * 1000);
    }
    return status;
}

char *subprocess_describe(int status)
{
    return WIFEXITED(status) ? tc_asprintf("exited with status %d", WEXITSTATUS(status))
                             : tc_asprintf("was killed by signal %d", WTERMSIG(status));
}
