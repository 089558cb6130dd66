/* SPDX-License-Identifier: Apache-2.0 */
/* Implements stripe_scan.h, with a fiber for each node. */
#include "admin/inspect/stripe_scan.h"

enum {
    NODES_AT_ONCE = 64,
    PAGE_TIMEOUT_MS = 60000, /* A node may itself have to wait for silent ones. */
    RETRIES = 7,
    RETRY_MS = 25,
};

struct node_scan {
    const struct stripe_scan *scan;
    const struct map_store *node;
};

bool stripe_scan_retry(struct fiber *f, int status, unsigned *tries)
{
    return (status == -TC_E_STALE_EPOCH || status == -TC_E_AGAIN || status == -TC_E_BACKPRESSURE) && *tries < RETRIES &&
           fiber_sleep_ms(f, (uint64_t)RETRY_MS << (*tries)++) == 0;
}

static void report_page(const struct stripe_scan *scan, const struct stripe_audit_res *res)
{
    for (uint32_t i = 0, at = 0; i < res->found.n; i++) {
        const uint32_t from = at;

        scan->found(scan->arg, res->found.items[i]);
        for (; scan->unknown && at + 3 <= res->unknown.n && res->unknown.items[at] == i; at += 3)
            scan->unknown(scan->arg, res->found.items[i], res->unknown.items[at + 1], res->unknown.items[at + 2]);
        if (scan->unknown && at == from)
            scan->unknown(scan->arg, res->found.items[i], 0, 0);
    }
}

static int scan_node(struct fiber *f, void *arg)
{
    const struct node_scan *n = arg;
    struct stripe_audit_req body = n->scan->req;
    struct rpc_pool pool = {0};
    const struct rpc_request req = {.type = MSG_STRIPE_AUDIT, .cluster = n->scan->tag, .body = &body, .stores = &n->node->store,
                                    .timeout_ms = PAGE_TIMEOUT_MS, .pool = &pool};
    const size_t mark = fiber_mark(f);
    struct stripe_audit_res res = {.has_next = true};
    int r = 0;

    body.has_at = true;
    while (r == 0 && res.has_next) {
        unsigned tries = 0;

        body.at = res.next;
        do
            r = rpc_ask_one(f, n->node->endpoint, &req, &res);
        while (stripe_scan_retry(f, r, &tries));
        if (r == 0)
            report_page(n->scan, &res);
        fiber_release(f, mark);
    }
    if (r < 0)
        n->scan->failed(n->scan->arg, n->node->node, r);
    rpc_pool_fini(&pool);
    return 0;
}

void stripe_scan_run(struct fiber *f, const struct stripe_scan *scan)
{
    struct fiber_group nodes = {.parent = f, .max = NODES_AT_ONCE};

    for (const struct map_store *node = scan->map->stores; node < scan->map->stores + scan->map->n_stores; node++) {
        bool asked = map_store_there(scan->map, node->store);

        for (uint32_t i = 0; i < scan->req.down.n; i++)
            asked = asked && scan->req.down.items[i] != node->store;
        if (asked && fiber_group_start(&nodes, scan_node, &(struct node_scan){scan, node}, sizeof(struct node_scan)) != 0)
            scan->failed(scan->arg, node->node, nodes.status);
    }
    (void)fiber_group_wait(&nodes, 0);
}
