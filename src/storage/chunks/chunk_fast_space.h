/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Accounts for the free space on a storage node's optional fast device, which holds the journal and the index. That device has a reserve of
 * its own, and a write needs space on both devices. A node without a fast device may call all of these functions, and finds unlimited
 * space.
 *
 * The device is measured periodically. What the journal has received since is deducted, multiplied by the number of nodes that share the
 * device. Its free space limits the free space that the node reports only when it is nearly full. From then on, the node also estimates how
 * much more data its index has space for, so that it is not given placement groups that would fill the device again.
 */
#pragma once

#include "storage/chunks/chunk_store.h"

struct fast_space {
    struct vfs_disk measured; /* belongs to the thread that measures it; `total` is 0 after an error */
    uint64_t total, free, reserve;
    uint64_t unflushed;   /* data that could still reach the index at the time of the measurement ... */
    uint64_t journal_end; /* ... and where the journal ended */
    uint32_t others;      /* other storage nodes that use the same device */
    uint64_t index_bytes;
    bool was_low; /* It has been nearly full since the node started. */
};

void fast_space_measure(struct chunk_store *cs); /* blocking */
void fast_space_update(struct chunk_store *cs);  /* Adopts that measurement, on the event loop. */
/* Whether less than @margin is free above the reserve. */
bool fast_space_below(const struct chunk_store *cs, uint64_t margin);
/* Whether a write of @bytes fits. A @rewrite may use a part of the reserve, as in cs_no_space(). */
bool fast_space_admits(const struct chunk_store *cs, uint64_t bytes, bool rewrite);
/* Adds the fast device to statistics that describe the data disk. */
void fast_space_report(const struct chunk_store *cs, struct chunk_store_stats *st);
