/* SPDX-License-Identifier: Apache-2.0 */
/* Implements kv_faults.h by replacing some operations of the in-memory database. */
#include "sim/faults/kv_faults.h"

#include "common/store/kv_impl.h"

static const struct kv_ops *plain;
static bool bypassed;

struct slice kv_faults_bad_value(void)
{
    static const char value[] = "This row fails the database's checksum.";

    return slice_of(value, sizeof value);
}

void kv_faults_bypass(bool on)
{
    bypassed = on;
}

static bool is_bad(struct slice value)
{
    return !bypassed && slice_cmp(value, kv_faults_bad_value()) == 0;
}

static int faulty_get(struct kv *kv, struct slice key, struct kv_value *ret_value)
{
    struct kv_value value = {0};
    int r = plain->get(kv, key, &value);

    if (r == 0 && is_bad(slice_of(value.data, value.len))) {
        kv_value_free(&value);
        return -TC_E_DAMAGED;
    }
    if (r == 0)
        *ret_value = value;
    return r;
}

static bool faulty_iter_valid(struct kv_iter *it)
{
    return plain->iter_valid(it) && !is_bad(plain->iter_value(it));
}

static int faulty_iter_error(struct kv_iter *it)
{
    return plain->iter_valid(it) && is_bad(plain->iter_value(it)) ? -TC_E_DAMAGED : plain->iter_error(it);
}

static int faulty_check(struct kv *kv)
{
    struct kv_snapshot *snap = kv_snapshot_new(kv);
    struct kv_iter *it = kv_iter_new(kv, snap, slice_of(NULL, 0), slice_of(NULL, 0));
    int r;

    while (kv_iter_valid(it))
        kv_iter_next(it);
    r = kv_iter_error(it);
    kv_iter_free(it);
    kv_snapshot_free(kv, snap);
    return r;
}

void kv_faults_install(struct kv *kv)
{
    static struct kv_ops faulty;

    ASSERT(!plain || plain == kv->ops);
    plain = kv->ops;
    faulty = *plain;
    faulty.get = faulty_get;
    faulty.iter_valid = faulty_iter_valid;
    faulty.iter_error = faulty_iter_error;
    faulty.check = faulty_check;
    kv->ops = &faulty;
}
