/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Resolves an S3 bucket and key to files, starting at the home directory of the access key and as far as they exist. Symbolic links are
 * never followed.
 *
 * It also creates the missing parent directories of a key, and marks them as "implied" (record.h), which means that they are deleted again
 * once they are empty, unless they have settings of their own (directory.h). The result keeps every directory on the way for that pruning.
 */
#pragma once

#include "gateway/s3/objects/directory.h"

struct s3_resolved {
    struct fiber *f;
    struct s3 *s3;
    const struct user *user;
    struct path path;      /* the bucket, then the components of the key */
    struct node *steps;    /* steps[0] is the home directory, and steps[i] has the name path.names[i - 1] */
    unsigned n_steps;      /* that exist */
    struct s3_object last; /* what has the whole path; its ino is 0 if nothing does */
    bool with_tags;        /* Its tags will be needed, so they are fetched together with its record. */

    /* The caller may set the first two (versions/select.h). `last` is then that version, and its parent directories may be missing. */
    uint64_t version;
    bool without_history;                     /* Only the file at the path is considered. */
    bool is_marker, is_noncurrent, is_oldest; /* These and the time are set unless the version was found at the path. */
    uint64_t version_time;
};

/* Takes over @path. The result belongs to the fiber. */
struct s3_resolved *s3_resolved_new(struct fiber *f, struct s3 *s3, const struct user *user, struct path path);

/* Looks up as much of the path as exists. A missing bucket or key is not an error, but a bucket that the user may not use is. */
int s3_resolve(struct s3_resolved *t);
/* The same, but it creates the directories of the key that are missing, and marks them as implied. It never creates the bucket. */
int s3_resolve_and_create(struct s3_resolved *t);
/* Deletes the implied directories of the key that are empty, from the bottom up, as far as it can. */
void s3_prune_parents(struct s3_resolved *t);

static inline bool s3_resolved_has_bucket(const struct s3_resolved *t)
{
    return t->n_steps > 1 && S_ISDIR(t->steps[1].mode);
}

/* The name of steps[@i] in its directory. */
static inline struct pathfs_name s3_resolved_name(const struct s3_resolved *t, unsigned i)
{
    return (struct pathfs_name){.dir = t->steps[i - 1].ino, .name = t->path.names[i - 1]};
}

/* The deepest step, which must be a directory within the bucket, as `last` describes it. */
static inline struct s3_directory s3_resolved_directory(const struct s3_resolved *t)
{
    unsigned parent = t->n_steps - 2;

    return (struct s3_directory){
        .parent = &t->steps[parent], .node = &t->last.node, .record = &t->last.record, .name = t->path.names[parent]};
}

/* Returns the object that has the key, or NULL. */
const struct s3_object *s3_resolved_object(const struct s3_resolved *t);
/* Returns an error if the bucket is missing, or if another kind of file is in the way of an object with this key. */
enum s3_error s3_resolved_obstacle(const struct s3_resolved *t);
