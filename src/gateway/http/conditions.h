/* SPDX-License-Identifier: Apache-2.0 */
/* What headers say of a file's state: ranges, tags, dates; and from whom a request comes. Pure. */
#pragma once

#include "common/base/base.h"

enum range { RANGE_ALL, RANGE_PART, RANGE_NONE /* of it there is nothing: 416 */ };
/* A Range header (NULL: none) of a file of @size. Several ranges, other units and what is malformed mean all of it. */
enum range range_parse(const char *header, uint64_t size, uint64_t *ret_from, uint64_t *ret_len);

/* Is @etag (with its quotes) in a list as of If-None-Match, or is that "*"? @weak: W/ in front makes no difference. */
bool etag_in(const char *list, const char *etag, bool weak);

/* Is the list "*"? */
bool etag_any(const char *list);

/* The headers of these names; NULL: there is none. */
struct conditions {
    const char *match, *none_match, *modified_since, *unmodified_since;
};
enum verdict { GO_ON, NOT_MODIFIED /* 304, of a read */, FAILED /* 412 */ };
/* @etag NULL: there is no such file. @mtime in ns. @read: GET or HEAD. */
enum verdict conditions_check(const struct conditions *c, const char *etag, uint64_t mtime, bool read);

#define HTTP_DATE_SIZE 40
void http_date(uint64_t ns, char out[HTTP_DATE_SIZE]);
/* Seconds since 1970, or 0 for an earlier date; -1: no such date. */
int64_t http_date_parse(const char *text);
/* Seconds since 1970, also with a fraction, as X-OC-Mtime has them. */
bool seconds_parse(const char *text, uint64_t *ret_ns);

/* Is a Host header an address or localhost? Anything else may be a foreign page's name that points here. */
bool host_is_local(const char *host);
/* Is it one of @names, a list with commas? The port does not matter. NULL: there are none. */
bool host_in(const char *names, const char *host);
/* Whether an Accept header (NULL: none) is that of a browser that is opening a page. */
bool wants_html(const char *accept);
/* Does a browser say that a page of another site asks? Each may be NULL. */
bool from_other_site(const char *host, const char *origin, const char *fetch_site);
