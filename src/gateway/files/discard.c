/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One metadata operation moves the whole tree to the trash. The metadata cluster can refuse that because of hard links or its feature
 * level, and the tree is then deleted in place, depth first, as rm -rf does it. Either way every file is deleted from the directory
 * that it was in, so that directory's retention applies and a restore finds the file under its path.
 */
#include "gateway/files/discard.h"

#include <string.h>
#include <sys/stat.h>

#define PAGE 64     /* entries that are deleted concurrently */
#define RACES_MAX 8 /* attempts to delete a directory that another client keeps filling */

/* A directory on the path from the top of the tree to the one that is being emptied. */
struct discard_level {
    struct discard_level *above;
    char name[PATH_NAME_MAX + 1];
    uint64_t ino; /* referred to; 0 until it has been looked up */
    unsigned raced;
};

static void read_page(struct discard *d);

static uint64_t parent_of(const struct discard *d)
{
    return d->level->above ? d->level->above->ino : d->dir;
}

static void finish(struct discard *d, int status)
{
    d->done(d, status == -TC_E_NOTEMPTY ? -DISCARD_SNAPSHOTS : status);
}

static void pop(struct discard *d)
{
    struct discard_level *level = d->level;

    if (level->ino)
        tc_forget(d->f->client, level->ino, 1);
    d->level = level->above;
    free(level);
}

/* The innermost entry has been dealt with. Below the top, it is no error that another client deleted it first. */
static void leave(struct discard *d, int status)
{
    pop(d);
    if (d->level && (status == 0 || status == -TC_E_NOENT)) {
        read_page(d);
        return;
    }
    while (d->level)
        pop(d);
    finish(d, status);
}

static void on_level_deleted(void *arg, int status)
{
    struct discard *d = arg;

    if (status == -TC_E_NOTEMPTY && d->level->raced++ < RACES_MAX)
        read_page(d);
    else
        leave(d, status);
}

static void on_looked_up(void *arg, int status, const struct tc_entry *entry)
{
    struct discard *d = arg;

    if (status < 0 || !entry->ino) {
        leave(d, status < 0 ? status : -TC_E_NOENT);
        return;
    }
    d->level->ino = entry->ino;
    if (S_ISDIR(entry->attr.mode))
        read_page(d);
    else
        (void)tc_unlink_if(d->f->client, parent_of(d), d->level->name, false, NULL, DELETED_BY(d->user), on_level_deleted, d);
}

static void enter(struct discard *d, const char *name)
{
    struct discard_level *level = tc_calloc(1, sizeof *level);

    level->above = d->level;
    memcpy(level->name, name, strnlen(name, PATH_NAME_MAX));
    d->level = level;
    (void)tc_lookup(d->f->client, parent_of(d), level->name, on_looked_up, d);
}

static void on_file_deleted(void *arg, int status)
{
    struct discard *d = arg;

    if (status < 0 && status != -TC_E_NOENT && status != -TC_E_ISDIR)
        d->status = status;
    if (--d->flying > 0)
        return;
    if (d->status < 0)
        leave(d, d->status);
    else
        read_page(d);
}

/* Deletes the files of the page. A page without files leads into its first directory, and an empty one ends this level. */
static void on_page(void *arg, int status, const struct tc_dirent *entries, unsigned n, bool eof TC_UNUSED)
{
    struct discard *d = arg;
    char name[PATH_NAME_MAX + 1], below[PATH_NAME_MAX + 1] = "";

    if (status < 0 || d->f->leaving) {
        leave(d, status == -TC_E_STALE ? -TC_E_NOENT : status < 0 ? status : -TC_E_SHUTDOWN);
        return;
    }
    for (unsigned i = 0; i < n; i++) {
        size_t len = MIN(entries[i].name.n, (size_t)PATH_NAME_MAX);

        memcpy(name, entries[i].name.p, len);
        name[len] = '\0';
        if (!S_ISDIR(entries[i].mode)) {
            d->flying++;
            (void)tc_unlink_if(d->f->client, d->level->ino, name, false, NULL, DELETED_BY(d->user), on_file_deleted, d);
        } else if (!below[0] && strcmp(name, ".") != 0 && strcmp(name, "..") != 0) {
            memcpy(below, name, len + 1);
        }
    }
    if (d->flying > 0)
        return;
    if (below[0])
        enter(d, below);
    else
        (void)tc_unlink_if(d->f->client, parent_of(d), d->level->name, true, NULL, DELETED_BY(d->user), on_level_deleted, d);
}

static void read_page(struct discard *d)
{
    (void)tc_readdir(d->f->client, d->level->ino, 0, PAGE, false, on_page, d);
}

/* How metadata servers, including those of earlier releases, say that they cannot take this entry whole. */
static bool is_unsupported(int status)
{
    return status == -TC_E_NODATA || status == -TC_E_NOTDIR || status == -TC_E_VERSION || status == -TC_E_BAD_MESSAGE ||
           status == -TC_E_OPNOTSUPP;
}

static void on_taken(void *arg, int status, const void *data, size_t len)
{
    struct discard *d = arg;
    struct wire_arena arena = {0};
    struct trash_res res = {0};

    if (is_unsupported(status)) {
        enter(d, d->name);
        return;
    }
    if (status == 0 && wire_decode(slice_of(data, len), &trash_res_schema, &arena, &res) == 0)
        d->id = res.id;
    wire_arena_fini(&arena);
    finish(d, status);
}

void discard_start(struct discard *d)
{
    struct trash_req req = {.op = TRASH_DROP, .dir = d->dir, .name = wire_str_of(d->name), .keep = d->keep,
                            .has_expect = expected_if_any(&d->expect) != NULL, .expect = d->expect};

    req.has_deleter = deleter_of(d->user, &req.deleter) != NULL;
    (void)tc_trash(d->f->client, &req, on_taken, d);
}
