/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reaps the orphans, which are the deleted inodes, once no client holds them any more.
 *
 * The leader passes over all orphans once a second, in the order of their inode numbers. It fills each entry up to the work budget, keeps
 * several in flight, and continues as soon as one is applied, so that it outpaces the clients that delete. A deleted directory that still
 * has content releases one part of it per pass, and the next pass follows at once. A huge tree thus takes turns with all other orphans.
 */
#include "common/base/test_rules.h"
#include "common/base/work.h"
#include "meta/fsm/fsm_queues.h"
#include "meta/server/server_internal.h"

#define TIGHT_REAP_MS 200u /* some store is short of space: what was removed goes soon */
#define CLOSE_DELAY_NS (3 * NS_PER_S) /* A client reports within this time that it has closed a deleted file. */
#define REAPS_MAX 4u       /* entries in flight */

struct reap_entry {
    uint64_t units; /* the estimated work of applying it; 0: it is not in flight */
    uint32_t n;
    uint64_t inos[REAP_BATCH];
};

struct reaper {
    struct reap_entry entries[REAPS_MAX];
    uint64_t units;    /* of all entries in flight */
    bool passing;
    uint64_t after;    /* the orphan that the pass has reached */
    uint64_t began;    /* when the last pass began, ... */
    uint64_t inodes, orphans; /* ... and how many of these there were */
    bool releases;     /* That pass has released the content of a directory. */
    uint64_t complete; /* when the last pass began that left no content of a directory for later */
    uint64_t covers;   /* The last pass has skipped no orphan from before this time, except for open ones. */
    bool searched;     /* It has looked at the orphans at all. */
    uint64_t done;     /* the highest such time of a complete pass */
    uint64_t hurry_at; /* The next pass begins no later than this; 0: not set. */
};

static struct reaper *reaper_of(struct meta_server *s)
{
    if (!s->lead->reaper)
        s->lead->reaper = tc_calloc(1, sizeof(*s->lead->reaper));
    return s->lead->reaper;
}

/* ---- orphans that clients hold ---- */

/* @hurry: the orphan is a directory that keeps others alive, so a wait would be repeated at every level of a tree. */
static void ask(struct meta_server *s, struct lease_ref *r, bool hurry)
{
    uint64_t now = env_now(s->env);

    if (hurry && lease_hurry_orphan(r, now))
        reaper_of(s)->hurry_at = now + TIGHT_REAP_MS * NS_PER_MS;
    lease_ask_orphan(s->lead->leases, r, now);
}

/* The pass covers only the deletions up to a time at which each holder evidently had its inode open. */
static void note_open(struct reaper *reaper, const struct meta_session *x)
{
    reaper->covers = MIN(reaper->covers, x->heard_at - MIN(x->heard_at, CLOSE_DELAY_NS));
}

static void note_reference(struct reaper *reaper, struct lease_ref *r, const struct meta_session *x)
{
    if (!r->orphan_after_s)
        r->orphan_after_s = 1 + (uint32_t)(reaper->complete / NS_PER_S);
    if (lease_orphan_is_open(r))
        note_open(reaper, x);
    else
        reaper->covers = MIN(reaper->covers, (r->orphan_after_s - 1) * NS_PER_S);
}

/* An orphan waits for whoever may hold it: those who are silent for a TTL need not be waited for, others are asked. */
static void ask_holders(struct meta_server *s, uint64_t ino, bool hurry)
{
    struct lease_ref *r, *next;
    struct meta_session *holder = NULL;
    struct fsm_lease f;

    if (fsm_lease(s->fsm, ino, &f) && !f.dead) {
        holder = lead_session(s, f.session);
        if (holder) /* It is not asked, because it returns the write lease once that is idle. */
            note_open(reaper_of(s), holder);
        if (holder && session_silent(s, holder) && session_may_suspend(s, holder))
            session_revoke_lease(s, holder, ino);
        else if (holder && session_silent(s, holder))
            session_expire(s, holder, "unresponsive, and holds a deleted file open");
    }
    for (r = lease_refs_of(s->lead->leases, ino); r; r = next) {
        struct meta_session *x = container_of(r->session, struct meta_session, lease);

        next = r->next;
        if (x != holder)
            note_reference(reaper_of(s), r, x);
        if (session_silent(s, x) && session_may_suspend(s, x)) {
            if (x != holder) /* it finds out when it is back */
                lease_ref_end(s->lead->leases, r);
        } else if (session_silent(s, x))
            session_expire(s, x, "unresponsive, and holds a deleted file open");
        else if (x != holder)
            ask(s, r, hurry);
    }
}

void reap_held(struct meta_server *s, uint64_t ino)
{
    ask_holders(s, ino, false);
}

bool reap_waits(struct meta_server *s)
{
    return !s->lead->settled && (fsm_orphan_count(s->fsm) > 0 || fsm_quota_has_deleted(s->fsm));
}

static bool quota_is_undecided(const struct meta_server *s)
{
    for (const struct meta_op *op = s->lead->ops; op; op = op->next) {
        if (op->undecided)
            return true;
    }
    return false;
}

static void reap_unsettled(struct meta_server *s)
{
    struct meta_session *x, *tmp;
    struct fsm_snapshot ended; /* Its sweep waits for the same sessions. */

    if (!reap_waits(s) && !quota_is_undecided(s) && !fsm_snapshot_ended(s->fsm, &ended))
        return;
    HASH_ITER(hh, s->lead->sessions, x, tmp)
    {
        if (x->old && session_silent(s, x) && session_may_suspend(s, x)) {
            lease_session_drop_s(s->lead->leases, &x->lease); /* a list that comes later begins another generation */
            session_asserted(s, x);
        } else if (x->old && session_silent(s, x))
            session_expire(s, x, "unresponsive, and may hold a deleted file or snapshot");
    }
}

/* ---- passes ---- */

static void pass_continue(struct meta_server *s);

static bool pass_had_effect(struct meta_server *s, const struct reaper *r)
{
    uint64_t inodes, blocks;

    fsm_usage(s->fsm, &inodes, &blocks);
    return inodes != r->inodes || fsm_orphan_count(s->fsm) != r->orphans;
}

static void pass_begin(struct meta_server *s, struct reaper *r)
{
    uint64_t blocks;

    if (r->searched && !(r->releases && pass_had_effect(s, r))) {
        r->complete = r->began;
        r->done = MAX(r->done, r->covers);
    }
    r->began = r->covers = env_now(s->env);
    r->after = r->hurry_at = 0;
    r->releases = false;
    r->orphans = fsm_orphan_count(s->fsm);
    fsm_usage(s->fsm, &r->inodes, &blocks);
    if (!s->lead->settled)
        reap_unsettled(s);
    r->passing = r->searched = s->lead->settled || !TC_RULE(REAP_LISTED);
}

uint64_t reap_done_until(struct meta_server *s)
{
    return fsm_orphan_count(s->fsm) ? reaper_of(s)->done : env_now(s->env);
}

static void reap_applied(struct meta_server *s, struct meta_op *op, int status TC_UNUSED)
{
    struct reaper *r = s->lead->reaper;
    struct reap_entry *e = op->arg;

    for (uint32_t i = 0; i < e->n; i++)
        lease_reaped(s->lead->leases, e->inos[i]);
    r->units -= e->units;
    e->units = 0;
    if (!server_ready(s))
        return;
    if (!r->passing && !r->units && r->releases && pass_had_effect(s, r)) /* Otherwise the tick sets the pace. */
        pass_begin(s, r);
    pass_continue(s);
}

/* Looks at the next orphans, and proposes @e for those that can go. Returns false if it has proposed nothing. */
static bool pass_step(struct meta_server *s, struct reaper *r, struct reap_entry *e)
{
    struct lead *l = s->lead;
    uint64_t inos[REAP_BATCH], dirs[REAP_BATCH];
    struct cmd_reap cmd = {.inos = {e->inos, 0}, .held = {dirs, 0}};
    struct work_budget entry = work_budget_exact();
    uint32_t n = fsm_orphans(s->fsm, r->after, inos, REAP_BATCH), i;
    struct fsm_lease f;

    for (i = 0; i < n && work_left(&entry); i++) {
        bool held = lease_any_ref(l->leases, inos[i]) || (fsm_lease(s->fsm, inos[i], &f) && !f.dead);
        bool hidden = false, holds = fsm_trash_holds(s->fsm, inos[i], &hidden);

        r->after = inos[i];
        if (!held || !TC_RULE(REAP_REFS)) {
            e->inos[cmd.inos.n++] = inos[i];
        } else {
            ask_holders(s, inos[i], holds);
            if (!holds || !hidden || fsm_level(s->fsm) < LEVEL_RETENTION)
                continue;
            dirs[cmd.held.n++] = inos[i];
        }
        r->releases = r->releases || holds;
        work_spend(&entry, WORK_ROWS, fsm_reap_rows(s->fsm, inos[i]));
    }
    r->passing = i < n || n == REAP_BATCH;
    if (!entry.spent || internal_propose(s, CMD_REAP, &cmd_reap_schema, &cmd, reap_applied, e) < 0)
        return false;
    e->n = cmd.inos.n;
    e->units = entry.spent;
    r->units += e->units;
    for (i = 0; i < e->n; i++)
        lease_set_reaping(l->leases, e->inos[i], true);
    return true;
}

/* A follower may apply all entries in flight in one step, so their sum is limited too. */
static void pass_continue(struct meta_server *s)
{
    struct reaper *r = s->lead->reaper;

    for (struct reap_entry *e = r->entries; e < r->entries + REAPS_MAX && r->passing && r->units < UINT64_C(3) * WORK_BUDGET; e++) {
        if (!e->units && !pass_step(s, r, e))
            return; /* Many orphans that clients hold are looked at no faster than one batch per tick. */
    }
}

void reap_tick(struct meta_server *s, uint64_t now)
{
    struct reaper *r = reaper_of(s);
    uint64_t period = (stores_tight(s) ? MIN(s->cfg.sweep_ms, TIGHT_REAP_MS) : s->cfg.sweep_ms) * NS_PER_MS;

    /* Passes do not overlap, so no orphan is in two entries. */
    if (!r->passing && !r->units && (r->releases || now - r->began >= period || (r->hurry_at && now >= r->hurry_at)))
        pass_begin(s, r);
    pass_continue(s);
}
