/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Requests delegations for programs that change many existing files, such as chmod -R and rm -r (PROTOCOL 11.16). This is only policy,
 * because the delegations are ordinary ones. ops.h has the interface.
 *
 * Each change extends the runs (bulk_state.h) of its directory and of that directory's ancestors. A recursive program keeps the directories
 * above it open, so a *walk* is recognized by an open, listed directory whose run includes a subdirectory and something else. One chmod is
 * therefore not a walk, and `rm -r a/b` is not a walk of a.
 *
 * A *plan* continues the walk depth first through the cached listings, and requests the delegations that are missing on its way. It enters
 * only subdirectories that are exclusive or about to be deleted. Each grant is followed by a listing, which shows the next level and starts
 * another plan. Each request spends credit that only changes earn, which limits the cost of a wrong guess.
 */
#include "client/inodes/dir.h"
#include "client/ops/ops.h"
#include "client/writeback/writeback_internal.h"

#include <sys/stat.h>

#define RUN_GAP_NS NS_PER_S /* longer than the wait for a delegation, at a round-trip time of 100 ms */
#define AHEAD_DIRS 64u      /* how far a plan looks ahead, which takes a quarter of the session's request window */
#define AHEAD_ENTRIES UINT64_C(4096)
#define CREDIT_PER_CHANGE 2u /* More than one lets the plans gain on a walk through empty directories. */

static struct change_run *run_of(struct inode *d)
{
    return &dir_of(d)->bulk.run;
}

static bool is_recent(const struct tc_client *c, uint64_t at)
{
    return at && env_now(c->env) < at + RUN_GAP_NS;
}

static bool is_paused(const struct tc_client *c)
{
    return env_now(c->env) < c->writeback->bulk.paused_until;
}

/* Returns the highest directory, from @d upwards, that is being walked, or NULL. */
static struct inode *walk_top(struct tc_client *c, struct inode *d)
{
    struct inode *top = NULL;

    for (unsigned up = 0; d && up < BULK_DEPTH_MAX && (up == 0 || d->opens > 0); up++, d = delegation_parent(c, d)) {
        const struct change_run *run = run_of(d);

        if (d->opens > 0 && d->dir->pages && is_recent(c, run->last_at) && run->subdirs > 0 && run->subdirs + run->changes > 1)
            top = d;
    }
    return top;
}

/* ---- plans ---- */

struct plan {
    struct tc_client *c;
    uint64_t began;         /* when the walk did */
    uint64_t dirs, entries; /* that it has passed */
    uint64_t entries_max;
    bool due; /* A delegation in the nearer half is missing. Until then, none is requested, so that the requests share their syncs. */
};

static bool plan_is_full(const struct plan *p)
{
    return p->dirs >= AHEAD_DIRS || p->entries >= p->entries_max;
}

static void plan_request(struct plan *p, struct inode *d)
{
    struct bulk_change *b = &p->c->writeback->bulk;

    if (!delegation_may_request(p->c, d))
        return;
    p->due = p->due || (p->dirs < AHEAD_DIRS / 2 && p->entries < p->entries_max / 2);
    b->starved = p->due && b->credit == 0;
    if (!p->due || b->starved)
        return;
    b->credit--;
    if (run_of(d)->last_at < p->began)
        d->dir->bulk.requested_at = env_now(p->c->env);
    delegation_request_brief(p->c, d);
}

static void plan_below(struct plan *p, struct inode *d, unsigned depth);

/* A @doomed directory is expected to be deleted like its sibling, which ends the leases of other clients anyway. */
static void plan_subdir(struct plan *p, struct inode *d, bool doomed, unsigned depth)
{
    if ((d->dir && d->dir->bulk.run.last_at >= p->began) || !(doomed || d->own || inode_is_exclusive(p->c, d)))
        return;
    if (dir_of(d)->bulk.requested_at < p->began)
        plan_request(p, d);
    if (!d->own && !d->claiming && d->dir->bulk.requested_at >= p->began) /* It was refused, or the walk has skipped it. */
        return;
    p->dirs++;
    p->entries += MIN(d->attr.size, DELEGATION_LISTED_MAX);
    if (depth < BULK_DEPTH_MAX)
        plan_below(p, d, depth + 1);
}

static void plan_below(struct plan *p, struct inode *d, unsigned depth)
{
    bool listed = d->dir && d->attr.nlink > 2 && d->attr.size <= DELEGATION_LISTED_MAX && delegation_held(p->c, d);

    for (const struct dirpage *page = listed ? d->dir->pages : NULL; page; page = page->next) {
        for (const struct page_entry *e = page->entries; e < page->entries + page->n && !plan_is_full(p); e++) {
            struct inode *below = e->cookie > 2 && !e->removed && S_ISDIR(e->mode) ? inode_find(p->c, e->ino) : NULL;

            if (below)
                plan_subdir(p, below, d->dir->bulk.run.removed_subdir && d->dir->bulk.run.last_at >= p->began, depth);
        }
    }
}

static void plan_run(struct env_task *t)
{
    struct writeback *s = container_of(t, struct writeback, bulk.plan);
    struct tc_client *c = s->c;
    struct inode *d = inode_find(c, s->bulk.last_dir), *top = is_paused(c) ? NULL : walk_top(c, d);
    struct plan p = {.c = c, .entries_max = MIN(AHEAD_ENTRIES, c->budget.inodes / sizeof(struct inode) / 4)};

    s->bulk.starved = false;
    if (!top)
        return;
    p.began = run_of(top)->began;
    for (unsigned up = 0; d && up < BULK_DEPTH_MAX && !plan_is_full(&p); up++, d = d == top ? NULL : delegation_parent(c, d)) {
        plan_request(&p, d);
        plan_below(&p, d, 0);
    }
}

static void plan_soon(struct tc_client *c)
{
    c->writeback->bulk.plan.fn = plan_run;
    env_defer(c->env, &c->writeback->bulk.plan);
}

void bulk_listed(struct tc_client *c)
{
    if (c->writeback && is_recent(c, c->writeback->bulk.last_at))
        plan_soon(c);
}

/* ---- what programs do ---- */

static void runs_extend(struct tc_client *c, struct inode *d)
{
    uint64_t now = env_now(c->env);
    bool began_below = false;

    for (unsigned up = 0; d && up < BULK_DEPTH_MAX; up++, d = delegation_parent(c, d)) {
        struct change_run *run = run_of(d);
        bool begins = !is_recent(c, run->last_at);

        if (begins)
            *run = (struct change_run){.began = now};
        run->last_at = now;
        run->changes += up == 0;
        run->subdirs += began_below;
        began_below = begins;
    }
}

/* @ino is @d or one of its entries. Consecutive changes of one inode count once, and so does a call that has waited. */
static void change_note(struct tc_client *c, struct inode *d, uint64_t ino)
{
    struct bulk_change *b = &c->writeback->bulk;
    bool continues = is_recent(c, b->last_at), moved = !continues || d->ino != b->last_dir;

    if (continues && ino == b->last_ino)
        return;
    if (moved) {
        struct inode *before = continues ? inode_find(c, b->last_dir) : NULL;

        b->dense = before && before->own && run_of(before)->changes >= DELEGATION_CHANGES_MANY;
    }
    runs_extend(c, d);
    b->credit = MIN((continues ? b->credit : 0) + CREDIT_PER_CHANGE, AHEAD_DIRS);
    b->last_at = env_now(c->env);
    b->last_ino = ino;
    b->last_dir = d->ino;
    if (moved || (b->starved && b->credit >= AHEAD_DIRS / 8))
        plan_soon(c);
}

void bulk_unlink(struct tc_client *c, struct inode *d, const char *name)
{
    struct inode *i;
    uint64_t ino;

    if (!writeback_wanted(c) || ino_is_view(d->ino) || !dir_find(c, d, name, &ino) || !ino)
        return;
    i = inode_find(c, ino);
    change_note(c, i && S_ISDIR(i->attr.mode) ? i : d, ino);
    run_of(d)->removed_subdir |= i && S_ISDIR(i->attr.mode);
    if (delegation_may_request(c, d) && !is_paused(c) && walk_top(c, d))
        delegation_request_brief(c, d);
}

bool bulk_setattr_waits(struct tc_call *call, struct inode *i)
{
    struct tc_client *c = call->c;
    struct inode *d = S_ISDIR(i->attr.mode) ? i : delegation_parent(c, i);

    if (!writeback_wanted(c) || !d || i->x || i->making) /* The write lease is enough (PROTOCOL 11.7). */
        return false;
    change_note(c, d, i->ino);
    if (delegation_may_request(c, d) && !is_paused(c) &&
        (run_of(d)->changes >= DELEGATION_CHANGES_MANY || c->writeback->bulk.dense || walk_top(c, d)))
        delegation_request_brief(c, d);
    if (d->claiming != CLAIM_AWAITED)
        return d != i && d->attr.size > DELEGATION_LISTED_MAX && batch_lookup_wait_inode(call, d, i);
    call_wait(call, &d->wq);
    return true;
}
