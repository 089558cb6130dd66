/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Leases: asking for S and X, taking grants, giving back (PROTOCOL section 3).
 * Recalls are in recall.c, commits in commit.c, the list after a failover in lease_list.c.
 *
 * One reference per inode is kept: the id of the newest grant, and the kinds held under it. The leader has only one
 * too, so a new read lease replaces the previous one without a release. X has a struct xlease as long as it is held.
 */
#include "client/inodes/discards.h"
#include "client/inodes/kernel_size.h"
#include "client/takeover/session_resume.h"
#include "client/writeback/writeback.h"

#include "common/base/log.h"
#include "common/base/test_rules.h"

#include <sys/stat.h>

static void release_send(struct env_timer *t);
static void sweep_idle(struct env_timer *t);
static void ack_send(struct env_task *t);
static void items_done(struct rpc *r, int status, const void *res);

#define SWEEP_NS (250 * NS_PER_MS)
#define RELEASE_DELAY_NS (250 * NS_PER_MS)
#define CLEAN_LOOK_NS (250 * NS_PER_MS)

void lease_init(struct tc_client *c)
{
    commits_init(c);
    lost_leases_init(c);
    c->release_timer.fn = release_send;
    c->sweep_timer.fn = sweep_idle;
    c->ack_task.fn = ack_send;
}

void lease_fini(struct tc_client *c)
{
    commits_fini(c);
    lost_leases_fini(c);
    env_defer_cancel(c->env, &c->ack_task);
    env_timer_cancel(c->env, &c->release_timer);
    env_timer_cancel(c->env, &c->sweep_timer);
    env_defer_cancel(c->env, &c->walk.task);
    free(c->walk.asserted.items);
    free(c->walk.list.items);
    free(c->releases.items);
    free(c->acks.items);
}

/* ---- what is held ------------------------------------------------------------------------------------------- */

static bool holds_s_now(struct tc_client *c, const struct inode *i)
{
    return (i->held & LEASE_S) && ((i->gen_term == c->link.gen_term && i->gen_n == c->link.gen_n) || !TC_RULE(GENERATION));
}

bool lease_s_ok(struct tc_client *c, struct inode *i)
{
    if (i->saved || (i->x && i->x->doubt))
        return false;
    if (i->phase >= RECALL_BLOCK && !(i->recall.downgrade && i->phase == RECALL_COMMIT))
        return false;
    if (i->x) /* whose end is sent: it may be S already */
        return i->phase == RECALL_COMMIT && TC_RULE(END_OF_X) ? session_caching(&c->link) : session_valid(&c->link);
    if (i->own)
        return delegation_held(c, i);
    return holds_s_now(c, i) ? session_caching(&c->link) : !S_ISREG(i->attr.mode) && inode_is_exclusive(c, i);
}

bool lease_x_held(struct tc_client *c, const struct inode *i)
{
    return i->x && !i->x->doubt && session_valid(&c->link);
}

/* X, and data may be changed. */
static bool lease_x_ok(struct tc_client *c, struct inode *i)
{
    if (!lease_x_held(c, i))
        return false;
    return i->phase == RECALL_IDLE || i->phase == RECALL_PURGE;
}

bool lease_unbroken(struct tc_client *c, const struct inode *i, uint64_t breaks)
{
    if (i->breaks != breaks)
        return false;
    return i->x ? lease_x_held(c, i) : (i->held & LEASE_S) && session_caching(&c->link);
}

bool abandoned_truncation_waits(struct tc_call *call, struct inode *i)
{
    if (i->recall.abandoned > 0)
        call_wait(call, &i->wq);
    return i->recall.abandoned > 0;
}

bool lease_need_s(struct tc_call *call, struct inode *i)
{
    struct tc_client *c = call->c;

    if (i->view_reused) { /* Those who have it open were permitted to read another version, and would share its page cache. */
        call_finish(call, -TC_E_STALE);
        return true;
    }
    if (abandoned_truncation_waits(call, i))
        return true;
    if (i->recall.paused) {
        call_wait(call, &i->wq);
        return true;
    }
    if (lease_s_ok(c, i) || tc_is_snapshots(i->ino)) /* A list of snapshots is never leased or cached (PROTOCOL 13.14). */
        return false;
    if (lost_lease_wait(call, i))
        return true;
    if (i->getting || i->phase != RECALL_IDLE || env_timer_armed(&i->get_timer) || i->own > OWN_HELD) {
        call_wait(call, &i->wq);
    } else if (!session_valid(&c->link) || !session_caching(&c->link) || i->x || i->own) {
        call_wait(call, &c->link.session_wq);
    } else {
        call_wait(call, &i->wq);
        lease_get(c, i, LEASE_S);
    }
    return true;
}

bool lease_need_x(struct tc_call *call, struct inode *i)
{
    struct tc_client *c = call->c;

    if (abandoned_truncation_waits(call, i))
        return true;
    if (lease_x_ok(c, i))
        return false;
    if (lost_lease_wait(call, i))
        return true;
    if (i->getting || i->phase != RECALL_IDLE || i->commit_inflight || env_timer_armed(&i->get_timer)) {
        call_wait(call, &i->wq);
    } else if (!session_valid(&c->link) || i->x) {
        call_wait(call, &c->link.session_wq);
    } else {
        call_wait(call, &i->wq);
        lease_get(c, i, LEASE_X);
    }
    return true;
}

void lease_wait_clean(struct tc_call *call, struct inode *i)
{
    if (lease_need_s(call, i)) /* the servers do not begin while another has X */
        return;
    call_wait(call, &i->wq);
    if (!i->getting && i->phase == RECALL_IDLE && !env_timer_armed(&i->get_timer))
        lease_get(call->c, i, LEASE_S); /* for its attributes: nothing is recalled when the mark goes */
}

void reader_enter(struct tc_call *call)
{
    if (!call->entered)
        call->ino->readers++;
    call->entered = true;
}

void writer_enter(struct tc_call *call)
{
    if (!call->entered)
        call->ino->writers++;
    call->entered = true;
}

void reader_leave(struct tc_call *call)
{
    struct inode *i = call->ino;

    ASSERT(i->readers > 0);
    i->readers--;
    i->read_gen++;
    lease_hold_used(call->c, i, call->began);
    if (i->phase != RECALL_IDLE)
        recall_progress(call->c, i);
}

void writer_leave(struct tc_call *call)
{
    struct inode *i = call->ino;

    ASSERT(i->writers > 0);
    i->writers--;
    i->read_gen += i->recall.paused; /* Its pages may have been filled behind the purge. */
    lease_hold_used(call->c, i, call->began);
    if (i->phase != RECALL_IDLE)
        recall_progress(call->c, i);
}

void lease_x_used(struct tc_client *c, struct inode *i)
{
    i->x->last_use = env_now(c->env);
    DL_DELETE2(c->x_list, i, x_prev, x_next);
    DL_APPEND2(c->x_list, i, x_prev, x_next);
    if (!env_timer_armed(&c->sweep_timer))
        env_timer_set(c->env, &c->sweep_timer, env_now(c->env) + SWEEP_NS);
}

/* ---- asking ---------------------------------------------------------------------------------------------------- */

static void get_again(struct env_timer *t)
{
    waitq_wake(&container_of(t, struct inode, get_timer)->wq);
}

static void get_later(struct tc_client *c, struct inode *i, uint64_t ns)
{
    i->get_timer.fn = get_again;
    env_timer_set(c->env, &i->get_timer, env_now(c->env) + ns);
}

static void lease_get_done(struct rpc *r, int status, const void *res)
{
    struct inode *i = r->arg;
    struct tc_client *c = r->c;
    const struct entry_res *e = res;
    bool cacheable = false;

    lease_set_getting(i, 0);
    if (status == 0) {
        if (e->has_grant)
            cacheable = lease_take_grant(c, i, &e->grant, r, e->has_attr ? &e->attr : NULL);
        if (e->has_attr)
            inode_take_attr(c, i, &e->attr, cacheable, false);
        i->ungranted = e->has_grant ? 0 : i->ungranted + 1;
        if (!e->has_grant) { /* not now: a recall is under way */
            get_later(c, i, 10 * NS_PER_MS);
        } else {
            if ((session_reads_only(&c->link) || i->write_refused) && i->attr.data_state >= DATA_UNCLEAN)
                get_later(c, i, CLEAN_LOOK_NS);
            waitq_tick(&i->wq); /* before a recall in the same turn takes it away again */
        }
    } else if (status == -TC_E_FENCED) {
        waitq_wake(&i->wq); /* asked in a session that is over */
    } else if (i->saved) { /* others have written, or removed it */
        lost_lease_discard(c, i, status == -TC_E_STALE && !i->files ? 0 : status);
    } else if (status == -TC_E_ROFS && !i->write_refused) { /* Readers can do without the lease, and writers ask once more. */
        i->write_refused = true;
        waitq_wake(&i->wq);
    } else {
        waitq_fail(&i->wq, status);
    }
    recall_progress(c, i);
    inode_unpin(c, i);
}

#define UNGRANTED_MAX 100u /* a second */

/* The leader grants nothing to who holds X. A process before may have got it, and died before it could note that. */
static bool may_hold_x(const struct tc_client *c, const struct inode *i)
{
    return i->ungranted >= UNGRANTED_MAX && session_took_over(&c->link) && S_ISREG(i->attr.mode) &&
           !session_reads_only(&c->link) && !ino_is_view(i->ino);
}

void lease_get(struct tc_client *c, struct inode *i, uint32_t kind)
{
    struct lease_get_req req = {.ino = i->ino};

    if (may_hold_x(c, i)) {
        kind = LEASE_X;
        i->ungranted = 0;
    }
    req.want = kind;
    req.after = kind == LEASE_X && i->saved ? i->saved->x.rec->epoch : 0;
    if (kind == LEASE_X) {
        req.end = i->write_end;
        req.append = i->write_append;
        req.bulk = i->write_bulk;
        req.lock_session = i->saved && i->saved->x.rec->lock_lost ? i->saved->x.lock_session : 0;
    }
    lease_set_getting(i, kind);
    i->get_stamp = i->recall.count;
    inode_pin(i);
    if (kind == LEASE_X)
        RPC(c, MSG_LEASE_GET_X, RPC_MUTATION, lease_get_req, &req, entry_res, lease_get_done, i);
    else
        RPC(c, MSG_LEASE_GET_READ, RPC_READ, lease_get_req, &req, entry_res, lease_get_done, i);
    lease_hold_end(c, i); /* The request waits at the leader behind that recall. */
}

void lease_refuse(struct inode *i, uint64_t gterm, uint64_t gcount)
{
    struct grant_id id = {gterm, gcount}, *mark = &i->refused[gcount >> 63];

    if (grant_id_less(mark, &id))
        *mark = id;
}

static bool is_refused(const struct inode *i, uint64_t gterm, uint64_t gcount)
{
    struct grant_id id = {gterm, gcount};

    return TC_RULE(GRANT_ID) && !grant_id_less(&i->refused[gcount >> 63], &id);
}

void write_lease_granted(struct tc_client *c, struct inode *i)
{
    i->write_granted = i->own_change = ++c->link.own_changes;
}

/*
 * Whether the leader may have replaced this read lease by a grant of the other kind, whose ID cannot be compared with its own. A grant that
 * a log entry has made is known to be current only in the reply that ends the write lease. @r is NULL if that was a delegation.
 */
static bool may_be_replaced(const struct inode *i, const struct grant *g, const struct rpc *r)
{
    if (!r)
        return false;
    return g->gcount & GCOUNT_MEMORY ? r->own_changes < i->write_granted : r->type != MSG_COMMIT;
}

/* An X that was recalled before we knew of it: given back at once. */
static void x_decline(struct tc_client *c, const struct inode *i, const struct grant *g)
{
    struct commit_item *it = tc_calloc(1, sizeof(*it));
    struct commit_req req = {.items = {it, 1}};

    *it = (struct commit_item){.ino = g->ino, .epoch = g->epoch, .gterm = g->gterm, .gcount = g->gcount,
                               .action = i->opens > 0 ? COMMIT_RELEASE_KEEP_O : COMMIT_RELEASE,
                               .data_state = g->was_clean ? DATA_CLEAN : DATA_SETTLED, .unwritten = true};
    RPC(c, MSG_COMMIT, RPC_MUTATION | RPC_URGENT | RPC_HEAP_ARG, commit_req, &req, commit_res, items_done, it);
}

/* An S that comes while a new generation is being entered cannot be used. The leader has it in place of what we had;
 * unless it is given back, it keeps a removed file until the session ends (or the leader asks). What is given back
 * may be named once more, by an answer that grants nothing new; it must not be taken then. */
static void s_decline(struct tc_client *c, struct inode *i, const struct grant *g)
{
    uint32_t keep = i->opens > 0 ? LEASE_O : 0;

    if (i->asserted && (i->held & LEASE_S)) { /* that S goes on, under this id */
        i->gterm = g->gterm;
        i->gcount = g->gcount;
        return;
    }
    lease_queue_release(c, i, g->gterm, g->gcount, g->kind, keep);
    if (i->held & LEASE_S)
        lease_ended(c, i, keep);
    lease_set_held(i, LEASE_DECLINED, keep);
    i->gterm = g->gterm;
    i->gcount = g->gcount;
}

/* May what an answer with this grant says be kept, as far as recalls go? */
static bool lease_counter_ok(const struct inode *i, const struct grant *g)
{
    if (!TC_RULE(RECALL_COUNTER))
        return g->ino == i->ino;
    /* No counter: a change is under way (PROTOCOL 3.2). */
    if (g->ino != i->ino || !g->recall || g->gen_term < i->recall.term)
        return false; /* of before what a newer leader has recalled */
    return g->gen_term > i->recall.term || g->recall >= i->recall.seen;
}

/* X of a directory, or what a grant says of one that is our own: D (delegation.c) is all that there is. */
static bool dir_take_grant(struct tc_client *c, struct inode *d, const struct grant *g, const struct rpc *r, const struct attr *a)
{
    bool refused = is_refused(d, g->gterm, g->gcount) || !r || r->incarnation != c->link.incarnation;

    if (d->own)
        return d->own == OWN_HELD;
    if (!c->writeback || !a || !r || (r->type != MSG_MAKE && r->type != MSG_LEASE_GET_X))
        return false;
    write_lease_granted(c, d);
    if (!holds_s_now(c, d) || !session_caching(&c->link) || d->phase != RECALL_IDLE) /* else what is known of names goes on */
        dir_drop(c, d);
    if (d->held)
        lease_queue_release(c, d, d->gterm, d->gcount, d->held, 0);
    lease_set_held(d, LEASE_GRANTED, LEASE_X);
    d->gterm = g->gterm;
    d->gcount = g->gcount;
    d->barrier = g->barrier;
    d->min_change = MAX(d->min_change, a->change); /* what was asked for before says nothing */
    d->credit = g->credit;
    d->credit_reach = g->credit ? (uint32_t)MIN(g->reach, UINT32_MAX) : 0;
    delegation_begin(c, d);
    refused = refused || delegation_credit_spent(c, g);
    refused = refused || g->gterm < c->link.term_seen; /* A new leader repeated the reply, and our lease list may lack this grant. */
    if (refused) /* recalled before we knew of it */
        delegation_end(c, d);
    return !refused;
}

/*
 * What becomes of a grant, in this order:
 *
 *  - It is another inode's, or of a session that is over: ignored.
 *  - X that is held already: nothing changes. X that was refused: given back. Any other X begins, in place of what was held.
 *  - S or O while X is held: ignored, as X has all that they have.
 *  - It was recalled, or a newer grant may have overtaken it: ignored.
 *  - S that comes during a recall, or between two generations: not used, and given back if nobody else does that.
 *  - Else it takes the place of what was held.
 */
bool lease_take_grant(struct tc_client *c, struct inode *i, const struct grant *g, const struct rpc *r, const struct attr *a)
{
    bool current = g->gen_term == c->link.gen_term && g->gen_n == c->link.gen_n && c->link.gen_term && !c->link.listing;
    bool counter_ok = lease_counter_ok(i, g), same;

    lease_drop_old_s(c, i);
    same = i->held && i->gterm == g->gterm && i->gcount == g->gcount;
    if (g->ino != i->ino || !g->kind || (r && r->mutation && r->session != c->link.session))
        return false;
    if (i->own || (g->kind == LEASE_X && S_ISDIR(a ? a->mode : i->attr.mode)))
        return dir_take_grant(c, i, g, r, a);
    if (g->kind == LEASE_X) {
        if (i->x && (i->x->rec->epoch >= g->epoch || !a))
            return same && counter_ok;
        write_lease_granted(c, i);
        if (is_refused(i, g->gterm, g->gcount) || !a) {
            x_decline(c, i, g);
            return false;
        }
        if (i->held && !same && !(i->held & LEASE_X))
            lease_queue_release(c, i, i->gterm, i->gcount, i->held, 0);
        if (i->x)
            lease_lost(c, i, -TC_E_IO); /* a newer epoch: what we held is over */
        i->write_refused = false;
        rollback_check(c, i, a);
        lease_set_held(i, LEASE_GRANTED, LEASE_X);
        x_new(c, i, g, a);
        if (i->saved && r && (r->type == MSG_LEASE_GET_X || i->saved->judged))
            lost_lease_regained(c, i);
        else
            lost_lease_discard(c, i, -TC_E_LEASE_LOST);
        if (r && r->incarnation != c->link.incarnation) /* it may have been taken before its answer came */
            lease_verify(c, i);
        map_need(&c->link, g->barrier);
        return counter_ok;
    }
    if (i->x)
        return false;
    if (is_refused(i, g->gterm, g->gcount) || g->gterm < c->link.term_seen)
        return false; /* the leader has ended it, or is gone */
    if (!same && i->held && g->gterm == i->gterm && (g->gcount & i->gcount & GCOUNT_MEMORY) && g->gcount < i->gcount)
        return false; /* answers overtook each other: the leader's reference bears the id that we have */
    if (!(same && (i->held & g->kind)) && may_be_replaced(i, g, r))
        return false;
    if (g->kind == LEASE_S && (!current || i->phase != RECALL_IDLE)) {
        if (!same && i->phase == RECALL_IDLE)
            s_decline(c, i, g);
        return false;
    }
    if (same && (i->held & g->kind))
        return g->kind == LEASE_S && counter_ok && holds_s_now(c, i);
    if (!(i->held & LEASE_S))
        i->breaks++;
    lease_set_held(i, LEASE_GRANTED, g->kind | (i->asserted ? i->held & LEASE_S : 0));
    i->gterm = g->gterm;
    i->gcount = g->gcount;
    i->barrier = g->barrier;
    i->gen_term = g->gen_term;
    i->gen_n = g->gen_n;
    map_need(&c->link, g->barrier);
    return g->kind == LEASE_S && counter_ok;
}

/* ---- giving back ------------------------------------------------------------------------------------------------- */

/* The status does not matter: a reference of a session or term that is over is over anyway. */
static void items_done(struct rpc *r, int status TC_UNUSED, const void *res TC_UNUSED)
{
    free(r->arg);
}

void lease_batch_add(struct lease_batch *b, struct lease_item item)
{
    if (b->n == b->cap) {
        b->cap = b->cap ? b->cap * 2 : 16;
        b->items = tc_realloc(b->items, b->cap * sizeof(*b->items));
    }
    b->items[b->n++] = item;
}

static void release_send(struct env_timer *t)
{
    struct tc_client *c = container_of(t, struct tc_client, release_timer);

    for (unsigned at = 0; at < c->releases.n;) {
        unsigned n = MIN(c->releases.n - at, LEASE_ITEMS_MAX);
        struct lease_item *items = tc_malloc(n * sizeof(*items));
        struct lease_release_req req = {.items = {items, n}};

        memcpy(items, c->releases.items + at, n * sizeof(*items));
        RPC(c, MSG_LEASE_RELEASE, RPC_READ | RPC_HEAP_ARG, lease_release_req, &req, empty_msg, items_done, items);
        at += n;
    }
    c->releases.n = 0;
}

void lease_queue_release(struct tc_client *c, struct inode *i, uint64_t gterm, uint64_t gcount, uint32_t kind, uint32_t keep)
{
    lease_refuse(i, gterm, gcount);
    lease_batch_add(&c->releases, (struct lease_item){.ino = i->ino, .gterm = gterm, .gcount = gcount, .kind = kind, .keep = keep});
    if (!env_timer_armed(&c->release_timer))
        env_timer_set(c->env, &c->release_timer, env_now(c->env) + RELEASE_DELAY_NS);
}

void lease_ended(struct tc_client *c, struct inode *i, uint32_t keep)
{
    i->breaks++;
    lease_set_held(i, LEASE_ENDED, keep);
    inode_drop_attr(i);
    if (keep & LEASE_S)
        return;
    i->asserted = false;
    kernel_size_expired(c, i);
    dir_drop(c, i);
    clean_drop(c, i);
    known_drop(c, i);
}

void lease_release(struct tc_client *c, struct inode *i)
{
    ASSERT(!i->x && !i->own);
    if (!i->held)
        return;
    lease_queue_release(c, i, i->gterm, i->gcount, i->held, 0);
    lease_ended(c, i, 0);
}

/* Outside caches of an inode whose lease is over; a new generation waits for it. */
void lease_purge_outside(struct tc_client *c, struct inode *i)
{
    bool pages = i->kernel_pages;

    if (!c->cfg.invalidate_inode || !(pages || outside_attr_or_acl(c, i)))
        return;
    i->kernel_pages = false;
    c->purges += outside_drop(c, i, pages, lease_purged, c);
}

void lease_lost(struct tc_client *c, struct inode *i, int error)
{
    if (!i->x)
        return;
    if (error == 0) {
        lost_lease_retain(c, i);
    } else if (dirty_has_writes(i) || i->x->rec->cut) {
        LOG_ERR("client", "write lease lost; buffered writes were discarded", "ino=%lu blocks=%lu error=%s", (unsigned long)i->ino,
                (unsigned long)i->dirty_blocks, tc_error_name(error));
        discards_add(i, error);
        files_error(i, error, true);
    }
    if (!i->saved)
        dirty_drop(c, i);
    if (i->n_flights && c->link.quorum)
        quorum_fence(c->link.quorum, i->ino); /* they were for the X that is gone */
    x_end(c, i);
    lease_ended(c, i, 0);
    lease_purge_outside(c, i); /* what was lost, and what others write from now on */
    recalls_drop(c, i);
    if (i->kernel_pages)
        recall_purge_now(c, i);
    waitq_wake(&i->wq);
    waitq_wake(&i->io_wq);
}

/* ---- X that is not used any more ------------------------------------------------------------------------------------- */

void lease_end_unasked(struct tc_client *c, struct inode *i)
{
    if (!i->x || i->phase != RECALL_IDLE || i->commit_inflight || i->commit_queued)
        return;
    i->recall.unasked = true;
    recall_progress(c, i);
}

void lease_yield(struct tc_client *c, struct inode *i, bool to_writer)
{
    lease_hold_end(c, i);
    i->recall.yields = i->recall.yields || (to_writer && i->x && i->phase == RECALL_IDLE);
    lease_end_unasked(c, i);
    i->recall.yields = i->recall.yields && i->recall.unasked;
}

#define CUT_HELD_NS (30 * NS_PER_S) /* by whoever writes nothing */

/* May a cut (safe_replace.c) go on being held back, though nothing is written? Below a quota, its effect should show in df. */
static bool cut_waits(struct tc_client *c, const struct inode *i)
{
    return i->x->rec->cut && !c->link.tight && !i->x->below_quota && env_now(c->env) < i->x->cut_at + CUT_HELD_NS && inode_has_writer(i);
}

static void sweep_idle(struct env_timer *t)
{
    struct tc_client *c = container_of(t, struct tc_client, sweep_timer);
    uint64_t now = env_now(c->env);
    struct inode *i, *tmp;
    unsigned n = 0;

    lease_verify_retry(c);
    DL_FOREACH_SAFE2(c->x_list, i, tmp, x_next)
    {
        if (now < i->x->last_use + X_IDLE_NS || ++n > 4096 || !TC_RULE(X_IDLE))
            break;
        if (i->dirty_blocks || i->n_flights || i->writers || i->phase != RECALL_IDLE || i->ask || cut_waits(c, i))
            continue;
        if (i->n_tails && now < i->x->flushed_at + CLEAN_WAIT_NS)
            continue;
        if (c->link.state == SESSION_VALID)
            lease_end_unasked(c, i);
    }
    if (c->x_list)
        env_timer_set(c->env, t, now + SWEEP_NS);
}

/* ---- acknowledgements ---------------------------------------------------------------------------------------------------- */

static void ack_send(struct env_task *t)
{
    struct tc_client *c = container_of(t, struct tc_client, ack_task);
    struct recall_ack_req req;

    if (c->acks.n == 0 || c->purges_before > 0)
        return;
    req = (struct recall_ack_req){.items = {c->acks.items, c->acks.n}};
    RPC(c, MSG_RECALL_ACK, RPC_READ | RPC_URGENT | RPC_HEAP_ARG, recall_ack_req, &req, empty_msg, items_done, c->acks.items);
    c->acks.items = NULL;
    c->acks.n = c->acks.cap = 0;
}

void lease_ack(struct tc_client *c, const struct recall *rc, uint32_t keep)
{
    lease_batch_add(&c->acks, (struct lease_item){.ino = rc->ino->ino, .gterm = rc->gterm, .gcount = rc->gcount, .kind = rc->kind,
                                                  .recall = rc->counter, .keep = keep});
    env_defer(c->env, &c->ack_task);
}

void lease_report_blocked(struct tc_client *c, const struct inode *i)
{
    struct lease_item *item = tc_malloc(sizeof(*item));
    struct recall_ack_req req = {.blocked = {item, 1}};

    *item = (struct lease_item){.ino = i->ino, .gterm = i->gterm, .gcount = i->gcount, .kind = i->held};
    RPC(c, MSG_RECALL_ACK, RPC_READ | RPC_URGENT | RPC_HEAP_ARG, recall_ack_req, &req, empty_msg, items_done, item);
}
