/* SPDX-License-Identifier: Apache-2.0 */
/* Lets the detection of a hung disk (chunk_watch.c) cover a synced write to the data directory that the chunk store does not make. */
#pragma once

#include "storage/chunks/chunk_store.h"

void chunk_store_sync_begins(struct chunk_store *cs);
void chunk_store_sync_ends(struct chunk_store *cs);
