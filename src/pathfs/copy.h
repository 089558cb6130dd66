/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Copies files and trees within the cluster. A copy has the data, holes, permissions, ACLs and user.* attributes of its source, but not its
 * owner or times, and nothing that gives privileges to a program. Hard links become separate files. The copy of a tree shares the data
 * blocks of its source where possible.
 *
 * The copy is durable when the function returns, and a failure leaves a partial one. To make it appear atomically, copy to the private
 * directory (resolve.h) and rename.
 */
#pragma once

#include "pathfs/reader.h"

/*
 * Copies one version of the file that @from has just opened into the empty file @to, sharing blocks if @clone is set (PROTOCOL 16). It may
 * fail with CHANGED if the source is overwritten meanwhile.
 */
int pathfs_copy_file(struct pathfs_reader *from, uint64_t to, struct tc_file *out, bool clone);

/*
 * Whether a copy of @size bytes from the directory @from may be a clone, if it is made elsewhere and then renamed into the directory @to.
 * It may not if that would leave erasure-coded data in the class default (PROTOCOL 23.5), or if a class cannot be found out.
 */
bool pathfs_may_clone(struct fiber *f, uint64_t from, uint64_t to, uint64_t size);

struct pathfs_copy {
    uint64_t top;              /* as for pathfs_lookup() */
    struct pathfs_name source; /* the source's own name, which must last until the end; its dir is 0 if that is not known */
    struct node into;          /* The copy is made here, and gets this owner. The mtime of this directory shows that the work goes on. */
    uint64_t destination;      /* the directory into which the caller will rename it */
    uint64_t discards;         /* the directory that receives the copies of directories that are deleted meanwhile */
    bool shallow;              /* Copy a directory without its entries. */

    char culprit[NAME_LEN_MAX + 1]; /* after a failure: the entry that could not be copied */
};

/*
 * Copies the file or tree @ino as @name. What changes meanwhile is copied as it is found, and what is deleted is left out. Fails with PERM
 * for a device file, with LIMIT if the tree is too deep, with STALE if the source itself is deleted, and with CHANGED as above.
 */
int pathfs_copy_tree(struct fiber *f, struct pathfs_copy *c, uint64_t ino, const char *name);
