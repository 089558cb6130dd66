/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the process that serves a mount, and learns how it exited. Both work through /proc, because the mount may not respond. */
#pragma once

#include "common/env/mountinfo.h"

struct mount_daemon {
    int pidfd;  /* -1 if the process was not found, for example because it is in another PID namespace */
    int record; /* its struct tercet_record, or -1 if it is from a release that has none */
};

struct mount_daemon mount_daemon_open(const struct mountinfo *m);
void mount_daemon_close(struct mount_daemon *d);

enum daemon_outcome { DAEMON_SUCCEEDED, DAEMON_FAILED, DAEMON_UNKNOWN };

/* The process must have exited. */
enum daemon_outcome mount_daemon_outcome(const struct mount_daemon *d);
