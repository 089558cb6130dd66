/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Gives a directory that returns from the trash its versioning or its write-once setting again (protected_tree.h, PROTOCOL 14.4). Nothing
 * in the trash may get a version or a lock, so the setting waits, with a row of its own, until the restored tree has its name.
 */
#include "meta/fsm/standing.h"
#include "meta/retention/retention.h"
#include "meta/versions/version_rows.h"

#define WAITING_MAX 64U /* An entry does not see its own rows, so one step of a restore can add to that. */

static bool was_protected(const struct inode *dir)
{
    return dir->former_versioning || dir->former_lock;
}

static struct kv_iter *waiting_open(struct fsm *f, struct row_bounds *bounds)
{
    return row_iter(f, bounds, key_versions(VERSIONS_WAITING, 0), key_versions(VERSIONS_WAITING, UINT64_MAX));
}

/* Returns NULL after deleting the row of a directory that waits no more, because its tree has been dismantled. */
static struct inode *waiting_at(struct fsm *f, struct kv_iter *it)
{
    const uint64_t ino = key_get_u64(kv_iter_key(it), 2);
    struct inode *dir = fsm_inode_get(f, ino);

    if (dir && dir->nlink && was_protected(dir))
        return dir;
    row_del(f, key_versions(VERSIONS_WAITING, ino));
    return NULL;
}

bool protected_tree_copy(struct fsm *f, const struct inode *old, struct inode *dir)
{
    struct row_bounds bounds;
    struct kv_iter *it;
    uint32_t n = 0;

    if (!was_protected(old))
        return true;
    for (it = waiting_open(f, &bounds); kv_iter_valid(it); kv_iter_next(it))
        n += waiting_at(f, it) != NULL;
    row_iter_end(f, it);
    if (n >= WAITING_MAX)
        return false;
    dir->former_versioning = old->former_versioning;
    dir->former_lock = old->former_lock;
    dir->versioned_since = old->versioned_since;
    dir->traced_since = old->traced_since;
    dir->retain_for = old->retain_for;
    dir->lock_idle = old->lock_idle;
    row_put(f, key_versions(VERSIONS_WAITING, dir->ino), "", 0);
    return true;
}

/* The trees that one entry protects again. It does not see their rows. */
struct revival {
    const struct inode **roots;
    uint32_t n, others;
    uint64_t lost;
};

static bool may_revive(struct fsm *f, struct revival *r, const struct inode *dir)
{
    r->others = r->n ? r->others : protected_trees_count(f);
    if (fsm_counting(f) || r->others + r->n >= PROTECTED_TREES_MAX || protected_root(f, dir))
        return false;
    for (uint32_t i = 0; i < r->n; i++) {
        if (dir_is_within(f, r->roots[i]->ino, dir))
            return false;
    }
    return true;
}

static void revive(struct fsm *f, struct revival *r, struct inode *dir)
{
    if (!dir || !was_protected(dir) || trash_contains(f, dir))
        return;
    if (may_revive(f, r, dir)) {
        dir->versioning = dir->former_versioning;
        dir->lock = dir->former_lock;
        dir->may_have_links = dir->versioning && dir->size > 0;
        r->roots = tc_realloc(r->roots, (r->n + 1) * sizeof(*r->roots));
        r->roots[r->n++] = dir;
    } else {
        dir->versioned_since = dir->retain_for = dir->lock_idle = 0;
        r->lost++;
    }
    dir->former_versioning = dir->former_lock = 0;
    row_del(f, key_versions(VERSIONS_WAITING, dir->ino));
    protected_tree_changed(f, dir);
    write_once_note(f, dir);
}

uint64_t protected_trees_revive(struct fsm *f, struct inode *top)
{
    struct revival r = {0};
    struct row_bounds bounds;
    struct kv_iter *it;

    if (!S_ISDIR(top->mode) || fsm_level(f) < LEVEL_POSIX)
        return 0;
    revive(f, &r, top);
    for (it = waiting_open(f, &bounds); kv_iter_valid(it); kv_iter_next(it))
        revive(f, &r, waiting_at(f, it));
    row_iter_end(f, it);
    free(r.roots);
    return r.lost;
}
