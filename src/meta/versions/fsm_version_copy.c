/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks and makes the copy with which VERSIONING_RESTORE restores a version (PROTOCOL 20.6). The copy has the version's owner, so only
 * that user and root may ask for it.
 */
#include "meta/versions/version_rows.h"
#include "namespace/s3_access.h"
#include "namespace/versions.h"

#define MARKERS_MAX 32 /* consecutive delete markers that a restore looks below */

static bool may_replace(struct fsm *f, const struct versioning_req *req, const struct inode *dir, const struct inode *current)
{
    const struct trash_user user = {.uid = req->uid, .groups = req->groups};

    if (trash_is_owner(dir, req->uid))
        return true;
    return trash_permits(f, dir, &user, MAY_WRITE | MAY_SEARCH) && (!current || !(dir->mode & S_ISVTX) || current->uid == req->uid);
}

int version_copy_check(struct fsm *f, const struct versioning_req *req, struct inode *dir, struct inode *current,
                       const struct inode *version)
{
    const struct inode *top = fsm_inode_get(f, req->bucket), *root = protected_root(f, top);
    int r;

    if (!root || !trash_is_owner(version, req->uid) ||
        !version_was_below(VERSION_IDENTITY(version).keyed, top == root ? 0 : top->btime, root->versioned_since))
        return -TC_E_NODATA;
    if (!may_replace(f, req, dir, current))
        return -TC_E_ACCES;
    r = req->has_expect ? expect_check(f, &req->expect, current, 0) : 0;
    if (r == 0 && current && req->no_replace)
        r = -TC_E_EXIST;
    if (r != 0 || version == current)
        return r;
    if (current && !file_has_one_name(current)) /* Its row would need a second clone, which the check of the first does not cover. */
        return -TC_E_MLINK;
    r = share_border(version->ino, dir->ino);
    r = r != 0 ? r : version_clone_check(f, version);
    return r != 0 ? r : quota_admit(f, dir, version_weight(version), (struct fsm_below){0}, NULL);
}

/* ---- Access that was revoked stays revoked ---- */

static bool is_private(struct fsm *f, const struct inode *in)
{
    struct kv_value v = {0};
    const bool found = row_get(f, key_xattr(in->ino, wire_str_of(XATTR_S3_PRIVATE)), &v) == 0;

    kv_value_free(&v);
    return found;
}

/* Returns whether @in has the ACL public-read. If so, its @copy, which may be NULL, loses that. */
static bool withdraw_public(struct fsm *f, const struct inode *in, struct inode *copy)
{
    const struct wire_str name = wire_str_of(XATTR_S3_RECORD);
    struct kv_value v = {0};
    bool is_public = false;

    if (row_get(f, key_xattr(in->ino, name), &v) == 0 && v.len) {
        char *text = memcpy(tc_malloc(v.len), v.data, v.len);
        const size_t len = s3_record_withdraw(text, v.len);

        is_public = len < v.len;
        if (is_public && copy)
            xattr_set(f, copy, name, (struct wire_bin){(const uint8_t *)text, (uint32_t)len}, true, v.len);
        free(text);
    }
    kv_value_free(&v);
    return is_public;
}

/* The file API acts as root, so no copy gets a setuid bit or capabilities. It is private if the @latest version is unknown. */
static bool limit_access(struct fsm *f, struct inode *copy, const struct inode *version, const struct inode *latest)
{
    const struct s3_limits limits = latest ? s3_limits_of(latest->mode, withdraw_public(f, latest, NULL), is_private(f, latest), true)
                                           : s3_limits_of(version->mode, false, true, false);
    const struct setattr_req chmod = {.ino = copy->ino, .mask = SET_MODE | SET_KILL_PRIV, .mode = copy->mode & 0777 & ~limits.withheld};
    bool closed = limits.not_public && withdraw_public(f, version, copy);

    if (limits.is_private && !is_private(f, version)) {
        xattr_set(f, copy, wire_str_of(XATTR_S3_PRIVATE), (struct wire_bin){(const uint8_t *)"1", 1}, false, 0);
        closed = true;
    }
    if (op_setattr(f, &chmod, &(struct stream_op){0}) < 0)
        io_fail(f, -TC_E_DAMAGED);
    return closed || (version->mode & limits.withheld);
}

/* The newest version that the delete markers hide, or NULL if there are too many of them. */
static const struct inode *last_deleted(struct fsm *f, const struct version_key *k)
{
    struct version_row row = version_row_find(f, k, 0);

    for (unsigned i = 0; i < MARKERS_MAX && !row.ino; i++)
        row = version_row_get(f, k, row.older);
    return row.ino ? fsm_inode_get(f, row.ino) : NULL;
}

struct inode *version_copy_make(struct fsm *f, const struct version_key *k, const struct inode *current, const struct inode *version,
                                bool *out_closed)
{
    const struct inode *latest = current ? current : last_deleted(f, k);
    struct inode *copy = version_clone(f, version);

    copy->mtime = f->now; /* S3 clients order versions by it. */
    copy->barrier = version_barrier_join(version->barrier, latest && !current ? latest->barrier : 0);
    *out_closed = limit_access(f, copy, version, latest) && fsm_level(f) >= LEVEL_POSIX;
    return copy;
}
