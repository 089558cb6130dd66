/* SPDX-License-Identifier: Apache-2.0 */
/* The zones, machines and disks of the simulated storage nodes. A set of nodes is a mask, in which bit i stands for cluster.stores[i]. */
#pragma once

#include <stdio.h>

#include "sim/cluster.h"

/* What can fail as a whole. Nodes that share a disk or a fast device count as one disk. */
enum unit { UNIT_ZONE, UNIT_MACHINE, UNIT_DISK, UNIT_NODE, UNITS };

/* Deals the storage nodes of @o to machines, and the machines to zones. Some nodes may share a device. */
void hardware_draw_machines(struct cluster_options *o, struct sim_rng *rng);
void hardware_draw_sizes(struct cluster_options *o, struct sim_rng *rng);
/* Prints for example " nodes=a1,b2,b2*,b2* sizes=1,1,4,2": the zone and machine of each node, with a star if it shares a device. */
void hardware_print(const struct cluster_options *o, FILE *f);
/* Gives a new node the endpoint, zone, devices and size that the options have for it. */
void hardware_install(struct store *s);

/* The nodes that fail together with @node, which is among them. */
uint32_t hardware_domain(const struct cluster *c, unsigned node, enum unit kind);
/* The number of different domains that @nodes are in. */
unsigned hardware_count(const struct cluster *c, uint32_t nodes, enum unit kind);
/* The most fragments that a code with @m parity fragments can have, with at most m in each zone and one on each disk. */
unsigned hardware_widest_code(const struct cluster *c, unsigned m);

static inline uint32_t hardware_all(const struct cluster *c)
{
    return (uint32_t)((UINT64_C(1) << c->opt.n_store) - 1);
}
