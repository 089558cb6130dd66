/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A request for /api/v1/TOPIC/DIRECTORY. The directory is resolved like a path below /files, so a confined user cannot name anything
 * outside their own directory.
 */
#pragma once

#include "gateway/files/operation.h"
#include "gateway/gateway.h"

/* The first member of a handler's state. */
struct dir_request {
    struct operation op; /* op.walk.facts is the directory */
    struct gateway *g;
    void (*found)(struct dir_request *r);
};

/* @r comes from operation_new(). Calls @found later, or answers with an error. */
void dir_request_start(struct dir_request *r, struct gateway *g, void (*found)(struct dir_request *r));
/* Returns a new response document that contains the directory's path. */
json_t *dir_request_document(const struct dir_request *r);
