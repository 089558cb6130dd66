/* SPDX-License-Identifier: Apache-2.0 */
/* `tercet scrub PATH`: makes the storage nodes read the replicas and fragments of everything that path_walk.h finds. */
#pragma once

#include "cli/tercet.h"

struct scrub_path_options {
    uint64_t rate; /* bytes per second; 0: no limit */
    bool no_wait, no_history;
};

/* Connects, scrubs and prints the result. Returns an exit status. */
int scrub_path(struct context *c, const char *path, struct scrub_path_options options);
