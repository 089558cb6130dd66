/* SPDX-License-Identifier: Apache-2.0 */
/* What MOVE and COPY have in common: from one name to another, and may what has that one be replaced? */
#pragma once

#include "gateway/files/discard.h"
#include "gateway/files/operation.h"

struct transfer {
    struct operation op;
    struct user *user; /* a reference */
    struct place from, to;
    struct expected expect; /* what the request demands of the source */
    bool copies;   /* the source stays, and is what a link leads to */
    bool keeps;    /* Overwrite: F */
    bool replaces; /* Overwrite: T, in so many words: only then a directory is replaced */
    /* @found: both, and it may go on. False: it is answered, or nobody waits for it any more (x is NULL). */
    void (*done)(struct transfer *t, bool found);

    /* For transfer_rename(). */
    void (*renamed)(struct transfer *t, int status);
    bool replaced; /* something had the destination's name */
    bool lost;     /* and has been deleted to make way */
    struct discard discard;
    struct {
        uint64_t dir;
        const char *name;
        const struct expected *expect;
    } source;
    unsigned raced;
    int status;
};
/* @t comes from operation_new() with the source as its path. Answers a bad request; otherwise t->done follows later. */
void transfer_start(struct transfer *t);
/*
 * Rename @name of @dir to the destination. Whatever is there goes to the trash under the destination's path. t->renamed follows, or
 * t->done if another client took the name first and the new destination had to be checked. @name and @expect are borrowed.
 */
void transfer_rename(struct transfer *t, uint64_t dir, const char *name, const struct expected *expect);
/* Answer the request with its outcome. */
void transfer_answer(struct transfer *t, int status);
/* For struct operation_ops. */
void transfer_fini(void *state);
bool transfer_cancel(void *state);
