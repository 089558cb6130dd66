/* SPDX-License-Identifier: Apache-2.0 */
/* /api/v1/snapshots/DIRECTORY and /api/v1/schedule/DIRECTORY: the snapshots of a directory and their schedule (PROTOCOL 13). */
#include <stdio.h>
#include <string.h>

#include "common/base/json_any.h"
#include "common/wire/schedule.h"
#include "gateway/files/dir_request.h"
#include "gateway/http/json_body.h"
#include "namespace/mirror_name.h"

#define HINT "send the number of snapshots to keep, for example {\"hourly\": 24, \"daily\": 14, \"monthly\": \"all\"}"
#define KEPT_MAX 4095
#define UID_NOBODY 65534u

static const char *const periods[] = {"hourly", "daily", "weekly", "monthly"};

struct snapshot_request {
    struct dir_request r;
    char name[PATH_NAME_MAX + 1];
    struct schedule schedule;
    void (*take_page)(struct snapshot_request *s, const struct snapshot_list_res *res);
    json_t *snapshots; /* those listed so far; NULL if only the schedule is wanted */
};

static struct snapshot_request *request_of(struct dir_request *r)
{
    return container_of(r, struct snapshot_request, r);
}

/* The uid to which the snapshot policy is applied. Only the admin role acts as root. */
static uint32_t acting_uid(const struct dir_request *r)
{
    const struct user *u = exchange_user(r->op.x);
    uint32_t uid = u->mapped ? u->uid : r->op.walk.facts.uid;

    return u->role == ROLE_ADMIN ? 0 : uid ? uid : UID_NOBODY;
}

static void failed(struct dir_request *r, int status)
{
    if (status == -TC_E_OPNOTSUPP && ino_share(r->op.walk.facts.ino))
        exchange_error(r->op.x, 409, "no_snapshots", "use the trash or a backup for this directory",
                       "snapshots are not available in a directory that has its own keys");
    else if (status == -TC_E_OPNOTSUPP || status == -TC_E_VERSION || status == -TC_E_BAD_MESSAGE)
        exchange_error(r->op.x, 501, "too_old", "finish the upgrade; tercet status shows the versions",
                       "a server or client runs an older release that does not support snapshots");
    else if (status == -TC_E_EXIST)
        exchange_error(r->op.x, 409, "exists", "choose another name", "a snapshot with this name already exists");
    else if (status == -TC_E_MLINK)
        exchange_error(r->op.x, 409, "snapshot_limit", "delete snapshots that are no longer needed",
                       "the cluster cannot hold any more snapshots, or the remaining ones are reserved for administrators");
    else if (status == -TC_E_DQUOT)
        exchange_error(r->op.x, 409, "snapshot_limit", "delete some of your snapshots, or ask an administrator to raise the limit",
                       "this would exceed the number of snapshots that each user may keep");
    else if (status == -TC_E_LIMIT)
        exchange_error(r->op.x, 409, "snapshot_limit", "remove schedules that are no longer needed",
                       "the cluster has reached its limit of snapshot schedules");
    else if (status == -TC_E_PERM || status == -TC_E_ACCES)
        exchange_error(r->op.x, 403, "snapshot_policy", "ask an administrator; tercet snapshot policy shows who may take snapshots",
                       "you are not allowed to make this change to the directory's snapshots");
    else if (status == -TC_E_BUSY)
        exchange_error(r->op.x, 503, "busy", "try again; tercet status names the file and unresponsive clients",
                       "a file in this directory is still being written or recovered");
    else
        exchange_failed(r->op.x, status);
}

/* ---- listing ---- */

static json_t *snapshot_json(const struct dir_request *r, const char *name)
{
    struct path list = path_copy(&r->op.path);
    char *href;
    json_t *doc;

    path_add(&list, SNAPSHOTS_NAME);
    href = path_href(&list, name, true);
    doc = json_pack("{s:o, s:s}", "name", json_name(name), "href", href);
    free(href);
    path_fini(&list);
    return doc;
}

static json_t *item_json(const struct dir_request *r, const struct snapshot_item *it)
{
    char name[PATH_NAME_MAX + 1];
    struct mirror_snapshot of;
    json_t *doc;

    snprintf(name, sizeof name, "%.*s", (int)it->name.n, it->name.p);
    doc = snapshot_json(r, name);
    json_object_update_new(doc, json_pack("{s:o, s:o, s:b, s:b}", "created", json_time(it->made), "expires",
                                          it->until ? json_time(it->until) : json_null(), "scheduled", it->scheduled, "own",
                                          it->dir == r->op.walk.facts.ino));
    if (mirror_snapshot_parse(it->name, it->by_user, &of))
        json_object_set_new(doc, "mirror", json_string(of.mirror));
    return doc;
}

static json_t *schedule_json(const struct snapshot_list_res *res)
{
    const uint32_t kept[] = {res->schedule.hourly, res->schedule.daily, res->schedule.weekly, res->schedule.monthly};
    json_t *doc;

    if (!res->has_schedule)
        return json_null();
    doc = json_object();
    for (size_t i = 0; i < ARRAY_SIZE(periods); i++) {
        if (kept[i])
            json_object_set_new(doc, periods[i], kept[i] == SCHEDULE_ALL ? json_string("all") : json_integer(kept[i]));
    }
    json_object_set_new(doc, "next", json_time(res->next));
    return doc;
}

static void list_after(struct dir_request *r, uint32_t after);

static void answer_with_page(struct snapshot_request *s, const struct snapshot_list_res *res)
{
    json_t *doc;

    for (uint32_t i = 0; s->snapshots && i < res->items.n; i++)
        json_array_append_new(s->snapshots, item_json(&s->r, &res->items.items[i]));
    if (s->snapshots && !res->eof && res->items.n > 0) {
        list_after(&s->r, res->items.items[res->items.n - 1].k);
        return;
    }
    doc = dir_request_document(&s->r);
    if (s->snapshots)
        json_object_set(doc, "snapshots", s->snapshots);
    json_object_set_new(doc, "schedule", schedule_json(res));
    exchange_json(s->r.op.x, 200, doc);
}

static void on_page(void *arg, int status, const void *data, size_t len)
{
    struct dir_request *r = arg;
    struct snapshot_list_res res = {0};
    struct wire_arena arena = {0};

    if (!operation_resume(&r->op, 0))
        return;
    if (status == 0)
        status = wire_decode(slice_of(data, len), &snapshot_list_res_schema, &arena, &res);
    if (status < 0)
        failed(r, status);
    else
        request_of(r)->take_page(request_of(r), &res);
    wire_arena_fini(&arena);
}

static void list_after(struct dir_request *r, uint32_t after)
{
    r->op.busy = true;
    (void)tc_snapshot_list(r->g->files.client, r->op.walk.facts.ino, after, on_page, r);
}

static void list_snapshots(struct dir_request *r)
{
    request_of(r)->snapshots = json_array();
    list_after(r, 0);
}

static void read_schedule(struct dir_request *r)
{
    list_after(r, UINT32_MAX);
}

/* ---- changes ---- */

static void on_created(void *arg, int status, const struct tc_entry *entry)
{
    struct dir_request *r = arg;

    if (status == 0)
        tc_forget(r->g->files.client, entry->ino, 1);
    if (!operation_resume(&r->op, 0))
        return;
    if (status < 0)
        failed(r, status);
    else
        exchange_json(r->op.x, 201, snapshot_json(r, request_of(r)->name));
}

static void create_snapshot(struct dir_request *r)
{
    r->op.busy = true;
    (void)tc_snapshot(r->g->files.client, INO_VIEW | r->op.walk.facts.ino, request_of(r)->name, acting_uid(r), on_created, r);
}

static void on_deleted(void *arg, int status)
{
    struct dir_request *r = arg;

    if (!operation_resume(&r->op, 0))
        return;
    if (status == -TC_E_NOENT || status == -TC_E_ROFS)
        exchange_error(r->op.x, 404, "no_snapshot", "if the snapshot was taken of a parent directory, delete it there",
                       "this directory has no snapshot of its own with this name");
    else if (status < 0)
        failed(r, status);
    else
        exchange_empty(r->op.x, 204);
}

static void delete_now(struct dir_request *r)
{
    r->op.busy = true;
    (void)tc_snapshot_remove(r->g->files.client, INO_VIEW | r->op.walk.facts.ino, request_of(r)->name, acting_uid(r), on_deleted, r);
}

/* A deleted snapshot cannot be restored, so the write role may delete only the user's own. */
static void check_owner(struct snapshot_request *s, const struct snapshot_list_res *res)
{
    const struct facts *dir = &s->r.op.walk.facts;

    for (uint32_t i = 0; i < res->items.n; i++) {
        const struct snapshot_item *it = &res->items.items[i];

        if (it->dir != dir->ino || it->name.n != strlen(s->name) || memcmp(it->name.p, s->name, it->name.n) != 0)
            continue;
        if ((it->owner ? it->owner - 1 : dir->uid) == acting_uid(&s->r))
            delete_now(&s->r);
        else
            exchange_error(s->r.op.x, 403, "snapshot_policy", "ask an administrator to delete it", "this snapshot belongs to another user");
        return;
    }
    if (!res->eof && res->items.n > 0)
        list_after(&s->r, res->items.items[res->items.n - 1].k);
    else
        on_deleted(&s->r, -TC_E_NOENT);
}

static void delete_snapshot(struct dir_request *r)
{
    request_of(r)->take_page = check_owner;
    if (acting_uid(r) == 0)
        delete_now(r);
    else
        list_after(r, 0);
}

static void on_scheduled(void *arg, int status, const void *data TC_UNUSED, size_t len TC_UNUSED)
{
    struct dir_request *r = arg;

    if (!operation_resume(&r->op, 0))
        return;
    if (status < 0)
        failed(r, status);
    else if (strcmp(exchange_asks(r->op.x)->method, "DELETE") == 0)
        exchange_empty(r->op.x, 204);
    else
        read_schedule(r);
}

static void set_schedule(struct dir_request *r)
{
    r->op.busy = true;
    (void)tc_schedule(r->g->files.client, r->op.walk.facts.ino, acting_uid(r), &request_of(r)->schedule, on_scheduled, r);
}

/* ---- routes ---- */

static void request_fini(void *state)
{
    json_decref(request_of(state)->snapshots);
}

static void start(struct gateway *g, struct exchange *x, const struct snapshot_request *from)
{
    static const struct operation_ops ops = {.exchange = {.over = operation_over}, .fini = request_fini};
    struct snapshot_request *s = operation_new(sizeof *s, &ops, &g->files, x, NULL);

    memcpy(s->name, from->name, sizeof s->name);
    s->schedule = from->schedule;
    s->take_page = answer_with_page;
    dir_request_start(&s->r, g, from->r.found);
}

static void get_snapshots(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    start(g, x, &(struct snapshot_request){.r.found = list_snapshots});
}

static void change_snapshot(struct gateway *g, struct exchange *x, const struct exchange_request *req)
{
    struct snapshot_request s = {.r.found = strcmp(req->method, "POST") == 0 ? create_snapshot : delete_snapshot};
    const char *why = path_decode_name(exchange_argument(x, "name"), s.name);

    if (why)
        exchange_error(x, 400, "bad_name", "give the name as ?name=NAME, percent-encoded", "invalid snapshot name: %s", why);
    else
        start(g, x, &s);
}

static void get_schedule(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    start(g, x, &(struct snapshot_request){.r.found = read_schedule});
}

static bool read_kept(const json_t *value, uint32_t *ret)
{
    json_int_t n = json_integer_value(value);

    if (json_is_string(value)) {
        *ret = SCHEDULE_ALL;
        return strcmp(json_string_value(value), "all") == 0;
    }
    *ret = (uint32_t)n;
    return json_is_null(value) || (json_is_integer(value) && n >= 0 && n <= KEPT_MAX);
}

static void on_schedule(struct gateway *g, struct exchange *x, const json_t *doc)
{
    struct snapshot_request s = {.r.found = set_schedule};
    uint32_t *const kept[] = {&s.schedule.hourly, &s.schedule.daily, &s.schedule.weekly, &s.schedule.monthly}, total = 0;
    size_t known = json_object_get(doc, "next") != NULL; /* a client may send back the schedule that it has read */

    for (size_t i = 0; i < ARRAY_SIZE(periods); i++) {
        const json_t *value = json_object_get(doc, periods[i]);

        if (value && !read_kept(value, kept[i])) {
            exchange_error(x, 400, "bad_json", HINT, "%s must be a number from 0 to %d, or \"all\"", periods[i], KEPT_MAX);
            return;
        }
        known += value != NULL;
        total += *kept[i] == SCHEDULE_ALL ? 0 : *kept[i];
    }
    if (known < json_object_size(doc))
        exchange_error(x, 400, "bad_json", HINT, "the request body contains a key other than hourly, daily, weekly and monthly");
    else if (total > KEPT_MAX)
        exchange_error(x, 409, "snapshot_limit", "keep fewer snapshots", "this schedule exceeds the cluster's limit of %d snapshots",
                       KEPT_MAX);
    else
        start(g, x, &s);
}

static void put_schedule(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    json_body_read(g, x, HINT, on_schedule);
}

static void delete_schedule(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    start(g, x, &(struct snapshot_request){.r.found = set_schedule});
}

const struct route snapshot_routes[] = {
    {"GET", "/api/v1/snapshots/", ROLE_READ, get_snapshots},
    {"POST", "/api/v1/snapshots/", ROLE_WRITE, change_snapshot},
    {"DELETE", "/api/v1/snapshots/", ROLE_WRITE, change_snapshot},
    {"GET", "/api/v1/schedule/", ROLE_READ, get_schedule},
    {"PUT", "/api/v1/schedule/", ROLE_WRITE, put_schedule},
    {"DELETE", "/api/v1/schedule/", ROLE_WRITE, delete_schedule},
    {0},
};
