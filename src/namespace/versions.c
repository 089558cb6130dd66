/* SPDX-License-Identifier: Apache-2.0 */
#include "common/versions.h"

#include <stdlib.h>

#include "common/base.h"

static int newest_first(const void *a, const void *b)
{
    const struct file_version *x = a, *y = b;

    return x->at < y->at ? 1 : x->at > y->at ? -1 : 0;
}

/* To be removed changes a file, too: its ctime says nothing then. */
static bool alike(const struct file_version *a, const struct file_version *b)
{
    return a->size == b->size && a->mtime == b->mtime && (a->ctime == b->ctime || !a->ctime || !b->ctime);
}

size_t versions_fold(struct file_version *list, size_t n, void (*drop)(void *it))
{
    size_t kept = 0;

    if (n)
        qsort(list, n, sizeof(*list), newest_first);
    for (size_t i = 0; i < n; i++) {
        struct file_version *last = &list[kept - (kept > 0)];

        if (kept && alike(last, &list[i])) {
            last->same++;
            last->since = MIN(last->since, list[i].since);
            last->ctime = last->ctime ? last->ctime : list[i].ctime;
            drop(list[i].it);
        } else {
            list[kept++] = list[i];
        }
    }
    return kept;
}

const struct file_version *versions_at(const struct file_version *list, size_t n, uint64_t when)
{
    const struct file_version *then = NULL;

    for (size_t i = 0; i < n; i++) {
        if (list[i].at <= when)
            return then && list[i].at < when ? then : &list[i];
        if (list[i].since <= when)
            then = &list[i];
    }
    return then;
}
