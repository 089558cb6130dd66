/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Copies one file with its owner, mode, times and extended attributes, for `tercet versions`, `tercet clone` and snapshot rollback. The
 * data is copied with copy_file_range(2), so on Tercet the copy shares its blocks with the original where possible.
 *
 * Holes are preserved, and a partial copy is deleted after a failure or on SIGINT, SIGTERM or SIGHUP. The module also copies or compares
 * the attributes alone, which works for directories too, and chooses temporary names. Where @limits apply, the copy differs accordingly.
 */
#pragma once

#include <sys/stat.h>

#include "cli/files/restore_limits.h"
#include "cli/tercet.h"
#include "common/host/helpers.h"

/* Returns an unused temporary name in the directory @dir. The caller frees it. */
char *version_temp(int dir);
/*
 * Copies @from, a regular file or a symbolic link, to the new entry @name in @dir, and syncs a regular file. Returns 0, or an exit status
 * after printing the reason and deleting the partial copy.
 */
int version_copy(const struct cli *cli, const char *from, int dir, const char *name, const struct restore_limits *limits);

/* The functions below take descriptors, which may be O_PATH ones, and print nothing. They return 0 or -errno, and may describe the step
 * that failed in @step. */
#define VERSION_STEP_MAX 300
/* Like version_copy(), for anything but a directory. @st is the status of @from. */
int version_copy_fd(int from, const struct stat *st, int dir, const char *name, const struct restore_limits *limits,
                    char step[VERSION_STEP_MAX]);
/* Gives @to the owner, mode, times and exactly the extended attributes (including ACLs) of @from. */
int version_attrs_copy(int from, const struct stat *st, int to, const struct restore_limits *limits, char step[VERSION_STEP_MAX]);
/* Returns true if version_attrs_copy() would change nothing but the access time. */
bool version_attrs_equal(int from, const struct stat *was, int to, const struct stat *is, const struct restore_limits *limits);

/* fd_path() returns the path of @fd in /proc/self/fd, for calls that do not accept an O_PATH descriptor. */
#define FD_PATH_MAX 32
const char *fd_path(int fd, char out[FD_PATH_MAX]);

static inline bool same_time(const struct timespec *a, const struct timespec *b)
{
    return a->tv_sec == b->tv_sec && a->tv_nsec == b->tv_nsec;
}

static inline uint64_t ns_of(struct timespec t)
{
    return ((uint64_t)t.tv_sec * NS_PER_S) + (uint64_t)t.tv_nsec;
}
