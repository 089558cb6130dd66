/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The door to the key-value stores: checks what every implementation relies on, and forwards.
 */
#include "common/store/kv_impl.h"

#include <stdio.h>

#include "common/base/work.h"

void kv_close(struct kv *kv)
{
    if (kv)
        kv->ops->close(kv);
}

void kv_on_progress(struct kv *kv, void (*fn)(void *arg), void *arg)
{
    kv->progress = fn;
    kv->progress_arg = arg;
}

static void progress(const struct kv *kv)
{
    if (kv->progress)
        kv->progress(kv->progress_arg);
}

static void iter_progress(const struct kv_iter *it, enum work_kind kind)
{
    work_count(kind, 1);
    if (it->on_loop)
        progress(it->kv);
}

int kv_get(struct kv *kv, struct slice key, struct kv_value *ret_value)
{
    int r = kv->ops->get(kv, key, ret_value);

    work_count(WORK_ROWS, 1);
    progress(kv);
    return r;
}

void kv_value_free(struct kv_value *v)
{
    free(v->impl);
    *v = (struct kv_value){0};
}

struct kv_batch *kv_batch_new(struct kv *kv)
{
    struct kv_batch *b = kv->ops->batch_new(kv);

    b->kv = kv;
    b->n = 0;
    return b;
}

void kv_batch_free(struct kv_batch *b)
{
    if (b)
        b->kv->ops->batch_free(b);
}

void kv_batch_clear(struct kv_batch *b)
{
    b->n = 0;
    b->kv->ops->batch_clear(b);
}

void kv_batch_put(struct kv_batch *b, struct slice key, struct slice value)
{
    ASSERT(key.len > 0);
    b->n++;
    b->kv->ops->batch_put(b, key, value);
}

void kv_batch_del(struct kv_batch *b, struct slice key)
{
    ASSERT(key.len > 0);
    b->n++;
    b->kv->deletions++;
    b->kv->ops->batch_del(b, key);
}

void kv_batch_del_once(struct kv_batch *b, struct slice key)
{
    ASSERT(key.len > 0);
    b->n++;
    b->kv->deletions++;
    (b->kv->ops->batch_del_once ? b->kv->ops->batch_del_once : b->kv->ops->batch_del)(b, key);
}

size_t kv_batch_count(const struct kv_batch *b)
{
    return b->n;
}

int kv_write(struct kv *kv, struct kv_batch *b)
{
    int r;

    ASSERT(b->kv == kv);
    if (b->n == 0)
        return 0;
    work_count(WORK_ROWS, b->n);
    r = kv->ops->write(kv, b);
    kv_batch_clear(b);
    progress(kv);
    return r;
}

struct kv_iter *kv_iter_new(struct kv *kv, struct kv_snapshot *snap, struct slice from,
                            struct slice to)
{
    struct kv_iter *it = kv->ops->iter_new(kv, snap, from, to);

    it->kv = kv;
    it->on_loop = !snap;
    iter_progress(it, WORK_ITERATORS);
    return it;
}

void kv_iter_free(struct kv_iter *it)
{
    if (it)
        it->kv->ops->iter_free(it);
}

bool kv_iter_valid(struct kv_iter *it)
{
    return it->kv->ops->iter_valid(it);
}

void kv_iter_next(struct kv_iter *it)
{
    ASSERT(kv_iter_valid(it));
    it->kv->ops->iter_next(it);
    iter_progress(it, WORK_ROWS);
}

void kv_iter_seek(struct kv_iter *it, struct slice key)
{
    it->kv->ops->iter_seek(it, key);
    iter_progress(it, WORK_ITERATORS);
}

void kv_iter_seek_before(struct kv_iter *it, struct slice key)
{
    it->kv->ops->iter_seek_before(it, key);
    iter_progress(it, WORK_ITERATORS);
}

void kv_iter_prev(struct kv_iter *it)
{
    ASSERT(kv_iter_valid(it));
    it->kv->ops->iter_prev(it);
    iter_progress(it, WORK_ROWS);
}

struct slice kv_iter_key(struct kv_iter *it)
{
    ASSERT(kv_iter_valid(it));
    return it->kv->ops->iter_key(it);
}

struct slice kv_iter_value(struct kv_iter *it)
{
    ASSERT(kv_iter_valid(it));
    return it->kv->ops->iter_value(it);
}

int kv_iter_error(struct kv_iter *it)
{
    return it->kv->ops->iter_error(it);
}

struct kv_snapshot *kv_snapshot_new(struct kv *kv)
{
    return kv->ops->snapshot_new(kv);
}

void kv_snapshot_free(struct kv *kv, struct kv_snapshot *s)
{
    if (s)
        kv->ops->snapshot_free(kv, s);
}

int kv_flush(struct kv *kv)
{
    return kv->ops->flush(kv);
}

int kv_check(struct kv *kv)
{
    return kv->ops->check ? kv->ops->check(kv) : 0;
}

void kv_reclaim(struct kv *kv)
{
    if (kv->ops->reclaim)
        kv->ops->reclaim(kv);
}

void kv_stats(struct kv *kv, struct kv_stats *ret)
{
    *ret = (struct kv_stats){0};
    kv->ops->stats(kv, ret);
}

uint64_t kv_deletions(const struct kv *kv)
{
    return kv->deletions;
}

/* ---- rows that somebody else puts together ---- */

struct made_iter {
    struct kv_iter iter; /* first */
    const struct kv_made *made;
    void *arg;
    bool valid;
    struct slice key, value;
};

static void made_next(struct kv_iter *it)
{
    struct made_iter *m = container_of(it, struct made_iter, iter);

    m->valid = m->made->next(m->arg, &m->key, &m->value);
}

static void made_free(struct kv_iter *it)
{
    struct made_iter *m = container_of(it, struct made_iter, iter);

    (void)m->made->end(m->arg, true); /* whoever wants to know has asked */
    free(m);
}

static bool made_valid(struct kv_iter *it)
{
    return container_of(it, struct made_iter, iter)->valid;
}

static struct slice made_key(struct kv_iter *it)
{
    return container_of(it, struct made_iter, iter)->key;
}

static struct slice made_value(struct kv_iter *it)
{
    return container_of(it, struct made_iter, iter)->value;
}

static int made_error(struct kv_iter *it)
{
    struct made_iter *m = container_of(it, struct made_iter, iter);

    return m->made->end(m->arg, false);
}

struct kv_iter *kv_iter_made(const struct kv_made *made, void *arg)
{
    static const struct kv_ops ops = {.iter_free = made_free,
                                      .iter_valid = made_valid,
                                      .iter_next = made_next,
                                      .iter_key = made_key,
                                      .iter_value = made_value,
                                      .iter_error = made_error};
    static struct kv kv = {.ops = &ops};
    struct made_iter *m = tc_calloc(1, sizeof(*m));

    m->iter.kv = &kv;
    m->made = made;
    m->arg = arg;
    made_next(&m->iter);
    return &m->iter;
}
