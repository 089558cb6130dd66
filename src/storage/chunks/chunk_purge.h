/* SPDX-License-Identifier: Apache-2.0 */
/* Deletes a chunk except for some of its blocks (PROTOCOL 6.12). */
#pragma once

#include "storage/chunks/chunk_store.h"

struct spared_block {
    uint32_t block;
    bool uncovered;             /* It is of the kind RUN_UNKNOWN and in the history, and has to become live (chunk_uncovered.c). */
    struct chunk_block version; /* A block of the kind RUN_DATA is written again. One of the kind RUN_UNKNOWN stays in place. */
    uint8_t data[BLOCK_SIZE];   /* unused for a stub */
};

struct chunk_purge_op {
    struct chunk_key key;
    const struct spared_block *spared; /* of any generations, the newest first; needed only during the call */
    uint32_t n_spared;
    void (*done)(struct chunk_purge_op *op, int status);
    struct chunk_drop_op drop;
    uint32_t left;
    int status;
};

/* After any error, nothing has changed. If this returns one, `done` is not called. */
TC_MUST_CHECK int chunk_store_purge(struct chunk_store *cs, struct chunk_purge_op *op);
