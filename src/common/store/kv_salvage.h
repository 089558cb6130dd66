/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Copies the readable rows of a corrupt key-value store into a new one, and finds the *gaps*: the key ranges in which rows may have been
 * lost. Every row that is copied has its current value, so neither a superseded value nor a deleted row returns. Outside the gaps, the
 * copy is complete.
 *
 * The copy needs little free space, because the source gives up its files as they are copied, except those that overlap a gap. Its
 * progress is a row of the new store, so it continues after a crash. Everything here blocks.
 */
#pragma once

#include "common/store/kv.h"

#define KV_SALVAGE_KEY "~salvage" /* the row that holds the progress; the caller deletes it */

struct kv_bound {
    uint8_t len;
    uint8_t bytes[31]; /* A long key is represented by its prefix, so a gap includes all keys that share that. */
};

struct kv_gap {
    struct kv_bound from, to; /* @to is not included */
};

static inline struct slice kv_bound_key(const struct kv_bound *b)
{
    return slice_of(b->bytes, b->len);
}

struct kv_bound kv_bound_of(struct slice key);

/* A result other than 0 ends the scan, which returns it. */
typedef int kv_row_fn(void *arg, struct slice key, struct slice value);

/* A store that is opened only to be salvaged. DAMAGED means that the key, or the next row of a scan, cannot be read. */
struct kv_source {
    int (*get)(struct kv_source *src, struct slice key, struct kv_value *ret_value);
    int (*scan)(struct kv_source *src, struct slice from, struct slice to, kv_row_fn *fn, void *arg);
    void (*close)(struct kv_source *src);
    /* The remaining functions may be NULL. This one makes the next reads come from the disk. */
    void (*uncache)(struct kv_source *src);
    /* Reports the rows that intact files have within the gaps. Their values may be outdated. */
    int (*candidates)(struct kv_source *src, const struct kv_gap *gaps, uint32_t n, kv_row_fn *fn, void *arg);
    /* Deletes the files whose keys all lie between @first and @last, both included. That range must never be read again. */
    void (*release)(struct kv_source *src, struct slice first, struct slice last);
};

/* DAMAGED: it is not even known which files make up the store. */
TC_MUST_CHECK int kv_source_open_rocks(const char *path, struct kv_source **ret_source);
/* Takes @kv. */
struct kv_source *kv_source_of(struct kv *kv);
/* Like get(), but a failed read is repeated. */
TC_MUST_CHECK int kv_source_get(struct kv_source *src, struct slice key, struct kv_value *ret_value);

struct kv_salvage {
    /* The caller sets these, and zeroes the rest. The pointers are borrowed. */
    struct kv_source *source;
    struct kv *target;
    struct kv_batch *batch; /* of the target */
    struct slice end;       /* Keys from this one on are not copied. It must not be a key itself. */
    uint64_t step_bytes;    /* between two checkpoints */

    struct kv_bound cursor; /* All keys below it have been dealt with. */
    struct kv_gap *gaps;    /* ascending; the caller frees them */
    uint32_t n_gaps;
    uint64_t rows, unsaved_bytes;
};

/* Loads the progress of an earlier attempt. NOENT: there is none. */
TC_MUST_CHECK int kv_salvage_resume(struct kv_salvage *s);
/* Makes the progress durable, together with whatever the batch holds. */
TC_MUST_CHECK int kv_salvage_save(struct kv_salvage *s);
/* An I/O error makes no gap: it is returned, and the copy can be resumed. */
TC_MUST_CHECK int kv_salvage_run(struct kv_salvage *s);
bool kv_salvage_in_gap(const struct kv_salvage *s, struct slice key);
/*
 * A gap may hide intact rows between two corrupt blocks. If @key is in a gap and can be looked up, this copies its row, after
 * kv_salvage_run(). The target has the row at once.
 */
TC_MUST_CHECK int kv_salvage_rescue(struct kv_salvage *s, struct slice key);
