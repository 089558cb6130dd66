/* SPDX-License-Identifier: Apache-2.0 */
/* Implements fsm_expiry.h. The horizon is one row, which is written only by entries that change a lag. */
#include "meta/fsm/fsm_expiry.h"

#include "meta/fsm/fsm_int.h"
#include "meta/retention/policy.h"
#include "meta/versions/protected_tree.h"

static struct key expiry_key(void)
{
    return (struct key){.b = {TAB_SETTINGS, 'h'}, .n = 2};
}

const struct expiry_horizon *fsm_expiry(const struct fsm *f)
{
    return &f->expiry;
}

static void expiry_save(struct fsm *f)
{
    const struct expiry_horizon *h = &f->expiry;
    uint8_t row[sizeof *h];
    struct rowbuf b = {row, row + sizeof row, false};

    put_u64(&b, h->resets);
    put_u64(&b, h->confirmed);
    put_u64(&b, h->n);
    for (const struct expiry_era *era = h->eras; era < h->eras + h->n; era++) {
        put_u64(&b, era->began);
        put_u64(&b, era->ended);
        put_u64(&b, era->last_id);
        put_u64(&b, (uint64_t)era->lag);
    }
    row_put(f, expiry_key(), row, (size_t)(b.p - row));
}

static int expiry_decode(struct slice row, struct expiry_horizon *out)
{
    struct rowget g = rowget_of(row);

    out->resets = get_u64(&g);
    out->confirmed = get_u64(&g);
    out->n = get_u64(&g);
    if (out->n < 1 || out->n > EXPIRY_ERAS_MAX)
        return -TC_E_DAMAGED;
    for (struct expiry_era *era = out->eras; era < out->eras + out->n; era++) {
        era->began = get_u64(&g);
        era->ended = get_u64(&g);
        era->last_id = get_u64(&g);
        era->lag = (int64_t)get_u64(&g);
        if (era->lag > EXPIRY_LAG_MAX || era->lag < -EXPIRY_LAG_MAX)
            return -TC_E_DAMAGED;
    }
    return g.bad ? -TC_E_DAMAGED : 0;
}

int expiry_load(struct fsm *f)
{
    struct expiry_horizon stored = {0};
    struct kv_value v = {0};
    int r = row_get(f, expiry_key(), &v);

    expiry_init(&f->expiry);
    if (r == 0)
        r = expiry_decode(value_slice(&v), &stored);
    if (r == 0)
        f->expiry = stored;
    kv_value_free(&v);
    return r == -TC_E_NOENT ? 0 : r;
}

void expiry_account(struct fsm *f, uint64_t from, uint64_t elapsed_ns)
{
    struct expiry_horizon before = f->expiry;

    if (fsm_level(f) < LEVEL_EVIDENCE)
        return;
    expiry_advance(&f->expiry, (struct expiry_step){from, f->clock, f->trash_id}, elapsed_ns);
    retention_account(f, from, elapsed_ns);
    if (memcmp(&before, &f->expiry, sizeof before) != 0)
        expiry_save(f);
}

static void clock_reset(struct fsm *f, uint64_t to)
{
    uint64_t from = f->clock;

    expiry_reset(&f->expiry, (struct expiry_step){from, to, f->trash_id});
    f->clock = f->now = to;
    retention_account(f, from, 0);
    snapshots_clock_reset(f, from - to);
    schedules_clock_reset(f, from - to);
    events_clock_reset(f);
    protected_trees_clock_reset(f);
}

int op_clock(struct fsm *f, const struct clock_req *cmd)
{
    if (fsm_level(f) < LEVEL_EVIDENCE)
        return -TC_E_BAD_MESSAGE; /* like the servers of earlier releases, which do not know the command */
    if (cmd->op == CLOCK_OP_CONFIRM)
        expiry_confirm(&f->expiry, f->clock);
    else if (cmd->op == CLOCK_OP_RESET && cmd->server_time && cmd->server_time < f->clock)
        clock_reset(f, cmd->server_time);
    else
        return cmd->op == CLOCK_OP_RESET ? 0 : -TC_E_INVAL; /* No entry had recorded the leader's wrong time. */
    expiry_save(f);
    return 0;
}
