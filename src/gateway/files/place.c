/* SPDX-License-Identifier: Apache-2.0 */
#include <sys/stat.h>

#include "gateway/files/files.h"

void place_forget(struct place *p)
{
    if (p->it.ino)
        tc_forget(p->f->client, p->it.ino, 1);
    p->it = (struct facts){0};
}

static void on_found(void *arg, int status, const struct tc_entry *entry)
{
    struct place *p = arg;

    p->call = NULL;
    if (status == 0 && entry->ino)
        p->it = facts_of(&entry->attr);
    p->done(p, status == -TC_E_NOENT ? 0 : status);
}

void place_look(struct place *p)
{
    place_forget(p);
    p->call = tc_lookup_below(p->f->client, p->dir.facts.top, p->dir.facts.ino, place_name(p), on_found, p);
}

static void on_dir(struct walk *w, int status)
{
    struct place *p = container_of(w, struct place, dir);

    status = walk_parent_status(w, status, place_name(p));
    if (status < 0)
        p->done(p, status);
    else
        place_look(p);
}

void place_find(struct place *p, struct exchange *x)
{
    ASSERT(p->path.n > 0);
    p->dir = (struct walk){.f = p->f, .names = p->path.names, .n = p->path.n - 1, .follow = true, .done = on_dir};
    walk_start(&p->dir, exchange_user(x));
}

static void on_followed(struct walk *w, int status)
{
    struct place *p = container_of(w, struct place, dir);

    if (status == 0) {
        place_forget(p);
        p->it = w->facts;
        w->facts.ino = 0;
    }
    p->done(p, status);
}

void place_follow(struct place *p, struct exchange *x)
{
    walk_drop(&p->dir);
    p->dir = (struct walk){.f = p->f, .names = p->path.names, .n = p->path.n, .follow = true, .done = on_followed};
    walk_start(&p->dir, exchange_user(x));
}

void place_drop(struct place *p)
{
    place_forget(p);
    walk_drop(&p->dir);
    path_fini(&p->path);
}
