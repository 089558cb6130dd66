/* SPDX-License-Identifier: Apache-2.0 */
/* Builds and parses the names of the snapshots that mirrors take, and formats a mirror's lag (mirror_name.h). */
#include "namespace/mirror_name.h"

bool mirror_name_valid(const char *name)
{
    size_t n = strspn(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-");

    return n > 0 && n <= MIRROR_NAME_MAX && !name[n] && name[0] != '-';
}

bool mirror_snapshot_parse(struct wire_str name, bool by_user, struct mirror_snapshot *ret)
{
    const size_t prefix = strlen(MIRROR_SNAPSHOT_PREFIX);
    char copy[MIRROR_NAME_MAX + 64], *rest = copy;
    const char *mirror, *interval;
    struct parsed seconds;

    if (by_user || name.n <= prefix || name.n - prefix >= sizeof(copy) || memcmp(name.p, MIRROR_SNAPSHOT_PREFIX, prefix) != 0)
        return false;
    memcpy(copy, name.p + prefix, name.n - prefix);
    copy[name.n - prefix] = '\0';
    mirror = strsep(&rest, ".");
    interval = strsep(&rest, ".");
    if (!rest || !mirror_name_valid(mirror))
        return false;
    seconds = parse_number(interval);
    if (seconds.error || seconds.value > UINT32_MAX)
        return false;
    rest[strcspn(rest, "-")] = '\0'; /* The sender appends a number if someone else has taken the name. */
    *ret = (struct mirror_snapshot){.interval_s = (uint32_t)seconds.value, .added = strcmp(rest, MIRROR_STAMP_ADDED) == 0};
    memcpy(ret->mirror, mirror, strlen(mirror));
    return true;
}

char *mirror_snapshot_name(const char *mirror, uint32_t interval_s, const char *stamp)
{
    return tc_asprintf(MIRROR_SNAPSHOT_PREFIX "%s.%u.%s", mirror, interval_s, stamp);
}

const char *mirror_lag_text(uint64_t lag_s, char out[DURATION_TEXT])
{
    uint64_t unit_s = lag_s >= 7200 ? 3600 : lag_s >= 120 ? 60 : 1;

    return format_duration(lag_s / unit_s * unit_s, NS_PER_S, out);
}
