/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One metadata operation moves a whole tree to the trash. The metadata cluster can refuse that (remove.h), and the tree is then checked
 * and deleted in place, depth first, as rm -rf does it.
 */
#include "pathfs/remove.h"

#include <stdio.h>

#include "pathfs/retention.h"
#include "pathfs/versions.h"
#include "pathfs/walk.h"

#define UNLINKS_MAX 64     /* at a time */
#define REFILLS_MAX 8      /* attempts to delete a directory that another client keeps filling */
#define MOVE_RACES_MAX 32  /* attempts to take a name that other clients keep creating and deleting */
#define UNDO_SECONDS 60    /* for which a replaced tree can be restored after a failed rename, even where the trash is off */

/* ---- What would stop the deletion ---- */

/* A versioned directory cannot be deleted while it has rows. */
static int rows_check(struct fiber *f, uint64_t dir)
{
    struct version_list_res res;
    const int r = pathfs_version_list(f, &(struct version_list_req){.dir = dir, .max = 1}, &res);

    return r < 0 ? r : res.items.n ? -TC_E_NOTEMPTY : 0;
}

/* @bucket is the versioned directory above @file if that is to be deleted too, and otherwise NULL. */
static int file_check(struct fiber *f, const struct node *file, const struct node *bucket, struct pathfs_user user)
{
    const bool keeps_all = bucket && bucket->versioning == VERSIONING_ENABLED && pathfs_deleter(user, &(struct deleter){0}) &&
                           tc_client_level(pathfs_of(f)->client) >= LEVEL_POSIX;
    struct retention_res res = {0};
    int r;

    if (keeps_all || (bucket && version_id_of(VERSION_IDENTITY(file), bucket->versioned_since) == VERSION_NULL))
        return -TC_E_NOTEMPTY; /* Deleting it would add a row. */
    r = file->lock && !file->version ? pathfs_retention_get(f, file->ino, &res) : 0;
    return r < 0 ? r : res.locked ? -TC_E_PERM : 0;
}

static int entry_check(struct pathfs_walk *w, uint64_t dir, const char *name, struct node node, struct pathfs_user user)
{
    struct node *bucket = w->level ? w->level->data : NULL;
    const int r = node.ino && !S_ISDIR(node.mode) ? 0 : pathfs_lookup(w->f, 0, dir, name, &node);
    struct pathfs_level *level;

    if (r < 0 || !S_ISDIR(node.mode))
        return r == 0 && S_ISREG(node.mode) ? file_check(w->f, &node, bucket, user) : r;
    level = pathfs_walk_enter(w, &node, name, bucket);
    level->entries->attributes = level->entries->private_too = true;
    if (!node.versioning)
        return 0;
    level->data = &level->dir;
    return rows_check(w->f, node.ino);
}

static int tree_check(struct fiber *f, struct pathfs_name at, struct pathfs_user user)
{
    struct pathfs_walk w = {.f = f};
    const size_t mark = fiber_mark(f);
    int r = entry_check(&w, at.dir, at.name, (struct node){0}, user);

    while (r == 0 && w.level && (r = pathfs_walk_next(&w)) > 0) {
        r = r == PATHFS_ENTRY ? entry_check(&w, w.level->dir.ino, w.entry->name, w.entry->node, user) : 0;
        r = pathfs_is_gone(r) ? 0 : r;
    }
    fiber_release(f, mark);
    return r;
}

/* ---- Entry by entry ---- */

struct removal {
    struct pathfs_walk walk;
    struct fiber_group unlinks;
    uint64_t parent; /* of the top directory */
    struct pathfs_user user;
};

struct file {
    uint64_t dir;
    struct pathfs_user user;
    char name[NAME_LEN_MAX + 1];
};

/* A directory that has taken the name meanwhile is found when the rmdir of the parent fails. */
static int unlink_file(struct fiber *f, void *arg)
{
    const struct file *file = arg;
    int r = pathfs_unlink(f, (struct pathfs_name){.dir = file->dir, .name = file->name}, false, file->user);

    return r == -TC_E_NOENT || r == -TC_E_ISDIR ? 0 : r;
}

static void enter(struct removal *m, const struct node *dir, const char *name, unsigned refills)
{
    unsigned *count = fiber_alloc(m->walk.f, sizeof *count, NULL);

    *count = refills;
    pathfs_walk_enter(&m->walk, dir, name, count)->entries->private_too = true;
}

static int look_up_and_remove(struct removal *m, uint64_t dir, const char *name)
{
    struct node node;
    int r = pathfs_lookup(m->walk.f, 0, dir, name, &node);

    if (r == 0 && S_ISDIR(node.mode))
        enter(m, &node, name, 0);
    else if (r == 0)
        r = pathfs_unlink(m->walk.f, (struct pathfs_name){.dir = dir, .name = name}, false, m->user);
    return r;
}

static int remove_entry(struct removal *m, uint64_t dir, const struct pathfs_entry *e)
{
    struct file file = {.dir = dir, .user = m->user};

    if (S_ISDIR(e->mode))
        return look_up_and_remove(m, dir, e->name);
    snprintf(file.name, sizeof file.name, "%s", e->name);
    return fiber_group_start(&m->unlinks, unlink_file, &file, sizeof file);
}

static int remove_emptied(struct removal *m, const struct pathfs_level *left)
{
    struct pathfs_name at = {.dir = left->parent ? left->parent->dir.ino : m->parent, .name = left->name};
    unsigned refills = *(const unsigned *)left->data;
    int r = fiber_group_wait(&m->unlinks, 0);

    r = r < 0 ? r : left->gone ? -TC_E_NOENT : pathfs_unlink(m->walk.f, at, true, m->user);
    if (r != -TC_E_NOTEMPTY || refills == REFILLS_MAX)
        return r;
    enter(m, &left->dir, left->name, refills + 1);
    return 0;
}

static int remove_in_place(struct fiber *f, struct pathfs_name at, struct pathfs_user user)
{
    struct removal m = {.walk.f = f, .unlinks = {.parent = f, .max = UNLINKS_MAX}, .parent = at.dir, .user = user};
    int r = look_up_and_remove(&m, at.dir, at.name);

    while (r == 0 && (r = pathfs_walk_next(&m.walk)) > 0) {
        r = r == PATHFS_ENTRY ? remove_entry(&m, m.walk.level->dir.ino, m.walk.entry) : remove_emptied(&m, m.walk.left);
        if (r == -TC_E_NOENT && m.walk.level) /* Below the top, it is no error that another client was first. */
            r = 0;
    }
    return fiber_group_wait(&m.unlinks, r);
}

/* ---- Whole trees ---- */

/* How metadata servers, including those of earlier releases, say that they cannot take an entry whole. */
static bool is_unsupported(int status)
{
    return status == -TC_E_NODATA || status == -TC_E_NOTDIR || status == -TC_E_VERSION || status == -TC_E_BAD_MESSAGE ||
           status == -TC_E_OPNOTSUPP;
}

/* @keep is the minimum retention in seconds. @out_id is the trash entry that holds the whole tree, or 0 if there is none. */
static int remove_tree(struct fiber *f, struct pathfs_name at, struct pathfs_user user, uint64_t keep, uint64_t *out_id, bool *out_partly)
{
    const struct trash_req req = {.op = TRASH_DROP, .dir = at.dir, .name = wire_str_of(at.name), .keep = keep,
                                  .has_expect = expected_is_set(&at.expect), .expect = at.expect};
    size_t mark = fiber_mark(f);
    struct trash_res res = {0};
    int r = pathfs_trash(f, req, user, NULL);

    *out_id = pathfs_decode_reply(f, r, &trash_res_schema, &res) == 0 ? res.id : 0;
    *out_partly = false;
    if (is_unsupported(r) && (r = tree_check(f, at, user)) == 0) {
        r = remove_in_place(f, at, user);
        *out_partly = r < 0 && r != -TC_E_NOENT;
    }
    fiber_release(f, mark);
    return r == -TC_E_NOTEMPTY ? -PATHFS_HAS_SNAPSHOTS : r;
}

int pathfs_remove(struct fiber *f, struct pathfs_name at, struct pathfs_user user, bool *ret_partly)
{
    bool shielded = f->shielded, partly = false;
    uint64_t id;
    int r = fiber_cancelled(f) ? -TC_E_CANCELLED : 0;

    f->shielded = true;
    r = r < 0 ? r : remove_tree(f, at, user, 0, &id, &partly);
    f->shielded = shielded;
    if (ret_partly)
        *ret_partly = partly;
    return r;
}

/* Sets @out_versioned if the file has to become a version afterwards. */
static int rename_once(struct fiber *f, const struct pathfs_move *m, uint32_t flags, bool *out_versioned)
{
    const int r = pathfs_rename(f, m->from, m->to, flags | TC_RENAME_PUBLISH, m->user);

    *out_versioned = r == -TC_E_NOLCK;
    return *out_versioned ? pathfs_rename(f, m->from, m->to, flags, m->user) : r;
}

static int move(struct fiber *f, struct pathfs_move *m)
{
    bool versioned;
    int r;

    m->replaced = m->replaced || m->target.ino;
    r = rename_once(f, m, m->target.ino ? 0 : RENAME_NOREPLACE, &versioned);
    if (m->target.ino && (r == -TC_E_NOTEMPTY || r == -TC_E_ISDIR || r == -TC_E_NOTDIR)) {
        r = remove_tree(f, m->to, m->user, UNDO_SECONDS, &m->trash_id, &m->partly);
        if (r < 0 && r != -TC_E_NOENT)
            return r;
        m->lost = r == 0;
        r = rename_once(f, m, RENAME_NOREPLACE, &versioned);
    }
    if (r == 0 && versioned) {
        m->lost = false;
        r = pathfs_version_keep(f, m->to);
        m->unprotected = r < 0;
        return r;
    }
    /* Without `overwrite`, the new target could be a reason to refuse, and the deletion of the old one would go unreported. */
    if (r == -TC_E_EXIST && (m->overwrite || !m->trash_id) && m->races++ < MOVE_RACES_MAX) {
        m->replaced = true;
        r = pathfs_probe(f, m->top, m->to.dir, m->to.name, &m->target);
        return r < 0 ? r : PATHFS_MOVE_AGAIN;
    }
    if (r < 0 && m->trash_id) {
        const struct trash_req req = {.op = TRASH_RESTORE, .dir = m->to.dir, .id = m->trash_id, .to = m->to.dir,
                                      .name = wire_str_of(m->to.name)};

        m->lost = pathfs_trash(f, req, (struct pathfs_user){0}, NULL) < 0;
    }
    return r;
}

int pathfs_move(struct fiber *f, struct pathfs_move *m)
{
    bool shielded = f->shielded;
    int r = m->races == 0 && fiber_cancelled(f) ? -TC_E_CANCELLED : 0;

    f->shielded = true;
    r = r < 0 ? r : move(f, m);
    f->shielded = shielded;
    return r;
}
