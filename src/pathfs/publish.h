/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Atomic creation and replacement of files. The content is written to a temporary file in the private directory (resolve.h), where no user
 * sees it, and one rename then gives it its name. Readers therefore see either the old file or all of the new one.
 *
 *   pathfs_temp_create() ──► write and sync (writer.h) ──► pathfs_publish()
 *
 * The fiber deletes a temporary file that was not published. One that a dead process left behind is for the caller to sweep.
 */
#pragma once

#include "namespace/s3_access.h"
#include "pathfs/calls.h"

#define PATHFS_TEMP_DIR "upload" /* in the private directory */
#define PATHFS_MIME_TYPE "user.mime_type"
#define PATHFS_S3_RECORD XATTR_S3_RECORD /* gateway/s3/objects/record.h */
#define PATHFS_S3_TAGS "user.tercet.s3.tags" /* gateway/s3/objects/tags.h */

struct pathfs_temp {
    uint64_t dir, ino;
    const char *name;
    struct tc_file *file; /* open for writing */
    bool keep;            /* The file is not deleted on release. */
    bool has_acl;         /* An earlier attempt to publish it has given it an ACL. */
};

/* Returns @prefix followed by 32 random hexadecimal digits. */
const char *pathfs_random_name(struct fiber *f, const char *prefix);
/*
 * Creates an empty temporary file with a random name. @expected is its final size, or 0 if that is unknown. If it is at least 64 MiB, the
 * free space is checked first, and the call fails with NOSPC if the file cannot fit.
 */
int pathfs_temp_create(struct fiber *f, uint64_t expected, struct pathfs_temp **ret_temp);
/*
 * Reopens the temporary file @name in @dir, which an earlier request left with `keep` set, for example to resume an upload. The file is
 * truncated to @size; if it is shorter, the call fails with IO. `keep` is set in the result.
 */
int pathfs_temp_open(struct fiber *f, uint64_t dir, const char *name, uint64_t size, struct pathfs_temp **ret_temp);

struct versioning_req;

struct pathfs_publication {
    const struct node *dir;
    const char *name;
    struct pathfs_user user;
    /*
     * Decides whether the file may replace @target, whose ino is 0 if the name is free, and sets what must still hold at the rename. It is
     * called again if another client takes the name first. A nonzero result becomes that of pathfs_publish().
     */
    int (*check)(void *arg, const struct node *target, struct expected *ret_expect);
    void *arg;
    const char *mime_type;   /* NULL: that of a replaced file is kept; "": the file has none */
    const uint64_t *mtime;   /* NULL: the time of the last write */
    const struct node *like; /* Optional: the file gets the owner and permission bits of this one, and inherits nothing. */
    /* Optional: the file becomes a version, and so does the one that it replaces. Set the bucket, the key and any lock. */
    const struct versioning_req *version;
    uint32_t withheld; /* permission bits that the file does not get in any case */

    bool replaced;       /* the result: a file had the name before */
    uint64_t version_id; /* likewise */
};

/*
 * Gives the file, whose data must be durable, its name. It inherits the owner, permission bits (without setuid, setgid and sticky), ACL and
 * extended attributes of a file that it replaces, except for attributes that it has itself or that describe the old content. A new file
 * gets what it would have got if it had been created in the directory. Where versioning is enabled, it becomes a version and gets the
 * default retention even without p->version. After a failure, it may be called again.
 */
int pathfs_publish(struct fiber *f, struct pathfs_temp *temp, struct pathfs_publication *p);
