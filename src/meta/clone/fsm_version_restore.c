/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Replaces a file with a previous version from the trash or from a snapshot (PROTOCOL 16.9). The state machine checks the user's
 * permissions and does this in one log entry, so a quota sees only the difference between the two. The replaced file is deleted in the
 * ordinary way, into the trash. The leader can ask beforehand which quota, if any, lacks the space.
 *
 * This handles the common case: a regular file is restored over an existing one in its own directory. Anything else is refused with
 * OPNOTSUPP, and the caller restores under a temporary name and renames. The result is also OPNOTSUPP if the version is missing or the user
 * lacks permission, and if a version in the trash still has a hard link. A version in a snapshot is cloned, so it is refused in the same
 * way unless the user owns it or is root, it was cleanly closed, it is outside any share (a directory with its own keys), and clones are
 * enabled and within their limits.
 */
#include "meta/class/class.h"
#include "meta/clone/clone_int.h"
#include "meta/fsm/standing.h"
#include "meta/retention/retention.h"

struct replacement {
    struct inode *dir, *current;
    const struct inode *version;
    uint64_t cookie;
    struct fsm_trash entry; /* if the version is in the trash */
    struct kv_value row;    /* which that entry borrows from */
    struct inode view;      /* if it is in a snapshot */
};

static bool may_replace(struct fsm *f, const struct trash_req *req, const struct replacement *r)
{
    const struct trash_user user = trash_user_of(f, req);

    if (trash_is_owner(r->dir, req->uid))
        return true;
    return trash_permits(f, r->dir, &user, MAY_WRITE | MAY_SEARCH) && (!(r->dir->mode & S_ISVTX) || r->current->uid == req->uid);
}

static bool current_find(struct fsm *f, const struct trash_req *req, struct replacement *r)
{
    struct dslot slot;

    if (req->dir != req->to || name_check(req->name) < 0 || dir_get(f, req->to, 0, &r->dir) < 0 || trash_contains(f, r->dir) ||
        dslot_find(f, req->to, req->name, &slot) < 0 || !slot.found)
        return false;
    r->cookie = slot.cookie;
    r->current = fsm_inode_get(f, slot.ino);
    return r->current && S_ISREG(r->current->mode) && may_replace(f, req, r);
}

/* Only the owner of a file may clone it with its owner and mode. */
static const struct inode *snapshot_version(struct fsm *f, const struct trash_req *req, struct replacement *r)
{
    const struct snapshot *s = ino_is_view(req->version) ? view_snapshot(f, req->version) : NULL;
    const struct inode *in;
    struct dslot slot;
    uint64_t dir;

    if (!s || !fsm_clones_on(f) || ino_share(req->to))
        return NULL;
    dir = req->version_dir && fsm_level(f) >= LEVEL_SAFEGUARDS ? req->version_dir : view_ino(s->slot, req->to);
    if (dir != view_ino(s->slot, dir) || dslot_find(f, dir, req->name, &slot) < 0 || !slot.found || ino_share(slot.ino) ||
        ino_count(slot.ino) != ino_count(req->version))
        return NULL;
    in = inode_peek(f, req->version, &r->view);
    if (!in || in->has_lease || in->unclean_from || !trash_is_owner(in, req->uid) ||
        class_forbids_clone_into(f, r->dir, ino_count(in->ino), in->size))
        return NULL;
    return in->size && state_refusal(f, ino_count(in->ino), in, STATE_COPY) ? NULL : in;
}

static const struct inode *trash_version(struct fsm *f, const struct trash_req *req, struct replacement *r)
{
    const struct inode *in = trash_get(f, req->dir, req->id, &r->row, &r->entry) == 0 ? fsm_inode_get(f, r->entry.ino) : NULL;
    const struct trash_user user = trash_user_of(f, req);

    return inode_is(in, STANDING_TRASHED) && trash_may_use(f, r->dir, in, &user) ? in : NULL;
}

static int replacement_find(struct fsm *f, const struct trash_req *req, struct replacement *r)
{
    if (!current_find(f, req, r))
        return -TC_E_OPNOTSUPP;
    if (locked_check_unlink(f, r->current) < 0)
        return -TC_E_PERM;
    r->version = req->version ? snapshot_version(f, req, r) : trash_version(f, req, r);
    return r->version && S_ISREG(r->version->mode) ? 0 : -TC_E_OPNOTSUPP;
}

static int replace(struct fsm *f, const struct trash_req *req, struct replacement *r, struct trash_res *res)
{
    struct inode *in = req->version ? inode_cloned(f, r->version, STATE_COPY, NULL) : fsm_inode_get(f, r->version->ino);
    struct dslot slot;

    if (!f->has_pending)
        pending_begin(f); /* until usage_finish(): the name is looked up again after it was deleted */
    name_delete(f, r->dir, r->cookie, req->name, r->current, &(struct deletion){.written = true, .by = DELETER_OF(req)});
    if (!in || dslot_find(f, r->dir->ino, req->name, &slot) < 0) {
        io_fail(f, -TC_E_DAMAGED);
        return -TC_E_DAMAGED;
    }
    name_put(f, r->dir, slot.cookie, req->name, in);
    if (!req->version) {
        inode_returns(f, in, trash_absent_since(&r->entry));
        trash_drop_entry(f, &r->entry);
    }
    res->ino = in->ino;
    res->names = 1;
    return 0;
}

int version_restore(struct fsm *f, const struct trash_req *req, struct trash_res *res)
{
    struct replacement r = {0};
    int status = replacement_find(f, req, &r);

    if (status == 0)
        status = quota_replace(f, r.version, r.current, r.dir, NULL);
    if (status == 0)
        status = replace(f, req, &r, res);
    kv_value_free(&r.row);
    return status;
}

uint64_t fsm_quota_short_version(struct fsm *f, const struct trash_req *req)
{
    struct replacement r = {0};
    uint64_t short_dir = 0;

    inode_cache_trim(f);
    if (replacement_find(f, req, &r) == 0)
        (void)quota_replace(f, r.version, r.current, r.dir, &short_dir);
    kv_value_free(&r.row);
    f->io_error = 0;
    return short_dir;
}

bool fsm_replaces(const struct fsm *f, const struct trash_req *req)
{
    return req->op == TRASH_RESTORE && req->replace && !req->entry.n && fsm_level(f) >= LEVEL_RETENTION;
}
