/* SPDX-License-Identifier: Apache-2.0 */
/* Implements fsm_barrier.h. */
#include "meta/fsm/fsm_barrier.h"

#include "meta/fsm/standing.h"
#include "meta/snapshot/snapshot.h"
#include "namespace/acl.h"
#include "namespace/lineage.h"

static struct dir_access access_with(struct fsm *f, const struct inode *dir, uint32_t mode, uint32_t uid, uint32_t gid)
{
    struct kv_value acl = {0};
    const bool has_acl = dir->xattrs && row_get(f, key_xattr(dir->ino, wire_str_of(ACL_ACCESS)), &acl) == 0;
    const struct dir_access access = dir_access_make(mode, uid, gid, (struct wire_bin){acl.data, has_acl ? (uint32_t)acl.len : 0});

    kv_value_free(&acl);
    return access;
}

struct dir_access inode_access(struct fsm *f, const struct inode *dir)
{
    return access_with(f, dir, dir->mode, dir->uid, dir->gid);
}

static bool may_be_private(const struct inode *dir)
{
    return dir->xattrs || (dir->mode & DIR_ADMITS) != DIR_ADMITS;
}

static void add_path(struct fsm *f, struct barrier *b, const struct inode *dir, unsigned depth)
{
    for (; dir && depth < BARRIER_DEPTH; dir = dir_above(f, dir, ANCESTRY_FORMER), depth++) {
        if (may_be_private(dir))
            barrier_add(b, inode_access(f, dir));
    }
}

struct barrier barrier_at(struct fsm *f, const struct inode *dir)
{
    struct barrier b = {0};

    add_path(f, &b, dir, 0);
    return b;
}

/* When the path of @dir last lost a barrier, as far as @session is concerned, or 0. A future time is from before a reset of the clock. */
static uint64_t last_opening(struct fsm *f, const struct inode *dir, uint64_t session)
{
    uint64_t last = 0;

    for (unsigned depth = 0; dir && depth < BARRIER_DEPTH; dir = dir_above(f, dir, ANCESTRY_FORMER), depth++) {
        const uint64_t time = dir->opened_by && dir->opened_by != session ? dir->opened_applied : dir->opened;

        last = time <= f->clock ? MAX(last, time) : last;
    }
    return last;
}

/* An asynchronous deletion can arrive after another client has opened a directory above it. */
struct barrier barrier_of_deletion(struct fsm *f, const struct inode *dir, bool is_private)
{
    return is_private || (f->called && f->called < last_opening(f, dir, f->res->session)) ? (struct barrier){.n = 1} : barrier_at(f, dir);
}

/* The directory takes the times of its ancestors along, because it may be about to leave them. */
static void note_change(struct fsm *f, struct inode *dir, struct dir_access access, const struct inode *parent)
{
    const struct barrier before = barrier_at(f, dir);
    uint64_t own = last_opening(f, dir, f->res->session), others = last_opening(f, dir, 0);
    struct barrier after = {0};

    barrier_add(&after, access);
    add_path(f, &after, before.n ? parent : NULL, 1);
    if (barrier_is_lost(&before, &after, 0)) {
        own = MAX(own, f->now);
        others = f->clock; /* The clocks of two clients can differ by more than the time between their calls. */
    }
    dir->opened = own;
    dir->opened_by = own == others ? 0 : f->res->session;
    dir->opened_applied = own == others ? 0 : others;
    inode_dirty(f, dir);
}

void barrier_note_attrs(struct fsm *f, struct inode *in, uint32_t mode, uint32_t uid, uint32_t gid, const struct wire_bin *acl)
{
    if (S_ISDIR(in->mode) && fsm_level(f) >= LEVEL_POSIX && may_be_private(in))
        note_change(f, in, acl ? dir_access_make(mode, uid, gid, *acl) : access_with(f, in, mode, uid, gid),
                    dir_above(f, in, ANCESTRY_FORMER));
}

void barrier_note_move(struct fsm *f, struct inode *in, const struct inode *to)
{
    if (S_ISDIR(in->mode) && fsm_level(f) >= LEVEL_POSIX && in->parent != to->ino)
        note_change(f, in, inode_access(f, in), to);
}

bool barrier_hid_entry(struct fsm *f, struct barrier_cache *cache, const struct inode *dir, const struct fsm_trash *t,
                       const struct inode *in, uint32_t caller)
{
    struct barrier now;

    if (!t->barrier.n || !dir || !(in->mode & (S_IRWXG | S_IRWXO)))
        return false;
    if (cache->dir != dir->ino)
        *cache = (struct barrier_cache){dir->ino, barrier_at(f, dir)};
    if (!barrier_is_lost(&t->barrier, &cache->barrier, caller))
        return false;
    now = (struct barrier){0};
    if (S_ISDIR(in->mode))
        barrier_add(&now, inode_access(f, in));
    for (uint32_t i = 0; i < cache->barrier.n; i++)
        barrier_add(&now, cache->barrier.dirs[i]);
    return barrier_is_lost(&t->barrier, &now, caller);
}

/* The present ancestors stand in for those of a snapshot that has no record of them. */
static int add_recorded(struct fsm *f, struct barrier *b, uint64_t view, unsigned depth, struct wire_arena *a)
{
    struct lineage above = {0};
    struct wire_bin encoded;
    int r = lineage_recorded(f, view, a, &encoded);

    if (r == -TC_E_NODATA) {
        const struct inode *root = fsm_inode_get(f, view_true_ino(f, view));

        add_path(f, b, root ? dir_above(f, root, ANCESTRY_FORMER) : NULL, depth);
        return 0;
    }
    r = r != 0 ? r : lineage_decode(slice_of(encoded.p, encoded.n), &above);
    for (uint32_t i = 0; r == 0 && i < above.n && depth + i < BARRIER_DEPTH; i++) {
        const struct ancestor *dir = &above.items[i];

        barrier_add(b, dir_access_make(dir->mode, dir->uid, dir->gid, dir->acl));
    }
    lineage_fini(&above);
    return r;
}

static int add_saved_path(struct fsm *f, struct barrier *b, const struct inode *view, struct wire_arena *a)
{
    const uint64_t root = view_snapshot(f, view->ino)->dir;

    for (unsigned depth = 0; view && depth < BARRIER_DEPTH; depth++) {
        barrier_add(b, inode_access(f, view));
        if (ino_count(view->ino) == ino_count(root))
            return add_recorded(f, b, view->ino, depth + 1, a);
        view = fsm_inode_get(f, view_beside(view->ino, view->parent));
    }
    return view ? 0 : -TC_E_NOENT;
}

int barrier_compare_view(struct fsm *f, const struct inode *dir, uint64_t view, struct wire_arena *a, struct snapshot_list_res *out)
{
    struct barrier then = {0}, now = barrier_at(f, dir), rolled_back = {0};
    const struct inode *saved;
    int r;

    if (!ino_is_view(view) || ino_count(view) != ino_count(dir->ino))
        return -TC_E_INVAL;
    saved = view_snapshot(f, view) ? fsm_inode_get(f, view) : NULL;
    r = saved && S_ISDIR(saved->mode) ? add_saved_path(f, &then, saved, a) : -TC_E_NOENT;
    if (r != 0)
        return r;
    barrier_add(&rolled_back, inode_access(f, saved));
    add_path(f, &rolled_back, dir_above(f, dir, ANCESTRY_FORMER), 1);
    *out = (struct snapshot_list_res){.dir = dir->ino, .eof = true, .opened = barrier_is_lost(&then, &now, 0),
                                      .opened_above = barrier_is_lost(&then, &rolled_back, 0)};
    return 0;
}
