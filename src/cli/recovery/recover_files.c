/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lists the files that may have lost data, for the JSON reports of `tercet recover` and `tercet salvage`. One metadata server sends the
 * affected files and the directories in pages (MSG_RISK_SCAN), and this file assembles them into a list sorted by path, with the reason,
 * size and mtime of each file. A file whose newer data was saved in lost+found is listed together with that copy. Files that no longer have
 * a path are only counted.
 */
#include <uthash.h>

#include "cli/recovery/recover.h"
#include "common/host/helpers.h"
#include "namespace/version_id.h"

#define ATTEMPTS 3

struct entry {
    struct risk_item item; /* its name is the one below */
    char *path;
    bool copy_shown; /* in lost+found: it is listed with the file whose data it has */
    UT_hash_handle hh;
    char name[];
};

struct scan {
    struct entry *dirs; /* by inode number */
    struct entry *copies; /* the files in lost+found, by origin */
    struct entry **files;
    size_t n_files;
    struct entry *no_stripe; /* the inodes with stubs that the surviving fragments cannot supply */
    json_t *unexamined;
};

static struct entry *dir_find(const struct scan *l, uint64_t ino)
{
    struct entry *dir;

    HASH_FIND(hh, l->dirs, &ino, sizeof(ino), dir);
    return dir;
}

static bool lacks_stripe(const struct scan *l, uint64_t ino)
{
    struct entry *e;

    HASH_FIND(hh, l->no_stripe, &ino, sizeof(ino), e);
    return e;
}

static void stub_found(void *scan, struct chunk_id id)
{
    struct scan *l = scan;
    struct entry *e;

    if (lacks_stripe(l, id.ino))
        return;
    e = tc_calloc(1, sizeof(*e));
    e->item.ino = id.ino;
    HASH_ADD(hh, l->no_stripe, item.ino, sizeof(e->item.ino), e);
}

static void node_failed(void *scan, uint32_t node, int status TC_UNUSED)
{
    json_array_append_new(((struct scan *)scan)->unexamined, json_integer(node));
}

static void scan_add(struct scan *l, struct risk_item *item)
{
    struct entry *e;

    STATUS_FOREACH(ino, item->layers) {
        if (item->risk != RISK_NO_REPLICA && lacks_stripe(l, *ino))
            item->risk = RISK_NO_STRIPE;
    }
    if (item->risk == RISK_NONE && item->layers.n)
        return;
    if (item->risk == RISK_NONE && dir_find(l, item->ino))
        return; /* it was moved during the scan */
    e = tc_calloc(1, sizeof(*e) + item->name.n + 1);
    e->item = *item;
    if (item->name.n)
        memcpy(e->name, item->name.p, item->name.n);
    if (item->risk == RISK_NONE) {
        HASH_ADD(hh, l->dirs, item.ino, sizeof(e->item.ino), e);
        return;
    }
    l->files = array_grow(l->files, l->n_files, sizeof(struct entry *));
    l->files[l->n_files++] = e;
    if (item->risk == RISK_SAVED)
        HASH_ADD(hh, l->copies, item.origin, sizeof(e->item.origin), e);
}

static void table_free(struct entry *table)
{
    struct entry *e = table;

    HASH_CLEAR(hh, table);
    while (e) {
        struct entry *next = e->hh.next;

        free(e);
        e = next;
    }
}

static void scan_fini(struct scan *l)
{
    HASH_CLEAR(hh, l->copies);
    table_free(l->dirs);
    table_free(l->no_stripe);
    for (size_t i = 0; i < l->n_files; i++) {
        free(l->files[i]->path);
        free(l->files[i]);
    }
    free(l->files);
}

/* NULL if the file is not below the root, but in a deleted directory. The caller frees the path. */
static char *path_of(const struct scan *l, const struct entry *file)
{
    size_t length = 0, depth = 0;
    const struct entry *e = file;
    char *path;

    for (; e && e->item.parent != INO_ROOT; e = dir_find(l, e->item.parent)) {
        length += 1 + e->item.name.n;
        if (depth++ > HASH_COUNT(l->dirs))
            return NULL; /* renames during the scan have made a cycle of it */
    }
    if (!e)
        return NULL;
    length += 1 + e->item.name.n;
    path = tc_calloc(1, length + 1);
    for (e = file; length > 0; e = dir_find(l, e->item.parent)) {
        length -= e->item.name.n;
        memcpy(path + length, e->name, e->item.name.n);
        path[--length] = '/';
    }
    return path;
}

static int by_path(const void *a, const void *b)
{
    const char *x = (*(struct entry *const *)a)->path, *y = (*(struct entry *const *)b)->path;

    return strcmp(x ? x : "", y ? y : "");
}

/* The file in lost+found that has the newer data of @e, or NULL. */
static struct entry *copy_of(const struct scan *l, const struct entry *e)
{
    struct entry *copy = NULL;

    if (e->path && e->item.risk != RISK_SAVED)
        HASH_FIND(hh, l->copies, &e->item.ino, sizeof(e->item.ino), copy);
    return copy && copy->path ? copy : NULL;
}

static json_t *file_json(const struct scan *l, const struct entry *e)
{
    static const char *const reasons[] = {[RISK_UNCONFIRMED] = "unconfirmed", [RISK_OPEN] = "open", [RISK_NO_REPLICA] = "no_replica",
                                          [RISK_MODIFIED] = "modified", [RISK_MISSING] = "missing", [RISK_SOURCE] = "source",
                                          [RISK_SAVED] = "nameless", [RISK_JOURNAL] = "journal", [RISK_NO_STRIPE] = "no_stripe"};
    const char *reason = reasons[e->item.risk < ARRAY_SIZE(reasons) ? e->item.risk : RISK_MODIFIED];
    const struct entry *copy = copy_of(l, e);
    char id[VERSION_ID_SIZE];

    return json_pack("{s:o,s:s,s:I,s:I,s:o,s:o*,s:s*}", "path", json_name(e->path), "reason", reason,
                     "inode", (json_int_t)e->item.ino, "size", (json_int_t)e->item.size, "mtime", json_time(e->item.mtime), "copy",
                     copy ? json_name(copy->path) : NULL, "version", e->item.version ? version_id_format(e->item.version, id) : NULL);
}

static void scan_report(struct scan *l, json_t *report)
{
    json_t *files = json_array();
    json_int_t deleted = 0;

    for (size_t i = 0; i < l->n_files; i++)
        l->files[i]->path = path_of(l, l->files[i]);
    if (l->n_files)
        qsort(l->files, l->n_files, sizeof(struct entry *), by_path);
    for (size_t i = 0; i < l->n_files; i++) {
        struct entry *copy = copy_of(l, l->files[i]);

        if (copy)
            copy->copy_shown = true;
    }
    for (size_t i = 0; i < l->n_files; i++) {
        const struct entry *e = l->files[i];

        deleted += !e->path;
        if (e->path && !e->copy_shown)
            json_array_append_new(files, file_json(l, e));
    }
    json_object_set_new(report, "deleted_files", json_integer(deleted));
    json_object_set_new(report, "files", files);
}

/* Adds the next page to @l, and advances @req. @ret has no items, because they would borrow from the reply. */
static int page_read(struct fiber *f, const char *endpoint, struct risk_scan_req *req, struct scan *l, struct risk_scan_res *ret)
{
    const struct rpc_request request = {.type = MSG_RISK_SCAN, .body = req, .timeout_ms = TOOL_TIMEOUT_MS};
    const size_t mark = fiber_mark(f);
    struct risk_scan_res res;
    int r = rpc_ask_one(f, endpoint, &request, &res);

    if (r == 0) {
        for (uint32_t i = 0; i < res.items.n; i++)
            scan_add(l, &res.items.items[i]);
        req->parent = res.parent;
        req->cookie = res.cookie;
        *ret = (struct risk_scan_res){.eof = res.eof, .clock = res.clock};
    }
    fiber_release(f, mark);
    return r;
}

int recover_list_files(const struct context *c, const char *endpoint, struct risk_scan_req req, const struct stripe_scan *stripes,
                       json_t *report)
{
    struct risk_scan_res res = {0};
    struct scan l = {0};
    int r = 0;

    if (stripes) {
        l.unexamined = json_array();
        stripe_scan_run(c->f, &(struct stripe_scan){stripes->map, stripes->tag, stripes->req, stub_found, node_failed, &l, NULL});
        json_object_set_new(report, "unexamined_nodes", l.unexamined);
        req.layers = l.no_stripe != NULL;
    }
    for (unsigned failures = 0; !res.eof && failures < ATTEMPTS; failures = r < 0 ? failures + 1 : 0)
        r = page_read(c->f, endpoint, &req, &l, &res);
    if (r == 0)
        scan_report(&l, report);
    if (r == 0 && !req.salvage)
        json_object_set_new(report, "known_until", json_time(res.clock));
    scan_fini(&l);
    if (r == -TC_E_BAD_MESSAGE)
        return cli_fail(c->cli, FAIL_TOO_OLD, "the metadata server at %s runs an older version; restart it, then run this command again",
                        endpoint);
    return r < 0 ? cli_fail(c->cli, failure_of(r), "cannot list the files at risk on the metadata server at %s: %s", endpoint,
                            tc_strerror(r)) : 0;
}
