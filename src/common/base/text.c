/* SPDX-License-Identifier: Apache-2.0 */
/* Implements text.h. The results do not depend on the locale. */
#include "common/base/text.h"

#include <stdio.h>
#include <string.h>

/*
 * Returns the length of the UTF-8 character at @text, of which @n bytes are left, or 0 if it is NUL or invalid by table 3-7 of the Unicode
 * standard.
 */
static size_t char_at(const char *text, size_t n)
{
    const uint8_t *s = (const uint8_t *)text;
    size_t len = s[0] < 0x80 ? 1 : s[0] >= 0xc2 && s[0] < 0xe0 ? 2 : (s[0] & 0xf0) == 0xe0 ? 3 : s[0] >= 0xf0 && s[0] < 0xf5 ? 4 : 0;

    if (s[0] == 0 || len == 0 || len > n)
        return 0;
    for (size_t i = 1; i < len; i++)
        if ((s[i] & 0xc0) != 0x80)
            return 0;
    if ((s[0] == 0xe0 && s[1] < 0xa0) || (s[0] == 0xed && s[1] > 0x9f) || (s[0] == 0xf0 && s[1] < 0x90) || (s[0] == 0xf4 && s[1] > 0x8f))
        return 0; /* an overlong form, a surrogate, or beyond U+10FFFF */
    return len;
}

bool text_is_utf8(const char *s, size_t n)
{
    size_t len;

    for (; n; s += len, n -= len) {
        len = char_at(s, n);
        if (!len)
            return false;
    }
    return true;
}

char *text_from_latin1(const char *s, size_t n)
{
    char *to = tc_malloc(2 * n + 1), *p = to;

    if (text_is_utf8(s, n)) {
        memcpy(to, s, n);
        to[n] = '\0';
        return to;
    }
    for (size_t i = 0; i < n; i++) {
        uint8_t c = (uint8_t)s[i];

        if (c >= 0x80)
            *p++ = (char)(0xc0 | c >> 6);
        *p++ = (char)(c >= 0x80 ? 0x80 | (c & 0x3f) : c);
    }
    *p = '\0';
    return to;
}

char *text_to_utf8(const char *s, size_t n)
{
    char *to = tc_malloc(4 * n + 1), *p = to;
    size_t len;

    for (; n; s += len, n -= len) {
        len = char_at(s, n);
        if (len) {
            memcpy(p, s, len);
            p += len;
        } else {
            p += snprintf(p, 5, "\\x%02x", (uint8_t)*s);
            len = 1;
        }
    }
    *p = '\0';
    return to;
}

size_t text_printable_char(const char *text, size_t n)
{
    const uint8_t *s = (const uint8_t *)text;
    size_t len = char_at(text, n);

    if ((len == 1 && (s[0] < 0x20 || s[0] == 0x7f)) || (len == 2 && s[0] == 0xc2 && s[1] < 0xa0))
        return 0;
    if (len == 3 && s[0] == 0xe2 && ((s[1] == 0x80 && s[2] >= 0xa8 && s[2] <= 0xae) || (s[1] == 0x81 && s[2] >= 0xa6 && s[2] <= 0xa9)))
        return 0;
    if ((len == 3 && s[0] == 0xe2 && s[1] == 0x80 && (s[2] == 0x8e || s[2] == 0x8f)) || (len == 2 && s[0] == 0xd8 && s[1] == 0x9c))
        return 0; /* the directional marks U+200E, U+200F and U+061C */
    return len;
}

size_t text_printable(const char *s, size_t n)
{
    size_t at = 0, len;

    while (at < n && (len = text_printable_char(s + at, n - at)) > 0)
        at += len;
    return at;
}

static bool needs_no_quotes(char c)
{
    return (uint8_t)c >= 0x80 || (c >= '0' && c <= '9') || (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || strchr("%+,-./:@_", c);
}

char *text_quote(const char *s, size_t n)
{
    char *to = tc_malloc(4 * n + 4), *p = to;
    bool plain = n > 0, escapes = false;
    size_t len;

    for (size_t i = 0; i < n && !escapes; i += len) {
        len = text_printable_char(s + i, n - i);
        escapes = len == 0;
        plain = plain && !escapes && needs_no_quotes(s[i]);
    }
    p = stpcpy(p, plain ? "" : escapes ? "$'" : "'");
    for (; n; s += len, n -= len) {
        len = text_printable_char(s, n);
        if (!len || (escapes && (*s == '\'' || *s == '\\'))) {
            p += snprintf(p, 5, "\\%03o", (uint8_t)*s);
            len = 1;
        } else if (*s == '\'') {
            p = stpcpy(p, "'\\''");
        } else {
            p = mempcpy(p, s, len);
        }
    }
    (void)stpcpy(p, plain ? "" : "'");
    return to;
}

bool path_is_within(const char *path, const char *dir)
{
    size_t n = strlen(dir);

    return strncmp(path, dir, n) == 0 && (path[n] == '/' || path[n] == 0);
}
