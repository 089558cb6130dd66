/* SPDX-License-Identifier: Apache-2.0 */
/* The classes of directories, and how files inherit them (PROTOCOL 23.5). A file's own class_id counts only while it has no home. */
#include "meta/class/class.h"
#include "meta/fsm/fsm_int.h"
#include "meta/versions/version_rows.h"

#define UPLOADS_NAME ".tercet" /* in the root, or in the top directory of a share */
enum { UPLOADS_DEPTH = 3 };    /* The deepest files are those in .tercet/s3/ID. */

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
    return 0;
}

/* Returns the class that @dir or its nearest ancestor was given, or 0. A directory in the trash keeps its former parent. */
static uint64_t class_given(struct fsm *f, const struct inode *dir)
{
    while (dir && !dir->class_id && dir->parent && dir->ino != INO_ROOT)
        dir = dir_skip(f, fsm_inode_get(f, dir->parent), 0);
    if (!dir || !dir->class_id)
        dir = fsm_inode_get(f, INO_ROOT);
    return dir ? dir->class_id : 0;
}

static uint64_t class_inherited(struct fsm *f, const struct inode *in)
{
    struct version_key key;

    if (!in || S_ISDIR(in->mode))
        return class_given(f, in);
    if (in->home)
        return class_given(f, fsm_inode_get(f, in->home));
    if (in->version && version_key_of(f, in, &key))
        return class_given(f, key.root);
    return in->class_id ? in->class_id : class_given(f, NULL);
}

uint64_t fsm_class_of(struct fsm *f, uint64_t ino)
{
    struct inode room;

    return f->classes ? class_resolve(f, class_inherited(f, ino_is_view(ino) ? NULL : inode_peek(f, ino, &room))) : CLASS_DEFAULT;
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

bool fsm_is_upload(struct fsm *f, uint64_t ino)
{
    struct inode room;
    const struct inode *in = ino_is_view(ino) ? NULL : inode_peek(f, ino, &room);
    struct dslot slot;

    for (unsigned depth = 0; in && in->home && depth <= UPLOADS_DEPTH; depth++) {
        const struct inode *home = fsm_inode_get(f, in->home);

        if (home && (home->ino == INO_ROOT || ino_share(home->ino) != ino_share(home->parent)))
            return depth > 0 && dslot_find(f, in->home, wire_str_of(UPLOADS_NAME), &slot) == 0 && slot.ino == in->ino;
        in = home;
    }
    return false;
}

void class_name_deleted(struct fsm *f, struct inode *in, const struct inode *dir)
{
    if (f->classes && S_ISREG(in->mode) && in->nlink == 1)
        in->class_id = class_given(f, dir);
}

void class_describe(struct fsm *f, const struct inode *dir, struct dir_settings *out)
{
    const uint64_t id = f->classes ? class_given(f, dir) : 0;
    const struct storage_class *c = class_by_id(f->classes, class_resolve(f, id));

    if (id)
        out->class_name = wire_str_of(c ? c->name : CLASS_DEFAULT_NAME);
    out->own_class = id && dir && dir->class_id;
}
