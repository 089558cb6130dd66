/* SPDX-License-Identifier: Apache-2.0 */
/*
 * GET of a directory: a page of its names as JSON.
 *
 *   readdir ... ──► attributes that were not known ──► JSON
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>

#include "common/json_any.h"
#include "gateway/files.h"

#define PAGE 1000
#define FLIGHT 16 /* questions about files that others write */

struct item {
    struct listing *o;
    char name[PATH_NAME_MAX + 1];
    struct facts facts;
    bool known;
};

struct listing {
    struct files *f;
    struct exchange *x; /* NULL: over */
    struct path path;
    struct facts dir; /* referred to */
    struct tc_call *call;
    struct item *items; /* of the page */
    unsigned n_items, at, flying;
    int status;
    uint64_t cookie;
    bool eof;
};

static void listing_free(struct listing *o)
{
    tc_forget(o->f->client, o->dir.ino, 1);
    path_fini(&o->path);
    free(o->items);
    o->f->n_ops--;
    free(o);
}

/* A call has ended. False: nobody waits for it any more, and the operation is gone. */
static bool goes_on(struct listing *o)
{
    o->call = NULL;
    if (o->x)
        return true;
    listing_free(o);
    return false;
}

static void on_over(void *op)
{
    struct listing *o = op;

    o->x = NULL;
    if (o->call)
        tc_client_cancel(o->f->client, o->call); /* its callback frees */
    else if (o->flying == 0) /* else the last of them frees */
        listing_free(o);
}

static const char *kind(uint32_t mode)
{
    return S_ISREG(mode) ? "file" : S_ISDIR(mode) ? "directory" : S_ISLNK(mode) ? "symlink" : "other";
}

/* @path: of the directory. */
static json_t *item_json(const struct listing *o, const char *path, const struct item *i)
{
    char *href = path_href(&o->path, i->name, S_ISDIR(i->facts.mode)), etag[ETAG_SIZE], time[32];
    char *id = tc_asprintf("%s%s%s", path + 1, path[1] ? "/" : "", i->name); /* for programs that put it behind /files/ */
    time_t t = (time_t)(i->facts.mtime / NS_PER_S);
    struct tm tm;
    json_t *j;

    (void)gmtime_r(&t, &tm);
    (void)strftime(time, sizeof time, "%Y-%m-%dT%H:%M:%SZ", &tm);
    facts_etag(&i->facts, etag);
    j = json_pack("{s:o, s:o, s:s, s:s, s:I, s:s, s:s}", "name", json_name(i->name), "id", json_name(id), "href", href, "type",
                  kind(i->facts.mode), "size", (json_int_t)(S_ISDIR(i->facts.mode) ? 0 : i->facts.size), "mtime", time, "etag", etag);
    free(id);
    free(href);
    return j;
}

static void send_list(struct listing *o)
{
    char *path = path_text(&o->path), next[24];
    json_t *entries = json_array();

    for (unsigned i = 0; i < o->n_items; i++) {
        if (o->items[i].known)
            json_array_append_new(entries, item_json(o, path, &o->items[i]));
    }
    snprintf(next, sizeof next, "%" PRIu64, o->cookie);
    exchange_json(o->x, 200, json_pack("{s:o, s:o, s:o}", "path", json_name(path), "entries", entries, "next",
                                       o->eof ? json_null() : json_string(next)));
    free(path);
}

static void ask_unknown(struct listing *o);

static void on_item(void *arg, int status, const struct tc_entry *entry)
{
    struct item *i = arg;
    struct listing *o = i->o;

    o->flying--;
    if (status == 0 && entry->ino) {
        i->facts = facts_of(&entry->attr);
        i->known = true;
        tc_forget(o->f->client, entry->ino, 1);
    } else if (status < 0 && status != -TC_E_NOENT) { /* if it was removed meanwhile it is left out */
        o->status = status;
    }
    ask_unknown(o);
}

static void ask_unknown(struct listing *o)
{
    for (; o->at < o->n_items && o->flying < FLIGHT && o->x && o->status == 0; o->at++) {
        struct item *i = &o->items[o->at];

        if (i->known)
            continue;
        i->o = o;
        o->flying++;
        (void)tc_lookup(o->f->client, o->dir.ino, i->name, on_item, i);
    }
    if (o->flying > 0)
        return;
    if (!o->x)
        listing_free(o);
    else if (o->status < 0)
        exchange_failed(o->x, o->status);
    else
        send_list(o);
}

static void list_more(struct listing *o);

static void on_entries(void *arg, int status, const struct tc_dirent *entries, unsigned n, bool eof)
{
    struct listing *o = arg;

    for (unsigned i = 0; status == 0 && i < n; i++) {
        const struct tc_dirent *e = &entries[i];
        struct item *item = &o->items[o->n_items];

        o->cookie = e->cookie;
        if (e->entry)
            tc_forget(o->f->client, e->ino, 1);
        if (e->name.n > PATH_NAME_MAX)
            continue;
        memcpy(item->name, e->name.p, e->name.n);
        item->name[e->name.n] = '\0';
        if (strcmp(item->name, ".") == 0 || strcmp(item->name, "..") == 0 || is_own(&o->dir, item->name))
            continue;
        item->known = e->entry != NULL;
        if (item->known)
            item->facts = facts_of(&e->entry->attr);
        o->n_items++;
    }
    o->eof = eof;
    if (!goes_on(o))
        return;
    if (status < 0)
        exchange_failed(o->x, status);
    else if (eof || o->n_items == PAGE)
        ask_unknown(o);
    else
        list_more(o);
}

static void list_more(struct listing *o)
{
    o->call = tc_readdir(o->f->client, o->dir.ino, o->cookie, PAGE - o->n_items, true, on_entries, o);
}

/* A person: the dashboard shows him what programs get as JSON. */
static bool is_browser(const struct exchange *x)
{
    const char *accept = exchange_header(x, "Accept");

    return accept && strcasestr(accept, "text/html") != NULL;
}

static void send_to_dashboard(struct listing *o)
{
    char *href = path_href(&o->path, NULL, true), *page = tc_asprintf("/#%s", href);

    exchange_add(o->x, "Location", page);
    exchange_add(o->x, "Vary", "Accept");
    exchange_add(o->x, "Cache-Control", "no-store");
    exchange_empty(o->x, 302);
    free(page);
    free(href);
}

void list_start(struct files *f, struct exchange *x, struct path *p, const struct facts *dir)
{
    static const struct exchange_ops ops = {.over = on_over};
    const char *after = exchange_argument(x, "after");
    struct listing *o = tc_calloc(1, sizeof *o);
    char *end;

    *o = (struct listing){.f = f, .x = x, .path = *p, .dir = *dir};
    f->n_ops++;
    exchange_own(x, &ops, o);
    if (is_browser(x)) {
        send_to_dashboard(o);
        return;
    }
    if (after) {
        o->cookie = strtoull(after, &end, 10);
        if (*end || *after < '0' || *after > '9') {
            exchange_error(x, 400, "bad_after", "give what stood as next in the page before", "?after= is no number");
            return;
        }
    }
    o->items = tc_calloc(PAGE, sizeof *o->items);
    list_more(o);
}
