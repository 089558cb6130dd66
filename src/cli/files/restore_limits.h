/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps a rollback or `tercet versions --restore` from bringing back S3 access that was revoked, or lifecycle rules that were deleted
 * (namespace/s3_access.h). The descriptors may be O_PATH ones, and errors are -errno.
 */
#pragma once

#include <sys/stat.h>

#include "namespace/s3_access.h"

/* The zero value makes an exact copy. */
#define WITHHELD_NOTE \
    "withheld from unsigned S3 requests, because it may have been private; put the bucket's ACL or policy again to publish it"

struct restore_limits {
    struct s3_limits object;
    bool replaces;                            /* The name exists at present. */
    bool withholds;                           /* The bucket has a grant that may not have covered the version. */
    bool (*is_left_alone)(const char *xattr); /* optional; such an attribute is neither compared, copied nor removed */
};

/*
 * Finds the limits for a version with the mode @saved_mode that is to replace @name in the directory @dir. The name may be missing, or ""
 * for that directory itself. A @dir of -1 has yet to be created.
 */
TC_MUST_CHECK int restore_limits_find(int dir, const char *name, mode_t saved_mode, struct restore_limits *out);
/*
 * Adds the limit for the regular file @saved, in a snapshot of the time @saved_at, that returns into the directory @dir or into a new one
 * below it. @saved must contain a slash.
 */
TC_MUST_CHECK int restore_limits_withhold(struct restore_limits *l, int dir, const char *saved, uint64_t saved_at);
/* Whether a bucket's ACL or policy applies, or may apply, to what is moved into the directory @dir. */
bool restore_limits_is_granted(int dir);
/* Whether @l changes nothing about the version @saved, which is NULL if it is in the trash. Only then may it get its name in one step. */
bool restore_limits_allow_in_place(const struct restore_limits *l, int dir, const char *saved);
/* Whether the restored @name in @dir is a file that its bucket's ACL or policy leaves out, or a directory that contains one. */
bool restore_limits_find_withheld(int dir, const char *name);
/* Withholds the new, empty file @fd if @l asks for that, because a policy would cover even its temporary name. */
TC_MUST_CHECK int restore_limits_prepare(const struct restore_limits *l, int fd);
/* Like getxattr(2) with XATTR_SIZE_MAX, but returns the value that the restored copy of @path gets. */
ssize_t restore_limits_xattr(const struct restore_limits *l, const char *path, const char *name, char *value);
/* Imposes the limits on the file @name in @dir, which the metadata cluster has restored. */
TC_MUST_CHECK int restore_limits_apply(const struct restore_limits *l, int dir, const char *name);
/* A warning if the present directory @live is a bucket with a grant of unknown age or, with @is_top, lies in one. Otherwise NULL. */
const char *restore_limits_exposure(int live, bool is_top);
/* What the user should know about the S3 access of the restored @saved, or NULL. @live is the present directory, or -1. */
const char *restore_limits_note(const struct restore_limits *l, int saved, const struct stat *was, int live);

/* The times of XATTR_S3_ABSENCE. All are 0 on a mount of release 0.4.0. */
struct absence {
    uint64_t from, to, btime, named, entered, lost_from;
};
TC_MUST_CHECK int absence_read(const char *path, struct absence *out);
