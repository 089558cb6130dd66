/* SPDX-License-Identifier: Apache-2.0 */
/* Implements visit_order.h. */
#include "client/prefetch/visit_order.h"

#include "client/inodes/dir.h"
#include "common/base/work.h"

#include <sys/stat.h>

#define GAP_MAX 4u         /* entries that a program may skip without leaving its order */
#define PREDICTED 1024u
#define BACKOFF_MAX 10u /* A search may pass the whole directory, so those that do not help become exponentially rarer. */
#define SEARCHED_MAX 32768u /* One step searches this many entries, so larger directories are predicted only in the order of the listing. */

typedef int order_fn(const void *a, const void *b); /* compares pointers to entries, for qsort() */

static const struct page_entry *entry_of(const void *p)
{
    return *(const struct page_entry *const *)p;
}

static int by_cookie(const void *a, const void *b)
{
    return (entry_of(a)->cookie > entry_of(b)->cookie) - (entry_of(a)->cookie < entry_of(b)->cookie);
}

static int by_inode(const void *a, const void *b)
{
    return (entry_of(a)->ino > entry_of(b)->ino) - (entry_of(a)->ino < entry_of(b)->ino);
}

static int by_name(const void *a, const void *b)
{
    struct wire_str x = entry_of(a)->name, y = entry_of(b)->name;
    int r = memcmp(x.p, y.p, MIN(x.n, y.n));

    return r ? r : (x.n > y.n) - (x.n < y.n);
}

/* Returns the cached entry with this cookie and its page, or NULL. */
static const struct page_entry *entry_find(const struct inode *d, uint64_t cookie, const struct dirpage **ret_page)
{
    for (const struct dirpage *p = d->dir->pages; p; p = p->next) {
        unsigned after;

        (void)dirpage_position(p, cookie, &after);
        if (after > 0 && after <= p->n && p->entries[after - 1].cookie == cookie) {
            *ret_page = p;
            return &p->entries[after - 1];
        }
    }
    return NULL;
}

struct search {
    const struct page_entry *previous, *current;
    enum entry_kind kind;
    unsigned n;
    const struct page_entry *next[2 * PREDICTED];
};

static void keep_first(struct search *s, order_fn *order)
{
    qsort(s->next, s->n, sizeof(void *), order);
    s->n = MIN(s->n, PREDICTED);
}

/* Finds the entries that follow the current one, from page @p on. Gives up as soon as the last step proves too long for this order. */
static bool search_pages(struct search *s, const struct dirpage *p, order_fn *order)
{
    const struct page_entry *bound = NULL;
    unsigned skipped = 0;

    s->n = 0;
    if (order(&s->previous, &s->current) >= 0)
        return false;
    for (unsigned searched = 0; p && searched < SEARCHED_MAX; searched += p->n, p = p->next) {
        work_count(WORK_ITEMS, p->n / 8);
        for (const struct page_entry *e = p->entries; e < p->entries + p->n; e++) {
            if (e->cookie <= 2 || e->removed || S_ISDIR(e->mode) != (s->kind == ENTRY_DIR) || order(&e, &s->previous) <= 0)
                continue;
            if (order(&e, &s->current) <= 0) {
                if (e != s->current && ++skipped > GAP_MAX)
                    return false;
            } else if (!bound || order(&e, &bound) < 0) {
                s->next[s->n++] = e;
            }
            if (s->n == ARRAY_SIZE(s->next)) {
                keep_first(s, order);
                bound = s->next[s->n - 1];
            }
        }
    }
    keep_first(s, order);
    return true;
}

static void order_drop(struct visit_order *o)
{
    free(o->inos);
    *o = (struct visit_order){0};
}

static void order_keep(struct tc_client *c, const struct inode *d, const struct search *s)
{
    struct visit_order *o = c->prefetch.orders;

    for (unsigned k = 1; k < ARRAY_SIZE(c->prefetch.orders); k++) {
        if (c->prefetch.orders[k].used_at < o->used_at)
            o = &c->prefetch.orders[k];
    }
    order_drop(o);
    *o = (struct visit_order){.dir = d->ino, .kind = s->kind, .used_at = env_now(c->env), .n = s->n};
    o->inos = tc_calloc(s->n + 1, sizeof(*o->inos));
    for (unsigned k = 0; k < s->n; k++)
        o->inos[k] = s->next[k]->ino;
}

/* Returns false if a new prediction is needed. Threads may overtake each other, so the entries just passed are expected too. */
static bool order_advance(struct visit_order *o, uint64_t ino)
{
    for (unsigned k = o->at - MIN(o->at, 4 * GAP_MAX); k < MIN(o->n, o->at + 4 * GAP_MAX); k++) {
        if (o->inos[k] == ino) {
            o->at = MAX(o->at, k + 1);
            return o->at < PREDICTED * 3 / 4;
        }
    }
    return false;
}

void visit_order_note(struct tc_client *c, struct inode *d, enum entry_kind kind, uint64_t previous, const struct inode *i)
{
    struct visit_order *o = visit_order_of(c, d, kind);
    struct dir_visit *v = &d->dir->prefetch.visit;
    const struct dirpage *page = NULL;
    struct search s;

    if (o && order_advance(o, i->ino))
        return;
    if (o && o->at > 8 * GAP_MAX)
        v->searches = v->skips = 0;
    if (o)
        order_drop(o);
    if (v->skips > 0) {
        v->skips--;
        return;
    }
    v->skips = (1u << MIN(v->searches, BACKOFF_MAX)) / 8;
    v->searches++;
    s.kind = kind;
    s.current = entry_find(d, i->prefetch.cookie, &page);
    s.previous = entry_find(d, previous, &page);
    if (!s.current || !s.previous)
        return;
    if (search_pages(&s, page, by_cookie) ||
        (d->attr.size <= SEARCHED_MAX && (search_pages(&s, d->dir->pages, by_inode) || search_pages(&s, d->dir->pages, by_name))))
        order_keep(c, d, &s);
}

struct visit_order *visit_order_of(struct tc_client *c, const struct inode *d, enum entry_kind kind)
{
    for (struct visit_order *o = c->prefetch.orders; o < c->prefetch.orders + ARRAY_SIZE(c->prefetch.orders); o++) {
        if (o->dir == d->ino && o->kind == kind) {
            o->used_at = env_now(c->env);
            return o;
        }
    }
    return NULL;
}

void visit_orders_drop(struct tc_client *c)
{
    for (unsigned k = 0; k < ARRAY_SIZE(c->prefetch.orders); k++)
        order_drop(&c->prefetch.orders[k]);
}
