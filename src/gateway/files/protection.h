/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tells the handlers of the file API whether a directory is in a versioned bucket or a write-once directory (PROTOCOL 20.1), and whether a
 * file is locked (PROTOCOL 21), and formats both for JSON responses. The top of such a tree may be above the user's home directory, so
 * only its settings are reported, and never its path.
 */
#pragma once

#include "gateway/files/handlers.h"

struct protection {
    struct node top;      /* of the protected tree; its ino is 0 if there is none, or if it is above the gateway's own root */
    bool versioned;       /* also while versioning is suspended */
    bool keeps_all_files; /* Every regular file that the gateway deletes or replaces remains as a version. */
    uint32_t lock;        /* of the tree: enum lock_flags */
    uint64_t keep_s, idle_s;
};

/* Finds the protection of the directory @at->node, or of its parent if that is missing or no directory. */
int protection_find(struct request *rq, const struct pathfs_path *at, struct protection *out);
/* Sets the key "protection" of @doc, if the directory that protection_find() would examine has any. */
int protection_describe(struct request *rq, const struct pathfs_path *at, json_t *doc);
/* The same for @dir, if it is the top of a protected tree. */
int protection_describe_top(struct fiber *f, const struct node *dir, json_t *doc);

/* Remembers which dates have expired, so that a listing needs few requests. Zero-initialize it. */
struct lock_expiry {
    uint64_t expired_through;
};

/* Sets the key "lock" of @doc if @file is locked now. */
int lock_describe(struct fiber *f, struct lock_expiry *expiry, const struct node *file, json_t *doc);
/* Fails with PERM if @file, whose ino may be 0, is locked against being replaced. A locked version is not, because its row keeps it. */
int lock_check_replace(struct fiber *f, const struct node *file);
