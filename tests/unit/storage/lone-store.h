/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A fixture for the chunk store's tests: a single chunk store on a simulated disk, without a storage server around it. A test can kill and
 * restart the store, and read chunks synchronously.
 */
#pragma once

#include "sim/sim.h"
#include "storage/chunks/chunk_store.h"

struct lone_store {
    struct sim *sim;
    struct sim_node *node;
    struct env *env;
    struct chunk_store *cs; /* NULL while the store is stopped */
    bool fatal;             /* The store has reported a fatal error. */
    bool used;              /* as in struct chunk_store_options */
};

void lone_store_init(struct lone_store *s, uint64_t seed);
void lone_store_fini(struct lone_store *s);
int lone_store_start(struct lone_store *s, uint64_t pending_bytes, uint64_t cache_bytes);
void lone_store_stop(struct lone_store *s); /* Stops it without flushing, as kill -9 does. */

/* Fills @to with the content of block @b of chunk @c as of write number @seq. The same arguments always give the same bytes. */
void block_fill(uint8_t *to, uint32_t c, uint32_t b, uint64_t seq);

struct lone_read {
    struct chunk_read_op op; /* The caller releases it with chunk_read_op_fini(). */
    struct chunk_read item;
    bool done;
};

void lone_store_read_item(struct lone_store *s, struct lone_read *r); /* Reads r->item, and waits for the result. */
/* Reads a whole chunk, which must succeed. It gets the newest blocks of the generations below @below, or of all if that is 0. */
void lone_store_read(struct lone_store *s, struct chunk_key key, uint32_t below, struct lone_read *r);

/* A sink for log_set_sink() that discards all lines unless TC_VERBOSE is set. */
void lone_store_log(void *arg, const char *line);
