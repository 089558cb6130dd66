/* SPDX-License-Identifier: Apache-2.0 */
/* Counts what a volume holds. A pod chose that content and may still be changing it, so the walk streams (tree_walk.h). */
#pragma once

#include <stdint.h>

struct survey {
    uint64_t files;       /* the directory entries of everything but directories */
    int64_t newest_empty; /* the latest ctime of an empty regular file, in seconds */
    bool has_snapdir;     /* Something is named .snapshots. */
    bool partial;         /* A part of the tree is too deep or could not be read. */
};
struct survey survey_tree(const char *path);
