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

#include "common/wire/wire.h"

#define DIR_ADMITS ((uint32_t)(S_IRGRP | S_IXGRP | S_IROTH | S_IXOTH))
#define BARRIER_DIRS_MAX 8
#define ACCESS_GRANTS_MAX 16

/* An ACL's entry for a named user, a named group or the owning group. */
struct access_grant {
    uint32_t id;
    bool is_group;
    uint8_t bits; /* read (4) and search (1), before the mask applies */
};

struct dir_access {
    uint32_t mode, uid, gid;
    uint64_t acl_hash; /* XXH3 of the access ACL, or 0 if there is none */
    uint8_t acl_floor; /* the bits that all its grants have, as far as that is known */
    uint8_t n_grants;  /* 0 if they are unknown or too many. The ACL can then only be compared by its hash. */
    struct access_grant grants[ACCESS_GRANTS_MAX];
};

/* Zero-initialised, it keeps nobody out. */
struct barrier {
    uint32_t n;
    struct dir_access dirs[BARRIER_DIRS_MAX];
};

/* @acl is the access ACL, which may be empty or invalid. */
struct dir_access dir_access_make(uint32_t mode, uint32_t uid, uint32_t gid, struct wire_bin acl);
bool dir_access_is_open(const struct dir_access *dir); /* It admits every user. */
/* Returns whether @is may admit a user whom @was did not, apart from root and the @caller. */
bool dir_access_exceeds_for(const struct dir_access *was, const struct dir_access *is, uint32_t caller);

/* Adds the next directory of a path. Those that do not fit are recorded in such a way that only the same ones will match them. */
void barrier_add(struct barrier *b, struct dir_access dir);
/* Returns whether a directory in @then has no counterpart in @now that is at least as private. */
bool barrier_is_lost(const struct barrier *then, const struct barrier *now, uint32_t caller);
