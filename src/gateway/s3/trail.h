/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The way from the directory of an access key through a bucket to a key. It refers to every directory on the way, so that empty ones can
 * be pruned afterwards. Symbolic links are never followed.
 */
#pragma once

#include "gateway/s3/record.h"
#include "gateway/s3/service.h"

struct s3_trail {
    struct s3 *s3;
    struct user *user;   /* borrowed */
    struct path path;    /* the bucket, then the components of the key */
    struct facts *steps; /* steps[0] is the user's directory, and steps[i] has the name path.names[i - 1] */
    unsigned n_steps;    /* that exist */
    struct s3_object last; /* what has the whole path; its ino is 0 if nothing does */

    struct walk home;
    unsigned make_up_to, attempts;
    tc_status_fn *done;
    void *arg;
};

/* Takes @path. */
void s3_trail_init(struct s3_trail *t, struct s3 *s3, struct user *user, struct path path);
/* Accepts a zeroed trail. */
void s3_trail_fini(struct s3_trail *t);

/* Looks up as much of the path as exists. A missing bucket or key is not an error. Never calls back from inside. */
void s3_trail_follow(struct s3_trail *t, tc_status_fn *done, void *arg);
/* The same, but first creates the directories of the key that are missing, and marks them as implied. It never creates the bucket. */
void s3_trail_make(struct s3_trail *t, tc_status_fn *done, void *arg);
/* Deletes the implied directories of the key that are empty, from the bottom up. It always succeeds, and may call back from inside. */
void s3_trail_prune(struct s3_trail *t, tc_status_fn *done, void *arg);

static inline bool s3_trail_has_bucket(const struct s3_trail *t)
{
    return t->n_steps > 1 && S_ISDIR(t->steps[1].mode);
}

/* Returns the object that has the key, or NULL. */
const struct s3_object *s3_trail_object(const struct s3_trail *t);
/* Returns an error if the bucket is missing, or if another kind of file is in the way of an object with this key. */
enum s3_error s3_trail_obstacle(const struct s3_trail *t);
