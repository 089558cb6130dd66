/* SPDX-License-Identifier: Apache-2.0 */
/* Paths as URLs write them, and names as URLs want them. Pure. */
#pragma once

#include "common/base.h"

#define PATH_NAME_MAX 255
#define PATH_OWN ".tercet" /* in the root: uploads under way */

/* From the root down. A name is any bytes but NUL and "/", UTF-8 or not. */
struct path {
    char **names;
    unsigned n;
    bool dir; /* ended with "/", or is the root */
};

/* @raw: what stands behind "/files" in a request, not decoded. On error @ret_why says what is wrong, as static text. */
TC_MUST_CHECK bool path_parse(const char *raw, struct path *ret, const char **ret_why);
struct path path_copy(const struct path *p);
/* @text: "a b/c", not encoded, of a file below @p, which becomes its path. On error @ret_why says what is wrong, as static text. */
TC_MUST_CHECK bool path_extend(struct path *p, const char *text, const char **ret_why);
void path_fini(struct path *p);
/* Is @p in the directory @above, at any depth? */
bool path_is_above(const struct path *above, const struct path *p);
/* "/files/a%20b/", with @name behind it if not NULL; "/" at the end if @dir. Returns: caller frees. */
char *path_href(const struct path *p, const char *name, bool dir);
/* "/a b" as it is. Returns: caller frees. */
char *path_text(const struct path *p);
