/* SPDX-License-Identifier: Apache-2.0 */
/* Implements destination.h. Hosts are compared without regard to case, and a missing port equals the scheme's default. */
#include "gateway/http/destination.h"

#include <string.h>

#define FILES "/files"

/* All names for loopback denote the same server if the port is the same. */
static bool is_loopback(const char *host, size_t n)
{
    static const char *const names[] = {"localhost", "127.0.0.1", "[::1]"};

    for (size_t i = 0; i < ARRAY_SIZE(names); i++) {
        if (n == strlen(names[i]) && strncasecmp(host, names[i], n) == 0)
            return true;
    }
    return false;
}

/* Returns the length of the host, without any ":port". */
static size_t host_len(const char *s, size_t n)
{
    size_t at = n;

    while (at > 0 && s[at - 1] >= '0' && s[at - 1] <= '9')
        at--;
    return at > 1 && s[at - 1] == ':' ? at - 1 : n;
}

static bool same_port(const char *a, size_t an, const char *b, size_t bn, const char *usual)
{
    size_t n = strlen(usual);

    if (an == 0)
        return bn == 0 || (bn == n && memcmp(b, usual, n) == 0);
    return bn == 0 ? an == n && memcmp(a, usual, n) == 0 : an == bn && memcmp(a, b, an) == 0;
}

static bool same_server(const char *a, size_t an, const char *b, const char *usual)
{
    size_t bn = strlen(b), ah = host_len(a, an), bh = host_len(b, bn);

    if (!same_port(a + ah, an - ah, b + bh, bn - bh, usual))
        return false;
    return (ah == bh && strncasecmp(a, b, ah) == 0) || (is_loopback(a, ah) && is_loopback(b, bh));
}

enum destination destination_parse(const char *text, const char *host, struct path *ret, const char **ret_why)
{
    bool tls = strncasecmp(text, "https://", 8) == 0;

    if (tls || strncasecmp(text, "http://", 7) == 0) {
        size_t n;

        text += tls ? 8 : 7;
        n = strcspn(text, "/?#");
        if (!host || !same_server(text, n, host, tls ? ":443" : ":80")) {
            *ret_why = "another server";
            return DESTINATION_ELSEWHERE;
        }
        text += n;
    }
    if (strncmp(text, FILES, strlen(FILES)) != 0 || (text[strlen(FILES)] != '/' && text[strlen(FILES)])) {
        *ret_why = "it is not a path below /files/";
        return DESTINATION_BAD;
    }
    if (strpbrk(text, "?#")) {
        *ret_why = "? and # must be encoded as %3F and %23";
        return DESTINATION_BAD;
    }
    return path_parse(text + strlen(FILES), ret, ret_why) ? DESTINATION_GOOD : DESTINATION_BAD;
}
