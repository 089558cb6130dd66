/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Directories, depth first:
 *
 *   names ──► a directory: look it up ──► make ──► attributes ──► its names ...
 *     └─────► anything else: leaf.c, up to LEAVES at once
 *
 * What changes meanwhile is copied as it is found; what is gone by then is left out. A directory that is removed may have lost some
 * of its names before they were read: so when all of it is copied it must still have its own name, else its copy goes, too.
 */
#include "gateway/files/tree.h"

#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "gateway/files/trash.h"

#define LEAVES 8
#define RACES_MAX 1000 /* directories that others remove while they are copied */
#define LEVELS_MAX 4096 /* a path of Linux has half as many names */
#define TELL_NS (3600 * NS_PER_S)

static void next(struct tree *t);

static void fail(struct tree *t, const char *name, int status)
{
    if (t->status < 0)
        return;
    t->status = status;
    snprintf(t->culprit, sizeof t->culprit, "%s", name);
}

void tree_stop(struct tree *t, int status)
{
    fail(t, "", status);
}

void tree_leaf_end(struct tree *t, const char *name, int status)
{
    t->leaves--;
    if (status < 0 && (!is_gone(status) || t->alone))
        fail(t, name, status);
    next(t);
}

/* ---- a directory ---- */

static void dir_end(struct tree *t, int status)
{
    if (t->dir.ino)
        tc_forget(t->f->client, t->dir.ino, 1);
    t->dir = (struct facts){0};
    t->walking = false;
    if (status < 0 && !is_gone(status))
        fail(t, t->name, status);
    next(t);
}

static void on_attributes(struct attributes *a, int status)
{
    dir_end(container_of(a, struct tree, attributes), status);
}

static void on_dir_made(void *arg, int status, const struct tc_entry *entry)
{
    struct tree *t = arg;

    if (status == 0 && t->n_levels == LEVELS_MAX) {
        tc_forget(t->f->client, entry->ino, 1);
        status = -TC_E_LIMIT;
    }
    if (status < 0) {
        dir_end(t, status == -TC_E_NOENT ? -TC_E_IO : status); /* the copy itself is gone: no reason to go on */
        return;
    }
    t->levels = tc_realloc(t->levels, (t->n_levels + 1) * sizeof *t->levels);
    t->levels[t->n_levels] = (struct level){.from = t->dir.ino, .to = entry->ino, .eof = t->shallow};
    memcpy(t->levels[t->n_levels++].name, t->name, sizeof t->name);
    t->n = t->at = 0;
    t->attributes = (struct attributes){.f = t->f, .from = t->dir.ino, .to = entry->ino, .done = on_attributes};
    t->dir.ino = 0; /* the level has it now */
    if (t->dir.xattrs)
        attributes_copy(&t->attributes);
    else
        dir_end(t, 0);
}

static void on_dir(void *arg, int status, const struct tc_entry *entry)
{
    struct tree *t = arg;
    struct tc_cred cred = {.uid = t->place.uid, .gid = t->place.gid};
    bool root = t->n_levels == 0;

    if (status == 0 && entry->ino)
        t->dir = facts_of(&entry->attr);
    if (status < 0 || !t->dir.ino) {
        if (root)
            fail(t, t->name, status);
        dir_end(t, status);
    } else if (S_ISDIR(t->dir.mode)) {
        (void)tc_make(t->f->client, root ? t->place.ino : t->levels[t->n_levels - 1].to, t->name, S_IFDIR | (t->dir.mode & 0777), 0, NULL,
                      &cred, true, on_dir_made, t);
    } else if (root) {
        t->alone = true;
        t->leaves++;
        leaf_copy(t, 0, t->dir.ino, t->name, t->place.ino);
        dir_end(t, 0);
    } else {
        dir_end(t, -TC_E_AGAIN); /* replaced meanwhile */
    }
}

/* ---- its names ---- */

static void on_names(void *arg, int status, const struct tc_dirent *entries, unsigned n, bool eof)
{
    struct tree *t = arg;
    struct level *level = &t->levels[t->n_levels - 1];
    const struct facts from = {.ino = level->from};

    t->walking = false;
    t->n = t->at = 0;
    for (unsigned i = 0; status == 0 && i < n; i++) {
        struct tree_entry *entry = &t->page[t->n];

        level->cookie = entries[i].cookie;
        if (entries[i].name.n > PATH_NAME_MAX)
            continue;
        memcpy(entry->name, entries[i].name.p, entries[i].name.n);
        entry->name[entries[i].name.n] = '\0';
        entry->cookie = entries[i].cookie;
        entry->dir = S_ISDIR(entries[i].mode);
        if (strcmp(entry->name, ".") != 0 && strcmp(entry->name, "..") != 0 && !is_own(&from, entry->name))
            t->n++;
    }
    level->eof = eof || n == 0;
    if (status < 0 && !is_gone(status))
        fail(t, t->name, status);
    else if (status < 0)
        level->eof = true;
    next(t);
}

static void on_told(void *arg, int status TC_UNUSED, const struct tc_entry *entry TC_UNUSED)
{
    struct tree *t = arg;

    t->leaves--;
    next(t);
}

/* Others take what is old for the remains of a crash. */
static void tell(struct tree *t)
{
    struct setattr_req set = {.ino = t->place.ino, .mask = SET_MTIME_NOW};
    uint64_t now = env_now(t->f->env);

    if (t->told_at == 0)
        t->told_at = now;
    if (now < t->told_at + TELL_NS)
        return;
    t->told_at = now;
    t->leaves++;
    (void)tc_setattr(t->f->client, &set, on_told, t);
}

static void pop(struct tree *t)
{
    struct level *level = &t->levels[--t->n_levels];

    tc_forget(t->f->client, level->from, 1);
    tc_forget(t->f->client, level->to, 1);
    t->n = t->at = 0;
}

static void on_dropped(void *arg, int status)
{
    struct tree *t = arg;

    t->walking = false;
    if (status < 0 && !is_gone(status))
        fail(t, t->name, status);
    next(t);
}

/* All of the last level is copied. Is it still there? */
static void on_left(void *arg, int status, const struct tc_entry *entry)
{
    struct tree *t = arg;
    const struct level *level = &t->levels[t->n_levels - 1];
    uint64_t ino = status == 0 ? entry->ino : 0;
    bool dir = ino && S_ISDIR(entry->attr.mode), same = ino == level->from;
    char beside[TRASH_NAME_SIZE];

    if (ino)
        tc_forget(t->f->client, ino, 1);
    t->walking = false;
    memcpy(t->name, level->name, sizeof t->name);
    if (status < 0 && !is_gone(status)) {
        fail(t, t->name, status);
    } else if (!same && (t->n_levels == 1 || ++t->raced > RACES_MAX)) {
        fail(t, t->name, t->n_levels == 1 ? -TC_E_STALE : -TC_E_AGAIN);
    } else {
        pop(t);
        if (!same) {
            t->walking = true;
            trash_name(t->f, beside);
            (void)tc_rename(t->f->client, t->levels[t->n_levels - 1].to, t->name, t->trash, beside, RENAME_NOREPLACE, on_dropped, t);
        }
        if (!same && ino) { /* another has the name now */
            t->page[0] = (struct tree_entry){.cookie = t->levels[t->n_levels - 1].cookie, .dir = dir};
            memcpy(t->page[0].name, t->name, sizeof t->name);
            t->n = 1;
        }
    }
    next(t);
}

static void leave(struct tree *t)
{
    const struct level *level = &t->levels[t->n_levels - 1];
    bool root = t->n_levels == 1;

    if (root && !t->above) {
        pop(t);
        return;
    }
    t->walking = true;
    (void)tc_lookup(t->f->client, root ? t->above : level[-1].from, root ? t->source : level->name, on_left, t);
}

/* A directory's names wait while what is in it is copied: the page is read again from behind it. */
static void enter(struct tree *t, const struct tree_entry *entry)
{
    struct level *level = &t->levels[t->n_levels - 1];

    t->walking = true;
    level->cookie = entry->cookie;
    level->eof = false;
    memcpy(t->name, entry->name, sizeof t->name);
    t->n = t->at = 0;
    (void)tc_lookup_below(t->f->client, t->top, level->from, t->name, on_dir, t);
}

static void next(struct tree *t)
{
    if (t->f->leaving)
        fail(t, "", -TC_E_SHUTDOWN);
    while (!t->walking && t->status == 0 && t->n_levels > 0) {
        struct level *level = &t->levels[t->n_levels - 1];

        if (t->at < t->n && t->page[t->at].dir) {
            enter(t, &t->page[t->at]);
        } else if (t->at < t->n) {
            const struct tree_entry *entry = &t->page[t->at];

            if (t->leaves == LEAVES)
                return;
            t->at++;
            t->leaves++;
            leaf_copy(t, level->from, 0, entry->name, level->to);
        } else if (!level->eof) {
            tell(t);
            t->walking = true;
            (void)tc_readdir(t->f->client, level->from, level->cookie, TREE_PAGE, false, on_names, t);
        } else if (t->leaves > 0) {
            return;
        } else {
            leave(t);
        }
    }
    if (t->walking || t->leaves > 0)
        return;
    while (t->n_levels > 0)
        pop(t);
    free(TAKE(t->levels));
    t->done(t, t->status);
}

void tree_copy(struct tree *t, uint64_t ino, const char *name)
{
    snprintf(t->name, sizeof t->name, "%s", name);
    t->walking = true;
    (void)tc_refer(t->f->client, ino, on_dir, t);
}
