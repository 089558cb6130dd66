/* SPDX-License-Identifier: Apache-2.0 */
/* Decides whether a restore would put files into a directory that admits more users than their own did. */
#pragma once

#include "common/wire/messages/schedule.h"
#include "namespace/barrier.h"

/* A directory that cannot be examined counts as admitting nobody. */
struct dir_access dir_access_of(const char *path);
bool dir_access_exceeds(const struct dir_access *was, const struct dir_access *is); /* @is may admit a user whom @was did not. */
/* Returns whether the directory @live may admit a user whom @was did not. It does so too if @live cannot be examined. */
bool dir_admits_more(const struct dir_access *was, const char *live);
/* The same for two directories, either of which may be in a snapshot. */
bool dir_is_more_open(const char *was, const char *is);
/* Asks the metadata servers whether the path of the directory @live has been opened since it was @saved. Returns as mount_request(). */
TC_MUST_CHECK int dir_compare_path(int saved, int live, struct snapshot_list_res *out);
/* Finds a mode and an owner with which @live admits only the users whom it and @saved both admit. Returns false if it does so already. */
bool dir_narrow(const char *saved, const char *live, struct dir_access *out);
