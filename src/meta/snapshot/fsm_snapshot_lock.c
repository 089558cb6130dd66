/* SPDX-License-Identifier: Apache-2.0 */
/* Sets the locks of snapshots and schedules (snapshot_lock.h). snapshot_end() asserts that every deletion has respected them. */
#include "meta/snapshot/snapshot_lock.h"

#include "meta/retention/policy.h"
#include "meta/snapshot/snapshot_int.h"
#include "namespace/mirror_name.h"

static struct retention retention_of_snapshot(const struct snapshot *s)
{
    return (struct retention){s->lock, s->locked_until};
}

bool snapshot_is_locked(const struct fsm *f, const struct snapshot *s)
{
    return retention_is_running(f, retention_of_snapshot(s));
}

static void store(struct fsm *f, struct snapshot *s, struct retention lock)
{
    s->lock = (uint8_t)lock.mode;
    s->locked_until = lock.until;
    retention_granted(f, lock.until);
    snapshot_save(f, s);
}

int snapshot_lock_apply(struct fsm *f, const struct snapshot_req *req)
{
    const struct snapshot_lock *lock = &req->lock;
    const struct retention to = {lock->mode, lock->keep_s ? retention_date(f, lock->keep_s) : lock->until};
    struct snapshot *s = f->past && lock->name.n ? snapshot_find(f->past, req->ino, lock->name) : NULL;
    int r = lock->keep_s || lock->check_only ? retention_check_period(f, lock->mode, lock->keep_s) : 0;
    struct mirror_snapshot of;

    if (req->uid)
        return -TC_E_ACCES;
    if (req->remove || req->name.n || (lock->keep_s && lock->until))
        return -TC_E_INVAL;
    if (r < 0 || lock->check_only)
        return r;
    if (!s)
        return -TC_E_NOENT;
    if (mirror_snapshot_parse(lock->name, snapshot_by_user(s), &of))
        return -TC_E_BUSY;
    r = retention_check_change(f, req->ctx.session, retention_of_snapshot(s), to, lock->bypass_governance);
    if (r < 0)
        return r;
    if (retention_is_overridden(f, retention_of_snapshot(s), to))
        retention_governed(f, GOVERNED_SNAPSHOT, req->ino);
    store(f, s, to);
    return 0;
}

/* ---- schedules ---- */

static uint64_t hours_between(const struct schedule *s)
{
    return s->hourly ? 1 : s->daily ? 24 : s->weekly ? 7 * 24 : 28 * 24;
}

uint64_t schedule_locks(const struct schedule *s)
{
    return s->lock ? s->lock_s / (hours_between(s) * 3600) + 1 : 0;
}

/* Whether @to would lock snapshots for less time, less firmly or less often than @from. */
static bool is_weaker(const struct schedule *from, const struct schedule *to)
{
    return from->lock && (to->lock_s < from->lock_s || (from->lock == RETAIN_COMPLIANCE && to->lock != RETAIN_COMPLIANCE) ||
                          hours_between(to) > hours_between(from));
}

/* The lock in req->schedule is ignored, so a program that reads a schedule and sets it elsewhere locks nothing. */
int schedule_lock_apply(struct fsm *f, const struct snapshot_req *req, const struct schedule *old, struct schedule *s)
{
    const struct snapshot_lock *lock = &req->lock;
    int r;

    s->lock = 0;
    s->lock_s = 0;
    if (!req->has_lock || fsm_level(f) < LEVEL_BOUNDED)
        return old && old->lock ? -TC_E_ACCES : 0;
    if (req->uid)
        return -TC_E_ACCES;
    if (lock->name.n || lock->until || lock->check_only || (lock->mode && !(s->hourly || s->daily || s->weekly || s->monthly)))
        return -TC_E_INVAL;
    r = lock->mode || lock->keep_s ? retention_check_period(f, lock->mode, lock->keep_s) : 0;
    s->lock = lock->mode;
    s->lock_s = lock->keep_s;
    if (r == 0 && schedule_locks(s) >= SNAPSHOTS_MAX)
        r = -TC_E_MLINK;
    if (r < 0 || !old || !is_weaker(old, s))
        return r;
    if (fsm_level(f) >= LEVEL_POSIX && !retention_may_govern(f, req->ctx.session))
        return -TC_E_ACCES;
    retention_governed(f, GOVERNED_SCHEDULE, req->ino);
    return 0;
}

void schedule_lock_taken(struct fsm *f, const struct schedule *schedule, struct snapshot *taken)
{
    if (schedule->lock)
        store(f, taken, (struct retention){schedule->lock, retention_date(f, schedule->lock_s)});
}
