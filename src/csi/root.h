/* SPDX-License-Identifier: Apache-2.0 */
/* Opens the directory of --root, below which all volumes lie. Without this check, an unmounted root would pass for an empty one. */
#pragma once

#include "csi/server/call.h"

#define ROOT_FENCED "the Tercet mount is read-only because it was evicted or has lost a lock"

/*
 * Returns a readable descriptor of the directory if it is on a Tercet mount whose daemon answers. Otherwise it fails the call with
 * UNAVAILABLE and returns -1. It blocks while the mount waits for its servers.
 */
int root_open(struct call *call);
/* The same for another directory that holds volumes. */
int root_open_at(struct call *call, const char *path);

/* Whether the Tercet mount of @path is read-only after an eviction or a lost lock. If @path is a mount point, no server is involved. */
bool root_is_fenced(const char *path);
/* Makes root_was_fenced() work. Call it before the first fork. Returns 0 or a negative errno value. */
TC_MUST_CHECK int root_init(void);
/* What the last root_open() in any process of the driver has found, and the background jobs keep that up to date. It never blocks. */
bool root_was_fenced(void);
