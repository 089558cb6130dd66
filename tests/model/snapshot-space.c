/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Model: scheduled snapshots that expire early, and quickly while a write waits for space (PROTOCOL 13.17).
 *
 * A job fills a node until its write waits. When that fails, it truncates its output and tries again. A directory has a manual snapshot
 * and several scheduled ones, one of which may be locked at any time. The trims of each free nothing, something, or enough. The leader
 * knows the node only from heartbeats, any of which may be lost, and takes a change of its used bytes for the effect of an expiry. A new
 * leader may or may not keep the entry in flight, and remembers nothing of earlier expiries.
 *
 * An expiry is *hurried* if it follows the same leader's previous one within a minute.
 *
 * Checked: no snapshot expires that is manual, locked or the newest, or before the trash, or after enough has been freed. However often the
 * job tries again, at most IN_VAIN_MAX hurried expiries in a row free nothing.
 *
 * That count starts again with a new leader, after a pause of ten minutes, and if the job is heard writing or truncating during an expiry
 * that was not hurried. There is thus no bound on the total, and one snapshot a minute expires for as long as the space is needed.
 *
 * Abstracted: IN_VAIN_MAX is 4 in the product. A heartbeat carries the node's present state. A write's patience outlasts the pause before a
 * hurried expiry, and a node that is not heard for a minute has no needs. Users delete no snapshots.
 */
#include "model/steps.h"

enum { SNAPSHOTS = 8, MANUAL = 1, NEWEST_SNAPSHOT = SNAPSHOTS - 1, IN_VAIN_MAX = 2 };
enum job { EMPTY, WRITING, WAITING, FAILED, DONE }; /* The node is nearly full while it is WRITING, and full in the next two. */
enum age { LONG_AGO, RECENT, A_MINUTE_AGO };
enum { SCHEDULED, NEWEST, LOCK, TRASH, NEED, TRIMS, WAITS, LIMIT, WINDOW, PATIENCE };
enum { GOAL_HURRIED_ENOUGH, GOAL_LIMITED, GOAL_PAST_LOCK, GOALS };

static const struct model_rule rules[] = {
    [SCHEDULED] = {"scheduled", "only scheduled snapshots expire"},
    [NEWEST] = {"newest", "a directory keeps its newest"},
    [LOCK] = {"lock", "the entry spares one that was locked after the leader had chosen it"},
    [TRASH] = {"trash", "the trash is emptied first"},
    [NEED] = {"need", "a node must report that users need its space"},
    [TRIMS] = {"trims", "and that it has done the trims of the last expiry, even of an earlier leader"},
    [WAITS] = {"waits", "an expiry is hurried only while a write waits"},
    [LIMIT] = {"limit", "and not after several in a row have freed too little"},
    [WINDOW] = {"window", "a change of the used bytes counts only while a snapshot is giving way"},
    [PATIENCE] = {"patience", "the write does not fail during that time"},
};

struct state {
    uint8_t expired, locked, trash_empty; /* replicated */
    uint8_t entry;                        /* 1 + the snapshot whose deletion is in flight, or 0 */
    /* the node */
    uint8_t job, trims;
    uint8_t trimmed, changed; /* Since its last heartbeat, it has done trims, and its used bytes have changed. */
    /* in the leader's memory */
    uint8_t seen_job, giving_way, moved, in_vain, age;
    /* for the check */
    uint8_t hurried, wasted; /* whether the last expiry was hurried, and how many hurried ones in a row have freed nothing */
};

static bool awaits_trims(const struct state *s)
{
    return s->entry || s->trims || s->trimmed;
}

/* ---- the leader (make_room() in server_schedule.c) ---- */

/* Returns SNAPSHOTS if none may give way. */
static unsigned oldest_spare(const struct state *s, unsigned off)
{
    const unsigned kept = s->expired | s->locked | (ON(SCHEDULED) ? bit(MANUAL) : 0) | (ON(NEWEST) ? bit(NEWEST_SNAPSHOT) : 0);

    return __builtin_ctz(~kept);
}

static unsigned count_in_vain(const struct state *s)
{
    const bool helped = s->moved && (s->seen_job == WAITING || s->seen_job == FAILED);

    return s->age == LONG_AGO || helped ? 0 : MIN(s->in_vain + 1, IN_VAIN_MAX);
}

static bool may_hurry(const struct state *s, unsigned off)
{
    return (s->seen_job == WAITING || !ON(WAITS)) && (count_in_vain(s) < IN_VAIN_MAX || !ON(LIMIT));
}

static void propose(struct state *n, unsigned snapshot)
{
    n->entry = 1 + snapshot;
    n->in_vain = count_in_vain(n);
    n->hurried = n->age == RECENT;
    n->wasted += n->hurried;
    n->age = RECENT;
    n->giving_way = 1;
    n->moved = 0;
}

static void make_room(const struct state *s, unsigned off, struct explorer *x)
{
    const unsigned snapshot = oldest_spare(s, off);

    if (((s->seen_job == EMPTY || s->seen_job == DONE) && ON(NEED)) || (!s->trash_empty && ON(TRASH)))
        return;
    if (snapshot == SNAPSHOTS || s->entry || (awaits_trims(s) && ON(TRIMS)))
        return;
    if (s->age == RECENT && !may_hurry(s, off)) {
        if (s->seen_job == WAITING)
            model_goal(x, GOAL_LIMITED);
    } else if (s->job == DONE) {
        model_violation(x, "snapshot %u is to expire, although enough has been freed", snapshot);
    } else if (s->age == RECENT && s->wasted == IN_VAIN_MAX) {
        model_violation(x, "snapshot %u is hurried, although %u hurried ones in a row have freed nothing", snapshot, s->wasted);
    } else {
        STEP(propose(&n, snapshot), "the leader proposes to delete snapshot %u%s", snapshot, s->age == RECENT ? " in a hurry" : "");
    }
}

static void apply(const struct state *s, unsigned off, struct explorer *x)
{
    const unsigned snapshot = s->entry - 1;

    if (has(s->locked, snapshot) && ON(LOCK))
        STEP(n.entry = 0, "the entry is refused");
    else if (has(s->locked | bit(MANUAL) | bit(NEWEST_SNAPSHOT), snapshot))
        model_violation(x, "snapshot %u expires, although it is locked, manual or the newest", snapshot);
    else if (!s->trash_empty)
        model_violation(x, "snapshot %u expires before the trash", snapshot);
    else
        STEP((n.entry = 0, n.expired |= bit(snapshot), n.trims++), "snapshot %u is deleted and swept", snapshot);
    if (s->locked && s->locked < bit(snapshot))
        model_goal(x, GOAL_PAST_LOCK);
}

/* As shortage_note_used(). */
static void hear(struct state *n, unsigned off)
{
    n->moved |= n->changed && (n->giving_way || !ON(WINDOW));
    if (n->changed && n->giving_way && !n->hurried) /* The leader cannot tell the job's changes from those of the trims. */
        n->wasted = 0;
    n->seen_job = n->job;
    n->changed = n->trimmed = 0;
}

static void fail_over(struct state *n)
{
    n->seen_job = EMPTY;
    n->age = LONG_AGO;
    n->giving_way = n->moved = n->in_vain = n->hurried = n->wasted = 0;
}

/* ---- the node and its job ---- */

static void job_steps(const struct state *s, unsigned off, struct explorer *x)
{
    const bool relief_is_due = s->seen_job != WAITING || (may_hurry(s, off) && oldest_spare(s, off) < SNAPSHOTS);

    if (s->job == EMPTY)
        STEP((n.job = WRITING, n.changed = 1), "the job makes the node nearly full");
    else if (s->job == WRITING)
        STEP((n.job = WAITING, n.changed = 1), "the job fills the node, and its write waits");
    else if (s->job == WAITING && !relief_is_due && (!s->giving_way || !ON(PATIENCE)))
        STEP(n.job = FAILED, "the write fails");
    else if (s->job == FAILED)
        STEP((n.job = EMPTY, n.changed = 1), "the job truncates its output");
}

static void trim_steps(const struct state *s, struct explorer *x)
{
    STEP((n.trims--, n.trimmed = 1), "the node's trims free nothing");
    STEP((n.trims--, n.trimmed = n.changed = 1, n.wasted = 0), "the node's trims free something");
    STEP((n.trims--, n.trimmed = n.changed = 1, n.wasted = 0, n.job = DONE), "the node's trims free enough");
    if (s->hurried && s->job == WAITING)
        model_goal(x, GOAL_HURRIED_ENOUGH);
}

static void time_steps(const struct state *s, struct explorer *x)
{
    if (s->giving_way && !awaits_trims(s))
        STEP(n.giving_way = 0, "the snapshot has given way");
    if (s->giving_way || s->changed || s->seen_job != s->job)
        return;
    if (s->age == RECENT)
        STEP(n.age = A_MINUTE_AGO, "a minute has passed");
    else if (s->age == A_MINUTE_AGO)
        STEP((n.age = LONG_AGO, n.wasted = 0), "ten minutes have passed");
}

static void expand(const void *state, unsigned off, struct explorer *x)
{
    const struct state *s = state;

    job_steps(s, off, x);
    if (s->trims)
        trim_steps(s, x);
    STEP(hear(&n, off), "a heartbeat arrives");
    STEP(n.trash_empty = 1, "the trash is emptied");
    make_room(s, off, x);
    if (s->entry)
        apply(s, off, x);
    if (!s->locked && oldest_spare(s, off) < SNAPSHOTS)
        STEP(n.locked = bit(oldest_spare(s, off)), "snapshot %u is locked", oldest_spare(s, off));
    time_steps(s, x);
    STEP(fail_over(&n), "another server becomes the leader");
    if (s->entry)
        STEP((fail_over(&n), n.entry = 0), "another server becomes the leader, without the entry");
}

int main(int argc, char **argv)
{
    return STEPS_MAIN(argc, argv, "snapshot-space", GOALS);
}
