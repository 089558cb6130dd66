/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Recovers buffered writes after their write lease was lost (PROTOCOL 3.8). The unflushed data stays in the inode (inode.saved), and the
 * lease is requested again. The data is then flushed under the new lease, unless another client has written to the file meanwhile or the
 * servers are too old to tell. A changed size or mtime and a deferred truncation are retained along with the data.
 *
 *   write lease ──lost──► retained ──no writes in flight, lease granted──► write lease, with the data dirty as before
 *                            └───────refused: another client has written──► data discarded, an error for each open file
 *
 * Until the outcome is known, the inode has no lease and calls on it wait. Blocks whose writes missed their quorum become dirty again, the
 * request is retried every 250 ms, and late replies to commits and truncates are applied to the retained state.
 *
 * This file also verifies write leases that *may* have been revoked while the client was suspended (2.9). Such a lease is in doubt, and is
 * not used until the leader has accepted a commit (an update of the size and times) under it. If it has writes in flight, all of this
 * client's requests to storage nodes are held back until then. inodes.h has the interface.
 */
#include "client/inodes/discards.h"
#include "client/inodes/inodes.h"

#include "common/base/log.h"
#include "common/base/test_rules.h"

#define SAVED_AGAIN_NS (250 * NS_PER_MS)

bool inode_unsaved(const struct inode *i)
{
    const struct xlease *x = i->x;

    if (!x)
        return i->saved;
    return dirty_has_writes(i) || x->truncating || x->rec->cut || x->rec->size > MAX(x->rec->committed_size, x->rec->size_acked);
}

void lost_lease_retain(struct tc_client *c, struct inode *i)
{
    struct lost_lease *s;

    ASSERT(i->x && !i->saved);
    i->losses++;
    dirty_drop_rewrites(c, i);
    if (!inode_unsaved(i))
        return;
    s = tc_calloc(1, sizeof(*s));
    s->x = *i->x;
    s->x.doubt = 0;
    s->x.held_back = false;
    s->x.truncating = s->x.truncating || (s->x.passed_epoch && s->x.passed_epoch == s->x.rec->epoch); /* Its reply judges the data. */
    s->gterm = i->gterm;
    s->gcount = i->gcount;
    s->ino = i;
    i->saved = s;
    DL_APPEND(c->loss.saved, s);
    if (!env_timer_armed(&c->loss.timer))
        env_timer_set(c->env, &c->loss.timer, env_now(c->env) + SAVED_AGAIN_NS);
}

static void lost_lease_free(struct tc_client *c, struct inode *i)
{
    struct lost_lease *s = TAKE(i->saved);

    DL_DELETE(c->loss.saved, s);
    lease_record_end(c, i, s->x.rec);
    free(s);
}

void lost_lease_discard(struct tc_client *c, struct inode *i, int error)
{
    if (!i->saved)
        return;
    if (error && dirty_has_writes(i)) {
        LOG_ERR("client", "buffered writes were lost; the application gets an error", "ino=%lu blocks=%lu error=%s", (unsigned long)i->ino,
                (unsigned long)i->dirty_blocks, tc_error_name(error));
        c->stats.errors++;
        discards_add(i, -TC_E_IO);
        files_error(i, -TC_E_IO, true);
        i->last_write.epoch = 0; /* The loss is reported only once. */
    }
    lost_lease_free(c, i);
    dirty_drop(c, i);
    waitq_wake(&i->wq);
    waitq_wake(&i->io_wq);
}

bool lost_lease_wait(struct tc_call *call, struct inode *i)
{
    if (!i->saved && !(i->x && i->x->doubt))
        return false;
    call_wait(call, session_valid(&call->c->link) ? &i->wq : &call->c->link.session_wq);
    lost_lease_reacquire(call->c, i);
    return true;
}

void lost_lease_reacquire(struct tc_client *c, struct inode *i)
{
    if (!i->saved || i->saved->x.truncating || (i->saved->x.rec->cut && i->commit_inflight) || i->n_flights || i->getting ||
        i->phase != RECALL_IDLE || !session_valid(&c->link) || env_timer_armed(&i->get_timer))
        return;
    if (c->link.level < LEVEL_SLEEP) /* Older servers cannot tell whether another client has written. */
        lost_lease_discard(c, i, -TC_E_SESSION_EXPIRED);
    else if (i->saved->x.rec->lock_lost && (c->link.level < LEVEL_FENCING || !i->saved->x.lock_session))
        lost_lease_discard(c, i, -TC_E_LEASE_LOST); /* Nobody can tell whether another client has taken the lock. */
    else
        lease_get(c, i, LEASE_X);
}

/* ---- verifying leases that may have been revoked (PROTOCOL 2.9) ---- */

void lease_verify(struct tc_client *c, struct inode *i)
{
    if (!TC_RULE(TOLD))
        return;
    if (i->n_flights && !i->x->held_back) { /* Only writes in flight must be held back, because no new ones start. */
        i->x->held_back = true;
        c->link.n_doubts++;
    }
    i->x->doubt = c->link.incarnation;
    c->loss.doubted = true;
    if (!i->x->truncating && !c->loss.learning) /* Otherwise lease_verify_retry() sends the commit later. */
        lease_commit(c, i);
}

void lease_verify_all(struct tc_client *c)
{
    struct inode *i, *tmp;

    DL_FOREACH_SAFE2(c->x_list, i, tmp, x_next)
    {
        lease_verify(c, i);
    }
}

void lease_verify_retry(struct tc_client *c)
{
    struct inode *i, *tmp;

    if (!c->loss.doubted || c->loss.learning)
        return;
    c->loss.doubted = false;
    DL_FOREACH_SAFE2(c->x_list, i, tmp, x_next)
    {
        c->loss.doubted = c->loss.doubted || i->x->doubt;
        if (i->x->doubt && !i->x->truncating)
            lease_commit(c, i);
    }
}

void lease_verify_done(struct tc_client *c, struct inode *i)
{
    i->x->doubt = 0;
    if (!i->x->held_back)
        return;
    i->x->held_back = false;
    ASSERT(c->link.n_doubts > 0);
    if (--c->link.n_doubts == 0 && c->link.quorum)
        quorum_session_changed(c->link.quorum, false);
}

static void lost_leases_tick(struct env_timer *t)
{
    struct tc_client *c = container_of(t, struct tc_client, loss.timer);
    struct lost_lease *s, *tmp;

    DL_FOREACH_SAFE(c->loss.saved, s, tmp)
    {
        lost_lease_reacquire(c, s->ino);
    }
    if (c->loss.saved)
        env_timer_set(c->env, t, env_now(c->env) + SAVED_AGAIN_NS);
}

void lost_leases_init(struct tc_client *c)
{
    c->loss.timer.fn = lost_leases_tick;
}

void lost_leases_retry(struct tc_client *c)
{
    if (c->loss.saved)
        env_timer_set(c->env, &c->loss.timer, env_now(c->env));
}

void lost_leases_fini(struct tc_client *c)
{
    env_timer_cancel(c->env, &c->loss.timer);
}

/* Whether a newer version of @block than that in @f is dirty, in flight or already stored. */
static bool flight_outdated(const struct inode *i, const struct flight *f, uint64_t block)
{
    const struct extent *e = ext_find(i, block);
    const struct flight *o;

    if ((e && e->dirty) || (f->stale[(block - f->first) / 8] & (1u << (block - f->first) % 8)))
        return true;
    DL_FOREACH2(*flights_near(i, block), o, near_next)
    {
        if (o->ino == i && o->w.vepoch == f->w.vepoch && o->w.vseq > f->w.vseq && block >= o->first && block < o->first + o->w.count)
            return true;
    }
    return false;
}

/* Makes the blocks of a write that missed its quorum dirty again, except those that have a newer version or that nobody wrote. */
void lost_lease_redirty(struct tc_client *c, struct inode *i, const struct flight *f)
{
    uint64_t at = f->first, end = f->first + f->w.count;

    while (at < end && !f->anew) {
        uint64_t from = at;

        while (at < end && !flight_outdated(i, f, at))
            at++;
        if (at > from)
            dirty_write(c, i, f->w.zero ? NULL : f->w.data, f->w.data_off + (size_t)(from - f->first) * BLOCK_SIZE,
                        (size_t)(at - from) * BLOCK_SIZE, from * BLOCK_SIZE);
        else
            at++;
    }
}

void flights_supersede(struct tc_client *c, struct inode *i)
{
    for (struct flight *f = i->flights; f; f = f->next) {
        if (f->anew)
            continue;
        lost_lease_redirty(c, i, f);
        memset(f->stale, UINT8_MAX, sizeof(f->stale));
        f->stamp = 0; /* The blocks stay in the takeover state until their next write has ended. */
    }
}

void lost_lease_regained(struct tc_client *c, struct inode *i)
{
    const struct xlease *old = &i->saved->x;
    struct xlease *x = i->x;

    LOG_INFO("client", "write lease reacquired; flushing buffered writes", "ino=%lu blocks=%lu", (unsigned long)i->ino,
             (unsigned long)i->dirty_blocks);
    x->rec->size = MAX(x->rec->size, old->rec->size);
    x->rec->size_max = MAX(x->rec->size, old->rec->size_max);
    if (old->rec->cut) { /* The servers still have the content from before the deferred truncation (PROTOCOL 5.6). */
        x->rec->cut = MAX(old->rec->cut, x->rec->size + 1);
        x->cut_at = old->cut_at;
        x->cut_time = old->cut_time;
        x->has_cut_uid = old->has_cut_uid;
        x->cut_uid = old->cut_uid;
        x->rec->truncate_skips_version = old->rec->truncate_skips_version;
        x->rec->data_end = 0;
        x->rec->size = old->rec->size;
    }
    if (old->rec->meta_dirty)
        x->rec->mtime = old->rec->mtime;
    x->rec->meta_dirty = x_differs(x->rec);
    x->rec->wrote = true;
    x->rec->lock_lost = old->rec->lock_lost; /* This lease may be lost too before the data is flushed. */
    x->lock_session = old->lock_session;
    lost_lease_free(c, i);
    if (!i->dirty_blocks && x->rec->meta_dirty)
        lease_commit(c, i); /* Only the size or the time has changed. */
}

void lost_lease_commit_done(struct tc_client *c, struct inode *i, const struct commit_item *it, const struct attr *a)
{
    struct xlease *x = i->saved ? &i->saved->x : NULL;

    if (!x || !x->rec->cut || x->rec->epoch != it->epoch)
        return;
    if (a && a->epoch > it->epoch) { /* The truncation was committed before the lease was lost. */
        x->rec->epoch = a->epoch;
        x->rec->cut = 0;
        x->rec->size_acked = 0;
        x->rec->committed_size = it->size;
    }
    lost_lease_reacquire(c, i);
}

bool lost_lease_truncate_done(struct tc_client *c, struct inode *i, uint64_t was, const struct rpc *r, const struct entry_res *e)
{
    struct xlease *x;

    if (!i->saved || i->saved->x.rec->epoch != was || !i->saved->x.truncating)
        return false;
    x = &i->saved->x;
    x->truncating = false;
    if (e) {
        dirty_truncate(c, i, e->attr.size);
        x_truncated(x, &e->attr);
    }
    if (e && r->session == c->link.session && (e->grant.gterm != i->saved->gterm || e->grant.gcount != i->saved->gcount)) {
        /* The truncate acquired a new write lease, possibly from a client that had written. */
        i->saved->judged = e->written && e->written <= was;
        if (!i->saved->judged)
            lost_lease_discard(c, i, -TC_E_LEASE_LOST);
        return false;
    }
    if (e) /* The truncate was applied before the lease was lost. */
        x->rec->epoch = e->attr.epoch;
    lost_lease_reacquire(c, i);
    return true;
}
