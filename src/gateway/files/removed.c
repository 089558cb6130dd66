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

#include "common/base/json_any.h"
#include "gateway/files/operation.h"
#include "gateway/files/removed.h"
#include "gateway/http/flags.h"

#define PAGE 500u

struct removed {
    struct operation op;
    struct user *user;  /* a reference */
    struct facts dir;  /* list: referred to */
    struct trash_list_req list;
    struct trash_req req;
    struct wire_arena arena;
    json_t *entries;
    char beside[40]; /* restore: its name until it takes the place of what has its own; "": it does not */
    struct facts target; /* what that is; ino 0: nothing */
};

static void removed_fini(void *state)
{
    struct removed *r = state;

    if (r->dir.ino)
        tc_forget(r->op.f->client, r->dir.ino, 1);
    user_unref(r->user);
    wire_arena_fini(&r->arena);
    json_decref(r->entries);
}

static struct removed *removed_new(struct files *f, struct exchange *x, struct path *p)
{
    static const struct operation_ops ops = {.exchange = {.over = operation_over}, .fini = removed_fini};
    struct removed *r = operation_new(sizeof *r, &ops, f, x, p);

    r->user = user_ref(exchange_user(x));
    return r;
}

/* @bytes, an answer, as @ret. False: it is none. */
static bool decoded(struct removed *r, const void *bytes, size_t len, const struct wire_schema *schema, void *ret)
{
    wire_arena_reset(&r->arena);
    return wire_decode(slice_of(bytes, len), schema, &r->arena, ret) == 0;
}

/* ---- the list ---- */

/* "by" is for people. The client's name is known only while its session lasts. */
static void add_deleter(json_t *j, const struct trash_item *it)
{
    const struct deleter *d = &it->deleter;
    char *text;

    if (d->user.n) {
        json_object_set_new(j, "by", json_any(d->user.p, d->user.n));
        json_object_set_new(j, "by_user", json_any(d->user.p, d->user.n));
    } else if (it->has_deleter) {
        text = tc_asprintf("uid %" PRIu32 "%s%.*s", d->uid, it->by.n ? " on " : "", (int)it->by.n, it->by.n ? it->by.p : "");
        json_object_set_new(j, "by", json_name(text));
        json_object_set_new(j, "by_uid", json_integer(d->uid));
        free(text);
    } else if (it->by.n) {
        json_object_set_new(j, "by", json_any(it->by.p, it->by.n));
    }
}

static json_t *item_json(const struct removed *r, const struct trash_item *it)
{
    char *below = tc_asprintf("%.*s%s%.*s", (int)it->path.n, it->path.p ? it->path.p : "", it->path.n ? "/" : "", (int)it->name.n,
                              it->name.p);
    const char *type = S_ISDIR(it->mode) ? "directory" : S_ISREG(it->mode) ? "file" : S_ISLNK(it->mode) ? "symlink" : "other", *why;
    char id[24], *href;
    struct path p = path_copy(&r->op.path);
    json_t *j = NULL;

    snprintf(id, sizeof id, "%" PRIu64, it->id);
    if (path_extend(&p, below, &why) && p.n > r->op.path.n && !is_own(&r->dir, p.names[r->op.path.n])) {
        href = path_href(&p, NULL, false);
        j = json_pack("{s:o, s:s, s:s, s:s, s:I, s:I, s:o, s:o}", "name", json_name(below), "href", href, "id", id, "type", type, "size",
                      (json_int_t)it->bytes, "files", (json_int_t)it->files, "removed", json_time(it->removed), "until",
                      json_time(it->until));
        add_deleter(j, it);
        free(href);
    }
    path_fini(&p);
    free(below);
    return j;
}

/* False: there is nothing to go on with, and the caller has heard why. */
static bool listed(struct removed *r, int status, const void *data, size_t len, struct trash_list_res *res)
{
    if (status == 0 && !decoded(r, data, len, &trash_list_res_schema, res))
        status = -TC_E_BAD_MESSAGE;
    return operation_resume(&r->op, status);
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
    path = path_text(&r->op.path);
    snprintf(next, sizeof next, "%" PRIu64 ".%" PRIu64, res.after, res.after_id);
    exchange_json(r->op.x, 200, json_pack("{s:o, s:I, s:O, s:o}", "path", json_name(path), "keep_seconds", (json_int_t)res.keep, "entries",
                                       r->entries, "next", res.eof ? json_null() : json_string(next)));
    free(path);
}

static void list_more(struct removed *r)
{
    r->op.call = tc_trash_list(r->op.f->client, &r->list, on_list, r);
}

void removed_list_start(struct files *f, struct exchange *x, struct path *p, const struct facts *dir)
{
    const char *after = exchange_argument(x, "after");
    struct removed *r = removed_new(f, x, p);

    r->dir = *dir;
    r->list = (struct trash_list_req){.dir = dir->ino, .max = PAGE};
    if (after && sscanf(after, "%" SCNu64 ".%" SCNu64, &r->list.after, &r->list.after_id) != 2) {
        exchange_error(x, 400, "bad_after", "use the value of next from the previous page", "the parameter ?after has an invalid value");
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

    if (!operation_resume(&r->op, 0))
        return;
    if (status < 0)
        exchange_error(r->op.x, 409, "beside", "rename the restored file",
                       "the file could not replace the current one and was restored as %s", r->beside);
    else
        exchange_empty(r->op.x, 204);
}

static struct facts looked_up(struct removed *r, int status, const struct tc_entry *entry)
{
    struct facts it = {0};

    if (status == 0 && entry->ino) {
        it = facts_of(&entry->attr);
        tc_forget(r->op.f->client, it.ino, 1);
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
        (void)tc_rename_if(r->op.f->client, r->req.dir, r->beside, r->req.dir, r->op.path.names[r->op.path.n - 1],
                           same.ino ? 0 : RENAME_NOREPLACE, NULL, expected_if_any(&same), DELETED_BY(r->user), on_in_place, r);
}

static void on_restored(void *arg, int status, const void *data, size_t len)
{
    struct removed *r = arg;
    struct trash_res res = {0};
    char *href;

    if (status == 0 && !decoded(r, data, len, &trash_res_schema, &res))
        status = -TC_E_BAD_MESSAGE;
    if (status == 0 && !res.more && *r->beside) { /* nobody looks for it there: this goes on, whether somebody waits or not */
        (void)tc_lookup(r->op.f->client, r->req.dir, r->op.path.names[r->op.path.n - 1], on_target_again, r);
        return;
    }
    if (!operation_resume(&r->op, 0))
        return;
    if (status == -TC_E_NOENT) {
        exchange_error(r->op.x, 404, "not_removed", "list the directory with ?removed to see its trash",
                       "there is no file or directory with this name in the trash");
    } else if (status == -TC_E_EXIST) {
        exchange_error(r->op.x, 409, "exists", "rename the existing file first",
                       "a file or directory with this name already exists; nothing was restored");
    } else if (status < 0) {
        exchange_failed(r->op.x, status);
    } else if (res.more) {
        restore_more(r);
    } else {
        href = path_href(&r->op.path, NULL, false);
        exchange_json(r->op.x, 201, json_pack("{s:s}", "href", href));
        free(href);
    }
}

static void restore_more(struct removed *r)
{
    r->op.busy = true;
    (void)tc_trash(r->op.f->client, &r->req, on_restored, r);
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
        r->op.call = tc_trash_list(r->op.f->client, &r->list, on_found, r);
}

static void find(struct removed *r)
{
    if (r->req.id)
        restore_more(r);
    else
        r->op.call = tc_trash_list(r->op.f->client, &r->list, on_found, r);
}

static void on_target(void *arg, int status, const struct tc_entry *entry)
{
    struct removed *r = arg;

    r->target = looked_up(r, status, entry);
    if (operation_resume(&r->op, status == -TC_E_NOENT ? 0 : status) && upload_allowed(r->op.x, &r->target))
        find(r);
}

static void on_walked(struct walk *w, int status)
{
    struct removed *r = container_of(w, struct removed, op.walk);
    const char *name = r->op.path.names[r->op.path.n - 1];

    status = walk_parent_status(w, status, name);
    if (!operation_resume(&r->op, 0))
        return;
    if (status == -TC_E_NOENT) {
        exchange_error(r->op.x, 409, "no_parent", "restore the parent directory first", "the parent directory no longer exists");
    } else if (status < 0) {
        exchange_failed(r->op.x, status);
    } else {
        r->req.dir = r->req.to = w->facts.ino;
        r->req.name = wire_str_of(name);
        r->list = (struct trash_list_req){.dir = w->facts.ino, .here = true, .name = r->req.name, .max = PAGE};
        if (*r->beside) {
            r->req.name = wire_str_of(r->beside);
            r->op.call = tc_lookup(r->op.f->client, r->req.dir, name, on_target, r);
        } else if (change_allowed(r->op.x, &(struct facts){0})) { /* it succeeds only if the name is free */
            find(r);
        }
    }
}

void removed_restore_start(struct files *f, struct exchange *x, struct path *p)
{
    struct removed *r = removed_new(f, x, p);

    r->req = (struct trash_req){.op = TRASH_RESTORE, .id = flag_restore_id(x)};
    if (flag_is_set(x, "over"))
        snprintf(r->beside, sizeof r->beside, ".tercet-restored-%016" PRIx64, env_random(f->env));
    r->op.walk = (struct walk){.f = f, .names = r->op.path.names, .n = r->op.path.n - 1, .follow = true, .done = on_walked};
    walk_start(&r->op.walk, exchange_user(x));
}
