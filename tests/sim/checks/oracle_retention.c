/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The oracle's judgment of the trash and of snapshots (oracle.h). It learns from the committed metadata when an item or a snapshot appears
 * and disappears. What it contains, and how long it has to stay, follows from the oracle's own record and from true time.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "common/store/space_reserve.h"
#include "meta/fsm/fsm.h"
#include "sim/checks/oracle.h"

#define HOUR_NS (3600 * NS_PER_S)
#define WALL_START_NS (UINT64_C(1700000000) * NS_PER_S) /* what a simulated wall clock shows at true time 0 */
#define SLACK_NS NS_PER_S                               /* Timestamps and expiry are not more exact than this. */
#define WRITE_LANDS_NS (5 * NS_PER_S)                   /* Within this time, a write has been merged and its space has been measured. */
#define SHORTAGE_FADES_NS (10 * NS_PER_S)               /* Within this time, the leader has learned that a shortage is over. */

/* ---- space ---- */

/* This is the most generous limit: the node's largest reserve, and the free space at which the leader stops evicting. */
static bool is_low(struct store *s)
{
    uint64_t used = sim_disk_used(sim_node_disk(s->node));

    return used + s->disk_bytes / 4 + store_tight_below(s->disk_bytes) / 2 * 3 > s->disk_bytes;
}

void oracle_watch_space(struct oracle *o)
{
    uint64_t now = sim_now(o->c->s);
    bool low = false;

    for (unsigned i = 0; i < o->c->opt.n_store; i++)
        low = low || is_low(&o->c->stores[i]);
    if (low)
        o->low_at = now;
    if (low && (o->writing || (o->written_at && now < o->written_at + WRITE_LANDS_NS)))
        o->users_need_space = true;
    else if (now > o->low_at + SHORTAGE_FADES_NS)
        o->users_need_space = false;
}

/* Returns whether a retention that began at true time @since may end now. Expiry may run up to a tenth fast. */
static bool may_end(struct oracle *o, uint64_t since, uint64_t retention, enum oracle_count evicted)
{
    uint64_t elapsed = sim_now(o->c->s) - since;
    bool over = elapsed + elapsed / 10 + SLACK_NS >= retention;

    if (over || o->users_need_space)
        o->counts[over ? COUNT_EXPIRED : evicted]++;
    return over || o->users_need_space;
}

/* @clock_ran is how far the cluster's time has advanced meanwhile. It only tells the two verdicts apart. */
static void fail_early(struct oracle *o, bool snapshot, const char *name, uint64_t since, uint64_t retention, uint64_t clock_ran)
{
    static const enum oracle_verdict verdicts[2][2] = {{VERDICT_TRASH_EVICTED, VERDICT_TRASH_EXPIRED_EARLY},
                                                       {VERDICT_SNAPSHOT_EVICTED, VERDICT_SNAPSHOT_EXPIRED_EARLY}};
    uint64_t elapsed = sim_now(o->c->s) - since;

    oracle_fail(o, verdicts[snapshot][clock_ran > elapsed + SLACK_NS],
                "%s was dropped after %.1f of %.0f s, which are %.1f s of cluster time; the last write was at %.3f, and a disk was last "
                "low on space at %.3f", name, (double)elapsed / 1e9, (double)retention / 1e9, (double)clock_ran / 1e9,
                (double)o->written_at / 1e9, (double)o->low_at / 1e9);
}

/* ---- the trash ---- */

static void item_ends(struct oracle *o, struct oracle_file *f, uint64_t clock)
{
    uint64_t retention = o->c->opt.trash * NS_PER_S;

    if (!may_end(o, f->deleted_at, retention, COUNT_TRASH_EVICTED))
        fail_early(o, false, f->name, f->deleted_at, retention, clock - f->deleted_clock);
    cluster_log(o->c, "oracle: %s has left the trash", f->name);
    f->state = FILE_GONE;
    oracle_image_hold(o, &f->image, false);
}

static void follow_file(struct oracle *o, struct fsm *fsm, struct oracle_file *f)
{
    uint64_t ino;
    uint32_t mode;

    if (f->state == FILE_LIVE || f->state == FILE_GONE)
        return;
    if (fsm_trashed(fsm, f->ino)) {
        if (f->state != FILE_DELETING)
            return;
        f->state = FILE_TRASHED;
        f->deleted_clock = fsm_clock(fsm);
        o->counts[COUNT_TRASHED]++;
    } else if (f->state == FILE_RESTORING && fsm_dentry(fsm, o->opt.dir, wire_str_of(f->name), &ino, &mode) == 0) {
        f->state = FILE_LIVE;
    } else if (f->state != FILE_DELETING) {
        item_ends(o, f, fsm_clock(fsm));
    }
}

void oracle_delete_begin(struct oracle *o, struct oracle_file *f)
{
    ASSERT(f->state == FILE_LIVE);
    f->state = FILE_DELETING;
    f->deleted_at = sim_now(o->c->s);
}

void oracle_delete_end(struct oracle *o, struct oracle_file *f)
{
    if (f->state == FILE_DELETING) /* It has never been seen in the trash. */
        item_ends(o, f, f->deleted_clock);
}

void oracle_restore_begin(struct oracle_file *f)
{
    ASSERT(f->state == FILE_TRASHED);
    f->state = FILE_RESTORING;
}

/* ---- snapshots ---- */

/* The schedule retains a snapshot until so many further hours have begun. */
static uint64_t scheduled_retention(const struct oracle *o, uint64_t made)
{
    uint64_t wall = WALL_START_NS + sim_now(o->c->s) + (uint64_t)o->opt.wall_offset;

    if (made / HOUR_NS != wall / HOUR_NS)
        return 0;
    return (wall / HOUR_NS + o->opt.hourly) * HOUR_NS - wall;
}

/* No file can be written between the snapshot's barrier and this moment, so it has what the files have now. */
static void snapshot_appears(struct oracle *o, const struct fsm_snapshot *found)
{
    struct oracle_snapshot *s = &o->snapshots[o->n_snapshots++];

    ASSERT(o->n_snapshots <= ORACLE_SNAPSHOTS);
    *s = (struct oracle_snapshot){.k = found->k, .made_at = sim_now(o->c->s), .made_clock = found->made};
    (void)snprintf(s->name, sizeof s->name, "%.*s", (int)found->name.n, found->name.p);
    s->scheduled = strcmp(s->name, o->requested) != 0;
    s->retention = s->scheduled && !o->opt.factor_for ? scheduled_retention(o, found->made) : 0; /* A guest lets each end at any time. */
    o->counts[s->scheduled ? COUNT_SCHEDULED : COUNT_SNAPSHOTS]++;
    cluster_log(o->c, "oracle: snapshot %s is number %u", s->name, s->k);
    for (uint32_t i = 0; i < o->n_files; i++) {
        if (o->files[i]->state != FILE_LIVE)
            continue;
        s->images[i] = tc_malloc(sizeof *s->images[i]);
        *s->images[i] = o->files[i]->image;
        oracle_image_hold(o, s->images[i], true);
    }
}

void oracle_snapshot_release(struct oracle *o, struct oracle_snapshot *s)
{
    ASSERT(!s->gone);
    cluster_log(o->c, "oracle: snapshot %s is no longer protected", s->name);
    s->gone = true;
    for (uint32_t i = 0; i < o->n_files; i++) {
        if (s->images[i])
            oracle_image_hold(o, s->images[i], false);
    }
}

static void follow_snapshot(struct oracle *o, struct fsm *fsm, struct oracle_snapshot *s)
{
    struct fsm_snapshot found;

    if (s->gone || (fsm_snapshot_next(fsm, s->k - 1, &found) && found.k == s->k && !found.ended))
        return;
    if (!s->scheduled)
        oracle_fail(o, VERDICT_SNAPSHOT_LOST, "snapshot %s was deleted, although no user asked for that", s->name);
    else if (!may_end(o, s->made_at, s->retention, COUNT_SNAPSHOT_EVICTED))
        fail_early(o, true, s->name, s->made_at, s->retention, fsm_clock(fsm) - s->made_clock);
    oracle_snapshot_release(o, s);
}

void oracle_snapshot_begin(struct oracle *o, const char *name)
{
    (void)snprintf(o->requested, sizeof o->requested, "%s", name);
}

void oracle_snapshot_end(struct oracle *o)
{
    for (uint32_t i = 0; i < o->n_snapshots; i++) {
        if (strcmp(o->snapshots[i].name, o->requested) == 0)
            return;
    }
    oracle_fail(o, VERDICT_SNAPSHOT_LOST, "snapshot %s was acknowledged, but has not been committed", o->requested);
}

void oracle_judge_retention(struct oracle *o, struct fsm *fsm)
{
    struct fsm_snapshot found;

    for (; fsm_snapshot_next(fsm, o->last_snapshot, &found); o->last_snapshot = found.k) {
        if (found.dir == o->opt.dir && (!o->opt.factor_for || o->n_snapshots < ORACLE_SNAPSHOTS))
            snapshot_appears(o, &found);
    }
    for (uint32_t i = 0; i < o->n_snapshots; i++)
        follow_snapshot(o, fsm, &o->snapshots[i]);
    for (uint32_t i = 0; i < o->n_files; i++)
        follow_file(o, fsm, o->files[i]);
}
