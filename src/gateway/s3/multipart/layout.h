/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writing the parts of a multipart upload in place. Clients almost always send parts of one size S, so part n is written at (n - 1) * S
 * of a single data file, and completing the upload only renames that file.
 *
 * Only the gateway process that created the upload does this, and only it may rename the data file, because only it knows that no request
 * is still writing there. A region is never written again once it may hold an acknowledged part. Every other part gets a file of its own,
 * and the upload is then completed by copying.
 *
 * A "layout" is the in-memory state of one upload, in which part 1 sets S. A "slot" is one request's claim on the region of its part. This
 * module only assigns the regions; part.c writes the data.
 */
#pragma once

#include "gateway/s3/service.h"

/* Zero-initialize, and set the members up to `ready`. */
struct s3_slot {
    unsigned number;
    uint64_t len;
    void (*ready)(struct s3_slot *slot);

    struct s3_layout *layout; /* NULL: the part needs its own file */
    uint64_t off;
    struct s3_slot *next; /* of those that wait */
};

/*
 * Starts the layout of the new upload @id. If there are too many, the oldest idle one is forgotten, and its upload is completed by copying.
 */
void s3_layout_new(struct s3 *s3, const char *id);
/* Calls `ready`, possibly from inside. A part that arrives before part 1 waits briefly to learn the part size. */
void s3_slot_request(struct s3 *s3, const char *id, struct s3_slot *slot);
/* The request has stopped writing. With @unused, the region is known not to be part of the upload, and a retry may take it. */
void s3_slot_release(struct s3_slot *slot, bool unused);
/* Grants no more slots. Returns true if this process knows that the data file will never be written again. */
bool s3_layout_close(struct s3 *s3, const char *id);
/* The upload has been completed or aborted. */
void s3_layout_forget(struct s3 *s3, const char *id);
void s3_layouts_free(struct s3 *s3);
