/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The operations of this node's chunk store, as blocking calls on a fiber. Each one waits even if the fiber is cancelled, and returns in a
 * step of its own, never inside a callback of the chunk store. What it allocates belongs to the fiber.
 */
#pragma once

#include "storage/chunks/chunk_purge.h"
#include "storage/server/server_int.h"

/* Returns the finished operation, whose `items` are copies of the @n @items with their results. */
const struct chunk_read_op *local_read(struct fiber *f, struct storage_server *s, const struct chunk_read *items, uint32_t n,
                                       bool from_disk);
/* Sets the status of each item, and returns the last error among them. */
int local_write(struct fiber *f, struct storage_server *s, struct chunk_write *items, uint32_t n, struct buf *payload);
TC_MUST_CHECK int local_drop(struct fiber *f, struct storage_server *s, struct chunk_key key);
TC_MUST_CHECK int local_purge(struct fiber *f, struct storage_server *s, struct chunk_key key, const struct spared_block *spared,
                              uint32_t n_spared);
TC_MUST_CHECK int local_forget(struct fiber *f, struct storage_server *s, const struct chunk_key *key, const struct chunk_block *refuted);
TC_MUST_CHECK int local_record_lost(struct fiber *f, struct storage_server *s, const struct chunk_lost_op *op);
