/* SPDX-License-Identifier: Apache-2.0 */
/* Implements input.h. It works in the caller's buffers, so that the caller can erase a secret. */
#include "common/base/input.h"

#include <errno.h>
#include <string.h>

#include "common/base/error.h"

#define BYTE_ORDER_MARK "\xef\xbb\xbf"
#define NO_BREAK_SPACE "\xc2\xa0"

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

/* ---- lines and values ---- */

static const char *const quotes[][2] = {{"\"", "\""}, {"'", "'"}, {"\u201c", "\u201d"}, {"\u2018", "\u2019"}};

struct input_span input_span_of(const char *text)
{
    return (struct input_span){text, strlen(text)};
}

static bool begins(struct input_span s, const char *with)
{
    return s.n >= strlen(with) && memcmp(s.p, with, strlen(with)) == 0;
}

static bool ends(struct input_span s, const char *with)
{
    return s.n >= strlen(with) && memcmp(s.p + s.n - strlen(with), with, strlen(with)) == 0;
}

static struct input_span skip(struct input_span s, size_t n)
{
    ASSERT(n <= s.n);
    return (struct input_span){s.p + n, s.n - n};
}

size_t input_line(const char *text, size_t len, size_t *ret_next)
{
    size_t n = 0;

    while (n < len && text[n] != '\n' && text[n] != '\r')
        n++;
    *ret_next = MIN(len, n + (n + 1 < len && text[n] == '\r' && text[n + 1] == '\n' ? 2 : 1));
    return n;
}

size_t input_blank(const char *text, size_t len)
{
    return len && (*text == ' ' || *text == '\t') ? 1 : begins((struct input_span){text, len}, NO_BREAK_SPACE) ? 2 : 0;
}

static size_t last_blank(struct input_span s)
{
    return ends(s, " ") || ends(s, "\t") ? 1 : ends(s, NO_BREAK_SPACE) ? 2 : 0;
}

size_t input_indent(const char *text)
{
    size_t indent = 0;

    for (size_t n; (n = input_blank(text + indent, strnlen(text + indent, 2))) > 0;)
        indent += n;
    return indent;
}

struct input_span input_trim(struct input_span s)
{
    while (input_blank(s.p, s.n))
        s = skip(s, input_blank(s.p, s.n));
    while (last_blank(s))
        s.n -= last_blank(s);
    return s;
}

bool input_is_ignored(struct input_span line)
{
    line = input_trim(line);
    return line.n == 0 || *line.p == '#' || *line.p == ';';
}

const char *input_comment(struct input_span s, const char *marks)
{
    for (size_t i = 1; i < s.n; i++) {
        if (s.p[i] && strchr(marks, s.p[i]) && last_blank((struct input_span){s.p, i}))
            return s.p + i;
    }
    return NULL;
}

bool input_quoted(struct input_span s, const char *marks, struct input_span *ret)
{
    s = input_trim(s);
    for (size_t i = 0; i < ARRAY_SIZE(quotes); i++) {
        struct input_span inside, rest;
        const char *end;

        if (!begins(s, quotes[i][0]))
            continue;
        inside = skip(s, strlen(quotes[i][0]));
        end = memmem(inside.p, inside.n, quotes[i][1], strlen(quotes[i][1]));
        if (!end)
            return false;
        rest = skip(inside, (size_t)(end - inside.p) + strlen(quotes[i][1]));
        if (rest.n > 0 && input_comment(rest, marks) != input_trim(rest).p)
            return false;
        *ret = (struct input_span){inside.p, (size_t)(end - inside.p)};
        return true;
    }
    return false;
}

struct input_span input_value(struct input_span s, const char *marks)
{
    const char *comment;

    if (input_quoted(s, marks, &s))
        return s;
    s = input_trim(s);
    comment = input_comment(s, marks);
    return comment ? input_trim((struct input_span){s.p, (size_t)(comment - s.p)}) : s;
}

/* ---- warnings ---- */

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

static bool has_outer_quote(struct input_span s)
{
    for (size_t i = 0; i < 2 * ARRAY_SIZE(quotes); i++) {
        if (begins(s, quotes[i / 2][i % 2]) || ends(s, quotes[i / 2][i % 2]))
            return true;
    }
    return false;
}

static bool has_comment(const char *value)
{
    return *value == '#' || *value == ';' || input_comment(input_span_of(value), INPUT_COMMENT_MARKS) || strstr(value, " //") ||
           strstr(value, "\t//");
}

const char *input_literal_warning(const char *value)
{
    const struct input_span s = input_span_of(value);

    if (input_trim(s).n != s.n)
        return "the leading or trailing space is part of the value";
    if (input_has_variable(value))
        return "variables are not expanded here, so the dollar sign is part of the value";
    if (value[0] == '~')
        return "~ does not stand for a home directory here, so it is part of the value";
    if (has_outer_quote(s))
        return "the quotation mark is part of the value";
    return has_comment(value) ? "what looks like a comment is part of the value" : NULL;
}
