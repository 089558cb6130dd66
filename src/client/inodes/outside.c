/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What may be cached outside (by the kernel): attributes and names, for a short time and under a lease.
 *
 * A time given out never reaches past the caching right (PROTOCOL section 8), and is never longer than
 * OUTSIDE_NS. That bound is what makes the rest simple: whatever cannot be taken back at once has run out a
 * moment later.
 *
 *  - Attributes are taken back by invalidate_inode, which waits for nothing. Those of a regular file are given only
 *    while S alone is held and nobody here has it open: nothing of ours can change them then, and no read() or
 *    append, which go by the size that the kernel has, depends on an answer that a notification made void
 *    (docs/internals/FUSE.md 4; model outside). Of a file that is being made (writeback.h) nobody else knows: its attributes are given.
 *  - dentry_revocation.c revokes directory entries.
 *  - When a generation ends, attributes are taken back, and names are covered by the S that a new leader is told of
 *    (session.c; model caching: outside-list), or run out.
 *
 * A reply under way when something is taken back: the kernel discards attributes older than the notification,
 * and holds the directory's lock over a lookup, or has the entry unhashed (docs/internals/FUSE.md).
 */
#include "client/inodes/kernel_size.h"
#include "client/inodes/dentry_revocation.h"

#include <sys/stat.h>

#define OUTSIDE_NS (150 * NS_PER_MS)
#define TOLD_NS (2 * NS_PER_MS)
#define ACL_STATE_UNKNOWN (ACL_STATE_INHERITED - 1) /* Other states are change numbers. */
#define ACL_STATE_NO_ATTRIBUTES (ACL_STATE_INHERITED - 2)

uint64_t outside_give(struct tc_client *c, uint64_t *given)
{
    uint64_t now = env_now(c->env), until = MIN(c->link.caching_sent + CACHING_NS, now + OUTSIDE_NS);

    if (!c->cfg.invalidate_entry || !c->cfg.invalidate_inode || !session_caching(&c->link) || until <= now)
        return 0;
    *given = MAX(*given, until);
    c->outside.until = MAX(c->outside.until, until);
    return until;
}

bool outside_running(struct tc_client *c, uint64_t given)
{
    return given && env_now(c->env) < given + OUTSIDE_MARGIN_NS;
}

static uint64_t acl_state(const struct inode *i)
{
    return i->attr.xattrs ? i->attr.change : ACL_STATE_NO_ATTRIBUTES;
}

void outside_acl_told(struct inode *i, bool cached)
{
    i->outside.acl_state = cached ? acl_state(i) : ACL_STATE_UNKNOWN;
}

/*
 * The kernel drops its ACLs before it sends a GETATTR, but not when a new name leads to an inode that it knows. A timeout in that reply
 * would make an outdated ACL valid again. Without one, the permission check sends a GETATTR.
 */
static bool would_revive_acl(struct inode *i)
{
    if (i->outside.acl_state == ACL_STATE_INHERITED && i->making)
        i->outside.acl_state = 0;
    return i->outside.acl_state && i->outside.acl_state != acl_state(i);
}

void outside_give_entry(struct tc_client *c, struct inode *i, struct tc_entry *e, bool by_name)
{
    kernel_size_given(i, e->attr.size);
    if (by_name && would_revive_acl(i))
        return;
    if (!i->attr_cached || !lease_s_ok(c, i) || i->recall.list || i->phase != RECALL_IDLE || i->hidden || outside_revoking(i))
        return;
    e->fresh = i->making;
    if (!S_ISDIR(i->attr.mode) && !i->making && (i->x || i->opens > 0 || i->getting == LEASE_X))
        return;
    if (!i->own && !i->making && !(i->held & LEASE_S)) /* it is sole (delegation.c): nobody would take them back */
        return;
    inode_attr(i, &e->attr); /* as they are now, not as they were when the answer was found */
    kernel_size_given(i, e->attr.size);
    e->attr_until = outside_give(c, &i->outside.attr_given);
    i->outside.attr_gives += e->attr_until != 0;
}

/*
 * A size given out makes the kernel cut its pages there, if it had another; and it does so only when it gets at the
 * page, which may be locked under a READ that we hold back until we have the lease again. Then it would cut what
 * that READ brings, which is longer by then. So the size of a file that is open here is told under the lease only, and
 * not any more once a recall has begun; and when the recall is through, answers that the kernel has not yet looked
 * at are void by its notification (docs/internals/FUSE.md 3.6).
 */
bool outside_told(const struct tc_client *c, const struct inode *i)
{
    return c->cfg.invalidate_inode && i->opens > 0 && i->attr_known && S_ISREG(i->attr.mode);
}

void outside_tell(struct tc_client *c, struct inode *i, uint64_t size)
{
    if (!outside_told(c, i) || (i->outside.told && i->outside.told_size == size))
        return;
    i->outside.told = true;
    i->outside.told_size = size;
    i->outside.told_at = env_now(c->env);
}

/* An answer made void costs whoever asked the news that it bore: so that is given a moment to arrive. */
bool outside_settling(struct tc_client *c, const struct inode *i, uint64_t *ret_until)
{
    *ret_until = i->outside.told_at + TOLD_NS;
    return i->outside.told && i->opens > 0 && env_now(c->env) < *ret_until;
}

bool outside_caches(const struct tc_file *f)
{
    return !f || f->mapped || !(f->flags & TC_OPEN_UNCACHED);
}

static bool is_mappable(const struct tc_file *f)
{
    return (f->flags & TC_OPEN_READ) && (f->flags & TC_OPEN_WRITE);
}

void outside_file_opened(struct tc_file *f)
{
    struct inode *i = f->ino;

    if (!is_mappable(f))
        return;
    DL_APPEND2(i->c->outside.mappable, f, mappable_prev, mappable_next);
    i->outside.mappable++;
    i->c->outside.paged_mappable += i->outside.paged;
}

void outside_file_closed(struct tc_file *f)
{
    struct inode *i = f->ino;

    if (!f->mappable_prev)
        return;
    DL_DELETE2(i->c->outside.mappable, f, mappable_prev, mappable_next);
    i->outside.mappable--;
    i->c->outside.paged_mappable -= i->outside.paged;
}

void outside_set_paged(struct inode *i, bool paged)
{
    i->c->outside.paged_mappable -= i->outside.paged ? i->outside.mappable : 0;
    i->outside.paged = paged;
    i->c->outside.paged_mappable += paged ? i->outside.mappable : 0;
}

static void pages_given(struct inode *i)
{
    if (!i->kernel_pages) /* The earlier ones have been invalidated. */
        i->outside.holes_start = i->outside.holes_end = 0;
    i->kernel_pages = true;
}

void outside_hole(struct inode *i, uint64_t start, uint64_t end)
{
    struct inode_outside *o = &i->outside;

    if (start >= end)
        return;
    pages_given(i);
    o->holes_start = o->holes_end ? MIN(o->holes_start, start) : start;
    o->holes_end = MAX(o->holes_end, end);
}

struct tc_file *outside_mappable(const struct inode *i)
{
    struct tc_file *f, *found = NULL;

    DL_FOREACH(i->files, f)
    {
        if (is_mappable(f) && (!found || f->failed))
            found = f;
    }
    return found;
}

bool outside_may_be_dirty(const struct inode *i)
{
    return i->c->cfg.invalidate_inode && i->kernel_pages && outside_mappable(i);
}

bool outside_may_fill_hole(const struct inode *i, uint64_t start, uint64_t end)
{
    if (!i->c->cfg.write_back_pages)
        return false;
    if (i->c->purges_before > 0) /* Nothing is known about the pages of the previous daemon until they are gone. */
        return outside_mappable(i) != NULL;
    return i->outside.holes_end > start && i->outside.holes_start < end && outside_may_be_dirty(i);
}

bool outside_needs_write_lease(const struct inode *i)
{
    struct attr attr;

    if (!i->range_locked || !i->c->cfg.invalidate_inode)
        return false;
    inode_attr(i, &attr);
    return i->range_start < attr.size;
}

bool outside_holds_locked_pages(const struct inode *i)
{
    return i->kernel_pages && outside_needs_write_lease(i);
}

void outside_data(const struct tc_call *call)
{
    if (outside_caches(call->file))
        pages_given(call->ino);
}

static void discarded(void *arg)
{
    struct inode *i = arg;

    if (--i->outside.discarding == 0)
        waitq_wake(&i->io_wq);
    inode_unpin(i->c, i);
}

void outside_discard(struct tc_client *c, struct inode *i, uint64_t off, uint64_t len)
{
    if (!c->cfg.invalidate_inode)
        return;
    i->outside.discarding++;
    inode_pin(i);
    c->cfg.invalidate_inode(c->cfg.arg, i->ino, off, len, discarded, i);
}

static void stores_voided(void *arg)
{
    struct inode *i = arg;

    i->outside.voiding--;
    i->outside.page_era++;
    discarded(i);
}

void outside_void_stores(struct tc_client *c, struct inode *i)
{
    i->outside.page_era++;
    if (!c->cfg.invalidate_inode || !outside_mappable(i))
        return;
    i->outside.voiding++;
    i->outside.discarding++;
    inode_pin(i);
    c->cfg.invalidate_inode(c->cfg.arg, i->ino, 0, UINT64_MAX, stores_voided, i);
}

/* The lookup count is not consulted: after a takeover it lacks the references that the previous daemon handed out. */
bool outside_attr(struct tc_client *c, const struct inode *i)
{
    return outside_running(c, i->outside.attr_given);
}

/* The kernel keeps an ACL until the attributes are invalidated or refreshed, and fgetxattr() refreshes nothing. */
bool outside_attr_or_acl(struct tc_client *c, const struct inode *i)
{
    return i->opens > 0 || outside_attr(c, i);
}

/* Attributes being taken back. */
struct attr_drop {
    struct inode *ino; /* pinned */
    uint64_t gives;    /* as it began: none since, none are outside when it is done */
    void (*done)(void *arg);
    void *arg;
    struct attr_drop *prev, *next;
};

static void attr_dropped(void *arg)
{
    struct attr_drop *d = arg;
    struct inode *i = d->ino;

    DL_DELETE(i->c->outside.attr_drops, d);
    if (i->outside.attr_gives == d->gives)
        i->outside.attr_given = 0;
    d->done(d->arg);
    inode_unpin(i->c, i);
    free(d);
}

unsigned outside_drop(struct tc_client *c, struct inode *i, bool pages, void (*done)(void *arg), void *arg)
{
    bool attr = !pages || outside_attr(c, i);

    if (attr) { /* on their own: pieces of a range may be superseded by requests before they have run */
        struct attr_drop *d = tc_malloc(sizeof(*d));

        *d = (struct attr_drop){.ino = i, .gives = i->outside.attr_gives, .done = done, .arg = arg};
        DL_APPEND(c->outside.attr_drops, d);
        inode_pin(i);
        c->cfg.invalidate_inode(c->cfg.arg, i->ino, 0, 0, attr_dropped, d);
    }
    if (pages)
        c->cfg.invalidate_inode(c->cfg.arg, i->ino, 0, UINT64_MAX, done, arg);
    return (unsigned)attr + (unsigned)pages;
}

static void all_ran_out(struct env_timer *t)
{
    struct tc_client *c = container_of(t, struct tc_client, outside.timer);

    if (c->purges == 0 && c->link.listing)
        lease_list(c);
}

uint64_t outside_uncovered_until(struct tc_client *c, const struct inode *i)
{
    if (!outside_running(c, c->outside.until) || i->asserted || i->own == OWN_HELD)
        return 0;
    return MAX(outside_names(c, i) ? i->dentries.given_until : 0, outside_attr(c, i) && !i->x ? i->outside.attr_given : 0);
}

void outside_list_after(struct tc_client *c, uint64_t until)
{
    c->outside.timer.fn = all_ran_out;
    env_timer_set(c->env, &c->outside.timer, until + OUTSIDE_MARGIN_NS);
}

void outside_fini(struct tc_client *c)
{
    struct attr_drop *d, *next_attr;

    DL_FOREACH_SAFE(c->outside.attr_drops, d, next_attr)
    {
        free(d);
    }
    outside_names_fini(c);
    env_timer_cancel(c->env, &c->outside.timer);
    env_timer_cancel(c->env, &c->follow.timer);
}
