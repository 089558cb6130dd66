/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides whether a restore would make a file reachable for users whom its directories kept out when it was saved (PROTOCOL 14.9). The
 * permission to list counts like that to search, because a name that nobody can guess protects a file. This module does no I/O.
 *
 * The *barrier* of a path consists of those of its directories that do not admit every user, without those that another one makes
 * redundant.
 */
#pragma once

#include <sys/stat.h>

#include "common/base/base.h"

#define DIR_ADMITS ((uint32_t)(S_IRGRP | S_IXGRP | S_IROTH | S_IXOTH))
#define BARRIER_DIRS_MAX 8

struct dir_access {
    uint32_t mode, uid, gid;
    uint64_t acl_hash; /* XXH3 of the access ACL, or 0 if there is none */
};

/* Zero-initialised, it keeps nobody out. */
struct barrier {
    uint32_t n;
    struct dir_access dirs[BARRIER_DIRS_MAX];
};

bool dir_access_is_open(const struct dir_access *dir); /* It admits every user. */
/* Returns whether @is may admit a user whom @was did not, apart from root and the @caller. */
bool dir_access_exceeds_for(const struct dir_access *was, const struct dir_access *is, uint32_t caller);

/* Adds the next directory of a path. Those that do not fit are recorded in such a way that only the same ones will match them. */
void barrier_add(struct barrier *b, struct dir_access dir);
/* Returns whether a directory in @then has no counterpart in @now that is at least as private. */
bool barrier_is_lost(const struct barrier *then, const struct barrier *now, uint32_t caller);
