/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What is below directories: answers about it, and the counting of a cluster that is older than LEVEL_USAGE (fsm_usage.c).
 *
 * Counting begins a while after the upgrade, or when somebody asks. One entry counts some names, and the next one follows
 * with the tick after it was applied.
 */
#include "meta/fsm/below.h"
#include "meta/server/server_quota.h"
#include "meta/server/server_usage.h"

#define BEGIN_NS (60 * NS_PER_S) /* of leading, with a cluster that does not count yet */
#define NAMES 500u               /* an entry's: some milliseconds, in which nothing else is applied */

static void counted(struct meta_server *s, struct meta_op *op, int status)
{
    (void)op;
    (void)status; /* the next tick goes on where the state machine is */
    if (!fsm_counting(s->fsm))
        LOG_INFO("meta", "all directories know what is below them", "index=%llu", (unsigned long long)fsm_applied(s->fsm));
}

static bool is_under_way(const struct lead *l)
{
    const struct meta_op *op;

    DL_FOREACH(l->ops, op)
    {
        if (op->applied == counted)
            return true;
    }
    return false;
}

void usage_tick(struct meta_server *s, uint64_t now)
{
    struct cmd_usage cmd = {.names = NAMES};

    if (!fsm_counting(s->fsm) || !fsm_has_table(s->fsm) || is_under_way(s->lead))
        return;
    if ((fsm_level(s->fsm) >= LEVEL_USAGE || now - s->lead->began >= BEGIN_NS) && level_use(s, LEVEL_USAGE))
        (void)internal_propose(s, CMD_USAGE, &cmd_usage_schema, &cmd, counted, NULL); /* or with the next tick */
}

/* ---- answers ---- */

#define USAGE_QUOTAS 200u /* of one answer, for their paths */

static void usage_one(struct meta_server *s, uint64_t ino, struct usage_item *ret)
{
    struct fsm_below n = {0};
    int r = fsm_below(s->fsm, ino, &n);

    *ret = (struct usage_item){.ino = ino, .status = tc_error_to_wire(r), .bytes = n.bytes, .files = n.files, .dirs = n.dirs};
}

void usage_request(struct meta_server *s, const struct request *q)
{
    const struct usage_req *req = q->msg;
    uint32_t n = req->quotas ? USAGE_QUOTAS : 1;
    struct usage_res res = {.counting = fsm_counting(s->fsm)};
    struct fsm_below all = {0};
    uint64_t blocks;
    int r = level_ask(s, LEVEL_USAGE);

    if (r == -TC_E_VERSION) {
        server_reply(s, q->peer, q->id, q->type, r, NULL, NULL);
        return;
    }
    res.items.items = tc_calloc(n, sizeof(struct usage_item));
    for (uint64_t after = req->ino; req->quotas && res.items.n < n && quota_item(s, after, &res.items.items[res.items.n]);)
        after = res.items.items[res.items.n++].ino;
    if (!req->quotas)
        usage_one(s, req->ino, &res.items.items[res.items.n++]);
    fsm_usage(s->fsm, &res.inodes, &blocks);
    if (res.counting && fsm_below(s->fsm, INO_ROOT, &all) == 0)
        res.counted = all.files + all.dirs;
    server_reply(s, q->peer, q->id, q->type, 0, &usage_res_schema, &res);
    free(res.items.items);
}
