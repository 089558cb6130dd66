/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps a helper program running for as long as its configuration file exists. The program is found next to the daemon's own. Its standard
 * input is a pipe that closes when the daemon exits or restarts, which tells it to exit too. Whatever may block runs in a job.
 */
#pragma once

#include "common/env/env.h"

/* Called on the loop after each check. @trouble says why the program has failed, and is empty if it has not. */
typedef void supervisor_fn(void *arg, bool configured, const char *trouble);

/* Lasts as long as the process, and so must @file and @argv. It reaps all children of the process. */
void supervisor_start(struct env *env, const char *file, const char *const *argv, supervisor_fn *fn, void *arg);
