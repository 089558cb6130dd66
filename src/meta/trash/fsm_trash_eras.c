/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the trash entries that have expired by the horizon of their own era (PROTOCOL 9.9), while that is ahead of the earliest horizon.
 * The index is ordered by deadline, so the search passes over the entries of other eras. A cursor keeps it from doing so repeatedly.
 */
#include "meta/trash/trash_int.h"

uint64_t fsm_trash_last_id(const struct fsm *f)
{
    return f->trash_id;
}

uint32_t fsm_trash_due_in_era(struct fsm *f, struct trash_era_cursor *c, uint64_t horizon, uint64_t *ret_pairs, uint32_t max)
{
    const struct work_budget budget = work_budget();
    struct row_bounds bounds;
    struct kv_iter *it;
    uint32_t n = 0;

    if (c->until > horizon)
        return 0;
    it = row_iter(f, &bounds, key_trash(TRASH_TIMES, c->until, c->id), key_trash(TRASH_TIMES, horizon, UINT64_MAX));
    for (bool more = true; more && kv_iter_valid(it); kv_iter_next(it), more = n < max && work_left(&budget)) {
        uint64_t until = key_get_u64(kv_iter_key(it), 2), id = key_get_u64(kv_iter_key(it), 10);

        if (n == 0) { /* The cursor passes a chosen entry only once that is gone, because the proposal may be lost. */
            c->until = until;
            c->id = id;
        }
        if (id <= c->after_id || id > c->last_id)
            continue;
        ret_pairs[2 * (size_t)n] = until;
        ret_pairs[2 * (size_t)n++ + 1] = id;
    }
    if (n == 0 && !kv_iter_valid(it) && kv_iter_error(it) == 0) {
        c->until = horizon;
        c->id = 0;
    }
    row_iter_end(f, it);
    f->io_error = 0;
    return n;
}
