/* SPDX-License-Identifier: Apache-2.0 */
/* /api/v1/quota/DIRECTORY: the usage of a directory and the quotas that apply to it (PROTOCOL 15). */
#include <string.h>

#include "admin/leader.h"
#include "common/base/json_any.h"
#include "gateway/files/dir_request.h"
#include "gateway/http/flags.h"
#include "gateway/http/json_body.h"
#include "namespace/quota_rule.h"

#define HINT "send any of hard_bytes, soft_bytes, hard_files and soft_files as integers; 0 removes a limit"
#define UNLIMITED UINT64_MAX

struct quota_request {
    struct dir_request r;
    struct quota_req change;
    struct usage_req usage;
    struct tool_members members;
    struct leader_request request;
    struct leader_reply reply;
    json_t *doc;        /* the response, while the quotas below the directory are added to it */
    struct path prefix; /* for that: the directory's path from the root of the cluster */
};

static void ask(struct quota_request *q, uint16_t type, const void *body, void (*done)(void *arg))
{
    leader_reply_fini(&q->reply);
    q->reply = (struct leader_reply){0};
    q->request = (struct leader_request){.type = type, .body = body};
    q->r.op.busy = true;
    leader_ask_start(q->r.g->env, &q->members, &q->request, &q->reply, done, q);
}

static void failed(struct exchange *x, int status)
{
    if (status == -TC_E_VERSION || status == -TC_E_BAD_MESSAGE || status == -TC_E_OPNOTSUPP)
        exchange_error(x, 501, "too_old", "finish the upgrade; tercet status shows the versions",
                       "a metadata server or client runs an older release that does not support this quota operation");
    else if (status == -TC_E_NODATA)
        exchange_error(x, 404, "no_quota", "check whether the quota is set on a parent directory", "this directory has no quota");
    else if (status == -TC_E_RANGE)
        exchange_error(x, 400, "soft_above_hard", "lower the soft limit or raise the hard limit",
                       "a soft limit cannot be higher than the hard limit");
    else if (status == -TC_E_LIMIT)
        exchange_error(x, 409, "quota_limit", "remove quotas that are no longer needed", "the cluster has reached its limit of %u quotas",
                       QUOTAS_MAX);
    else
        exchange_failed(x, status);
}

/* ---- reading ---- */

/* What is left under one pair of limits. */
static uint64_t left_under(uint64_t hard, uint64_t soft, uint64_t over_since, uint64_t used, uint64_t now)
{
    uint64_t limit = quota_limit_at(now, hard, soft, over_since);

    return limit ? limit - MIN(limit, used) : UNLIMITED;
}

static json_t *amount_json(uint64_t n)
{
    return n == UNLIMITED ? json_null() : json_integer((json_int_t)n);
}

/* @where is the quota's directory, or NULL if it is not known. */
static json_t *quota_json(const struct usage_item *i, const struct path *where)
{
    char *path = where ? path_text(where) : NULL;
    json_t *doc;

    doc = json_pack("{s:o, s:I, s:I, s:I, s:I, s:I, s:I, s:I, s:I, s:I, s:I}", "path", path ? json_name(path) : json_null(), "bytes",
                    (json_int_t)i->bytes, "deleted_bytes", (json_int_t)i->deleted, "files", (json_int_t)i->files, "directories",
                    (json_int_t)i->dirs, "hard_bytes", (json_int_t)i->hard_bytes, "soft_bytes", (json_int_t)i->soft_bytes, "hard_files",
                    (json_int_t)i->hard_files, "soft_files", (json_int_t)i->soft_files, "bytes_over_since",
                    (json_int_t)(i->bytes_since / NS_PER_S), "files_over_since", (json_int_t)(i->files_since / NS_PER_S));
    free(path);
    return doc;
}

static json_t *above_json(const struct dir_request *r, const struct usage_item *i)
{
    if (!i)
        return json_null();
    /* The parents of a link's target are not the parents in the request's path. */
    return quota_json(i, i->up && r->op.walk.links ? NULL : &(struct path){.names = r->op.path.names, .n = r->op.path.n - i->up});
}

/* A quota above the user's root directory covers other people's files, so it only contributes to what is available. */
static json_t *usage_json(const struct dir_request *r, const struct usage_res *res)
{
    const struct usage_item *dir = &res->items.items[0], *own = NULL, *effective = NULL;
    uint64_t now = env_realtime(r->g->env), bytes = UNLIMITED, files = UNLIMITED, least_visible = UNLIMITED;
    json_t *doc = dir_request_document(r);

    for (uint32_t k = 1; k < res->items.n; k++) {
        const struct usage_item *i = &res->items.items[k];
        uint64_t left = left_under(i->hard_bytes, i->soft_bytes, i->bytes_since, i->bytes + i->deleted, now);

        bytes = MIN(bytes, left);
        files = MIN(files, left_under(i->hard_files, i->soft_files, i->files_since, i->files + i->dirs, now));
        if (i->up == 0)
            own = i;
        if (i->up <= r->op.walk.n && (!effective || left < least_visible)) {
            effective = i;
            least_visible = left;
        }
    }
    json_object_set_new(doc, "usage", res->counting ? json_null()
                                                    : json_pack("{s:I, s:I, s:I}", "bytes", (json_int_t)dir->bytes, "files",
                                                                (json_int_t)dir->files, "directories", (json_int_t)dir->dirs));
    json_object_update_new(doc, json_pack("{s:o, s:o, s:o, s:o}", "quota", above_json(r, own), "effective", above_json(r, effective),
                                          "available_bytes", amount_json(bytes), "available_files", amount_json(files)));
    return doc;
}

/* Adds the quota to the list if its directory is strictly below the requested one. */
static void add_below(struct quota_request *q, const struct usage_item *i)
{
    char *text = tc_asprintf("%.*s", (int)i->path.n, i->path.p), *href;
    struct path full = {0}, shown = path_copy(&q->r.op.path);
    const char *why;

    if (text[0] == '/' && path_extend(&full, text, &why) && path_is_above(&q->prefix, &full)) {
        json_t *item;

        for (unsigned k = q->prefix.n; k < full.n; k++)
            path_add(&shown, full.names[k]);
        item = quota_json(i, &shown);
        href = path_href(&shown, NULL, true);
        json_object_set_new(item, "href", json_string(href));
        json_array_append_new(json_object_get(q->doc, "below"), item);
        free(href);
    }
    path_fini(&shown);
    path_fini(&full);
    free(text);
}

/* Quotas are matched by path, which is not known behind a symbolic link. A key for one directory cannot list quotas at all. */
static bool start_below(struct quota_request *q)
{
    const struct path *home = &exchange_user(q->r.op.x)->root;
    const char *why;

    if (!flag_is_set(q->r.op.x, "below") || q->r.op.walk.links || (files_limits(&q->r.g->files) & KEY_ONE_DIR))
        return false;
    if (!path_extend(&q->prefix, q->r.g->settings->root, &why) && !q->prefix.dir)
        return false;
    for (unsigned k = 0; k < home->n + q->r.op.path.n; k++)
        path_add(&q->prefix, k < home->n ? home->names[k] : q->r.op.path.names[k - home->n]);
    json_object_set_new(q->doc, "below", json_array());
    q->usage = (struct usage_req){.quotas = true};
    return true;
}

/* Takes a reply into the response. Returns 1 if q->usage is to be asked next, 0 if the response is complete, or an error. */
static int take_usage(struct quota_request *q, const struct usage_res *res)
{
    if (q->usage.quotas) {
        for (uint32_t k = 0; k < res->items.n; k++) {
            add_below(q, &res->items.items[k]);
            q->usage.ino = res->items.items[k].ino;
        }
        return res->items.n > 0;
    }
    if (!res->above || res->items.n == 0)
        return -TC_E_VERSION;
    if (res->items.items[0].status)
        return tc_error_from_wire(res->items.items[0].status);
    q->doc = usage_json(&q->r, res);
    return start_below(q);
}

static void on_usage(void *arg)
{
    struct quota_request *q = arg;
    struct wire_arena arena = {0};
    struct usage_res res = {0};
    int r = q->reply.status;

    if (!operation_resume(&q->r.op, 0))
        return;
    if (r == 0)
        r = wire_decode(q->reply.answer.body, &usage_res_schema, &arena, &res);
    if (r == 0)
        r = take_usage(q, &res);
    wire_arena_fini(&arena);
    if (r < 0)
        failed(q->r.op.x, r);
    else if (r > 0)
        ask(q, MSG_USAGE, &q->usage, on_usage);
    else
        exchange_json(q->r.op.x, 200, TAKE(q->doc));
}

static void read_usage(struct dir_request *r)
{
    struct quota_request *q = container_of(r, struct quota_request, r);

    q->usage = (struct usage_req){.ino = r->op.walk.facts.ino, .above = true};
    ask(q, MSG_USAGE, &q->usage, on_usage);
}

/* ---- changing ---- */

static void on_changed(void *arg)
{
    struct quota_request *q = arg;
    int status = q->reply.status;

    if (!operation_resume(&q->r.op, 0))
        return;
    status_cache_invalidate(q->r.g->watch);
    if (q->change.remove && (status == 0 || (status == -TC_E_NODATA && q->reply.in_doubt)))
        exchange_empty(q->r.op.x, 204);
    else if (status < 0)
        failed(q->r.op.x, status);
    else
        read_usage(&q->r);
}

static void change(struct dir_request *r)
{
    struct quota_request *q = container_of(r, struct quota_request, r);

    q->change.dir = r->op.walk.facts.ino;
    ask(q, MSG_QUOTA, &q->change, on_changed);
}

/* ---- routes ---- */

static void request_fini(void *state)
{
    struct quota_request *q = state;

    leader_reply_fini(&q->reply);
    tool_members_fini(&q->members);
    json_decref(q->doc);
    path_fini(&q->prefix);
}

/* @to is the change to make, or NULL to read. */
static void start(struct gateway *g, struct exchange *x, const struct quota_req *to)
{
    static const struct operation_ops ops = {.exchange = {.over = operation_over}, .fini = request_fini};
    struct quota_request *q = operation_new(sizeof *q, &ops, &g->files, x, NULL);

    if (to)
        q->change = *to;
    tool_members_copy(status_cache_servers(g->watch), &q->members);
    dir_request_start(&q->r, g, to ? change : read_usage);
}

static void on_limits(struct gateway *g, struct exchange *x, const json_t *doc)
{
    struct quota_req req = {0};
    const struct {
        const char *key;
        uint32_t mask;
        uint64_t *value;
    } limits[] = {{"hard_bytes", QUOTA_BYTES, &req.bytes},
                  {"soft_bytes", QUOTA_SOFT_BYTES, &req.soft_bytes},
                  {"hard_files", QUOTA_FILES, &req.files},
                  {"soft_files", QUOTA_SOFT_FILES, &req.soft_files}};
    size_t known = 0;

    for (size_t i = 0; i < ARRAY_SIZE(limits); i++) {
        const json_t *value = json_object_get(doc, limits[i].key);

        if (!value)
            continue;
        if (!json_is_null(value) && (!json_is_integer(value) || json_integer_value(value) < 0)) {
            exchange_error(x, 400, "bad_json", HINT, "%s must be a non-negative integer", limits[i].key);
            return;
        }
        req.mask |= limits[i].mask;
        *limits[i].value = (uint64_t)json_integer_value(value);
        known++;
    }
    if (known < json_object_size(doc))
        exchange_error(x, 400, "bad_json", HINT, "the request body contains an unknown key");
    else if (known == 0)
        exchange_error(x, 400, "bad_json", HINT, "the request body contains no limit");
    else
        start(g, x, &req);
}

static void get_quota(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    start(g, x, NULL);
}

static void put_quota(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    json_body_read(g, x, HINT, on_limits);
}

static void delete_quota(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    start(g, x, &(struct quota_req){.remove = true});
}

const struct route quota_routes[] = {
    {"GET", "/api/v1/quota/", ROLE_READ, get_quota},
    {"PUT", "/api/v1/quota/", ROLE_ADMIN, put_quota},
    {"DELETE", "/api/v1/quota/", ROLE_ADMIN, delete_quota},
    {0},
};
