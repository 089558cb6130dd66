/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The trash, at the leader (PROTOCOL 14): who looks into it, and when its content ends.
 *
 * What has been kept for its time becomes an orphan, and the reaper takes it when nobody has it open (server_reap.c). While a
 * store is nearly full, or the disks of the members are, that happens before its time: what would end first goes first, and no
 * more than is needed.
 */
#include "meta/server/server_internal.h"

#include <jansson.h>

#define DUE_MS 1000u
#define TIGHT_MS 200u
#define GONE_NS (5 * NS_PER_S)          /* for which the stores' room is waited for: one that is down never tells */
#define TOLD_NS NS_PER_S                /* in which stores that have removed it tell their room */
#define NAMES_MAX (UINT64_C(10) << 20) /* that are kept: about 4 GiB of each member's disk */

void trash_list(struct meta_server *s, const struct request *q)
{
    struct trash_list_res res;
    int r;

    if (!session_of(s, q))
        return;
    r = fsm_trash_list(s->fsm, q->msg, &s->arena, &res);
    server_reply(s, q->peer, q->id, q->type, r, r < 0 ? NULL : &trash_list_res_schema, r < 0 ? NULL : &res);
}

json_t *trash_json(struct meta_server *s)
{
    uint64_t names, blocks;

    fsm_trash_room(s->fsm, &names, &blocks);
    return json_pack("{s:I, s:I}", "names", (json_int_t)names, "bytes", (json_int_t)(blocks * BLOCK_SIZE));
}

bool trash_refuses(struct meta_server *s, const struct request *q)
{
    const struct trash_req *req = q->msg;
    int r = 0;

    if (q->type == MSG_TRASH && fsm_level(s->fsm) < LEVEL_TRASH) /* whoever says how long things are kept means to use it */
        r = req->op == TRASH_KEEP ? level_ask(s, LEVEL_TRASH) : -TC_E_VERSION;
    if (r < 0)
        server_reply(s, q->peer, q->id, q->type, r == -TC_E_AGAIN ? -TC_E_BACKPRESSURE : r, NULL, NULL);
    return r < 0;
}

static void due_applied(struct meta_server *s, struct meta_op *op, int status)
{
    (void)op;
    (void)status;
    s->lead->trash.dropping = false;
    s->lead->trash.gc_at = env_now(s->env);
}

/*
 * Bytes that are to go before their time: what the fullest store lacks, but for what has gone already and is still on its way out of
 * the stores.
 */
static uint64_t wanted(struct meta_server *s, uint64_t now)
{
    const struct genesis *g = fsm_genesis(s->fsm);
    struct lead *l = s->lead;
    uint64_t names, blocks, first, last, lack;
    uint32_t other, n_stores;

    if (l->trash.going && reap_waits(s)) /* it has not begun to go */
        l->trash.early_at = now;
    fsm_trash_room(s->fsm, &names, &blocks);
    if (!names)
        return 0;
    if (names > NAMES_MAX || !replica_has_room(s->replica, &other))
        return UINT64_MAX; /* as many as fit into one entry */
    fsm_gc_range(s->fsm, &first, &last);
    if (now > l->trash.early_at + GONE_NS || (first > last && now > MAX(l->trash.early_at, l->trash.gc_at) + TOLD_NS))
        l->trash.going = 0;
    (void)fsm_stores(s->fsm, &n_stores);
    lack = stores_lack(s) * MAX(1, n_stores / MAX(1, g->n));
    return lack > l->trash.going ? lack - l->trash.going : 0;
}

static void next_due(struct meta_server *s, uint64_t early, struct cmd_trash *cmd)
{
    struct lead *l = s->lead;

    cmd->rows.n = 2 * fsm_trash_due(s->fsm, &l->trash.until, &l->trash.id, server_time(s), early, cmd->rows.items, TRASH_PAIRS_MAX);
}

void trash_tick(struct meta_server *s, uint64_t now)
{
    struct lead *l = s->lead;
    uint64_t pairs[2 * TRASH_PAIRS_MAX], early;
    struct cmd_trash cmd = {.rows = {pairs, 0}};

    if (fsm_has_table(s->fsm) && fsm_genesis(s->fsm)->trash) /* a member was missing when the group began at its level */
        (void)level_use(s, LEVEL_TRASH);
    if (l->trash.dropping || now < l->trash.next || !fsm_trash_on(s->fsm))
        return;
    early = wanted(s, now);
    next_due(s, early, &cmd);
    if (cmd.rows.n == 0 && l->trash.until) { /* some that came later end earlier */
        l->trash.until = l->trash.id = 0;
        next_due(s, early, &cmd);
    }
    l->trash.next = now + (early ? TIGHT_MS : cmd.rows.n == 2 * TRASH_PAIRS_MAX ? 0 : DUE_MS) * NS_PER_MS;
    if (cmd.rows.n == 0)
        return;
    if (early && pairs[cmd.rows.n - 2] > server_time(s)) {
        if (l->trash.going == 0)
            LOG_INFO("meta", "room is needed: what was removed goes before its time", "bytes=%llu", (unsigned long long)early);
        l->trash.early_at = now;
        l->trash.going += early;
    }
    l->trash.dropping = internal_propose(s, CMD_TRASH, &cmd_trash_schema, &cmd, due_applied, NULL) == 0;
}
