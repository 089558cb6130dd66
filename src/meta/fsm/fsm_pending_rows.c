/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lets a log entry read its own uncommitted writes. The database shows a write batch only once it has been written, which is not enough for
 * an entry that consists of several dependent steps, such as a client's batch (fsm_writeback.c) or the restore of a tree.
 *
 * Between pending_begin() and pending_end(), every row that is written or deleted is also recorded in a hash table, which row_get()
 * consults first. Iterators do not see these rows.
 */
#include "meta/fsm/fsm_int.h"

struct pending_row {
    size_t key_len, value_len;
    bool gone;
    UT_hash_handle hh;
    uint8_t bytes[]; /* the key, followed by the value */
};

void pending_begin(struct fsm *f)
{
    ASSERT(!f->pending && !f->has_pending);
    f->has_pending = true;
}

void pending_end(struct fsm *f)
{
    struct pending_row *r, *tmp;

    HASH_ITER (hh, f->pending, r, tmp) {
        HASH_DEL(f->pending, r); // NOLINT(clang-analyzer-unix.Malloc): it does not follow uthash
        free(r);
    }
    f->has_pending = false;
}

void pending_put(struct fsm *f, struct slice key, struct slice value, bool gone)
{
    struct pending_row *r = tc_malloc(sizeof(*r) + key.len + value.len), *old;

    r->key_len = key.len;
    r->value_len = value.len;
    r->gone = gone;
    memcpy(r->bytes, key.data, key.len);
    if (value.len)
        memcpy(r->bytes + key.len, value.data, value.len);
    HASH_REPLACE(hh, f->pending, bytes[0], (unsigned)r->key_len, r, old);
    free(old);
}

bool pending_get(const struct fsm *f, struct slice key, struct kv_value *ret, int *ret_status)
{
    const struct pending_row *r;

    HASH_FIND(hh, f->pending, key.data, (unsigned)key.len, r);
    if (!r)
        return false;
    *ret_status = r->gone ? -TC_E_NOENT : 0;
    if (!r->gone)
        *ret = (struct kv_value){.data = r->bytes + r->key_len, .len = r->value_len};
    return true;
}
