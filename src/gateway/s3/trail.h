/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The path from the home directory of an access key through a bucket to a key, as far as it exists. It keeps every directory on the way, so
 * that empty ones can be pruned afterwards. Symbolic links are never followed.
 */
#pragma once

#include "gateway/s3/record.h"
#include "gateway/s3/service.h"

struct s3_trail {
    struct fiber *f;
    struct s3 *s3;
    const struct user *user;
    struct path path;      /* the bucket, then the components of the key */
    struct node *steps;    /* steps[0] is the home directory, and steps[i] has the name path.names[i - 1] */
    unsigned n_steps;      /* that exist */
    struct s3_object last; /* what has the whole path; its ino is 0 if nothing does */
};

/* Takes over @path. The trail belongs to the fiber. */
struct s3_trail *s3_trail_new(struct fiber *f, struct s3 *s3, const struct user *user, struct path path);

/* Looks up as much of the path as exists. A missing bucket or key is not an error. */
int s3_trail_follow(struct s3_trail *t);
/* The same, but it creates the directories of the key that are missing, and marks them as implied. It never creates the bucket. */
int s3_trail_make(struct s3_trail *t);
/* Deletes the implied directories of the key that are empty, from the bottom up, as far as it can. */
void s3_trail_prune(struct s3_trail *t);

static inline bool s3_trail_has_bucket(const struct s3_trail *t)
{
    return t->n_steps > 1 && S_ISDIR(t->steps[1].mode);
}

/* The name of steps[@i] in its directory. */
static inline struct pathfs_name s3_trail_name(const struct s3_trail *t, unsigned i)
{
    return (struct pathfs_name){.dir = t->steps[i - 1].ino, .name = t->path.names[i - 1]};
}

/* Returns the object that has the key, or NULL. */
const struct s3_object *s3_trail_object(const struct s3_trail *t);
/* Returns an error if the bucket is missing, or if another kind of file is in the way of an object with this key. */
enum s3_error s3_trail_obstacle(const struct s3_trail *t);
