/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The supervisor of a mount: a small parent process that holds the FUSE descriptor and the takeover state (the shared memory with the
 * daemon's requests, open files and unflushed data), and starts a new daemon when the current one crashes or is upgraded
 * (docs/internals/FUSE.md 7.1). The mount therefore stays usable. To be unlikely to fail itself, the supervisor contacts no server and has
 * no threads. The supervisor_*() functions are the daemon's messages to it.
 *
 * If an upgrade fails, the previous program is started again. Repeated crashes are followed by growing pauses. The supervisor aborts the
 * mount after more than ten in a row, or if neither its own program nor the installed one can take over. It kills a daemon that has not
 * taken over within 30 s. It passes SIGTERM, SIGINT and SIGHUP on to the daemon.
 */
#pragma once

#include <signal.h>

#include "common/config/cli.h"

/* Exit statuses: the daemon asks to be replaced by the installed program, or it cannot take over the mount. */
enum { DAEMON_REPLACE = 90, DAEMON_REFUSES = 91 };

#define SUPERVISOR_MOUNTED 'm' /* what supervisor_mounted() sends */
#define SUPERVISOR_MEMORY "tercet-mount" /* the name of the memfd with the takeover state */

/* The descriptors and facts that a daemon receives from its supervisor. */
struct supervisor_link {
    int memory;     /* the memfd with the takeover state; -1 if there is no supervisor */
    int fuse;       /* the FUSE descriptor of the mount to take over; -1 for the first daemon */
    int talk;       /* the socket to the supervisor */
    int record;     /* for supervisor_record() */
    bool replaced;  /* This daemon was started for an upgrade, and not after a crash. */
    bool went_back; /* The upgrade failed, and this is the previous version again. */
};

struct supervised {
    const char *const *argv; /* for later daemons, with absolute paths; argv[0] is the installed program */
    const char *mountpoint;
    int close; /* a descriptor that the supervisor must close, or -1 */
};

/*
 * Forks, and returns in the child, which is the daemon. The parent becomes the supervisor, and exits with the last daemon. If no supervisor
 * can be set up, this returns in the same process with ret->memory set to -1.
 */
void supervise(const struct supervised *s, struct supervisor_link *ret);
/* Becomes the supervisor of an existing mount with the device number @dev, which has no daemon (holder.h). */
TC_NORETURN void supervise_adopted(const struct supervised *what, int fuse, int memory, const char *dev);
/* Blocks the signals that a supervisor handles, and returns them in @ret. @ret_previous may be NULL. */
void supervise_block_signals(sigset_t *ret, sigset_t *ret_previous);
/* Returns the descriptor of a new TERCET_RECORD (control.h), or -1 with errno set. */
int supervise_record_new(const char *dev, uint64_t mounted_ms);
/*
 * Returns NAME=VALUE for the environment of a daemon that takes over, which the caller frees. @why is 'r' for an upgrade, 'b' for the
 * return to the previous version, and 'd' after a crash.
 */
char *supervise_variable(const struct supervisor_link *k, char why);
/* Whether this daemon was started to take over a mount. If so, @ret receives what it has inherited. */
bool supervise_inherited(struct supervisor_link *ret);
/* Reports that this daemon serves the mount @fuse. From now on, it is replaced if it dies. */
void supervisor_mounted(const struct supervisor_link *k, int fuse);
/* The first daemon calls this once it has mounted, so that commands can find the supervisor (TERCET_RECORD in control.h). */
void supervisor_record(struct supervisor_link *k, const char *mountpoint);
/* Reports that this daemon has survived the inherited requests, which resets the count of consecutive crashes. */
void supervisor_healthy(const struct supervisor_link *k);
/* Reports that no daemon is to follow this one. Returns when the supervisor has closed its FUSE descriptor. */
void supervisor_leave(const struct supervisor_link *k);
