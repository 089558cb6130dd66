/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides whether a restore of the metadata may go ahead, and which placement table it uses: that of the restored state, or the newer one
 * that the storage nodes have (PROTOCOL 1.10). Nodes delete whatever the table does not assign to them, so a wrong choice loses data. These
 * functions do no I/O; the caller asks the nodes for their maps and passes in the answers.
 *
 * Unless the operator has chosen a table, the restore is refused if so many nodes are silent that a newer map may exist, or if the nodes'
 * map comes from another restore and lacks a node. The other two functions encode the nodes' map for the log entry of the restore, and
 * inspect it.
 */
#pragma once

#include "common/wire/map.h"
#include "meta/fsm/fsm.h"

enum placement { PLACEMENT_AUTO, PLACEMENT_OWN, PLACEMENT_NODES }; /* who is trusted to know where the data is */

/* The state that is to be restored. */
struct older_state {
    uint64_t cluster; /* map_cluster_tag() */
    const struct fsm_store *stores;
    uint32_t n_stores;
    uint64_t map_epoch;
    enum placement placement;
    uint32_t replicas; /* the lowest replication factor of its placement groups, or 0 if that is not known */
};

/* What the storage nodes have answered. */
struct nodes_answer {
    const struct map *newest; /* Its epoch is 0 if no node has a map. */
    bool asked;               /* The state or the configuration names a node. */
    bool (*has_map)(const void *arg, const char *endpoint);
    const void *arg;
};

enum restore_refusal {
    RESTORE_ALLOWED,
    RESTORE_NO_NODES,
    RESTORE_TOO_FEW_NODES,  /* .node is one of the silent ones */
    RESTORE_EARLIER_RESTORE /* The nodes' map comes from another restore, and lacks .node. */
};

struct restore_plan {
    enum restore_refusal refusal;
    uint32_t node;            /* If the restore is allowed, this is not 0 when too few nodes have answered to confirm the placement. */
    enum placement placement; /* If it is allowed, this is not AUTO. */
    uint64_t reached;         /* The silent nodes may have a map with this epoch, whoever has chosen the placement. */
    uint32_t witness;         /* If too few nodes have answered, this is the lowest number among those that have. Otherwise it is 0. */
};

/* What the absence of some nodes means for the holder groups (PROTOCOL 23.6). */
struct holder_losses {
    uint32_t total;
    uint32_t without_quorum; /* They have fewer than k members left, and not only because of an earlier abandonment. */
    uint32_t in_doubt;       /* The absent nodes may know a newer table for them. */
    uint32_t node;           /* one of those nodes, or 0 */
};

/* @absent are nodes of @m that have not been replaced. */
struct holder_losses holder_losses(const struct map *m, struct wire_u64s absent);
struct restore_plan restore_plan(const struct older_state *o, const struct nodes_answer *a);
/* The stores_map field of the entry, which has the epoch 0 or is empty if no node has a map. The caller drops it. */
struct buf *restore_map_encode(const struct map *newest, const struct restore_plan *plan);
/* Does such a field show which snapshots have been deleted (17.5)? */
bool restore_map_lists_snapshots(const struct buf *stores_map);
/* Is this row of a dump a live snapshot that has been locked? The lock may have expired (meta/snapshot/fsm_snapshot.c). */
bool fsm_row_locked_snapshot(struct slice key, struct slice value);
