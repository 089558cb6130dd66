/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the storage class that cannot do without some storage nodes, so that a refusal can name it. The leader has the last word. */
#pragma once

#include "common/status/status.h"

struct departure {
    bool (*leaves)(const struct status_node *n, const void *arg);
    const void *arg;
    bool spread;      /* A whole server leaves, so nodes without a zone are counted by their host. */
    uint32_t accepts; /* as in node_admin_req */
};

struct weakening {
    char *text;        /* such as "the class archive would survive the loss of 1 machine instead of 2"; the caller frees it */
    uint32_t survived; /* the number that an operator would have to accept */
};

/* Finds the table that would survive least among those that would break their promise. The text is NULL if there is none. */
struct weakening class_weakening(const struct meta_status *leader, const struct departure *d);
/* The same for a drain that would wait for nodes that are down, full or in maintenance, whatever the operator accepts. */
struct weakening class_weakening_at_once(const struct meta_status *leader, const struct departure *d);
/* The same if the nodes that @d selects stayed, but came to share one device. */
struct weakening class_weakening_by_device(const struct meta_status *leader, const struct departure *d);
/* Counts the remaining nodes with @disks, which is empty for any kind, that can take data at once. */
uint32_t class_takers(const struct meta_status *leader, const struct departure *d, const char *disks);
/* Returns a clause such as "the class archive needs 6 hdd nodes, and only 5 would remain", which the caller frees, or NULL. */
char *class_needs(const struct meta_status *leader, const struct departure *d);
/* The same if enough nodes would remain, but their disks are too small. Only the commands check this. */
char *class_lacks_space(const struct meta_status *leader, const struct departure *d);
