/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The two halves of a storage node with a fast device (PROTOCOL 6.10, modelled in tests/model/halves.c). The data half is the data
 * directory. The fast half is a directory on the fast device, named after the store, that holds the journal and the index.
 *
 * An old index would present newer chunks as holes, so the halves share a token that is renewed again and again, and are used only if
 * it matches. All functions block, and only one may run at a time.
 */
#pragma once

#include "common/store/aside.h"
#include "storage/server/identity.h"

struct halves {
    /* The caller sets these, and the pointers are borrowed. */
    struct vfs *data_vfs, *fast_vfs;
    const char *dir;
    struct durable *file; /* of the identity */
    struct identity id;   /* as it is in that file */
    uint64_t next_token;  /* random */

    /* halves_open() sets these if there is a fast half. */
    char *half;
    struct vfs *half_vfs; /* fast_vfs, with ballast if data_vfs has it */
    struct vfs_file *lock;
};

/* Why the node must not start with the place @wanted in its configuration, and what to do; NULL if it may. The caller frees it. */
char *halves_problem(const struct halves *h, const char *wanted);
/* Takes both halves into use, and finishes an interrupted move. It requires that there is no problem. */
TC_MUST_CHECK int halves_open(struct halves *h, const char *wanted);
/* Moves the journal and the index, which must be closed. If @wanted cannot take them, they stay usable, and *@ret_refusal says why. */
TC_MUST_CHECK int halves_move(struct halves *h, const char *wanted, int *ret_refusal);
void halves_close(struct halves *h);

/* Saves h->id, under a new token if there is a fast half. After an error the node must stop. */
TC_MUST_CHECK int halves_save(struct halves *h);
/* Whether the fast half has disappeared, or another one has been mounted in its place. */
bool halves_displaced(const struct halves *h);
/* The size of the journal and the index. */
uint64_t halves_bytes(const struct halves *h);

/* What else is on the fast device. */
struct halves_survey {
    uint32_t others;       /* halves of other nodes */
    struct aside replaced; /* halves of stores that this one has replaced; they count as quarantined files */
};
struct halves_survey halves_survey(const struct halves *h, bool delete_replaced);
