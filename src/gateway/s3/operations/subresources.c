/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fixed answers for the S3 subresources that clients routinely ask for, although the features behind them are not implemented. The
 * location is empty, and object lock is reported as not configured.
 */
#include "gateway/s3/operations/handlers.h"

static int respond_empty(struct s3_request *r, const char *root)
{
    s3_xml_root(&r->out, root);
    return s3_respond_xml(r, root);
}

int s3_get_location(struct s3_request *r)
{
    return respond_empty(r, "LocationConstraint");
}

int s3_get_object_lock(struct s3_request *r TC_UNUSED)
{
    return S3_NO_LOCK;
}
