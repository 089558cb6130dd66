/* SPDX-License-Identifier: Apache-2.0 */
/* Implements units.h. Parsing uses integer arithmetic with overflow checks, so large values are exact. */
#include "common/base/units.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdckdint.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "common/base/text.h"

#define DIGITS "0123456789"
#define TOO_LARGE "the value is too large"
#define NS_PER_DAY (86400 * NS_PER_S)

/* ---- numbers ---- */

struct decimal {
    uint64_t whole;
    uint64_t fraction, scale; /* fraction / scale is added; scale is 1 if there was no decimal point */
    bool either_way;          /* 1,500 or 1.500, which have each other's meaning in many countries */
};

static struct parsed refuse(const char *why)
{
    return (struct parsed){.error = why};
}

static const char *skip_blanks(const char *s)
{
    for (;; s++) {
        if (s[0] == '\xc2' && s[1] == '\xa0') /* a no-break space, copied from a web page */
            s++;
        else if (*s != ' ' && *s != '\t')
            return s;
    }
}

static bool append_digits(uint64_t *value, const char *digits, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        if (ckd_mul(value, *value, 10u) || ckd_add(value, *value, (unsigned)(digits[i] - '0')))
            return false;
    }
    return true;
}

/* Reads a number and moves *@text past it. Returns NULL, or the reason for refusing it, which is @expected if there is no number. */
static const char *read_decimal(const char **text, const char *expected, struct decimal *ret)
{
    const char *s = *text;
    size_t lead = strspn(s, DIGITS), groups = 0, places = 0;
    bool may_group = lead >= 1 && lead <= 3 && *s != '0';

    *ret = (struct decimal){.scale = 1};
    if (s[0] == '-' && isdigit((unsigned char)s[1]))
        return "the value must not be negative";
    if (lead == 0 && !(s[0] == '.' && isdigit((unsigned char)s[1])))
        return expected;
    if (!append_digits(&ret->whole, s, lead))
        return TOO_LARGE;
    for (s += lead; s[0] == ',' && isdigit((unsigned char)s[1]); s += 4, groups++) {
        if (!may_group || strspn(s + 1, DIGITS) != 3)
            return "a comma can only separate thousands; write a fraction with a point, as in 1.5";
        if (!append_digits(&ret->whole, s + 1, 3))
            return TOO_LARGE;
    }
    if (s[0] == '.' && isdigit((unsigned char)s[1])) {
        places = strspn(++s, DIGITS);
        for (size_t i = 0; i < places && i < 9; i++) {
            ret->fraction = ret->fraction * 10 + (uint64_t)(s[i] - '0');
            ret->scale *= 10;
        }
        s += places;
    }
    ret->either_way = may_group && (groups ? groups == 1 && !places : places == 3);
    *text = s;
    return NULL;
}

/* @d times @unit, rounded to the nearest whole number. Returns false on overflow. */
static bool multiply(const struct decimal *d, uint64_t unit, uint64_t *ret)
{
    uint64_t part = unit / d->scale * d->fraction + (unit % d->scale * d->fraction + d->scale / 2) / d->scale;

    return !ckd_mul(ret, d->whole, unit) && !ckd_add(ret, *ret, part);
}

/* Reads the letters of a unit, in lower case, with the blanks around them. A unit that is too long for @ret matches none. */
static void read_unit(const char **text, char ret[16])
{
    const char *s = skip_blanks(*text);
    size_t n = 0;

    for (; isalpha((unsigned char)*s); s++) {
        if (n < 15)
            ret[n++] = (char)tolower((unsigned char)*s);
    }
    ret[n] = '\0';
    *text = skip_blanks(s);
}

/* ---- counts and sizes ---- */

struct scale {
    const char *prefixes; /* in ascending order */
    uint64_t base;
    bool bytes;
    const char *expected;
};

static struct parsed parse_scaled(const char *text, const struct scale *scale)
{
    const char *s = skip_blanks(text), *prefix, *rest;
    struct parsed ret = {0};
    struct decimal d;
    uint64_t unit = 1;
    char name[16];

    ret.error = read_decimal(&s, scale->expected, &d);
    if (ret.error)
        return ret;
    read_unit(&s, name);
    prefix = *name ? strchr(scale->prefixes, *name) : NULL;
    rest = name + (prefix != NULL);
    for (const char *p = scale->prefixes; prefix && p <= prefix; p++)
        unit *= scale->base;
    if (scale->bytes && prefix && *rest == 'i')
        rest++;
    else
        ret.ambiguous = prefix && *rest; /* "GB" is a power of 1000 to some */
    if (*s || (*rest && !(scale->bytes && (strcmp(rest, "b") == 0 || strcmp(rest, "byte") == 0 || strcmp(rest, "bytes") == 0))))
        return refuse(scale->expected);
    if (!prefix && d.scale > 1)
        return refuse(*scale->prefixes ? "a fraction needs a unit; thousands are separated by a comma, as in 10,000" : scale->expected);
    if (!multiply(&d, unit, &ret.value))
        return refuse(TOO_LARGE);
    if (ret.value == 0 && d.fraction)
        return refuse("the value is too small, and would be rounded to zero");
    ret.ambiguous = ret.ambiguous || (prefix && d.either_way);
    return ret;
}

struct parsed parse_number(const char *text)
{
    return parse_scaled(text, &(struct scale){"", 1, false, "expected a whole number"});
}

struct parsed parse_count(const char *text)
{
    return parse_scaled(text, &(struct scale){"kmg", 1000, false, "expected a number such as 10000, 500k or 2M"});
}

struct parsed parse_size(const char *text)
{
    return parse_scaled(text, &(struct scale){"kmgtpe", 1024, true, "expected a size such as 512M, 200G or 1.5T"});
}

const char *format_bytes(uint64_t bytes, char out[16])
{
    static const char units[] = "KMGTPE";
    double value = (double)bytes;
    int unit = -1;

    while (value >= 1024 && unit < 5) {
        value /= 1024;
        unit++;
    }
    if (unit < 0)
        snprintf(out, 16, "%" PRIu64 " B", bytes);
    else
        snprintf(out, 16, "%.1f %ciB", value, units[unit]);
    return out;
}

const char *format_count(uint64_t n, char out[32])
{
    char digits[24];
    int len = snprintf(digits, sizeof digits, "%" PRIu64, n), at = 0;

    for (int i = 0; i < len; i++) {
        if (i && (len - i) % 3 == 0)
            out[at++] = ',';
        out[at++] = digits[i];
    }
    out[at] = '\0';
    return out;
}

/* ---- durations ---- */

static const struct time_unit {
    uint64_t ns;
    const char *names[3]; /* the first two may also end in "s" */
    bool printed;
} time_units[] = {
    {365 * NS_PER_DAY, {"year", "yr", "y"}, false},
    {30 * NS_PER_DAY, {"month", "mon", "mo"}, false},
    {7 * NS_PER_DAY, {"week", "wk", "w"}, false},
    {NS_PER_DAY, {"day", "day", "d"}, true},
    {3600 * NS_PER_S, {"hour", "hr", "h"}, true},
    {60 * NS_PER_S, {"minute", "min", "m"}, true},
    {NS_PER_S, {"second", "sec", "s"}, true},
    {NS_PER_MS, {"millisecond", "msec", "ms"}, true},
    {NS_PER_US, {"microsecond", "usec", "us"}, true},
};

static const struct time_unit *time_unit_of(const char *name)
{
    for (const struct time_unit *u = time_units; u < time_units + ARRAY_SIZE(time_units); u++) {
        for (unsigned i = 0; i < 3; i++) {
            size_t n = strlen(u->names[i]);

            if (strncmp(name, u->names[i], n) == 0 && (!name[n] || (i < 2 && strcmp(name + n, "s") == 0)))
                return u;
        }
    }
    return NULL;
}

struct parsed parse_duration(const char *text, uint64_t unit_ns)
{
    static const char expected[] = "expected a duration such as 90s, 30min, 12h, 7d or 1d12h";
    struct parsed ret = parse_number(text);
    const char *s = skip_blanks(text);
    uint64_t total = 0, previous = UINT64_MAX;

    if (!ret.error)
        return (struct parsed){.value = ret.value, .ambiguous = ret.value != 0};
    ret = (struct parsed){0};
    do {
        const struct time_unit *unit;
        struct decimal d;
        uint64_t part;
        char name[16];

        ret.error = read_decimal(&s, expected, &d);
        if (ret.error)
            return ret;
        ret.ambiguous = ret.ambiguous || d.either_way || (*skip_blanks(s) == 'M' && !isalpha((unsigned char)skip_blanks(s)[1]));
        read_unit(&s, name);
        unit = time_unit_of(name);
        if (!unit)
            return refuse(expected);
        if (unit->ns >= previous)
            return refuse("the units must be in descending order, as in 1d12h");
        if (!multiply(&d, unit->ns, &part) || ckd_add(&total, total, part))
            return refuse(TOO_LARGE);
        previous = unit->ns;
        ret.ambiguous = ret.ambiguous || unit->ns == 30 * NS_PER_DAY;
        if (s[0] == ',' && s[1])
            s = skip_blanks(s + 1);
        if (strncasecmp(s, "and ", 4) == 0)
            s = skip_blanks(s + 4);
    } while (*s);
    if (total % unit_ns)
        return refuse(unit_ns == NS_PER_S ? "the duration must be a whole number of seconds" : "the duration is too precise");
    ret.value = total / unit_ns;
    return ret;
}

struct parsed parse_wait_ms(const char *text)
{
    struct parsed seconds;

    if (strcmp(text, "forever") == 0)
        return (struct parsed){.value = UINT64_MAX};
    if (strcmp(text, "fail") == 0)
        return (struct parsed){.value = 1000}; /* one round of retries, no waiting for repair */
    seconds = parse_duration(text, NS_PER_S);
    if (seconds.error || seconds.value == 0 || seconds.value > 86400)
        return (struct parsed){.error = "forever, fail, or a duration from 1s to 1d"};
    return (struct parsed){.value = seconds.value * 1000, .ambiguous = seconds.ambiguous};
}

const char *duration_advice(const char *text, char out[DURATION_NOTE])
{
    for (const char *s = text; *(s += strcspn(s, DIGITS));) {
        const char *unit = skip_blanks(s + strspn(s, DIGITS ".,"));
        char name[16];

        s = unit;
        read_unit(&s, name);
        if (strcmp(name, "m") == 0 && !strpbrk(s, DIGITS)) { /* In 5m30s, it is clear. */
            int n = (int)(unit - text);

            snprintf(out, DURATION_NOTE, "write %.*smin%s for minutes or %.*smonths%s for months", n, text, unit + 1, n, text, unit + 1);
            return out;
        }
        if (name[0] != 'y') /* Months can follow only years, so 1h30m is clear too. */
            break;
    }
    return NULL;
}

const char *duration_note(const char *prefix, const char *text, struct parsed p, uint64_t unit_ns, char out[DURATION_NOTE])
{
    char buffer[DURATION_NOTE], duration[DURATION_TEXT], *quoted;
    const char *advice = p.value ? duration_advice(text, buffer) : NULL;

    if (!advice && !p.ambiguous)
        return NULL;
    quoted = text_quote(text, strlen(text));
    snprintf(out, DURATION_NOTE, "%sinterpreting %s%s as %s%s%.200s", advice ? "warning: " : "", prefix, quoted,
             format_duration(p.value, unit_ns, duration), advice ? "; " : "", advice ? advice : "");
    free(quoted);
    return out;
}

const char *format_duration(uint64_t value, uint64_t unit_ns, char out[DURATION_TEXT])
{
    const struct time_unit *u = time_units;

    while (!u->printed || (u->ns > unit_ns && (value == 0 || value % (u->ns / unit_ns))))
        u++;
    ASSERT(u->ns >= unit_ns);
    value /= u->ns / unit_ns;
    snprintf(out, DURATION_TEXT, "%" PRIu64 " %s%s", value, u->names[0], plural(value));
    return out;
}
