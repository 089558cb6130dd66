/* SPDX-License-Identifier: Apache-2.0 */
/* Paths as URLs write them, and names as URLs want them. Pure. */
#pragma once

#include "common/base/base.h"

#define PATH_NAME_MAX 255

/* From the root down. A name is any bytes but NUL and "/", UTF-8 or not. */
struct path {
    char **names;
    unsigned n;
    bool dir; /* ended with "/", or is the root */
};

/* @raw: what stands behind "/files" in a request, not decoded. On error @ret_why says what is wrong, as static text. */
TC_MUST_CHECK bool path_parse(const char *raw, struct path *ret, const char **ret_why);
/* Percent-decodes a query value that is part of a name; NULL counts as empty. Returns NULL, or what is wrong, as static text. */
const char *path_decode(const char *raw, char out[PATH_NAME_MAX + 1]);
/* The same for a whole name, which cannot be empty, "." or "..". */
const char *path_decode_name(const char *raw, char out[PATH_NAME_MAX + 1]);
void path_add(struct path *p, const char *name);
struct path path_copy(const struct path *p);
/* @text: "a b/c", not encoded, of a file below @p, which becomes its path. On error @ret_why says what is wrong, as static text. */
TC_MUST_CHECK bool path_extend(struct path *p, const char *text, const char **ret_why);
void path_fini(struct path *p);
/* Is @p in the directory @above, at any depth? */
bool path_is_above(const struct path *above, const struct path *p);
/* Percent-encodes @name into @out, which needs three times its length. Returns the end, and writes no NUL. */
char *path_encode(char *out, const char *name, bool keep_slash);
/* "/files/a%20b/", with @name behind it if not NULL; "/" at the end if @dir. Returns: caller frees. */
char *path_href(const struct path *p, const char *name, bool dir);
/* "/a b" as it is. Returns: caller frees. */
char *path_text(const struct path *p);
