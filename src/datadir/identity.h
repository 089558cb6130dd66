/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads and writes the identity file in a storage node's data directory. The file has the IDs of the cluster and of this directory
 * (`store`), and the number of the last start that the leader has admitted. For a node with a fast device, it also says where the journal
 * and the index are, and has the token that pairs the two devices (device_pair.h). A node that has never had a fast device writes the short
 * format of earlier releases.
 */
#pragma once

#include "datadir/durable.h"

#define PLACE_BYTES 256

/* A place is a directory on a fast device, as the configuration names it. The empty string stands for the data directory. */
struct place_name {
    char dir[PLACE_BYTES];
};

struct identity {
    uint8_t cluster[16]; /* zero: not registered yet */
    /* The ID of this data directory, and the number of the last start that the leader has admitted (0 if there was none). */
    uint64_t store;
    uint64_t start;
    /* The rest belongs to device_pair.h. */
    uint64_t counter, token;
    uint32_t node;              /* as the leader confirmed it; 0: unknown */
    struct place_name home;     /* of the journal and the index */
    struct place_name leftover; /* of a copy that must be deleted */
    bool has_leftover;
};

/* Errors: DAMAGED, VERSION. */
TC_MUST_CHECK int identity_decode(const struct buf *b, struct identity *ret);
/* Reads the file in @dir without writing anything. Blocking. Errors: as above, and those of durable_peek(). */
TC_MUST_CHECK int identity_peek(struct vfs *vfs, const char *dir, struct identity *ret);
TC_MUST_CHECK int identity_save(struct durable *file, const struct identity *id);
/* Keeps @file from being written once its directory is not that of @store, as when another disk has been mounted over it. */
void identity_guard(struct durable *file, uint64_t store);
