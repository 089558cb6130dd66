/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The supervisor of a mount: a process that keeps the FUSE descriptor and the memory of its daemon, so that another daemon can go on
 * when that one dies (docs/internals/FUSE.md 7.1). It opens nothing, asks nobody, and has no thread.
 */
#pragma once

#include "common/config/cli.h"

/* How a daemon ends that another one shall follow, or that cannot follow. */
enum { DAEMON_REPLACE = 90, DAEMON_REFUSES = 91 };

#define SUPERVISOR_MOUNTED 'm' /* what supervisor_mounted() sends */

/* What a daemon has of its supervisor. */
struct supervisor_link {
    int memory; /* memfd; -1: there is no supervisor */
    int fuse;   /* the mount to be taken over; -1: there is none yet */
    int talk;
    int record; /* for supervisor_record() */
    bool replaced;  /* by command, not by death */
    bool went_back; /* the program that should have followed could not */
};

struct supervised {
    const char *const *argv; /* for the daemons that follow; absolute paths. argv[0]: the program as installed */
    const char *mountpoint;
    int close; /* a descriptor of the daemon alone, or -1 */
};

/* Returns in the daemon. The caller becomes the supervisor, and ends with the last daemon. */
void supervise(const struct supervised *s, struct supervisor_link *ret);
/* NAME=VALUE for the environment of a daemon that is to follow. @why: 'r' replaced, 'b' went back, 'd' died. Returns: caller frees. */
char *supervise_variable(const struct supervisor_link *k, char why);
/* Was this daemon started to follow another one? */
bool supervise_inherited(struct supervisor_link *ret);
/* From now on @fuse is the mount, and who dies is followed. */
void supervisor_mounted(const struct supervisor_link *k, int fuse);
/* The first daemon calls this once it has mounted, so that commands can find the supervisor (TERCET_RECORD in control.h). */
void supervisor_record(struct supervisor_link *k, const char *mountpoint);
/* Whatever waited has been handled, and the daemon lives: a later death is another matter. */
void supervisor_healthy(const struct supervisor_link *k);
/* Nobody shall follow: returns when the supervisor has closed the mount. */
void supervisor_leave(const struct supervisor_link *k);
