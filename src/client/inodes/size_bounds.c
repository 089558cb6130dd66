/* SPDX-License-Identifier: Apache-2.0 */
/* Implements size_bounds.h. */
#include "client/inodes/size_bounds.h"

#include "common/base/base.h"

static void check(const struct size_bounds *b)
{
    ASSERT(b->now.min <= b->now.max && b->written <= b->now.max && b->history.current.min <= b->history.current.max);
    ASSERT(b->update != SIZE_UPDATE_NONE || (!b->update_leased && !b->update_lags && b->max_before == 0));
    ASSERT(b->update != SIZE_UPDATE_SUCCEEDED || !b->lags);
}

static struct size_range hull(struct size_range a, struct size_range b)
{
    return (struct size_range){MIN(a.min, b.min), MAX(a.max, b.max)};
}

static void history_extend(struct size_history *h, uint64_t end)
{
    h->current = (struct size_range){MAX(h->current.min, end), MAX(h->current.max, end)};
}

/* The kernel may take @size at any moment. Returns whether that may replace a size of which something is known. */
static bool history_offer(struct size_history *h, uint64_t size)
{
    bool replaces = h->current.max != UINT64_MAX && (h->current.min != size || h->current.max != size);

    if (replaces)
        h->replaced = hull(h->replaced, h->current);
    h->current = hull(h->current, (struct size_range){size, size});
    return replaces;
}

static void lower(struct size_bounds *b, uint64_t size)
{
    b->now.min = MIN(b->now.min, size);
    b->written = MIN(b->written, size);
}

/* ---- replies and writes ---- */

void size_bounds_may_fall(struct size_bounds *b, uint64_t size)
{
    lower(b, size);
    b->history.current.min = MIN(b->history.current.min, size);
    check(b);
}

void size_bounds_given(struct size_bounds *b, uint64_t size, bool open)
{
    lower(b, size);
    b->now.max = MAX(b->now.max, size);
    if (size < b->history.current.min || size > b->history.current.max)
        (void)history_offer(&b->history, size);
    if (!open) { /* There is no I/O that could make the kernel ignore the reply. */
        b->now.min = size;
        b->history.current = (struct size_range){size, size};
        size_bounds_write_ended(b);
    }
    check(b);
}

void size_bounds_extended(struct size_bounds *b, uint64_t end)
{
    history_extend(&b->history, end);
    b->now.min = MAX(b->now.min, end);
    b->now.max = MAX(b->now.max, end);
    check(b);
}

void size_bounds_extending(struct size_bounds *b, uint64_t end)
{
    b->now.max = MAX(b->now.max, end);
    b->written = MAX(b->written, end);
    history_extend(&b->history, end);
    check(b);
}

void size_bounds_written(struct size_bounds *b, uint64_t end)
{
    b->now.min = MAX(b->now.min, MIN(end, b->written));
    check(b);
}

void size_bounds_sizes_passed(struct size_bounds *b, uint64_t end)
{
    const struct size_range none = {UINT64_MAX, 0};
    struct size_history *h = &b->history;

    if (b->update == SIZE_UPDATE_PENDING)
        return;
    b->writer = end > b->writer.max || end == UINT64_MAX ? none : (struct size_range){MAX(b->writer.min, end), b->writer.max};
    if (end > h->replaced.max) {
        h->replaced = none;
        h->overtaken = false;
    } else if (end > h->replaced.min) { /* Only the two ends of this range count as replaced sizes. */
        h->replaced.min = h->replaced.max;
    }
    check(b);
}

void size_bounds_write_ended(struct size_bounds *b)
{
    size_bounds_sizes_passed(b, UINT64_MAX);
}

void size_bounds_truncated(struct size_bounds *b, uint64_t size, bool has_reader)
{
    bool updating = b->update != SIZE_UPDATE_NONE; /* That may yet raise the kernel's size to the old one. */

    b->now.min = b->written = size;
    b->now.max = has_reader || updating ? MAX(b->now.max, size) : size;
    b->truncated_here = !updating;
    b->history = (struct size_history){.current = {size, updating ? MAX(b->history.current.max, size) : size}, .replaced = {UINT64_MAX, 0}};
    check(b);
}

void size_bounds_lease_ended(struct size_bounds *b)
{
    b->truncated_here = b->lags = false;
    check(b);
}

void size_bounds_forget(struct size_bounds *b)
{
    lower(b, 0);
    b->now.max = UINT64_MAX;
    size_bounds_lease_ended(b);
}

void size_bounds_inherit(struct size_bounds *b, const struct size_history *history)
{
    b->history = history ? *history : (struct size_history){.current = {0, UINT64_MAX}, .replaced = {UINT64_MAX, 0}};
    size_bounds_forget(b);
}

void size_bounds_observed(struct size_bounds *b, struct size_range current, uint64_t size)
{
    struct size_history *h = &b->history;

    /* A size below the range is one that a write in progress has yet to raise. */
    if (b->update == SIZE_UPDATE_NONE && h->current.min == current.min && h->current.max == current.max)
        h->current.min = h->current.max = MAX(size, current.min);
    check(b);
}

void size_bounds_replacing(struct size_bounds *b, uint64_t size)
{
    b->history.current = (struct size_range){size, size};
    b->history.overtaken |= history_offer(&b->history, b->now.min);
    b->history.current = hull(b->history.current, b->now);
    check(b);
}

void size_bounds_calls_ended(struct size_bounds *b)
{
    b->history.overtaken = false;
    check(b);
}

/* ---- updates ---- */

/* The bounds are set at the start, so that they cover whatever the kernel is given meanwhile. */
void size_bounds_update_began(struct size_bounds *b, uint64_t size, bool leased)
{
    ASSERT(b->update == SIZE_UPDATE_NONE);
    b->writer = size_bounds_for_writer(b);
    b->history.overtaken |= history_offer(&b->history, size);
    b->update = SIZE_UPDATE_PENDING;
    b->update_leased = leased;
    b->max_before = b->now.max;
    b->lags = b->lags && b->now.max <= size;
    b->written = MIN(b->written, size);
    b->now = (struct size_range){size, size};
    check(b);
}

void size_bounds_update_raised(struct size_bounds *b, uint64_t size)
{
    history_extend(&b->history, MIN(size, b->now.min)); /* A truncation may have followed. */
    check(b);
}

bool size_bounds_update_progressed(struct size_bounds *b, bool lags)
{
    bool changed = !(lags && b->lags);

    ASSERT(b->update == SIZE_UPDATE_PENDING);
    b->update_lags = b->lags = lags;
    b->update = lags ? SIZE_UPDATE_PENDING : SIZE_UPDATE_SUCCEEDED;
    if (!lags)
        b->history.current = (struct size_range){MAX(b->now.min, b->written), b->now.max};
    check(b);
    return changed;
}

bool size_bounds_update_ended(struct size_bounds *b, bool timed_out)
{
    bool failed = b->update == SIZE_UPDATE_PENDING;

    ASSERT(b->update != SIZE_UPDATE_NONE);
    b->lags = b->lags && b->update_lags;
    if (timed_out && b->lags)
        lower(b, 0);
    else if (timed_out && failed)
        size_bounds_forget(b);
    else if (failed) /* The file could not be reached. A later caller may provide a way. */
        b->now.max = MAX(b->now.max, b->max_before);
    b->lags = b->lags && b->update_leased; /* The end of a lease resets it, so it must not be carried into the next one. */
    b->update = SIZE_UPDATE_NONE;
    b->update_leased = b->update_lags = false;
    b->max_before = 0;
    check(b);
    return timed_out && failed;
}

/* ---- questions ---- */

struct size_range size_bounds_for_writer(const struct size_bounds *b)
{
    uint64_t min = MIN(b->writer.min, b->now.min);

    return (struct size_range){MAX(min, b->written), MAX(b->writer.max, b->now.max)};
}

bool size_bounds_doubtful(const struct size_bounds *b, uint64_t size)
{
    return b->update == SIZE_UPDATE_PENDING || b->now.min < size || (b->now.max > size && !b->truncated_here);
}

bool size_bounds_may_raise(const struct size_bounds *b, uint64_t size)
{
    return b->update == SIZE_UPDATE_NONE && b->now.min < size;
}

bool size_bounds_read_waits(const struct size_bounds *b, uint64_t size, uint64_t shown, uint64_t off, uint64_t len, bool cached)
{
    bool too_large = cached && off + len > size && b->now.max > MAX(size, off);
    bool too_small = b->now.min < MIN(shown, off + len);

    return too_large || ((too_small || b->update == SIZE_UPDATE_PENDING) && !b->lags);
}
