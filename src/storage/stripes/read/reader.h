/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the bytes of stubs from stripes (PROTOCOL 23.15). */
#pragma once

#include "storage/stripes/stripes.h"

/* A FRAGMENT_LIST with this group epoch is answered under any map. Its `gap` is also set unless that map is the one in `began`. */
#define HOLDER_ANY_EPOCH UINT64_C(0)

/* These count from the start of the process. */
struct stripe_read_totals {
    uint64_t reads, bytes; /* that this node has assembled from fragments */
    uint64_t degraded;     /* ranges of fragments that it had to decode from others */
    uint64_t unavailable;  /* fetches for its stubs that have to be repeated */
    uint64_t lost;         /* reads of its stubs that it has failed because the data is lost */
};

struct stripe_read_totals stripe_read_totals(const struct storage_server *s);

void stripe_reader_open(struct storage_server *s);
void stripe_reader_close(struct storage_server *s);
void handle_stripe_read(struct request *q);
void handle_fragment_range(struct request *q);
/* Takes over a READ or VERIFY whose chunks have been read. It marks or fetches the stubs among them, and calls read_reply(). */
void read_complete(struct request *q);
/* Answers that request from q->op.read (server_data.c). */
void read_reply(struct request *q);
