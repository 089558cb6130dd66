/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Rolls a restored metadata backup forward, by applying the log entries that were shipped to the storage nodes after it (PROTOCOL 17.8).
 * Entries that do not directly follow the current state are skipped, so segments may overlap, and the replay ends at a gap. A *segment* is
 * a piece of that log as a node stores it (shipped_log.h). fsm_position() returns the term, index and time that the state has reached.
 */
#include "common/store/shipped_log.h"
#include "meta/fsm/fsm.h"
#include "meta/restore/fsm_recovery.h"

struct backup_info fsm_position(const struct fsm *f)
{
    return (struct backup_info){.term = fsm_applied_term(f), .index = fsm_applied(f), .time = fsm_clock(f)};
}

static int record_replay(struct fsm *f, struct shipped_record record)
{
    struct backup_info prev = record.prev;
    struct shipped_entry e;
    int r = 0;

    while (r == 0 && shipped_batch_next(&record.batch, &e)) {
        struct backup_info at = fsm_position(f);
        struct fsm_result res = {0};

        if (backup_is_same(&prev, &at))
            r = fsm_apply(f, prev.index + 1, e.term, e.data, &res);
        fsm_result_fini(&res);
        prev = (struct backup_info){.term = e.term, .index = prev.index + 1};
    }
    return r;
}

int fsm_replay(struct fsm *f, struct slice segment)
{
    struct shipped_record record;
    int r = 0;

    while (r == 0 && shipped_record_next(&segment, &record))
        r = record_replay(f, record);
    return r;
}
