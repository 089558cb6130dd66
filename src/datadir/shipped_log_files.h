/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lists, reads and deletes the segment files of the shipped metadata log in a storage node's directory `backup-log`, and finds the end of
 * that log (PROTOCOL 17.6). The log is a copy of the Raft entries since the metadata backups, and server_shipped_log.c appends to it. A
 * segment is named after the Raft term and index that precede its first entry, which are passed as a struct backup_info. All functions
 * block, and @dir is that directory.
 */
#pragma once

#include "common/env/vfs.h"
#include "common/store/shipped_log.h"

#define LOG_DIR "backup-log"

struct log_segments {
    struct backup_info *items; /* the oldest first, with their sizes */
    uint32_t n;
};

/* The caller frees the path. */
char *log_segment_path(const char *dir, const struct backup_info *start);
/* The caller frees the items, also after an error. A directory that does not exist has no segments. */
TC_MUST_CHECK int log_segments_list(struct vfs *vfs, const char *dir, struct log_segments *ret);
/* Up to @max bytes from @offset on. The caller drops *@ret. */
TC_MUST_CHECK int log_segment_read(struct vfs *vfs, const char *dir, const struct backup_info *start, uint64_t offset, uint32_t max,
                                   struct buf **ret);
/* Finds the last intact record and makes it durable. The index of `last` is 0 if there is none. */
struct shipped_log log_segments_end(struct vfs *vfs, const char *dir);
/* Deletes the segments whose entries are all included in @backup, except the last segment. */
void log_segments_prune(struct vfs *vfs, const char *dir, const struct backup_info *backup);
