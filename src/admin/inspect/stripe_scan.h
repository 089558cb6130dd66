/* SPDX-License-Identifier: Apache-2.0 */
/* Makes all storage nodes compare their stubs and stripes, for `tercet damaged`, `class resume` and `recover`. It needs no leader. */
#pragma once

#include "admin/query/ask.h"
#include "common/wire/messages/stripe_audit.h"

struct stripe_scan {
    const struct map *map;
    uint64_t tag;
    struct stripe_audit_req req; /* The nodes in req.down are not asked. */
    /* Several nodes may report the same finding. */
    void (*found)(void *arg, struct chunk_id id);
    void (*failed)(void *arg, uint32_t node, int status);
    void *arg;
    /* Unless it is NULL, this follows found() for each epoch of a stripe's unknown versions, or once with 0 if the node has named none. */
    void (*unknown)(void *arg, struct chunk_id stripe, uint64_t epoch, uint64_t offset);
};

void stripe_scan_run(struct fiber *f, const struct stripe_scan *scan);
/* Waits and returns true if a request of stripe_audit.h should be repeated after @status. *@tries starts at 0. */
bool stripe_scan_retry(struct fiber *f, int status, unsigned *tries);
