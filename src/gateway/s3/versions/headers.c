/* SPDX-License-Identifier: Apache-2.0 */
/* Implements headers.h. */
#include "gateway/s3/versions/headers.h"

void s3_add_version_id(struct s3_request *r, const char *header, uint64_t id)
{
    char text[VERSION_ID_SIZE];

    s3_add(r, header, id ? version_id_format(id, text) : NULL);
}

void s3_add_version(struct s3_request *r, const struct node *node)
{
    if (s3_bucket_versioning(r->resolved))
        s3_add_version_id(r, S3_VERSION_HEADER, s3_version_of(r->resolved, node));
}

void s3_add_new_version(struct s3_request *r, const struct node *node)
{
    if (node->version != VERSION_NULL)
        s3_add_version_id(r, S3_VERSION_HEADER, node->version);
}

/* The right to read a bucket's current objects does not include knowing which keys it once had. */
int s3_explain_missing(struct s3_request *r)
{
    const struct s3_resolved *t = r->resolved;
    uint64_t marker = t->is_marker ? t->version : 0;
    const int status = t->version || s3_is_anonymous(r) ? 0 : s3_latest_marker(t, &marker);

    if (status != 0)
        return status;
    s3_add(r, S3_MARKER_HEADER, marker ? "true" : s3_is_anonymous(r) ? NULL : "false");
    s3_add_version_id(r, S3_VERSION_HEADER, marker);
    if (t->is_marker) {
        char date[HTTP_DATE_SIZE];

        http_date(t->version_time, date);
        s3_add(r, "Last-Modified", date);
        s3_add(r, "Allow", "DELETE");
    }
    return (int)s3_missing_error(t);
}
