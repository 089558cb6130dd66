/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Leases in a leader's memory: references, generations, lists. Queues and recalls are in lease_queue.c.
 *
 * Invariant: an inode struct exists while it has a reference, a queue, a recovery wait or a reap.
 */
#include "meta/server/lease_internal.h"

#include "common/base/test_rules.h"

#include <utlist.h>

static void inode_free(struct leases *l, struct lease_inode *i);

struct leases *leases_new(uint64_t term)
{
    struct leases *l = tc_calloc(1, sizeof(*l));

    l->term = term;
    l->recall_counter = term << 32;
    return l;
}

void leases_abandon(struct leases *l)
{
    l->abandoned = true;
}

static bool may_continue(const struct work_budget *budget)
{
    return !budget || work_left(budget);
}

struct leases *leases_free(struct leases *l, const struct work_budget *budget)
{
    struct lease_inode *i, *tmp;

    ASSERT(l->n_refs == 0);
    HASH_ITER(hh, l->inodes, i, tmp)
    {
        if (!may_continue(budget))
            return l;
        work_count(WORK_ITEMS, 1);
        HASH_DEL(l->inodes, i);
        if (i->recovery)
            lease_recall_free(i->recovery);
        inode_free(l, i);
    }
    free(l);
    return NULL;
}

uint32_t leases_refs(const struct leases *l)
{
    return l->n_refs;
}

static void ref_drop(struct leases *l, struct lease_ref *r);

/* The references of retired sessions are dropped here, before anybody can see them. */
struct lease_inode *lease_inode_find(struct leases *l, uint64_t ino)
{
    struct lease_inode *i;
    struct lease_ref *r, *tmp;

    HASH_FIND(hh, l->inodes, &ino, sizeof(ino), i);
    if (!i || !l->n_retired)
        return i;
    DL_FOREACH_SAFE(i->refs, r, tmp)
    {
        if (r->session->retired)
            ref_drop(l, r); /* The last one may free @i. */
    }
    HASH_FIND(hh, l->inodes, &ino, sizeof(ino), i);
    return i;
}

static uint32_t view_slot(uint64_t ino)
{
    return (uint32_t)((ino & ~INO_VIEW) >> INO_VIEW_SLOT);
}

static struct lease_views *views_find(const struct leases *l, uint32_t slot)
{
    struct lease_views *views;

    HASH_FIND(hh, l->views, &slot, sizeof(slot), views);
    return views;
}

static struct lease_inode *view_new(struct leases *l, uint32_t slot)
{
    struct lease_views *views = views_find(l, slot);
    struct lease_view *v = tc_calloc(1, sizeof(*v));

    if (!views) {
        views = tc_calloc(1, sizeof(*views));
        views->slot = slot;
        HASH_ADD(hh, l->views, slot, sizeof(slot), views);
    }
    DL_APPEND(views->list, v);
    views->n++;
    return &v->inode;
}

static void inode_free(struct leases *l, struct lease_inode *i)
{
    struct lease_views *views = ino_is_view(i->ino) ? views_find(l, view_slot(i->ino)) : NULL;

    if (views) {
        struct lease_view *v = container_of(i, struct lease_view, inode);

        DL_DELETE(views->list, v);
        if (--views->n == 0) {
            HASH_DEL(l->views, views);
            free(views);
        }
    }
    free(i);
}

uint32_t lease_views_count(const struct leases *l, uint32_t slot)
{
    const struct lease_views *views = views_find(l, slot);

    return views ? views->n : 0;
}

uint64_t lease_views_next(struct leases *l, uint32_t slot)
{
    struct lease_views *views = views_find(l, slot);
    struct lease_view *v = views ? views->list : NULL;

    if (!v)
        return 0;
    DL_DELETE(views->list, v);
    DL_APPEND(views->list, v);
    return v->inode.ino;
}

struct lease_inode *lease_inode_get(struct leases *l, uint64_t ino)
{
    struct lease_inode *i = lease_inode_find(l, ino);

    if (i)
        return i;
    i = ino_is_view(ino) ? view_new(l, view_slot(ino)) : tc_calloc(1, sizeof(*i));
    i->ino = ino;
    HASH_ADD(hh, l->inodes, ino, sizeof(i->ino), i);
    return i;
}

void lease_inode_put(struct leases *l, struct lease_inode *i)
{
    if (i->refs || i->queue || i->recovery || i->reaping || i->only)
        return;
    HASH_DEL(l->inodes, i);
    inode_free(l, i);
}

/* ---- references ---- */

static struct lease_sharer *sharer_find(struct leases *l, const struct lease_inode *i, const struct lease_session *s)
{
    struct sharer_key key = {i, s};
    struct lease_sharer *x;

    // NOLINTNEXTLINE(clang-analyzer-core.UndefinedBinaryOperatorResult): it does not follow uthash
    HASH_FIND(hh, l->sharers, &key, sizeof(key), x);
    return x;
}

static void sharer_add(struct leases *l, struct lease_ref *r)
{
    struct lease_sharer *x = tc_calloc(1, sizeof(*x));

    x->key = (struct sharer_key){r->inode, r->session};
    x->ref = r;
    HASH_ADD(hh, l->sharers, key, sizeof(x->key), x);
}

static void sharer_remove(struct leases *l, const struct lease_ref *r)
{
    struct lease_sharer *x = sharer_find(l, r->inode, r->session);

    ASSERT(x);
    HASH_DEL(l->sharers, x);
    free(x);
}

static struct lease_ref *ref_of(struct leases *l, struct lease_inode *i, const struct lease_session *s)
{
    struct lease_sharer *x;

    if (!i->refs || i->refs->session == s)
        return i->refs;
    x = sharer_find(l, i, s);
    return x ? x->ref : NULL;
}

static struct lease_ref *ref_new(struct leases *l, struct lease_inode *i, struct lease_session *s)
{
    struct lease_ref *r = tc_calloc(1, sizeof(*r));

    r->inode = i;
    r->session = s;
    r->gen_n = s->gen_n;
    if (i->refs)
        sharer_add(l, r);
    DL_APPEND(i->refs, r);
    DL_APPEND2(s->refs, r, sprev, snext);
    s->n_refs++;
    l->n_refs++;
    return r;
}

/* Carries @r into the current generation, and adds @kinds to it. */
static void ref_renew(struct lease_ref *r, uint32_t kinds)
{
    r->granted = lease_kinds(r) | kinds;
    if (r->gen_n == r->session->gen_n)
        return;
    r->gen_n = r->session->gen_n;
    DL_DELETE2(r->session->refs, r, sprev, snext);
    DL_APPEND2(r->session->refs, r, sprev, snext);
}

void lease_may_hold_dir(struct lease_ref *r)
{
    if (!r->dprev)
        DL_APPEND2(r->session->dir_refs, r, dprev, dnext);
}

static void ref_x_ended(struct lease_ref *r)
{
    if (r->dprev)
        DL_DELETE2(r->session->dir_refs, r, dprev, dnext);
    r->dprev = NULL;
    r->may_hold_x = false;
}

static void ref_drop(struct leases *l, struct lease_ref *r)
{
    struct lease_inode *i = r->inode;

    ref_x_ended(r);
    if (i->refs->next)
        sharer_remove(l, r == i->refs ? r->next : r);
    DL_DELETE(i->refs, r);
    DL_DELETE2(r->session->refs, r, sprev, snext);
    ASSERT(r->session->n_refs > 0 && l->n_refs >= r->session->n_refs);
    r->session->n_refs--;
    l->n_refs--;
    free(r);
    lease_inode_put(l, i);
}

void lease_ref_end(struct leases *l, struct lease_ref *r)
{
    ref_drop(l, r);
}

/* What remains of @r; 0: nothing. */
static void ref_keep(struct leases *l, struct lease_ref *r, uint32_t kinds)
{
    r->granted = kinds & (TC_RULE(O_STAYS) ? LEASE_O | LEASE_S : LEASE_S);
    if (!r->granted)
        ref_drop(l, r);
}

struct lease_ref *lease_find(struct leases *l, const struct lease_session *s, uint64_t ino)
{
    struct lease_inode *i = lease_inode_find(l, ino);

    return i ? ref_of(l, i, s) : NULL;
}

struct lease_ref *lease_refs_of(struct leases *l, uint64_t ino)
{
    struct lease_inode *i = lease_inode_find(l, ino);

    return i ? i->refs : NULL;
}

uint64_t lease_ref_ino(const struct lease_ref *r)
{
    return r->inode->ino;
}

bool lease_any_ref(struct leases *l, uint64_t ino)
{
    struct lease_inode *i = lease_inode_find(l, ino);

    return i && (i->refs || i->queue || i->recovery);
}

struct lease_ref *lease_give(struct leases *l, struct lease_session *s, uint64_t ino, uint32_t kinds,
                              uint64_t request_id)
{
    struct lease_inode *i = lease_inode_get(l, ino);
    struct lease_ref *r = ref_of(l, i, s);

    ASSERT(kinds && !(kinds & ~(uint32_t)(LEASE_O | LEASE_S)));
    ASSERT(!i->reaping || !TC_RULE(REAP_GRANT));
    if (r && request_id && r->request_id == request_id && (lease_kinds(r) & kinds) == kinds) {
        ref_renew(r, 0);
        return r;
    }
    if (!r) {
        if (l->n_refs >= LEASE_REFS_MAX) {
            lease_inode_put(l, i);
            return NULL;
        }
        r = ref_new(l, i, s);
    }
    ref_renew(r, kinds);
    r->late = false;
    r->request_id = request_id;
    r->gterm = l->term;
    r->gcount = GCOUNT_MEMORY | ++l->grant_counter;
    return r;
}

void lease_x_granted(struct leases *l, struct lease_session *s, uint64_t ino, uint64_t gterm, uint64_t gcount)
{
    struct lease_inode *i = lease_inode_get(l, ino);
    struct lease_ref *r = ref_of(l, i, s);
    struct lease_recall *c;

    DL_FOREACH2(lease_recalls_of(s, ino), c, same_next)
    {
        if (!c->of_x)
            continue;
        c->gterm = gterm; /* granted anew under a recall of the one before */
        c->gcount = gcount;
        c->disowned_at = 0;
        lease_recall_sent(c, 0);
    }
    if (!r)
        r = ref_new(l, i, s);
    ref_renew(r, LEASE_O); /* also above LEASE_REFS_MAX: the state machine bounds X */
    r->may_hold_x = true;
    r->gterm = gterm;
    r->gcount = gcount;
    r->request_id = 0;
}

void lease_x_ended(struct leases *l, struct lease_session *s, uint64_t ino, uint64_t gterm, uint64_t gcount,
                   uint32_t keep, uint64_t new_gcount)
{
    struct lease_inode *i;
    struct lease_ref *r;
    struct lease_recall *c, *tmp;

    DL_FOREACH_SAFE2(lease_recalls_of(s, ino), c, tmp, same_next)
    {
        if (c->of_x) /* whatever its id: a session holds one X of an inode */
            lease_recall_complete(l, c);
    }
    i = lease_inode_find(l, ino);
    r = i ? ref_of(l, i, s) : NULL;
    if (r)
        ref_x_ended(r);
    if (!keep || (!(keep & LEASE_S) && !TC_RULE(O_STAYS))) {
        if (r && r->gterm == gterm && r->gcount == gcount)
            ref_drop(l, r); /* a newer reference stays */
        return;
    }
    if (!r)
        r = ref_new(l, lease_inode_get(l, ino), s);
    ref_renew(r, 0);
    r->granted = (keep & LEASE_S) | LEASE_O;
    r->gterm = gterm;
    r->gcount = new_gcount;
    r->request_id = 0;
}

void lease_locks_ended(struct leases *l, struct lease_session *s, uint64_t ino)
{
    struct lease_recall *c, *tmp;

    DL_FOREACH_SAFE2(lease_recalls_of(s, LEASE_LOCKS_OF(ino)), c, tmp, same_next) lease_recall_complete(l, c);
}

void leases_release(struct leases *l, struct lease_session *s, const struct lease_item *item)
{
    struct lease_ref *r = lease_find(l, s, item->ino);

    if (r && r->gterm == item->gterm && r->gcount == item->gcount)
        ref_keep(l, r, (lease_kinds(r) & item->keep) | (item->keep & LEASE_O)); /* what was S may go on as O */
}

/* A recall of S was acknowledged as @item says. @all: S ends, else what the session says it still has. */
void lease_ref_recalled(struct leases *l, struct lease_ref *r, const struct lease_item *item, bool all)
{
    bool named = r->gterm == item->gterm && r->gcount == item->gcount;
    uint32_t keep = lease_kinds(r);

    if (all)
        keep &= ~(uint32_t)LEASE_S;
    if (named && all)
        keep = item->keep & LEASE_O;
    else if (named && !(item->keep & LEASE_S))
        keep &= item->keep; /* it did not know this grant and dropped all of the inode */
    ref_keep(l, r, keep);
}

bool lease_changing(struct leases *l, uint64_t ino, const struct lease_op *own)
{
    struct lease_inode *i = lease_inode_find(l, ino);
    struct lease_slot *q;

    if (!i)
        return false;
    DL_FOREACH(i->queue, q)
    {
        if (q->mode != LEASE_MODE_READ && q->op->state != LEASE_OP_QUEUED && q->op != own)
            return true;
    }
    return false;
}

uint64_t lease_counter(const struct leases *l)
{
    return l->recall_counter;
}

void lease_set_reaping(struct leases *l, uint64_t ino, bool on)
{
    struct lease_inode *i = lease_inode_get(l, ino);

    i->reaping = on;
    lease_inode_put(l, i);
}

bool lease_close(struct leases *l, const struct lease_session *s, uint64_t ino)
{
    struct lease_inode *i = lease_inode_get(l, ino);
    const struct lease_slot *slot;
    const struct lease_ref *r;
    bool alone = !i->recovery;

    DL_FOREACH(i->refs, r)
    alone = alone && r->session == s;
    DL_FOREACH(i->queue, slot)
    alone = alone && slot->op->session == s->id;
    i->only = alone ? s->id : 0;
    lease_inode_put(l, i);
    return alone;
}

bool lease_sole(struct leases *l, const struct lease_session *s, uint64_t ino)
{
    struct lease_inode *i = lease_inode_find(l, ino);
    const struct lease_slot *slot;
    const struct lease_ref *r;
    bool sole = !i || (!i->recovery && !i->reaping && (!i->only || i->only == s->id));

    for (r = i ? i->refs : NULL; r; r = r->next)
        sole = sole && r->session == s;
    for (slot = i ? i->queue : NULL; slot; slot = slot->next)
        sole = sole && slot->op->session == s->id;
    return sole;
}

bool lease_closed(struct leases *l, const struct lease_session *s, uint64_t ino)
{
    struct lease_inode *i = lease_inode_find(l, ino);

    return i && i->only && i->only != s->id;
}

void lease_reaped(struct leases *l, uint64_t ino)
{
    struct lease_inode *i = lease_inode_get(l, ino);

    i->only = 0;
    i->reaping = false;
    lease_inode_put(l, i);
}

bool lease_reaping(struct leases *l, uint64_t ino)
{
    struct lease_inode *i = lease_inode_find(l, ino);

    return i && i->reaping && TC_RULE(REAP_GRANT);
}

/* ---- sessions ---- */

void lease_session_init(struct leases *l, struct lease_session *s, bool fresh)
{
    (void)l;
    s->gen_n = 1;
    s->asserted = fresh;
    s->caching_until = 0;
    s->list_gen = 0;
}

/* Drops the references of generations before @gen_n. Returns true if none is left. */
static bool refs_drop(struct leases *l, struct lease_session *s, uint64_t gen_n, const struct work_budget *budget)
{
    while (s->refs && s->refs->gen_n < gen_n) {
        if (!may_continue(budget))
            return false;
        ref_drop(l, s->refs);
        work_count(WORK_ITEMS, 2); /* the reference and its inode */
    }
    return true;
}

/* Completes the recalls on one of a session's lists. Returns true if none is left. */
static bool recalls_complete(struct leases *l, struct lease_recall *const *list, const struct work_budget *budget)
{
    while (*list && may_continue(budget)) {
        lease_recall_complete(l, *list);
        work_count(WORK_ITEMS, 2); /* the recall and its index entry */
    }
    return !*list;
}

void lease_session_retire(struct leases *l, struct lease_session *s, const struct work_budget *budget)
{
    if (!l->abandoned)
        (void)recalls_complete(l, &s->recalls, budget);
    s->retired = true;
    l->n_retired++;
}

bool lease_session_drain(struct leases *l, struct lease_session *s, const struct work_budget *budget)
{
    ASSERT(s->retired);
    if (!recalls_complete(l, &s->recalls, budget) || !refs_drop(l, s, UINT64_MAX, budget))
        return false;
    ASSERT(s->n_refs == 0);
    s->retired = false;
    l->n_retired--;
    return true;
}

void lease_session_end(struct leases *l, struct lease_session *s)
{
    lease_session_retire(l, s, NULL);
    (void)lease_session_drain(l, s, NULL);
}

void lease_session_forget(struct leases *l, struct lease_session *s, const struct work_budget *budget)
{
    lease_session_drop_s(l, s);
    (void)refs_drop(l, s, UINT64_MAX, budget);
}

void lease_session_drop_s(struct leases *l, struct lease_session *s)
{
    struct work_budget budget = work_budget();

    s->gen_n += TC_RULE(NEXT_GENERATION);
    s->asserted = false;
    s->caching_until = 0;
    (void)recalls_complete(l, &s->read_recalls, &budget);
}

bool lease_session_prune(struct leases *l, struct lease_session *s, const struct work_budget *budget)
{
    return !s->asserted || !TC_RULE(LIST_ALL) || refs_drop(l, s, s->gen_n, budget);
}

/* One item of a list. False: it asserts an S that cannot be had. */
static bool list_item(struct leases *l, struct lease_session *s, const struct lease_item *it)
{
    uint32_t kinds = it->kind & (LEASE_O | LEASE_S);
    struct lease_inode *i;
    struct lease_ref *r;

    if (it->kind & LEASE_X)
        kinds |= LEASE_O;
    if (s->gen_n != 1 && (kinds & LEASE_S) && TC_RULE(FIRST_LIST))
        kinds = LEASE_O; /* S only on the first list of a term: later ones keep what they hold as O */
    if (!kinds)
        return true;
    if ((kinds & LEASE_S) && lease_changing(l, it->ino, NULL) && TC_RULE(LIST_REFUSED))
        return false;
    i = lease_inode_get(l, it->ino);
    r = ref_of(l, i, s);
    if (!r) {
        if (l->n_refs >= LEASE_REFS_MAX || (i->reaping && TC_RULE(REAP_GRANT))) {
            lease_inode_put(l, i);
            return !(kinds & LEASE_S);
        }
        r = ref_new(l, i, s);
        r->late = true;
        r->gterm = it->gterm;
        r->gcount = it->gcount;
    }
    ref_renew(r, kinds);
    r->may_hold_x = true;
    return true;
}

bool lease_session_list(struct leases *l, struct lease_session *s, const struct lease_list_req *req)
{
    struct work_budget budget = work_budget();

    if (req->gen_term != l->term || req->gen_n != s->gen_n || s->asserted)
        return false;
    if (req->page == 0) {
        s->list_gen = req->gen_n;
        s->list_page = 0;
    }
    if (s->list_gen != req->gen_n || req->page != s->list_page)
        return false;
    s->list_page++;
    work_count(WORK_ITEMS, 2 * (uint64_t)req->items.n);
    for (uint32_t n = 0; n < req->items.n; n++) {
        if (!list_item(l, s, &req->items.items[n])) {
            lease_session_drop_s(l, s);
            return false;
        }
    }
    if (!req->last)
        return false;
    s->asserted = true;
    (void)lease_session_prune(l, s, &budget);
    return true;
}
