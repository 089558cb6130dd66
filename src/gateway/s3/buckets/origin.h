/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Ties the settings that publish or delete objects to the bucket for which they were made, because cp -a, rsync -X, clones and mirrors copy
 * them with the directory. They are the two ACL settings and the lifecycle rules; a policy names its bucket itself.
 *
 * Each has an "origin", a second attribute with the identity and the path of the directory. The setting is active if either matches: in the
 * same directory after a rename, and in a copy that has taken the original's place. A setting of release 0.3.0 has no origin and is active.
 */
#pragma once

#include "gateway/s3/buckets/settings.h"

struct s3_bucket {
    const struct user *user; /* whose home directory has the bucket */
    const char *name;
    const struct node *dir; /* with its current attributes */
};

/* The bucket of the struct s3_resolved @t, which must have one. */
#define S3_BUCKET_OF(t) (&(const struct s3_bucket){(t)->user, (t)->path.names[0], &(t)->steps[1]})

/* Returns the path from the root of the filesystem, with a final slash. It belongs to the fiber. */
const char *s3_bucket_path(struct fiber *f, const struct s3 *s3, const struct s3_bucket *b);

/* Like s3_setting_get(), but a setting that was copied from another bucket counts as absent. */
int s3_own_setting_get(struct fiber *f, struct s3 *s3, const struct s3_bucket *b, enum s3_setting which, const char **ret_text);
/* Like s3_setting_set(), and records the origin. */
int s3_own_setting_set(struct fiber *f, struct s3 *s3, const struct s3_bucket *b, enum s3_setting which, const char *text);
/* Records the origins of the active settings, where they are missing or only half match. */
int s3_origins_update(struct fiber *f, struct s3 *s3, const struct s3_bucket *b);
