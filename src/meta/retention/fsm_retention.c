/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Applies the requests that set locks (common/wire/messages/retention.h, PROTOCOL 21.5): on a file, on an upload, and as a directory's
 * default.
 */
#include "meta/fsm/standing.h"
#include "meta/retention/retention_int.h"
#include "meta/snapshot/saved_protection.h"
#include "meta/versions/version_rows.h"

struct retention retention_default(const struct fsm *f, const struct inode *root)
{
    const uint32_t mode = root->lock & RETAIN_MODES;

    return (struct retention){mode, mode ? retention_date(f, root->retain_for) : 0};
}

/* ---- uploads ---- */

static struct retention requested_by(const struct versioning_req *req)
{
    return (struct retention){req->lock & ~(uint32_t)RETAIN_LEGAL_HOLD, req->retain_until};
}

int upload_lock_check(const struct fsm *f, const struct inode *bucket, const struct versioning_req *req)
{
    if ((req->lock || req->retain_until) && !(bucket->lock & RETAIN_OBJECT_LOCK))
        return -TC_E_NOLCK;
    return retention_check_change(f, req->ctx.session, (struct retention){0}, requested_by(req), false);
}

void upload_lock(struct fsm *f, const struct inode *bucket, struct inode *in, const struct versioning_req *req)
{
    if (bucket->lock & RETAIN_OBJECT_LOCK)
        lock_store(f, in, req->retain_until ? requested_by(req) : retention_default(f, bucket), req->lock & RETAIN_LEGAL_HOLD);
}

/* ---- files ---- */

/* The lock that a file is to have. */
struct wanted {
    struct retention retention;
    bool hold;
};

static int want_set(const struct fsm *f, const struct retention_req *req, struct wanted *w)
{
    const struct retention from = w->retention;
    const int r = req->keep_s ? retention_check_period(f, req->mode, req->keep_s) : 0;

    if (req->keep_s && req->until)
        return -TC_E_INVAL;
    w->retention = (struct retention){req->mode, req->keep_s ? retention_date(f, req->keep_s) : req->until};
    return r < 0 ? r : retention_check_change(f, req->ctx.session, from, w->retention, req->bypass_governance);
}

static int want_default(const struct fsm *f, const struct inode *root, struct wanted *w)
{
    const struct retention to = retention_default(f, root);

    if (!to.mode)
        return -TC_E_NODATA;
    if (retention_is_running(f, w->retention) && w->retention.mode != to.mode)
        return -TC_E_PERM;
    w->retention = (struct retention){to.mode, MAX(to.until, w->retention.until)};
    return 0;
}

static int want(const struct fsm *f, const struct retention_req *req, const struct inode *root, struct wanted *w)
{
    switch (req->op) {
    case RETENTION_SET:
        return want_set(f, req, w);
    case RETENTION_DEFAULT:
        return want_default(f, root, w);
    case RETENTION_HOLD:
        w->hold = true;
        return 0;
    case RETENTION_RELEASE:
        if (w->hold && !req->bypass_governance)
            return -TC_E_PERM;
        if (w->hold && !retention_may_govern(f, req->ctx.session))
            return -TC_E_ACCES;
        w->hold = false;
        return 0;
    default:
        return -TC_E_INVAL;
    }
}

static int change_file(struct fsm *f, const struct retention_req *req, struct inode *in)
{
    struct wanted w = {retention_of(in), in->lock & RETAIN_LEGAL_HOLD};
    struct inode *root = lock_tree_of(f, in);
    int r;

    if (!S_ISREG(in->mode))
        return S_ISDIR(in->mode) ? -TC_E_ISDIR : -TC_E_INVAL;
    if (!in->nlink && !inode_is(in, STANDING_VERSION))
        return -TC_E_CHANGED;
    if (!root)
        return in->nlink > 1 ? -TC_E_MLINK : -TC_E_NOLCK;
    r = lock_admit(f, root, in);
    if (r == 0 && req->version && req->version != version_id_of(VERSION_IDENTITY(in), root->versioned_since))
        r = -TC_E_CHANGED;
    r = r < 0 ? r : want(f, req, root, &w);
    if (r < 0)
        return r;
    if (root->versioning) /* If its key is too long for a version, it cannot be deleted while it is locked. */
        (void)version_adopt_file(f, root, in);
    if (retention_is_overridden(f, retention_of(in), w.retention))
        retention_governed(f, GOVERNED_RETENTION, in->ino);
    if ((in->lock & RETAIN_LEGAL_HOLD) && !w.hold)
        retention_governed(f, GOVERNED_HOLD, in->ino);
    lock_store(f, in, w.retention, w.hold);
    return 0;
}

/* ---- directories ---- */

static int default_check(const struct fsm *f, uint32_t mode, uint64_t keep_s)
{
    return mode || keep_s ? retention_check_period(f, mode, keep_s) : 0;
}

static int set_bucket(struct fsm *f, const struct retention_req *req, struct inode *dir)
{
    int r = dir->versioning == VERSIONING_ENABLED ? default_check(f, req->mode & ~(uint32_t)RETAIN_IN_YEARS, req->keep_s) : -TC_E_NOLCK;

    if (r < 0)
        return r;
    dir->lock = RETAIN_OBJECT_LOCK | req->mode;
    dir->retain_for = req->keep_s;
    protected_tree_changed(f, dir);
    return 0;
}

static int write_once_check(struct fsm *f, const struct retention_req *req, const struct inode *dir)
{
    int r = default_check(f, req->mode, req->keep_s);

    if (!retention_may_govern(f, req->ctx.session))
        return -TC_E_ACCES;
    if (r == 0 && req->idle_s > WRITE_ONCE_IDLE_MAX_S)
        r = -TC_E_INVAL;
    if (r == 0 && dir->versioning)
        r = -TC_E_XDEV;
    return r < 0 ? r : protected_tree_admit(f, dir);
}

static int set_write_once(struct fsm *f, const struct retention_req *req, struct inode *dir)
{
    int r = write_once_check(f, req, dir);

    if (r < 0)
        return r;
    dir->lock = req->mode || tree_has_locks(f, dir) ? RETAIN_WRITE_ONCE | req->mode : 0;
    dir->retain_for = req->keep_s;
    dir->lock_idle = 0;
    protected_tree_changed(f, dir);
    if (!req->mode)
        return 0;
    dir->lock_idle = req->idle_s ? req->idle_s : WRITE_ONCE_IDLE_S;
    f->retention->write_once_used = 1;
    retention_save(f);
    write_once_note(f, dir);
    return 0;
}

static int change_directory(struct fsm *f, const struct retention_req *req)
{
    struct inode *dir;
    int r = dir_get(f, req->ino, 0, &dir);

    if (r != 0)
        return r;
    return req->op == RETENTION_BUCKET ? set_bucket(f, req, dir) : set_write_once(f, req, dir);
}

/* ---- requests ---- */

static void describe(struct fsm *f, const struct inode *in, uint64_t horizon, struct retention_res *out)
{
    const struct inode *root = lock_tree_of(f, in);

    *out = (struct retention_res){.max_s = f->retention->max_s};
    if (S_ISREG(in->mode)) {
        out->lock = (uint32_t)in->lock;
        out->until = in->retain_until;
        out->locked = (in->lock & RETAIN_LEGAL_HOLD) || in->retain_until > horizon;
    }
    if (root) {
        out->tree = root->ino;
        out->tree_lock = (uint32_t)root->lock;
        out->keep_s = root->retain_for;
        out->idle_s = root->lock_idle;
    }
}

int op_retention(struct fsm *f, const struct retention_req *req)
{
    struct retention_res res;
    struct inode *in;
    int r;

    if (fsm_level(f) < LEVEL_BOUNDED)
        return -TC_E_VERSION;
    if (ino_is_view(req->ino))
        return -TC_E_ROFS;
    in = fsm_inode_get(f, req->ino);
    if (!in)
        return -TC_E_CHANGED;
    if (req->uid && (req->op != RETENTION_DEFAULT || req->uid != in->uid))
        return -TC_E_ACCES;
    r = req->op == RETENTION_BUCKET || req->op == RETENTION_WRITE_ONCE ? change_directory(f, req) : change_file(f, req, in);
    if (r != 0)
        return r;
    describe(f, in, fsm_lock_horizon(f), &res);
    fsm_reply(f, &retention_res_schema, &res);
    return 0;
}

int fsm_retention_get(struct fsm *f, uint64_t ino, uint64_t horizon, struct retention_res *out)
{
    static const struct inode in_snapshot;
    const struct inode *in;
    struct inode saved;

    inode_cache_trim(f);
    in = ino_is_view(ino) ? &in_snapshot : fsm_inode_get(f, ino);
    if (in)
        describe(f, in, horizon, out);
    if (ino_is_view(ino) && saved_protection_read(f, ino, &saved) && S_ISREG(saved.mode)) {
        out->had_lock = (uint32_t)saved.lock;
        out->had_until = saved.retain_until;
    }
    return io_error_take(f, in ? 0 : -TC_E_STALE);
}

uint64_t fsm_retention_delegation(struct fsm *f, uint64_t ino)
{
    const struct inode *in, *root;
    uint64_t dir;

    inode_cache_trim(f);
    in = ino_is_view(ino) ? NULL : fsm_inode_get(f, ino);
    root = in && S_ISREG(in->mode) ? lock_tree_of(f, in) : NULL;
    dir = root ? lock_delegation(f, root, in) : 0;
    f->io_error = 0;
    return dir;
}
