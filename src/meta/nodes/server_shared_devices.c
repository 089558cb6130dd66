/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements server_shared_devices.h. A label is the hash of one shared device's name, so that a new leader usually finds the same. Only a
 * heartbeat with other devices than the last causes a search.
 */
#include "meta/nodes/server_shared_devices.h"

#include <xxhash.h>

#include "common/wire/map_work.h"
#include "common/wire/survival.h"
#include "meta/class/class.h"
#include "meta/server/server_internal.h"

static uint64_t name_hash(const char *name, uint64_t seed)
{
    return XXH3_64bits_withSeed(name, strlen(name), seed) | 1;
}

/* Returns the label of a device that both nodes use, or 0. */
static uint64_t common_device(const struct meta_store *a, const struct meta_store *b)
{
    if (a->devices.fast_device[0] && strcmp(a->devices.fast_device, b->devices.fast_device) == 0)
        return name_hash(a->devices.fast_device, 0);
    for (const struct node_disk *x = a->devices.disks; x < a->devices.disks + a->devices.n_disks; x++) {
        for (const struct node_disk *y = b->devices.disks; y < b->devices.disks + b->devices.n_disks; y++) {
            if (x->device[0] && strcmp(x->device, y->device) == 0)
                return name_hash(x->device, 0);
        }
    }
    return a->disk == b->disk ? a->disk : 0;
}

static struct site site_of(const struct fsm_store *st)
{
    return (struct site){.zone = st->zone, .endpoint = st->endpoint};
}

/* Returns the health of @other if that is another node on the machine of @st, and has reported its devices. */
static struct meta_store *neighbor(struct meta_server *s, const struct fsm_store *st, const struct fsm_store *other)
{
    struct meta_store *h = other == st || other->state == STORE_REPLACED ? NULL : store_find_health(s, other->store);

    return h && h->devices_hash && sites_shared(site_of(st), site_of(other)) > DOMAIN_MACHINE ? h : NULL;
}

static void relabel(struct meta_server *s, const struct fsm_store *st, uint64_t from, uint64_t to)
{
    uint32_t n;
    const struct fsm_store *all = fsm_stores(s->fsm, &n);

    work_count(WORK_ITEMS, n / SCANNED_PER_UNIT);
    for (uint32_t i = 0; i < n; i++) {
        struct meta_store *other = neighbor(s, st, &all[i]);

        if (other && other->shared_device == from)
            other->shared_device = to;
    }
}

/* A label in the map stays valid for as long as another node that has it has not reported to this server. */
static uint64_t inherited_label(struct meta_server *s, const struct fsm_store *st)
{
    const struct classes *c = fsm_classes(s->fsm);
    const uint64_t label = classes_device_of(c, st->store);

    for (uint32_t i = 0; label && i < c->n_kinds; i++) {
        const struct fsm_store *other = c->kinds[i].device == label ? fsm_store(s->fsm, c->kinds[i].store) : NULL;

        if (other && other != st && sites_shared(site_of(st), site_of(other)) > DOMAIN_MACHINE && !neighbor(s, st, other))
            return label;
    }
    return 0;
}

void shared_devices_beat(struct meta_server *s, struct meta_store *h, const struct fsm_store *st)
{
    uint64_t hash = name_hash(h->devices.fast_device, name_hash(st->zone, name_hash(st->endpoint, h->disk)));
    uint32_t n;
    const struct fsm_store *all = fsm_stores(s->fsm, &n);

    for (uint32_t i = 0; i < h->devices.n_disks; i++)
        hash = name_hash(h->devices.disks[i].device, hash);
    if (hash == h->devices_hash)
        return;
    h->devices_hash = hash;
    h->shared_device = inherited_label(s, st);
    work_count(WORK_ITEMS, n / SCANNED_PER_UNIT);
    for (uint32_t i = 0; i < n; i++) {
        struct meta_store *other = neighbor(s, st, &all[i]);
        const uint64_t device = other ? common_device(h, other) : 0;

        if (!device)
            continue;
        if (!h->shared_device)
            h->shared_device = other->shared_device ? other->shared_device : device;
        if (other->shared_device && other->shared_device != h->shared_device)
            relabel(s, st, other->shared_device, h->shared_device);
        other->shared_device = h->shared_device;
    }
}

uint64_t node_shared_device(struct meta_server *s, uint64_t store)
{
    const struct meta_store *h = store_find_health(s, store);

    return h && h->devices_hash ? h->shared_device : classes_device_of(fsm_classes(s->fsm), store);
}
