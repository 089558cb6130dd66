/* SPDX-License-Identifier: Apache-2.0 */
/* Runs other programs, without a shell. These functions block, so a daemon calls them from a job. Errors are negative errno values. */
#pragma once

#include <sys/types.h>

#include "common/base/base.h"

/*
 * Starts @argv, which is searched for in PATH unless it has a slash, as the leader of a new process group and with default signal handling.
 * @in, @out and @err become its standard descriptors, where -1 stands for /dev/null. It inherits no others.
 */
TC_MUST_CHECK int subprocess_start(const char *const *argv, int in, int out, int err, pid_t *ret_pid);
/*
 * Waits for the program, and returns its wait status. After @timeout_ms it kills the process group and returns -ETIMEDOUT. A process that
 * is stuck in the kernel does not end even then, so the caller reaps it later, with subprocess_ended().
 */
int subprocess_wait(pid_t pid, uint64_t timeout_ms);
/* Reaps the program if it has ended. It never waits. @ret_status may be NULL. */
bool subprocess_ended(pid_t pid, int *ret_status);
/* Words a wait status, such as "exited with status 1". The caller frees the result. */
char *subprocess_describe(int status);
