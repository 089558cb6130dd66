/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What is in a directory of the trash is removed, but a directory in it is moved beside it: so there are no levels to remember, and
 * whoever goes on after a crash finds everything in one place.
 *
 *   pass: a page of the trash ──► up to ITEMS of them at once, each: names ──► unlink, move beside ... ──► rmdir ──► next page
 *     └── again, as long as something was removed; then a look every LOOK_NS
 *
 * Several gateways may do so at once: what is gone already is no error.
 */
#include "gateway/trash.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "common/log.h"

#define ITEMS 4  /* directories being emptied at once, */
#define FLIGHT 8 /* and calls in flight for each: the members write many changes with one sync */
#define PAGE 64
#define RACES_MAX 8 /* a directory that somebody fills meanwhile */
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

    if (status < 0 || !b->dir)
        b->done(b, status);
    else
        (void)tc_rename_if(b->f->client, b->dir, b->what, w->facts.ino, b->name, RENAME_NOREPLACE, expected_if_any(&b->expect), NULL,
                           on_put, b);
}

static void bin_start(struct bin *b, const char *prefix)
{
    new_name(b->f, prefix, b->name);
    b->trash = (struct walk){.f = b->f, .names = own_names, .n = ARRAY_SIZE(own_names), .make = true, .own_mode = 0700, .done = on_trash};
    walk_start(&b->trash, NULL);
}

void bin_put(struct bin *b, uint64_t dir, const char *name)
{
    b->dir = dir;
    b->what = name;
    bin_start(b, "");
}

void bin_reserve(struct bin *b)
{
    b->dir = 0;
    bin_start(b, KEEP);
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
    uint64_t ino; /* of a directory; referred to */
    struct entry {
        char name[PATH_NAME_MAX + 1];
        bool dir;
    } *entries;
    unsigned n, at, flying, raced;
    int status;
};

struct emptying {
    struct files *f;
    struct walk trash;
    char (*items)[PATH_NAME_MAX + 1];
    unsigned n, at, running;
    uint64_t cookie;
    bool eof;
    bool again; /* something was removed, or came: it may have left, or brought, directories */
    int status; /* the first failure */
    struct removal removals[ITEMS];
};

static void item_next(struct emptying *e);

static void item_end(struct removal *r, int status)
{
    struct emptying *e = r->e;

    if (status < 0 && e->status == 0)
        e->status = status;
    if (r->ino)
        tc_forget(e->f->client, r->ino, 1);
    free(r->entries);
    *r = (struct removal){0};
    e->running--;
    item_next(e);
}

static void entries_read(struct removal *r);

static void on_item_gone(void *arg, int status)
{
    struct removal *r = arg;

    if (status == 0)
        r->e->again = true;
    if (status == -TC_E_NOTEMPTY && r->raced++ < RACES_MAX)
        entries_read(r);
    else
        item_end(r, status == -TC_E_NOENT ? 0 : status);
}

static void entries_remove(struct removal *r);

static void on_entry_gone(void *arg, int status)
{
    struct removal *r = arg;

    r->flying--;
    if (status < 0 && status != -TC_E_NOENT)
        r->status = status;
    entries_remove(r);
}

static void entries_remove(struct removal *r)
{
    struct files *f = r->e->f;
    char beside[TRASH_NAME_SIZE];

    if (f->leaving)
        r->status = -TC_E_SHUTDOWN;
    while (r->at < r->n && r->flying < FLIGHT && r->status == 0) {
        const struct entry *entry = &r->entries[r->at++];

        r->flying++;
        if (entry->dir) {
            new_name(f, "", beside);
            (void)tc_rename(f->client, r->ino, entry->name, r->e->trash.facts.ino, beside, RENAME_NOREPLACE, on_entry_gone, r);
        } else {
            (void)tc_unlink(f->client, r->ino, entry->name, false, on_entry_gone, r);
        }
    }
    if (r->flying > 0)
        return;
    if (r->status < 0)
        item_end(r, r->status);
    else
        entries_read(r);
}

static void on_entries(void *arg, int status, const struct tc_dirent *entries, unsigned n, bool eof TC_UNUSED)
{
    struct removal *r = arg;

    r->n = r->at = 0;
    for (unsigned i = 0; status == 0 && i < n; i++) {
        struct entry *entry = &r->entries[r->n];

        if (entries[i].name.n > PATH_NAME_MAX)
            continue;
        memcpy(entry->name, entries[i].name.p, entries[i].name.n);
        entry->name[entries[i].name.n] = '\0';
        entry->dir = S_ISDIR(entries[i].mode);
        if (strcmp(entry->name, ".") != 0 && strcmp(entry->name, "..") != 0)
            r->n++;
    }
    if (status < 0)
        item_end(r, status == -TC_E_NOENT || status == -TC_E_STALE ? 0 : status);
    else if (r->n == 0)
        (void)tc_unlink(r->e->f->client, r->e->trash.facts.ino, r->name, true, on_item_gone, r);
    else
        entries_remove(r);
}

static void entries_read(struct removal *r)
{
    if (!r->entries)
        r->entries = tc_calloc(PAGE, sizeof *r->entries);
    (void)tc_readdir(r->e->f->client, r->ino, 0, PAGE, false, on_entries, r);
}

static bool kept(const struct removal *r, const struct attr *a)
{
    return strncmp(r->name, KEEP, strlen(KEEP)) == 0 && a->mtime + KEEP_NS > env_realtime(r->e->f->env);
}

static void on_item(void *arg, int status, const struct tc_entry *entry)
{
    struct removal *r = arg;

    if (status == 0 && entry->ino)
        r->ino = entry->ino;
    if (status < 0 || !r->ino || kept(r, &entry->attr))
        item_end(r, status == -TC_E_NOENT ? 0 : status);
    else if (S_ISDIR(entry->attr.mode))
        entries_read(r);
    else
        (void)tc_unlink(r->e->f->client, r->e->trash.facts.ino, r->name, false, on_item_gone, r);
}

static void finish(struct emptying *e)
{
    struct files *f = e->f;

    if (e->status < 0 && !f->leaving)
        LOG_WARN("gateway", "what was deleted is not removed yet", "error=%s", tc_error_name(e->status));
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
