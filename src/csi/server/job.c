/* SPDX-License-Identifier: Apache-2.0 */
/* Implements job.h. */
#include "csi/server/job.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <string.h>
#include <sys/file.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#define KILL_WAIT_MS 1000 /* A FUSE daemon needs 50 ms to notice that a caller has been killed. */

/*
 * A job that has been killed still waits for its request if the FUSE daemon cannot see it in /proc. Its lock makes later jobs for the
 * target wait where they can be killed, so that such processes do not pile up during an outage.
 */
static int job_main(struct job *j, int (*work)(struct job *j))
{
    int lock = openat(j->target.parent, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);

    if (lock < 0 || flock(lock, LOCK_EX) < 0)
        return call_fail(j->call, GRPC_INTERNAL, "cannot lock the parent of %s: %s", j->target.path, strerror(errno));
    return work(j);
}

int job_run(struct job *j, int (*work)(struct job *j), uint64_t timeout_ms)
{
    struct pollfd ended = {.events = POLLIN};
    int status;
    pid_t pid = call_fork();

    if (pid == 0)
        _exit(job_main(j, work) < 0 ? EXIT_FAILURE : EXIT_SUCCESS);
    ended.fd = pid < 0 ? -1 : (int)syscall(SYS_pidfd_open, pid, 0);
    if (ended.fd < 0)
        return call_fail(j->call, GRPC_UNAVAILABLE, "the driver cannot start a process: %s", strerror(errno));
    if (poll(&ended, 1, (int)timeout_ms) != 1) {
        (void)kill(pid, SIGKILL);
        (void)poll(&ended, 1, KILL_WAIT_MS);
        return call_fail(j->call, GRPC_UNAVAILABLE, "the Tercet mount does not respond; check the servers with tercet status");
    }
    if (waitpid(pid, &status, 0) != pid || !WIFEXITED(status))
        return call_fail(j->call, GRPC_UNAVAILABLE, "the operation was interrupted, because its process was killed; try again");
    return WEXITSTATUS(status) == EXIT_SUCCESS ? 0 : -1;
}
