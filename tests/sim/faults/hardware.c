/* SPDX-License-Identifier: Apache-2.0 */
/* Implements hardware.h. */
#include "sim/faults/hardware.h"

#include <string.h>

#include "common/wire/classes.h"
#include "sim/nemesis.h"

#define UNIT_BYTES (UINT64_C(4) << 30)

/* ---- drawing ---- */

/* Most clusters have as few machines as their replicas need, because that leaves the least room for error. */
void hardware_draw_machines(struct cluster_options *o, struct sim_rng *rng)
{
    static const int beyond_replicas[] = {-1, 0, 0, 0, 0, 1, 1, 2};
    const int wanted = (int)MAX(o->n, 3U) + beyond_replicas[sim_below(rng, ARRAY_SIZE(beyond_replicas))];
    const unsigned machines = MIN((unsigned)wanted, o->n_store);
    const unsigned zones = machines > MAX(o->n, 3U) && sim_below(rng, 3) == 0 ? machines - 1 : machines;
    const bool even = sim_below(rng, 3) > 0, sharing = sim_below(rng, 6) == 0;

    ASSERT(machines >= 2 && zones >= 2);
    for (unsigned i = 0; i < o->n_store; i++) {
        const unsigned machine = even || i < machines ? i % machines : (unsigned)sim_below(rng, machines);

        o->hardware[i].machine = (uint8_t)(1 + machine);
        o->hardware[i].zone = (uint8_t)(1 + machine % zones);
    }
    for (unsigned i = machines; i < o->n_store && sharing; i++) {
        if (sim_below(rng, 2))
            o->hardware[i].shares = o->hardware[o->hardware[i].machine - 1].shares = true;
    }
}

void hardware_draw_sizes(struct cluster_options *o, struct sim_rng *rng)
{
    static const uint8_t sizes[] = {1, 2, 2, 3, 8};

    for (unsigned i = 0; i < o->n_store; i++)
        o->hardware[i].size = sizes[sim_below(rng, ARRAY_SIZE(sizes))];
}

void hardware_print(const struct cluster_options *o, FILE *f)
{
    for (unsigned i = 0; i < o->n_store && o->hardware[i].machine; i++) {
        const struct node_hardware *h = &o->hardware[i];

        (void)fprintf(f, "%s%c%u%s", i ? "," : " nodes=", 'a' + h->zone - 1, h->machine, h->shares ? "*" : "");
    }
    for (unsigned i = 0; i < o->n_store && o->hardware[i].size; i++)
        (void)fprintf(f, "%s%u", i ? "," : " sizes=", o->hardware[i].size);
}

/* ---- installing ---- */

static void share_device(struct store *s)
{
    struct node_devices *d = &s->devices;

    d->n_disks = 1;
    d->disks[0].fast = s->c->opt.seed % 2;
    (void)snprintf(d->disks[0].device, sizeof d->disks[0].device, "/dev/sda");
    if (d->disks[0].fast)
        (void)snprintf(d->fast_device, sizeof d->fast_device, "/dev/sda1");
    else
        (void)snprintf(d->device, sizeof d->device, "/dev/sda%u", s->id);
}

void hardware_install(struct store *s)
{
    const struct node_hardware *h = &s->c->opt.hardware[s - s->c->stores];

    if (h->machine) {
        (void)snprintf(s->endpoint, sizeof s->endpoint, "tcp://h%u:%u", h->machine, 7200 + s->id);
        sim_node_set_endpoint(s->node, s->endpoint);
        s->zone[0] = (char)('a' + h->zone - 1);
    }
    if (s->c->opt.faults & FAULT_KINDS)
        s->disk_kind = DISK_HDD;
    if (h->shares)
        share_device(s);
    if (h->size) {
        s->disk_bytes *= h->size;
        sim_disk_set_limit(sim_node_disk(s->node), h->size * UNIT_BYTES);
    }
}

/* ---- failure domains ---- */

static bool fail_together(const struct cluster *c, unsigned a, unsigned b, enum unit kind)
{
    const struct node_hardware *x = &c->opt.hardware[a], *y = &c->opt.hardware[b];

    if (kind == UNIT_ZONE)
        return c->stores[a].zone[0] && strcmp(c->stores[a].zone, c->stores[b].zone) == 0;
    return kind != UNIT_NODE && x->machine && x->machine == y->machine && (kind == UNIT_MACHINE || (x->shares && y->shares));
}

uint32_t hardware_domain(const struct cluster *c, unsigned node, enum unit kind)
{
    uint32_t nodes = 1U << node;

    for (unsigned i = 0; i < c->opt.n_store; i++)
        nodes |= fail_together(c, node, i, kind) ? 1U << i : 0;
    return nodes;
}

unsigned hardware_count(const struct cluster *c, uint32_t nodes, enum unit kind)
{
    unsigned n = 0;

    for (; nodes; n++)
        nodes &= ~hardware_domain(c, (unsigned)__builtin_ctz(nodes), kind);
    return n;
}

unsigned hardware_widest_code(const struct cluster *c, unsigned m)
{
    unsigned width = 0;

    for (uint32_t left = hardware_all(c); left;) {
        const uint32_t zone = hardware_domain(c, (unsigned)__builtin_ctz(left), UNIT_ZONE);

        width += MIN(hardware_count(c, zone, UNIT_DISK), m);
        left &= ~zone;
    }
    return width;
}
