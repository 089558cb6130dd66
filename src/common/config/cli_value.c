/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Parses sizes, counts, durations and times in command-line arguments (cli.h), with the same messages in every command. Each function
 * returns 0 or the exit status for a usage error, and prints a note if it had to interpret an ambiguous value. The parsing itself is done
 * by units.h and timestamp.h. For a time, the caller can select UTC as the default zone, take the end of the period that was typed, and
 * reject the future.
 */
#include <inttypes.h>
#include <time.h>

#include "common/config/cli.h"

static int invalid(const struct cli *c, const char *what, const char *text, const char *why)
{
    return cli_usage_error(c, "invalid %s %s: %s", what, cli_quote(text), why);
}

int cli_size(const struct cli *c, const char *what, const char *text, uint64_t *ret)
{
    struct parsed p = parse_size(text);
    char size[16];

    if (p.error)
        return invalid(c, what, text, p.error);
    if (p.ambiguous)
        cli_note(c, "interpreting %s as %s (%" PRIu64 " bytes)", cli_quote(text), format_bytes(p.value, size), p.value);
    *ret = p.value;
    return 0;
}

int cli_count(const struct cli *c, const char *what, const char *text, uint64_t *ret)
{
    struct parsed p = parse_count(text);

    if (p.error)
        return invalid(c, what, text, p.error);
    if (p.ambiguous)
        cli_note(c, "interpreting %s as %" PRIu64, cli_quote(text), p.value);
    *ret = p.value;
    return 0;
}

int cli_duration(const struct cli *c, const char *what, const char *text, uint64_t unit_ns, uint64_t *ret)
{
    struct parsed p = parse_duration(text, unit_ns);
    char note[DURATION_NOTE];

    if (p.error)
        return invalid(c, what, text, p.error);
    if (duration_note("", text, p, unit_ns, note))
        cli_note(c, "%s", note);
    *ret = p.value;
    return 0;
}

bool cli_time_warn(const struct cli *c, const char *text)
{
    char advice[DURATION_NOTE];

    if (!text || !duration_advice(text, advice))
        return false;
    cli_note(c, "warning: interpreting %s in minutes; %s", cli_quote(text), advice);
    return true;
}

int cli_time(const struct cli *c, const char *what, const char *text, unsigned flags, uint64_t *ret)
{
    struct parsed_time p;
    struct timespec ts;
    char at[TIME_TEXT], current[TIME_TEXT];
    uint64_t now;

    (void)clock_gettime(CLOCK_REALTIME, &ts);
    now = (uint64_t)ts.tv_sec * NS_PER_S + (uint64_t)ts.tv_nsec;
    p = parse_time(text, now, flags & CLI_TIME_UTC ? ZONE_UTC : ZONE_LOCAL);
    if (p.error)
        return invalid(c, what, text, p.error);
    if (flags & CLI_TIME_PAST && p.first > now)
        return cli_usage_error(c, "invalid %s %s: %s is in the future; it is now %s%s", what, cli_quote(text), format_time(p.first, at),
                               format_time(now, current), p.ambiguous && flags & CLI_TIME_UTC ? " (a time without a zone is in UTC)" : "");
    *ret = MAX(flags & CLI_TIME_END ? p.last : p.first, UINT64_C(1));
    if (flags & CLI_TIME_PAST)
        *ret = MIN(*ret, now);
    if (cli_time_warn(c, text) || p.ambiguous)
        cli_note(c, "interpreting %s as %s", cli_quote(text), format_time(*ret, at));
    return 0;
}

char *cli_keep(char *text)
{
    static char **kept;
    static size_t n;

    kept = tc_realloc(kept, (n + 1) * sizeof *kept);
    return kept[n++] = text;
}
