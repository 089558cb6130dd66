/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Saves blocks that the cluster cannot use, but that may be the last of their data, among the node's quarantined files (PROTOCOL 6.12).
 * Only `tercet clean` deletes them.
 */
#pragma once

#include "storage/server/server_int.h"

struct quarantine_blocks {
    struct storage_server *s;
    struct chunk_key key;                  /* with the generation of the blocks */
    uint64_t pg_epoch;                     /* It tells this copy from earlier ones. */
    const uint8_t *data[BLOCKS_PER_CHUNK]; /* NULL: nothing to save */
    int status;                            /* private */
};

/* Returns 0 once the blocks are durable. */
TC_MUST_CHECK int quarantine_blocks(struct fiber *f, struct quarantine_blocks *q);
