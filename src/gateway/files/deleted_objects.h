/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the deleted objects at and below a directory of a versioned bucket, which are the keys whose newest row is a delete marker and that
 * have no file. GET with ?deleted lists them in pages (files_list_deleted() in handlers.h).
 */
#pragma once

#include "gateway/files/handlers.h"

enum deleted_objects { DELETED_NONE, DELETED_SOME, DELETED_UNKNOWN };

/* Returns an enum deleted_objects for the directory @path, or an error. It searches as far as one page of the listing does. */
int deleted_objects_below(struct request *rq, const struct path *path);
