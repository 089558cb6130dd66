/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Records the owners, modes and ACLs of the directories above the root of a snapshot, as they were when it was taken, and returns that
 * record on request (PROTOCOL 13.14). The snapshot does not contain those directories, but they decided who could read it. Nothing is
 * recorded for an unnamed snapshot, below LEVEL_RETENTION, or if the record would be too large.
 *
 * The record is stored among the old rows that are preserved for this snapshot alone (fsm_preimage.c), so it is deleted with them.
 */
#include "meta/snapshot/snapshot_int.h"

#include "namespace/acl.h"
#include "namespace/lineage.h"

static struct key record_key(const struct snapshot *s)
{
    return key_u64(TAB_SNAPSHOT, s->k);
}

void lineage_record(struct fsm *f, const struct snapshot *s, const struct inode *dir)
{
    struct key row = record_key(s);
    struct lineage above = {0};
    struct buf *encoded;

    if (fsm_level(f) < LEVEL_RETENTION || s->name_len == 0) /* Nobody can enter the unnamed snapshot of a clone. */
        return;
    while (dir->ino != INO_ROOT && (dir = fsm_inode_get(f, dir->parent))) {
        struct ancestor a = {.ino = dir->ino, .mode = dir->mode, .uid = dir->uid, .gid = dir->gid};
        struct kv_value acl = {0};

        if (dir->xattrs && row_get(f, key_xattr(dir->ino, wire_str_of(ACL_ACCESS)), &acl) == 0)
            a.acl = (struct wire_bin){acl.data, (uint32_t)acl.len};
        lineage_add(&above, &a);
        kv_value_free(&acl);
    }
    encoded = lineage_encode(&above);
    if (encoded->len <= LINEAGE_RECORDED_MAX)
        preimage_put(f, &row, s->k, &(struct viewers){0}, &(struct kv_value){.data = encoded->data, .len = encoded->len});
    buf_unref(encoded);
    lineage_fini(&above);
}

int lineage_recorded(struct fsm *f, uint64_t view, struct wire_arena *a, struct wire_bin *ret)
{
    const struct snapshot *s = view_snapshot(f, view);
    struct kv_value value = {0};
    struct slice encoded;
    struct viewers viewers;
    struct key row;
    bool present;
    uint8_t *copy;
    int r;

    if (!s)
        return -TC_E_NOENT;
    row = record_key(s);
    row = preimage_key(&row, s->k);
    r = kv_get(f->kv, key_slice(&row), &value);
    if (r < 0)
        return r == -TC_E_NOENT ? -TC_E_NODATA : r;
    r = preimage_decode(value_slice(&value), &viewers, &present, &encoded) ? 0 : -TC_E_DAMAGED;
    copy = r == 0 ? wire_arena_alloc(a, encoded.len + 1) : NULL;
    if (copy) {
        memcpy(copy, encoded.data, encoded.len);
        *ret = (struct wire_bin){copy, (uint32_t)encoded.len};
    }
    kv_value_free(&value);
    return r == 0 && !copy ? -TC_E_LIMIT : r;
}
