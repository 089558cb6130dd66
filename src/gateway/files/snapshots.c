/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Serves /api/v1/snapshots/DIRECTORY, which lists, creates and deletes the snapshots of a directory, and /api/v1/schedule/DIRECTORY, which
 * reads, sets and removes its schedule: how many hourly, daily, weekly and monthly snapshots to keep (PROTOCOL 13).
 *
 * The cluster's snapshot policy sees a user with the admin role as root. Any other user acts as their mapped uid or else as the directory's
 * owner, but never as root, and may delete only their own snapshots.
 */
#include <stdio.h>
#include <string.h>

#include "common/base/json_any.h"
#include "common/wire/messages/schedule.h"
#include "gateway/files/handlers.h"
#include "gateway/http/json_body.h"
#include "namespace/mirror_name.h"

#define HINT "send the number of snapshots to keep, for example {\"hourly\": 24, \"daily\": 14, \"monthly\": \"all\"}"
#define KEPT_MAX 4095
#define UID_NOBODY 65534u

static const char *const periods[] = {"hourly", "daily", "weekly", "monthly"};

struct snapshot_request {
    int (*action)(struct snapshot_request *s);
    char name[PATH_NAME_MAX + 1];
    struct schedule schedule;

    struct request *rq;
    const struct path *path;
    struct node dir;
};

/* The uid to which the snapshot policy is applied. Only the admin role acts as root. */
static uint32_t acting_uid(const struct snapshot_request *s)
{
    const struct user *u = exchange_user(s->rq->x);
    uint32_t uid = u->mapped ? u->uid : s->dir.uid;

    return u->role == ROLE_ADMIN ? 0 : uid ? uid : UID_NOBODY;
}

static void failed(const struct snapshot_request *s, int status)
{
    struct exchange *x = s->rq->x;

    if (status == -TC_E_OPNOTSUPP && ino_share(s->dir.ino))
        exchange_error(x, 409, "no_snapshots", "use the trash or a backup for this directory",
                       "snapshots are not available in a directory that has its own keys");
    else if (status == -TC_E_OPNOTSUPP || status == -TC_E_VERSION || status == -TC_E_BAD_MESSAGE)
        exchange_error(x, 501, "too_old", "finish the upgrade; tercet status shows the versions",
                       "a server or client runs an older release that does not support snapshots");
    else if (status == -TC_E_EXIST)
        exchange_error(x, 409, "exists", "choose another name", "a snapshot with this name already exists");
    else if (status == -TC_E_MLINK)
        exchange_error(x, 409, "snapshot_limit", "delete snapshots that are no longer needed",
                       "the cluster cannot hold any more snapshots, or the remaining ones are reserved for administrators");
    else if (status == -TC_E_DQUOT)
        exchange_error(x, 409, "snapshot_limit", "delete some of your snapshots, or ask an administrator to raise the limit",
                       "this would exceed the number of snapshots that each user may keep");
    else if (status == -TC_E_LIMIT)
        exchange_error(x, 409, "snapshot_limit", "remove schedules that are no longer needed",
                       "the cluster has reached its limit of snapshot schedules");
    else if (status == -TC_E_PERM || status == -TC_E_ACCES)
        exchange_error(x, 403, "snapshot_policy", "ask an administrator; tercet snapshot policy shows who may take snapshots",
                       "you are not allowed to make this change to the directory's snapshots");
    else if (status == -TC_E_BUSY)
        exchange_error(x, 503, "busy", "try again; tercet status names the file and unresponsive clients",
                       "a file in this directory is still being written or recovered");
    else
        exchange_failed(x, status);
}

/* ---- listing ---- */

static json_t *snapshot_json(const struct snapshot_request *s, const char *name)
{
    struct path list = path_copy(s->path);
    char *href;
    json_t *doc;

    path_add(&list, SNAPSHOTS_NAME);
    href = path_href(&list, name, true);
    doc = json_pack("{s:o, s:s}", "name", json_name(name), "href", href);
    free(href);
    path_fini(&list);
    return doc;
}

static const char *lock_mode(uint32_t mode)
{
    return mode == RETAIN_COMPLIANCE ? "compliance" : "governance";
}

static json_t *item_json(const struct snapshot_request *s, const struct snapshot_item *it)
{
    char name[PATH_NAME_MAX + 1];
    struct mirror_snapshot of;
    json_t *doc;

    snprintf(name, sizeof name, "%.*s", (int)it->name.n, it->name.p);
    doc = snapshot_json(s, name);
    json_object_update_new(doc, json_pack("{s:o, s:o, s:b, s:b}", "created", json_time(it->made), "expires",
                                          it->until ? json_time(it->until) : json_null(), "scheduled", it->scheduled, "own",
                                          it->dir == s->dir.ino));
    if (mirror_snapshot_parse(it->name, it->by_user, &of))
        json_object_set_new(doc, "mirror", json_string(of.mirror));
    if (it->lock)
        json_object_update_new(doc, json_pack("{s:s, s:o}", "lock", lock_mode(it->lock), "locked_until", json_time(it->locked_until)));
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
    if (res->schedule.lock)
        json_object_update_new(doc, json_pack("{s:s, s:I}", "lock", lock_mode(res->schedule.lock), "lock_s",
                                              (json_int_t)res->schedule.lock_s));
    return doc;
}

/* Replaces @res with the page after the snapshot *@after, which it advances. */
static int read_page(const struct snapshot_request *s, uint32_t *after, struct snapshot_list_res *res)
{
    struct fiber *f = s->rq->f;
    int r;

    *res = (struct snapshot_list_res){0};
    r = pathfs_decode_reply(f, PATHFS_CALL(f, tc_snapshot_list, s->dir.ino, *after, pathfs_on_bytes), &snapshot_list_res_schema, res);
    res->eof = r < 0 || res->eof || res->items.n == 0;
    if (!res->eof)
        *after = res->items.items[res->items.n - 1].k;
    return r;
}

/* @snapshots is NULL if only the schedule is wanted. */
static int describe(struct snapshot_request *s, json_t *snapshots)
{
    uint32_t after = snapshots ? 0 : UINT32_MAX;
    struct snapshot_list_res res;

    do {
        int r = read_page(s, &after, &res);

        if (r < 0)
            return r;
        for (uint32_t i = 0; snapshots && i < res.items.n; i++)
            json_array_append_new(snapshots, item_json(s, &res.items.items[i]));
    } while (snapshots && !res.eof);
    exchange_json(s->rq->x, 200, json_pack("{s:o, s:O*, s:o}", "path", files_path_json(s->path), "snapshots", snapshots, "schedule",
                                           schedule_json(&res)));
    return 0;
}

static int list_snapshots(struct snapshot_request *s)
{
    return describe(s, request_own_json(s->rq, json_array()));
}

static int read_schedule(struct snapshot_request *s)
{
    return describe(s, NULL);
}

/* ---- changes ---- */

static int create_snapshot(struct snapshot_request *s)
{
    int r = PATHFS_CHANGE(s->rq->f, tc_snapshot, INO_VIEW | s->dir.ino, s->name, acting_uid(s), pathfs_on_entry);

    if (r == 0)
        exchange_json(s->rq->x, 201, snapshot_json(s, s->name));
    return r;
}

/* A deleted snapshot cannot be restored, so the write role may delete only the user's own. */
static int check_deletable(const struct snapshot_request *s)
{
    struct snapshot_list_res res;
    uint32_t after = 0;
    int r;

    do {
        r = read_page(s, &after, &res);
        for (uint32_t i = 0; r == 0 && i < res.items.n; i++) {
            const struct snapshot_item *it = &res.items.items[i];

            if (it->dir != s->dir.ino || it->name.n != strlen(s->name) || memcmp(it->name.p, s->name, it->name.n) != 0)
                continue;
            if (it->lock)
                return exchange_error(s->rq->x, 409, "locked", "wait until its lock has expired", "this snapshot is locked");
            if (acting_uid(s) == 0 || (it->owner ? it->owner - 1 : s->dir.uid) == acting_uid(s))
                return 0;
            return exchange_error(s->rq->x, 403, "snapshot_policy", "ask an administrator to delete it",
                                  "this snapshot belongs to another user");
        }
    } while (!res.eof);
    return r < 0 ? r : -TC_E_NOENT;
}

static int delete_snapshot(struct snapshot_request *s)
{
    int r = check_deletable(s);

    r = r < 0 ? r : PATHFS_CHANGE(s->rq->f, tc_snapshot_remove, INO_VIEW | s->dir.ino, s->name, acting_uid(s), pathfs_on_status);
    if (r == -TC_E_NOENT || r == -TC_E_ROFS)
        return exchange_error(s->rq->x, 404, "no_snapshot", "if the snapshot was taken of a parent directory, delete it there",
                              "this directory has no snapshot of its own with this name");
    if (r == 0)
        exchange_empty(s->rq->x, 204);
    return r;
}

static int set_schedule(struct snapshot_request *s)
{
    int r = PATHFS_CHANGE(s->rq->f, tc_schedule, s->dir.ino, acting_uid(s), &s->schedule, pathfs_on_bytes);
    struct snapshot_list_res now;

    if (r == -TC_E_ACCES && read_page(s, &(uint32_t){UINT32_MAX}, &now) == 0 && now.schedule.lock)
        return exchange_error(s->rq->x, 409, "locked", "change it as root on a mount, with tercet snapshot schedule",
                              "this schedule locks its snapshots");
    if (r < 0 || strcmp(exchange_asks(s->rq->x)->method, "DELETE") != 0)
        return r < 0 ? r : read_schedule(s);
    exchange_empty(s->rq->x, 204);
    return 0;
}

/* ---- routes ---- */

static int serve(struct request *rq)
{
    struct snapshot_request s = *(const struct snapshot_request *)rq->arg;
    struct pathfs_path p;
    int r = files_find_directory(rq, &s.path, &p);

    if (r < 0)
        return r;
    s.rq = rq;
    s.dir = p.node;
    r = s.action(&s);
    if (r < 0 && !exchange_status(rq->x))
        failed(&s, r);
    return r;
}

static void get_snapshots(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    request_start(&g->files, x, serve, &(struct snapshot_request){.action = list_snapshots});
}

static void change_snapshot(struct gateway *g, struct exchange *x, const struct exchange_request *req)
{
    struct snapshot_request s = {.action = strcmp(req->method, "POST") == 0 ? create_snapshot : delete_snapshot};
    const char *why = path_decode_name(exchange_argument(x, "name"), s.name);

    if (why)
        exchange_error(x, 400, "bad_name", "give the name as ?name=NAME, percent-encoded", "invalid snapshot name: %s", why);
    else
        request_start(&g->files, x, serve, &s);
}

static void get_schedule(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    request_start(&g->files, x, serve, &(struct snapshot_request){.action = read_schedule});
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
    struct snapshot_request s = {.action = set_schedule};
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
        request_start(&g->files, x, serve, &s);
}

static void put_schedule(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    json_body_read(g, x, HINT, on_schedule);
}

static void delete_schedule(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    request_start(&g->files, x, serve, &(struct snapshot_request){.action = set_schedule});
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
