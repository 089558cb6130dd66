/* SPDX-License-Identifier: Apache-2.0 */
#include "common/config_value.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

#include "common/text.h"

struct unit {
    const char *name;
    uint64_t times;
};

static const struct unit bytes[] = {
    {"B", 1}, {"K", 1 << 10}, {"M", 1 << 20}, {"G", 1 << 30}, {"T", UINT64_C(1) << 40}, {NULL, 0},
};
static const struct unit times[] = { /* in ms */
    {"ms", 1}, {"s", 1000}, {"sec", 1000}, {"m", 60000}, {"min", 60000}, {"h", 3600000}, {"d", 86400000}, {"w", 604800000}, {NULL, 0},
};

static uint64_t unit_of(const struct unit *u, const char *s, bool of_bytes)
{
    size_t len = strlen(s);

    if (of_bytes && len > 1 && toupper((unsigned char)s[len - 1]) == 'B') /* KB, KiB */
        len -= len > 2 && tolower((unsigned char)s[len - 2]) == 'i' ? 2 : 1;
    for (; u->name; u++)
        if (strlen(u->name) == len && strncasecmp(u->name, s, len) == 0)
            return u->times;
    return 0;
}

bool config_read_number(const char *s, enum config_type type, uint64_t *ret)
{
    uint64_t value = 0, unit = 1;

    if (!isdigit((unsigned char)*s))
        return false;
    for (; isdigit((unsigned char)*s); s++) {
        if (value > (UINT64_MAX - 9) / 10)
            return false;
        value = value * 10 + (uint64_t)(*s - '0');
    }
    while (*s == ' ' || *s == '\t')
        s++;
    if (*s) {
        if (type != CONFIG_BYTES && type != CONFIG_MS && type != CONFIG_SECONDS)
            return false;
        unit = unit_of(type == CONFIG_BYTES ? bytes : times, s, type == CONFIG_BYTES);
        if (unit == 0 || value > UINT64_MAX / unit || (type == CONFIG_SECONDS && value * unit % 1000))
            return false;
        value = type == CONFIG_SECONDS ? value * unit / 1000 : value * unit;
    }
    *ret = value;
    return true;
}

/* A blank, or the first byte of a non-breaking one, which comes along from web pages. */
static size_t blank_at(const char *s)
{
    return *s == ' ' || *s == '\t' ? 1 : s[0] == '\xc2' && s[1] == '\xa0' ? 2 : 0;
}

static char *trimmed(const char *s, size_t n)
{
    while (n && blank_at(s)) {
        n -= MIN(n, blank_at(s));
        s += blank_at(s);
    }
    while (n && (blank_at(s + n - 1) == 1 || (n > 1 && blank_at(s + n - 2) == 2)))
        n -= blank_at(s + n - 1) == 1 ? 1 : 2;
    return tc_asprintf("%.*s", (int)n, s);
}

char *config_read_text(const char *value)
{
    static const char *const quotes[][2] = {{"\"", "\""}, {"'", "'"}, {"\xe2\x80\x9c", "\xe2\x80\x9d"}}; /* also those of word processors */
    char *text = trimmed(value, strlen(value)), *plain;
    size_t n = 0;

    for (size_t i = 0; i < ARRAY_SIZE(quotes); i++) {
        const char *begin = text + strlen(quotes[i][0]), *end;

        if (strncmp(text, quotes[i][0], strlen(quotes[i][0])) != 0 || !(end = strstr(begin, quotes[i][1])))
            continue;
        n = strlen(quotes[i][1]);
        if (end[n] != '\0' && (!blank_at(end + n) || end[n + strspn(end + n, " \t")] != '#'))
            break; /* quotes around a part: they belong to it */
        plain = tc_asprintf("%.*s", (int)(end - begin), begin);
        free(text);
        return plain;
    }
    for (n = 0; text[n]; n++)
        if (text[n] == '#' && n > 0 && (text[n - 1] == ' ' || text[n - 1] == '\t'))
            break;
    plain = trimmed(text, n);
    free(text);
    return plain;
}

char *config_read_endpoint(const char *value)
{
    if (strncasecmp(value, "tcp://", 6) == 0)
        value += 6;
    else if (strstr(value, "://"))
        return tc_strdup(value);
    return tc_asprintf("tcp://%s", value);
}

bool config_is_utf8(const char *s)
{
    return text_is_utf8(s, strlen(s));
}

bool config_same_name(const char *name, const char *p, size_t n)
{
    char *a = text_from_latin1(name, strlen(name)), *b = text_from_latin1(p, n);
    bool same = strcmp(a, b) == 0;

    free(a);
    free(b);
    return same;
}
