/* SPDX-License-Identifier: Apache-2.0 */
/*
 * GET of a directory: a page of its names as JSON. With ?find=TEXT, only the names that contain the text are listed. Such a page ends
 * when its share of the directory has been searched, so it can be empty without being the last one.
 *
 *   readdir ... ──► attributes that were not known ──► JSON
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "common/base/json_any.h"
#include "gateway/files/name_filter.h"
#include "gateway/files/operation.h"

#define PAGE 1000
#define FIND_ENTRIES 50000 /* that one request searches at most */
#define FIND_NS (2 * NS_PER_S)
#define FLIGHT 16 /* questions about files that others write */

struct item {
    struct listing *o;
    char name[PATH_NAME_MAX + 1];
    struct facts facts;
    bool known;
};

struct listing {
    struct operation op;
    struct facts dir; /* referred to */
    struct item *items; /* of the page */
    unsigned n_items, at, flying;
    int status;
    uint64_t cookie;
    bool eof;
    struct name_filter *filter; /* NULL: all names are listed */
    uint64_t scanned, until;
};

static void listing_fini(void *state)
{
    struct listing *o = state;

    tc_forget(o->op.f->client, o->dir.ino, 1);
    free(o->items);
    free(o->filter);
}

static const char *kind(uint32_t mode)
{
    return S_ISREG(mode) ? "file" : S_ISDIR(mode) ? "directory" : S_ISLNK(mode) ? "symlink" : "other";
}

/* @path: of the directory. */
static json_t *item_json(const struct listing *o, const char *path, const struct item *i)
{
    char *href = path_href(&o->op.path, i->name, S_ISDIR(i->facts.mode)), etag[ETAG_SIZE];
    char *id = tc_asprintf("%s%s%s", path + 1, path[1] ? "/" : "", i->name); /* for programs that put it behind /files/ */
    json_t *j;

    facts_etag(&i->facts, etag);
    j = json_pack("{s:o, s:o, s:s, s:s, s:I, s:o, s:s}", "name", json_name(i->name), "id", json_name(id), "href", href, "type",
                  kind(i->facts.mode), "size", (json_int_t)(S_ISDIR(i->facts.mode) ? 0 : i->facts.size), "mtime", json_time(i->facts.mtime),
                  "etag", etag);
    free(id);
    free(href);
    return j;
}

static void send_list(struct listing *o)
{
    char *path = path_text(&o->op.path), next[24];
    json_t *entries = json_array();

    for (unsigned i = 0; i < o->n_items; i++) {
        if (o->items[i].known)
            json_array_append_new(entries, item_json(o, path, &o->items[i]));
    }
    snprintf(next, sizeof next, "%" PRIu64, o->cookie);
    exchange_json(o->op.x, 200, json_pack("{s:o, s:o, s:o, s:b, s:o*}", "path", json_name(path), "entries", entries, "next",
                                       o->eof ? json_null() : json_string(next), "read_only", ino_is_view(o->dir.ino), "scanned",
                                       o->filter ? json_integer((json_int_t)o->scanned) : NULL));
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
        tc_forget(o->op.f->client, entry->ino, 1);
    } else if (status < 0 && status != -TC_E_NOENT) { /* if it was removed meanwhile it is left out */
        o->status = status;
    }
    ask_unknown(o);
}

static void ask_unknown(struct listing *o)
{
    for (; o->at < o->n_items && o->flying < FLIGHT && o->op.x && o->status == 0; o->at++) {
        struct item *i = &o->items[o->at];

        if (i->known)
            continue;
        i->o = o;
        o->flying++;
        (void)tc_lookup(o->op.f->client, o->dir.ino, i->name, on_item, i);
    }
    o->op.busy = o->flying > 0;
    if (!o->op.busy && operation_resume(&o->op, o->status))
        send_list(o);
}

static void list_more(struct listing *o);

static void on_entries(void *arg, int status, const struct tc_dirent *entries, unsigned n, bool eof)
{
    struct listing *o = arg;
    unsigned i;

    for (i = 0; status == 0 && i < n && o->n_items < PAGE; i++) { /* only a search reads more than fits, and it holds no references */
        const struct tc_dirent *e = &entries[i];
        struct item *item = &o->items[o->n_items];

        o->cookie = e->cookie;
        if (e->entry)
            tc_forget(o->op.f->client, e->ino, 1);
        if (e->name.n > PATH_NAME_MAX)
            continue;
        memcpy(item->name, e->name.p, e->name.n);
        item->name[e->name.n] = '\0';
        if (strcmp(item->name, ".") == 0 || strcmp(item->name, "..") == 0 || is_own(&o->dir, item->name))
            continue;
        o->scanned++;
        if (o->filter && !name_filter_matches(o->filter, item->name))
            continue;
        item->known = e->entry != NULL;
        if (item->known)
            item->facts = facts_of(&e->entry->attr);
        o->n_items++;
    }
    o->eof = eof && i == n;
    if (!operation_resume(&o->op, status))
        return;
    if (o->eof || o->n_items == PAGE || (o->filter && (o->scanned >= FIND_ENTRIES || env_now(o->op.f->env) >= o->until)))
        ask_unknown(o);
    else
        list_more(o);
}

static void list_more(struct listing *o)
{
    unsigned max = o->filter ? (unsigned)MIN((uint64_t)PAGE, FIND_ENTRIES - o->scanned) : PAGE - o->n_items;

    o->op.call = tc_readdir(o->op.f->client, o->dir.ino, o->cookie, max, !o->filter, on_entries, o);
}

/* Returns false if the request has been answered with an error. */
static bool read_filter(struct listing *o)
{
    char text[PATH_NAME_MAX + 1];
    const char *why = path_decode(exchange_argument(o->op.x, "find"), text);

    if (why) {
        exchange_error(o->op.x, 400, "bad_parameter", "give a part of a file name, percent-encoded", "invalid search text: %s", why);
        return false;
    }
    o->filter = tc_malloc(sizeof *o->filter);
    name_filter_init(o->filter, text);
    o->until = env_now(o->op.f->env) + FIND_NS;
    return true;
}

/* A browser is sent to the dashboard, which shows what programs get as JSON. */
static void send_to_dashboard(struct listing *o)
{
    char *href = path_href(&o->op.path, NULL, true), *page = tc_asprintf("/#%s", href);

    exchange_add(o->op.x, "Location", page);
    exchange_add(o->op.x, "Vary", "Accept");
    exchange_add(o->op.x, "Cache-Control", "no-store");
    exchange_empty(o->op.x, 302);
    free(page);
    free(href);
}

void list_start(struct files *f, struct exchange *x, struct path *p, const struct facts *dir)
{
    static const struct operation_ops ops = {.exchange = {.over = operation_over}, .fini = listing_fini};
    const char *after = exchange_argument(x, "after");
    struct listing *o = operation_new(sizeof *o, &ops, f, x, p);
    char *end;

    o->dir = *dir;
    if (wants_html(exchange_header(x, "Accept"))) {
        send_to_dashboard(o);
        return;
    }
    if (after) {
        o->cookie = strtoull(after, &end, 10);
        if (*end || *after < '0' || *after > '9') {
            exchange_error(x, 400, "bad_after", "use the value of next from the previous page", "the parameter ?after is not a number");
            return;
        }
    }
    if (exchange_has_argument(x, "find") && !read_filter(o))
        return;
    o->items = tc_calloc(PAGE, sizeof *o->items);
    list_more(o);
}
