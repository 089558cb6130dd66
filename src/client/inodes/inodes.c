/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The table of inodes: attributes by the rule of the newer change, and references. Eviction is in evict.c.
 */
#include "client/inodes/dentry_revocation.h"
#include "client/writeback/writeback.h"

#include <sys/stat.h>

#include "common/base/test_rules.h"
#include "common/base/work.h"
#include "namespace/extras.h"

static void inode_check_dead(struct tc_client *c, struct inode *i);

struct inode *inode_find(struct tc_client *c, uint64_t ino)
{
    struct inode *i;

    HASH_FIND(hh, c->inodes, &ino, sizeof(ino), i);
    return i;
}

/* A grant that was recalled may still be on its way. Ids of one kind grow over all inodes, so one mark does for all that
 * are forgotten; what else it meets is asked for again. */
static void refused_keep(struct tc_client *c, const struct inode *i)
{
    for (unsigned n = 0; n < 2; n++) {
        if (grant_id_less(&c->refused[n], &i->refused[n]))
            c->refused[n] = i->refused[n];
    }
}

void inode_free(struct tc_client *c, struct inode *i)
{
    outside_names_forget(i);
    if (i->locks)
        c->lock_hooks->free(c, i);
    dir_drop(c, i);
    readahead_drop(c, i);
    clean_drop(c, i);
    ASSERT(i->n_ext == 0 && !i->flights);
    refused_keep(c, i);
    c->own_count = MAX(c->own_count, i->own_count);
    c->link.forgotten_change = MAX(c->link.forgotten_change, i->own_change);
    env_timer_cancel(c->env, &i->get_timer);
    env_timer_cancel(c->env, &i->recall.drain_timer);
    free(i->ext);
    c->n_dirs -= i->dir != NULL;
    free(i->dir);
    free(i->attr.horizons.items);
    free(i->attr.bases.items);
    ASSERT(c->extras_bytes >= i->attr.extras.n);
    c->extras_bytes -= i->attr.extras.n;
    free((void *)i->attr.extras.p);
    if (c->walk.next == i)
        c->walk.next = i->hh.next;
    HASH_DELETE(hh, c->inodes, i);
    DL_DELETE2(c->lru, i, lru_prev, lru_next);
    c->n_inodes--;
    free(i);
}

struct inode *inode_get(struct tc_client *c, uint64_t ino)
{
    struct inode *i = inode_find(c, ino);

    ASSERT(ino != 0);
    if (i) {
        if (c->lru->lru_prev != i) {
            DL_DELETE2(c->lru, i, lru_prev, lru_next);
            DL_APPEND2(c->lru, i, lru_prev, lru_next);
        }
        return i;
    }
    evict_for_new(c);
    i = tc_calloc(1, sizeof(*i));
    i->ino = ino;
    i->c = c;
    i->outside.acl_state = c->cfg.generation > 1 ? ACL_STATE_INHERITED : 0;
    i->drops = c->walk.drops;
    i->own_count = c->own_count; /* Files can still name a delegation that it had before an eviction. */
    i->write_granted = c->link.forgotten_change;
    memcpy(i->refused, c->refused, sizeof(i->refused));
    HASH_ADD(hh, c->inodes, ino, sizeof(ino), i);
    DL_APPEND2(c->lru, i, lru_prev, lru_next);
    c->n_inodes++;
    return i;
}

void inode_pin(struct inode *i)
{
    i->pins++;
}

void inode_unpin(struct tc_client *c, struct inode *i)
{
    ASSERT(i->pins > 0);
    i->pins--;
    if (i->pins == 0 && i->attr_known && i->attr.nlink == 0)
        inode_check_dead(c, i);
}

/* Something here has the inode open: it is kept, and what ends another lease leaves O. */
void inode_opened(struct inode *i)
{
    inode_pin(i);
    i->opens++;
    /* The kernel refers to whatever it has open, even if it looked the inode up through a previous daemon. Counting that
     * reference means that an inode with cached pages keeps a lookup count above zero until the kernel evicts it. */
    if (i->c->cfg.invalidate_inode && i->lookups == 0)
        i->lookups = 1;
}

/* An outdated dentry can make the kernel keep a deleted file indefinitely, so its lease must not wait for that. */
static bool is_wanted_back(const struct inode *i)
{
    return i->orphan_asked && S_ISREG(i->attr.mode) && i->attr.nlink == 0 && !i->x;
}

void inode_closed(struct tc_client *c, struct inode *i)
{
    ASSERT(i->opens > 0);
    i->opens--;
    i->view_reused = i->view_reused && i->opens > 0;
    if (i->opens == 0 && i->held == LEASE_O && i->phase == RECALL_IDLE) {
        lease_release(c, i);
    } else if (i->opens == 0 && i->held && i->phase == RECALL_IDLE && is_wanted_back(i)) {
        lease_release(c, i);
        lease_purge_outside(c, i);
    }
    inode_unpin(c, i);
}

void inodes_fini(struct tc_client *c)
{
    struct inode *i, *tmp;

    HASH_ITER(hh, c->inodes, i, tmp)
    {
        flights_drop(i);
        lost_lease_discard(c, i, 0);
        dirty_drop(c, i);
        if (i->x)
            x_end(c, i);
        recalls_fini(c, i);
        free(i->kernel.size_update);
        inode_free(c, i);
    }
    dirs_fini(c);
    env_defer_cancel(c->env, &c->forgets.task);
    free(c->forgets.items);
    env_defer_cancel(c->env, &c->evict.task);
}

/* @from may point to what @to owns. A reply that lacks the extras, such as a repeated one, leaves those of the same state. */
static void attr_copy(struct tc_client *c, struct attr *to, const struct attr *from)
{
    const bool same = !from->extras.n && from->change == to->change && from->change > 1 && !(from->change & CHANGE_LOCAL) &&
                      from->below == to->below;
    const struct wire_bin source = same ? to->extras : from->extras;
    struct wire_bin extras = {};
    struct base *bases = bases_copy(from);
    struct horizon *h = NULL;

    if (from->horizons.n) {
        h = tc_malloc(from->horizons.n * sizeof(*h));
        memcpy(h, from->horizons.items, from->horizons.n * sizeof(*h));
    }
    if (source.n && source.n <= EXTRAS_MAX)
        extras = (struct wire_bin){tc_memdup(source.p, source.n), source.n};
    c->extras_bytes += (uint64_t)extras.n - to->extras.n;
    if (extras.n > to->extras.n)
        evict_for_new(c);
    free((void *)to->extras.p);
    free(to->horizons.items);
    free(to->bases.items);
    *to = *from;
    to->extras = extras;
    to->horizons.items = h;
    to->bases.items = bases;
}

void inode_take_attr(struct tc_client *c, struct inode *i, const struct attr *a, bool cacheable, bool own_mutation)
{
    if (a->ino != i->ino)
        return;
    if (ino_is_view(i->ino) && i->files && i->attr_known && a->below > i->attr.below)
        i->view_reused = true;
    /* What is written from here on is later. Else the group keeps this time, and stat() here said another one. */
    session_see_ctime(&c->link, a->ctime);
    /* Answers to our own mutations do not say so, and may be newer than the one that did. */
    if (i->x && i->phase == RECALL_COMMIT && (a->epoch > i->x->rec->epoch || (a->epoch == i->x->rec->epoch && (a->flags & ATTR_FREE))))
        i->x->over = true;
    if (own_mutation)
        i->own_change = ++c->link.own_changes;
    if (own_mutation && a->change > i->min_change && TC_RULE(OWN_CHANGE))
        i->min_change = a->change;
    if (i->attr_known && a->change < i->attr.change && TC_RULE(CHANGE))
        return;
    if (a->change < i->min_change)
        cacheable = false;
    if (i->attr_known && a->parent != i->attr.parent)
        dir_moved(i);
    rollback_note_attr(i, a);
    attr_copy(c, &i->attr, a);
    i->alone = i->alone && a->nlink == 0;
    i->attr_known = true;
    if (cacheable)
        i->attr_cached = true;
    if (i->x && a->mtime > i->x->rec->mtime && !i->x->rec->meta_dirty)
        i->x->rec->mtime = a->mtime;
    if (a->nlink == 0)
        inode_check_dead(c, i);
}

/*
 * The next session's answers are all newer than what is known here, whatever their change says: the group may have been
 * restored from a dump, where changes are lower. 1 is below every change but genesis', and none of those remembered.
 */
void inode_changes_anew(struct inode *i)
{
    i->min_change = i->made_change = i->killed_change = i->caps_change = 0;
    i->attr.change = MIN(i->attr.change, 1u);
}

void inode_drop_attr(struct inode *i)
{
    i->attr_cached = false;
}

/* Another epoch has begun that is not of this client, or nobody held X: the end of its X is committed, and the answer
 * that says so is under way. What was answered since is newer than what the X had. */
bool x_is_over(const struct inode *i)
{
    return i->x && i->phase == RECALL_COMMIT && TC_RULE(END_OF_X) && i->x->over;
}

/* An uncommitted mtime is also the ctime if a write has set it. One that utimes has set is the committed one, or is about to be. */
static void attr_set_mtime(const struct inode *i, const struct lease_record *rec, struct attr *a)
{
    const struct link *l = &i->c->link;
    uint64_t now = MAX(l->last_time, (uint64_t)((int64_t)env_now(l->env) + l->time_offset));

    a->mtime = rec->mtime;
    if (rec->mtime != rec->committed_mtime && rec->mtime <= now)
        a->ctime = MAX(a->ctime, rec->mtime);
}

void inode_attr(const struct inode *i, struct attr *ret)
{
    *ret = i->attr;
    ret->horizons.items = NULL;
    ret->horizons.n = 0;
    ret->bases.items = NULL;
    ret->bases.n = 0;
    ret->extras = (struct wire_bin){};
    if (i->saved) {
        ret->size = i->saved->x.rec->size;
        attr_set_mtime(i, i->saved->x.rec, ret);
    }
    if (i->x && !x_is_over(i)) {
        ret->size = i->hidden ? MIN(i->x->rec->size, i->shown_size) : i->x->rec->size;
        if (i->x->rec->meta_dirty)
            attr_set_mtime(i, i->x->rec, ret);
        if (i->x->rec->new_blocks > 0)
            ret->blocks += (uint64_t)i->x->rec->new_blocks;
        else
            ret->blocks -= MIN(ret->blocks, (uint64_t)-i->x->rec->new_blocks);
    }
    ret->blocks += i->unacked_data;
    if (ret->blocks == 0 && outside_may_fill_hole(i, 0, ret->size)) /* tar --sparse takes a file without blocks for one large hole. */
        ret->blocks = 1;
    /* Blocks that are overwritten count twice until acknowledged, and for good if a storage node had missed the first write. */
    if (S_ISREG(ret->mode))
        ret->blocks = MIN(ret->blocks, (ret->size + BLOCK_SIZE - 1) / BLOCK_SIZE);
}

void inode_entry(struct inode *i, struct tc_entry *ret)
{
    *ret = (struct tc_entry){.ino = i->ino};
    inode_attr(i, &ret->attr);
    if (ret->attr.ino == 0)
        ret->attr.ino = i->ino;
}

bool tc_is_snapshots(uint64_t ino)
{
    return ino >> INO_VIEW_SLOT == INO_VIEW >> INO_VIEW_SLOT;
}

bool inode_has_writer(const struct inode *i)
{
    const struct tc_file *f;

    DL_FOREACH(i->files, f)
    {
        if (f->flags & TC_OPEN_WRITE)
            return true;
    }
    return false;
}

/* nlink went to 0 and nobody has it open: nothing of it needs keeping. */
static void inode_check_dead(struct tc_client *c, struct inode *i)
{
    if (!i->attr_known || i->attr.nlink > 0 || i->lookups > 0 || i->opens > 0 || i->pins > 0 || i->phase != RECALL_IDLE || !i->held)
        return;
    if (i->own) {
        delegation_end(c, i);
    } else if (i->x) {
        if (i->n_flights || i->commit_inflight)
            return; /* the idle release finds it */
        if (i->alone || !TC_RULE(REMOVED_READ)) { /* else it is written out for who still reads it */
            dirty_drop(c, i);
            i->x->rec->cut = 0;
        }
        if (c->link.tight) /* its room is wanted; else its end goes with those of others that are not used any more: nobody waits */
            lease_end_unasked(c, i);
    } else {
        lease_release(c, i);
    }
}

void tc_forget(struct tc_client *c, uint64_t ino, uint64_t n)
{
    struct inode *i = inode_find(c, ino);

    if (!i)
        return;
    i->lookups -= MIN(n, i->lookups);
    if (i->lookups == 0 && i->kernel_holds) {
        i->kernel_holds = false;
        inode_closed(c, i);
    } else if (i->lookups == 0) {
        inode_check_dead(c, i);
    }
}

static void forgets_run(struct env_task *t)
{
    struct tc_client *c = container_of(t, struct tc_client, forgets.task);

    for (const struct work_budget budget = work_budget(); c->forgets.n > 0 && work_left(&budget);) {
        const struct forgotten f = c->forgets.items[--c->forgets.n];

        work_count(WORK_ITEMS, 4);
        tc_forget(c, f.ino, f.n);
    }
    if (c->forgets.n > 0) {
        env_defer(c->env, t);
        return;
    }
    free(TAKE(c->forgets.items));
    c->forgets.cap = 0;
}

void tc_forget_later(struct tc_client *c, uint64_t ino, uint64_t n)
{
    if (c->forgets.n == c->forgets.cap) {
        c->forgets.cap = 2 * c->forgets.cap + 1024;
        c->forgets.items = tc_realloc(c->forgets.items, c->forgets.cap * sizeof(*c->forgets.items));
    }
    c->forgets.items[c->forgets.n++] = (struct forgotten){ino, n};
    c->forgets.task.fn = forgets_run;
    env_defer(c->env, &c->forgets.task);
}

bool tc_referenced(struct tc_client *c, uint64_t ino)
{
    const struct inode *i = inode_find(c, ino);

    /* A FORGET for references that were lost with an evicted inode may have cancelled the one whose answer is on its way. */
    return i && (i->lookups > 0 || (c->evict.lookups_lost && i->attr.nlink > 0 && outside_attr(c, i)));
}
