/* SPDX-License-Identifier: Apache-2.0 */
/* Decides whether a restore would put files into a directory that admits more users than their own did. */
#pragma once

#include "common/base/base.h"

struct dir_access {
    uint32_t mode, uid, gid;
    uint64_t acl_hash; /* XXH3 of the access ACL, or 0 if there is none */
};

/* A directory that cannot be examined counts as admitting nobody. */
struct dir_access dir_access_of(const char *path);
bool dir_access_is_open(const struct dir_access *dir); /* It admits every user. */
bool dir_access_exceeds(const struct dir_access *was, const struct dir_access *is); /* @is may admit a user whom @was did not. */
/* Returns whether the directory @live may admit a user whom @was did not. It does so too if @live cannot be examined. */
bool dir_admits_more(const struct dir_access *was, const char *live);
/* The same for the directory @saved in a snapshot. If @live is that very directory, its owner has opened it, and the result is false. */
bool dir_replaces_more_private(const char *saved, const char *live);
/* Whether the directory @live would admit more users with the attributes of @saved. */
bool dir_would_open(const char *live, const char *saved);
/* Finds a mode and an owner with which @live admits only the users whom it and @saved both admit. Returns false if it does so already. */
bool dir_narrow(const char *saved, const char *live, struct dir_access *out);
