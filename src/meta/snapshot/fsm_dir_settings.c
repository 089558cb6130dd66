/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Preserves the quota, snapshot schedule and trash retention that a directory had in a snapshot (PROTOCOL 13.20), which a rollback
 * restores. It also answers requests for these settings, either the current ones or those in a snapshot.
 *
 * Before the first of the three changes, they are saved together in the way that snapshots save any old row (a *pre-image*, or *kept* row;
 * see fsm_preimage.c). A snapshot that was taken below LEVEL_SAFEGUARDS may have missed such changes, so its settings are reported as
 * approximate. Each later snapshot has a marker row that says that they are exact.
 *
 * Versioning and lock settings are not part of that row. They are in the directory's inode, whose own pre-image has them.
 */
#include "meta/class/class.h"
#include "meta/snapshot/saved_protection.h"
#include "meta/snapshot/snapshot_int.h"

static struct key settings_key(uint64_t dir)
{
    return key_u64(TAB_QUOTA, dir);
}

struct dir_settings dir_settings_now(struct fsm *f, uint64_t dir)
{
    const struct quota_limits *quota = quota_limits_of(f, dir);
    const struct schedule *schedule = schedule_of(f, dir);
    struct dir_settings s = {.dir = ino_count(dir), .has_schedule = schedule};

    s.has_retention = trash_own_retention(f, dir, &s.retention);
    if (schedule)
        s.schedule = *schedule;
    if (quota) {
        s.bytes = quota->bytes;
        s.soft_bytes = quota->soft_bytes;
        s.files = quota->files;
        s.soft_files = quota->soft_files;
    }
    return s;
}

void preimage_save_settings(struct fsm *f, uint64_t dir)
{
    const struct inode *in = f->snapshots && fsm_level(f) >= LEVEL_SAFEGUARDS ? fsm_inode_get(f, dir) : NULL;
    struct key row = settings_key(dir);
    struct dir_settings now;
    struct buf *encoded;

    if (!in)
        return;
    now = dir_settings_now(f, dir);
    encoded = wire_encode(&dir_settings_schema, &now);
    preimage_save_value(f, in, &row, &(struct kv_value){.data = encoded->data, .len = encoded->len});
    buf_unref(encoded);
}

void dir_settings_mark(struct fsm *f, const struct snapshot *s)
{
    struct key marker = settings_key(0);

    if (fsm_level(f) >= LEVEL_SAFEGUARDS && s->name_len)
        preimage_put(f, &marker, s->k, &(struct viewers){0}, NULL);
}

static bool is_marked(struct fsm *f, const struct snapshot *s)
{
    struct key marker = settings_key(0);
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, preimage_key(&marker, s->k), preimage_key(&marker, s->k + 1));
    bool found = kv_iter_valid(it);

    row_iter_end(f, it);
    return found;
}

/* Returns false if the settings of @dir have not changed since @s. */
static bool read_kept(struct fsm *f, const struct snapshot *s, uint64_t dir, struct wire_arena *a, struct dir_settings *ret)
{
    struct key row = settings_key(dir);
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, preimage_key(&row, s->k), preimage_key(&row, KEPT_END));
    bool found = kv_iter_valid(it), present;
    struct viewers viewers;
    struct slice old;

    if (found && (!preimage_decode(kv_iter_value(it), &viewers, &present, &old) || wire_decode(old, &dir_settings_schema, a, ret) < 0))
        io_fail(f, -TC_E_DAMAGED);
    row_iter_end(f, it);
    return found;
}

bool saved_protection_read(struct fsm *f, uint64_t view, struct inode *out)
{
    struct kv_value row = {0};
    const bool found = view_get(f, key_u64(TAB_INODE, view), &row) == 0 && inode_decode(value_slice(&row), view, out);

    kv_value_free(&row);
    return found;
}

void dir_settings_add_protection(const struct inode *dir, struct dir_settings *out)
{
    out->versioning = (uint32_t)dir->versioning;
    out->lock = (uint32_t)dir->lock;
    out->retain_for = dir->lock ? dir->retain_for : 0;
    out->lock_idle = dir->lock ? dir->lock_idle : 0;
}

int dir_settings_list(struct fsm *f, uint64_t dir, struct wire_arena *a, struct snapshot_list_res *ret)
{
    const struct snapshot *s = ino_is_view(dir) ? view_snapshot(f, dir) : NULL;
    const struct inode *in = s || !ino_is_view(dir) ? fsm_inode_get(f, dir) : NULL;
    uint64_t live = s ? view_true_ino(f, dir) : dir;
    struct quota_req deleted;
    struct inode saved;
    bool kept;

    if (!in || !S_ISDIR(in->mode))
        return io_error_take(f, in ? -TC_E_NOTDIR : -TC_E_NOENT);
    *ret = (struct snapshot_list_res){.dir = dir, .eof = true, .has_settings = true, .approximate = s && !is_marked(f, s)};
    kept = s && read_kept(f, s, live, a, &ret->settings);
    if (!kept)
        ret->settings = dir_settings_now(f, live);
    class_describe(f, in->class_id ? in : fsm_inode_get(f, live), &ret->settings);
    ret->settings.own_class = ret->settings.own_class && in->class_id;
    dir_settings_add_protection(s && saved_protection_read(f, dir, &saved) ? &saved : in, &ret->settings);
    if (!kept && ret->approximate && trash_quota_get(f, live, &deleted)) {
        ret->settings.bytes = deleted.bytes;
        ret->settings.soft_bytes = deleted.soft_bytes;
        ret->settings.files = deleted.files;
        ret->settings.soft_files = deleted.soft_files;
    }
    return io_error_take(f, 0);
}
