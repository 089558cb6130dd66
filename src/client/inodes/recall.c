/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Recalls (PROTOCOL 3.2): what the leader asks back, and how a lease ends in order.
 *
 * A recall of a name or of attributes is an invalidation and an acknowledgement; several may run at once.
 * A recall of the lease itself (ALL, DOWNGRADE), and an unasked release of X, go through one machine per
 * inode (enum recall_phase):
 *
 *   IDLE ─► DRAIN ─► PURGE ─► BLOCK ─► PURGE2 ─► COMMIT ─► IDLE, all acknowledged
 *             ▲        │ ▲       (S: no COMMIT; DOWNGRADE: DRAIN ─► COMMIT)
 *             └────────┘ └── pages were read meanwhile, at most RECALL_PASSES times
 *              written meanwhile (mappings), within the same limit
 *
 * recall_progress() is called whenever something that a phase may wait for has happened: a reader or writer
 * left, a flight landed, an invalidation is done, a commit was answered.
 */
#include "client/inodes/early_release.h"
#include "client/inodes/dentry_revocation.h"
#include "client/inodes/fetch.h"
#include "client/inodes/kernel_owner.h"
#include "client/prefetch/prefetch_pool.h"
#include "client/writeback/writeback.h"

#include "common/base/test_rules.h"

#include <sys/stat.h>

static void recall_free(struct tc_client *c, struct recall *rc)
{
    struct inode *i = rc->ino;

    DL_DELETE(i->recall.list, rc);
    outside_recall_forget(rc);
    free(rc->name);
    free(rc);
    inode_unpin(c, i);
}

void recalls_fini(struct tc_client *c, struct inode *i)
{
    inode_pin(i); /* The caller frees it. */
    lease_hold_drop(c, i);
    env_timer_cancel(c->env, &i->recall.blocked_timer);
    while (i->recall.list)
        recall_free(c, i->recall.list);
}

static void recall_ack(struct tc_client *c, struct recall *rc)
{
    /* This acknowledgement ends the read lease at the leader, so a reply that still names the grant must not revive it. */
    if (!(rc->ino->held & (LEASE_S | LEASE_X)))
        lease_refuse(rc->ino, rc->gterm, rc->gcount);
    lease_ack(c, rc, rc->ino->held);
    recall_free(c, rc);
}

static bool ends_lease(const struct recall *rc)
{
    return rc->kind == RECALL_ALL || rc->kind == RECALL_DOWNGRADE;
}

static void unpause(struct tc_client *c, struct inode *i)
{
    i->recall.paused = false;
    env_timer_cancel(c->env, &i->recall.blocked_timer);
}

static void machine_idle(struct tc_client *c, struct inode *i)
{
    lease_set_phase(i, RECALL_IDLE);
    i->recall.unasked = i->recall.yields = false;
    i->recall.blocked_since = 0;
    unpause(c, i);
    i->recall.overdue = i->recall.overdue && i->fetching; /* The same block must not delay the next recall again. */
    evict_lease_ended(c, i);
}

void recalls_drop(struct tc_client *c, struct inode *i)
{
    struct recall *rc, *tmp;

    machine_idle(c, i);
    DL_FOREACH_SAFE(i->recall.list, rc, tmp)
    {
        if (ends_lease(rc) || rc->kind == RECALL_ASK)
            recall_ack(c, rc);
    }
}

/* ---- names and attributes --------------------------------------------------------------------------------------- */

static void simple_done(void *arg)
{
    struct recall *rc = arg;
    struct tc_client *c = rc->ino->c;

    ASSERT(rc->pending > 0);
    if (--rc->pending > 0)
        return;
    recall_ack(c, rc);
}

/* A directory that was removed here is kept for who may be working in it: its references end when nobody does. Of one
 * removed elsewhere the kernel does not know, and may keep it for ever: it is kept while it is open. */
static bool last_name_goes(const struct inode *i, const struct recall *rc)
{
    if (rc->orphan)
        return (i->attr.mode & S_IFMT) != S_IFDIR || i->lookups == 0 || i->removed_elsewhere;
    return (i->attr.mode & S_IFMT) == S_IFREG && i->attr.nlink <= 1;
}

static void recall_simple(struct tc_client *c, struct recall *rc)
{
    struct inode *i = rc->ino;
    bool pages = false;

    inode_drop_attr(i);
    if (rc->kind == RECALL_ATTR)
        dir_moved(i);
    if (rc->kind == RECALL_ENTRY) {
        dir_drop_name(c, i, rc->name);
        dir_drop_pages(i);
    } else if (last_name_goes(i, rc) && !i->x && i->opens == 0 && (i->held & LEASE_S)) {
        lease_ended(c, i, 0); /* its last name may be going: no reference of ours keeps it */
        pages = i->kernel_pages; /* it may live on under another name, and be written there */
        i->kernel_pages = false;
    }
    rc->pending = 1;
    if (rc->kind == RECALL_ENTRY)
        rc->pending += outside_recall_name(rc, simple_done);
    /* The kernel keeps ACLs with the attributes until told. */
    if (c->cfg.invalidate_inode && (rc->kind != RECALL_ENTRY || outside_attr(c, i)))
        rc->pending += (int)outside_drop(c, i, pages, simple_done, rc);
    simple_done(rc);
}

#define TRUNCATE_WAIT_NS (200 * NS_PER_MS)
#define PURGE_BUSY_NS (100 * NS_PER_MS)  /* Then reads and writes are held back, so that the purge can finish. */
#define PURGE_BLOCKED_NS (2 * NS_PER_MS) /* Between two truncations, the kernel may write back only one page. */
#define BLOCKED_REPORT_NS (50 * NS_PER_MS)
#define BLOCKED_MAX_NS (3 * NS_PER_S) /* A truncation that has gone first may have to wait 2 s for the lease of a dead client. */
#define USERS_WAIT_NS (10 * NS_PER_S) /* for writers and then for readers; the leader expires the session after 30 s */

/* ---- the machine ---------------------------------------------------------------------------------------------------- */

static void purge_done(void *arg)
{
    struct inode *i = arg;
    struct tc_client *c = i->c;

    ASSERT(i->recall.purge_pending > 0);
    i->recall.purge_pending--;
    if (i->recall.purge_pending == 0)
        recall_progress(c, i);
    inode_unpin(c, i);
}

/* Whoever caches outside leaves out what is locked under requests that we hold back;
 * only it knows which those are (an append's place is not, where the page cache is passed by). */
static void purge_start(struct tc_client *c, struct inode *i)
{
    bool pages = i->kernel_pages || i->outside.told, attr = outside_attr_or_acl(c, i) || (i->acls_told && i->recall.evicting);
    /* The lookup count may be too low: a late FORGET also subtracts the references from before an eviction or a takeover. */
    bool known = i->lookups > 0 || i->opens > 0 || i->attr.nlink > 0;

    i->recall.purge_read_gen = i->read_gen;
    i->recall.purge_since = 0;
    i->outside.told = false;
    i->acls_told = i->acls_told && !i->recall.evicting;
    if (outside_expire_names(i, purge_done, i)) {
        i->recall.purge_pending++;
        inode_pin(i);
    }
    if (c->cfg.invalidate_inode && (attr || (known && pages))) {
        unsigned n = outside_drop(c, i, pages, purge_done, i);

        i->recall.purge_pending += n;
        for (unsigned k = 0; k < n; k++)
            inode_pin(i);
    }
}

static bool has_dirty(const struct inode *i)
{
    return TC_RULE(RECALL_FLUSH) && (i->dirty_blocks > 0 || i->n_flights > 0 || (i->x && i->x->rec->cut));
}

static bool held_is_named(const struct inode *i)
{
    const struct recall *rc;

    DL_FOREACH(i->recall.list, rc)
    {
        if (rc->gterm == i->gterm && rc->gcount == i->gcount)
            return true;
    }
    return false;
}

static void machine_finish(struct tc_client *c, struct inode *i)
{
    struct recall *rc, *tmp;

    machine_idle(c, i);
    DL_FOREACH_SAFE(i->recall.list, rc, tmp)
    {
        /* One for all of it that came while a downgrade was committed has not been done by that; nor is it when a new generation
         * had us expect no S of it, and the answer brought one after all. */
        if (ends_lease(rc) && !(rc->kind == RECALL_ALL && (i->recall.downgrade || (i->held & LEASE_S))))
            recall_ack(c, rc);
    }
    waitq_wake(&i->wq);
    waitq_wake(&i->io_wq);
}

/* What is to be done, taken together: nothing, downgrade or everything. */
static bool machine_wanted(const struct inode *i, bool *ret_downgrade)
{
    const struct recall *rc;
    bool any = false, all = false;

    DL_FOREACH(i->recall.list, rc)
    {
        if (!ends_lease(rc))
            continue;
        any = true;
        all = all || rc->kind == RECALL_ALL;
    }
    if (!any && i->recall.unasked)
        all = i->recall.evicting || i->recall.yields || !(i->attr.nlink > 0 && (i->lookups > 0 || i->opens > 0));
    all = all || outside_needs_write_lease(i);
    *ret_downgrade = (any || i->recall.unasked) && !all && i->x && i->attr.data_state < DATA_UNCLEAN && !i->x->rec->gave_up;
    return any || i->recall.unasked;
}

static void machine_commit(struct tc_client *c, struct inode *i)
{
    lease_set_phase(i, RECALL_COMMIT);
    lease_hold_drained(c, i);
    if (i->recall.downgrade)
        i->recall.end_action = COMMIT_DOWNGRADE;
    else
        i->recall.end_action = i->opens > 0 ? COMMIT_RELEASE_KEEP_O : COMMIT_RELEASE;
    lease_commit(c, i);
}

/* The lease is over already, without its caches having been dropped: nobody gets in until they are. */
void recall_purge_now(struct tc_client *c, struct inode *i)
{
    unpause(c, i);
    lease_set_phase(i, RECALL_BLOCK);
    i->recall.downgrade = false;
    i->recall.purge_read_gen = i->read_gen - 1;
    recall_progress(c, i);
}

void recall_commit_done(struct tc_client *c, struct inode *i)
{
    if (i->held == LEASE_O && i->opens == 0) /* it was closed while the commit was under way */
        lease_release(c, i);
    machine_finish(c, i);
}

static void drain_timeout(struct env_timer *t)
{
    struct inode *i = container_of(t, struct inode, recall.drain_timer);

    recall_progress(i->c, i);
}

/* What DRAIN waits for is over at @until at the latest. */
static void drain_again(struct tc_client *c, struct inode *i, uint64_t until)
{
    i->recall.drain_timer.fn = drain_timeout;
    env_timer_set(c->env, &i->recall.drain_timer, until);
}

/* A call may wait for a storage node indefinitely, but the leader does not wait that long for the lease (PROTOCOL 3.4). */
static void users_timeout(struct env_timer *t)
{
    struct inode *i = container_of(t, struct inode, recall.drain_timer);
    struct fetch *f;

    DL_FOREACH(i->c->fetches, f)
    {
        if (f->ino != i)
            continue;
        f->overdue = true;
        waitq_wake(&f->wq);
    }
    i->recall.overdue = true;
    waitq_wake(&i->fetch_wq);
    waitq_wake(&i->c->room_wq);
    recall_progress(i->c, i);
}

bool writer_gives_way(struct tc_call *call)
{
    if (!call->ino->recall.overdue || call->ino->phase == RECALL_IDLE)
        return false;
    call_wait(call, &call->ino->wq); /* This comes first, because the recall may end as soon as the call has left. */
    call_leave(call);
    return true;
}

/* Returns whether @users, the number of calls that the recall waits for, is 0, and limits the wait otherwise. */
static bool users_have_left(struct tc_client *c, struct inode *i, unsigned users)
{
    if (users == 0) {
        env_timer_cancel(c->env, &i->recall.drain_timer);
        return true;
    }
    if (!env_timer_armed(&i->recall.drain_timer)) {
        i->recall.drain_timer.fn = users_timeout;
        env_timer_set(c->env, &i->recall.drain_timer, env_now(c->env) + USERS_WAIT_NS);
    }
    return false;
}

/* A truncate of ours is under way. Either it was applied before the recall began, and its answer comes at once;
 * or it waits behind the recall, and must not be waited for: then it is as if X had ended before it. */
static bool truncate_passed(struct tc_client *c, struct inode *i)
{
    uint64_t until = i->x->truncating_since + TRUNCATE_WAIT_NS;

    if (env_now(c->env) >= until) {
        i->x->truncating = false;
        i->x->passed_epoch = i->x->rec->epoch;
        return true;
    }
    drain_again(c, i, until);
    return false;
}

/* Whether the purge of a file that may have dirty pages has lasted for @limit since this was first asked. */
static bool purge_is_overdue(struct tc_client *c, struct inode *i, uint64_t limit)
{
    struct inode_recall *r = &i->recall;

    if (!outside_mappable(i))
        return false;
    r->purge_since = r->purge_since ? r->purge_since : env_now(c->env);
    if (env_now(c->env) >= r->purge_since + limit)
        return true;
    drain_again(c, i, r->purge_since + limit);
    return false;
}

/* ---- truncations that block the purge (PROTOCOL 8.3) ---- */

/* Without a lease, nobody waits for the purge, and the truncation does not wait for any recall. */
static bool is_blocked(const struct inode *i)
{
    return i->recall.truncations > 0 && (i->x || ((i->held & LEASE_S) && i->recall.purge_pending > 0));
}

/*
 * Returns true if the recall must wait for its last purge. The kernel does not write dirty pages back while it waits for a truncation,
 * which in turn waits for this recall. The recall then pauses, and lets the truncation go first.
 */
static bool last_purge_waits(struct tc_client *c, struct inode *i)
{
    struct inode_recall *r = &i->recall;

    if (r->purge_pending == 0)
        return false;
    if (r->truncations == 0 || !purge_is_overdue(c, i, PURGE_BLOCKED_NS))
        return true;
    if (!is_blocked(i))
        return false;
    r->paused = true;
    r->blocked_since = r->blocked_since ? r->blocked_since : env_now(c->env);
    lease_set_phase(i, RECALL_IDLE);
    waitq_wake(&i->wq);
    waitq_wake(&i->io_wq);
    if (!i->x)
        env_timer_set(c->env, &r->blocked_timer, env_now(c->env));
    return true;
}

/* The report is repeated, because it has no effect until the leader has the request for the write lease. */
static void blocked_tick(struct env_timer *t)
{
    struct inode *i = container_of(t, struct inode, recall.blocked_timer);
    struct tc_client *c = i->c;

    recall_progress(c, i);
    if (!i->recall.paused || i->x)
        return;
    lease_report_blocked(c, i);
    waitq_wake(&i->wq);
    env_timer_set(c->env, t, env_now(c->env) + BLOCKED_REPORT_NS);
}

/* Reads were held back during the pause, so the purge that is running may suffice. */
static void pause_end(struct tc_client *c, struct inode *i)
{
    unpause(c, i);
    i->recall.purge_since = 0;
    waitq_wake(&i->wq);
    if ((i->x && i->x->truncating) || !machine_wanted(i, &i->recall.downgrade) || i->recall.downgrade)
        return;
    i->read_gen += i->writers;
    lease_set_phase(i, RECALL_DRAIN);
    lease_set_phase(i, RECALL_PURGE);
    lease_set_phase(i, RECALL_BLOCK);
}

void recall_truncation_began(struct tc_client *c, struct inode *i)
{
    i->recall.truncations++;
    i->recall.blocked_timer.fn = blocked_tick;
    if (i->recall.purge_pending)
        recall_progress(c, i);
}

void recall_truncation_ended(struct tc_client *c, struct inode *i)
{
    if (--i->recall.truncations > 0)
        return;
    i->recall.purge_since = 0;
    if (i->recall.paused)
        recall_progress(c, i);
}

bool recall_refuses_truncation(struct tc_client *c, const struct inode *i)
{
    return i->recall.paused && !i->x && session_caching(&c->link) && env_now(c->env) >= i->recall.blocked_since + BLOCKED_MAX_NS;
}

/* ---- the steps ---- */

/* One step; true: try the next. */
static bool machine_step(struct tc_client *c, struct inode *i)
{
    uint64_t until;

    switch (i->phase) {
    case RECALL_IDLE:
        if (i->recall.paused) {
            if (is_blocked(i))
                return false;
            pause_end(c, i);
            return true;
        }
        if (!machine_wanted(i, &i->recall.downgrade))
            return false;
        lease_set_phase(i, RECALL_DRAIN);
        i->recall.purge_pass = 0;
        if (i->recall.overdue)
            waitq_wake(&i->fetch_wq);
        return true;
    case RECALL_DRAIN:
        if (!machine_wanted(i, &i->recall.downgrade)) {
            machine_finish(c, i);
            return false;
        }
        if (i->x && i->x->truncating && !truncate_passed(c, i))
            return false;
        if (!users_have_left(c, i, i->writers) || (i->x && (i->commit_inflight || i->commit_queued)))
            return false;
        if (i->x && has_dirty(i)) {
            (void)flush_all(c, i);
            return false;
        }
        if (i->recall.downgrade) {
            machine_commit(c, i);
            return false;
        }
        if (outside_settling(c, i, &until)) {
            drain_again(c, i, until);
            return false;
        }
        lease_set_phase(i, RECALL_PURGE);
        i->recall.purge_pass++;
        purge_start(c, i);
        return true;
    case RECALL_PURGE:
        if (i->recall.purge_pending > 0 && !purge_is_overdue(c, i, PURGE_BUSY_NS))
            return false;
        if (i->recall.purge_pending > 0 || (i->x && (has_dirty(i) || i->writers > 0))) {
            /* A busy mapping dirties its pages again and again, until its page faults are held back. */
            bool gives_up = i->recall.purge_pending > 0 || i->recall.purge_pass >= RECALL_PASSES;

            i->recall.purge_read_gen = i->read_gen - 1;
            lease_set_phase(i, gives_up ? RECALL_BLOCK : RECALL_DRAIN);
            return true;
        }
        if (i->recall.purge_read_gen != i->read_gen && i->recall.purge_pass < RECALL_PASSES && i->kernel_pages) {
            i->recall.purge_pass++;
            purge_start(c, i);
            return true;
        }
        lease_set_phase(i, RECALL_BLOCK);
        return true;
    case RECALL_BLOCK:
        if (!users_have_left(c, i, i->readers + i->writers))
            return false;
        lease_set_phase(i, RECALL_PURGE2);
        i->recall.purge_since = 0;
        if (i->recall.purge_read_gen != i->read_gen)
            purge_start(c, i);
        return true;
    case RECALL_PURGE2:
        if (last_purge_waits(c, i))
            return false;
        if (i->x && has_dirty(i)) { /* written back from a mapping */
            (void)flush_all(c, i);
            return false;
        }
        i->kernel_pages = i->recall.purge_pending > 0;
        if (i->x) {
            if (i->commit_inflight || i->commit_queued)
                return false;
            machine_commit(c, i);
            return false;
        }
        /* A recall said again after its end: the leader does not learn of this by the ack. */
        if ((i->held & LEASE_S) && !held_is_named(i))
            lease_queue_release(c, i, i->gterm, i->gcount, i->held, i->opens > 0 ? LEASE_O : 0);
        if (i->held)
            lease_ended(c, i, i->opens > 0 ? LEASE_O : 0);
        machine_finish(c, i);
        return true; /* another may have come meanwhile */
    case RECALL_COMMIT:
        return false;
    }
    return false;
}

static void ask_progress(struct tc_client *c, struct inode *i)
{
    struct xlease *x = i->x;

    if (i->ask == ASK_WANTED && !x->truncating && flush_all(c, i)) {
        lease_set_ask(i, ASK_FLUSHING);
        i->recall.ask_seq = x->rec->seq;
        i->recall.ask_size = x->rec->size;
        i->recall.ask_mtime = x->rec->mtime;
    }
    if (i->ask == ASK_FLUSHING && (!i->flights || i->flights->w.vseq > i->recall.ask_seq))
        lease_set_ask(i, ASK_COMMIT);
    if (i->ask == ASK_COMMIT && i->phase != RECALL_COMMIT)
        lease_commit(c, i);
}

void recall_progress(struct tc_client *c, struct inode *i)
{
    if (i->recall.stepping)
        return;
    i->recall.stepping = true;
    inode_pin(i);
    if (i->x && i->ask && i->phase == RECALL_IDLE)
        ask_progress(c, i);
    if (i->own) { /* the rest follows when END is applied */
        if (machine_wanted(i, &(bool){false}))
            delegation_end(c, i);
    } else {
        while (machine_step(c, i))
            ;
    }
    i->recall.stepping = false;
    inode_unpin(c, i);
}

void recalls_of_own(struct tc_client *c, struct inode *d)
{
    struct recall *rc, *tmp;

    DL_FOREACH_SAFE(d->recall.list, rc, tmp)
    {
        if (rc->kind == RECALL_DOWNGRADE)
            recall_ack(c, rc);
    }
    recall_progress(c, d);
}

/* ---- arrivals ---------------------------------------------------------------------------------------------------------- */

void recall_deliver(struct tc_client *c, uint64_t term, const struct recall_item *it)
{
    struct inode *i;
    struct recall *rc;
    bool held;
    uint32_t kind = it->kind;

    if (kind == RECALL_LOCKS) {
        c->lock_hooks->recalled(c, it->ino);
        return;
    }
    i = inode_get(c, it->ino);
    held = i->held && i->gterm == it->gterm && i->gcount == it->gcount;
    if (kind == RECALL_ASK && i->x) {
        lease_ask(c, i, it->recall);
        return;
    }
    if (kind == RECALL_ASK && i->own)
        delegation_end(c, i);
    if (kind == RECALL_ASK && (i->held || i->getting || i->phase != RECALL_IDLE))
        return; /* X has ended, or is coming: said again if neither */
    DL_FOREACH(i->recall.list, rc)
    {
        if (rc->term == term && rc->counter == it->recall && rc->gterm == it->gterm && rc->gcount == it->gcount && rc->kind == kind)
            return; /* said again */
    }
    c->stats.recalls++;
    prefetch_pool_recalled(c, i);
    i->recall.count++;
    if (term > i->recall.term) {
        i->recall.term = term;
        i->recall.seen = 0;
    }
    i->recall.seen = MAX(i->recall.seen, it->recall);
    if (!held) {
        if (!(it->gcount & GCOUNT_MEMORY)) /* The reply that grants this write lease may not have arrived. */
            write_lease_granted(c, i);
        lease_refuse(i, it->gterm, it->gcount);
        kind = kind == RECALL_DOWNGRADE && (i->x || i->own) ? kind : RECALL_ALL;
    } else if (kind == RECALL_ALL) {
        lease_refuse(i, it->gterm, it->gcount);
    }
    rc = tc_calloc(1, sizeof(*rc));
    *rc = (struct recall){.ino = i, .gterm = it->gterm, .gcount = it->gcount, .counter = it->recall, .kind = kind, .term = term,
                          .orphan = it->orphan};
    if (it->orphan) {
        i->removed_elsewhere = i->removed_elsewhere || i->attr.nlink > 0; /* also when it is asked for again */
        i->attr.nlink = 0; /* for good */
        i->orphan_asked = true;
    }
    inode_pin(i);
    rc->name = tc_malloc((size_t)it->name.n + 1);
    if (it->name.n)
        memcpy(rc->name, it->name.p, it->name.n);
    rc->name[it->name.n] = 0;
    DL_APPEND(i->recall.list, rc);
    if (it->owner && kernel_owner_changes(c, i, purge_done, i)) { /* The recall of the lease follows, and waits for this purge. */
        i->recall.purge_pending++;
        inode_pin(i);
    }
    if (!held && !TC_RULE(RECALL_ANY_ID))
        recall_ack(c, rc);
    else if (ends_lease(rc))
        recall_progress(c, i);
    else
        recall_simple(c, rc);
}

void lease_on_recall(struct tc_client *c, const struct recall_msg *m)
{
    if (m->session != c->link.session || m->term < c->link.term_seen)
        return;
    session_see_term(&c->link, m->term);
    for (uint32_t k = 0; k < m->items.n; k++) {
        const struct recall_item *it = &m->items.items[k];
        struct inode *i = inode_find(c, it->ino);

        if (!i || !lease_hold_defers(c, i, m->term, it))
            recall_deliver(c, m->term, it);
    }
    for (uint32_t k = 0; k < m->items.n; k++) {
        if (m->items.items[k].kind == RECALL_ASK || m->items.items[k].kind == RECALL_DOWNGRADE)
            early_release_demanded(c, m->items.items[k].ino);
    }
}
