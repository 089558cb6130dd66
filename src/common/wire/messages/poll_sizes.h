/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The POLL_SIZES request and its reply, with which a client fetches from the leader the sizes of open files that other clients are writing,
 * without taking the writers' leases away (PROTOCOL 8.1). The reply has each file's committed attributes. If nobody is writing a file any
 * more, it also grants a read lease, which ends the polling. The request requires the feature level LEVEL_SAFEGUARDS.
 */
#pragma once

#include "common/wire/schema.h"

#define POLL_FILES_MAX 1024u

#define POLLED_FILE(F, S, L) F(ino, ino, 1, true)
WIRE_DECLARE(polled_file, POLLED_FILE)

#define POLL_SIZES_REQ(F, S, L)                                                                \
    S(req_ctx, ctx, 1, true)                                                                   \
    L(polled_file, files, 2, false)
WIRE_DECLARE(poll_sizes_req, POLL_SIZES_REQ)

#define POLLED_SIZE(F, S, L)                                                                   \
    S(attr, attr, 1, true) /* as committed; the holder of the write lease may be ahead */      \
    S(grant, grant, 2, false)
WIRE_DECLARE(polled_size, POLLED_SIZE)

/* The files are in the order of the request. For one that is missing, the client has to request the read lease. */
#define POLL_SIZES_RES(F, S, L) L(polled_size, files, 1, false)
WIRE_DECLARE(poll_sizes_res, POLL_SIZES_RES)
