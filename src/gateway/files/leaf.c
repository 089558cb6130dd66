/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A file, or a link, of a tree that is copied.
 *
 *   look it up ──file──► open ──► make ──► content.c
 *        ├──link──► what it says ──► make
 *        └──fifo, socket──► make
 */
#include "gateway/files/tree.h"

#include <string.h>
#include <sys/stat.h>

#include "gateway/files/content.h"

struct leaf {
    struct tree *t;
    uint64_t to; /* the directory */
    char name[PATH_NAME_MAX + 1];
    struct facts it; /* referred to */
    uint64_t made;   /* referred to */
    struct tc_file *in, *out;
    struct content content;
};

static void leaf_end(struct leaf *l, int status)
{
    struct tc_client *c = l->t->f->client;

    if (l->in)
        tc_release(c, l->in);
    if (l->out)
        tc_release(c, l->out);
    if (l->made)
        tc_forget(c, l->made, 1);
    if (l->it.ino)
        tc_forget(c, l->it.ino, 1);
    tree_leaf_end(l->t, l->name, status);
    free(l);
}

/* A call has ended. False: it failed, or all of the copy has, and the leaf is gone. */
static bool goes_on(struct leaf *l, int status)
{
    if (status == 0)
        status = l->t->status;
    if (status == 0)
        return true;
    leaf_end(l, status);
    return false;
}

static void on_copied(struct content *c, int status)
{
    leaf_end(container_of(c, struct leaf, content), status);
}

static void on_made(void *arg, int status, const struct tc_entry *entry)
{
    struct leaf *l = arg;

    if (status == 0)
        l->made = entry->ino;
    if (status == 0 && S_ISREG(l->it.mode))
        l->out = tc_file_new(l->t->f->client, l->made, TC_OPEN_WRITE);
    if (!goes_on(l, status == -TC_E_NOENT ? -TC_E_IO : status)) /* the copy itself is gone: no reason to go on */
        return;
    l->content = (struct content){.attributes = {.f = l->t->f, .from = l->it.ino, .to = l->made}, .in = l->in, .out = l->out,
                                  .size = l->it.size, .xattrs = l->it.xattrs > 0, .stop = &l->t->status, .done = on_copied};
    if (S_ISREG(l->it.mode))
        content_copy(&l->content, true);
    else
        leaf_end(l, 0);
}

static void make(struct leaf *l, const char *target)
{
    struct tc_cred cred = {.uid = l->t->place.uid, .gid = l->t->place.gid};

    (void)tc_make(l->t->f->client, l->to, l->name, l->it.mode & (S_IFMT | 0777), 0, target, &cred, true, on_made, l);
}

static void on_link(void *arg, int status, const void *text, size_t len)
{
    struct leaf *l = arg;
    char *target;

    if (!goes_on(l, status))
        return;
    target = tc_asprintf("%.*s", (int)len, (const char *)text);
    make(l, target);
    free(target);
}

static void on_open(void *arg, int status, const struct tc_entry *entry)
{
    struct leaf *l = arg;

    if (!goes_on(l, status))
        return;
    l->it.size = entry->attr.size; /* what comes later, as to a log, is not waited for */
    make(l, NULL);
}

static void on_found(void *arg, int status, const struct tc_entry *entry)
{
    struct leaf *l = arg;
    struct tc_client *c = l->t->f->client;

    if (status == 0 && entry->ino)
        l->it = facts_of(&entry->attr);
    else if (status == 0)
        status = -TC_E_NOENT;
    if (!goes_on(l, status))
        return;
    if (S_ISREG(l->it.mode))
        (void)tc_open(c, l->it.ino, TC_OPEN_READ, &l->in, on_open, l);
    else if (S_ISLNK(l->it.mode))
        (void)tc_readlink(c, l->it.ino, on_link, l);
    else if (S_ISFIFO(l->it.mode) || S_ISSOCK(l->it.mode))
        make(l, NULL);
    else
        leaf_end(l, S_ISDIR(l->it.mode) ? -TC_E_AGAIN /* replaced meanwhile */ : -TC_E_PERM);
}

void leaf_copy(struct tree *t, uint64_t dir, uint64_t ino, const char *name, uint64_t to)
{
    struct leaf *l = tc_calloc(1, sizeof *l);

    l->t = t;
    l->to = to;
    memcpy(l->name, name, strlen(name) + 1);
    if (ino)
        (void)tc_refer(t->f->client, ino, on_found, l);
    else
        (void)tc_lookup(t->f->client, dir, l->name, on_found, l);
}
