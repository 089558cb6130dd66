/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which losses a placement survives (PROTOCOL 6.14). Whatever moves, seals or deletes a replica or a fragment, and whatever reports on
 * fault tolerance, asks survival_at(). The caller passes only the members that it can count on. All functions are pure.
 *
 * Zones, machines and disks are nested failure domains. A node without a zone is a zone of its own.
 */
#pragma once

#include "common/wire/map.h"

enum domain_level { DOMAIN_ZONE, DOMAIN_MACHINE, DOMAIN_DISK, DOMAIN_LEVELS };

/* Where a storage node is. Nodes of one machine have the same @device if they share a disk or a fast device, and otherwise 0. */
struct site {
    const char *zone, *endpoint; /* Either may be NULL. */
    uint64_t device;
};

/* Two nodes fail together at a level if their labels are equal there. */
struct domains {
    uint32_t of[DOMAIN_LEVELS];
};

/* The number of levels, from the zone down, at which two different nodes fail together. */
unsigned sites_shared(struct site a, struct site b);
/* Labels each domain with the index of its first node. */
void domains_find(const struct site *sites, uint32_t n, struct domains *out);
/* The same for nodes of the map. One that the map does not have shares nothing. @n is at most SURVIVAL_MEMBERS_MAX. */
void domains_in_map(const struct map *m, const uint64_t *stores, uint32_t n, struct domains *out);

enum { SURVIVAL_MEMBERS_MAX = PG_VOTERS_MAX + 1 }; /* a group and one of its former members */

/* How many domains of @level can be lost, whichever they are, if @needed of the @n members must remain. It is -1 if @n is too few. */
int survival_at(const struct domains *members, uint32_t n, uint32_t needed, enum domain_level level);
/* The same for all levels. Too few members survive nothing. */
struct survival survival_of(const struct domains *members, uint32_t n, uint32_t needed);
/* What a group of @width survives if it is spread as widely as the @n candidates allow. */
struct survival survival_best(const struct domains *candidates, uint32_t n, uint32_t width, uint32_t needed);
/*
 * Returns those of the members in the mask @usable that a stripe with @parity fragments of parity can use and still survive what is
 * @promised, or 0 if there is no such stripe. Any part of the result with more than @parity members does too.
 */
uint32_t survival_narrow(const struct domains *members, uint32_t usable, uint32_t parity, struct survival promised);

static inline struct survival survival_uniform(uint32_t losses)
{
    return (struct survival){.zones = losses, .machines = losses, .disks = losses};
}

static inline uint32_t survival_level(struct survival s, enum domain_level level)
{
    return level == DOMAIN_ZONE ? s.zones : level == DOMAIN_MACHINE ? s.machines : s.disks;
}

static inline struct survival survival_min(struct survival a, struct survival b)
{
    return (struct survival){.zones = MIN(a.zones, b.zones), .machines = MIN(a.machines, b.machines), .disks = MIN(a.disks, b.disks)};
}

static inline struct survival survival_max(struct survival a, struct survival b)
{
    return (struct survival){.zones = MAX(a.zones, b.zones), .machines = MAX(a.machines, b.machines), .disks = MAX(a.disks, b.disks)};
}

static inline bool survival_keeps(struct survival s, struct survival promised)
{
    return s.zones >= promised.zones && s.machines >= promised.machines && s.disks >= promised.disks;
}

/* The level at which @s breaks the promise and survives least, or DOMAIN_LEVELS. A tie goes to machines, which users know best. */
enum domain_level survival_shortfall(struct survival s, struct survival promised);
/* Returns "zone", "machine" or "disk". */
const char *domain_level_name(enum domain_level level);
