/* SPDX-License-Identifier: Apache-2.0 */
/* Runs another program on behalf of a command, with the command's terminal. A daemon uses subprocess.h instead. */
#pragma once

#include "common/base/base.h"

/* Runs a program and returns its exit status, or -1 if it could not be run or was killed. @quiet discards its standard output. */
int program_run(const char *const *argv, bool quiet);
/* Runs in the child: resets the signals, redirects the output, closes all other descriptors, and executes @argv. */
[[noreturn]] void program_exec(const char *const *argv, int out, int err);
