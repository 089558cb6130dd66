/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compares two snapshots. The metadata leader's index of changes (diff_index.c), or else a walk of both trees, says where to look, and
 * ordinary system calls on both snapshots then decide what differs. Files are identified by inode number, so a rename is recognized however
 * many steps it took.
 *
 * The result is a plan (see diff.h), which also makes up for the files that an earlier run of a mirror skipped.
 */
#include <fcntl.h>

#include "common/config/progress.h"
#include "mirror/plan/blocks.h"
#include "mirror/plan/diff_int.h"

/* ---- collecting ---- */

static void remember_dir(struct diff *d, uint64_t ino, uint32_t index)
{
    struct diff_dir *dir = pool_alloc(&d->plan->pool, sizeof(*dir));

    dir->ino = ino;
    dir->index = index;
    HASH_ADD(hh, d->dirs, ino, sizeof(dir->ino), dir);
    d->plan->items[index].flags = ITEM_CHANGED; /* until it has been examined */
}

int diff_begin(struct diff *d, const int top[PLAN_SIDES], struct plan *plan)
{
    struct stat st;

    plan_init(plan);
    *d = (struct diff){.plan = plan};
    for (int side = 0; side < PLAN_SIDES; side++)
        d->trees[side] = (struct plan_tree){.plan = plan, .side = side, .top = top[side]};
    if (fstat(top[NEW], &st) < 0)
        return mirror_fail_errno("cannot read the snapshot");
    remember_dir(d, ino_count(st.st_ino), PLAN_TOP);
    return 0;
}

void diff_end(struct diff *d)
{
    HASH_CLEAR(hh, d->dirs);
    free(TAKE(d->files));
    plan_tree_flush(&d->trees[OLD]);
    plan_tree_flush(&d->trees[NEW]);
}

uint32_t diff_dir(struct diff *d, uint64_t ino)
{
    struct diff_dir *dir;

    HASH_FIND(hh, d->dirs, &ino, sizeof(ino), dir);
    if (!dir)
        remember_dir(d, ino, plan_add(d->plan, S_IFDIR));
    return dir ? dir->index : d->plan->n - 1;
}

void diff_add_file(struct diff *d, uint64_t ino, uint32_t dir, const char *name, uint32_t in)
{
    d->files = array_grow(d->files, d->n_files, sizeof(*d->files));
    d->files[d->n_files++] = (struct diff_file){ino, pool_copy(&d->plan->pool, name, strlen(name)), dir, in};
}

static int by_inode_and_place(const void *left, const void *right)
{
    const struct diff_file *a = left, *b = right;

    if (a->ino != b->ino)
        return a->ino < b->ino ? -1 : 1;
    return a->dir != b->dir ? (a->dir < b->dir ? -1 : 1) : strcmp(a->name, b->name);
}

void diff_sort_files(struct diff *d)
{
    size_t n = 0;

    if (d->n_files)
        qsort(d->files, d->n_files, sizeof(*d->files), by_inode_and_place);
    for (size_t i = 0; i < d->n_files; i++) {
        if (n > 0 && by_inode_and_place(&d->files[n - 1], &d->files[i]) == 0)
            d->files[n - 1].in |= d->files[i].in;
        else
            d->files[n++] = d->files[i];
    }
    d->n_files = n;
}

void diff_add_retries(struct diff *d)
{
    size_t known;

    diff_sort_files(d);
    known = d->n_files;
    for (size_t i = 0; d->retries && i < d->retries->n; i++) {
        const struct retry *r = &d->retries->entries[i];
        const struct diff_file key = {.ino = r->ino, .name = r->name, .dir = r->is_dir ? PLAN_TOP : diff_dir(d, r->dir)};

        if (!r->is_dir && !(known && bsearch(&key, d->files, known, sizeof(key), by_inode_and_place)))
            diff_add_file(d, key.ino, key.dir, key.name, DIFF_IN_BOTH);
    }
}

/* The link count of a directory includes the subdirectories that the snapshot hides. */
int diff_list(struct diff *d, uint32_t dir, int side, struct listing *ret)
{
    int fd = plan_tree_dir(&d->trees[side], dir);
    uint64_t links = 2;
    struct stat st;

    *ret = (struct listing){0};
    if (fd < 0 || fstat(fd, &st) < 0 || listing_read(fd, ret) < 0)
        return plan_fail(d->plan, dir, "list");
    for (size_t i = 0; i < ret->n; i++) {
        ret->entries[i].ino = ino_count(ret->entries[i].ino);
        links += ret->entries[i].is_dir;
    }
    d->facts.hidden += st.st_nlink > links ? st.st_nlink - links : 0;
    progress_show("Comparing: %u directories", d->plan->n);
    return 0;
}

/* ---- the walk ---- */

struct walk {
    struct visit {
        uint32_t dir, in;
    } *stack;
    size_t n;
};

static bool stat_equal(const struct stat *a, const struct stat *b)
{
    return same_time(a->st_ctim, b->st_ctim) && same_time(a->st_mtim, b->st_mtim) && a->st_size == b->st_size &&
           a->st_mode == b->st_mode && a->st_uid == b->st_uid && a->st_gid == b->st_gid;
}

static void walk_push(struct walk *w, uint32_t dir, uint32_t in)
{
    w->stack = array_grow(w->stack, w->n, sizeof(*w->stack));
    w->stack[w->n++] = (struct visit){dir, in};
}

static int walk_entry(struct diff *d, struct walk *w, uint32_t dir, const struct listed *e, uint32_t in)
{
    struct stat st[PLAN_SIDES];

    if (e->is_dir) {
        uint32_t index = diff_dir(d, e->ino);

        for (int side = 0; side < PLAN_SIDES; side++) {
            if (in & 1u << side)
                plan_place(d->plan, index, side, dir, e->name);
        }
        walk_push(w, index, in);
        return 0;
    }
    for (int side = 0; side < PLAN_SIDES && in == DIFF_IN_BOTH; side++) {
        if (fstatat(plan_tree_dir(&d->trees[side], dir), e->name, &st[side], AT_SYMLINK_NOFOLLOW) < 0)
            return plan_fail(d->plan, dir, "examine a file in");
    }
    /* A new link may need an unchanged entry. */
    if (in != DIFF_IN_BOTH || !stat_equal(&st[OLD], &st[NEW]) || st[NEW].st_nlink > 1 || retries_of_inode(d->retries, e->ino))
        diff_add_file(d, e->ino, dir, e->name, in);
    return 0;
}

/* A directory that never reached the destination counts as new, with all its content. */
static void omit_missing_dirs(const struct diff *d, struct listing *old)
{
    size_t n = 0;

    for (size_t i = 0; i < old->n; i++) {
        if (!old->entries[i].is_dir || !(retries_of_inode(d->retries, old->entries[i].ino) & SKIP_MISSING))
            old->entries[n++] = old->entries[i];
    }
    old->n = n;
}

/* A directory that has moved is listed once for each side, and diff_sort_files() merges the entries of its files. */
static int walk_dir(struct diff *d, struct walk *w, struct visit v)
{
    struct listing old = {0}, new = {0};
    int r = 0;

    if (((v.in & DIFF_IN_OLDER) && diff_list(d, v.dir, OLD, &old) < 0) || ((v.in & DIFF_IN_NEWER) && diff_list(d, v.dir, NEW, &new) < 0))
        r = -1;
    omit_missing_dirs(d, &old);
    for (size_t i = 0, k = 0; r == 0 && (i < old.n || k < new.n);) {
        int order = i == old.n ? 1 : k == new.n ? -1 : strcmp(old.entries[i].name, new.entries[k].name);

        if (order == 0 && old.entries[i].ino == new.entries[k].ino) {
            r = walk_entry(d, w, v.dir, &new.entries[k++], DIFF_IN_BOTH);
            i++;
        } else if (order <= 0) {
            r = walk_entry(d, w, v.dir, &old.entries[i++], DIFF_IN_OLDER);
        } else {
            r = walk_entry(d, w, v.dir, &new.entries[k++], DIFF_IN_NEWER);
        }
    }
    listing_free(&old);
    listing_free(&new);
    return r;
}

static int diff_by_walk(struct diff *d)
{
    struct walk w = {0};
    int r = 0;

    walk_push(&w, PLAN_TOP, d->trees[OLD].top < 0 ? DIFF_IN_NEWER : DIFF_IN_BOTH);
    while (r == 0 && w.n > 0)
        r = walk_dir(d, &w, w.stack[--w.n]);
    free(w.stack);
    return r;
}

/* ---- from entries to items ---- */

static const struct diff_file *next_entry(const struct diff_file *f, const struct diff_file *end, uint32_t in)
{
    while (f < end && f->in != in)
        f++;
    return f;
}

/* The type is provisional until the item is described. Either entry may be NULL. */
static uint32_t add_item(struct plan *p, const struct diff_file *old, const struct diff_file *new)
{
    uint32_t index = plan_add(p, S_IFREG);

    if (old)
        p->items[index].at[OLD] = (struct item_place){.name = old->name, .dir = old->dir};
    if (new)
        p->items[index].at[NEW] = (struct item_place){.name = new->name, .dir = new->dir};
    return index;
}

/* One item of each inode carries its data and attributes. Removed and added entries are paired as renames, and the rest are links. */
static void add_inode(struct plan *p, const struct diff_file *first, const struct diff_file *end)
{
    const struct diff_file *kept = next_entry(first, end, DIFF_IN_BOTH);
    const struct diff_file *old = next_entry(first, end, DIFF_IN_OLDER), *new = next_entry(first, end, DIFF_IN_NEWER);
    uint32_t carrier = PLAN_TOP;

    if (kept < end && (old == end || new == end))
        carrier = add_item(p, kept, kept);
    while (old < end || new < end) {
        uint32_t index = add_item(p, old < end ? old : NULL, new < end ? new : NULL);

        if (new < end && carrier == PLAN_TOP) {
            carrier = index;
        } else if (old == end) {
            p->items[index].flags = ITEM_LINK;
            p->items[index].link = carrier;
        }
        old = old < end ? next_entry(old + 1, end, DIFF_IN_OLDER) : end;
        new = new < end ? next_entry(new + 1, end, DIFF_IN_NEWER) : end;
    }
    p->items[carrier].flags |= ITEM_CHANGED; /* until it has been examined */
}

/* ---- what earlier runs have skipped ---- */

/* The index finds only one unchanged name of a file, which may be the missing one, and nothing inside an unchanged directory. */
static bool retries_need_walk(const struct retries *r)
{
    for (size_t i = 0; r && i < r->n; i++) {
        if ((r->entries[i].skip & SKIP_MISSING) && (r->entries[i].is_dir || r->entries[i].has_links))
            return true;
    }
    return false;
}

/* Takes the missing names out of the old tree, and removes the older files that are in their places. */
static void retry_names(struct diff *d)
{
    uint64_t *ino_of = tc_calloc(d->plan->n, sizeof(*ino_of));
    size_t n = 0;

    for (const struct diff_dir *dir = d->dirs; dir; dir = dir->hh.next) {
        ino_of[dir->index] = dir->ino;
        if (retries_of_inode(d->retries, dir->ino) & SKIP_ATTRIBUTES)
            d->plan->items[dir->index].flags |= ITEM_RETRY;
    }
    for (size_t i = 0; i < d->n_files; i++) {
        struct diff_file f = d->files[i];
        uint32_t skip = f.in & DIFF_IN_OLDER ? retries_of_name(d->retries, f.ino, ino_of[f.dir], f.name) : 0;

        if (skip & SKIP_SUPERSEDED)
            (void)add_item(d->plan, &f, NULL);
        if (skip & SKIP_MISSING)
            f.in &= ~(uint32_t)DIFF_IN_OLDER;
        if (f.in)
            d->files[n++] = f;
    }
    d->n_files = n;
    free(ino_of);
}

/* Flags the items of the inode, which begin at @first. The one that carries its data is still flagged as changed. */
static void retry_inode(struct diff *d, uint64_t ino, uint32_t first)
{
    uint32_t skip = retries_of_inode(d->retries, ino);

    for (struct item *it = d->plan->items + first; (skip & SKIP_OF_INODE) && it < d->plan->items + d->plan->n; it++) {
        if (item_in(it, OLD) && item_in(it, NEW))
            it->flags |= ITEM_RETRY | ((skip & SKIP_DATA) && (it->flags & ITEM_CHANGED) ? ITEM_PATCH | ITEM_WHOLE : 0);
    }
}

/* ---- examining ---- */

static int stop_at_first(void *arg TC_UNUSED, uint64_t offset TC_UNUSED, uint64_t length TC_UNUSED, bool zeros TC_UNUSED)
{
    return 1;
}

static int data_differs(struct diff *d, uint32_t index, bool exact)
{
    int old = plan_tree_open(&d->trees[OLD], index, O_RDONLY), new = old < 0 ? -1 : plan_tree_open(&d->trees[NEW], index, O_RDONLY);
    int r = new < 0 ? -1 : blocks_may_differ(old, new);

    if (r > 0 && exact)
        r = blocks_changed(old, new, 0, stop_at_first, NULL);
    if (r < 0 && exact && (errno == ENOTTY || errno == EACCES)) /* The mount is too old to tell, or the user may not read the file. */
        r = 1;
    close_fd(&old);
    close_fd(&new);
    return r;
}

/* Returns the item's flags, or -1 with errno set. */
static int examine(struct diff *d, uint32_t index, bool exact, struct wire_arena *scratch)
{
    struct attributes attrs[PLAN_SIDES];
    const char *name[PLAN_SIDES];
    struct stat st[PLAN_SIDES];
    int dir[PLAN_SIDES], flags = 0, patch;

    for (int side = 0; side < PLAN_SIDES; side++) {
        dir[side] = plan_tree_find(&d->trees[side], index, &name[side]);
        if (dir[side] < 0 || fstatat(dir[side], name[side], &st[side], AT_SYMLINK_NOFOLLOW) < 0)
            return -1;
    }
    if (!d->facts.indexed && stat_equal(&st[OLD], &st[NEW]))
        return 0;
    for (int side = 0; side < PLAN_SIDES; side++) {
        if (attributes_read(dir[side], name[side], 0, scratch, &attrs[side]) == 0)
            continue;
        if (errno != E2BIG && !(exact && errno == EACCES))
            return -1;
        flags = ITEM_CHANGED;
    }
    flags = flags || !attributes_equal(&attrs[OLD], &attrs[NEW]) ? ITEM_CHANGED : 0;
    if (!S_ISREG(st[NEW].st_mode) || (flags && exact))
        return flags;
    patch = st[OLD].st_size != st[NEW].st_size ? 1 : data_differs(d, index, exact);
    if (patch < 0 && !exact && error_is_unreadable(errno)) /* Sending it will tell. */
        patch = 1;
    return patch < 0 ? -1 : flags | (patch ? ITEM_PATCH : 0);
}

static int examine_all(struct diff *d, bool exact)
{
    struct wire_arena scratch = {.limit = SIZE_MAX};
    int r = 0;

    for (uint32_t i = 0; i < d->plan->n && r == 0; i++) {
        struct item *it = &d->plan->items[i];
        int flags = 0;

        if (!(it->flags & ITEM_CHANGED) || (it->flags & ITEM_WHOLE))
            continue;
        if (item_in(it, OLD) && item_in(it, NEW) && d->trees[OLD].top >= 0)
            flags = examine(d, i, exact, &scratch);
        if (flags < 0)
            r = plan_fail(d->plan, i, "compare");
        else
            it->flags = (uint32_t)flags | (it->flags & ITEM_RETRY ? ITEM_RETRY | ITEM_CHANGED : 0);
        wire_arena_reset(&scratch);
        progress_show("Comparing: %u of %u candidates", i, d->plan->n);
    }
    wire_arena_fini(&scratch);
    return r;
}

static int conclude(struct diff *d, bool exact)
{
    diff_sort_files(d);
    if (d->retries && d->retries->n)
        retry_names(d);
    for (size_t first = 0, end = 0; first < d->n_files; first = end) {
        uint32_t first_item = d->plan->n;

        while (end < d->n_files && d->files[end].ino == d->files[first].ino)
            end++;
        add_inode(d->plan, d->files + first, d->files + end);
        retry_inode(d, d->files[first].ino, first_item);
    }
    diff_end(d);
    return plan_compact(d->plan, true) < 0 || examine_all(d, exact) < 0 ? -1 : plan_compact(d->plan, true);
}

int diff_compute(const struct diff_request *req, struct plan *ret, struct diff_facts *ret_facts)
{
    struct diff d;
    int r = diff_begin(&d, req->top, ret);

    d.retries = req->retries;
    if (r == 0)
        r = req->walk || req->top[OLD] < 0 || retries_need_walk(req->retries) ? 1 : diff_by_index(&d);
    d.facts.indexed = r == 0;
    if (r > 0) {
        diff_end(&d);
        plan_fini(ret);
        r = diff_begin(&d, req->top, ret);
        d.retries = req->retries;
        r = r < 0 ? -1 : diff_by_walk(&d);
    }
    if (r == 0)
        r = conclude(&d, req->exact);
    *ret_facts = d.facts;
    diff_end(&d);
    progress_end();
    return r;
}
