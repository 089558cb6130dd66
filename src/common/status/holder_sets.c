/* SPDX-License-Identifier: Apache-2.0 */
/* Implements holder_sets.h. */
#include "common/status/holder_sets.h"

static const char digits[] = "0123456789abcdefghijklmnopqrstuvwxyz";
enum { BASE = sizeof digits - 1 };

char *holder_set_write(char *to, const struct holder_set *set)
{
    for (uint32_t i = 0; i < set->n; i++) {
        ASSERT(set->members[i] < BASE * BASE);
        *to++ = digits[set->members[i] / BASE];
        *to++ = digits[set->members[i] % BASE];
    }
    *to++ = ';';
    return to;
}

bool holder_set_read(const char **text, const struct meta_status *leader, const struct status_layout *layout, struct holder_set *out)
{
    const uint64_t width = (uint64_t)layout->k + layout->m;
    const char *at = *text;

    for (out->n = 0; *at != ';'; at += 2) {
        const char *high = memchr(digits, at[0], BASE), *low = high ? memchr(digits, at[1], BASE) : NULL;
        const size_t index = low ? (size_t)((high - digits) * BASE + (low - digits)) : SIZE_MAX;

        if (index >= leader->holder_sets.nodes.n || out->n == ARRAY_SIZE(out->members))
            return false;
        out->members[out->n++] = (uint16_t)index;
    }
    if (!layout->k || width > PG_VOTERS_MAX || (out->n != width && out->n != 2 * width))
        return false;
    *text = at + 1;
    return true;
}

bool holder_sets_valid(const struct meta_status *leader)
{
    struct holder_set set;
    uint64_t groups = 0;

    if (leader->holder_sets.tables.n != leader->layouts.n)
        return false;
    for (size_t i = 0; i < leader->layouts.n; i++) {
        const char *text = leader->holder_sets.tables.items[i];

        while (holder_set_read(&text, leader, &leader->layouts.items[i], &set))
            groups++;
        if (*text)
            return false;
    }
    return groups == leader->holder_groups.total;
}
