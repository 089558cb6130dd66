/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lets the rows of one directory be consumed from either end without passing over the tombstones of earlier steps again and again.
 *
 * A *range* is all rows whose keys differ only in their last number, such as the entries or the trash of a directory. When an iterator
 * has had to pass over tombstones to reach the first or last row of a range, that row is remembered, and later iterators are confined to
 * what remains. row_put() widens the limits again. They are therefore only a hint: an iterator shows the same rows with or without them,
 * and servers need not agree on them. Numbers start at 1.
 */
#include "common/base/work.h"
#include "meta/fsm/fsm_int.h"

#define WORTHWHILE (WORK_ITERATOR_UNITS + 32) /* A cheaper seek does not displace the limits of another range. */

static size_t prefix_len(const struct key *k)
{
    return k->n - sizeof(uint64_t);
}

static uint64_t number_of(struct slice key)
{
    return key_get_u64(key, key.len - sizeof(uint64_t));
}

static struct key with_number(struct key k, uint64_t number)
{
    const uint64_t be = htobe64(number);

    memcpy(k.b + prefix_len(&k), &be, sizeof(be));
    return k;
}

static bool is_in_a_range(const struct key *k)
{
    return (k->b[0] == TAB_DENTRY && k->n == 17) || (k->b[0] == TAB_TRASH && k->n == 18 && k->b[1] != TRASH_TIMES);
}

static struct row_range *slot_of(struct fsm *f, const struct key *k)
{
    const uint64_t dir = key_get_u64(key_slice(k), prefix_len(k) - sizeof(uint64_t));

    return &f->ranges[((dir * 3) + k->b[0] + k->b[1]) % ARRAY_SIZE(f->ranges)];
}

static bool is_about(const struct row_range *r, const struct key *k)
{
    return memcmp(r->prefix, k->b, prefix_len(k)) == 0;
}

void range_widen(struct fsm *f, const struct key *k)
{
    struct row_range *r = is_in_a_range(k) ? slot_of(f, k) : NULL;

    if (!r)
        return;
    r->put_by = f->index;
    if (is_about(r, k)) {
        r->first = MIN(r->first, number_of(key_slice(k)));
        r->last = MAX(r->last, number_of(key_slice(k)));
    }
}

static struct row_range limits_of(struct fsm *f, const struct key *k)
{
    const struct row_range *r = slot_of(f, k);

    ASSERT(is_in_a_range(k) && !key_is_view(k));
    return is_about(r, k) ? *r : (struct row_range){.first = 1, .last = UINT64_MAX - 1};
}

/* Keeps the @limits that @it has found since work_done() was @before. It cannot see rows that the current entry has put. */
static void remember(struct fsm *f, const struct key *k, struct row_range limits, struct kv_iter *it, uint64_t before)
{
    struct row_range *r = slot_of(f, k);

    if (work_done() - before < WORTHWHILE || kv_iter_error(it) < 0 || (f->res && r->put_by == f->index))
        return;
    memcpy(r->prefix, k->b, prefix_len(k));
    r->first = limits.first;
    r->last = limits.last;
}

/* Iterates over the numbers from @from to @to, inclusive. */
static struct kv_iter *range_open(struct fsm *f, struct row_bounds *bounds, const struct key *k, uint64_t from, uint64_t to)
{
    struct row_range limits = limits_of(f, k);
    const uint64_t first = MAX(from, limits.first), last = MIN(to, limits.last), before = work_done();
    struct kv_iter *it = row_iter(f, bounds, with_number(*k, first), with_number(*k, first <= last ? last + 1 : first));

    if (from <= limits.first && first <= last) {
        limits.first = kv_iter_valid(it) ? number_of(kv_iter_key(it)) : last + 1;
        remember(f, k, limits, it, before);
    }
    return it;
}

struct kv_iter *range_from(struct fsm *f, struct row_bounds *bounds, struct key from)
{
    return range_open(f, bounds, &from, number_of(key_slice(&from)), UINT64_MAX);
}

struct kv_iter *range_down_from(struct fsm *f, struct row_bounds *bounds, struct key from)
{
    const uint64_t to = number_of(key_slice(&from));
    struct kv_iter *it = range_open(f, bounds, &from, 0, to);
    struct row_range limits = limits_of(f, &from);
    const uint64_t before = work_done();

    if (!kv_iter_valid(it))
        return it;
    kv_iter_seek_before(it, key_slice(&bounds->to));
    if (to >= limits.last && kv_iter_valid(it)) {
        limits.last = number_of(kv_iter_key(it));
        remember(f, &from, limits, it, before);
    }
    return it;
}
