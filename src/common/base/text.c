/* SPDX-License-Identifier: Apache-2.0 */
#include "common/text.h"

#include <stdio.h>
#include <string.h>

/* Bytes of the character at @s (@n are left), 0: it is none. By table 3-7 of the Unicode standard; NUL is none here. */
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
        return 0; /* too long a form, half of a pair, beyond the last */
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
