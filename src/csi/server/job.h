/* SPDX-License-Identifier: Apache-2.0 */
/* Runs the part of a node's call that may wait for the servers in a child process with a deadline. */
#pragma once

#include "csi/server/call.h"
#include "csi/target.h"

struct job {
    struct call *call;
    const char *volume_id;
    struct target target; /* must be open */
    const Csi__V1__NodePublishVolumeRequest *publish;
};

/* Runs @work in a child process, which may answer the call. Returns 0 if it succeeded in time, and otherwise fails the call. */
int job_run(struct job *j, int (*work)(struct job *j), uint64_t timeout_ms);
