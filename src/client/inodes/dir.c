/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Directories: what is known under the directory's S, entries and pages of its listing. Reading them is in readdir.c.
 *
 * A dentry, positive or negative, bears the directory's change it was read at or made by; an older one never
 * replaces a newer. A page of a listing serves only while the directory's S holds. A name that we remove
 * ourselves is taken out of the pages; one that we add has a place that only the leader knows, so the pages go.
 *
 * No step may take longer in a larger directory: names and places in pages are found by hash and by halving, and dentries are
 * evicted and freed in batches.
 *
 * Whoever fills a directory has to know that each new name is not there yet. So the names of a complete directory that have to make
 * room go into a sieve. It ends whenever the directory would cease to be complete. One directory at a time has one.
 */
#include "client/inodes/dir.h"
#include "client/writeback/bloom_filter.h"
#include "client/writeback/writeback.h"
#include "client/writeback/delegation_turns.h"
#include "common/base/work.h"

#define ENTRY_COST 24 /* beside the struct and the name: the allocator and the hash table */
#define DENTRY_BATCH 1024u
#define DENTRY_ITEMS 4 /* the work of freeing one */

struct dir *dir_of(struct inode *i)
{
    if (!i->dir) {
        i->dir = tc_calloc(1, sizeof(*i->dir));
        i->c->n_dirs++;
    }
    return i->dir;
}

/* ---- entries ------------------------------------------------------------------------------------------------ */

static uint64_t dentry_cost(const struct dentry *e)
{
    return sizeof(*e) + e->hh.keylen + ENTRY_COST;
}

static void dentry_free(struct tc_client *c, struct dir *d, struct dentry *e)
{
    c->dentry_bytes -= dentry_cost(e);
    HASH_DEL(d->dentries, e); // NOLINT(clang-analyzer-unix.Malloc): it does not follow uthash
    if (!d->dentries)
        DL_DELETE(c->dentry_dirs, d);
    d->dentry_bytes -= dentry_cost(e);
    c->n_dentries--;
    d->n_names -= e->ino != 0;
    free(e);
}

/* There may be names in @d of which nothing is known here. */
static void incomplete(struct tc_client *c, struct dir *d)
{
    d->complete = d->logged = false;
    if (c->name_filter.of != d)
        return;
    c->name_filter.of = NULL;
    free(TAKE(c->name_filter.names));
}

/* Frees up to @n of the dentries that begin with @e and belong to no table. Returns the rest. */
static struct dentry *chain_free(struct dentry *e, unsigned n)
{
    for (struct dentry *next; e && n > 0; e = next, n--) {
        next = e->hh.next;
        free(e);
    }
    return e;
}

static void dropped_free(struct env_task *t)
{
    struct tc_client *c = container_of(t, struct tc_client, dropped.task);

    c->dropped.dentries = chain_free(c->dropped.dentries, DENTRY_BATCH);
    work_count(WORK_ITEMS, (uint64_t)DENTRY_BATCH * DENTRY_ITEMS);
    if (c->dropped.dentries)
        env_defer(c->env, t);
}

void dirs_fini(struct tc_client *c)
{
    env_defer_cancel(c->env, &c->dropped.task);
    c->dropped.dentries = chain_free(c->dropped.dentries, UINT32_MAX);
}

/* One step may drop thousands of directories, so all but a few of the dentries are freed later. */
static void dentries_drop(struct tc_client *c, struct dir *d)
{
    struct dentry *first = d->dentries, *last;

    incomplete(c, d);
    if (!first)
        return;
    last = ELMT_FROM_HH(first->hh.tbl, first->hh.tbl->tail);
    c->n_dentries -= HASH_COUNT(first);
    c->dentry_bytes -= d->dentry_bytes;
    d->dentry_bytes = d->n_names = 0;
    HASH_CLEAR(hh, d->dentries);
    DL_DELETE(c->dentry_dirs, d);
    first = chain_free(first, DENTRY_BATCH / 32);
    if (!first)
        return;
    last->hh.next = c->dropped.dentries;
    c->dropped.dentries = first;
    c->dropped.task.fn = dropped_free;
    env_defer(c->env, &c->dropped.task);
}

/* The oldest dentries go. What is not there stays known, if it was. */
static void dentries_to_filter(struct tc_client *c, struct dir *d)
{
    if (d->complete && c->name_filter.of != d) {
        free(c->name_filter.names);
        c->name_filter.names = bloom_filter_new(c->budget.bloom_filter);
        c->name_filter.of = d;
    }
    for (unsigned n = 0; n < DENTRY_BATCH && d->dentries; n++) {
        struct dentry *e = d->dentries;

        if (e->ino && c->name_filter.of == d)
            bloom_filter_add(c->name_filter.names, e->name, strlen(e->name));
        dentry_free(c, d, e);
    }
    d->complete = d->logged = false;
}

static void dentries_used(struct tc_client *c, struct dir *d)
{
    if (!d->dentries || !d->next)
        return;
    DL_DELETE(c->dentry_dirs, d);
    DL_APPEND(c->dentry_dirs, d);
}

/* For a name that is not among the dentries. */
static bool is_absent(struct tc_client *c, const struct inode *d, const char *name)
{
    return d->dir->complete || (c->name_filter.of == d->dir && bloom_filter_excludes(c->name_filter.names, name, strlen(name))) ||
           (d->dir->logged && turn_excludes_name(c, d, name));
}

bool dir_find(struct tc_client *c, struct inode *d, const char *name, uint64_t *ret_ino)
{
    struct dentry *e = NULL;

    if (!d->dir || !lease_s_ok(c, d))
        return false;
    HASH_FIND(hh, d->dir->dentries, name, strlen(name), e);
    if (!e && !is_absent(c, d, name))
        return false;
    dentries_used(c, d->dir);
    *ret_ino = e ? e->ino : 0;
    return true;
}

/* Evicts from the least recently used directory, or from @d, which is in use, if that has most of the dentries. */
static void dentries_trim(struct tc_client *c, struct dir *d)
{
    while (c->dentry_bytes > c->budget.dentries) {
        struct dir *victim = d->dentry_bytes > c->dentry_bytes / 2 ? d : c->dentry_dirs;

        ASSERT(victim);
        if (victim == d || victim == c->name_filter.of)
            dentries_to_filter(c, victim);
        else
            dentries_drop(c, victim);
    }
}

/* May what is learnt of names be kept? */
static bool names_kept(struct tc_client *c, const struct inode *d)
{
    if (d->phase != RECALL_IDLE)
        return false;
    return d->own == OWN_HELD || ((d->held & LEASE_S) && d->gen_term == c->link.gen_term && d->gen_n == c->link.gen_n);
}

void dir_put(struct tc_client *c, struct inode *d, const char *name, size_t len, uint64_t ino, uint64_t change)
{
    struct dir *dir;
    struct dentry *e = NULL;

    if (!names_kept(c, d)) {
        if (d->own) /* S follows, with what is known now */
            dir_drop(c, d);
        else if (d->dir) /* A lease that is ending still serves lookups, which must not contradict this entry. */
            dentries_drop(c, d->dir);
        return;
    }
    dir = dir_of(d);
    HASH_FIND(hh, dir->dentries, name, len, e);
    if (e) {
        if (writeback_comparable_change(c, e->change) <= change) {
            dir->n_names -= e->ino != 0;
            dir->n_names += ino != 0;
            e->ino = ino;
            e->change = change;
        }
        return;
    }
    e = tc_calloc(1, sizeof(*e) + len + 1);
    memcpy(e->name, name, len);
    e->ino = ino;
    e->change = change;
    if (!dir->dentries)
        DL_APPEND(c->dentry_dirs, dir);
    HASH_ADD_KEYPTR(hh, dir->dentries, e->name, len, e);
    dir->n_names += ino != 0;
    c->n_dentries++;
    c->dentry_bytes += dentry_cost(e);
    dir->dentry_bytes += dentry_cost(e);
    dentries_used(c, dir);
    dentries_trim(c, dir);
}

void dir_drop_name(struct tc_client *c, struct inode *d, const char *name)
{
    struct dentry *e = NULL;

    if (!d->dir)
        return;
    HASH_FIND(hh, d->dir->dentries, name, strlen(name), e);
    if (e)
        dentry_free(c, d->dir, e);
    incomplete(c, d->dir);
    d->dir->mutations++;
}

void dirpage_unref(struct dirpage *p)
{
    if (--p->refs > 0)
        return;
    free(p->entries);
    free(p->names);
    free(p);
}

/* Out of the kept pages; its names are not in dir.listed any more. */
static void page_forget(struct tc_client *c, struct dirpage *p)
{
    DL_DELETE(p->of->pages, p);
    DL_DELETE2(c->pages, p, all_prev, all_next);
    c->listed_bytes -= p->cost;
    dirpage_unref(p);
}

static void page_remove(struct tc_client *c, struct dirpage *p)
{
    for (unsigned k = 0; k < p->n; k++) {
        if (!p->entries[k].removed)
            HASH_DEL(p->of->listed, &p->entries[k]); // NOLINT(clang-analyzer-core.NullDereference): nor here
    }
    page_forget(c, p);
}

void dir_drop_pages(struct inode *d)
{
    if (!d->dir)
        return;
    HASH_CLEAR(hh, d->dir->listed);
    while (d->dir->pages)
        page_forget(d->c, d->dir->pages);
}

void dir_moved(struct inode *d)
{
    if (!d->dir)
        return;
    dir_drop_pages(d);
    d->dir->mutations++;
}

void dir_remove_from_pages(struct inode *d, const char *name)
{
    struct page_entry *e = NULL;

    while (d->dir) { /* pages that were read from different places may overlap */
        HASH_FIND(hh, d->dir->listed, name, strlen(name), e);
        if (!e)
            break;
        e->removed = true;
        HASH_DEL(d->dir->listed, e);
    }
}

void dir_drop(struct tc_client *c, struct inode *d)
{
    if (!d->dir)
        return;
    dentries_drop(c, d->dir);
    dir_drop_pages(d);
    d->dir->mutations++;
}

/* ---- listings -------------------------------------------------------------------------------------------------- */

bool dirpage_position(const struct dirpage *p, uint64_t cookie, unsigned *ret_at)
{
    unsigned from = 0, to = p->n;

    *ret_at = 0;
    if (cookie == p->start)
        return true;
    if (cookie < p->start || cookie > p->last)
        return false;
    while (from < to) { /* cookies grow */
        unsigned k = from + (to - from) / 2;

        if (p->entries[k].cookie < cookie)
            from = k + 1;
        else
            to = k;
    }
    *ret_at = from + 1;
    return from < p->n && p->entries[from].cookie == cookie && (from + 1 < p->n || p->eof);
}

struct dirpage *dirpage_find(struct tc_client *c, struct inode *d, uint64_t cookie, unsigned *ret_at)
{
    struct dirpage *p;

    if (!d->dir || !lease_s_ok(c, d))
        return NULL;
    DL_FOREACH(d->dir->pages, p)
    {
        if (p->current && dirpage_position(p, cookie, ret_at))
            return p;
    }
    return NULL;
}

struct dirpage *dirpage_of_name(struct inode *d, const char *name)
{
    struct page_entry *e = NULL;
    struct dirpage *p;

    if (!d->dir)
        return NULL;
    HASH_FIND(hh, d->dir->listed, name, strlen(name), e);
    DL_FOREACH(d->dir->pages, p)
    {
        if (e >= p->entries && e < p->entries + p->n)
            return p;
    }
    return NULL;
}

void dirpage_keep(struct inode *d, struct dirpage *p)
{
    struct tc_client *c = d->c;
    struct dir *dir = dir_of(d);

    p->cost = sizeof(*p);
    for (unsigned k = 0; k < p->n; k++)
        p->cost += sizeof(p->entries[k]) + p->entries[k].name.n + ENTRY_COST / 2;
    while (c->pages && c->listed_bytes + p->cost > c->budget.listings)
        page_remove(c, c->pages);
    for (unsigned k = 0; k < p->n; k++)
        HASH_ADD_KEYPTR(hh, dir->listed, p->entries[k].name.p, p->entries[k].name.n, &p->entries[k]);
    p->current = true;
    p->of = dir;
    p->refs++;
    c->listed_bytes += p->cost;
    DL_APPEND(dir->pages, p);
    DL_APPEND2(c->pages, p, all_prev, all_next);
}
