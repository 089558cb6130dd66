/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the tercet-fuse process that serves a mount, and later learns whether it exited successfully, for `tercet umount`. The process is
 * found through /proc, because the mount may not respond. The outcome comes from a record that the daemon keeps in a memfd or, for an older
 * daemon without one, from the exit status of its pidfd if the kernel provides that.
 */
#pragma once

#include "common/host/helpers.h"
#include "common/host/mountinfo.h"

struct mount_daemon {
    int pidfd;  /* -1 if the process was not found, for example because it is in another PID namespace */
    int record; /* its struct tercet_record, or -1 if it is from a release that has none */
};

/* @instance is the result of mountinfo_instance() for @m. */
struct mount_daemon mount_daemon_open(const struct mountinfo *m, uint64_t instance);
void mount_daemon_close(struct mount_daemon *d);

enum daemon_outcome { DAEMON_SUCCEEDED, DAEMON_FAILED, DAEMON_UNKNOWN };

/* The process must have exited. */
enum daemon_outcome mount_daemon_outcome(const struct mount_daemon *d);

/* Waits until the process @pidfd has exited. Returns false if monotonic_ns() reaches @end_ns first. */
bool process_await(int pidfd, uint64_t end_ns);
/* Calls @fn in a child process, because a mount may hang. Returns its result, from 0 to 255, or -1 if it was killed at @end_ns. */
int process_run(int (*fn)(void *arg), void *arg, uint64_t end_ns);
