/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lets the users of a mount list and restore the versions of one file in a versioned directory (PROTOCOL 20.6). The leader lists them
 * regardless of permissions, so this module removes what the caller could not have read. Nothing here deletes a version.
 *
 * Root may also list all keys with a prefix. Other users learn only whether there is any row below the directory.
 */
#pragma once

#include "fuse/fuse_internal.h"
#include "common/wire/messages/versioning.h"

/* These act on the directory op->ino, and pass @op and the encoded reply to @answered. */
void bucket_versions_list(struct fop *op, const struct version_list_req *req, tc_bytes_fn *answered);
/* For VERSIONING_RESTORE and VERSIONING_KEEP. confine.h has checked that the caller can reach req->bucket. */
void bucket_versions_restore(struct fop *op, const struct versioning_req *req, uint32_t uid, struct wire_u64s groups,
                             tc_bytes_fn *answered);
/* Answers TERCET_IOC_VERSION_ID. */
void bucket_versions_identify(fuse_req_t req, fuse_ino_t node, const void *in, size_t n_in, size_t n_out);
