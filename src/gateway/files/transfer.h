/* SPDX-License-Identifier: Apache-2.0 */
/* What MOVE and COPY have in common: from one name to another, and may what has that one be replaced? */
#pragma once

#include "gateway/files.h"

struct transfer {
    struct files *f;
    struct exchange *x; /* NULL: over */
    struct place from, to;
    struct expected expect; /* what the request demands of the source */
    bool copies;   /* the source stays, and is what a link leads to */
    bool keeps;    /* Overwrite: F */
    bool replaces; /* Overwrite: T, in so many words: only then a directory is replaced */
    /* @found: both, and it may go on. False: it is answered, or nobody waits for it any more (x is NULL). */
    void (*done)(struct transfer *t, bool found);
};
/* @t: zeroed but for f, x, done. Takes @p, the source. False: it is answered, and @t has nothing. done is not called from inside. */
bool transfer_start(struct transfer *t, struct path *p);
/* Somebody else was quicker: what has the destination's name now? done follows. */
void transfer_look(struct transfer *t);
/* Answers for a call that failed. */
void transfer_failed(struct transfer *t, int status);
void transfer_drop(struct transfer *t);
/* Nobody waits. True: done follows. */
bool transfer_over(struct transfer *t);
