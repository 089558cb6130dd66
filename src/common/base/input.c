/* SPDX-License-Identifier: Apache-2.0 */
/* Implements input.h. It works in the caller's buffers, so that the caller can erase a secret. */
#include "common/base/input.h"

#include <errno.h>
#include <string.h>

#include "common/base/error.h"

#define BYTE_ORDER_MARK "\xef\xbb\xbf"

size_t input_bom(const char *text, size_t len)
{
    size_t n = strlen(BYTE_ORDER_MARK);

    return len >= n && memcmp(text, BYTE_ORDER_MARK, n) == 0 ? n : 0;
}

const char *input_utf16(const char *text, size_t len)
{
    bool marked = len >= 2 && (memcmp(text, "\xff\xfe", 2) == 0 || memcmp(text, "\xfe\xff", 2) == 0);
    bool half_zero = len >= 2 && !text[0] != !text[1]; /* an ASCII character in either byte order */

    return marked || half_zero ? "encoded as UTF-16 (\"Unicode\"); save it as UTF-8" : NULL;
}

const char *input_decode(char *text, size_t len)
{
    const char *why = input_utf16(text, len);
    size_t mark = input_bom(text, len);

    if (!why && memchr(text, '\0', len))
        why = "not a text file";
    memmove(text, text + mark, len - mark);
    text[why ? 0 : len - mark] = '\0';
    return why;
}

int input_read(FILE *f, char *out, size_t size, const char **ret_why)
{
    size_t n = fread(out, 1, size, f);
    int r = ferror(f) ? tc_error_from_errno(errno) : n == size ? -TC_E_FBIG : 0;

    if (r < 0) {
        out[0] = '\0';
        *ret_why = n == size ? "too large" : tc_strerror(r);
        return r;
    }
    *ret_why = input_decode(out, n);
    return *ret_why ? -TC_E_INVAL : 0;
}

const char *input_read_line(FILE *f, char *out, size_t size)
{
    size_t n = 0;

    for (int c; n < size && (c = getc(f)) != EOF && c != '\n';)
        out[n++] = (char)c;
    if (n == size) {
        out[0] = '\0';
        return "too long";
    }
    return input_decode(out, n - (n > 0 && out[n - 1] == '\r'));
}

/* Lower-case names do not count, because a dollar sign before such a letter is more often meant literally. */
bool input_has_variable(const char *value)
{
    for (const char *s = value; (s = strchr(s, '$')); s++) {
        if (s[1] == '{' || s[1] == '(' || s[1] == '_' || (s[1] >= 'A' && s[1] <= 'Z') ||
            (s[1] >= 'a' && s[1] <= 'z' && s > value && s[-1] == '/'))
            return true;
    }
    return false;
}

static bool has_outer_quote(const char *value)
{
    static const char *const quotes[] = {"\"", "'", "\xe2\x80\x9c", "\xe2\x80\x9d", "\xe2\x80\x98", "\xe2\x80\x99"};
    size_t len = strlen(value);

    for (size_t i = 0; i < ARRAY_SIZE(quotes); i++) {
        size_t n = strlen(quotes[i]);

        if (len >= n && (memcmp(value, quotes[i], n) == 0 || memcmp(value + len - n, quotes[i], n) == 0))
            return true;
    }
    return false;
}

static bool has_comment(const char *value)
{
    for (const char *s = value; *s; s++) {
        bool after_blank = s > value && (s[-1] == ' ' || s[-1] == '\t');

        if ((*s == '#' || *s == ';') && (s == value || after_blank))
            return true;
        if (after_blank && s[0] == '/' && s[1] == '/')
            return true;
    }
    return false;
}

const char *input_literal_warning(const char *value)
{
    if (input_has_variable(value))
        return "variables are not expanded here, so the dollar sign is part of the value";
    if (value[0] == '~')
        return "~ does not stand for a home directory here, so it is part of the value";
    if (has_outer_quote(value))
        return "the quotation mark is part of the value";
    return has_comment(value) ? "what looks like a comment is part of the value" : NULL;
}
