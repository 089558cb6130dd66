/* SPDX-License-Identifier: Apache-2.0 */
/* Sorts, merges and searches the previous versions of a file (versions.h). */
#include "namespace/versions.h"

#include <stdlib.h>

#include "common/base/base.h"

static int newest_first(const void *a, const void *b)
{
    const struct file_version *x = a, *y = b;

    return x->at < y->at ? 1 : x->at > y->at ? -1 : 0;
}

struct file_version version_in_bucket(const struct version_item *it)
{
    const uint64_t until = it->superseded ? it->superseded : VERSION_NOW, time = MIN(it->time, until);

    return (struct file_version){.at = time, .since = time, .until = until, .hole_from = it->hole_from,
                                 .hole_to = it->hole_to, .is_certain = it->has_attr, .size = it->attr.size, .mtime = it->time};
}

/*
 * The inode that a truncate leaves is born at that moment, but its content is older. In a bucket, an ordinary item has the time at which
 * it got its name in `version_time`.
 */
struct file_version version_in_trash(const struct trash_item *it)
{
    uint64_t since = it->btime == it->removed ? it->mtime : MAX(it->mtime, it->btime);

    if (it->superseded)
        return version_in_bucket(&(struct version_item){.time = it->version_time, .superseded = it->superseded, .has_attr = true,
                                                        .attr.size = it->bytes});
    return (struct file_version){.at = it->removed, .since = MAX(since, it->version_time), .size = it->bytes, .mtime = it->mtime};
}

void versions_keep_below(struct version_list_res *res, uint64_t dir_btime)
{
    uint32_t n = 0;

    for (uint32_t i = 0; i < res->items.n; i++) {
        const struct version_item *it = &res->items.items[i];

        if (version_was_below(it->has_attr ? MAX(it->attr.btime, it->attr.named) : it->time, dir_btime, res->versioned_since))
            res->items.items[n++] = *it;
    }
    res->items.n = n;
}

bool versions_same(const struct file_version *a, const struct file_version *b)
{
    return a->ino && a->ino == b->ino && a->ctime == b->ctime && a->size == b->size && a->mtime == b->mtime;
}

void versions_sort(struct file_version *list, size_t n)
{
    if (n)
        qsort(list, n, sizeof(*list), newest_first);
}

size_t versions_fold(struct file_version *list, size_t n, void (*merge)(void *newer, void *older))
{
    size_t kept = 0;

    versions_sort(list, n);
    for (size_t i = 0; i < n; i++) {
        struct file_version *last = &list[kept - (kept > 0)];

        if (kept && versions_same(last, &list[i])) {
            last->same++;
            last->since = MIN(last->since, list[i].since);
            merge(last->it, list[i].it);
        } else {
            list[kept++] = list[i];
        }
    }
    return kept;
}

/* A file in the trash may have had another name at @when, so a bucket's record takes precedence, unless @when names an entry exactly. */
const struct file_version *versions_at(const struct file_version *list, size_t n, uint64_t when)
{
    const struct file_version *then = NULL;
    size_t i = 0;

    for (; i < n && list[i].at > when; i++) {
        if (list[i].since <= when)
            then = &list[i];
    }
    if (i < n && list[i].at == when)
        return &list[i];
    for (const struct file_version *v = list; v < list + n; v++) {
        if (v->is_certain && version_was_current(v, when))
            return v;
    }
    return then || i == n ? then : &list[i];
}

bool version_was_current(const struct file_version *version, uint64_t when)
{
    return version->since <= when && when < version->until && (when < version->hole_from || when >= version->hole_to);
}

bool versions_have_gap(const struct file_version *list, size_t n, const struct file_version *found, uint64_t when)
{
    if (found->until)
        return found->at != when && !version_was_current(found, when);
    for (size_t i = 0; i < n; i++) {
        if (list[i].until > found->at && list[i].until <= when)
            return true;
    }
    return false;
}
