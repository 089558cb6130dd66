/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads directory trees whose content a pod chose, and may still be changing. A walk therefore follows neither symbolic links nor "..", and
 * its memory and descriptors do not grow with the size of the tree.
 */
#pragma once

#include <dirent.h>
#include <stdbool.h>
#include <stdint.h>

/* No walk enters a directory at this depth. Each level costs a descriptor and a buffer of 32 KiB or more. */
#define WALK_DEPTH_MAX 256

/* Returns NULL with errno set if @name is not a directory or cannot be opened. */
DIR *walk_open(int parent, const char *name);
/* Returns the next name other than "." and "..", or NULL. */
const char *walk_next(DIR *dir);

struct survey {
    uint64_t files;       /* the directory entries of everything but directories */
    int64_t newest_empty; /* the latest ctime of an empty regular file, in seconds */
    bool has_snapdir;     /* Something is named .snapshots. */
    bool partial;         /* A part of the tree is too deep or could not be read. */
};
struct survey walk_survey(const char *path);
