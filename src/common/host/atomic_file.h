/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Creates or replaces a file so that readers, and the disk after a power failure, have either all of the old content or all of the new.
 * Commands and daemons use this for every file outside the databases, which go through env instead. All functions block, and return 0 or a
 * negative errno.
 *
 * - The new file gets the owner, group, mode and ACL of the old one. A caller who may not give it that owner or group gets EPERM, unless
 *   nobody would lose read access, as when the owner was root.
 * - A symbolic link stays, and its target is replaced or created. Other hard links keep the old content.
 * - In a directory such as /tmp, another user's file or link is replaced as if it did not exist, because it may have been planted.
 * - The content is written to ".NAME.tercet-N" in the same directory. The next replacement deletes one that a killed process has left.
 */
#pragma once

#include <limits.h>
#include <sys/types.h>

#include "common/base/base.h"

struct atomic_file_options {
    mode_t mode;    /* of a file that does not exist yet, whatever the umask is; 0 means 0600 */
    gid_t group;    /* of such a file, unless it is 0. If the caller may not choose it, the file has no group permissions. */
    bool secret;    /* If the old file is open to all users, the new one gets `mode` instead. */
    bool exclusive; /* Fail with EEXIST instead of replacing a file. */
    bool no_follow; /* Replace a symbolic link itself. */
};

struct atomic_file {
    int fd; /* the new file, which is open for writing */
    int dir;
    char name[NAME_MAX + 1], temporary[NAME_MAX + 1];
    struct atomic_file_options options;
};

/* Replaces @path, which is relative to @dir as in openat(), with the @n bytes at @data. */
TC_MUST_CHECK int atomic_file_write(int dir, const char *path, const void *data, size_t n, struct atomic_file_options options);

/* The same in steps. After a successful begin, write to f->fd, and call one of the other two functions. */
TC_MUST_CHECK int atomic_file_begin(struct atomic_file *f, int dir, const char *path, struct atomic_file_options options);
/* After an error the old file is intact, unless it was the last step, the sync of the directory, that failed. */
TC_MUST_CHECK int atomic_file_commit(struct atomic_file *f);
void atomic_file_abort(struct atomic_file *f);
