/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Holds unfinished multipart and tus uploads to the quotas of their destinations. Their data lies in the private directory, where those
 * quotas do not see it. An upload therefore reserves each piece before it stores it, and the piece is refused unless every quota would
 * still hold if all unfinished uploads were completed now. Reservations limit only each other, and never a completion or any other write.
 *
 * They are sparse files, so that the usage counters of the metadata cluster (PROTOCOL 15.1) add them up for all gateways:
 *
 *   /.tercet/reserved/QUOTA/adds/DIR-ID/PIECE   a piece of the upload /.tercet/DIR/ID
 *   /.tercet/reserved/QUOTA/frees/NAME          a file that uploads will replace, which counts once however many there are
 *
 * A gateway writes a reservation before it reads the totals that confirm it, so two gateways cannot both take the same space. Gateways of
 * 0.4.0 neither make nor release reservations. Those whose upload is gone are deleted before a refusal, and by the sweep.
 */
#pragma once

#include "pathfs/calls.h"

struct reservation_list;

struct reservation {
    const char *dir, *id; /* The upload exists as long as /.tercet/DIR/ID does. */
    uint64_t holder;      /* an inode of the upload, whose extended attributes name the quotas for reservation_release() */
    uint64_t parent;      /* the deepest directory of the destination that exists */
    const char *target;   /* a text that all uploads to this destination have in common */
    struct node replaced; /* the file whose space the completion will free; its ino is 0 if there is none */
};

/*
 * Reserves @bytes for the piece @number, and one file for the upload. It fails with DQUOT if they do not fit, and with CHANGED if `parent`
 * has been deleted. A piece that is reserved again with the same size counts once. It stays reserved even if storing it fails, because some
 * of its data may remain.
 */
TC_MUST_CHECK int reservation_add(struct fiber *f, const struct reservation *r, uint64_t number, uint64_t bytes);

/* Call this before an upload ends, and pass the result to reservation_release() after it has. The fiber owns the result. */
const struct reservation_list *reservation_find(struct fiber *f, const char *dir, const char *id, uint64_t holder);
/* The sweep makes up for a failure. */
void reservation_release(struct fiber *f, const struct reservation_list *list);

/* Deletes the reservations whose uploads are gone. */
int reservation_sweep(struct fiber *f);
