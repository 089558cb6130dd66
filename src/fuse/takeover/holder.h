/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet-fuse --handover lets a mount outlive its container (docs/internals/FUSE.md 7.8). Each of several containers runs a holder, which
 * keeps copies of the FUSE descriptor and the takeover memory. One of them at a time runs the supervisor, and thus the daemon.
 */
#pragma once

#include "fuse/takeover/supervise.h"

struct holder_options {
    const char *lock_path;  /* a file that all holders of the mount point share */
    const char *ready_path; /* created once this holder has served the mount or, as a standby, holds it; may be NULL */
    bool standby;           /* It never mounts, and serves only if no other holder does. */
    uint64_t linger_s;      /* how long the last holder continues after SIGTERM; 0 for the default */
};

/* Makes this process a holder of the mount of @source. Returns only in a child, which is to make a new mount as usual. */
void holder_run(const struct cli *cli, const struct holder_options *options, const struct supervised *what, const char *source);
