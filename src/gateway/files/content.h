/* SPDX-License-Identifier: Apache-2.0 */
/* Copies the data and the extended attributes of an open regular file into an empty one, and syncs it. Holes are preserved. */
#pragma once

#include "gateway/files/attributes.h"

struct content {
    struct attributes attributes; /* f, from and to describe the two files */
    struct tc_file *in, *out;     /* borrowed */
    uint64_t size;
    bool xattrs;     /* the source has any */
    const int *stop; /* Calls are never cancelled, but the copy ends with this status once it is not 0. */
    void (*done)(struct content *c, int status);

    uint64_t off; /* how far the source has been read; less than `size` in the end if it was truncated meanwhile */
    uint64_t end; /* of what was written; a hole may follow */
    uint64_t synced;
};

/* With @clone, the files share as much data as they can (PROTOCOL 16). c->done is never called from inside. */
void content_copy(struct content *c, bool clone);
