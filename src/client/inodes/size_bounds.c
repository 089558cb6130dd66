/* SPDX-License-Identifier: Apache-2.0 */
/* Implements size_bounds.h. */
#include "client/inodes/size_bounds.h"

#include "common/base/base.h"

static void check(const struct size_bounds *b)
{
    ASSERT(b->now.min <= b->now.max && b->written <= b->now.max);
    ASSERT(b->update != SIZE_UPDATE_NONE || (!b->update_leased && !b->update_lags && b->max_before == 0));
    ASSERT(b->update != SIZE_UPDATE_SUCCEEDED || !b->lags);
}

/* ---- replies and writes ---- */

void size_bounds_may_fall(struct size_bounds *b, uint64_t size)
{
    b->now.min = MIN(b->now.min, size);
    b->written = MIN(b->written, size);
    check(b);
}

void size_bounds_given(struct size_bounds *b, uint64_t size, bool open)
{
    size_bounds_may_fall(b, size);
    b->now.max = MAX(b->now.max, size);
    if (!open) { /* There is no I/O that could make the kernel ignore the reply. */
        b->now.min = size;
        size_bounds_write_ended(b);
    }
    check(b);
}

void size_bounds_extended(struct size_bounds *b, uint64_t end)
{
    b->now.min = MAX(b->now.min, end);
    b->now.max = MAX(b->now.max, end);
    check(b);
}

void size_bounds_extending(struct size_bounds *b, uint64_t end)
{
    b->now.max = MAX(b->now.max, end);
    b->written = MAX(b->written, end);
    check(b);
}

void size_bounds_written(struct size_bounds *b, uint64_t end)
{
    b->now.min = MAX(b->now.min, MIN(end, b->written));
    check(b);
}

void size_bounds_write_ended(struct size_bounds *b)
{
    if (b->update != SIZE_UPDATE_PENDING)
        b->writer = (struct size_range){UINT64_MAX, 0};
    check(b);
}

void size_bounds_truncated(struct size_bounds *b, uint64_t size, bool has_reader)
{
    bool updating = b->update != SIZE_UPDATE_NONE; /* That may yet raise the kernel's size to the old one. */

    b->now.min = b->written = size;
    b->now.max = has_reader || updating ? MAX(b->now.max, size) : size;
    b->truncated_here = !updating;
    check(b);
}

void size_bounds_lease_ended(struct size_bounds *b)
{
    b->truncated_here = b->lags = false;
    check(b);
}

void size_bounds_forget(struct size_bounds *b)
{
    size_bounds_may_fall(b, 0);
    b->now.max = UINT64_MAX;
    size_bounds_lease_ended(b);
}

/* ---- updates ---- */

/* The bounds are set at the start, so that they cover whatever the kernel is given meanwhile. */
void size_bounds_update_began(struct size_bounds *b, uint64_t size, bool leased)
{
    ASSERT(b->update == SIZE_UPDATE_NONE);
    b->writer = size_bounds_for_writer(b);
    b->update = SIZE_UPDATE_PENDING;
    b->update_leased = leased;
    b->max_before = b->now.max;
    b->lags = b->lags && b->now.max <= size;
    b->written = MIN(b->written, size);
    b->now = (struct size_range){size, size};
    check(b);
}

bool size_bounds_update_progressed(struct size_bounds *b, bool lags)
{
    bool changed = !(lags && b->lags);

    ASSERT(b->update == SIZE_UPDATE_PENDING);
    b->update_lags = b->lags = lags;
    b->update = lags ? SIZE_UPDATE_PENDING : SIZE_UPDATE_SUCCEEDED;
    check(b);
    return changed;
}

bool size_bounds_update_ended(struct size_bounds *b, bool timed_out)
{
    bool failed = b->update == SIZE_UPDATE_PENDING;

    ASSERT(b->update != SIZE_UPDATE_NONE);
    b->lags = b->lags && b->update_lags;
    if (timed_out && b->lags)
        size_bounds_may_fall(b, 0);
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

struct size_range size_bounds_recent(const struct size_bounds *b)
{
    struct size_range now = {MAX(b->now.min, b->written), b->now.max};

    return b->update == SIZE_UPDATE_PENDING ? size_bounds_for_writer(b) : now;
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
