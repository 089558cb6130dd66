/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The requests about retention locks, in the form that waits on a fiber. common/wire/messages/retention.h describes them and their errors.
 */
#pragma once

#include "common/wire/messages/retention.h"
#include "pathfs/calls.h"

int pathfs_retention(struct fiber *f, struct retention_req req);
/* Reports the lock of a file, or the default retention of a directory. */
int pathfs_retention_get(struct fiber *f, uint64_t ino, struct retention_res *out);
