/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps copies of the settings that publish or delete objects from taking effect, because cp -a, rsync -X, clones and mirrors copy them
 * with the directory, and a copy may hold what has since been revoked. They are the two ACL settings, the policy and the lifecycle rules.
 *
 * Each has an "origin", a second attribute with the identity of the directory. It travels with the setting, and makes that inactive in
 * any other directory. The origins of release 0.4.0 also match by their path, and a setting without an origin is active.
 *
 * From LEVEL_POSIX, each also has a "seal", and so has the public access block. A seal is never copied. It holds the checksum of what a
 * gateway last stored, and so exposes an old value that has been copied over the bucket itself. Where there is one, it alone decides.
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

struct s3_own_setting {
    const char *text; /* NULL if there is none, or if it is a copy */
    uint64_t time;    /* that of its seal, or 0 */
    bool is_older;    /* It was put at an unknown time before that, and sealed later. */
    bool is_altered;  /* A copy has set or removed it. */
};

int s3_own_setting_load(struct fiber *f, struct s3 *s3, const struct s3_bucket *b, enum s3_setting which, struct s3_own_setting *out);
/* Like s3_setting_get(), but a copied setting counts as absent. */
int s3_own_setting_get(struct fiber *f, struct s3 *s3, const struct s3_bucket *b, enum s3_setting which, const char **ret_text);
/* Like s3_setting_set(), and records the origin and the seal, which gets @time. */
int s3_own_setting_store(struct fiber *f, struct s3 *s3, const struct s3_bucket *b, enum s3_setting which, const char *text, uint64_t time);
/* The same with the present time, or with 0 if @text is NULL. */
int s3_own_setting_set(struct fiber *f, struct s3 *s3, const struct s3_bucket *b, enum s3_setting which, const char *text);
/* Gives the settings of earlier releases their origins and seals. */
int s3_origins_update(struct fiber *f, struct s3 *s3, const struct s3_bucket *b);
