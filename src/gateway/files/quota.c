/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Serves /api/v1/quota/DIRECTORY (PROTOCOL 15). GET reports the usage of the directory, its own quota, the tightest quota that applies to
 * it, and what is still available; ?below adds the quotas of its subdirectories. PUT sets hard and soft limits on bytes and files, and
 * DELETE removes the quota; both need the admin role. The requests go to the metadata leader.
 *
 * A quota above the user's home directory is not shown, but it counts toward what is available.
 */
#include <string.h>

#include "admin/query/leader.h"
#include "common/base/json_any.h"
#include "gateway/files/handlers.h"
#include "gateway/http/flags.h"
#include "gateway/http/json_body.h"
#include "namespace/quota_rule.h"

#define HINT "send any of hard_bytes, soft_bytes, hard_files and soft_files as integers; 0 removes a limit"
#define UNLIMITED UINT64_MAX

struct quota_request {
    struct request *rq;
    struct gateway *g;
    const struct path *path;
    struct pathfs_path dir;
    struct tool_members members;
    struct leader_reply reply;
};

/* Sends a request to the metadata leader, and waits for q->reply. */
static int ask(struct quota_request *q, uint16_t type, const void *body)
{
    const struct leader_request request = {.type = type, .body = body};

    if (fiber_cancelled(q->rq->f))
        return -TC_E_CANCELLED;
    leader_reply_fini(&q->reply);
    return leader_ask(q->rq->f, &q->members, &request, &q->reply);
}

static int ask_usage(struct quota_request *q, const struct usage_req *req, struct usage_res *out)
{
    int r = ask(q, MSG_USAGE, req);

    *out = (struct usage_res){0};
    return r < 0 ? r : pathfs_decode(q->rq->f, q->reply.answer.body, &usage_res_schema, out);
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
    return json_pack("{s:o, s:I, s:I, s:I, s:I, s:I, s:I, s:I, s:I, s:I, s:I}", "path", where ? files_path_json(where) : json_null(),
                     "bytes", (json_int_t)i->bytes, "deleted_bytes", (json_int_t)i->deleted, "files", (json_int_t)i->files, "directories",
                     (json_int_t)i->dirs, "hard_bytes", (json_int_t)i->hard_bytes, "soft_bytes", (json_int_t)i->soft_bytes, "hard_files",
                     (json_int_t)i->hard_files, "soft_files", (json_int_t)i->soft_files, "bytes_over_since",
                     (json_int_t)(i->bytes_since / NS_PER_S), "files_over_since", (json_int_t)(i->files_since / NS_PER_S));
}

static json_t *above_json(const struct quota_request *q, const struct usage_item *i)
{
    if (!i)
        return json_null();
    /* The parents of a link's target are not the parents in the request's path. */
    return quota_json(i, i->up && q->dir.links ? NULL : &(struct path){.names = q->path->names, .n = q->path->n - i->up});
}

/* A quota above the user's root directory covers other people's files, so it only contributes to what is available. */
static json_t *usage_json(const struct quota_request *q, const struct usage_res *res)
{
    const struct usage_item *dir = &res->items.items[0], *own = NULL, *effective = NULL;
    uint64_t now = env_realtime(q->g->env), bytes = UNLIMITED, files = UNLIMITED, least_visible = UNLIMITED;
    unsigned below_home = q->dir.depth - (q->dir.kind == PATHFS_NAME ? 0 : q->dir.kind == PATHFS_DOTDOT ? 2 : 1);
    json_t *doc = json_pack("{s:o}", "path", files_path_json(q->path));

    for (uint32_t k = 1; k < res->items.n; k++) {
        const struct usage_item *i = &res->items.items[k];
        uint64_t left = left_under(i->hard_bytes, i->soft_bytes, i->bytes_since, i->bytes + i->deleted, now);

        bytes = MIN(bytes, left);
        files = MIN(files, left_under(i->hard_files, i->soft_files, i->files_since, i->files + i->dirs, now));
        if (i->up == 0)
            own = i;
        if (i->up <= below_home && (!effective || left < least_visible)) {
            effective = i;
            least_visible = left;
        }
    }
    json_object_set_new(doc, "usage", res->counting ? json_null()
                                                    : json_pack("{s:I, s:I, s:I}", "bytes", (json_int_t)dir->bytes, "files",
                                                                (json_int_t)dir->files, "directories", (json_int_t)dir->dirs));
    json_object_update_new(doc, json_pack("{s:o, s:o, s:o, s:o}", "quota", above_json(q, own), "effective", above_json(q, effective),
                                          "available_bytes", amount_json(bytes), "available_files", amount_json(files)));
    return doc;
}

/* Adds the quota to the list if its directory is strictly below the requested one. */
static void add_below(const struct quota_request *q, const struct path *prefix, const struct usage_item *i, json_t *list)
{
    char *text = tc_asprintf("%.*s", (int)i->path.n, i->path.p), *href;
    struct path full = {0}, shown = path_copy(q->path);
    const char *why;

    if (text[0] == '/' && path_extend(&full, text, &why) && path_is_above(prefix, &full)) {
        json_t *item;

        for (unsigned k = prefix->n; k < full.n; k++)
            path_add(&shown, full.names[k]);
        item = quota_json(i, &shown);
        href = path_href(&shown, NULL, true);
        json_object_set_new(item, "href", json_string(href));
        json_array_append_new(list, item);
        free(href);
    }
    path_fini(&shown);
    path_fini(&full);
    free(text);
}

/* Quotas are matched by path, which is not known behind a symbolic link. A key for one directory cannot list quotas at all. */
static int list_below(struct quota_request *q, json_t *doc)
{
    const struct path *home = &exchange_user(q->rq->x)->root;
    struct path *prefix = files_own_path(q->rq->f, (struct path){0}); /* the directory's path from the root of the cluster */
    struct usage_req req = {.quotas = true};
    size_t mark = fiber_mark(q->rq->f);
    struct usage_res res;
    const char *why;
    int r;

    if (q->dir.links || (files_limits(q->rq->files) & KEY_ONE_DIR) || (!path_extend(prefix, q->g->settings->root, &why) && !prefix->dir))
        return 0;
    for (unsigned k = 0; k < home->n + q->path->n; k++)
        path_add(prefix, k < home->n ? home->names[k] : q->path->names[k - home->n]);
    json_object_set_new(doc, "below", json_array());
    for (; (r = ask_usage(q, &req, &res)) == 0 && res.items.n > 0; fiber_release(q->rq->f, mark)) {
        for (uint32_t k = 0; k < res.items.n; k++)
            add_below(q, prefix, &res.items.items[k], json_object_get(doc, "below"));
        req.ino = res.items.items[res.items.n - 1].ino;
    }
    return r;
}

static int read_usage(struct quota_request *q)
{
    struct usage_res res;
    json_t *doc;
    int r = ask_usage(q, &(struct usage_req){.ino = q->dir.node.ino, .above = true}, &res);

    if (r < 0 || !res.above || res.items.n == 0)
        return r < 0 ? r : -TC_E_VERSION;
    if (res.items.items[0].status)
        return tc_error_from_wire(res.items.items[0].status);
    doc = request_own_json(q->rq, usage_json(q, &res));
    r = flag_is_set(q->rq->x, "below") ? list_below(q, doc) : 0;
    if (r == 0)
        exchange_json(q->rq->x, 200, json_incref(doc));
    return r;
}

/* ---- changing ---- */

static int change(struct quota_request *q, struct quota_req *req)
{
    int r;

    req->dir = q->dir.node.ino;
    q->rq->detached = true; /* The cached status must be discarded after the change, so its outcome is awaited. */
    r = ask(q, MSG_QUOTA, req);
    status_cache_invalidate(q->g->watch);
    if (!req->remove || (r < 0 && !(r == -TC_E_NODATA && q->reply.in_doubt)))
        return r < 0 ? r : read_usage(q);
    exchange_empty(q->rq->x, 204);
    return 0;
}

/* ---- routes ---- */

/* The argument is the change to make, or NULL to read. */
static int serve(struct request *rq)
{
    struct quota_request q = {.rq = rq, .g = gateway_of(rq->files)};
    struct quota_req req = rq->arg ? *(const struct quota_req *)rq->arg : (struct quota_req){0};
    int r = files_find_directory(rq, &q.path, &q.dir);

    if (r < 0)
        return r;
    tool_members_copy(status_cache_servers(q.g->watch), &q.members);
    r = rq->arg ? change(&q, &req) : read_usage(&q);
    if (r < 0)
        failed(rq->x, r);
    leader_reply_fini(&q.reply);
    tool_members_fini(&q.members);
    return r;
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
        request_start(&g->files, x, serve, &req);
}

static void get_quota(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    request_start(&g->files, x, serve, NULL);
}

static void put_quota(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    json_body_read(g, x, HINT, on_limits);
}

static void delete_quota(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    request_start(&g->files, x, serve, &(struct quota_req){.remove = true});
}

const struct route quota_routes[] = {
    {"GET", "/api/v1/quota/", ROLE_READ, get_quota},
    {"PUT", "/api/v1/quota/", ROLE_ADMIN, put_quota},
    {"DELETE", "/api/v1/quota/", ROLE_ADMIN, delete_quota},
    {0},
};
