/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Blocking forms of the client's calls (client/client.h), for the program's threads. They check no permissions.
 *
 * No reference to an inode is kept between calls, except by an open file or directory. An inode that another client has deleted in
 * the meantime gives -ESTALE.
 */
#pragma once

#include "lib/connection.h"

/* The attributes of an inode, without the lists that the client only lends. */
struct node {
    struct tercet_stat st;
    bool has_xattrs;
};

#define READDIR_BATCH 128

struct dirent_batch {
    struct tercet_dirent entries[READDIR_BATCH];
    unsigned n;
    uint64_t cookie; /* the position after the last entry */
    bool end;
};

int blocking_lookup(struct tercet *fs, uint64_t dir, const char *name, struct node *ret_node);
int blocking_getattr(struct tercet *fs, uint64_t ino, struct node *ret_node);
int blocking_setattr(struct tercet *fs, const struct setattr_req *set);
int blocking_statfs(struct tercet *fs, uint64_t ino, struct statfs_res *ret_res);
/* The caller drops these buffers. */
int blocking_readlink(struct tercet *fs, uint64_t ino, struct buf **ret_target);
int blocking_getxattr(struct tercet *fs, uint64_t ino, const char *name, struct buf **ret_value);
/* Includes the ACLs. The caller passes the result to lineage_fini(). */
int blocking_lineage(struct tercet *fs, uint64_t dir, struct lineage *ret_lineage);

/* Creates a directory, or with @target a symbolic link. A directory in .snapshots is a snapshot, here and in blocking_unlink(). */
int blocking_make(struct tercet *fs, uint64_t dir, const char *name, uint32_t mode, const char *target);
int blocking_link(struct tercet *fs, uint64_t ino, uint64_t dir, const char *name);
/* These two fail with ESTALE if @guard does not cover the inodes that have the names by now. */
int blocking_unlink(struct tercet *fs, uint64_t dir, const char *name, bool is_dir, const struct guard *guard);
int blocking_rename(struct tercet *fs, uint64_t dir, const char *name, uint64_t new_dir, const char *new_name, uint32_t flags,
                    const struct guard *guard);

/* What a descriptor refers to. */
struct open_file {
    uint64_t ino;
    uint32_t flags;       /* enum tc_open_flags */
    struct tc_file *file; /* NULL: it is a directory */
};

/* Both complete @f, whose flags are set. For blocking_open(), so is its inode. */
int blocking_create(struct tercet *fs, uint64_t dir, const char *name, uint32_t mode, struct open_file *f);
int blocking_open(struct tercet *fs, struct open_file *f, bool is_dir);
void blocking_release(struct tercet *fs, const struct open_file *f);
int blocking_fsync(struct tercet *fs, const struct open_file *f);
/* These return the number of bytes. @count is at most CHUNK_SIZE. */
ssize_t blocking_read(struct tercet *fs, const struct open_file *f, void *buffer, size_t count, uint64_t offset);
ssize_t blocking_write(struct tercet *fs, const struct open_file *f, const void *buffer, size_t count, uint64_t offset);
/* Replaces the entries of @batch with those after its cookie. It may be empty although the directory has not ended. */
int blocking_readdir(struct tercet *fs, uint64_t ino, struct dirent_batch *batch);
