/* SPDX-License-Identifier: Apache-2.0 */
/* Builds and compacts the plan of a mirror's run, and opens its items in a tree without following symbolic links (see plan.h). */
#include "mirror/plan/plan.h"

#include <fcntl.h>

#include "common/host/tree_walk.h"

#define PREFETCH_MIN 8u

void plan_init(struct plan *p)
{
    *p = (struct plan){.pool.limit = SIZE_MAX};
    (void)plan_add(p, S_IFDIR);
    plan_place(p, PLAN_TOP, OLD, PLAN_TOP, ".");
    plan_place(p, PLAN_TOP, NEW, PLAN_TOP, ".");
}

void plan_fini(struct plan *p)
{
    free(p->items);
    wire_arena_fini(&p->pool);
    *p = (struct plan){0};
}

uint32_t plan_add(struct plan *p, uint32_t type)
{
    ASSERT(p->n < UINT32_MAX);
    p->items = array_grow(p->items, p->n, sizeof(*p->items));
    p->items[p->n] = (struct item){.attrs.mode = type};
    return p->n++;
}

void plan_place(struct plan *p, uint32_t index, int side, uint32_t dir, const char *name)
{
    p->items[index].at[side] = (struct item_place){.name = pool_copy(&p->pool, name, strlen(name)), .dir = dir};
}

/* ---- structure ---- */

/* Climbs to the nearest ancestor whose depth is known, and then sets the depths on the way. */
static bool measure_one(struct plan *p, uint32_t index, int side)
{
    uint32_t steps = 0, at = index, depth;

    for (; at != PLAN_TOP && !p->items[at].at[side].depth; steps++) {
        at = p->items[at].at[side].dir;
        if (steps == p->n || at >= p->n || !item_in(&p->items[at], side) || !S_ISDIR(p->items[at].attrs.mode))
            return false;
    }
    depth = p->items[at].at[side].depth;
    for (at = index; steps > 0; at = p->items[at].at[side].dir)
        p->items[at].at[side].depth = depth + steps--;
    return true;
}

int plan_measure(struct plan *p)
{
    for (uint32_t i = 0; i < p->n; i++) {
        for (int side = 0; side < PLAN_SIDES; side++) {
            if (item_in(&p->items[i], side) && !measure_one(p, i, side))
                return mirror_fail_as(FAIL_PROTOCOL, "invalid plan: item %u is not in a directory below the top", i);
        }
    }
    return 0;
}

static bool is_change(const struct plan *p, const struct item *it, bool with_removed_content)
{
    if (!item_in(it, NEW))
        return item_in(it, OLD) && (with_removed_content || item_in(&p->items[it->at[OLD].dir], NEW));
    return !item_in(it, OLD) || item_moves(it) || (it->flags & (ITEM_CHANGED | ITEM_PATCH));
}

static int in_plan_order(const void *left, const void *right, void *arg)
{
    const struct plan *p = arg;
    const struct item *a = &p->items[*(const uint32_t *)left], *b = &p->items[*(const uint32_t *)right];
    const struct item_place *x = &a->at[item_in(a, NEW)], *y = &b->at[item_in(b, NEW)];

    if (S_ISDIR(a->attrs.mode) != S_ISDIR(b->attrs.mode))
        return S_ISDIR(a->attrs.mode) ? -1 : 1;
    if (x->depth != y->depth)
        return x->depth < y->depth ? -1 : 1;
    return x->dir != y->dir ? (x->dir < y->dir ? -1 : 1) : strcmp(x->name, y->name);
}

/* Lists the items that are changes, followed by all that they refer to. Returns their number. */
static uint32_t list_needed(const struct plan *p, bool with_removed_content, uint32_t *ret)
{
    bool *listed = tc_calloc(p->n, sizeof(*listed));
    uint32_t n = 0;

    for (uint32_t i = 0; i < p->n; i++) {
        listed[i] = i == PLAN_TOP || is_change(p, &p->items[i], with_removed_content);
        if (listed[i])
            ret[n++] = i;
    }
    for (uint32_t next = 0; next < n; next++) {
        const struct item *it = &p->items[ret[next]];
        const uint32_t references[] = {it->at[OLD].dir, it->at[NEW].dir, it->link}; /* unused ones are PLAN_TOP */

        for (size_t k = 0; k < ARRAY_SIZE(references); k++) {
            if (!listed[references[k]])
                ret[n++] = references[k];
            listed[references[k]] = true;
        }
    }
    free(listed);
    return n;
}

int plan_compact(struct plan *p, bool with_removed_content)
{
    uint32_t *order, *renumbered, n;
    struct item *items = NULL;

    if (plan_measure(p) < 0)
        return -1;
    order = tc_calloc(p->n, sizeof(*order));
    renumbered = tc_calloc(p->n, sizeof(*renumbered));
    n = list_needed(p, with_removed_content, order);
    qsort_r(order, n, sizeof(*order), in_plan_order, p);
    for (uint32_t i = 0; i < n; i++)
        renumbered[order[i]] = i;
    for (uint32_t i = 0; i < n; i++) {
        items = array_grow(items, i, sizeof(*items));
        items[i] = p->items[order[i]];
        items[i].link = renumbered[items[i].link];
        for (int side = 0; side < PLAN_SIDES; side++)
            items[i].at[side].dir = renumbered[items[i].at[side].dir];
    }
    free(p->items);
    p->items = items;
    p->n = n;
    free(order);
    free(renumbered);
    return 0;
}

char *plan_path(const struct plan *p, uint32_t index, int side)
{
    size_t size = 0;
    char *path;

    if (index == PLAN_TOP)
        return tc_strdup(".");
    for (uint32_t at = index; at != PLAN_TOP; at = p->items[at].at[side].dir)
        size += strlen(p->items[at].at[side].name) + 1;
    path = tc_malloc(size);
    for (uint32_t at = index; at != PLAN_TOP; at = p->items[at].at[side].dir) {
        size_t n = strlen(p->items[at].at[side].name);

        path[--size] = at == index ? '\0' : '/';
        size -= n;
        memcpy(path + size, p->items[at].at[side].name, n);
    }
    return path;
}

int plan_fail(const struct plan *p, uint32_t index, const char *verb)
{
    int error = errno;
    char *path = plan_path(p, index, item_in(&p->items[index], NEW));
    const char *quoted = cli_quote(path);

    free(path);
    errno = error;
    return mirror_fail_errno("cannot %s %s", verb, quoted);
}

/* ---- trees ---- */

void plan_tree_flush(struct plan_tree *t)
{
    for (size_t i = 0; i < ARRAY_SIZE(t->cache); i++) {
        if (t->cache[i].index != PLAN_TOP)
            close_fd(&t->cache[i].fd);
        t->cache[i].index = PLAN_TOP;
    }
}

static int held_in(struct plan_tree *t, uint32_t index)
{
    int dir = t->holder && index != PLAN_TOP ? t->holder(t->arg, index) : -1;

    if (dir >= 0)
        (void)snprintf(t->number, sizeof(t->number), "%u", index);
    return dir;
}

static int open_and_cache(struct plan_tree *t, uint32_t index, int dir, const char *name)
{
    size_t slot = index % ARRAY_SIZE(t->cache);
    struct stat st;
    int fd = walk_open(dir, name, &st);

    if (fd < 0) {
        errno = -fd;
        return -1;
    }
    if (t->cache[slot].index != PLAN_TOP)
        close_fd(&t->cache[slot].fd);
    t->cache[slot].index = index;
    t->cache[slot].fd = fd;
    return fd;
}

int plan_tree_dir(struct plan_tree *t, uint32_t index)
{
    uint32_t *below = NULL;
    size_t n = 0;
    int fd;

    for (;; index = t->plan->items[index].at[t->side].dir) {
        size_t slot = index % ARRAY_SIZE(t->cache);

        if (index == PLAN_TOP || t->cache[slot].index == index) {
            fd = index == PLAN_TOP ? t->top : t->cache[slot].fd;
            break;
        }
        fd = held_in(t, index);
        if (fd >= 0) {
            fd = open_and_cache(t, index, fd, t->number);
            break;
        }
        below = array_grow(below, n, sizeof(*below));
        below[n++] = index;
    }
    for (; n > 0 && fd >= 0; n--)
        fd = open_and_cache(t, below[n - 1], fd, t->plan->items[below[n - 1]].at[t->side].name);
    free(below);
    return fd;
}

int plan_tree_find(struct plan_tree *t, uint32_t index, const char **ret_name)
{
    const struct item_place *place = &t->plan->items[index].at[t->side];
    int dir = held_in(t, index);

    *ret_name = dir >= 0 ? t->number : place->name;
    return dir >= 0 ? dir : plan_tree_dir(t, place->dir);
}

int plan_tree_open(struct plan_tree *t, uint32_t index, int flags)
{
    const char *name;
    int dir = plan_tree_find(t, index, &name);
    struct stat st;

    if (dir < 0 || fstatat(dir, name, &st, AT_SYMLINK_NOFOLLOW) < 0)
        return -1;
    errno = ESTALE;
    return S_ISREG(st.st_mode) ? openat(dir, name, flags | O_NOFOLLOW | O_CLOEXEC) : -1;
}

static int describe(struct plan *p, uint32_t index, struct plan_tree trees[PLAN_SIDES], uint32_t without)
{
    struct item *it = &p->items[index];
    const char *name;
    struct stat st;
    int dir;

    if (!item_in(it, NEW) || (it->flags & ITEM_LINK))
        return 0;
    dir = plan_tree_find(&trees[NEW], index, &name);
    if (dir < 0)
        return -1;
    if (attributes_read(dir, name, without, &p->pool, &it->attrs) < 0) {
        if (errno != E2BIG)
            return -1;
        item_skip(it, SKIP_ATTRIBUTES | SKIP_SOURCE, E2BIG);
    }
    if (!item_in(it, OLD) || !S_ISREG(it->attrs.mode) || trees[OLD].top < 0 || (it->flags & ITEM_RETRY))
        return 0;
    dir = plan_tree_find(&trees[OLD], index, &name);
    if (dir < 0 || fstatat(dir, name, &st, AT_SYMLINK_NOFOLLOW) < 0)
        return -1;
    stat_reduce(&st, without);
    it->flags |= ITEM_EXPECTED;
    it->old_size = (uint64_t)st.st_size;
    it->old_mtime = st.st_mtim;
    return 0;
}

/*
 * A mount fetches attributes a page at a time if it has the directory's listing, and otherwise needs a round trip for each name. In a large
 * tree, the listings from the diff have long left its cache. A failure here only costs time.
 */
static void prefetch(struct plan_tree *t, uint32_t dir)
{
    struct listing l;

    (void)!listing_read(plan_tree_dir(t, dir), &l);
    listing_free(&l);
}

/* Is the item the first of many files in a new directory? A compact plan has the files of a directory together. */
static bool begins_many(const struct plan *p, uint32_t index)
{
    const struct item *it = &p->items[index];
    uint32_t dir = it->at[NEW].dir;

    return index > 0 && p->n - index > PREFETCH_MIN && item_in(it, NEW) && item_is_created(&p->items[dir]) && it[-1].at[NEW].dir != dir &&
           it[PREFETCH_MIN].at[NEW].dir == dir;
}

int plan_describe(struct plan *p, struct plan_tree trees[PLAN_SIDES], uint32_t without)
{
    for (uint32_t i = 0; i < p->n; i++) {
        if (begins_many(p, i))
            prefetch(&trees[NEW], p->items[i].at[NEW].dir);
        if (describe(p, i, trees, without) < 0)
            return plan_fail(p, i, "read the attributes of");
    }
    return 0;
}
