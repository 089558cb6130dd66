/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Serves GET of a directory: a page of up to 1000 entries as JSON, each with its type, size, mtime, ETag and protection. ?after=
 * continues with the next page. A browser that asks for HTML is redirected to the dashboard instead.
 *
 * With ?find=TEXT, only the names in this directory that contain the text, in any case, are listed. Such a page also ends after
 * FIND_ENTRIES entries or FIND_NS of searching, so it can be empty without being the last one.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "common/base/json_any.h"
#include "gateway/files/handlers.h"
#include "gateway/files/name_filter.h"
#include "gateway/files/protection.h"
#include "pathfs/walk.h"

#define PAGE 1000
#define FIND_ENTRIES 50000 /* that one request searches at most */
#define FIND_NS (2 * NS_PER_S)
#define LOOKUPS_MAX 16 /* at a time, for files whose attributes did not come with the listing */

struct item {
    char name[NAME_LEN_MAX + 1];
    struct node node; /* Its ino stays 0 if the entry is deleted meanwhile. */
};

struct listing {
    struct pathfs_dir *dir;
    struct name_filter *filter; /* NULL: all names are listed */
    uint64_t scanned, cookie;
    bool eof;
    struct item items[PAGE];
    unsigned n;
};

static int read_page(struct fiber *f, struct listing *l)
{
    uint64_t until = env_now(f->env) + FIND_NS;
    struct pathfs_dir *d = l->dir;
    int r;

    d->attributes = !l->filter;
    do {
        unsigned i = 0;

        d->page_size = l->filter ? (unsigned)MIN((uint64_t)PAGE, FIND_ENTRIES - l->scanned) : PAGE - l->n;
        r = pathfs_dir_read(f, d);
        for (; i < d->n && l->n < PAGE; i++, l->scanned++) { /* Only a search reads more than fits. */
            if (l->filter && !name_filter_matches(l->filter, d->page[i].name))
                continue;
            (void)stpcpy(l->items[l->n].name, d->page[i].name);
            l->items[l->n++].node = d->page[i].node;
        }
        l->cookie = i < d->n ? d->page[i - 1].cookie : d->cookie;
        l->eof = d->eof && i == d->n;
    } while (r == 0 && !l->eof && l->n < PAGE && !(l->filter && (l->scanned >= FIND_ENTRIES || env_now(f->env) >= until)));
    return r;
}

struct lookup {
    uint64_t dir;
    struct item *item;
};

static int look_up(struct fiber *f, void *arg)
{
    const struct lookup *l = arg;

    return pathfs_probe(f, 0, l->dir, l->item->name, &l->item->node);
}

static int complete_items(struct fiber *f, struct listing *l)
{
    struct fiber_group lookups = {.parent = f, .max = LOOKUPS_MAX};

    for (unsigned i = 0; i < l->n; i++) {
        if (!l->items[i].node.ino)
            (void)fiber_group_start(&lookups, look_up, &(struct lookup){l->dir->ino, &l->items[i]}, sizeof(struct lookup));
    }
    return fiber_group_wait(&lookups, 0);
}

/* @text is that of @dir. */
static json_t *item_json(const struct path *dir, const char *text, const struct item *i)
{
    char *href = path_href(dir, i->name, S_ISDIR(i->node.mode)), etag[ETAG_SIZE];
    char *id = tc_asprintf("%s%s%s", text + 1, text[1] ? "/" : "", i->name); /* for programs that put it behind /files/ */
    json_t *j;

    node_etag(&i->node, etag);
    j = json_pack("{s:o, s:o, s:s, s:s, s:I, s:o, s:s}", "name", json_name(i->name), "id", json_name(id), "href", href, "type",
                  files_type_name(i->node.mode), "size", (json_int_t)(S_ISDIR(i->node.mode) ? 0 : i->node.size), "mtime",
                  json_time(i->node.mtime), "etag", etag);
    free(id);
    free(href);
    return j;
}

static int send_page(struct request *rq, const struct path *path, const struct pathfs_path *dir, const struct listing *l)
{
    char *text = fiber_own(rq->f, path_text(path));
    json_t *entries = json_array();
    json_t *doc = request_own_json(rq, json_pack("{s:o, s:o, s:o, s:b, s:o*}", "path", json_name(text), "entries", entries, "next",
                                                 l->eof ? json_null() : json_sprintf("%" PRIu64, l->cookie), "read_only",
                                                 ino_is_view(l->dir->ino), "scanned",
                                                 l->filter ? json_integer((json_int_t)l->scanned) : NULL));
    struct lock_expiry expiry = {0};
    int r = protection_describe(rq, dir, doc);

    for (const struct item *i = l->items; r == 0 && i < l->items + l->n; i++) {
        json_t *j;

        if (!i->node.ino)
            continue;
        j = item_json(path, text, i);
        json_array_append_new(entries, j);
        r = S_ISDIR(i->node.mode) ? protection_describe_top(rq->f, &i->node, j) : lock_describe(rq->f, &expiry, &i->node, j);
    }
    if (r == 0)
        exchange_json(rq->x, 200, json_incref(doc));
    return r;
}

/* A browser is sent to the dashboard, which shows what programs get as JSON. */
static int send_to_dashboard(struct request *rq, const struct path *path)
{
    const char *href = fiber_own(rq->f, path_href(path, NULL, true));

    exchange_add(rq->x, "Location", fiber_own(rq->f, tc_asprintf("/#%s", href)));
    exchange_add(rq->x, "Vary", "Accept");
    exchange_add(rq->x, "Cache-Control", "no-store");
    exchange_empty(rq->x, 302);
    return 0;
}

int files_list(struct request *rq, const struct path *path, const struct pathfs_path *dir)
{
    const char *after = exchange_argument(rq->x, "after"), *why;
    char text[PATH_NAME_MAX + 1], *end = NULL;
    uint64_t cookie = after ? strtoull(after, &end, 10) : 0;
    struct listing *l;
    int r;

    if (wants_html(exchange_header(rq->x, "Accept")))
        return send_to_dashboard(rq, path);
    if (after && (*end || *after < '0' || *after > '9'))
        return exchange_error(rq->x, 400, "bad_after", "use the value of next from the previous page",
                              "the parameter ?after is not a number");
    why = path_decode(exchange_argument(rq->x, "find"), text);
    if (why)
        return exchange_error(rq->x, 400, "bad_parameter", "give a part of a file name, percent-encoded", "invalid search text: %s", why);
    l = fiber_alloc(rq->f, sizeof *l, NULL);
    l->dir = pathfs_dir_open(rq->f, dir->node.ino, PAGE);
    l->dir->cookie = cookie;
    if (exchange_has_argument(rq->x, "find")) {
        l->filter = fiber_alloc(rq->f, sizeof *l->filter, NULL);
        name_filter_init(l->filter, text);
    }
    r = read_page(rq->f, l);
    r = r < 0 ? r : complete_items(rq->f, l);
    return r < 0 ? r : send_page(rq, path, dir, l);
}
