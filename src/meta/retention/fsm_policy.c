/* SPDX-License-Identifier: Apache-2.0 */
/* Implements the state machine's part of policy.h. It stores a lag, not the horizon, so nothing is written while the clocks are right. */
#include "meta/retention/retention_int.h"

/* New dates follow a jump of the clocks by at most this much until an operator confirms it, so a wrong clock cannot lock data for years. */
#define UNCONFIRMED_MAX_NS (30 * RETAIN_DAY_S * NS_PER_S)
#define CLIENT_SKEW_NS (300 * NS_PER_S) /* A client that asks for exactly the longest retention computes the date with its own clock. */

#define STATE_WORDS(st) {&(st)->max_s, &(st)->lag, &(st)->latest, &(st)->queued, &(st)->blocked, &(st)->write_once_used}
#define WORDS_MAX 8U

void retention_open(struct fsm *f)
{
    f->retention = tc_calloc(1, sizeof(*f->retention));
}

void retention_close(struct fsm *f)
{
    free(f->retention->tallies);
    free(TAKE(f->retention));
}

void words_put(struct fsm *f, struct key key, uint64_t *const *words, size_t n)
{
    uint8_t row[WORDS_MAX * sizeof(uint64_t)];
    struct rowbuf b = {row, row + sizeof(row), false};

    for (size_t i = 0; i < n; i++)
        put_u64(&b, *words[i]);
    row_put(f, key, row, n * sizeof(uint64_t));
}

bool words_decode(struct slice row, uint64_t *const *words, size_t n)
{
    struct rowget g = rowget_of(row);

    for (size_t i = 0; i < n; i++)
        *words[i] = get_u64(&g);
    return !g.bad;
}

void retention_save(struct fsm *f)
{
    uint64_t *const words[] = STATE_WORDS(f->retention);

    words_put(f, key_u64(TAB_RETENTION, RETENTION_ROW_STATE), words, ARRAY_SIZE(words));
}

int retention_load(struct fsm *f)
{
    uint64_t *const words[] = STATE_WORDS(f->retention);
    struct kv_value v = {0};
    int r = row_get(f, key_u64(TAB_RETENTION, RETENTION_ROW_STATE), &v);

    if (r == 0 && !words_decode(value_slice(&v), words, ARRAY_SIZE(words)))
        r = -TC_E_DAMAGED;
    kv_value_free(&v);
    return r == 0 || r == -TC_E_NOENT ? tallies_load(f) : r;
}

/* ---- the lock horizon ---- */

uint64_t fsm_lock_horizon(const struct fsm *f)
{
    return f->retention->latest ? f->clock - MIN(f->retention->lag, f->clock) : expiry_earliest(&f->expiry, f->clock);
}

void retention_account(struct fsm *f, uint64_t from, uint64_t elapsed_ns)
{
    struct retention_state *st = f->retention;
    uint64_t behind = f->clock - MIN(from - MIN(st->lag, from), f->clock);
    uint64_t lag = behind - MIN(expiry_credit(elapsed_ns), behind);

    if (!st->latest || lag == st->lag)
        return;
    st->lag = lag;
    retention_save(f);
}

void retention_granted(struct fsm *f, uint64_t until)
{
    struct retention_state *st = f->retention;
    uint64_t horizon = fsm_lock_horizon(f);

    if (until <= st->latest)
        return;
    if (st->latest <= horizon) /* No retention is running, so a time that an operator has confirmed shortens none. */
        st->lag = f->clock - MAX(horizon, expiry_earliest(&f->expiry, f->clock));
    st->latest = until;
    retention_save(f);
}

bool retention_is_running(const struct fsm *f, struct retention r)
{
    return r.mode && r.until > fsm_lock_horizon(f);
}

uint64_t retention_date(const struct fsm *f, uint64_t keep_s)
{
    uint64_t unconfirmed = f->clock - MAX(expiry_earliest(&f->expiry, f->clock), fsm_lock_horizon(f));
    uint64_t start = f->clock - unconfirmed + MIN(unconfirmed, UNCONFIRMED_MAX_NS);

    return start + MIN(MIN(keep_s, RETAIN_MAX_S) * NS_PER_S, UINT64_MAX - start);
}

/* ---- the policy ---- */

int op_retention_policy(struct fsm *f, const struct retention_policy *cmd)
{
    if (fsm_level(f) < LEVEL_BOUNDED)
        return -TC_E_BAD_MESSAGE; /* like the servers of earlier releases, which do not know the command */
    if (cmd->max_s > RETAIN_MAX_S)
        return -TC_E_RANGE;
    f->retention->max_s = cmd->max_s;
    retention_save(f);
    return 0;
}

bool retention_may_govern(const struct fsm *f, uint64_t session)
{
    const struct session *s = session_find(f, session);
    const struct key_info *key = s ? keys_find(f, s->key) : NULL;

    if (key)
        return !key->revoked && (key->flags & KEY_GOVERNANCE);
    return s && (s->key == 0 || s->key == KEY_OF_SERVERS);
}

/* Governance retention needs no limit from the policy, because it can be revoked. */
static uint64_t longest_s(const struct fsm *f, uint32_t mode)
{
    return mode == RETAIN_COMPLIANCE ? f->retention->max_s : RETAIN_MAX_S;
}

int retention_check_period(const struct fsm *f, uint32_t mode, uint64_t keep_s)
{
    if ((mode != RETAIN_GOVERNANCE && mode != RETAIN_COMPLIANCE) || keep_s == 0)
        return -TC_E_INVAL;
    if (longest_s(f, mode) == 0)
        return -TC_E_OPNOTSUPP;
    return keep_s > longest_s(f, mode) ? -TC_E_RANGE : 0;
}

static int check_date(const struct fsm *f, struct retention to)
{
    int r = retention_check_period(f, to.mode, 1);

    if (r < 0)
        return r;
    if (to.until <= retention_date(f, 0))
        return -TC_E_INVAL;
    return to.until - MIN(to.until, CLIENT_SKEW_NS) > retention_date(f, longest_s(f, to.mode)) ? -TC_E_RANGE : 0;
}

bool retention_is_overridden(const struct fsm *f, struct retention from, struct retention to)
{
    return retention_is_running(f, from) && (to.mode != from.mode || to.until < from.until);
}

void retention_governed(struct fsm *f, enum governance_use use, uint64_t ino)
{
    effect_add(f, FSM_GOVERNED, ino, f->res->session)->epoch = use;
}

int retention_check_change(const struct fsm *f, uint64_t session, struct retention from, struct retention to, bool bypass_governance)
{
    if (retention_is_running(f, from) && to.mode == from.mode && to.until == from.until)
        return 0;
    if (retention_is_overridden(f, from, to)) {
        if (from.mode == RETAIN_COMPLIANCE || !bypass_governance)
            return -TC_E_PERM;
        if (!retention_may_govern(f, session))
            return -TC_E_ACCES;
    }
    return to.mode || to.until ? check_date(f, to) : 0;
}
