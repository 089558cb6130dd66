/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The members of a layout's holder groups as one text in the leader's status. In a large cluster hardly two groups have the same members,
 * and a JSON value for each of up to 172,032 would be too slow.
 *
 * A member is two base-36 digits, which are an index into `holder_sets.nodes`. A group is its k + m members, then those of its next set if
 * it is in transition, and a semicolon.
 */
#pragma once

#include "common/status/status.h"

enum { HOLDER_SET_TEXT_MAX = 2 * 2 * PG_VOTERS_MAX + 1 };

struct holder_set {
    uint32_t n; /* k + m, or twice that */
    uint16_t members[2 * PG_VOTERS_MAX];
};

/* Writes at most HOLDER_SET_TEXT_MAX characters without a terminator, and returns their end. */
char *holder_set_write(char *to, const struct holder_set *set);
/* Reads a group of @layout, and advances *@text. Returns false without advancing at the end, or if the group is malformed. */
bool holder_set_read(const char **text, const struct meta_status *leader, const struct status_layout *layout, struct holder_set *out);
/* Whether every holder group that @leader counts can be read. */
bool holder_sets_valid(const struct meta_status *leader);
