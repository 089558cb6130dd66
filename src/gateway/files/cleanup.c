/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements cleanup.h. Trees are deleted like any others, so the trash retention of the root directory applies to them. It is no error if
 * another gateway has deleted something first. A tree that still has snapshots is left for the operator, with a warning.
 */
#include "gateway/files/cleanup.h"

#include <stdio.h>
#include <string.h>

#include "client/clock.h"
#include "common/base/log.h"
#include "gateway/upload/reservation.h"
#include "pathfs/publish.h"
#include "pathfs/remove.h"
#include "pathfs/resolve.h"
#include "pathfs/walk.h"

#define TRASH_DIR "trash"
#define STAGING_PREFIX "new-"
#define STAGING_KEPT_NS (UINT64_C(86400) * NS_PER_S)
#define TREES_MAX 4 /* that are deleted at a time */
#define PAGE 1000
#define LOOK_NS (600 * NS_PER_S)
#define RETRY_NS (30 * NS_PER_S) /* after a failure */

uint64_t cleanup_time(const struct fiber *f)
{
    return MIN(tc_client_expiry_horizon(pathfs_of(f)->client), env_realtime(f->env));
}

/* ---- Uploads ---- */

/* An upload may set its mtime, but nobody sets the ctime. */
static bool is_abandoned(const struct fiber *f, const struct node *file)
{
    return S_ISREG(file->mode) && MAX(file->mtime, file->ctime) + UPLOAD_KEPT_NS < cleanup_time(f);
}

static int sweep_uploads(struct fiber *f, void *arg TC_UNUSED)
{
    const struct pathfs_entry *e;
    struct pathfs_dir *d;
    struct node dir, file;

    if (pathfs_private_dir(f, PATHFS_TEMP_DIR, false, &dir) < 0)
        return 0;
    d = pathfs_dir_open(f, dir.ino, PAGE);
    d->attributes = true;
    for (size_t mark = fiber_mark(f); pathfs_dir_next(f, d, &e) > 0; fiber_release(f, mark)) {
        bool candidate = S_ISREG(e->mode) && (!e->node.ino || is_abandoned(f, &e->node));

        if (candidate && pathfs_lookup(f, 0, dir.ino, e->name, &file) == 0 && is_abandoned(f, &file)) {
            LOG_INFO("gateway", "deleting an abandoned upload", "name=%s", e->name);
            (void)pathfs_unlink(f, (struct pathfs_name){.dir = dir.ino, .name = e->name}, false, (struct pathfs_user){0});
        }
    }
    return reservation_sweep(f);
}

void cleanup_uploads(struct files *files)
{
    (void)pathfs_start(&files->fs, sweep_uploads, NULL); /* The next sweep makes up for a failure. */
}

/* ---- Trees ---- */

struct tree {
    uint64_t dir;
    char name[NAME_LEN_MAX + 1];
};

static int remove_tree(struct fiber *f, void *arg)
{
    const struct tree *t = arg;
    struct node node;
    int r = pathfs_lookup(f, 0, t->dir, t->name, &node);

    if (r == 0 && strncmp(t->name, STAGING_PREFIX, strlen(STAGING_PREFIX)) == 0 && node.mtime + STAGING_KEPT_NS > cleanup_time(f))
        return 0;
    r = r < 0 ? r : pathfs_remove(f, (struct pathfs_name){.dir = t->dir, .name = t->name}, (struct pathfs_user){0}, NULL);
    /* Gateways of earlier releases moved such trees here. They stay for the operator, and must not hold up the other entries. */
    if (r == -PATHFS_HAS_SNAPSHOTS)
        LOG_WARN("gateway", "a deleted directory still has snapshots; move it back or delete them",
                 "path=/" PATHFS_PRIVATE "/" TRASH_DIR "/%s", t->name);
    return r == -TC_E_NOENT || r == -PATHFS_HAS_SNAPSHOTS ? 0 : r;
}

static int remove_trees(struct fiber *f)
{
    struct fiber_group trees = {.parent = f, .max = TREES_MAX};
    const struct pathfs_entry *e;
    struct pathfs_dir *d;
    struct node dir;
    int r = pathfs_private_dir(f, TRASH_DIR, false, &dir);

    if (r == -TC_E_NOENT && pathfs_private_dir(f, ".", false, &dir) == 0) /* It cannot be created later if the disks are full by then. */
        (void)pathfs_private_dir(f, TRASH_DIR, true, &dir);
    if (r < 0)
        return r == -TC_E_NOENT ? 0 : r;
    d = pathfs_dir_open(f, dir.ino, PAGE);
    while (r == 0 && (r = pathfs_dir_next(f, d, &e)) > 0) {
        struct tree t = {.dir = dir.ino};

        snprintf(t.name, sizeof t.name, "%s", e->name);
        r = pathfs_of(f)->stopping ? -TC_E_SHUTDOWN : fiber_group_start(&trees, remove_tree, &t, sizeof t);
    }
    return fiber_group_wait(&trees, r);
}

static void on_timer(struct env_timer *t)
{
    cleanup_trees(container_of(t, struct files, clean_timer));
}

static int clean(struct fiber *f, void *arg)
{
    struct files *files = arg;
    int r = 0;

    for (; r == 0 && files->clean_again; fiber_release(f, 0)) {
        files->clean_again = false;
        r = remove_trees(f);
    }
    files->cleaning = false;
    if (pathfs_of(f)->stopping)
        return 0;
    if (r < 0)
        LOG_WARN("gateway", "cannot clean up the gateway's temporary files yet", "error=%s", tc_error_name(r));
    files->clean_timer.fn = on_timer;
    env_timer_set(f->env, &files->clean_timer, env_now(f->env) + (r < 0 ? RETRY_NS : LOOK_NS));
    return 0;
}

void cleanup_trees(struct files *files)
{
    files->clean_again = true;
    if (files->fs.stopping || files->cleaning)
        return;
    files->cleaning = true;
    if (pathfs_start(&files->fs, clean, files) == 0)
        return;
    files->cleaning = false;
    files->clean_timer.fn = on_timer;
    env_timer_set(files->fs.env, &files->clean_timer, env_now(files->fs.env) + RETRY_NS);
}

void cleanup_stop(struct files *files)
{
    files->fs.stopping = true;
    env_timer_cancel(files->fs.env, &files->clean_timer);
}

/* ---- Staging directories ---- */

struct staging {
    struct files *files;
    struct pathfs_name at;
};

static void discard_staging(struct fiber *f, void *arg)
{
    const struct staging *s = arg;
    const struct pathfs_name unprotected = {.dir = s->at.dir, .name = s->at.name + strlen(STAGING_PREFIX)};
    int r = pathfs_rename(f, s->at, unprotected, RENAME_NOREPLACE, (struct pathfs_user){0});

    if (r < 0)
        LOG_WARN("gateway", "cannot delete the temporary files of a copy; they will be deleted after a day", "error=%s", tc_error_name(r));
    else
        cleanup_trees(s->files);
}

int cleanup_staging_dir(struct fiber *f, struct files *files, uint32_t mode, struct tc_cred owner, struct node *out, uint64_t *ret_trash)
{
    const char *name = pathfs_random_name(f, STAGING_PREFIX);
    struct node trash;
    int r = pathfs_private_dir(f, TRASH_DIR, true, &trash);

    r = r < 0 ? r : pathfs_make(f, trash.ino, name, S_IFDIR | mode, NULL, owner, out);
    if (r < 0)
        return r;
    *(struct staging *)fiber_alloc(f, sizeof(struct staging), discard_staging) = (struct staging){files, {.dir = trash.ino, .name = name}};
    *ret_trash = trash.ino;
    return 0;
}
