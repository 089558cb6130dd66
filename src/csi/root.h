/* SPDX-License-Identifier: Apache-2.0 */
/* Opens the directory of --root, below which all volumes lie. Without this check, an unmounted root would pass for an empty one. */
#pragma once

#include "csi/call.h"

/*
 * Returns a readable descriptor of the directory if it is on a Tercet mount whose daemon answers. Otherwise it fails the call with
 * UNAVAILABLE and returns -1. It blocks while the mount waits for its servers.
 */
int root_open(struct call *call);
/* The same for another directory that holds volumes. */
int root_open_at(struct call *call, const char *path);
