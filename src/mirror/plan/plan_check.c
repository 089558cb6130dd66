/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Validates a plan (the list of changes in plan.h), because the peer of a mirror that sent it may be compromised. plan_validate() checks
 * that it is well-formed: names, attributes and links are valid, and its directories form a tree. plan_fits() checks that it fits the
 * existing copy: old entries have the expected type, size and time, and new names are free. Neither changes the copy, and both run before a
 * plan is applied.
 */
#include <fcntl.h>
#include <limits.h>

#include "mirror/plan/skipped.h"

/* The places of one tree, sorted. */
struct places {
    struct item_place *list;
    size_t n;
};

static int by_place(const void *left, const void *right)
{
    const struct item_place *a = left, *b = right;

    return a->dir != b->dir ? (a->dir < b->dir ? -1 : 1) : strcmp(a->name, b->name);
}

static struct places places_of(const struct plan *p, int side)
{
    struct places all = {tc_calloc(p->n, sizeof(*all.list)), 0};

    for (uint32_t i = 1; i < p->n; i++) {
        if (item_in(&p->items[i], side))
            all.list[all.n++] = p->items[i].at[side];
    }
    qsort(all.list, all.n, sizeof(*all.list), by_place);
    return all;
}

static bool places_are_unique(const struct plan *p, int side)
{
    struct places all = places_of(p, side);
    bool unique = true;

    for (size_t i = 1; i < all.n; i++)
        unique = unique && by_place(&all.list[i - 1], &all.list[i]) != 0;
    free(all.list);
    return unique;
}

static bool name_is_valid(const char *name)
{
    return *name && strlen(name) <= NAME_MAX && !strchr(name, '/') && strcmp(name, ".") != 0 && strcmp(name, "..") != 0;
}

static bool link_is_valid(const struct plan *p, const struct item *it)
{
    const struct item *to = it->link < p->n ? &p->items[it->link] : NULL;

    return to && item_in(to, NEW) && !S_ISDIR(to->attrs.mode) && !(to->flags & ITEM_LINK) && !item_in(it, OLD) && !S_ISDIR(it->attrs.mode);
}

/* Returns what is wrong with the item, or NULL. */
static const char *item_fault(const struct plan *p, uint32_t index, uint32_t without)
{
    const struct item *it = &p->items[index];

    for (int side = 0; side < PLAN_SIDES; side++) {
        const char *name = it->at[side].name;

        if (index == PLAN_TOP ? !name || strcmp(name, ".") != 0 || it->at[side].dir != PLAN_TOP : name && !name_is_valid(name))
            return "an invalid name";
    }
    if (!item_in(it, OLD) && !item_in(it, NEW))
        return "no name";
    if ((it->flags & ~(uint32_t)ITEM_FLAGS) || !attributes_valid(&it->attrs, without) || (index == PLAN_TOP && !S_ISDIR(it->attrs.mode)))
        return "invalid attributes";
    if ((it->flags & ITEM_LINK) ? !link_is_valid(p, it) : item_is_created(it) && S_ISLNK(it->attrs.mode) && !it->attrs.target)
        return "an invalid link";
    if ((it->flags & ITEM_PATCH) && !(S_ISREG(it->attrs.mode) && item_in(it, OLD) && item_in(it, NEW)))
        return "a patch, but is not an existing regular file";
    return item_is_created(it) && it->at[NEW].dir >= index ? "a directory that follows it" : NULL;
}

int plan_validate(struct plan *p, uint32_t without)
{
    if (p->n == 0)
        return mirror_fail_as(FAIL_PROTOCOL, "invalid plan: it is empty");
    for (uint32_t i = 0; i < p->n; i++) {
        const char *fault = item_fault(p, i, without);

        if (fault)
            return mirror_fail_as(FAIL_PROTOCOL, "invalid plan: item %u has %s", i, fault);
    }
    if (!places_are_unique(p, OLD) || !places_are_unique(p, NEW))
        return mirror_fail_as(FAIL_PROTOCOL, "invalid plan: two items have the same place");
    return plan_measure(p);
}

/* These return 1 for a mismatch, and -1 with errno set. */

static int absent_or_failed(void)
{
    return errno == ENOENT || errno == ENOTDIR || errno == ELOOP ? 1 : -1;
}

static int old_place_fits(struct plan_tree *t, uint32_t index)
{
    const struct item *it = &t->plan->items[index];
    const char *name;
    int dir = plan_tree_find(t, index, &name);
    struct stat st;

    if (dir < 0 || fstatat(dir, name, &st, AT_SYMLINK_NOFOLLOW) < 0)
        return absent_or_failed();
    if (item_in(it, NEW) && (st.st_mode & S_IFMT) != (it->attrs.mode & S_IFMT))
        return 1;
    if ((it->flags & ITEM_EXPECTED) && ((uint64_t)st.st_size != it->old_size || !same_time(st.st_mtim, it->old_mtime)))
        return 1;
    return S_ISDIR(st.st_mode) && plan_tree_dir(t, index) < 0 ? -1 : 0; /* It may be a mount point. */
}

/* The place must be free, or belong to an item, which then is this one or leaves. */
static int new_place_fits(struct plan_tree *t, uint32_t index, const struct places *old, bool may_skip)
{
    const struct item_place *place = &t->plan->items[index].at[NEW];
    struct stat st;
    int dir;

    if ((t->plan->items[index].skip & SKIP_MISSING) || !item_in(&t->plan->items[place->dir], OLD) ||
        bsearch(place, old->list, old->n, sizeof(*place), by_place))
        return 0;
    dir = plan_tree_dir(t, place->dir);
    if (dir < 0)
        return absent_or_failed();
    if (fstatat(dir, place->name, &st, AT_SYMLINK_NOFOLLOW) == 0)
        return 1;
    return errno == ENOENT || (may_skip && error_is_refusal(errno)) ? 0 : -1; /* The name is refused again when it is attached. */
}

int plan_fits(const struct plan *p, int top, bool may_skip, char **ret_path)
{
    struct plan_tree tree = {.plan = p, .side = OLD, .top = top};
    struct places old = places_of(p, OLD);
    int r = 0;

    for (uint32_t i = 1; i < p->n && r == 0; i++) {
        for (int side = 0; side < PLAN_SIDES && r == 0; side++) {
            if (item_in(&p->items[i], side))
                r = side == OLD ? old_place_fits(&tree, i) : new_place_fits(&tree, i, &old, may_skip);
            if (r > 0)
                *ret_path = plan_path(p, i, side);
            else if (r < 0)
                (void)plan_fail(p, i, "examine");
        }
    }
    plan_tree_flush(&tree);
    free(old.list);
    return r;
}
