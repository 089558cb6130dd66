/* SPDX-License-Identifier: Apache-2.0 */
/* Resolves the files and directories of a mount for the commands that ask the cluster about them (file_inode.c and dir_inode.c). */
#pragma once

#include "admin/inspect/replica_walk.h"
#include "cli/tercet.h"

/* The inode number of @dir, which must be a directory on a Tercet mount. Returns 0, or an exit status after printing the reason. */
TC_MUST_CHECK int tool_dir_inode(const struct cli *cli, const char *dir, uint64_t *ret);
/* The same, and it connects @c to the cluster that @dir is on. If @dir is NULL, it only connects. */
TC_MUST_CHECK int tool_dir_open(struct context *c, const char *dir, uint64_t *ret_ino);
bool tool_on_mount(const char *path); /* true also if that cannot be said: errors are told by whoever opens it */

/* What a mount says about a file. */
struct mount_file {
    int error;      /* an errno, or 0 */
    bool known;     /* The mount has identified the file in time, so the members below are valid. */
    bool timed_out; /* Its latest writes and its shared blocks may be missing. */
    bool on_mount, is_regular, is_dir;
    char cluster[40];
    struct data_file data;
};
/* Flushes and describes @name, which it opens in the directory @dir with the additional @flags. It prints nothing. */
void mount_file_look(int dir, const char *name, int flags, struct mount_file *ret);
/*
 * The same for an argument, which must be a regular file or, with @or_dir, a directory on a mount of @d's cluster. Returns 0, or an exit
 * status after printing the reason.
 */
TC_MUST_CHECK int tool_path_open(const struct context *d, const char *path, bool or_dir, struct mount_file *ret);
/* The same for a regular file, with a note if it could not be flushed. */
TC_MUST_CHECK int tool_file_open(const struct context *d, const char *path, struct data_file *f);

/* Says which server is too old for @what, as status does; @dir is on a mount of the cluster. Returns an exit status. */
int tool_too_old(struct cli *cli, const char *what, const char *dir);
