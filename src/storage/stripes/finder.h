/* SPDX-License-Identifier: Apache-2.0 */
/* The state that finder.c and finder_rounds.c share (PROTOCOL 23.13). */
#pragma once

#include "storage/chunks/span_list.h"
#include "storage/stripes/stripes.h"

enum { ROUNDS_MAX = 6 }; /* at once on a node: enough to use every turn while others are listing */

struct finder_backoff {
    uint64_t until, delay_ns; /* in env_now() time */
};

struct finder {
    struct storage_server *s;
    struct span_list *list; /* NULL unless there are layouts, or its rows are still to be deleted */
    struct env_timer start;
    struct fiber *sleeper; /* the fiber, while it has nothing to do */
    struct span_walk walked;
    uint64_t scrub_ended; /* 0 until the scrub has reported it */
    struct finder_backoff errors, walks, stalled, closed;
    uint64_t changed; /* the map epoch of the last class command or change of a layout */
    uint32_t passed;  /* the entries of the current batch that have not failed */

    struct round_request *requests; /* in the order of arrival */
    uint32_t n_requests;
    struct round_request *running[ROUNDS_MAX]; /* the first request of each round */
};

/* Has the span's encoder run a round, and waits for it. The result is that of encode_span(), or UNREACHABLE if no holder answers. */
TC_MUST_CHECK int encoder_ask(struct fiber *f, struct storage_server *s, struct span_encode_req req, uint64_t *out_idle_in_s);
void rounds_close(struct finder *d);
