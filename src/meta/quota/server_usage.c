/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leader's part in directory usage (fsm_usage.c). It answers requests for the recursive usage of a directory, for the quotas above it
 * and for the list of all quotas, and it drives the one-time usage scan of a cluster that predates LEVEL_USAGE.
 *
 * The scan starts once the feature level allows it, and a plain request for usage raises that level. Each log entry counts a few hundred
 * directory entries, and the next is proposed on the tick after it has been applied.
 */
#include "common/base/work.h"
#include "meta/quota/server_quota_int.h"

#define NAMES 500u               /* per log entry; they take a few milliseconds, during which nothing else is applied */

static void counted(struct meta_server *s, int status)
{
    (void)status; /* The next tick continues from the state machine's cursor. */
    if (!fsm_counting(s->fsm))
        LOG_INFO("meta", "directory usage scan complete", "index=%llu", (unsigned long long)fsm_applied(s->fsm));
}

void usage_tick(struct meta_server *s)
{
    struct cmd_usage cmd = {.names = NAMES};

    if (!fsm_counting(s->fsm) || !fsm_has_table(s->fsm) || s->lead->quota->usage_scan.in_flight)
        return;
    if (fsm_level(s->fsm) >= LEVEL_USAGE)
        /* If this fails, the next tick tries again. */
        (void)proposal_submit(s, &s->lead->quota->usage_scan, CMD_USAGE, &cmd_usage_schema, &cmd, counted);
}

/* ---- requests ---- */

#define USAGE_QUOTAS 200u /* in one reply, whose size their paths determine */

static void usage_one(struct meta_server *s, uint64_t ino, struct usage_item *ret)
{
    struct fsm_below n = {0};
    int r = fsm_below(s->fsm, ino, &n);

    *ret = (struct usage_item){.ino = ino, .status = tc_error_to_wire(r), .bytes = n.bytes, .files = n.files, .dirs = n.dirs};
}

/* Of the quotas outside a directory's share, its keys learn no more than STATFS tells them: the nearest, if there is none inside. */
static bool add_above(void *arg, const struct fsm_quota *q, uint32_t up)
{
    struct usage_res *res = arg;
    struct usage_item *item = &res->items.items[res->items.n];

    if (res->items.n > 1 && ino_share(q->dir) != ino_share(res->items.items[0].ino))
        return false;
    *item = quota_usage(q);
    item->up = up;
    return ++res->items.n < USAGE_QUOTAS;
}

void usage_request(struct meta_server *s, const struct request *q)
{
    const struct usage_req *req = q->msg;
    uint32_t n = req->quotas || req->above ? USAGE_QUOTAS : 1;
    struct usage_res res = {.counting = fsm_counting(s->fsm)};
    const struct work_budget budget = work_budget();
    struct fsm_below all = {0};
    uint64_t blocks;
    /* `tercet usage` starts the count. The dashboard and the lists of quotas only look, and must not raise the level. */
    int r = req->above || req->quotas ? 0 : level_ask(s, LEVEL_USAGE);

    if (r == -TC_E_VERSION) {
        server_reply(s, q->peer, q->id, q->type, r, NULL, NULL);
        return;
    }
    res.items.items = tc_calloc(n, sizeof(struct usage_item));
    for (uint64_t after = req->ino; req->quotas && res.items.n < n && quota_item(s, after, &res.items.items[res.items.n]);) {
        after = res.items.items[res.items.n++].ino;
        if (!work_left(&budget)) /* A page has at least one quota, because an empty one ends the list. */
            break;
    }
    if (!req->quotas)
        usage_one(s, req->ino, &res.items.items[res.items.n++]);
    res.above = req->above && !req->quotas;
    if (res.above)
        fsm_quotas_above(s->fsm, req->ino, add_above, &res);
    fsm_usage(s->fsm, &res.inodes, &blocks);
    if (res.counting && fsm_below(s->fsm, INO_ROOT, &all) == 0)
        res.counted = all.files + all.dirs;
    server_reply(s, q->peer, q->id, q->type, 0, &usage_res_schema, &res);
    free(res.items.items);
}
