/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What was removed, and is kept (PROTOCOL 14): GET of a directory with ?removed, and POST to the path of before with ?restore.
 *
 *   list:    page ... ──► JSON
 *   restore: directory ──► the newest of that name ──► some of its names ... ──► 201
 *                  └──?restore=ID─────────────────────────┘
 *   over:    directory ──► what has the name: may it be replaced? ──► restored beside it ──► still the same? ──► the name ──► 204
 *
 * Only what the user's path leads to is found. So he sees and restores nothing from outside of his own directory.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>

#include "common/json_any.h"
#include "gateway/files.h"
#include "gateway/removed.h"

#define PAGE 500u

struct removed {
    struct files *f;
    struct exchange *x; /* NULL: over */
    struct path path;
    struct walk walk;  /* restore: to the directory that it was in */
    struct facts dir;  /* list: referred to */
    struct tc_call *call;
    struct trash_list_req list;
    struct trash_req req;
    struct wire_arena arena;
    json_t *entries;
    bool acting;
    char beside[40]; /* restore: its name until it takes the place of what has its own; "": it does not */
    struct facts target; /* what that is; ino 0: nothing */
};

static void removed_free(struct removed *r)
{
    if (r->dir.ino)
        tc_forget(r->f->client, r->dir.ino, 1);
    walk_drop(&r->walk);
    path_fini(&r->path);
    wire_arena_fini(&r->arena);
    json_decref(r->entries);
    r->f->n_ops--;
    free(r);
}

/* A call has ended. False: nobody waits for it any more, and the operation is gone. */
static bool goes_on(struct removed *r)
{
    r->call = NULL;
    r->acting = false;
    if (r->x)
        return true;
    removed_free(r);
    return false;
}

static void on_over(void *op)
{
    struct removed *r = op;

    r->x = NULL;
    if (r->walk.call)
        tc_client_cancel(r->f->client, r->walk.call);
    else if (r->call)
        tc_client_cancel(r->f->client, r->call);
    else if (!r->acting)
        removed_free(r);
}

static struct removed *removed_new(struct files *f, struct exchange *x, struct path *p)
{
    static const struct exchange_ops ops = {.over = on_over};
    struct removed *r = tc_calloc(1, sizeof *r);

    *r = (struct removed){.f = f, .x = x, .path = *p};
    f->n_ops++;
    exchange_own(x, &ops, r);
    return r;
}

/* @bytes, an answer, as @ret. False: it is none. */
static bool decoded(struct removed *r, const void *bytes, size_t len, const struct wire_schema *schema, void *ret)
{
    wire_arena_reset(&r->arena);
    return wire_decode(slice_of(bytes, len), schema, &r->arena, ret) == 0;
}

/* ---- the list ---- */

static void time_text(uint64_t ns, char out[32])
{
    time_t t = (time_t)(ns / NS_PER_S);
    struct tm tm;

    (void)gmtime_r(&t, &tm);
    (void)strftime(out, 32, "%Y-%m-%dT%H:%M:%SZ", &tm);
}

static json_t *item_json(const struct removed *r, const struct trash_item *it)
{
    char *below = tc_asprintf("%.*s%s%.*s", (int)it->path.n, it->path.p ? it->path.p : "", it->path.n ? "/" : "", (int)it->name.n,
                              it->name.p);
    const char *type = S_ISDIR(it->mode) ? "directory" : S_ISREG(it->mode) ? "file" : S_ISLNK(it->mode) ? "symlink" : "other", *why;
    char removed[32], until[32], id[24], *href;
    struct path p = path_copy(&r->path);
    json_t *j = NULL;

    time_text(it->removed, removed);
    time_text(it->until, until);
    snprintf(id, sizeof id, "%" PRIu64, it->id);
    if (path_extend(&p, below, &why) && p.n > r->path.n && !is_own(&r->dir, p.names[r->path.n])) {
        href = path_href(&p, NULL, false);
        j = json_pack("{s:o, s:s, s:s, s:s, s:I, s:I, s:s, s:s}", "name", json_name(below), "href", href, "id", id, "type", type, "size",
                      (json_int_t)it->bytes, "files", (json_int_t)it->files, "removed", removed, "until", until);
        free(href);
    }
    path_fini(&p);
    free(below);
    return j;
}

/* False: there is nothing to go on with, and the caller has heard why. */
static bool listed(struct removed *r, int status, const void *data, size_t len, struct trash_list_res *res)
{
    if (!goes_on(r))
        return false;
    if (status == 0 && !decoded(r, data, len, &trash_list_res_schema, res))
        status = -TC_E_BAD_MESSAGE;
    if (status < 0)
        exchange_failed(r->x, status);
    return status == 0;
}

static void list_more(struct removed *r);

static void on_list(void *arg, int status, const void *data, size_t len)
{
    struct removed *r = arg;
    struct trash_list_res res = {0};
    char *path, next[48];

    if (!listed(r, status, data, len, &res))
        return;
    for (uint32_t i = 0; i < res.items.n; i++) {
        json_t *j = item_json(r, &res.items.items[i]);

        if (j)
            json_array_append_new(r->entries, j);
    }
    r->list.after = res.after;
    r->list.after_id = res.after_id;
    if (!res.eof && json_array_size(r->entries) < PAGE) {
        list_more(r);
        return;
    }
    path = path_text(&r->path);
    snprintf(next, sizeof next, "%" PRIu64 ".%" PRIu64, res.after, res.after_id);
    exchange_json(r->x, 200, json_pack("{s:o, s:I, s:O, s:o}", "path", json_name(path), "keep_seconds", (json_int_t)res.keep, "entries",
                                       r->entries, "next", res.eof ? json_null() : json_string(next)));
    free(path);
}

static void list_more(struct removed *r)
{
    r->call = tc_trash_list(r->f->client, &r->list, on_list, r);
}

void removed_list_start(struct files *f, struct exchange *x, struct path *p, const struct facts *dir)
{
    const char *after = exchange_argument(x, "after");
    struct removed *r = removed_new(f, x, p);

    r->dir = *dir;
    r->list = (struct trash_list_req){.dir = dir->ino, .max = PAGE};
    if (after && sscanf(after, "%" SCNu64 ".%" SCNu64, &r->list.after, &r->list.after_id) != 2) {
        exchange_error(x, 400, "bad_after", "give what stood as next in the page before", "?after= is none of those");
        return;
    }
    r->entries = json_array();
    list_more(r);
}

/* ---- back ---- */

static void restore_more(struct removed *r);

static void on_in_place(void *arg, int status)
{
    struct removed *r = arg;

    if (!goes_on(r))
        return;
    if (status < 0)
        exchange_error(r->x, 409, "beside", "rename it", "it is back, but could not take the place of what is there: it is called %s",
                       r->beside);
    else
        exchange_empty(r->x, 204);
}

static struct facts looked_up(struct removed *r, int status, const struct tc_entry *entry)
{
    struct facts it = {0};

    if (status == 0 && entry->ino) {
        it = facts_of(&entry->attr);
        tc_forget(r->f->client, it.ino, 1);
    }
    return it;
}

static void on_target_again(void *arg, int status, const struct tc_entry *entry)
{
    struct removed *r = arg;
    struct facts now = looked_up(r, status, entry);
    struct expected same = facts_expected(&r->target);

    if (status == 0 || status == -TC_E_NOENT) /* checked here as well, because an older leader ignores the rename's condition */
        status = now.ino == same.ino && now.size == same.size && now.ctime == same.ctime ? 0 : -TC_E_EXIST;
    if (status < 0)
        on_in_place(r, status);
    else
        (void)tc_rename_if(r->f->client, r->req.dir, r->beside, r->req.dir, r->path.names[r->path.n - 1], same.ino ? 0 : RENAME_NOREPLACE,
                           NULL, expected_if_any(&same), on_in_place, r);
}

static void on_restored(void *arg, int status, const void *data, size_t len)
{
    struct removed *r = arg;
    struct trash_res res = {0};
    char *href;

    if (status == 0 && !decoded(r, data, len, &trash_res_schema, &res))
        status = -TC_E_BAD_MESSAGE;
    if (status == 0 && !res.more && *r->beside) { /* nobody looks for it there: this goes on, whether somebody waits or not */
        (void)tc_lookup(r->f->client, r->req.dir, r->path.names[r->path.n - 1], on_target_again, r);
        return;
    }
    if (!goes_on(r))
        return;
    if (status == -TC_E_NOENT) {
        exchange_error(r->x, 404, "not_removed", "GET the directory with ?removed to see what is kept",
                       "nothing of this name is in the trash");
    } else if (status == -TC_E_EXIST) {
        exchange_error(r->x, 409, "exists", "rename it first", "something has this name again; nothing was changed");
    } else if (status < 0) {
        exchange_failed(r->x, status);
    } else if (res.more) {
        restore_more(r);
    } else {
        href = path_href(&r->path, NULL, false);
        exchange_json(r->x, 201, json_pack("{s:s}", "href", href));
        free(href);
    }
}

static void restore_more(struct removed *r)
{
    r->acting = true;
    (void)tc_trash(r->f->client, &r->req, on_restored, r);
}

/* The last of the name is the newest. */
static void on_found(void *arg, int status, const void *data, size_t len)
{
    struct removed *r = arg;
    struct trash_list_res res = {0};

    if (!listed(r, status, data, len, &res))
        return;
    if (res.items.n)
        r->req.id = res.items.items[res.items.n - 1].id;
    r->list.after_id = res.after_id;
    if (res.eof)
        restore_more(r); /* id 0 is nobody's */
    else
        r->call = tc_trash_list(r->f->client, &r->list, on_found, r);
}

static void find(struct removed *r)
{
    if (r->req.id)
        restore_more(r);
    else
        r->call = tc_trash_list(r->f->client, &r->list, on_found, r);
}

static void on_target(void *arg, int status, const struct tc_entry *entry)
{
    struct removed *r = arg;

    r->target = looked_up(r, status, entry);
    if (!goes_on(r))
        return;
    if (status < 0 && status != -TC_E_NOENT)
        exchange_failed(r->x, status);
    else if (upload_allowed(r->x, &r->target))
        find(r);
}

static void on_walked(struct walk *w, int status)
{
    struct removed *r = container_of(w, struct removed, walk);
    const char *name = r->path.names[r->path.n - 1];

    if (status == 0 && !S_ISDIR(w->facts.mode))
        status = -TC_E_NOTDIR;
    else if (status == 0 && is_own(&w->facts, name))
        status = -TC_E_ACCES;
    if (!goes_on(r))
        return;
    if (status == -TC_E_NOENT) {
        exchange_error(r->x, 409, "no_parent", "restore that one", "the directory that it was in does not exist any more");
    } else if (status < 0) {
        exchange_failed(r->x, status);
    } else {
        r->req.dir = r->req.to = w->facts.ino;
        r->req.name = wire_str_of(name);
        r->list = (struct trash_list_req){.dir = w->facts.ino, .here = true, .name = r->req.name, .max = PAGE};
        if (*r->beside) {
            r->req.name = wire_str_of(r->beside);
            r->call = tc_lookup(r->f->client, r->req.dir, name, on_target, r);
        } else if (change_allowed(r->x, &(struct facts){0})) { /* it succeeds only if the name is free */
            find(r);
        }
    }
}

void removed_restore_start(struct files *f, struct exchange *x, struct path *p)
{
    const char *id = exchange_argument(x, "restore");
    struct removed *r = removed_new(f, x, p);

    r->req = (struct trash_req){.op = TRASH_RESTORE, .id = id ? strtoull(id, NULL, 10) : 0};
    if (exchange_has_argument(x, "over"))
        snprintf(r->beside, sizeof r->beside, ".tercet-restore-%016" PRIx64, env_random(f->env));
    r->walk = (struct walk){.f = f, .names = r->path.names, .n = r->path.n - 1, .follow = true, .done = on_walked};
    walk_start(&r->walk, exchange_user(x));
}
