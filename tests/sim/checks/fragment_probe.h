/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the fragments on the simulated disks, and the versions that the replicas have of a span, without disturbing the nodes. */
#pragma once

#include "sim/checks/oracle_probe.h"
#include "storage/chunks/chunk_fragments.h"
#include "storage/stripes/stripe_codec.h"

enum { FRAGMENT_PATH_BYTES = 128 };

struct seen_fragment {
    struct fragment_key key;
    uint32_t node; /* its index among the cluster's stores, plus 1 */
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

typedef void probe_fragment_fn(void *arg, const struct seen_fragment *f, struct slice header);

/* Calls @fn for each row, without setting `intact`. Returns false if the node has no open index. */
bool probe_fragment_rows(struct store *s, probe_fragment_fn *fn, void *arg);
/* Likewise for each fragment file in the data directories, without a header. */
void probe_fragment_files(struct store *s, probe_fragment_fn *fn, void *arg);
/* Returns a number that changes with the node's rows and with its map. */
uint64_t probe_fragment_changes(struct store *s);
/* Returns the fragment's data if the disk has exactly what @h describes, and otherwise NULL. */
struct buf *probe_fragment_data(struct cluster *c, const struct seen_fragment *f, const struct stripe_header *h);
/* Returns the running node that has the ID @store, or NULL. */
struct store *probe_store(struct cluster *c, uint64_t store);

/* A version of a data block that a running member of C1 has. */
struct seen_version {
    struct block_version id;
    uint64_t sum;
    bool live;     /* Some read quorum would return it for the live file ... */
    bool readable; /* ... or for a snapshot or a clone. */
    bool settled;  /* A write quorum has it. */
    uint32_t stubs, copies; /* how many members have it as a stub, and in any form */
};

struct seen_span {
    struct seen_version *versions; /* in the order of block_version_cmp(); the caller frees them */
    uint32_t n;
    bool dead; /* The inode is, and no snapshot or clone sees it. */
};

struct seen_span probe_span(struct cluster *c, struct fsm *state, uint64_t ino, uint32_t span);
const struct seen_version *span_find(const struct seen_span *span, const struct block_version *id);
/* block_version_cmp() for qsort() and bsearch(), on anything that begins with a struct block_version. */
int version_order(const void *a, const void *b);
