/* SPDX-License-Identifier: Apache-2.0 */
/* Implements survival.h. */
#include "common/wire/survival.h"

#include "common/env/resolver.h"
#include "common/wire/classes.h"

/* ---- Failure domains ---- */

static bool same_zone(struct site a, struct site b)
{
    return a.zone && b.zone && a.zone[0] && strcmp(a.zone, b.zone) == 0;
}

unsigned sites_shared(struct site a, struct site b)
{
    if (!same_zone(a, b))
        return 0;
    if (!a.endpoint || !b.endpoint || !endpoint_same_host(a.endpoint, b.endpoint))
        return 1;
    return a.device && a.device == b.device ? 3 : 2;
}

void domains_find(const struct site *sites, uint32_t n, struct domains *out)
{
    for (uint32_t i = 0; i < n; i++) {
        uint32_t first = 0;

        while (first < i && (out[first].of[DOMAIN_ZONE] != first || !same_zone(sites[first], sites[i])))
            first++;
        out[i].of[DOMAIN_ZONE] = first;
        while (first < i && (out[first].of[DOMAIN_MACHINE] != first || sites_shared(sites[first], sites[i]) <= DOMAIN_MACHINE))
            first++;
        out[i].of[DOMAIN_MACHINE] = first;
        first = sites[i].device ? first : i;
        while (first < i && (out[first].of[DOMAIN_MACHINE] != out[i].of[DOMAIN_MACHINE] || sites[first].device != sites[i].device))
            first++;
        out[i].of[DOMAIN_DISK] = first;
    }
}

void domains_in_map(const struct map *m, const uint64_t *stores, uint32_t n, struct domains *out)
{
    struct site sites[SURVIVAL_MEMBERS_MAX] = {0};

    ASSERT(n <= SURVIVAL_MEMBERS_MAX);
    for (uint32_t i = 0; i < n; i++) {
        const struct map_store *node = map_store(m, stores[i]);

        if (node)
            sites[i] = (struct site){node->zone, node->endpoint, classes_device_of(m->classes, stores[i])};
    }
    domains_find(sites, n, out);
}

/* ---- Losses ---- */

static uint32_t members_beside(const struct domains *members, uint32_t n, const struct domains *node, enum domain_level level)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < n; i++)
        count += members[i].of[level] == node->of[level];
    return count;
}

/* The worst case is that the domains with the most members fail first. */
int survival_at(const struct domains *members, uint32_t n, uint32_t needed, enum domain_level level)
{
    uint32_t in_domains_of[SURVIVAL_MEMBERS_MAX + 1] = {0}; /* members, by the size of their domain */
    int survived = -1;

    ASSERT(n <= SURVIVAL_MEMBERS_MAX && needed > 0);
    for (uint32_t i = 0; i < n; i++)
        in_domains_of[members_beside(members, n, &members[i], level)]++;
    for (uint32_t left = n, size = n; left >= needed; survived++) {
        while (!in_domains_of[size])
            size--;
        in_domains_of[size] -= size;
        left -= size;
    }
    return survived;
}

struct survival survival_of(const struct domains *members, uint32_t n, uint32_t needed)
{
    if (n < needed)
        return survival_uniform(0);
    return (struct survival){.zones = (uint32_t)survival_at(members, n, needed, DOMAIN_ZONE),
                             .machines = (uint32_t)survival_at(members, n, needed, DOMAIN_MACHINE),
                             .disks = (uint32_t)survival_at(members, n, needed, DOMAIN_DISK)};
}

/* The order is the planner's: a zone that would be fatal to lose outweighs a shared machine, which outweighs a shared zone. */
static uint32_t crowding(const struct domains *members, uint32_t n, const struct domains *node, uint32_t spare)
{
    const uint32_t in_zone = members_beside(members, n, node, DOMAIN_ZONE), base = SURVIVAL_MEMBERS_MAX + 1;
    const uint32_t fatal = in_zone < spare ? 0 : in_zone + 1 - spare;

    return ((fatal * base + members_beside(members, n, node, DOMAIN_MACHINE)) * base + in_zone) * base +
           members_beside(members, n, node, DOMAIN_DISK);
}

struct survival survival_best(const struct domains *candidates, uint32_t n, uint32_t width, uint32_t needed)
{
    struct domains members[SURVIVAL_MEMBERS_MAX];
    uint32_t chosen[SURVIVAL_MEMBERS_MAX], count = 0;

    ASSERT(needed <= width && width <= SURVIVAL_MEMBERS_MAX);
    for (; count < MIN(n, width); count++) {
        uint32_t least = UINT32_MAX;

        for (uint32_t i = 0; i < n && least > 0; i++) {
            uint32_t cost = crowding(members, count, &candidates[i], width - needed);

            for (uint32_t k = 0; k < count; k++)
                cost = chosen[k] == i ? UINT32_MAX : cost;
            if (cost < least) {
                least = cost;
                chosen[count] = i;
                members[count] = candidates[i];
            }
        }
    }
    return survival_of(members, count, needed);
}

static bool stripe_keeps(const struct domains *members, uint32_t used, uint32_t parity, struct survival promised)
{
    struct domains holders[SURVIVAL_MEMBERS_MAX];
    uint32_t n = 0;

    for (; used; used &= used - 1)
        holders[n++] = members[__builtin_ctz(used)];
    return survival_keeps(survival_of(holders, n, n - parity), promised);
}

/* A group has so few members that all subsets can be tried, the largest first. */
uint32_t survival_narrow(const struct domains *members, uint32_t usable, uint32_t parity, struct survival promised)
{
    ASSERT(usable < 1U << SURVIVAL_MEMBERS_MAX);
    for (int width = __builtin_popcount(usable); width > (int)parity; width--) {
        for (uint32_t used = usable; used; used = (used - 1) & usable) {
            if (__builtin_popcount(used) == width && stripe_keeps(members, used, parity, promised))
                return used;
        }
    }
    return 0;
}

enum domain_level survival_shortfall(struct survival s, struct survival promised)
{
    static const enum domain_level levels[] = {DOMAIN_MACHINE, DOMAIN_ZONE, DOMAIN_DISK};
    enum domain_level worst = DOMAIN_LEVELS;

    for (const enum domain_level *level = levels; level < levels + ARRAY_SIZE(levels); level++) {
        const uint32_t survived = survival_level(s, *level);

        if (survived < survival_level(promised, *level) && (worst == DOMAIN_LEVELS || survived < survival_level(s, worst)))
            worst = *level;
    }
    return worst;
}

const char *domain_level_name(enum domain_level level)
{
    return level == DOMAIN_ZONE ? "zone" : level == DOMAIN_MACHINE ? "machine" : "disk";
}
