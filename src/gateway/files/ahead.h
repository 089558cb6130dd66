/* SPDX-License-Identifier: Apache-2.0 */
/* A file on its way to a client: one piece is sent while the next is read. */
#pragma once

#include "gateway/files/files.h"

struct ahead {
    struct files *f;
    struct tc_file *file; /* borrowed */
    uint64_t off, end;    /* still to be read */
    void (*ready)(struct ahead *a);

    struct tc_call *call; /* in flight */
    struct ahead_piece {
        char *data;
        size_t len, at;
    } now, coming;
    bool waits; /* for ready */
    int status;
};

/* @a: zeroed but for f, file, off, end, ready. How much was put into @buf; 0: nothing yet, ready() follows. Negative: an error,
 * NODATA if the file ends before @end. Not to be called when all was taken. */
ssize_t ahead_take(struct ahead *a, char *buf, size_t max);
/* False: nothing is in flight. Else ready() follows once more, and only then @a may go. */
bool ahead_stop(struct ahead *a);
/* Its memory. May be used for another file: its fields as above. */
void ahead_fini(struct ahead *a);
