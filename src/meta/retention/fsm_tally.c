/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Counts the locked files and their bytes for the status (PROTOCOL 21.6). Files with similar dates share a *tally*, which stops counting
 * when its last date passes, so expiry costs nothing for each file. A tally spans at most a 64th of the retention, or one second. There are
 * thus fewer than 4,000, and they are all in memory.
 */
#include "common/status/status.h"
#include "meta/retention/retention_int.h"

#define TALLY_OF_HOLDS UINT64_MAX
#define TALLY_PARTS 64U
#define PRUNE_MAX 4U /* for each file that is added */

struct tally {
    uint64_t end; /* the key: no date in it is later */
    uint64_t files, bytes, compliance_bytes;
    uint64_t first, last; /* the dates that were ever added */
};

#define TALLY_WORDS(t) {&(t)->files, &(t)->bytes, &(t)->compliance_bytes, &(t)->first, &(t)->last}

static struct key tally_key(uint64_t end)
{
    return key_u64x2(TAB_RETENTION, RETENTION_ROW_TALLY, end);
}

/* Creates the tally if necessary. */
static struct tally *tally_get(struct retention_state *st, uint64_t end)
{
    const uint32_t at = LOWER_BOUND(i, st->n_tallies, st->tallies[i].end < end);

    if (at == st->n_tallies || st->tallies[at].end != end) {
        st->tallies = tc_realloc(st->tallies, (st->n_tallies + 1) * sizeof(*st->tallies));
        memmove(&st->tallies[at + 1], &st->tallies[at], (st->n_tallies - at) * sizeof(*st->tallies));
        st->tallies[at] = (struct tally){.end = end, .first = end};
        st->n_tallies++;
    }
    return &st->tallies[at];
}

static void tally_delete(struct fsm *f, struct tally *t)
{
    struct retention_state *st = f->retention;

    row_del(f, tally_key(t->end));
    st->n_tallies--;
    memmove(t, t + 1, (size_t)(st->tallies + st->n_tallies - t) * sizeof(*t));
}

static void tally_count(struct fsm *f, const struct inode *in, int sign)
{
    struct tally *t = tally_get(f->retention, in->lock_tally);
    uint64_t *const words[] = TALLY_WORDS(t);

    count_add(&t->files, sign, 1);
    count_add(&t->bytes, sign, in->size);
    count_add(&t->compliance_bytes, sign, in->lock == RETAIN_COMPLIANCE ? in->size : 0);
    t->first = MIN(t->first, in->retain_until);
    t->last = MAX(t->last, in->retain_until);
    if (t->files)
        words_put(f, tally_key(t->end), words, ARRAY_SIZE(words));
    else
        tally_delete(f, t);
}

static uint64_t end_of(uint64_t until, uint64_t horizon)
{
    const uint64_t span = MAX((until - horizon) / TALLY_PARTS, NS_PER_S);

    return until | (UINT64_MAX >> (__builtin_clzll(span) + 1));
}

void tally_add(struct fsm *f, struct inode *in)
{
    struct retention_state *st = f->retention;
    const uint64_t horizon = fsm_lock_horizon(f);

    if (!file_is_locked(f, in))
        return;
    for (unsigned i = 0; i < PRUNE_MAX && st->n_tallies && st->tallies[0].end <= horizon; i++)
        tally_delete(f, st->tallies);
    in->lock_tally = in->lock & RETAIN_LEGAL_HOLD ? TALLY_OF_HOLDS : end_of(in->retain_until, horizon);
    tally_count(f, in, 1);
}

void tally_remove(struct fsm *f, struct inode *in)
{
    if (in->lock_tally > fsm_lock_horizon(f))
        tally_count(f, in, -1);
    in->lock_tally = 0;
}

static bool tally_load(struct retention_state *st, uint64_t end, struct slice row)
{
    struct tally *t = tally_get(st, end);
    uint64_t *const words[] = TALLY_WORDS(t);

    return words_decode(row, words, ARRAY_SIZE(words));
}

int tallies_load(struct fsm *f)
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, tally_key(0), key_u64(TAB_RETENTION, RETENTION_ROW_TALLY + 1));
    bool valid = true;

    for (; valid && kv_iter_valid(it); kv_iter_next(it))
        valid = kv_iter_key(it).len == bounds.from.n && tally_load(f->retention, key_get_u64(kv_iter_key(it), 9), kv_iter_value(it));
    row_iter_end(f, it);
    return valid ? f->io_error : -TC_E_DAMAGED;
}

uint64_t fsm_locks_status(const struct fsm *f, uint64_t horizon, struct status_locks *out)
{
    const struct retention_state *st = f->retention;
    uint64_t first = UINT64_MAX, last = 0;

    *out = (struct status_locks){.present = true, .pending = st->queued, .max_compliance_s = st->max_s};
    for (uint32_t i = 0; i < st->n_tallies; i++) {
        const struct tally *t = &st->tallies[i];

        if (t->end == TALLY_OF_HOLDS) {
            out->held_bytes = t->bytes;
        } else if (t->last > horizon) {
            first = MIN(first, t->first);
            last = MAX(last, t->last);
        } else {
            continue;
        }
        out->files += t->files;
        out->bytes += t->bytes;
        out->compliance_bytes += t->compliance_bytes;
    }
    if (last) {
        STATUS_SET(out, next_expiry, MAX(first, horizon));
        STATUS_SET(out, last_expiry, last);
    }
    return st->blocked;
}
