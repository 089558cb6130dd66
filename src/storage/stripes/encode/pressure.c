/* SPDX-License-Identifier: Apache-2.0 */
/* Implements pressure.h from the tallies of the work list. */
#include "storage/stripes/encode/pressure.h"

#include "common/store/space_marks.h"
#include "common/wire/messages/migration.h"
#include "storage/chunks/chunk_fragments.h"
#include "storage/server/server_space.h"
#include "storage/stripes/encode/finder.h"
#include "storage/stripes/stripe_format.h"

#define URGENT_PERCENT 70
#define FAILING_NS (20 * NS_PER_S) /* A class is stalled after so long without progress if its rounds fail, ... */
#define HANGING_NS (120 * NS_PER_S) /* ... and after so long in any case. */
#define FREEING_NS (4 * NS_PER_S)  /* Sealed blocks show as free space within this time. */
#define CREDIT_DIVISOR 4           /* Writers get this part of what is sealed. Even 2+2 on the same disks frees more. */
#define CREDIT_MAX (INT64_C(32) << 20)
#define UNLISTED_DIVISOR 16 /* Writes of more than this part of the free space are listed without waiting for a regular merge. */
#define BACKLOG_DIVISOR 8   /* No writer waits for a backlog of less than this part of the free space. */

static struct finder *active(const struct storage_server *s)
{
    return s->stripes && s->stripes->finder->list && layout_count(s->map->classes) ? s->stripes->finder : NULL;
}

/* Whether the tallies are incomplete for now. A walk that fails must not make anybody wait. */
static bool is_examining(const struct finder *d)
{
    return d->examined != d->s->map->classes->last_command && !d->walks.retries.delay_ms && !d->errors.retries.delay_ms;
}

static uint64_t due_bytes(const struct span_tally *t)
{
    return (t->blocks[SPAN_READY] + t->blocks[SPAN_STALLED]) * BLOCK_SIZE;
}

static bool is_stalled(const struct finder *d, const struct span_tally *t)
{
    const bool fails = t->errors[SPAN_NO_SPACE] || t->spans[SPAN_STALLED];

    return t->stuck_since && env_now(d->s->env) - t->stuck_since >= (fails ? FAILING_NS : HANGING_NS);
}

static uint64_t movable_bytes(const struct finder *d)
{
    const struct classes *c = d->s->map->classes;
    uint64_t bytes = 0;

    for (uint32_t i = 0; i < c->n; i++) {
        const struct span_tally t = span_list_tally(d->list, c->items[i].id);

        bytes += is_stalled(d, &t) ? 0 : span_tally_bytes(&t);
    }
    return bytes;
}

/* The data of other programs counts as neither used nor free, as in the node's usable size. */
static void update_urgency(struct finder *d, const struct chunk_store_stats *st)
{
    const uint64_t used = (st->blocks * BLOCK_SIZE + st->fragment_bytes) * node_space_sharing(d->s);
    const bool was_urgent = d->urgent;

    d->urgent = used / URGENT_PERCENT > (used + st->space) / 100 || st->space < store_reclaim_below(st->total);
    if (d->urgent && !was_urgent)
        finder_retry_soon(d);
}

void pressure_note_sealed(struct finder *d, uint32_t blocks)
{
    d->credit = MIN(d->credit + (int64_t)blocks * BLOCK_SIZE / CREDIT_DIVISOR, CREDIT_MAX);
    d->freeing_until = env_now(d->s->env) + FREEING_NS;
}

bool pressure_delays_write(struct storage_server *s, uint64_t bytes)
{
    struct finder *d = active(s);
    struct chunk_store_stats st;

    if (!d)
        return false;
    chunk_store_stats(s->cs, &st);
    update_urgency(d, &st);
    if (st.space < store_reclaim_below(st.total) && movable_bytes(d) > st.free / BACKLOG_DIVISOR) {
        if (d->credit <= 0)
            return true;
        d->credit -= (int64_t)bytes;
    }
    d->unlisted += bytes;
    if (d->urgent && d->unlisted > MAX(st.free, store_space_margin(st.total)) / UNLISTED_DIVISOR) {
        d->unlisted = 0;
        chunk_store_checkpoint(s->cs);
    }
    return false;
}

bool pressure_is_easing(const struct storage_server *s)
{
    const struct finder *d = active(s);

    return d && (is_examining(d) || env_now(s->env) < d->freeing_until || movable_bytes(d));
}

uint64_t pressure_relief(const struct storage_server *s, uint64_t total)
{
    const struct finder *d = active(s);
    struct span_tally all;

    if (!d)
        return 0;
    if (is_examining(d) || env_now(s->env) < d->freeing_until)
        return total;
    all = span_list_tally(d->list, SPAN_ALL_CLASSES);
    return span_tally_bytes(&all) + (all.spans[SPAN_NEW] * SPAN_BLOCKS * BLOCK_SIZE) + span_list_unlisted(d->list);
}

bool pressure_lifts_pacing(const struct storage_server *s)
{
    return active(s) && s->stripes->finder->urgent_asks;
}

static struct class_report report_class(const struct finder *d, uint64_t id)
{
    const struct span_tally t = span_list_tally(d->list, id);
    const uint64_t repeated = t.spans[SPAN_STALLED] + t.spans[SPAN_REPEAT];
    const struct span_tally unsorted = span_list_tally(d->list, 0);
    const bool undecided = unsorted.spans[SPAN_LATER] || unsorted.spans[SPAN_CHECK]; /* They may turn out to be of any class. */

    return (struct class_report){.id = id, .pending = due_bytes(&t), .not_idle = span_tally_bytes(&t) - due_bytes(&t),
                                 .busy = repeated || undecided || t.spans[SPAN_READY] || t.spans[SPAN_CHECK] || t.spans[SPAN_NEW],
                                 .refused = t.errors[SPAN_NO_SPACE] > 0, .failing = repeated > t.errors[SPAN_NO_SPACE],
                                 .stalled = is_stalled(d, &t), .recoding = t.shares * BLOCK_SIZE / BLOCK_SHARES};
}

struct wire_bin pressure_beat(struct storage_server *s, const struct chunk_store_stats *st, bool starved)
{
    struct finder *d = active(s);
    struct layout_report layouts[LAYOUTS_MAX];
    struct class_report classes[CLASSES_MAX + 1];
    struct migration_report r = {.layouts.items = layouts, .classes.items = classes};
    const struct classes *c;
    uint64_t notice_lag_ms;

    if (!d)
        return (struct wire_bin){0};
    notice_lag_ms = notices_lag_ns(d) / NS_PER_MS;
    c = s->map->classes;
    update_urgency(d, st);
    for (; r.layouts.n < c->n_layouts; r.layouts.n++) {
        const struct layout_usage u = fragments_of_layout(s->cs, c->layouts[r.layouts.n].id);

        layouts[r.layouts.n] = (struct layout_report){.id = u.layout, .stored = u.bytes, .logical = u.shares * BLOCK_SIZE / BLOCK_SHARES};
    }
    for (; r.classes.n <= c->n; r.classes.n++)
        classes[r.classes.n] = report_class(d, r.classes.n < c->n ? c->items[r.classes.n].id : CLASS_DEFAULT);
    r.examined = d->examined;
    r.lag_ms = span_list_lag_ns(d->list) / NS_PER_MS;
    r.lag_ms = MAX(r.lag_ms, notice_lag_ms);
    r.urgent = d->urgent;
    r.starved = starved;
    if (starved && span_list_tally(d->list, SPAN_ALL_CLASSES).errors[SPAN_NO_SPACE]) /* The leader is making room on the holders. */
        finder_retry_soon(d);
    r.unreadable_spans = span_list_tally(d->list, SPAN_ALL_CLASSES).errors[SPAN_UNREADABLE];
    r.index_free = st->fast_total ? st->fast_free : st->free + movable_bytes(d);
    buf_unref(d->report);
    d->report = wire_encode(&migration_report_schema, &r);
    return (struct wire_bin){d->report->data, d->report->len};
}
