/* SPDX-License-Identifier: Apache-2.0 */
/* Implements notify_ledger.h as a sorted array. */
#include "common/status/notify_ledger.h"

#include <string.h>

_Static_assert((NOTIFY_PROBLEM_MAX + 128) * LEDGER_MAX < WIRE_BODY_MAX, "a ledger is sent in one message");

void ledger_fini(struct ledger *l)
{
    for (size_t i = 0; i < l->n; i++)
        free(l->entries[i].problem);
    free(l->entries);
    *l = (struct ledger){0};
}

static int compare(uint64_t a, uint64_t b)
{
    return (a > b) - (a < b);
}

#define BY_KEY(a, b) ((a)->target != (b)->target ? compare((a)->target, (b)->target) : compare((a)->id, (b)->id))

static int by_key(const void *a, const void *b)
{
    const struct ledger_entry *x = a, *y = b;

    return BY_KEY(x, y);
}

static int newest_first(const void *a, const void *b)
{
    const struct ledger_entry *x = a, *y = b;

    return x->stamp != y->stamp ? compare(y->stamp, x->stamp) : BY_KEY(x, y);
}

struct ledger_entry *ledger_find(const struct ledger *l, uint64_t target, uint64_t id)
{
    return l->n ? bsearch(&(struct ledger_entry){.target = target, .id = id}, l->entries, l->n, sizeof *l->entries, by_key) : NULL;
}

/* Forgets the oldest entries of each kind beyond the limit. Only targets that no longer exist can push the open ones over it. */
static void trim(struct ledger *l)
{
    size_t counts[2] = {0}, kept = 0;

    for (size_t i = 0; i < l->n; i++)
        counts[l->entries[i].problem != NULL]++;
    if (counts[0] <= LEDGER_MAX && counts[1] <= LEDGER_MAX)
        return;
    counts[0] = counts[1] = 0;
    qsort(l->entries, l->n, sizeof *l->entries, newest_first);
    for (size_t i = 0; i < l->n; i++) {
        if (counts[l->entries[i].problem != NULL]++ < LEDGER_MAX)
            l->entries[kept++] = l->entries[i];
        else
            free(l->entries[i].problem);
    }
    l->n = kept;
    qsort(l->entries, l->n, sizeof *l->entries, by_key);
}

/* With equal stamps the open entry wins, so that all copies agree. */
static bool merge_entry(struct ledger_entry *own, const struct notify_entry *e, uint64_t now_ms)
{
    bool newer = e->stamp > own->stamp || (e->stamp == own->stamp && e->problem.n && !own->problem);

    if (newer) {
        free(TAKE(own->problem));
        own->problem = e->problem.n ? tc_asprintf("%.*s", (int)e->problem.n, e->problem.p) : NULL;
        own->stamp = e->stamp;
        own->subject = e->subject;
    }
    if (e->problem.n)
        own->seen_ms = MAX(own->seen_ms, now_ms - MIN(now_ms, e->unseen_ms));
    return newer;
}

int ledger_merge(struct ledger *l, const struct notify_entry *entries, size_t n, uint64_t now_ms)
{
    struct ledger merged = {0};
    bool changed = false;
    size_t own = 0;

    if (n > 2 * LEDGER_MAX)
        return -TC_E_INVAL;
    for (size_t i = 0; i < n; i++) {
        const struct notify_entry *e = &entries[i];

        if (!e->stamp || e->stamp >= INT64_MAX || e->problem.n > NOTIFY_PROBLEM_MAX || (i > 0 && BY_KEY(e - 1, e) >= 0))
            return -TC_E_INVAL;
    }
    merged.entries = tc_calloc(l->n + n + 1, sizeof *merged.entries);
    for (size_t i = 0; own < l->n || i < n; merged.n++) {
        int order = i == n ? -1 : own == l->n ? 1 : BY_KEY(&l->entries[own], &entries[i]);
        struct ledger_entry *e = &merged.entries[merged.n];

        *e = order <= 0 ? l->entries[own++] : (struct ledger_entry){.target = entries[i].target, .id = entries[i].id};
        if (order >= 0)
            changed |= merge_entry(e, &entries[i++], now_ms);
    }
    free(l->entries);
    *l = merged;
    trim(l);
    return changed;
}

struct notify_entry *ledger_export(const struct ledger *l, uint64_t now_ms)
{
    struct notify_entry *out = tc_calloc(l->n + 1, sizeof *out);

    for (size_t i = 0; i < l->n; i++) {
        const struct ledger_entry *e = &l->entries[i];

        out[i] = (struct notify_entry){.target = e->target, .id = e->id, .stamp = e->stamp, .subject = e->subject,
                                       .problem = wire_str_of(e->problem ? e->problem : ""),
                                       .unseen_ms = e->problem ? now_ms - MIN(now_ms, e->seen_ms) : 0};
    }
    return out;
}
