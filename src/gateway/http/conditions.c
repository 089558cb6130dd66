/* SPDX-License-Identifier: Apache-2.0 */
/* Implements conditions.h. Section numbers refer to RFC 9110. */
#include "gateway/http/conditions.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

/* Reads a decimal number and advances *@s past it. Returns false if there is none or it is too large. */
static bool number(const char **s, uint64_t *ret)
{
    const char *p = *s;
    uint64_t v = 0;

    while (*p >= '0' && *p <= '9') {
        if (v > (UINT64_MAX - 9) / 10)
            return false;
        v = v * 10 + (uint64_t)(*p++ - '0');
    }
    if (p == *s)
        return false;
    *s = p;
    *ret = v;
    return true;
}

bool seconds_parse(const char *text, uint64_t *ret_ns)
{
    uint64_t s, ns = 0, unit = NS_PER_S;

    if (!number(&text, &s) || s >= UINT64_MAX / NS_PER_S)
        return false;
    if (*text == '.') {
        while (*++text >= '0' && *text <= '9') {
            unit /= 10;
            ns += (uint64_t)(*text - '0') * unit;
        }
    }
    *ret_ns = s * NS_PER_S + ns;
    return *text == '\0';
}

enum range range_parse(const char *header, uint64_t size, uint64_t *ret_from, uint64_t *ret_len)
{
    const char *s = header;
    uint64_t from = 0, to = UINT64_MAX;
    bool has_from, has_to;

    if (!s || strncasecmp(s, "bytes=", 6) != 0)
        return RANGE_ALL;
    s += 6;
    has_from = number(&s, &from);
    if (*s++ != '-')
        return RANGE_ALL;
    has_to = number(&s, &to);
    if (*s || (!has_from && !has_to) || (has_from && to < from))
        return RANGE_ALL;
    if (!has_from) { /* a suffix range */
        if (to == 0)
            return RANGE_NONE;
        if (size == 0) /* satisfiable, but Content-Range cannot describe an empty part */
            return RANGE_ALL;
        *ret_len = MIN(to, size);
        *ret_from = size - *ret_len;
        return RANGE_PART;
    }
    if (from >= size)
        return RANGE_NONE;
    *ret_from = from;
    *ret_len = MIN(to, size - 1) - from + 1;
    return RANGE_PART;
}

bool etag_in(const char *list, const char *etag, bool weak)
{
    size_t n = strlen(etag);

    for (const char *s = list; *s;) {
        bool is_weak;

        s += strspn(s, " \t,");
        if (*s == '*')
            return true;
        is_weak = strncmp(s, "W/", 2) == 0;
        s += is_weak ? 2 : 0;
        if ((weak || !is_weak) && strncmp(s, etag, n) == 0)
            return true;
        if (*s == '"') {
            const char *end = strchr(s + 1, '"');

            if (!end)
                return false;
            s = end + 1;
        } else {
            s += strcspn(s, ",");
        }
    }
    return false;
}

bool etag_any(const char *list)
{
    return etag_in(list, "*", false);
}

/* Entity tags take precedence over dates (RFC 9110, 13.2.2). */
enum verdict conditions_check(const struct conditions *c, const char *etag, uint64_t mtime, bool read)
{
    int64_t changed = (int64_t)(mtime / NS_PER_S), since;

    if (c->match) {
        if (!etag || !etag_in(c->match, etag, false))
            return FAILED;
    } else if (c->unmodified_since && etag) {
        since = http_date_parse(c->unmodified_since);
        if (since >= 0 && changed > since)
            return FAILED;
    }
    if (c->none_match)
        return etag && etag_in(c->none_match, etag, true) ? read ? NOT_MODIFIED : FAILED : GO_ON;
    return read && c->modified_since && etag && http_date_parse(c->modified_since) >= changed ? NOT_MODIFIED : GO_ON;
}

void http_date(uint64_t ns, char out[HTTP_DATE_SIZE])
{
    time_t t = (time_t)(ns / NS_PER_S);
    struct tm tm;

    (void)gmtime_r(&t, &tm);
    if (strftime(out, HTTP_DATE_SIZE, "%a, %d %b %Y %H:%M:%S GMT", &tm) == 0)
        out[0] = '\0';
}

int64_t http_date_parse(const char *text)
{
    /* RFC 9110, 5.6.7: the preferred form, that of RFC 850, and that of asctime(). */
    static const char *const forms[] = {"%a, %d %b %Y %H:%M:%S GMT", "%A, %d-%b-%y %H:%M:%S GMT", "%a %b %e %H:%M:%S %Y"};

    for (size_t i = 0; i < ARRAY_SIZE(forms); i++) {
        struct tm tm = {0};
        const char *end = strptime(text, forms[i], &tm);

        if (end && !end[strspn(end, " \t")])
            return tm.tm_year < 70 ? 0 : (int64_t)timegm(&tm);
    }
    return -1;
}

bool host_is_local(const char *host)
{
    char name[64];
    bool v6 = host[0] == '[';
    const char *end = v6 ? strchr(host, ']') : strchrnul(host, ':');
    struct in6_addr address;
    size_t n;

    host += v6;
    n = end ? (size_t)(end - host) : 0;
    if (n == 0 || n >= sizeof name)
        return false;
    memcpy(name, host, n);
    name[n] = '\0';
    end += v6;
    if (*end && (*end != ':' || strspn(end + 1, "0123456789") != strlen(end + 1)))
        return false;
    if (v6)
        return inet_pton(AF_INET6, name, &address) == 1;
    return strcasecmp(name, "localhost") == 0 || inet_pton(AF_INET, name, &address) == 1;
}

bool host_in(const char *names, const char *host)
{
    size_t len = strcspn(host, ":");

    len -= len > 0 && host[len - 1] == '.';
    for (const char *s = names ? names : ""; *s;) {
        size_t n;

        s += strspn(s, ", \t");
        n = strcspn(s, ", \t");
        if (n > 0 && n == len && strncasecmp(s, host, n) == 0)
            return true;
        s += n;
    }
    return false;
}

bool wants_html(const char *accept)
{
    return accept && strcasestr(accept, "text/html") != NULL;
}

bool from_other_site(const char *host, const char *origin, const char *fetch_site)
{
    if (fetch_site && strcmp(fetch_site, "same-origin") != 0 && strcmp(fetch_site, "none") != 0)
        return true;
    if (!origin)
        return false;
    if (!host || (strncmp(origin, "http://", 7) != 0 && strncmp(origin, "https://", 8) != 0))
        return true;
    return strcasecmp(strstr(origin, "//") + 2, host) != 0;
}
