/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps a storage node's data disk and its fast device paired, and moves the journal and the index between devices (PROTOCOL 6.10, modelled
 * in tests/model/device-pair.c). The node has two "halves": the data directory, and a directory on the fast device that is named after the
 * node's store ID and holds the journal and the index.
 *
 * An outdated index would present newer chunks as holes. The halves therefore share a token that is renewed regularly, and they are used
 * together only if it matches. A move is safe against a crash at any point. A *place* is a directory on a fast device, or the empty string
 * for the data directory (identity.h).
 *
 * Several nodes may share a fast device. device_pair_survey() counts their halves, and finds or deletes those that earlier data directories
 * of this node have left. All functions block, and only one may run at a time.
 */
#pragma once

#include "common/store/aside.h"
#include "datadir/identity.h"

struct device_pair {
    /* The caller sets these, and the pointers are borrowed. */
    struct vfs *data_vfs, *fast_vfs;
    const char *dir;
    struct durable *file; /* of the identity */
    struct identity id;   /* as it is in that file */
    uint64_t next_token;  /* random */

    /* device_pair_open() sets these if there is a fast half. */
    char *half;
    struct vfs *half_vfs; /* fast_vfs, with reserved space if data_vfs has it */
    struct vfs_file *lock;
};

/* Why the node must not start with the place @wanted in its configuration, and what to do; NULL if it may. The caller frees it. */
char *device_pair_problem(const struct device_pair *h, const char *wanted);
/* Takes both halves into use, and deletes the copy that an interrupted move has left. It requires that there is no problem. */
TC_MUST_CHECK int device_pair_open(struct device_pair *h, const char *wanted);
/* Moves the journal and the index, which must be closed. If @wanted cannot take them, they stay usable, and *@ret_refusal says why. */
TC_MUST_CHECK int device_pair_move(struct device_pair *h, const char *wanted, int *ret_refusal);
void device_pair_close(struct device_pair *h);

/* Saves h->id, under a new token if there is a fast half. After an error the node must stop. */
TC_MUST_CHECK int device_pair_save(struct device_pair *h);
/* Whether the fast half has disappeared, or another one has been mounted in its place. */
bool device_pair_displaced(const struct device_pair *h);
/* The size of the journal and the index. */
uint64_t device_pair_bytes(const struct device_pair *h);

/* What else is on the fast device. */
struct device_pair_survey {
    uint32_t others;       /* halves of other nodes */
    struct aside replaced; /* halves of stores that this one has replaced; they count as quarantined files */
};
struct device_pair_survey device_pair_survey(const struct device_pair *h, bool delete_replaced);
