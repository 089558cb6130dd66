/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lists, reads, commits and deletes the files of the metadata backups in a storage node's directory `backup` (PROTOCOL 17.2). A backup is
 * written to `partial` and gets its final name only when it is durable, so a file with such a name is always complete. That name has the
 * Raft term and index of the backup's last log entry. The two newest backups, called generations, are kept. All functions block.
 */
#pragma once

#include "common/env/vfs.h"
#include "common/store/dump_file.h"
#include "common/wire/schema.h"

#define BACKUP_DIR "backup"
#define BACKUP_PARTIAL "partial"
enum { BACKUP_GENERATIONS = 2 };

struct backup_list {
    struct backup_info items[BACKUP_GENERATIONS]; /* the newest first */
    uint32_t n;
};

/* The caller frees the path. @dir is the directory `backup`, here and below. */
char *backup_path(const char *dir, const struct backup_info *b);
/* The newest backups whose headers are valid. It changes nothing, and a directory that cannot be read has none. */
struct backup_list backup_files_list(struct vfs *vfs, const char *dir);
/* Up to @max bytes from @offset on. The caller drops *@ret. */
TC_MUST_CHECK int backup_file_read(struct vfs *vfs, const char *dir, const struct backup_info *b, uint64_t offset, uint32_t max,
                                   struct buf **ret);
/* The same for any file, whose size is returned too. */
TC_MUST_CHECK int backup_read_piece(struct vfs *vfs, const char *path, uint64_t offset, uint32_t max, struct buf **ret, uint64_t *ret_size);
/*
 * Continues to verify the checksums of @file on the disk. @synced is the number of bytes that are durable so far, or BACKUP_WHOLE. Returns
 * 0 if no fault has been found, DAMAGED, or an I/O error.
 */
#define BACKUP_WHOLE UINT64_MAX
TC_MUST_CHECK int backup_read_back(struct dump_check *check, struct vfs_file *file, uint64_t synced);
/* Deletes one of the two generations: the older if the newer is intact, and the newer if it is corrupt. On an error both remain. */
TC_MUST_CHECK int backup_files_keep_one(struct vfs *vfs, const char *dir);
/* Makes @partial the backup @b, durably, if @check finds it intact, and then deletes the generations that are no longer needed. */
TC_MUST_CHECK int backup_file_commit(struct vfs *vfs, const char *dir, struct vfs_file *partial, struct dump_check *check,
                                     const struct backup_info *b);
/* Deletes everything in @dir that is not in @keep. */
void backup_files_prune(struct vfs *vfs, const char *dir, const struct backup_list *keep);
/* Deletes the backups that are older than those that are kept. A crash right after a commit leaves one behind. */
void backup_files_drop_leftovers(struct vfs *vfs, const char *dir);
