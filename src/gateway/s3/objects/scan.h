/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lists one page of the S3 keys below a directory, in byte order, with the prefix, delimiter and marker of ListObjects. Other modes list
 * buckets and multipart uploads, and check that a bucket is empty. The scan descends depth first, and looks up only the entries that it
 * returns or enters. Symbolic links and special files are not listed, nor is a common prefix that no object has (directory.h).
 *
 * An entry that is deleted meanwhile is skipped. Any other error fails the whole page, because a short listing would make a synchronizing
 * client delete files.
 */
#pragma once

#include "gateway/s3/objects/record.h"
#include "gateway/s3/protocol/list_token.h"
#include "gateway/s3/service.h"

enum s3_scan_mode {
    S3_SCAN_OBJECTS,
    S3_SCAN_DIRECTORIES, /* only the subdirectories themselves, except for those whose names begin with a dot */
    S3_SCAN_EMPTY_TREE,  /* all directories at any depth; it fails with S3_NOT_EMPTY at the first object or other file */
};

struct s3_item {
    char *key;
    bool is_prefix;          /* a common prefix, which has no object */
    uint64_t parent;         /* the directory that it is in */
    struct s3_object object; /* its record lacks the headers, unless the scan has `metadata` */
    struct s3_fields tags;   /* only with `metadata` */
    bool skipped;

    uint64_t version, time; /* only from versions/listing.h, where an item without an inode is a delete marker */
    uint64_t position;      /* of the last item: what continues the listing instead of its version ID, or 0 */
    bool is_noncurrent;
};

/* Removes the final slash from the key of a directory, and returns the rest. */
static inline const char *s3_item_trim_key(struct s3_item *item)
{
    item->key[strlen(item->key) - 1] = '\0';
    return item->key;
}

/* The caller sets the members up to `max`. Strings are borrowed, and NULL counts as "". */
struct s3_scan {
    struct s3 *s3;
    enum s3_scan_mode mode;
    uint64_t top; /* as for pathfs_lookup() */
    const struct user *user; /* Optional, for S3_SCAN_DIRECTORIES: only the buckets that this user may use are returned. */
    const char *prefix, *delimiter;
    const char *marker;  /* only keys above it are returned */
    struct s3_seen seen; /* by the earlier pages; the scan updates it */
    uint64_t request_began; /* If it is not 0, unverified ETags are checked (verify.h). */
    bool metadata;       /* The items keep their stored headers, and get their tags. */
    const char *until;   /* Optional: the scan ends after this key. */
    enum { S3_OMIT_NOTHING, S3_OMIT_VERSIONS, S3_OMIT_FILES } omit; /* the files that have a row in the version table, or all files */
    unsigned max;

    struct s3_item *items;
    unsigned n;
    bool truncated;
};

/* Returns a copy of @settings that belongs to the fiber. */
struct s3_scan *s3_scan_new(struct fiber *f, struct s3_scan settings);
/* Replaces the items with a page of @dir, whose key is the part of the prefix up to its last slash. */
int s3_scan_page(struct fiber *f, struct s3_scan *s, const struct s3_object *dir);
/* Frees the items. */
void s3_scan_clear(struct s3_scan *s);
