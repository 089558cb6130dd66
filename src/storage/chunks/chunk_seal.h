/* SPDX-License-Identifier: Apache-2.0 */
/* Turns blocks into stubs, which keep their version and checksum but have their bytes in a stripe (PROTOCOL 23.14). */
#pragma once

#include "common/fiber/fiber.h"
#include "storage/chunks/chunk_store.h"

/*
 * Seals those of the 256 @blocks that have a `stub`, wherever the chunk or its history has the same version and checksum. A corrupt block
 * of that version is thereby repaired, and a stub gets the new hint. The record is journaled before the call first waits, and is durable
 * when it returns 0. This works on a full disk, and creates no chunk. INVAL: the versions are not all of one generation.
 * The fiber may be abandoned during the call only if the store is closed in the same step.
 */
TC_MUST_CHECK int chunk_seal(struct fiber *f, struct chunk_store *cs, const struct chunk_key *key, const struct chunk_block *blocks);
