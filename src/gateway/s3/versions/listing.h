/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One page of ListObjectVersions in a versioned bucket. It merges the rows of the version table with the objects that have no row: files
 * from before versioning or from a mount, and directories.
 *
 *   rows ──► the directories, up to the last row's key ──► the rows again ──► merge
 *
 * A file gets a row when it is replaced or deleted, so reading the rows last misses no version. The first reading bounds the scan, and
 * shows whether it is needed: if every file has a row, only subdirectories are scanned, and the rows are not read again.
 */
#pragma once

#include "gateway/s3/objects/scan.h"
#include "gateway/s3/versions/select.h"

/*
 * Fills the empty @s as s3_scan_page() does, with the versions of each key from the newest to the oldest. @dir is the part of the prefix up
 * to its last slash, which need not exist. Unless @after_id is 0, the page begins with the older versions of the key s->marker.
 */
int s3_versions_page(const struct s3_resolved *dir, struct s3_scan *s, uint64_t after_id);
