/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the *holders*, which are the directories that have trash entries, for a recursive listing (PROTOCOL 14.8).
 *
 * The trash's rows give all holders of the cluster in the order of their numbers, at a cost that depends on other people's trash. A walk
 * of the requested tree gives only the right ones, at a cost that depends on the size of that tree. Nothing tells in advance which is
 * cheaper, so a listing does both: it follows the rows, and the walk may spend as much as was wasted on holders elsewhere. Once the walk
 * is complete, the listing continues with its result.
 *
 * A walk lasts for several pages, and exists only in the memory of the server that answers them. The listing's cursor does not refer to
 * it, so it may be lost at any time.
 */
#include "meta/trash/trash_int.h"

#define SLICE (WORK_BUDGET / 2) /* of each page; a tree that takes no more is listed without looking at any other */
#define FOUND_MAX 16384U        /* They are sorted in one step. A listing with more holders just follows the rows. */
#define FOUND_GROWTH 256U

struct walk_level {
    uint64_t dir, cookie; /* the next entry to read */
};

struct holder_walk {
    uint64_t top, term;
    uint64_t credit; /* the work that it may still do */
    struct walk_level *levels;
    size_t depth; /* 0: it is complete */
    uint64_t *found;
    uint32_t n_found;
};

static void walk_free(struct holder_walk **slot)
{
    if (!*slot)
        return;
    free((*slot)->levels);
    free((*slot)->found);
    free(TAKE(*slot));
}

static struct holder_walk **walk_find(struct fsm *f, uint64_t top)
{
    for (size_t i = 0; i < ARRAY_SIZE(f->trash->walks); i++) {
        if (f->trash->walks[i] && f->trash->walks[i]->top == top)
            return &f->trash->walks[i];
    }
    return NULL;
}

/* Returns true if the walk descends into the directory @ino. It need not read one that has no subdirectories. */
static bool visit(struct fsm *f, struct holder_walk *w, uint64_t ino)
{
    struct inode room;
    const struct inode *dir = inode_peek(f, ino, &room);

    if (dir && dir->trash.held) {
        if (w->n_found % FOUND_GROWTH == 0)
            w->found = tc_realloc(w->found, (w->n_found + FOUND_GROWTH) * sizeof(*w->found));
        w->found[w->n_found++] = ino;
    }
    if (!dir || dir->nlink <= 2)
        return false;
    w->levels = tc_realloc(w->levels, (w->depth + 1) * sizeof(*w->levels));
    w->levels[w->depth++] = (struct walk_level){.dir = ino};
    return true;
}

/* Reads the deepest directory until it ends, the walk descends, or work_done() reaches @until. */
static void level_read(struct fsm *f, struct holder_walk *w, uint64_t until)
{
    const size_t at = w->depth - 1;
    struct row_bounds bounds;
    struct kv_iter *it = range_from(f, &bounds, key_u64x2(TAB_DENTRY, w->levels[at].dir, w->levels[at].cookie));

    for (; kv_iter_valid(it); kv_iter_next(it)) {
        struct wire_str name;
        uint32_t mode;
        uint64_t ino;

        w->levels[at].cookie = key_get_u64(kv_iter_key(it), 9) + 1;
        if ((dslot_decode(kv_iter_value(it), &ino, &mode, &name) && S_ISDIR(mode) && visit(f, w, ino)) || work_done() >= until)
            break;
    }
    if (!kv_iter_valid(it))
        w->depth--;
    row_iter_end(f, it);
}

static int by_number(const void *a, const void *b)
{
    const uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;

    return (x > y) - (x < y);
}

static void walk_continue(struct fsm *f, struct holder_walk *w)
{
    const uint64_t start = work_done(), until = start + MIN(w->credit, (uint64_t)SLICE);

    while (w->depth && w->n_found <= FOUND_MAX && work_done() < until) {
        level_read(f, w, until);
        if (w->depth == 0 && w->n_found) {
            work_count(WORK_ITEMS, w->n_found);
            qsort(w->found, w->n_found, sizeof(*w->found), by_number);
        }
    }
    w->credit -= MIN(w->credit, work_done() - start);
}

struct holder_walk *holders_begin_page(struct fsm *f, uint64_t top, bool first)
{
    struct holder_walk **slot = walk_find(f, top);

    if (!slot || first || (*slot)->term != f->applied_term) { /* An older walk may lack what was deleted before this listing began. */
        slot = slot ? slot : &f->trash->walks[f->trash->n_walks++ % ARRAY_SIZE(f->trash->walks)];
        walk_free(slot);
        *slot = tc_calloc(1, sizeof(**slot));
        **slot = (struct holder_walk){.top = top, .term = f->applied_term, .credit = SLICE};
        (void)visit(f, *slot, top);
    }
    walk_continue(f, *slot);
    return *slot;
}

uint64_t holders_next(struct fsm *f, const struct holder_walk *w, uint64_t from)
{
    struct row_bounds bounds;
    struct kv_iter *it;
    uint64_t dir;

    if (w->depth == 0) {
        uint32_t at = LOWER_BOUND(i, w->n_found, w->found[i] < from);

        return at < w->n_found ? w->found[at] : 0;
    }
    it = row_iter(f, &bounds, key_trash(TRASH_NAMES, from, 0), key_trash(TRASH_NAMES, UINT64_MAX, 0));
    dir = kv_iter_valid(it) ? key_get_u64(kv_iter_key(it), 2) : 0;
    row_iter_end(f, it);
    return dir;
}

void holders_wasted(struct holder_walk *w, uint64_t units)
{
    w->credit += units;
}

/* The directory may have moved behind the position of a walk, which therefore starts again. A complete walk has found it already. */
void trash_dir_named(struct fsm *f, const struct inode *dir)
{
    for (size_t i = 0; (dir->nlink > 2 || dir->trash.held) && i < ARRAY_SIZE(f->trash->walks); i++) {
        if (f->trash->walks[i] && f->trash->walks[i]->depth)
            walk_free(&f->trash->walks[i]);
    }
}

void holders_forget(struct fsm *f, uint64_t top)
{
    for (size_t i = 0; i < ARRAY_SIZE(f->trash->walks); i++) {
        if (f->trash->walks[i] && (!top || f->trash->walks[i]->top == top))
            walk_free(&f->trash->walks[i]);
    }
}
