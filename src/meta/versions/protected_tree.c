/* SPDX-License-Identifier: Apache-2.0 */
/* Implements protected_tree.h. The settings are in the inode of the top directory, and a row for each tree lets entries find them all. */
#include "meta/versions/protected_tree.h"

#include "common/wire/messages/retention.h"
#include "meta/fsm/standing.h"
#include "meta/versions/version_rows.h"

static bool is_root(const struct inode *dir)
{
    return S_ISDIR(dir->mode) && (dir->versioning || dir->lock);
}

struct inode *protected_root(struct fsm *f, const struct inode *dir)
{
    if (!dir || !S_ISDIR(dir->mode) || ino_is_view(dir->ino) || fsm_level(f) < LEVEL_BOUNDED)
        return NULL;
    FOR_EACH_ANCESTOR(at, f, dir_skip(f, dir, 0), ANCESTRY_LINKED, 0) {
        if (is_root(at) && inode_is(at, STANDING_LINKED))
            return fsm_inode_get(f, at->ino);
    }
    return NULL;
}

static struct kv_iter *roots_open(struct fsm *f, struct row_bounds *bounds)
{
    return row_iter(f, bounds, key_versions(VERSIONS_ROOTS, 0), key_versions(VERSIONS_ROOTS, UINT64_MAX));
}

static struct inode *root_at(struct fsm *f, struct kv_iter *it)
{
    struct inode *root = kv_iter_valid(it) ? fsm_inode_get(f, key_get_u64(kv_iter_key(it), 2)) : NULL;

    if (!root && kv_iter_valid(it))
        io_fail(f, -TC_E_DAMAGED);
    return root;
}

const struct inode *protected_below(struct fsm *f, const struct inode *dir, bool versioned)
{
    struct row_bounds bounds;
    const struct inode *root;
    struct kv_iter *it;

    if (is_root(dir))
        return dir->versioning || !versioned ? dir : NULL;
    if (dir->nlink <= 2)
        return NULL;
    it = roots_open(f, &bounds);
    while ((root = root_at(f, it)) && ((versioned && !root->versioning) || !dir_is_within(f, root->ino, dir)))
        kv_iter_next(it);
    row_iter_end(f, it);
    return root;
}

uint64_t protected_next(struct fsm *f, uint64_t after)
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, key_versions(VERSIONS_ROOTS, after + 1), key_versions(VERSIONS_ROOTS, UINT64_MAX));
    const uint64_t next = after != UINT64_MAX && kv_iter_valid(it) ? key_get_u64(kv_iter_key(it), 2) : UINT64_MAX;

    row_iter_end(f, it);
    return next;
}

uint64_t protected_delegation(struct fsm *f, const struct inode *root, const struct inode *dir)
{
    while (dir && dir != root && !lease_held(f, dir))
        dir = dir_above(f, dir, ANCESTRY_FORMER);
    return dir && lease_held(f, dir) ? dir->ino : 0;
}

bool file_has_one_name(const struct inode *in)
{
    return S_ISREG(in->mode) && in->nlink == 1 && !in->trash.names;
}

uint32_t protected_trees_count(struct fsm *f)
{
    struct row_bounds bounds;
    struct kv_iter *it = roots_open(f, &bounds);
    uint32_t n = 0;

    for (; kv_iter_valid(it); kv_iter_next(it))
        n++;
    row_iter_end(f, it);
    return n;
}

int protected_tree_admit(struct fsm *f, const struct inode *dir)
{
    if (is_root(dir))
        return 0;
    if (trash_contains(f, dir))
        return -TC_E_NOENT;
    if (fsm_counting(f)) /* The usage scan also tells each inode where its name is. */
        return -TC_E_BUSY;
    if (protected_root(f, dir) || protected_below(f, dir, false))
        return -TC_E_XDEV;
    return protected_trees_count(f) < PROTECTED_TREES_MAX ? 0 : -TC_E_LIMIT;
}

void protected_tree_changed(struct fsm *f, struct inode *dir)
{
    if (is_root(dir))
        row_put(f, key_versions(VERSIONS_ROOTS, dir->ino), "", 0);
    else
        row_del(f, key_versions(VERSIONS_ROOTS, dir->ino));
    dir_skips_end(f, dir);
    inode_touch(f, dir);
}

void protected_tree_deleted(struct fsm *f, struct inode *dir)
{
    if (!is_root(dir))
        return;
    ASSERT(dir->size == 0 && dir->version_rows == 0);
    if (fsm_level(f) >= LEVEL_POSIX && (dir->versioning || (dir->lock & RETAIN_MODES))) {
        dir->former_versioning = dir->versioning;
        dir->former_lock = dir->lock;
    } else {
        dir->versioned_since = dir->retain_for = 0;
    }
    dir->versioning = dir->lock = 0;
    protected_tree_changed(f, dir);
}

/* Otherwise every new file would seem to predate versioning. */
void protected_trees_clock_reset(struct fsm *f)
{
    struct row_bounds bounds;
    struct kv_iter *it = roots_open(f, &bounds);

    for (struct inode *root; (root = root_at(f, it)); kv_iter_next(it)) {
        if (MAX(root->versioned_since, root->traced_since) <= f->clock)
            continue;
        root->versioned_since = MIN(root->versioned_since, f->clock);
        root->traced_since = MIN(root->traced_since, f->clock);
        inode_touch(f, root);
        effect_add(f, FSM_LINKS_CHANGED, root->ino, 0);
    }
    row_iter_end(f, it);
}

void protected_trees_begin_tracing(struct fsm *f)
{
    struct row_bounds bounds;
    struct kv_iter *it;

    if (fsm_level(f) < LEVEL_POSIX)
        return;
    it = roots_open(f, &bounds);
    for (struct inode *root; (root = root_at(f, it)); kv_iter_next(it)) {
        if (!root->versioning || root->traced_since)
            continue;
        root->traced_since = f->clock;
        inode_dirty(f, root);
    }
    row_iter_end(f, it);
}

int protected_link_check(struct fsm *f, const struct inode *in, const struct inode *dir)
{
    return in->version || protected_root(f, dir) || (in->home && protected_root(f, fsm_inode_get(f, in->home))) ? -TC_E_PERM : 0;
}

/* No protected tree enters the trash, not even through a directory that is still open. What is in the trash may therefore return. */
int protected_move_check(struct fsm *f, const struct inode *dir, const struct inode *from, const struct inode *to)
{
    if (trash_contains(f, to) && protected_below(f, dir, false))
        return -TC_E_NOENT;
    return protected_root(f, from) || (protected_root(f, to) && !trash_contains(f, from)) ? -TC_E_XDEV : 0;
}

bool fsm_is_protected(struct fsm *f, uint64_t dir)
{
    inode_cache_trim(f);
    return io_error_take(f, protected_root(f, fsm_inode_get(f, dir)) != NULL) > 0;
}

bool fsm_has_versioned_trees(struct fsm *f)
{
    const struct inode *top = fsm_inode_get(f, INO_ROOT);

    return io_error_take(f, top && protected_below(f, top, true)) > 0;
}
