/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements kv_salvage.h.
 *
 * A scan stops at a corrupt block, and the gap extends from there to the first key at which a scan can start again. That range also hides
 * the rows that other files have in it, and there are many of those if the corrupt file is sparse. They are rescued one by one: a lookup
 * succeeds if a newer file has the key, or if the corrupt file's Bloom filter rules it out.
 */
#include "common/store/kv_salvage.h"

#define READ_TRIES 3
#define GAPS_MAX 4096u /* They are saved in one row. Further ones extend the last. */
#define BATCH_ROWS 256u
#define PROBE_BYTES 24u /* The search for the end of a gap treats keys as big-endian numbers of this size. */

enum { STOP = 1 };

struct kv_bound kv_bound_of(struct slice key)
{
    struct kv_bound b = {.len = (uint8_t)key.len};

    ASSERT(key.len <= sizeof b.bytes);
    if (key.len)
        memcpy(b.bytes, key.data, key.len);
    return b;
}

static void uncache(struct kv_source *src)
{
    if (src->uncache)
        src->uncache(src);
}

int kv_source_get(struct kv_source *src, struct slice key, struct kv_value *ret_value)
{
    int r = src->get(src, key, ret_value);

    for (unsigned i = 1; i < READ_TRIES && r == -TC_E_DAMAGED; i++)
        r = src->get(src, key, ret_value);
    return r;
}

/* ---- progress ---- */

int kv_salvage_resume(struct kv_salvage *s)
{
    struct kv_value v = {0};
    int r = kv_get(s->target, slice_of(KV_SALVAGE_KEY, strlen(KV_SALVAGE_KEY)), &v);
    bool valid = r == 0 && v.len >= sizeof s->cursor && (v.len - sizeof s->cursor) % sizeof *s->gaps == 0;

    for (size_t at = 0; valid && at < v.len; at += sizeof s->cursor)
        valid = v.data[at] <= sizeof s->cursor.bytes;
    if (valid) {
        memcpy(&s->cursor, v.data, sizeof s->cursor);
        s->n_gaps = (uint32_t)((v.len - sizeof s->cursor) / sizeof *s->gaps);
        s->gaps = tc_calloc(s->n_gaps + 1, sizeof *s->gaps);
        memcpy(s->gaps, v.data + sizeof s->cursor, s->n_gaps * sizeof *s->gaps);
    }
    kv_value_free(&v);
    return r == 0 && !valid ? -TC_E_DAMAGED : r;
}

int kv_salvage_save(struct kv_salvage *s)
{
    size_t len = sizeof s->cursor + s->n_gaps * sizeof *s->gaps;
    uint8_t *row = tc_malloc(len);
    int r;

    memcpy(row, &s->cursor, sizeof s->cursor);
    if (s->n_gaps)
        memcpy(row + sizeof s->cursor, s->gaps, s->n_gaps * sizeof *s->gaps);
    kv_batch_put(s->batch, slice_of(KV_SALVAGE_KEY, strlen(KV_SALVAGE_KEY)), slice_of(row, len));
    free(row);
    s->unsaved_bytes = 0;
    r = kv_write(s->target, s->batch);
    return r < 0 ? r : kv_flush(s->target);
}

/* Releases the stretches between the gaps. Each of them ends at a cursor that copy_row() has set, or at s->end. */
static void release_copied(struct kv_salvage *s)
{
    for (uint32_t i = 0; i <= s->n_gaps && s->source->release; i++) {
        struct slice first = i ? kv_bound_key(&s->gaps[i - 1].to) : slice_of("", 0);
        struct slice last = kv_bound_key(i < s->n_gaps ? &s->gaps[i].from : &s->cursor);

        if (last.len && slice_cmp(last, s->end) != 0)
            last.len--;
        if (last.len && slice_cmp(first, last) < 0)
            s->source->release(s->source, first, last);
    }
}

static int checkpoint(struct kv_salvage *s)
{
    int r = kv_salvage_save(s);

    if (r == 0)
        release_copied(s);
    return r;
}

static int put(struct kv_salvage *s, struct slice key, struct slice value)
{
    kv_batch_put(s->batch, key, value);
    s->rows++;
    s->unsaved_bytes += key.len + value.len;
    return kv_batch_count(s->batch) < BATCH_ROWS ? 0 : kv_write(s->target, s->batch);
}

/* ---- finding the end of a gap ---- */

static int stop_at_once(void *arg TC_UNUSED, struct slice key TC_UNUSED, struct slice value TC_UNUSED)
{
    return STOP;
}

/* Adds 2^@bit, and stops at s->end. */
static struct kv_bound advanced(const struct kv_salvage *s, struct kv_bound b, unsigned bit)
{
    unsigned carry = 1u << (bit % 8);

    for (unsigned i = PROBE_BYTES - bit / 8; i > 0 && carry; i--) {
        carry += b.bytes[i - 1];
        b.bytes[i - 1] = (uint8_t)carry;
        carry >>= 8;
    }
    b.len = PROBE_BYTES;
    return carry || slice_cmp(kv_bound_key(&b), s->end) >= 0 ? kv_bound_of(s->end) : b;
}

/* Returns 1 if a scan can start at @at, 0 if not, or an error. */
static int can_start(struct kv_salvage *s, const struct kv_bound *at)
{
    int r = slice_cmp(kv_bound_key(at), s->end) < 0 ? s->source->scan(s->source, kv_bound_key(at), s->end, stop_at_once, NULL) : 0;

    return r == -TC_E_DAMAGED ? 0 : r < 0 ? r : 1;
}

/* The steps grow before they are halved, so that the search does not leap over the intact rows between two corrupt blocks. */
static int find_gap_end(struct kv_salvage *s, struct kv_bound *ret_end)
{
    struct kv_bound bad = s->cursor, good = kv_bound_of(s->end);
    unsigned bit = 0;
    int r = 0;

    for (; bit < 8 * PROBE_BYTES && r == 0; bit++) {
        struct kv_bound probe = advanced(s, bad, bit);

        r = can_start(s, &probe);
        *(r > 0 ? &good : &bad) = probe;
    }
    while (r >= 0 && bit-- > 0) {
        struct kv_bound probe = advanced(s, bad, bit);

        if (slice_cmp(kv_bound_key(&probe), kv_bound_key(&good)) >= 0)
            continue;
        r = can_start(s, &probe);
        *(r > 0 ? &good : &bad) = probe;
    }
    if (r < 0)
        return r;
    *ret_end = good;
    return 0;
}

static int skip_gap(struct kv_salvage *s)
{
    struct kv_gap gap = {.from = s->cursor};
    int r = find_gap_end(s, &gap.to);

    if (r < 0)
        return r;
    ASSERT(slice_cmp(kv_bound_key(&gap.from), kv_bound_key(&gap.to)) < 0);
    if (s->n_gaps == GAPS_MAX || (s->n_gaps && !memcmp(&s->gaps[s->n_gaps - 1].to, &gap.from, sizeof gap.from))) {
        s->gaps[s->n_gaps - 1].to = gap.to;
    } else {
        s->gaps = tc_realloc(s->gaps, (s->n_gaps + 1) * sizeof *s->gaps);
        s->gaps[s->n_gaps++] = gap;
    }
    s->cursor = gap.to;
    return 0;
}

/* ---- copying ---- */

/* The cursor moves past a short key, but only up to the prefix of a long one, whose row the next scan copies again. */
static int copy_row(void *arg, struct slice key, struct slice value)
{
    struct kv_salvage *s = arg;
    struct kv_bound next = kv_bound_of(slice_of(key.data, MIN(key.len, (size_t)PROBE_BYTES)));
    int r = put(s, key, value);

    if (r < 0)
        return r == -TC_E_DAMAGED ? -TC_E_IO : r; /* The target's trouble must not be taken for a gap. */
    if (key.len < PROBE_BYTES)
        next.len++;
    if (!memcmp(&next, &s->cursor, sizeof next)) /* A step that ended here could be repeated for ever. */
        return 0;
    s->cursor = next;
    return s->unsaved_bytes < s->step_bytes ? 0 : STOP;
}

static int rescue_row(void *arg, struct slice key, struct slice outdated TC_UNUSED)
{
    struct kv_salvage *s = arg;
    struct kv_value v = {0};
    int r = kv_source_get(s->source, key, &v);

    if (r < 0)
        return r == -TC_E_NOENT || r == -TC_E_DAMAGED ? 0 : r;
    r = put(s, key, slice_of(v.data, v.len));
    kv_value_free(&v);
    return r == 0 && s->unsaved_bytes >= s->step_bytes ? kv_salvage_save(s) : r;
}

/* Once the gaps are so many that the last one swallows copied rows, their files must stay: a lookup there could find an old value. */
static int copy_step(struct kv_salvage *s)
{
    return s->n_gaps < GAPS_MAX ? checkpoint(s) : kv_salvage_save(s);
}

int kv_salvage_run(struct kv_salvage *s)
{
    unsigned failures = 0;
    int r = 0;

    while (r == 0 && slice_cmp(kv_bound_key(&s->cursor), s->end) < 0) {
        struct kv_bound from = s->cursor;

        r = s->source->scan(s->source, kv_bound_key(&from), s->end, copy_row, s);
        if (memcmp(&from, &s->cursor, sizeof from) != 0)
            failures = 0;
        if (r == 0) {
            s->cursor = kv_bound_of(s->end);
        } else if (r == STOP) {
            r = copy_step(s);
        } else if (r == -TC_E_DAMAGED && ++failures < READ_TRIES) {
            uncache(s->source);
            r = 0;
        } else if (r == -TC_E_DAMAGED) {
            failures = 0;
            r = skip_gap(s);
        }
    }
    if (r == 0)
        r = checkpoint(s);
    if (r == 0 && s->n_gaps && s->source->candidates)
        r = s->source->candidates(s->source, s->gaps, s->n_gaps, rescue_row, s);
    return r < 0 ? r : kv_salvage_save(s);
}

static int gap_cmp(const void *key, const void *element)
{
    const struct kv_gap *gap = element;

    if (slice_cmp(*(const struct slice *)key, kv_bound_key(&gap->from)) < 0)
        return -1;
    return slice_cmp(*(const struct slice *)key, kv_bound_key(&gap->to)) >= 0;
}

bool kv_salvage_in_gap(const struct kv_salvage *s, struct slice key)
{
    return s->n_gaps && bsearch(&key, s->gaps, s->n_gaps, sizeof *s->gaps, gap_cmp);
}

/* Outside the gaps, files may have been released, so a lookup could find an old value. */
int kv_salvage_rescue(struct kv_salvage *s, struct slice key)
{
    struct kv_value v = {0};
    int r;

    if (!kv_salvage_in_gap(s, key))
        return 0;
    r = kv_get(s->target, key, &v);
    kv_value_free(&v);
    if (r != -TC_E_NOENT)
        return r;
    r = rescue_row(s, key, slice_of(NULL, 0));
    return r < 0 ? r : kv_write(s->target, s->batch);
}

/* ---- an open store as a source ---- */

struct plain_source {
    struct kv_source source;
    struct kv *kv;
};

static struct kv *kv_of(struct kv_source *src)
{
    return container_of(src, struct plain_source, source)->kv;
}

static int plain_get(struct kv_source *src, struct slice key, struct kv_value *ret_value)
{
    return kv_get(kv_of(src), key, ret_value);
}

static int plain_scan(struct kv_source *src, struct slice from, struct slice to, kv_row_fn *fn, void *arg)
{
    struct kv_iter *it = kv_iter_new(kv_of(src), NULL, from, to);
    int r = 0;

    for (; r == 0 && kv_iter_valid(it); kv_iter_next(it))
        r = fn(arg, kv_iter_key(it), kv_iter_value(it));
    if (r == 0)
        r = kv_iter_error(it);
    kv_iter_free(it);
    return r;
}

static void plain_close(struct kv_source *src)
{
    kv_close(kv_of(src));
    free(container_of(src, struct plain_source, source));
}

struct kv_source *kv_source_of(struct kv *kv)
{
    struct plain_source *p = tc_calloc(1, sizeof *p);

    p->source = (struct kv_source){.get = plain_get, .scan = plain_scan, .close = plain_close};
    p->kv = kv;
    return &p->source;
}
