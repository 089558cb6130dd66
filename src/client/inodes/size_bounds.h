/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the client knows about the size that the kernel has cached for a file (docs/internals/FUSE.md 3.6), as one value with pure
 * transitions. kernel_size.c adds the leases and the waiting, and tests/model/size.c calls these same functions.
 *
 * The kernel may ignore any reply, so the client has only a lower and an upper bound. An *update* makes them exact:
 *
 *   none ──began──► pending ──progressed──► succeeded ──ended──► none
 *                      └────────────────ended──────────────────────┘ the bounds widen again
 *
 * Every transition asserts that the value is consistent. It starts as zeros, and no other file reads or assigns its members.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct size_range {
    uint64_t min, max;
};

/*
 * The sizes from which the kernel may have derived the position in a request. Unlike the bounds, these are not discarded in order to
 * force an update. They are part of the takeover state, so the layout is fixed.
 */
struct size_history {
    struct size_range current;  /* It has one of these now. */
    struct size_range replaced; /* It had one of these earlier, but after the last write. */
    uint64_t overtaken;         /* Nonzero if a call that is still in the kernel may have read a replaced size. */
};

enum size_update_phase { SIZE_UPDATE_NONE, SIZE_UPDATE_PENDING, SIZE_UPDATE_SUCCEEDED };

struct size_bounds {
    struct size_range now;    /* While an update is pending, this describes its result. */
    struct size_range writer; /* the sizes before the updates since the last write */
    uint64_t written;         /* The size reaches this before the kernel's next write begins. */
    uint64_t max_before;      /* the upper bound when the update began */
    struct size_history history;
    enum size_update_phase update;
    bool update_leased, update_lags;
    bool truncated_here; /* under this lease, so the kernel has that size, or is about to */
    bool lags;           /* The size is too small, and cannot be raised until the READs in flight are answered. */
};

/* ---- transitions ---- */

/* The kernel may take @size from attributes that are being sent. It certainly does unless the file is @open. */
void size_bounds_given(struct size_bounds *b, uint64_t size, bool open);
/* The size may become as small as @size. */
void size_bounds_may_fall(struct size_bounds *b, uint64_t size);
/* A write succeeds, so the kernel raises its size to at least @end. */
void size_bounds_extended(struct size_bounds *b, uint64_t end);
/* The same if the kernel raises it only when the writer's call ends, which size_bounds_written() reports. */
void size_bounds_extending(struct size_bounds *b, uint64_t end);
void size_bounds_written(struct size_bounds *b, uint64_t end);
/* A request of the holder of the inode's lock has been answered, so the next one starts from a later size. */
void size_bounds_write_ended(struct size_bounds *b);
/*
 * A direct WRITE up to @end has been answered. If it was asynchronous, a later call may have the lock already. Such a write does not extend
 * the file, so that call has read a size of at least @end, and only smaller ones stop counting.
 */
void size_bounds_sizes_passed(struct size_bounds *b, uint64_t end);
/* The kernel is about to take @size from the reply to a truncation. A reader may be answered before it does. */
void size_bounds_truncated(struct size_bounds *b, uint64_t size, bool has_reader);
void size_bounds_lease_ended(struct size_bounds *b);
/* The next use of the size needs an update. */
void size_bounds_forget(struct size_bounds *b);
/* The same after a takeover. @history is the previous daemon's, or NULL if that has left none. */
void size_bounds_inherit(struct size_bounds *b, const struct size_history *history);
/* The kernel has reported that it has @size. It was asked when the history had the range @current. */
void size_bounds_observed(struct size_bounds *b, struct size_range current, uint64_t size);
/* The pending update is about to replace @size, which the kernel has reported because the history did not have it. */
void size_bounds_replacing(struct size_bounds *b, uint64_t size);
/* Every call that began before the last update has ended. */
void size_bounds_calls_ended(struct size_bounds *b);

void size_bounds_update_began(struct size_bounds *b, uint64_t size, bool leased);
/* The kernel has at least @size, but the update has not succeeded yet. */
void size_bounds_update_raised(struct size_bounds *b, uint64_t size);
/* The kernel has the new size, or with @lags cannot take it yet. Returns false if that changes nothing for those who wait. */
bool size_bounds_update_progressed(struct size_bounds *b, bool lags);
/* Returns true if the update has timed out and should be repeated. */
bool size_bounds_update_ended(struct size_bounds *b, bool timed_out);

/* ---- questions ---- */

static inline struct size_range size_bounds_now(const struct size_bounds *b)
{
    return b->now;
}

static inline struct size_history size_bounds_history(const struct size_bounds *b)
{
    return b->history;
}

static inline enum size_update_phase size_bounds_update(const struct size_bounds *b)
{
    return b->update;
}

static inline bool size_bounds_lag(const struct size_bounds *b)
{
    return b->lags;
}

/* The size that the kernel's next write has started from. It may have read that at any time since the previous write. */
struct size_range size_bounds_for_writer(const struct size_bounds *b);
/* Whether the kernel's size may differ from the true @size. */
bool size_bounds_doubtful(const struct size_bounds *b, uint64_t size);
/* Whether an update to @size is needed to raise it, and can begin now. */
bool size_bounds_may_raise(const struct size_bounds *b, uint64_t size);
/*
 * Whether a READ must wait for an update. The file has @size bytes, of which its attributes show @shown. Only a READ that is @cached can be
 * padded with zeros.
 */
bool size_bounds_read_waits(const struct size_bounds *b, uint64_t size, uint64_t shown, uint64_t off, uint64_t len, bool cached);
