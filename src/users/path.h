/* SPDX-License-Identifier: Apache-2.0 */
/* File paths as lists of names, and their conversion from and to percent-encoded URLs. A path never contains "." or "..". Pure. */
#pragma once

#include "common/base/base.h"

#define PATH_NAME_MAX 255

/* The names are in order from the root. Each consists of any bytes but NUL and "/", and need not be UTF-8. */
struct path {
    char **names;
    unsigned n;
    bool dir; /* The text ended with a slash, or the path is the root. */
};

/* Parses the percent-encoded text that follows "/files" in a URL. On failure, @ret_why is a static description of the fault. */
TC_MUST_CHECK bool path_parse(const char *raw, struct path *ret, const char **ret_why);
/* Percent-decodes a query value that is part of a name; NULL counts as empty. Returns NULL, or what is wrong, as static text. */
const char *path_decode(const char *raw, char out[PATH_NAME_MAX + 1]);
/* The same for a whole name, which cannot be empty, "." or "..". */
const char *path_decode_name(const char *raw, char out[PATH_NAME_MAX + 1]);
void path_add(struct path *p, const char *name);
struct path path_copy(const struct path *p);
/* Appends the unencoded relative path of a file, such as "a b/c". It fails if that names a directory, or as path_parse() does. */
TC_MUST_CHECK bool path_extend(struct path *p, const char *text, const char **ret_why);
void path_fini(struct path *p);
/* Whether @p is inside the directory @above, at any depth. */
bool path_is_above(const struct path *above, const struct path *p);
/* Percent-encodes @name into @out, which needs three times its length. Returns the end, and writes no NUL. */
char *path_encode(char *out, const char *name, bool keep_slash);
/* Returns a URL such as "/files/a%20b", followed by @name unless that is NULL, and by a slash if @dir is set. The caller frees it. */
char *path_href(const struct path *p, const char *name, bool dir);
/* Returns the unencoded path, such as "/a b", without a trailing slash. The caller frees it. */
char *path_text(const struct path *p);
