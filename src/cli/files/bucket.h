/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads and restores the history of a versioned bucket through a mount (PROTOCOL 20.6), for `tercet versions` and `tercet trash`. Unless
 * they say otherwise, these functions return what mount_request() does.
 */
#pragma once

#include "cli/tercet.h"
#include "common/wire/messages/versioning.h"
#include "control/mount_request.h"

/* ---- bucket_rows.c ---- */

/* The keys below one directory of a bucket. That directory need not exist. */
struct bucket_tree {
    int top;      /* the highest directory of the bucket that the caller can open */
    char *path;   /* of `top` */
    char *prefix; /* of the keys, relative to `top`; it is empty or ends with a slash */
    uint64_t versioned_since, traced_since;
};

/* Returns false if @path is not in a versioned bucket. Call bucket_tree_close() in any case. */
bool bucket_tree_open(const char *path, struct bucket_tree *out);
void bucket_tree_close(struct bucket_tree *tree);
/* Visits all rows, by key and newest first, which only root may do. @visit must not send requests. It returns false to stop. */
TC_MUST_CHECK int bucket_tree_rows(struct bucket_tree *tree, bool (*visit)(void *arg, const struct version_item *row), void *arg);
/* Returns whether the path of @tree is itself a key with a version or a delete marker that the caller may see. */
bool bucket_tree_is_key(const struct bucket_tree *tree);
/* Returns whether any key below the open directory @fd has a version or a delete marker, or may have. Any user may ask. */
bool bucket_has_rows(int fd);

/* ---- bucket_restore.c ---- */

/* Set the members up to `time`. One struct can serve for many restores, and bucket_restore_fini() frees it. */
struct bucket_restore {
    int top, from;         /* the directory in which the version was listed, and one on its path from which to descend */
    const char *key, *rest; /* its path below each of them */
    uint64_t id;
    uint64_t time;          /* at which it was current */

    struct versioning_res res;
    struct deleted_dirs *deleted; /* what the trash has in the directories that were visited */
};

/* Makes a copy of the version the current file. Missing directories return from the trash if they can, and are otherwise created. */
TC_MUST_CHECK int bucket_restore(struct bucket_restore *b);
void bucket_restore_fini(struct bucket_restore *b);
/* Returns why a restore has failed with @r, and the code for that, or NULL if mount_strerror() says it well enough. */
const char *bucket_restore_refusal(int r, enum failure *ret_code);
/* Makes the file @name in the directory @dir, which may be an O_PATH descriptor, a version with the default retention. */
TC_MUST_CHECK int bucket_keep(int dir, const char *name);

/* ---- bucket_rewind.c ---- */

/* Makes all of @tree, which the user calls @path, what it was at @when. Returns an exit status. */
int bucket_rewind(const struct cli *cli, struct bucket_tree *tree, const char *path, uint64_t when, bool dry_run, bool json);
