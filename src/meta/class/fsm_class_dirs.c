/* SPDX-License-Identifier: Apache-2.0 */
/* The classes of directories, and how files inherit them (PROTOCOL 23.5). A file's own class_id counts only while it has no home. */
#include "meta/class/reclassify_int.h"
#include "meta/fsm/standing.h"
#include "meta/versions/version_rows.h"

#define UPLOADS_NAME ".tercet" /* in the root, or in the top directory of a share */
enum { UPLOADS_DEPTH = 3 };    /* The deepest files are those in .tercet/s3/ID. */
enum { STAGED_DEPTH = 64 };    /* A tree that the gateway copies there may be deeper, but such files are then not cloned. */
enum { RETAINED_DEPTH = 32 };  /* Below more deleted directories than this, a deleted file stays as it is. */

bool class_covers_files(const struct fsm *f, const struct inode *dir)
{
    return dir->size || dir->version_rows || (claims_enabled(f) && snapshots_may_see(f, dir));
}

/* Clients do not cache a directory's class, so this recalls no lease. */
int class_assign(struct fsm *f, uint64_t ino, uint64_t id)
{
    struct inode *dir = ino_is_view(ino) ? NULL : fsm_inode_get(f, ino);

    if (!dir || !dir->nlink)
        return ino_is_view(ino) ? -TC_E_ROFS : -TC_E_NOENT;
    if (!S_ISDIR(dir->mode))
        return -TC_E_NOTDIR;
    dir_skips_end(f, dir);
    class_dir_set(f, dir, id);
    if (class_covers_files(f, dir))
        reclassify_all(f);
    return 0;
}

void class_exempt(struct fsm *f, struct inode *dir)
{
    if (claims_enabled(f) && !dir->class_id)
        (void)class_assign(f, dir->ino, CLASS_DEFAULT);
}

static uint64_t class_recorded(const struct inode *dir)
{
    return dir->class_id ? dir->class_id : dir->deleted_class;
}

/* Returns the class that @dir or its nearest ancestor was given, or 0. */
static uint64_t class_given(struct fsm *f, const struct inode *dir)
{
    while (dir && !class_recorded(dir))
        dir = ancestor_next(f, dir, ANCESTRY_FORMER, 0);
    if (!dir)
        dir = fsm_inode_get(f, INO_ROOT);
    return dir ? class_recorded(dir) : 0;
}

uint64_t class_of_dir(struct fsm *f, const struct inode *dir)
{
    return class_resolve(f, class_given(f, dir));
}

uint64_t class_of_home(struct fsm *f, const struct inode *in)
{
    struct version_key key;

    if (S_ISDIR(in->mode))
        return class_of_dir(f, in);
    if (in->home)
        return class_of_dir(f, fsm_inode_get(f, in->home));
    if (in->version && version_key_of(f, in, &key))
        return class_of_dir(f, key.root);
    return in->class_id ? class_resolve(f, in->class_id) : class_of_dir(f, NULL);
}

static uint64_t class_of_place(struct fsm *f, const struct inode *preimage, struct work_budget *budget)
{
    struct inode old = *preimage;

    for (unsigned depth = 0; depth < RETAINED_DEPTH; depth++) {
        const uint64_t above = S_ISDIR(old.mode) ? old.parent : old.home;
        const struct inode *dir = above ? fsm_inode_get(f, above) : NULL;

        if (class_recorded(&old) && (S_ISDIR(old.mode) || !above))
            return class_resolve(f, class_recorded(&old));
        if (dir || !above)
            return class_of_dir(f, dir);
        if (budget)
            work_spend(budget, WORK_ITERATORS, 2);
        if (!preimage_last_inode(f, above, &old))
            break;
    }
    return DEMAND_UNKNOWN;
}

/* A pre-image does not name the directories of other hard links, so the file gives up nothing that one of them may have needed. */
uint64_t demand_of_preimage(struct fsm *f, const struct inode *preimage, struct work_budget *budget)
{
    const uint64_t id = class_of_place(f, preimage, budget);

    return preimage->listed && id != CLASS_DEFAULT && claims_enabled(f) ? id | AND_DEFAULT : id;
}

uint64_t demand_of_retained(struct fsm *f, uint64_t ino, struct work_budget *budget)
{
    struct inode old;

    return f->past && !ino_is_view(ino) && preimage_last_inode(f, ino, &old) ? demand_of_preimage(f, &old, budget) : 0;
}

static bool is_among(uint32_t disks, unsigned kinds)
{
    return disks == DISK_ANY || (kinds >> disks & 1);
}

bool fsm_class_uses(struct fsm *f, uint64_t ino, unsigned kinds)
{
    uint64_t id;

    if (!kinds || !layout_count(f->classes))
        return true;
    id = ino ? fsm_class_of(f, ino) : CLASS_DEFAULT;
    for (const struct layout *l = f->classes->layouts; l < f->classes->layouts + f->classes->n_layouts; l++) {
        if (l->class_id == id && is_among(l->shape.disks, kinds))
            return true;
    }
    return id == CLASS_DEFAULT && is_among(f->classes->default_disks, kinds);
}

static bool is_below_uploads(struct fsm *f, const struct inode *dir, unsigned depth_max)
{
    struct dslot slot;

    for (unsigned depth = 0; dir && dir->home && depth < depth_max; depth++) {
        const struct inode *home = dir_above(f, dir, ANCESTRY_COUNTED);

        if (ino_share(dir->ino) != ino_share(dir->home))
            return false;
        if (home && (home->ino == INO_ROOT || ino_share(home->ino) != ino_share(home->parent)))
            return dslot_find(f, dir->home, wire_str_of(UPLOADS_NAME), &slot) == 0 && slot.ino == dir->ino;
        dir = home;
    }
    return false;
}

bool holds_uploads(struct fsm *f, const struct inode *dir)
{
    return is_below_uploads(f, dir, UPLOADS_DEPTH);
}

bool holds_staged_files(struct fsm *f, const struct inode *dir)
{
    return is_below_uploads(f, dir, STAGED_DEPTH);
}

/*
 * A tree that enters the trash whole gets the root as its parent, so it could no longer inherit its class. Other deleted directories must
 * not inherit one either, because the visit of their parent would not find them.
 */
void class_name_deleted(struct fsm *f, struct inode *in, const struct inode *dir)
{
    if (f->classes && S_ISREG(in->mode) && in->nlink == 1)
        in->class_id = class_given(f, dir);
    else if (claims_enabled(f) && S_ISDIR(in->mode))
        in->deleted_class = MAX(class_given(f, dir), (uint64_t)CLASS_DEFAULT);
    class_name_lost(f, in, dir);
}

void class_describe(struct fsm *f, const struct inode *dir, struct dir_settings *out)
{
    const uint64_t id = f->classes ? class_given(f, dir) : 0;
    const struct storage_class *c = class_by_id(f->classes, class_resolve(f, id));

    if (id)
        out->class_name = wire_str_of(c ? c->name : CLASS_DEFAULT_NAME);
    out->own_class = id && dir && dir->class_id;
}
