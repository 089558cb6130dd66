/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs the snapshot schedules on the leader (PROTOCOL 13.17). It checks periodically whether a snapshot is due, and takes it in the same
 * way as a requested one, if the snapshot policy allows it. When users' writes need the space and the trash has nothing left to
 * give, it deletes the oldest scheduled snapshots early, but never a directory's newest. It also reports late or refused schedules in the
 * status.
 *
 * The state machine decides what is due, by the cluster's clock (fsm_schedule.c). The leader remembers only which directory it tried last,
 * so a new leader continues seamlessly, and a duplicate entry has no effect.
 */
#include "meta/snapshot/server_snapshot_int.h"

#include "common/base/work.h"
#include "common/wire/messages/schedule.h"
#include "meta/nodes/server_shortage.h"
#include "meta/snapshot/snapshot_rate.h"

#define LOOK_NS NS_PER_S
#define AGAIN_NS (30 * NS_PER_S) /* before failed snapshots are tried again */
#define LATE_NS (300 * NS_PER_S) /* The status warns about a snapshot that is this late. */
#define LATE_CHECKED 10u         /* late schedules that one status document reports at most, and as many refused ones */
#define NUMBERS_LOW 1000000u     /* The status warns from here on. The most schedules that there can be use so many in 40 days. */
#define ROOM_NS (60 * NS_PER_S)  /* between early deletions, unless a write waits for them */
#define IN_VAIN_MAX 4u           /* After so many deletions in a row have freed too little, they do not hurry for a write. */
#define FORGET_NS (10 * ROOM_NS) /* Those deletions count for this long. */
#define FREED_NS (3 * NS_PER_S)  /* for the storage nodes to report the space that their trims have freed */
#define PROPOSED_NS NS_PER_S     /* for a deletion to be applied */

static void made(struct meta_server *s TC_UNUSED, struct meta_op *op TC_UNUSED, int status)
{
    if (status < 0 && status != -TC_E_NOENT) /* NOENT means that another leader took it, or that the schedule was removed. */
        LOG_WARN("meta", "cannot take a scheduled snapshot; will retry", "error=\"%s\"", tc_strerror(status));
}

static void make_due(struct meta_server *s, uint64_t now)
{
    struct snapshots_lead *l = s->lead->snapshots;
    uint64_t dir, since;

    if (l->gate || now < l->schedule.next)
        return;
    l->schedule.next = now + LOOK_NS;
    if (fsm_schedule_due(s->fsm, server_time(s), l->schedule.tried, &dir, &since)) {
        l->schedule.tried = dir;
        l->schedule.next = now;
        if (fsm_policy_check_due(s->fsm, dir, server_time(s)) == 0)
            snapshot_due(s, dir, made);
    } else if (l->schedule.tried) { /* Every directory has been tried. */
        l->schedule.tried = 0;
        if (fsm_schedule_due(s->fsm, server_time(s), 0, &dir, &since))
            l->schedule.next = now + AGAIN_NS;
    }
}

/* Returns whether the snapshot that was deleted for its space is still there, or was until now. */
static bool is_giving_way(struct meta_server *s, uint64_t now)
{
    struct snapshots_lead *l = s->lead->snapshots;
    struct fsm_snapshot ended;
    uint64_t first, last;

    if (!l->schedule.giving_way)
        return false;
    fsm_gc_range(s->fsm, &first, &last);
    if (last != s->lead->shortage.expired_trims) /* The wait for the space starts again when the nodes have done these trims. */
        l->schedule.lacks_since = 0;
    shortage_note_expiry(s);
    l->schedule.giving_way = now < l->schedule.room_at + PROPOSED_NS || fsm_snapshot_ended(s->fsm, &ended);
    return true;
}

/* Deletes a scheduled snapshot if space is short. The trash is emptied first, and a directory's newest snapshot is never deleted. */
static void make_room(struct meta_server *s, uint64_t now)
{
    struct snapshots_lead *l = s->lead->snapshots;
    struct space_need need;
    struct fsm_snapshot ended;
    struct cmd_schedule cmd;
    unsigned in_vain;
    bool trash_first;

    if (is_giving_way(s, now))
        return;
    need = shortage_need(s);
    if (!need.bytes || need.stalled || s->lead->shortage.nothing_retained || reap_waits(s)) {
        l->schedule.lacks_since = l->schedule.room_cursor = 0;
        return;
    }
    trash_first = trash_can_free_space(s);
    if (!trash_first && !l->schedule.lacks_since)
        l->schedule.lacks_since = now;
    if (trash_first || now < l->schedule.lacks_since + FREED_NS)
        return;
    in_vain = !l->schedule.room_at || now > l->schedule.room_at + FORGET_NS || shortage_expiry_has_helped(s) ? 0 : l->schedule.in_vain + 1;
    if (l->schedule.room_at && now < l->schedule.room_at + ROOM_NS && (in_vain >= IN_VAIN_MAX || !shortage_blocks_writes(s)))
        return;
    if (fsm_snapshot_ended(s->fsm, &ended) || !fsm_schedule_spare_on(s->fsm, need.kinds, &l->schedule.room_cursor, &cmd))
        return;
    cmd.node = need.node;
    LOG_INFO("meta", "space is low; deleting a scheduled snapshot early", "snapshot=%u", cmd.drop);
    if (internal_propose(s, CMD_SCHEDULE, &cmd_schedule_schema, &cmd, NULL, NULL) < 0)
        return;
    l->schedule.room_at = now;
    l->schedule.in_vain = in_vain;
    l->schedule.giving_way = true;
    shortage_begin_expiry(s);
}

void schedule_tick(struct meta_server *s, uint64_t now)
{
    make_due(s, now);
    make_room(s, now);
}

static void late_problem(struct meta_server *s, struct meta_status *d, uint64_t dir, uint64_t late_ns, int refusal)
{
    char *quoted = survey_path_quoted(s, dir);
    struct status_problem *p;

    if (refusal)
        p = problem_add(d, PROBLEM_SCHEDULE_REFUSED, 0, "scheduled snapshots of %s are not being taken: %s", quoted,
                        refusal == -TC_E_PERM    ? "the snapshot policy does not allow its owner to take any"
                        : refusal == -TC_E_DQUOT ? "its owner has reached the limit per user"
                                                 : "the remaining snapshot numbers are reserved for root");
    else
        p = problem_add(d, PROBLEM_SCHEDULE_LATE, 0, "the scheduled snapshot of %s is late by %llu minutes", quoted,
                        (unsigned long long)(late_ns / NS_PER_S / 60));
    if (!refusal)
        p->cure = status_format(&d->pool, "fix any other problems first; `tercet snapshot create MOUNT%s manual`, where MOUNT is the mount "
                                "point, shows why it fails", quoted);
    p->subject.name = survey_path(s, d, dir);
    free(quoted);
}

static void rate_problem(struct meta_server *s, struct meta_status *d, uint64_t now)
{
    uint32_t left = fsm_numbers_left(s->fsm, NUMBERS_FOR_USERS, now), used = fsm_snapshots_made(s->fsm);

    if (left >= NUMBERS_LOW)
        return;
    if (left)
        problem_add(d, PROBLEM_SNAPSHOT_RATE, 0, "snapshots and clones will be limited to one per minute after %u more: the cluster has "
                    "used %u of its 16.7 million snapshot numbers", left, used);
    else
        problem_add(d, PROBLEM_SNAPSHOT_RATE, 0, "%s: the cluster has used %u of its 16.7 million snapshot numbers, and gets at most one "
                    "more per minute", fsm_numbers_left(s->fsm, NUMBERS_FOR_SCHEDULES, now)
                                           ? "users' snapshots, clones and previous versions may be refused"
                                           : "scheduled snapshots are delayed, and users cannot take any", used);
}

/* At the start of an hour all schedules are due at once. Beyond the work budget, only late ones that can still be reported are checked. */
void schedule_problems(struct meta_server *s, struct meta_status *d)
{
    const struct work_budget budget = work_budget();
    uint64_t now = server_time(s), dir = 0, since;
    unsigned late = 0, refused = 0;
    bool rate_limited = false;

    rate_problem(s, d, now);
    while (late < LATE_CHECKED && fsm_schedule_due(s->fsm, now, dir, &dir, &since)) {
        int refusal;

        if (!work_left(&budget) && (now - since < LATE_NS || refused >= LATE_CHECKED || rate_limited))
            continue;
        refusal = fsm_policy_check_due(s->fsm, dir, now);
        rate_limited = rate_limited || refusal == -TC_E_LIMIT;
        if (refusal == -TC_E_LIMIT) /* rate_problem() speaks for all of them. */
            continue;
        if (refusal ? refused++ < LATE_CHECKED : now - since >= LATE_NS && late++ < LATE_CHECKED)
            late_problem(s, d, dir, now - since, refusal);
    }
}
