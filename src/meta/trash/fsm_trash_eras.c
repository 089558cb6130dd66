/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the trash entries that have expired by the horizon of their own era (PROTOCOL 9.9), while that is ahead of the earliest horizon.
 * The index is ordered by deadline, so the search passes over the entries of other eras. A cursor keeps it from doing so repeatedly.
 */
#include "meta/trash/trash_int.h"

#define PASSED_MAX 4096u            /* entries of other eras that one call passes over */
#define REWIND_NS (600 * NS_PER_S) /* An entry from a client's write-back log can arrive with a deadline that has already passed. */

uint64_t fsm_trash_last_id(const struct fsm *f)
{
    return f->trash_id;
}

uint32_t fsm_trash_due_in_era(struct fsm *f, struct trash_era_cursor *c, uint64_t horizon, uint64_t *ret_pairs)
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, key_trash(TRASH_TIMES, c->until, c->id), key_trash(TRASH_TIMES, UINT64_MAX, UINT64_MAX));
    uint32_t n = 0, passed = 0;

    for (; n < TRASH_PAIRS_MAX && passed < PASSED_MAX && kv_iter_valid(it); kv_iter_next(it)) {
        uint64_t until = key_get_u64(kv_iter_key(it), 2), id = key_get_u64(kv_iter_key(it), 10);

        if (until > horizon)
            break;
        if (n == 0) { /* The cursor passes a chosen entry only once that is gone, because the proposal may be lost. */
            c->until = until;
            c->id = id;
        }
        if (id <= c->after_id || id > c->last_id) {
            passed++;
            continue;
        }
        ret_pairs[2 * (size_t)n] = until;
        ret_pairs[2 * (size_t)n++ + 1] = id;
    }
    row_iter_end(f, it);
    f->io_error = 0;
    if (n == 0 && passed < PASSED_MAX) {
        c->until = MAX(c->began, horizon - MIN(horizon, REWIND_NS));
        c->id = 0;
    }
    return n;
}
