/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Admits the uploads of both ports against one memory budget. That also bounds the data that one turn of the event loop handles.
 *
 * An upload that does not fit waits in order of arrival, before it has a file or buffers, and TCP holds its sender back. It gets 503 if it
 * waits for too long. Small bodies have their own share and queue, so they never wait for large ones. While any upload waits, admitted ones
 * whose clients have stalled (http/connections.h) are aborted.
 *
 * Slow senders cannot delay a prompt small upload. The body of a small upload that waits collects in its socket (http/arrival.h). Once it
 * is complete, the upload overtakes those that are still arriving, and may use a part of the share that they never get.
 */
#pragma once

#include "common/base/base.h"

/* What a writer (pathfs/writer.h) buffers when there are many: three small pieces. */
#define ADMISSION_STREAM (UINT64_C(192) << 10)

struct request;

enum { ADMISSION_SMALL, ADMISSION_LARGE, ADMISSION_LANES };

struct admission {
    struct admission_lane {
        uint64_t budget, used;
        struct admission_ticket *admitted, *waiting;
    } lanes[ADMISSION_LANES];
    unsigned n_waiting;
    uint64_t refused;
};

void admission_init(struct admission *a, uint64_t budget);
/*
 * Waits until the request may read its body, of which the handler buffers up to @buffer_max bytes. The fiber owns the admission. Returns 0,
 * CANCELLED if the client has left, or BUSY if the request has waited for too long.
 */
TC_MUST_CHECK int admission_enter(struct request *rq, uint64_t buffer_max);
/* The same for the HTTP API: instead of failing with BUSY, it responds with 503 and returns like exchange_error(). */
TC_MUST_CHECK int admission_wait(struct request *rq, uint64_t buffer_max);
