/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An in-memory index of the files that prevent a snapshot, which the code calls *busy*: those under a write lease, and those whose replicas
 * may differ and await recovery (PROTOCOL 13.11). The state machine refuses a snapshot while such a file is below its directory, and the
 * leader uses the index to find the leases that it must recall.
 *
 * Many files may be busy in other parts of the tree. They are therefore grouped by directory, and a query tests only the directories. The
 * index is derived from the rows: it is built when it is first needed, and then updated whenever an inode is written.
 *
 * A file with several hard links, or whose directory is unknown, counts as below every directory. Three helpers here also serve other code:
 * they visit all busy files, test whether an inode is below a directory, and find a name of a file for messages.
 */
#include "meta/snapshot/snapshot_int.h"

#include <utlist.h>

#include "meta/fsm/standing.h"
#include "meta/snapshot/snapshot_admin_int.h"

#define ANYWHERE 0          /* The file has several names, or was created below LEVEL_STREAM. */
#define NOWHERE UINT64_MAX  /* The file has no name. */

struct busy_file {
    uint64_t ino;
    struct busy_dir *dir;
    struct busy_file *prev, *next; /* in dir->files */
    UT_hash_handle hh;
};

struct busy_dir {
    uint64_t ino;
    struct busy_file *files;
    UT_hash_handle hh;
};

struct busy {
    struct busy_file *files;
    struct busy_dir *dirs;
};

/* ---- maintaining the index ---- */

static bool is_busy(const struct inode *in)
{
    return (in->has_lease && !in->lease.ended && !S_ISDIR(in->mode)) || in->unclean_from;
}

static void leave(struct busy *b, struct busy_file *x)
{
    struct busy_dir *d = x->dir;

    DL_DELETE(d->files, x);
    if (d->files)
        return;
    HASH_DEL(b->dirs, d);
    free(d);
}

static void enter(struct busy *b, struct busy_file *x, uint64_t dir)
{
    HASH_FIND(hh, b->dirs, &dir, sizeof(dir), x->dir);
    if (!x->dir) {
        x->dir = tc_calloc(1, sizeof(*x->dir));
        x->dir->ino = dir;
        HASH_ADD(hh, b->dirs, ino, sizeof(dir), x->dir);
    }
    DL_APPEND(x->dir->files, x);
}

void busy_written(struct fsm *f, const struct inode *in)
{
    struct busy *b = f->busy;
    struct busy_file *x;
    uint64_t dir = in->nlink == 0 ? NOWHERE : in->nlink > 1 || !in->parent ? ANYWHERE : in->parent;

    if (!b)
        return;
    HASH_FIND(hh, b->files, &in->ino, sizeof(in->ino), x);
    if (in->gone || !is_busy(in)) {
        if (x) {
            leave(b, x);
            HASH_DEL(b->files, x);
            free(x);
        }
        return;
    }
    if (!x) {
        x = tc_calloc(1, sizeof(*x));
        x->ino = in->ino;
        HASH_ADD(hh, b->files, ino, sizeof(in->ino), x);
    } else if (x->dir->ino == dir) {
        return;
    } else {
        leave(b, x);
    }
    enter(b, x, dir);
}

void busy_unload(struct fsm *f)
{
    struct busy_file *x, *tmp;

    if (!f->busy)
        return;
    HASH_ITER (hh, f->busy->files, x, tmp) {
        leave(f->busy, x);
        HASH_DEL(f->busy->files, x); // NOLINT(clang-analyzer-unix.Malloc): it does not follow uthash
        free(x);
    }
    free(f->busy);
    f->busy = NULL;
}

static void read_rows(struct fsm *f, uint8_t table, void (*fn)(struct fsm *f, const struct inode *in))
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, key_table(table), key_table((uint8_t)(table + 1)));
    struct inode *room = tc_malloc(sizeof(*room));

    for (; kv_iter_valid(it); kv_iter_next(it)) {
        const struct inode *in = inode_peek(f, key_get_u64(kv_iter_key(it), kv_iter_key(it).len - 8), room);

        if (in)
            fn(f, in);
    }
    free(room);
    row_iter_end(f, it);
}

void busy_each(struct fsm *f, void (*fn)(struct fsm *f, const struct inode *in))
{
    read_rows(f, TAB_XHELD, fn);
    read_rows(f, TAB_UNCLEAN, fn);
}

/* ---- queries ---- */

static bool is_below(struct fsm *f, uint64_t ino, uint64_t dir)
{
    struct inode *room = tc_malloc(sizeof(*room));
    const struct inode *in = inode_peek(f, ino, room);
    bool below = false;

    while (in && in->nlink) {
        work_count(WORK_ITEMS, 1);
        below = in->ino == dir || (!S_ISDIR(in->mode) && (in->nlink > 1 || !in->parent));
        if (below)
            break;
        in = ancestor_next(f, in, ANCESTRY_TREES, dir);
    }
    free(room);
    return below;
}

bool fsm_is_below(struct fsm *f, uint64_t ino, uint64_t dir)
{
    bool below = is_below(f, ino, dir);

    f->io_error = 0;
    return below;
}

uint32_t busy_below(struct fsm *f, uint64_t dir, uint64_t *ret_inos, uint32_t max)
{
    const struct busy_file *x;
    uint32_t n = 0;

    if (!f->busy) {
        f->busy = tc_calloc(1, sizeof(*f->busy));
        busy_each(f, busy_written);
    }
    for (const struct busy_dir *d = f->busy->dirs; d && n < max; d = d->hh.next) {
        if (d->ino == NOWHERE || (d->ino != ANYWHERE && !is_below(f, d->ino, dir)))
            continue;
        for (x = d->files; x && n < max; x = x->next)
            ret_inos[n++] = x->ino;
    }
    return n;
}

uint32_t fsm_busy_below(struct fsm *f, uint64_t dir, uint64_t *ret_inos, uint32_t max)
{
    uint32_t n = busy_below(f, dir, ret_inos, max);

    f->io_error = 0;
    return n;
}

struct wire_str fsm_file_name(struct fsm *f, uint64_t ino, char room[NAME_LEN_MAX], uint64_t *ret_dir)
{
    const struct inode *in = fsm_inode_get(f, ino), *dir = in && in->nlink ? fsm_inode_get(f, in->home ? in->home : in->parent) : NULL;
    struct wire_str name = dir ? dslot_name(f, dir, in, room) : (struct wire_str){0};

    *ret_dir = dir ? dir->ino : 0;
    f->io_error = 0;
    return name;
}
