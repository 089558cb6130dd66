/* SPDX-License-Identifier: Apache-2.0 */
/*
 * /.tercet/trash: what is to be removed lies there, out of sight, until it is. Any gateway removes what it finds, so a crash
 * leaves nothing for long. A copy of a directory is built there, too: under a name that keeps it for a day, unless it gets its own.
 */
#pragma once

#include "gateway/files/files.h"

#define TRASH_NAME_SIZE 40

/* A place there for a new thing. */
struct bin {
    struct files *f;
    struct walk trash; /* to the directory */
    char name[TRASH_NAME_SIZE];
    void (*done)(struct bin *b, int status);
};
/* @b: zeroed but for f, done. Finds the directory and an unused name, which is kept for a day. */
void bin_reserve(struct bin *b);
/* What was made there under that name is to be removed. done follows. */
void bin_discard(struct bin *b);
void bin_drop(struct bin *b);

/* A name that nothing there has. */
void trash_name(struct files *f, char out[TRASH_NAME_SIZE]);
/* Remove what lies there, in the background; and look again now and then. */
void trash_empty(struct files *f);
/* Nothing new is begun. */
void trash_stop(struct files *f);
