/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the fragments on the simulated disks and in the nodes' indexes. Nothing here has any effect on the run. */
#pragma once

#include "sim/cluster.h"
#include "storage/chunks/chunk_fragments.h"
#include "storage/stripes/stripe_codec.h"

enum { FRAGMENT_PATH_BYTES = 128 };

struct seen_fragment {
    uint32_t node; /* its index among the cluster's stores, plus 1 */
    struct fragment_key key;
    bool row;    /* The node's index lists it. A node that is down has the rows that it had last. */
    bool intact; /* It has a row, and its file has exactly the right bytes, whatever the node believes. */
    char path[FRAGMENT_PATH_BYTES]; /* empty if it has no file */
};

struct seen_stripe {
    struct fragment_key key;     /* with position 0 */
    struct stripe_header header; /* k is 0 if no node has ever had a valid one. */
    uint32_t intact;             /* how many different fragments are intact on any node */
    bool complete;               /* Every node at its positions, in both sets of the newest map, has its fragment intact. */
};
