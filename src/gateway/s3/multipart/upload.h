/* SPDX-License-Identifier: Apache-2.0 */
/*
 * S3 multipart uploads: how they are stored, found and deleted. upload.c also has the operations CreateMultipartUpload and
 * AbortMultipartUpload. A "record" is the S3 metadata in an extended attribute (objects/record.h).
 *
 * A multipart upload is the directory /.tercet/s3/ID, whose record holds the key and the headers. It contains the data file (layout.h)
 * and one file for each part. That file's record holds the ETag, and an offset if the data is in the data file instead of the file itself.
 * A part is renamed into place when it is durable, so a failed retry leaves the earlier part intact.
 *
 * An ID consists of the inode number of the bucket, the time and a random number, each as 16 hexadecimal digits.
 */
#pragma once

#include "gateway/s3/request.h"

#define S3_UPLOADS_DIR "s3"
#define S3_UPLOAD_ID_SIZE 49
#define S3_UPLOAD_PREFIX_SIZE 17
#define S3_UPLOAD_DATA "data"
#define S3_PART_PREFIX "part-"
#define S3_PART_NAME_SIZE 16
#define S3_PARTS_MAX 10000

struct s3_upload {
    const char *id;
    uint64_t parent;       /* the directory of all uploads */
    struct s3_object *dir; /* belongs to the request's fiber */
};

/* Finds the upload that ?uploadId names, which must belong to the request's bucket and key. The ID is set even after a failure. */
int s3_upload_find(struct s3_request *r, struct s3_upload *out);
/* Reserves @bytes for a part under the quotas of the request's key (upload/reservation.h). */
int s3_upload_reserve(struct s3_request *r, const struct s3_upload *upload, unsigned number, uint64_t bytes);
/* Deletes an upload with all its parts and reservations. */
int s3_upload_remove(struct fiber *f, struct s3 *s3, uint64_t parent, const char *id);
/* A file that has disappeared during a request means that its upload has been completed or aborted. */
static inline int s3_upload_status(int status)
{
    return pathfs_is_gone(status) ? S3_NO_UPLOAD : status;
}

/* The start of the IDs of a bucket's uploads. */
void s3_upload_prefix(uint64_t bucket, char out[S3_UPLOAD_PREFIX_SIZE]);
/* The names of parts sort by their numbers. */
void s3_part_name(unsigned number, char out[S3_PART_NAME_SIZE]);
unsigned s3_part_number(const char *name);
/* Reads a part number of a request. */
TC_MUST_CHECK bool s3_part_number_parse(const char *text, unsigned *ret);
uint64_t s3_part_size(const struct s3_object *part);

/* ---- sweep.c ---- */

/* Calls @fn for the uploads of @bucket, or of all buckets if that is 0, until it returns nonzero. Its resources are released each time. */
typedef int s3_upload_fn(struct fiber *f, void *arg, const struct s3_upload *upload);
int s3_uploads_visit(struct fiber *f, struct s3 *s3, uint64_t bucket, s3_upload_fn *fn, void *arg);
/* Deletes the uploads of a bucket that no longer exists, in the background. */
void s3_sweep_bucket(struct s3 *s3, uint64_t bucket);
