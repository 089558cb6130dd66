/* SPDX-License-Identifier: Apache-2.0 */
/* Implements timestamp.h. The text is first parsed into a calendar date and time, which is then validated and converted in its zone. */
#include "common/base/timestamp.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <time.h>

#include "common/base/units.h"

#define DIGITS "0123456789"
#define EXPECTED "expected a time such as '2026-12-18 14:00', 2026-12-18T14:00:00Z, yesterday or '2 hours ago'"
#define NO_SUCH_DATE "there is no such date"
#define OUT_OF_RANGE "the time must be between the years 1970 and 2500"
#define SECONDS_MAX INT64_C(16756761600) /* the end of the year 2500 */

/* A date, a time of day or both, as they were written. */
struct civil {
    struct tm tm;
    bool has_date, has_zone;
    bool local;      /* otherwise @offset applies */
    long offset;     /* seconds east of UTC */
    uint64_t ns;     /* the fraction of a second */
    uint64_t length; /* of the period, in nanoseconds; 0 for a whole day */
};

static struct parsed_time refuse(const char *why)
{
    return (struct parsed_time){.error = why};
}

/* Each take_*() moves *@s past what it has recognized, and returns whether it has recognized anything. */

static bool take_digits(const char **s, size_t least, size_t most, int *ret)
{
    size_t n = MIN(strspn(*s, DIGITS), most);

    if (n < least)
        return false;
    for (*ret = 0; n > 0; n--)
        *ret = *ret * 10 + (*(*s)++ - '0');
    return true;
}

static bool take_word(const char **s, const char *word)
{
    if (strncasecmp(*s, word, strlen(word)) != 0)
        return false;
    *s += strlen(word);
    return true;
}

/* 2026-12-18, 18.12.2026, or 20261218 before a T. */
static bool take_date(const char **text, struct civil *c)
{
    const char *iso = *text, *dots = *text, *basic = *text;
    int year = 0, month = 0, day = 0;

    if (take_digits(&iso, 4, 4, &year) && take_word(&iso, "-") && take_digits(&iso, 1, 2, &month) && take_word(&iso, "-") &&
        take_digits(&iso, 1, 2, &day))
        *text = iso;
    else if (take_digits(&dots, 1, 2, &day) && take_word(&dots, ".") && take_digits(&dots, 1, 2, &month) && take_word(&dots, ".") &&
             take_digits(&dots, 4, 4, &year))
        *text = dots;
    else if (take_digits(&basic, 4, 4, &year) && take_digits(&basic, 2, 2, &month) && take_digits(&basic, 2, 2, &day) && *basic == 'T')
        *text = basic;
    else
        return false;
    c->tm = (struct tm){.tm_year = year - 1900, .tm_mon = month - 1, .tm_mday = day};
    c->has_date = true;
    return true;
}

/* 14:00, 14:00:05 or 14:00:05.25. With @compact the colons may be missing. */
static bool take_clock(const char **text, bool compact, struct civil *c)
{
    const char *s = *text;
    int hour, minute, digit;
    bool colons;

    if (!take_digits(&s, 1, 2, &hour))
        return false;
    colons = take_word(&s, ":");
    if ((!colons && !compact) || !take_digits(&s, colons ? 1 : 2, 2, &minute))
        return false;
    c->tm.tm_hour = hour;
    c->tm.tm_min = minute;
    c->length = 60 * NS_PER_S;
    if (colons ? s[0] == ':' && isdigit((unsigned char)s[1]) && take_word(&s, ":") : isdigit((unsigned char)*s)) {
        (void)take_digits(&s, 1, 2, &c->tm.tm_sec);
        c->length = NS_PER_S;
        if ((s[0] == '.' || s[0] == ',') && isdigit((unsigned char)s[1])) {
            for (s++; c->length > 1 && take_digits(&s, 1, 1, &digit);) {
                c->length /= 10;
                c->ns += (uint64_t)digit * c->length;
            }
        }
    }
    *text = s;
    return true;
}

static bool take_zone(const char **text, struct civil *c)
{
    const char *s = *text;
    bool named = take_word(&s, "UTC") || take_word(&s, "GMT") || take_word(&s, "Z"), west = *s == '-';
    int hours = 0, minutes = 0;

    if (take_word(&s, "+") || take_word(&s, "-")) {
        if (!take_digits(&s, named ? 1 : 2, 2, &hours) || ((take_word(&s, ":") || *s) && !take_digits(&s, 2, 2, &minutes)))
            return false;
    } else if (!named) {
        return false;
    }
    if (hours > 14 || minutes > 59)
        return false;
    c->offset = (hours * 3600L + minutes * 60L) * (west ? -1 : 1);
    c->has_zone = true;
    c->local = false;
    *text = s;
    return true;
}

/* The zone as date(1) names it. Only the local zone's abbreviations are known: CST, for one, names several zones. */
static bool take_local_zone(const char **s, struct civil *c)
{
    tzset();
    for (int dst = 0; dst < 2; dst++) {
        if (*tzname[dst] && strcasecmp(*s, tzname[dst]) == 0) {
            *s += strlen(*s);
            c->tm.tm_isdst = dst;
            c->has_zone = c->local = true;
            return true;
        }
    }
    return false;
}

static void set_date(struct civil *c, time_t now, int days_back)
{
    struct tm day;

    now += c->local ? 0 : c->offset;
    (void)(c->local ? localtime_r(&now, &day) : gmtime_r(&now, &day));
    day.tm_mday -= days_back;
    (void)timegm(&day); /* normalizes the date */
    c->tm.tm_year = day.tm_year;
    c->tm.tm_mon = day.tm_mon;
    c->tm.tm_mday = day.tm_mday;
}

static time_t seconds_of(const struct civil *c, struct tm *tm)
{
    return c->local ? mktime(tm) : timegm(tm) - c->offset;
}

static struct parsed_time resolve(const struct civil *c)
{
    struct tm tm = c->tm, date = {.tm_year = tm.tm_year, .tm_mon = tm.tm_mon, .tm_mday = tm.tm_mday}, next = c->tm;
    struct parsed_time ret = {0};
    time_t at;

    (void)timegm(&date);
    if (date.tm_mon != tm.tm_mon || date.tm_mday != tm.tm_mday)
        return refuse(NO_SUCH_DATE);
    if (tm.tm_hour > 23 || tm.tm_min > 59 || tm.tm_sec > 59)
        return refuse("there is no such time of day");
    at = seconds_of(c, &tm);
    if (at < 0 || at >= SECONDS_MAX)
        return refuse(OUT_OF_RANGE);
    if (c->length && (tm.tm_hour != c->tm.tm_hour || tm.tm_min != c->tm.tm_min))
        return refuse("that time does not exist in the local time zone, because of daylight saving time");
    next.tm_mday++;
    ret.first = (uint64_t)at * NS_PER_S + c->ns;
    ret.last = (c->length ? ret.first + c->length : (uint64_t)seconds_of(c, &next) * NS_PER_S) - 1;
    return ret;
}

/* "2h", "2 hours ago". */
static struct parsed_time parse_ago(const char *text, uint64_t now)
{
    size_t n = strlen(text);
    char *duration = tc_asprintf("%.*s", (int)(n > 4 && strcasecmp(text + n - 4, " ago") == 0 ? n - 4 : n), text);
    struct parsed ago = parse_duration(duration, NS_PER_S);

    free(duration);
    if (ago.error && strspn(text, DIGITS) > 0 && text[strspn(text, DIGITS)] && strchr("-/", text[strspn(text, DIGITS)]))
        return refuse("write the date as YYYY-MM-DD, with all four digits of the year");
    if (ago.error)
        return refuse(strncmp(ago.error, "expected", 8) == 0 ? EXPECTED : ago.error);
    if (ago.value >= now / NS_PER_S)
        return refuse(OUT_OF_RANGE);
    now -= ago.value * NS_PER_S;
    return (struct parsed_time){.first = now, .last = now, .ambiguous = ago.ambiguous};
}

static struct parsed_time parse_epoch(const char *text)
{
    struct parsed seconds = parse_number(text);

    if (seconds.error || seconds.value >= (uint64_t)SECONDS_MAX)
        return refuse(seconds.error ? EXPECTED : OUT_OF_RANGE);
    return (struct parsed_time){.first = seconds.value * NS_PER_S, .last = (seconds.value + 1) * NS_PER_S - 1};
}

struct parsed_time parse_time(const char *text, uint64_t now, enum time_zone zone)
{
    const char *s = text + strspn(text, " "), *clock;
    bool yesterday = take_word(&s, "yesterday"), named_day = yesterday || take_word(&s, "today");
    struct civil c = {.local = zone == ZONE_LOCAL || named_day};
    struct parsed_time ret;

    if (!named_day && strcasecmp(s, "now") == 0)
        return (struct parsed_time){.first = now, .last = now};
    if (!named_day && *s == '@')
        return parse_epoch(s + 1);
    if (named_day || take_date(&s, &c)) {
        bool compact = c.has_date && *s && strchr("Tt_", *s);

        clock = s + (compact ? 1 : strspn(s, " "));
        c.local = c.local && *s != '_'; /* scheduled snapshots have such names, in UTC */
        if (clock > s && take_clock(&clock, compact, &c))
            s = clock;
    } else if (!take_clock(&s, false, &c)) {
        return parse_ago(s, now);
    }
    c.tm.tm_isdst = -1;
    s += strspn(s, " ");
    if (*s && !take_zone(&s, &c) && !take_local_zone(&s, &c) && c.length && strchr("+-", *s))
        return refuse("invalid time zone; write it as UTC or as an offset such as +01:00");
    if (s[strspn(s, " ")])
        return refuse(c.length && isalpha((unsigned char)*s) ? "use the 24-hour clock, and UTC or an offset such as +01:00 as the zone"
                                                             : EXPECTED);
    if (!c.has_date)
        set_date(&c, (time_t)(now / NS_PER_S), yesterday);
    ret = resolve(&c);
    ret.ambiguous = !ret.error && !c.has_zone;
    return ret;
}

const char *format_time(uint64_t ns, char out[TIME_TEXT])
{
    time_t at = (time_t)(ns / NS_PER_S);
    struct tm tm;

    if (!ns || !localtime_r(&at, &tm))
        snprintf(out, TIME_TEXT, "never");
    else
        (void)strftime(out, TIME_TEXT, tm.tm_gmtoff ? "%Y-%m-%d %H:%M:%S %z" : "%Y-%m-%d %H:%M:%S UTC", &tm);
    return out;
}

const char *format_time_of_day(uint64_t ns, char out[TIME_TEXT])
{
    const char *blank = strchr(format_time(ns, out), ' ');

    return blank ? memmove(out, blank + 1, strlen(blank)) : out;
}
