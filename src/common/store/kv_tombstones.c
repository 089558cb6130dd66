/* SPDX-License-Identifier: Apache-2.0 */
/* Implements kv_tombstones.h. Errors are ignored, because the next ordinary read or flush reports them. */
#include "common/store/kv_tombstones.h"

#include <pthread.h>

enum {
    SAMPLE_EVERY = 1021, /* a prime, so that operations which delete a few rows in a fixed order have all of them sampled */
    SAMPLES_MAX = 256,   /* The owner flushes long before there are so many. */
    WINDOW_ROWS = 256,   /* A range is dense where so many live rows have at least WINDOW_TOMBSTONES between them. */
    WINDOW_TOMBSTONES = 4096,
    RANGE_TOMBSTONES = 16384, /* Fewer are passed in a few milliseconds, and are not worth a compaction. */
};

struct tombstones {
    uint64_t deleted;
    pthread_mutex_t lock; /* of the samples */
    struct buf *samples[SAMPLES_MAX];
    size_t n;
};

struct tombstones *tombstones_new(void)
{
    struct tombstones *t = tc_calloc(1, sizeof *t);

    pthread_mutex_init(&t->lock, NULL);
    return t;
}

void tombstones_free(struct tombstones *t)
{
    if (!t)
        return;
    for (size_t i = 0; i < t->n; i++)
        buf_unref(t->samples[i]);
    pthread_mutex_destroy(&t->lock);
    free(t);
}

void tombstones_note(struct tombstones *t, struct slice key)
{
    if (++t->deleted % SAMPLE_EVERY)
        return;
    pthread_mutex_lock(&t->lock);
    if (t->n < SAMPLES_MAX)
        t->samples[t->n++] = buf_copy(key.data, (uint32_t)key.len);
    pthread_mutex_unlock(&t->lock);
}

uint64_t tombstones_skipped(void)
{
    rocksdb_perfcontext_t *perf = rocksdb_perfcontext_create();
    uint64_t n = rocksdb_perfcontext_metric(perf, rocksdb_internal_delete_skipped_count) +
                 rocksdb_perfcontext_metric(perf, rocksdb_internal_key_skipped_count);

    rocksdb_perfcontext_destroy(perf);
    return n;
}

/*
 * Walks away from @start for as long as the range is dense. Returns the key at which it stopped, or NULL at the end of the database, and
 * adds what it has passed to *@passed.
 */
static struct buf *dense_end(rocksdb_iterator_t *it, const struct buf *start, bool forward, uint64_t *passed)
{
    uint64_t before = tombstones_skipped(), in_window;
    const char *key;
    size_t len;

    (forward ? rocksdb_iter_seek : rocksdb_iter_seek_for_prev)(it, (const char *)start->data, start->len);
    do {
        for (unsigned i = 0; i < WINDOW_ROWS && rocksdb_iter_valid(it); i++)
            (forward ? rocksdb_iter_next : rocksdb_iter_prev)(it);
        in_window = tombstones_skipped() - before;
        before += in_window;
        *passed += in_window;
    } while (in_window >= WINDOW_TOMBSTONES && rocksdb_iter_valid(it));
    if (!rocksdb_iter_valid(it))
        return NULL;
    key = rocksdb_iter_key(it, &len);
    return buf_copy(key, (uint32_t)len);
}

static struct slice key_of(const struct buf *b)
{
    return b ? slice_of(b->data, b->len) : slice_of(NULL, 0);
}

/* Compacts the dense range around @sample if it is large, and returns its end as dense_end() does. */
static struct buf *compact_around(rocksdb_t *db, const struct buf *sample)
{
    rocksdb_readoptions_t *read = rocksdb_readoptions_create();
    rocksdb_iterator_t *it;
    struct buf *from, *to;
    uint64_t passed = 0;

    rocksdb_readoptions_set_fill_cache(read, 0);
    it = rocksdb_create_iterator(db, read);
    from = dense_end(it, sample, false, &passed);
    to = dense_end(it, sample, true, &passed);
    rocksdb_iter_destroy(it);
    rocksdb_readoptions_destroy(read);
    if (passed >= RANGE_TOMBSTONES) {
        rocksdb_compactoptions_t *how = rocksdb_compactoptions_create();

        rocksdb_compactoptions_set_exclusive_manual_compaction(how, 0);
        rocksdb_compact_range_opt(db, how, key_of(from).data, key_of(from).len, key_of(to).data, key_of(to).len);
        rocksdb_compactoptions_destroy(how);
    }
    buf_unref(from);
    return to;
}

static int compare_keys(const void *a, const void *b)
{
    return slice_cmp(key_of(*(struct buf *const *)a), key_of(*(struct buf *const *)b));
}

void tombstones_compact(struct tombstones *t, rocksdb_t *db)
{
    struct buf *samples[SAMPLES_MAX], *done = NULL;
    size_t n;

    pthread_mutex_lock(&t->lock);
    for (n = 0; n < t->n; n++)
        samples[n] = t->samples[n];
    t->n = 0;
    pthread_mutex_unlock(&t->lock);
    qsort((void *)samples, n, sizeof(struct buf *), compare_keys);
    for (size_t i = 0; i < n; i++) {
        if (i == 0 || (done && slice_cmp(key_of(samples[i]), key_of(done)) >= 0)) {
            buf_unref(done);
            done = compact_around(db, samples[i]);
        }
        buf_unref(samples[i]);
    }
    buf_unref(done);
}
