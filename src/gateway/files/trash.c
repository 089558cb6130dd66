/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Leftovers in /.tercet/trash are deleted like any other tree (discard.c), so the root's retention applies to them.
 *
 *   pass: a page of the directory ──► up to ITEMS entries at once ──► next page
 *     └── again if something arrived meanwhile; then a look every LOOK_NS
 *
 * Several gateways may do so at once: what is gone already is no error.
 */
#include "gateway/files/trash.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "common/base/log.h"
#include "gateway/files/discard.h"

#define ITEMS 4 /* entries being deleted at once */
#define PAGE 64
#define LOOK_NS (600 * NS_PER_S)
#define RETRY_NS (30 * NS_PER_S) /* when servers did not answer */
#define KEEP "new-"              /* in front of names of what is being built */
#define KEEP_NS (UINT64_C(86400) * NS_PER_S)

static char own_dir[] = PATH_OWN, own_trash[] = "trash";
static char *const own_names[] = {own_dir, own_trash};

/* ---- into it ---- */

static void new_name(struct files *f, const char *prefix, char out[TRASH_NAME_SIZE])
{
    snprintf(out, TRASH_NAME_SIZE, "%s%016" PRIx64 "%016" PRIx64, prefix, env_random(f->env), env_random(f->env));
}

void trash_name(struct files *f, char out[TRASH_NAME_SIZE])
{
    new_name(f, "", out);
}

static void on_put(void *arg, int status)
{
    struct bin *b = arg;

    b->done(b, status);
}

static void on_trash(struct walk *w, int status)
{
    struct bin *b = container_of(w, struct bin, trash);

    b->done(b, status);
}

void bin_reserve(struct bin *b)
{
    new_name(b->f, KEEP, b->name);
    b->trash = (struct walk){.f = b->f, .names = own_names, .n = ARRAY_SIZE(own_names), .make = true, .own_mode = 0700, .done = on_trash};
    walk_start(&b->trash, NULL);
}

void bin_discard(struct bin *b)
{
    char kept[TRASH_NAME_SIZE];

    memcpy(kept, b->name, sizeof kept);
    new_name(b->f, "", b->name);
    (void)tc_rename(b->f->client, b->trash.facts.ino, kept, b->trash.facts.ino, b->name, RENAME_NOREPLACE, on_put, b);
}

void bin_drop(struct bin *b)
{
    walk_drop(&b->trash);
}

/* ---- out of it ---- */

struct removal {
    struct emptying *e; /* NULL: free */
    char name[PATH_NAME_MAX + 1];
    struct discard discard;
};

struct emptying {
    struct files *f;
    struct walk trash;
    char (*items)[PATH_NAME_MAX + 1];
    unsigned n, at, running;
    uint64_t cookie;
    bool eof;
    bool again; /* something arrived during this pass */
    int status; /* the first failure */
    struct removal removals[ITEMS];
};

static void item_next(struct emptying *e);

static void item_end(struct removal *r, int status)
{
    struct emptying *e = r->e;

    if (status < 0 && e->status == 0)
        e->status = status;
    *r = (struct removal){0};
    e->running--;
    item_next(e);
}

static void on_discarded(struct discard *d, int status)
{
    struct removal *r = container_of(d, struct removal, discard);

    /* Gateways of earlier releases moved such trees here. They stay for the operator, and must not hold up the other entries. */
    if (status == -DISCARD_SNAPSHOTS)
        LOG_WARN("gateway", "a deleted directory still has snapshots; move it back or delete them", "path=/" PATH_OWN "/trash/%s", r->name);
    item_end(r, status == -TC_E_NOENT || status == -DISCARD_SNAPSHOTS ? 0 : status);
}

static bool kept(const struct removal *r, const struct attr *a)
{
    return strncmp(r->name, KEEP, strlen(KEEP)) == 0 && a->mtime + KEEP_NS > env_realtime(r->e->f->env);
}

static void on_item(void *arg, int status, const struct tc_entry *entry)
{
    struct removal *r = arg;

    if (status == 0 && entry->ino)
        tc_forget(r->e->f->client, entry->ino, 1);
    if (status < 0 || !entry->ino || kept(r, &entry->attr)) {
        item_end(r, status == -TC_E_NOENT ? 0 : status);
        return;
    }
    r->discard = (struct discard){.f = r->e->f, .dir = r->e->trash.facts.ino, .name = r->name, .done = on_discarded};
    discard_start(&r->discard);
}

static void finish(struct emptying *e)
{
    struct files *f = e->f;

    if (e->status < 0 && !f->leaving)
        LOG_WARN("gateway", "cannot clean up the gateway's temporary files yet", "error=%s", tc_error_name(e->status));
    walk_drop(&e->trash);
    free(e->items);
    f->emptying = NULL;
    f->n_ops--;
    if (!f->leaving)
        env_timer_set(f->env, &f->empty_again, env_now(f->env) + (e->status < 0 ? RETRY_NS : LOOK_NS));
    free(e);
}

static void on_page(void *arg, int status, const struct tc_dirent *entries, unsigned n, bool eof)
{
    struct emptying *e = arg;

    e->n = e->at = 0;
    for (unsigned i = 0; status == 0 && i < n; i++) {
        char *name = e->items[e->n];

        e->cookie = entries[i].cookie;
        if (entries[i].name.n > PATH_NAME_MAX)
            continue;
        memcpy(name, entries[i].name.p, entries[i].name.n);
        name[entries[i].name.n] = '\0';
        e->n += strcmp(name, ".") != 0 && strcmp(name, "..") != 0;
    }
    e->eof = eof || n == 0;
    if (status < 0)
        e->status = status;
    item_next(e);
}

static void page_read(struct emptying *e)
{
    (void)tc_readdir(e->f->client, e->trash.facts.ino, e->cookie, PAGE, false, on_page, e);
}

static void item_next(struct emptying *e)
{
    for (unsigned i = 0; i < ITEMS && e->at < e->n && e->status == 0 && !e->f->leaving; i++) {
        struct removal *r = &e->removals[i];

        if (r->e)
            continue;
        r->e = e;
        memcpy(r->name, e->items[e->at++], sizeof r->name);
        e->running++;
        (void)tc_lookup(e->f->client, e->trash.facts.ino, r->name, on_item, r);
    }
    if (e->running > 0)
        return;
    if (e->status < 0 || e->f->leaving) {
        finish(e);
    } else if (!e->eof) {
        page_read(e);
    } else if (e->again) {
        e->again = false;
        e->cookie = 0;
        page_read(e);
    } else {
        finish(e);
    }
}

static void on_made(void *arg, int status, const struct tc_entry *entry)
{
    struct emptying *e = arg;

    if (status == 0)
        tc_forget(e->f->client, entry->ino, 1);
    finish(e);
}

static void on_walked(struct walk *w, int status)
{
    struct emptying *e = container_of(w, struct emptying, trash);
    const struct tc_cred cred = {0};

    if (status == -TC_E_NOENT && w->at == 1) { /* made in time: when disks are full nothing new is, but things must be removed */
        (void)tc_make(e->f->client, w->facts.ino, own_trash, S_IFDIR | 0700, 0, NULL, &cred, true, on_made, e);
        return;
    }
    if (status < 0) {
        e->status = status == -TC_E_NOENT ? 0 : status;
        finish(e);
        return;
    }
    e->items = tc_calloc(PAGE, sizeof *e->items);
    page_read(e);
}

static void on_again(struct env_timer *t)
{
    trash_empty(container_of(t, struct files, empty_again));
}

void trash_empty(struct files *f)
{
    struct emptying *e = f->emptying;

    if (f->leaving)
        return;
    if (e) {
        e->again = true;
        return;
    }
    f->empty_again.fn = on_again;
    env_timer_cancel(f->env, &f->empty_again);
    e = f->emptying = tc_calloc(1, sizeof *e);
    e->f = f;
    e->trash = (struct walk){.f = f, .names = own_names, .n = ARRAY_SIZE(own_names), .done = on_walked};
    f->n_ops++;
    walk_start(&e->trash, NULL);
}

void trash_stop(struct files *f)
{
    f->leaving = true;
    env_timer_cancel(f->env, &f->empty_again);
}
