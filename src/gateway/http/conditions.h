/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Parses and evaluates HTTP request headers: byte ranges, entity tags, dates and preconditions (RFC 9110), whether a browser wants a page,
 * and the Host and Origin checks that protect against DNS rebinding and cross-site requests. It also formats HTTP dates. The functions do
 * no I/O and have no state.
 */
#pragma once

#include "common/base/base.h"

enum range { RANGE_ALL, RANGE_PART, RANGE_NONE /* unsatisfiable: 416 */ };
/*
 * Evaluates a Range header, which may be NULL, for a file of @size bytes. Multiple ranges, other units and malformed values select the
 * whole file. The results are set only for RANGE_PART.
 */
enum range range_parse(const char *header, uint64_t size, uint64_t *ret_from, uint64_t *ret_len);

/* Whether a list as in If-None-Match is "*" or contains @etag, which includes its quotes. With @weak, a W/ prefix is ignored. */
bool etag_in(const char *list, const char *etag, bool weak);

/* Whether the list is "*". */
bool etag_any(const char *list);

/* The values of If-Match, If-None-Match, If-Modified-Since and If-Unmodified-Since, or NULL for those that are absent. */
struct conditions {
    const char *match, *none_match, *modified_since, *unmodified_since;
};
enum verdict { GO_ON, NOT_MODIFIED /* 304, for reads only */, FAILED /* 412 */ };
/* Evaluates the preconditions. @etag is NULL if the file does not exist, @mtime is in nanoseconds, and @read means GET or HEAD. */
enum verdict conditions_check(const struct conditions *c, const char *etag, uint64_t mtime, bool read);

#define HTTP_DATE_SIZE 40
void http_date(uint64_t ns, char out[HTTP_DATE_SIZE]);
/* Parses an HTTP date into seconds since 1970. Returns 0 for an earlier date, and -1 if @text is invalid. */
int64_t http_date_parse(const char *text);
/* Parses seconds since 1970 with an optional fraction, as in X-OC-Mtime. */
bool seconds_parse(const char *text, uint64_t *ret_ns);

/* Whether a Host header is an IP address or localhost. Any other name could be an attacker's that resolves to this gateway. */
bool host_is_local(const char *host);
/* Whether @host, without its port, is in the comma-separated list @names, which may be NULL. */
bool host_in(const char *names, const char *host);
/* Whether an Accept header (NULL: none) is that of a browser that is opening a page. */
bool wants_html(const char *accept);
/* Whether the headers Origin or Sec-Fetch-Site show that the request comes from another site. Each argument may be NULL. */
bool from_other_site(const char *host, const char *origin, const char *fetch_site);
