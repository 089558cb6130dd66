/* SPDX-License-Identifier: Apache-2.0 */
/* A page is copied into one allocation, with the names behind the entries. A walk keeps one page for each level. */
#include "pathfs/walk.h"

#include <string.h>

#include "pathfs/resolve.h"

#define WALK_PAGE 128

static void dir_fini(struct fiber *f TC_UNUSED, void *dir)
{
    free(((struct pathfs_dir *)dir)->page);
}

struct pathfs_dir *pathfs_dir_open(struct fiber *f, uint64_t ino, unsigned page_size)
{
    struct pathfs_dir *d = fiber_alloc(f, sizeof *d, dir_fini);

    d->ino = ino;
    d->page_size = page_size;
    return d;
}

static void on_entries(void *arg, int status, const struct tc_dirent *entries, unsigned n, bool eof)
{
    fiber_complete(arg, status, (struct fiber_reply){.data = entries, .len = n, .off = eof});
}

static void copy_page(struct fiber *f, struct pathfs_dir *d, const struct tc_dirent *entries, size_t n)
{
    size_t size = n * sizeof *d->page;
    char *names;

    for (size_t i = 0; i < n; i++)
        size += entries[i].name.n + 1;
    d->page = tc_malloc(size + 1);
    names = (char *)(d->page + n);
    for (const struct tc_dirent *e = entries; e != entries + n; e++) {
        char *end = mempcpy(names, e->name.p, e->name.n);

        *end = '\0';
        if (name_check(e->name) == 0 && (d->private_too || !pathfs_is_private(d->ino, names))) {
            d->page[d->n++] = (struct pathfs_entry){.name = names, .ino = e->ino, .cookie = e->cookie, .mode = e->mode,
                                                    .node = e->entry ? node_of(&e->entry->attr) : (struct node){0}};
            names = end + 1;
        }
        if (e->entry)
            tc_forget(pathfs_of(f)->client, e->ino, 1);
        d->cookie = e->cookie;
    }
}

int pathfs_dir_read(struct fiber *f, struct pathfs_dir *d)
{
    int r;

    free(TAKE(d->page));
    d->n = d->at = 0;
    r = pathfs_of(f)->stopping ? -TC_E_SHUTDOWN : PATHFS_CALL(f, tc_readdir, d->ino, d->cookie, d->page_size, d->attributes, on_entries);
    if (r < 0)
        return r;
    d->eof = f->reply.off;
    if (f->reply.len > 0)
        copy_page(f, d, f->reply.data, f->reply.len);
    return 0;
}

int pathfs_dir_next(struct fiber *f, struct pathfs_dir *d, const struct pathfs_entry **ret_entry)
{
    while (d->at == d->n) {
        int r = d->eof ? 0 : pathfs_dir_read(f, d);

        if (r < 0 || (d->eof && d->at == d->n))
            return r;
    }
    *ret_entry = &d->page[d->at++];
    return 1;
}

struct pathfs_level *pathfs_walk_enter(struct pathfs_walk *w, const struct node *dir, const char *name, void *data)
{
    struct pathfs_level *level = fiber_alloc(w->f, sizeof *level, NULL);

    *level = (struct pathfs_level){.parent = w->level, .depth = w->level ? w->level->depth + 1 : 1, .dir = *dir,
                                   .name = fiber_own(w->f, tc_strdup(name)), .data = data,
                                   .entries = w->source ? NULL : pathfs_dir_open(w->f, dir->ino, WALK_PAGE)};
    w->level = level;
    return level;
}

int pathfs_walk_next(struct pathfs_walk *w)
{
    struct pathfs_level *level = w->level;
    int r = 0;

    if (!level)
        return PATHFS_END;
    if (!level->started)
        level->mark = fiber_mark(w->f);
    level->started = true;
    fiber_release(w->f, level->mark);
    if (pathfs_of(w->f)->stopping)
        return -TC_E_SHUTDOWN;
    if (!level->skip)
        r = w->source ? w->source(w, &w->entry) : pathfs_dir_next(w->f, level->entries, &w->entry);
    level->gone = pathfs_is_gone(r);
    if (r != 0 && !level->gone)
        return r < 0 ? r : PATHFS_ENTRY;
    w->left = level;
    w->level = level->parent;
    return PATHFS_LEAVE;
}
