/* SPDX-License-Identifier: Apache-2.0 */
/* Case-insensitive substring search in file names. */
#pragma once

#include <wchar.h>

#include "users/path.h"

struct name_filter {
    char text[PATH_NAME_MAX + 1];
    wchar_t folded[PATH_NAME_MAX + 1]; /* empty if the text is ASCII */
};

/* @text has at most PATH_NAME_MAX bytes, as have the names. An empty text matches every name. */
void name_filter_init(struct name_filter *f, const char *text);
bool name_filter_matches(const struct name_filter *f, const char *name);
