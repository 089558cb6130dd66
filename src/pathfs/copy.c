/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The walk creates the directories, and child fibers copy the other entries. A directory that is being deleted may have lost entries before
 * they were read. So it must still have its name when it has been copied, or else its copy is discarded too.
 */
#include "pathfs/copy.h"

#include <stdio.h>
#include <string.h>

#include "common/wire/classes.h"
#include "common/wire/messages/schedule.h"
#include "namespace/acl.h"
#include "pathfs/publish.h"
#include "pathfs/walk.h"

#define DIRTY_MAX (UINT64_C(8) << 20) /* A file is synced after so many bytes, because the client's memory is shared. */
#define FILES_MAX 8                   /* that are copied at a time */
#define RACES_MAX 1000                /* directories that may be deleted while they are copied */
#define DEPTH_MAX 4096                /* A path of Linux has half as many names. */
#define TOUCH_NS (3600 * NS_PER_S)

/* ---- One file ---- */

static int copy_xattrs(struct fiber *f, const struct node *from, uint64_t to)
{
    struct wire_str names = {0}, value;
    int r = from->xattrs ? pathfs_listxattr(f, from->ino, &names) : 0;

    for (size_t at = 0; r == 0 && at < names.n; at += strlen(names.p + at) + 1) {
        const char *name = names.p + at;
        size_t mark = fiber_mark(f);

        if (strncmp(name, "user.", 5) != 0 && strcmp(name, ACL_ACCESS) != 0 && strcmp(name, ACL_DEFAULT) != 0)
            continue;
        r = pathfs_getxattr(f, from->ino, name, &value);
        r = r == -TC_E_NODATA ? 0 : r < 0 ? r : pathfs_setxattr(f, to, name, value, 0);
        fiber_release(f, mark);
    }
    return r;
}

static int write_piece(struct fiber *f, struct tc_file *out, const char *data, size_t len, uint64_t off)
{
    struct buf *piece = buf_new((uint32_t)len);
    int r;

    memcpy(piece->data, data, len);
    piece->len = (uint32_t)len;
    r = PATHFS_CALL(f, tc_write, out, piece, 0, len, off, false, false, pathfs_on_write);
    buf_unref(piece);
    return r;
}

static int copy_data(struct pathfs_reader *from, uint64_t to, struct tc_file *out)
{
    struct fiber *f = from->f;
    uint64_t end = 0, dirty = 0; /* @end is that of the data that has been written; a hole may follow. */
    int r = pathfs_reader_pin(from);

    for (uint64_t off = 0; r == 0 && off < from->node.size;) {
        const char *data = NULL;
        ssize_t n = pathfs_of(f)->stopping ? -TC_E_SHUTDOWN : pathfs_reader_next(from, &data);

        if (n <= 0)
            return n < 0 ? (int)n : -TC_E_NODATA;
        if (all_zeros((const uint8_t *)data, (size_t)n)) {
            int64_t skipped = pathfs_reader_skip_hole(from);

            r = (int)MIN(skipped, 0);
            off += (uint64_t)(n + MAX(skipped, 0));
            continue;
        }
        r = write_piece(f, out, data, (size_t)n, off);
        end = off += (uint64_t)n;
        dirty += (uint64_t)n;
        if (r == 0 && dirty >= DIRTY_MAX) {
            dirty = 0;
            r = PATHFS_CALL(f, tc_fsync, out, pathfs_on_status);
        }
    }
    if (r == 0 && end < from->node.size)
        r = pathfs_setattr(f, &(struct setattr_req){.ino = to, .mask = SET_SIZE, .size = from->node.size});
    return r;
}

/* A clone is taken in one step. It has no limit on its length, because the start of a file that has grown may be no version of it. */
int pathfs_copy_file(struct pathfs_reader *from, uint64_t to, struct tc_file *out, bool clone)
{
    struct fiber *f = from->f;
    int r = clone ? PATHFS_CALL(f, tc_clone, out, from->file, 0, INT64_MAX, pathfs_on_write) : -TC_E_OPNOTSUPP;

    if (r == -TC_E_OPNOTSUPP)
        r = copy_data(from, to, out);
    r = r < 0 ? r : copy_xattrs(f, &from->node, to);
    return r < 0 ? r : PATHFS_CALL(f, tc_fsync, out, pathfs_on_status);
}

/* Returns 1 if the directory has another class than the default one, 0 if it has not, or an error. */
static int has_class(struct fiber *f, uint64_t dir)
{
    struct snapshot_list_res res = {0};
    int r = PATHFS_CALL(f, tc_snapshot_list, dir, SNAPSHOT_LIST_SETTINGS, pathfs_on_bytes);

    r = pathfs_decode_reply(f, r, &snapshot_list_res_schema, &res);
    return r < 0 ? r : class_name_is_coded(res.settings.class_name);
}

bool pathfs_may_clone(struct fiber *f, uint64_t from, uint64_t to, uint64_t size)
{
    return size <= UNSTRIPED_MAX || from == to || tc_client_level(pathfs_of(f)->client) < LEVEL_CLASSES || has_class(f, from) == 0 ||
           has_class(f, to) > 0;
}

/* ---- A tree ---- */

struct tree {
    struct pathfs_copy *c;
    struct pathfs_walk walk; /* The data of a level is the struct node of its copy. */
    struct fiber_group files;
    unsigned races;
};

struct leaf {
    struct tree *t;
    uint64_t from_dir, to_dir;
    char name[NAME_LEN_MAX + 1];
};

static struct tc_cred owner_of(const struct tree *t)
{
    return (struct tc_cred){.uid = t->c->into.uid, .gid = t->c->into.gid};
}

/* If the directory of the copy is gone, that must not be mistaken for a source that was deleted. */
static int creation_status(int status)
{
    return status == -TC_E_NOENT ? -TC_E_IO : status;
}

static int blame(struct tree *t, const char *name, int status)
{
    if (status < 0 && t->files.status == 0 && !t->c->culprit[0])
        snprintf(t->c->culprit, sizeof t->c->culprit, "%s", name);
    return status;
}

/* Copies anything but a directory. */
static int copy_node(struct fiber *f, const struct tree *t, const struct node *from, uint64_t from_dir, uint64_t dir, const char *name)
{
    const char *target = NULL;
    struct pathfs_reader *in;
    struct tc_file *out;
    struct node made;
    int r;

    if (S_ISREG(from->mode)) {
        r = pathfs_reader_open(f, from->ino, &in);
        r = r < 0 ? r : creation_status(pathfs_create(f, dir, name, from->mode & 0777, owner_of(t), &out, &made));
        return r < 0 ? r : pathfs_copy_file(in, made.ino, out, pathfs_may_clone(f, from_dir, t->c->destination, from->size));
    }
    if (!S_ISLNK(from->mode) && !S_ISFIFO(from->mode) && !S_ISSOCK(from->mode))
        return S_ISDIR(from->mode) ? -TC_E_AGAIN /* It has been replaced since the listing. */ : -TC_E_PERM;
    r = S_ISLNK(from->mode) ? pathfs_readlink(f, from->ino, &target) : 0;
    return r < 0 ? r : creation_status(pathfs_make(f, dir, name, from->mode & (S_IFMT | 0777), target, owner_of(t), NULL));
}

static int copy_leaf(struct fiber *f, void *arg)
{
    const struct leaf *l = arg;
    struct node from;
    int r = pathfs_lookup(f, 0, l->from_dir, l->name, &from);

    r = r < 0 ? r : copy_node(f, l->t, &from, l->from_dir, l->to_dir, l->name);
    return pathfs_is_gone(r) ? 0 : blame(l->t, l->name, r);
}

static int enter_dir(struct tree *t, const struct node *from, uint64_t dir, const char *name)
{
    struct fiber *f = t->walk.f;
    struct node *made = fiber_alloc(f, sizeof *made, NULL);
    int r = creation_status(pathfs_make(f, dir, name, S_IFDIR | (from->mode & 0777), NULL, owner_of(t), made));

    if (r < 0 || (t->walk.level && t->walk.level->depth == DEPTH_MAX))
        return r < 0 ? r : -TC_E_LIMIT;
    pathfs_walk_enter(&t->walk, from, name, made)->skip = t->c->shallow;
    r = copy_xattrs(f, from, made->ino);
    return pathfs_is_gone(r) ? 0 : r;
}

static int copy_entry(struct tree *t, const char *name, bool is_dir)
{
    const struct pathfs_level *level = t->walk.level;
    struct leaf leaf = {.t = t, .from_dir = level->dir.ino, .to_dir = ((const struct node *)level->data)->ino};
    struct node from;
    int r;

    if (!is_dir) {
        snprintf(leaf.name, sizeof leaf.name, "%s", name);
        return fiber_group_start(&t->files, copy_leaf, &leaf, sizeof leaf);
    }
    r = pathfs_lookup(t->walk.f, t->c->top, leaf.from_dir, name, &from);
    r = r < 0 ? r : S_ISDIR(from.mode) ? enter_dir(t, &from, leaf.to_dir, name) : -TC_E_AGAIN;
    return pathfs_is_gone(r) ? 0 : blame(t, name, r);
}

static int leave_dir(struct tree *t, const struct pathfs_level *left)
{
    struct fiber *f = t->walk.f;
    struct pathfs_name at = left->parent ? (struct pathfs_name){.dir = left->parent->dir.ino, .name = left->name} : t->c->source;
    struct node now;
    int r = fiber_group_wait(&t->files, 0);

    if (r < 0 || !at.dir)
        return r;
    r = pathfs_lookup(f, 0, at.dir, at.name, &now);
    if ((r < 0 && !pathfs_is_gone(r)) || now.ino == left->dir.ino)
        return r;
    if (!left->parent || ++t->races > RACES_MAX)
        return left->parent ? -TC_E_AGAIN : -TC_E_STALE;
    at.dir = ((const struct node *)left->parent->data)->ino;
    r = pathfs_rename(f, at, (struct pathfs_name){.dir = t->c->discards, .name = pathfs_random_name(f, "")}, RENAME_NOREPLACE,
                      (struct pathfs_user){0});
    if (r < 0 && !pathfs_is_gone(r))
        return r;
    return now.ino ? copy_entry(t, left->name, S_ISDIR(now.mode)) : 0;
}

int pathfs_copy_tree(struct fiber *f, struct pathfs_copy *c, uint64_t ino, const char *name)
{
    struct tree t = {.c = c, .walk.f = f, .files = {.parent = f, .max = FILES_MAX}};
    uint64_t touched = env_now(f->env);
    size_t mark = fiber_mark(f);
    struct node from;
    int r = pathfs_refer(f, ino, &from);

    if (r == 0)
        r = S_ISDIR(from.mode) ? enter_dir(&t, &from, c->into.ino, name) : copy_node(f, &t, &from, c->source.dir, c->into.ino, name);
    (void)blame(&t, c->source.name, r);
    while (r == 0 && (r = pathfs_walk_next(&t.walk)) > 0) {
        r = r == PATHFS_ENTRY ? copy_entry(&t, t.walk.entry->name, S_ISDIR(t.walk.entry->mode)) : leave_dir(&t, t.walk.left);
        if (env_now(f->env) >= touched + TOUCH_NS) { /* Others take an old directory for the remains of a crash. */
            touched = env_now(f->env);
            (void)pathfs_setattr(f, &(struct setattr_req){.ino = c->into.ino, .mask = SET_MTIME_NOW});
        }
    }
    r = fiber_group_wait(&t.files, r);
    fiber_release(f, mark);
    return r;
}
