/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The part of sim-gateway in which another client changes a file in place while it is being downloaded. A complete response must be one
 * version of the file, and the original one if it has the original ETag. Without faults, an append or a touch never makes it fail.
 */
#pragma once

#include "sim/actor.h"
#include "sim/programs/fake_http.h"

struct edit_counts {
    uint64_t whole, aborted; /* downloads */
};

/* Creates a file through the client of @a, and changes it during one download from @g. */
void edit_during_download(struct actor *a, struct sim_gateway *g, struct edit_counts *counts);
