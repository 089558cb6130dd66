/* SPDX-License-Identifier: Apache-2.0 */
/* Implements expiry_horizon.h. It stores lags and not horizons, so its state does not change while the clocks are right. */
#include "meta/fsm/expiry_horizon.h"

#include <stdlib.h>
#include <string.h>

static int64_t span(uint64_t ns)
{
    return (int64_t)MIN(ns, (uint64_t)EXPIRY_LAG_MAX);
}

static int64_t lag_add(int64_t lag, int64_t more)
{
    return MAX(MIN(lag + more, (int64_t)EXPIRY_LAG_MAX), -(int64_t)EXPIRY_LAG_MAX);
}

void expiry_init(struct expiry_horizon *h)
{
    *h = (struct expiry_horizon){.n = 1, .eras = {{.ended = UINT64_MAX, .last_id = UINT64_MAX}}};
}

static void merge_with_next(struct expiry_horizon *h, uint64_t i)
{
    const struct expiry_era *a = &h->eras[i], *b = a + 1;

    h->eras[i] = (struct expiry_era){MIN(a->began, b->began), MAX(a->ended, b->ended), b->last_id, MAX(a->lag, b->lag)};
    h->n--;
    memmove(&h->eras[i + 1], &h->eras[i + 2], (h->n - i - 1) * sizeof h->eras[0]);
    h->eras[h->n] = (struct expiry_era){0};
}

static void merge_eras(struct expiry_horizon *h)
{
    while (h->n > 1) {
        int64_t least = INT64_MAX;
        uint64_t at = 0;

        for (uint64_t i = 0; i + 1 < h->n; i++) {
            int64_t apart = llabs(h->eras[i].lag - h->eras[i + 1].lag);

            if (apart > 0 && i + 2 == h->n) /* New deadlines must not wait for an earlier era. */
                continue;
            at = apart < least ? i : at;
            least = MIN(least, apart);
        }
        if (least > 0 && h->n <= EXPIRY_ERAS_MAX)
            break;
        merge_with_next(h, at);
    }
}

static void era_begin(struct expiry_horizon *h, struct expiry_step step)
{
    struct expiry_era *last = &h->eras[h->n - 1];

    ASSERT(h->n >= 1 && h->n <= EXPIRY_ERAS_MAX);
    last->ended = step.from;
    last->last_id = step.last_id;
    h->eras[h->n++] = (struct expiry_era){.began = step.to, .ended = UINT64_MAX, .last_id = UINT64_MAX};
}

void expiry_advance(struct expiry_horizon *h, struct expiry_step step, uint64_t elapsed_ns)
{
    int64_t unmeasured = span(step.to - MIN(step.from, step.to)) - span(expiry_credit((uint64_t)span(elapsed_ns)));

    for (struct expiry_era *era = h->eras; era < h->eras + h->n; era++)
        era->lag = MAX(lag_add(era->lag, unmeasured), MIN(era->lag, (int64_t)0));
    if (unmeasured > (int64_t)EXPIRY_JUMP_NS)
        era_begin(h, step);
    merge_eras(h);
}

void expiry_reset(struct expiry_horizon *h, struct expiry_step step)
{
    ASSERT(step.to < step.from);
    for (struct expiry_era *era = h->eras; era < h->eras + h->n; era++)
        era->lag = lag_add(era->lag, -span(step.from - step.to));
    /* The oldest era may contain a jump that was not recorded, because it happened below LEVEL_EVIDENCE or was confirmed by mistake. */
    h->eras[0].lag = MAX(h->eras[0].lag, (int64_t)0);
    era_begin(h, step);
    merge_eras(h);
    h->resets++;
}

void expiry_confirm(struct expiry_horizon *h, uint64_t now)
{
    for (struct expiry_era *era = h->eras; era < h->eras + h->n; era++)
        era->lag = MIN(era->lag, (int64_t)0);
    merge_eras(h);
    h->confirmed = now;
}

uint64_t expiry_of_era(const struct expiry_era *era, uint64_t now)
{
    return era->lag < 0 ? now + MIN((uint64_t)-era->lag, UINT64_MAX - now) : now - MIN((uint64_t)era->lag, now);
}

uint64_t expiry_earliest(const struct expiry_horizon *h, uint64_t now)
{
    uint64_t earliest = now;

    for (const struct expiry_era *era = h->eras; era < h->eras + h->n; era++)
        earliest = MIN(earliest, expiry_of_era(era, now));
    return earliest;
}

/* After a reset, several eras may have issued the same time. */
uint64_t expiry_of_stamp(const struct expiry_horizon *h, uint64_t stamp, uint64_t now)
{
    uint64_t earliest = UINT64_MAX;

    for (const struct expiry_era *era = h->eras; era < h->eras + h->n; era++) {
        if (stamp >= era->began && stamp <= MIN(era->ended, era == &h->eras[h->n - 1] ? now : UINT64_MAX))
            earliest = MIN(earliest, expiry_of_era(era, now));
    }
    return earliest == UINT64_MAX ? expiry_earliest(h, now) : earliest;
}

uint64_t expiry_carry(const struct expiry_horizon *h, uint64_t id)
{
    const struct expiry_era *era = h->eras, *current = &h->eras[h->n - 1];

    while (era < current && id > era->last_id)
        era++;
    return (uint64_t)MAX(era->lag - current->lag, (int64_t)0);
}
