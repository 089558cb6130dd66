/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Walks a tree in sorted order for `tercet mirror verify`, at the source and at the destination. It describes each entry by its attributes,
 * its hard links, a digest of its extended attributes and, on request, a digest of its content that does not depend on holes. verify.c
 * compares the two sequences.
 *
 * The scan deliberately relies on nothing that a run uses to find changes (diff.h, the leader's index, block versions, or inode numbers
 * that match across snapshots), so that a mistake there cannot hide itself.
 */
#pragma once

#include "mirror/channel.h"

struct scan_entry {
    struct frame_record record; /* valid until the next call of scan_next() */
    uint64_t path_hash, ino;
    bool has_links;
};

struct scan;
/* With @is_source, the scan fails where a snapshot omits a directory, and an entry is unreadable if it has too many attributes to list. */
struct scan *scan_new(int top, uint32_t without, bool is_source);
void scan_free(struct scan *s);
/* Returns 1, 0 at the end, or -1. The first entry is the top, and each directory is followed by its content, sorted by name. */
TC_MUST_CHECK int scan_next(struct scan *s, struct scan_entry *ret);
/* Adds the digest of the content to the current entry if it is a regular file. Returns 0, or -1 with errno set and no message. */
TC_MUST_CHECK int scan_content(struct scan *s, struct scan_entry *e);
