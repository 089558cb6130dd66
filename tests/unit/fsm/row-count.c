/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Counts database reads by intercepting the get operation of a metadata server's key-value store. This is a separate file because the
 * server's internal headers declare names that the tests' clients use too.
 */
#include "unit/fsm/row-count.h"

#include "common/store/kv_impl.h"
#include "meta/fsm/fsm_int.h"
#include "meta/server/server_internal.h"

static struct kv *store;
static const struct kv_ops *ops;
static struct kv_ops counting;
static unsigned n;

static int get(struct kv *kv, struct slice key, struct kv_value *ret_value)
{
    n++;
    return ops->get(kv, key, ret_value);
}

void row_count_begin(struct meta_server *s)
{
    inode_cache_drop(s->fsm);
    store = s->fsm->kv;
    ops = store->ops;
    counting = *ops;
    counting.get = get;
    store->ops = &counting;
    n = 0;
}

unsigned row_count_end(void)
{
    store->ops = ops;
    return n;
}
