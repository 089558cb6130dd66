/* SPDX-License-Identifier: Apache-2.0 */
/* What is mounted where, as /proc/PID/mountinfo has it. Nothing here asks a mount itself, which may not answer. */
#pragma once

#include <limits.h>
#include <stdbool.h>
#include <stdio.h>

struct mountinfo {
    char dev[32]; /* "0:42" */
    char dir[PATH_MAX];
    char type[64]; /* "fuse.tercet" */
    char source[2048];
    unsigned owner; /* the user who made a FUSE mount */
    bool read_only;
};

/* The next line of @f; those on top of others come later. False: the end. */
bool mountinfo_next(FILE *f, struct mountinfo *ret);
/* What is mounted on top at @dir (canonical). False: nothing. */
bool mountinfo_find(const char *dir, struct mountinfo *ret);
