/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Deletes one key, for DeleteObject, DeleteObjects and the expiry of objects. The file goes to the trash in the name of the key's user, and
 * the directories that have become empty are pruned (resolve.h). Deleting a key that does not exist succeeds.
 *
 * In a versioned bucket the key gets a delete marker instead, and the file stays as a version, unless t->version names what to delete.
 */
#pragma once

#include "gateway/s3/objects/resolve.h"

/* The conditions of a deletion, of which any may be NULL. The strings are the values that the client has sent. */
struct s3_remove_if {
    const char *etag, *size, *mtime;
    /*
     * The version that the caller has seen, for example in a listing. For a key that ends with a slash, this is the only condition that is
     * allowed, and it is checked just before the deletion instead of atomically with it.
     */
    const struct node *seen;
    bool noncurrent;        /* The key has something newer than t->version. */
    bool marker;            /* t->version is a delete marker. An upload can take over the ID "null". */
    bool oldest;            /* t->version is a delete marker, and the key has nothing older. */
    bool bypass_governance; /* not a condition: governance retention is no obstacle */
};

/* The version or delete marker that was deleted or added. The ID is 0 if there is none. */
struct s3_removal {
    uint64_t id;
    bool is_marker;
};

bool s3_remove_is_conditional(const struct s3_remove_if *conditions);

/* @t must have been resolved. Fails with S3_PRECONDITION if a condition is false, and with S3_OLD_LEVEL if it cannot be enforced. */
int s3_remove_key(struct s3_resolved *t, const struct s3_remove_if *conditions);
int s3_remove_and_describe(struct s3_resolved *t, const struct s3_remove_if *conditions, struct s3_removal *out);
