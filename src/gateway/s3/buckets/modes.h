/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps the privacy of objects in their file modes, in buckets that have the ACL public-read. Programs that save a file by replacing it
 * drop its extended attributes, but preserve its mode. So the bucket's ACL publishes only what the modes allow, and a private object is
 * "closed": it loses the permissions for others. They may read it again once it gets the ACL public-read.
 *
 * Modes in other buckets are left alone, because many clients send the ACL private with every upload.
 */
#pragma once

#include "gateway/s3/objects/resolve.h"

/* Notes in the @record of a new object which permissions the bucket of @t passes on. */
int s3_modes_record(const struct s3_resolved *t, struct s3_fields *record);
/* Whether the modes of @o, which has the key @t, and of the directories between it and the bucket let it follow the bucket's ACL. */
int s3_modes_allow(const struct s3_resolved *t, const struct s3_object *o, bool *out);
/* Sets @ret to whether modes matter in the bucket of @t. They also do while its ACL is suspended. */
int s3_modes_matter(const struct s3_resolved *t, bool *ret);
/* Closes the existing object @ino in the bucket of @t, if modes matter there. */
int s3_modes_close(const struct s3_resolved *t, uint64_t ino);
/* Lets others read the object @ino, which has just got the ACL public-read, if it was closed. */
int s3_modes_reopen(const struct s3_resolved *t, uint64_t ino);
/* Closes the private objects among the first @max entries of a bucket's tree. */
int s3_modes_close_all(struct fiber *f, struct s3 *s3, const struct node *bucket, uint64_t max);
