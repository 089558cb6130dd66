/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Dispatches a request on the HTTP port, as opposed to the S3 port. It finds the route, authenticates the user, checks that both the user's
 * role and the gateway's own cluster key allow the request, and calls the handler. It also refuses an unknown method, a compressed body and
 * invalid boolean parameters.
 *
 * A request without credentials gets the role of the setting "local" if it comes directly from this machine, and otherwise none. If there
 * is no users file, every request has the admin role.
 *
 * Of the S3 port, only the health check is answered here.
 */
#include <stdio.h>
#include <string.h>

#include "gateway/administration/cluster.h"
#include "gateway/http/flags.h"
#include "gateway/s3/protocol/host.h"
#include "gateway/s3/service.h"
#include "users/guesses.h"

#define ALLOW_SIZE 128
#define S3_HEALTH_PATH "/.tercet/health" /* No bucket name begins with a dot. */

/* The first table that has the path is used. */
static const struct route *const tables[] = {
    files_routes, tus_routes, cluster_routes, quota_routes, snapshot_routes, metrics_routes, public_routes, protected_routes,
    login_routes, web_routes,
};

static bool has_path(const struct route *r, const char *path)
{
    size_t n = strlen(r->path);

    return r->path[n - 1] == '/' ? strncmp(r->path, path, n) == 0 : strcmp(r->path, path) == 0;
}

/* Returns NULL if the path has no route for this method, and @allow then lists the methods that it has. */
static const struct route *find(const struct exchange_request *req, char allow[ALLOW_SIZE])
{
    const char *method = strcmp(req->method, "HEAD") == 0 ? "GET" : req->method;

    allow[0] = '\0';
    for (size_t i = 0; i < ARRAY_SIZE(tables) && !allow[0]; i++) {
        for (const struct route *r = tables[i]; r->method; r++) {
            size_t len = strlen(allow);

            if (!has_path(r, req->path))
                continue;
            if (strcmp(r->method, method) == 0)
                return r;
            snprintf(allow + len, ALLOW_SIZE - len, "%s%s", len ? ", " : "", strcmp(r->method, "GET") == 0 ? "GET, HEAD" : r->method);
        }
    }
    return NULL;
}

/* ---- authorization ---- */

/* Whether the user's role suffices. If not, the request has been answered. */
static bool allowed(struct exchange *x, const struct route *r)
{
    const struct user *u = exchange_user(x);

    if (u->role >= r->role)
        return true;
    if (!u->name[0])
        login_refuse(x, "authentication required");
    else
        exchange_error(x, 403, "role", "ask the gateway's administrator for that role", "this requires the %s role, but %s has the %s role",
                       role_name(r->role), u->name, role_name(u->role));
    return false;
}

static bool is_in(const struct route *table, const struct route *r)
{
    while (table->method && table != r)
        table++;
    return table == r;
}

/* The same for the gateway's own key. Without this check, servers that refuse the key would look like servers that are down. */
static bool key_allows(const struct gateway *g, struct exchange *x, const struct route *r)
{
    uint32_t limits = files_limits(&g->files);
    bool of_cluster = r->role > ROLE_NONE && (is_in(cluster_routes, r) || is_in(metrics_routes, r));
    const char *why = NULL;

    if (r->role == ROLE_WRITE && files_evicted(&g->files)) {
        exchange_error(x, 403, "forbidden", "restart the gateway", "the gateway is read-only because an administrator has evicted it");
        return false;
    }
    if (of_cluster && (limits & KEY_ONE_DIR))
        why = "is restricted to one directory";
    else if (r->role == ROLE_ADMIN && strcmp(r->method, "GET") != 0 && (limits & KEY_NO_ADMIN))
        why = "does not allow administering the cluster";
    else if (r->role == ROLE_WRITE && (limits & KEY_NO_WRITE))
        why = "is read-only";
    if (why)
        exchange_error(x, 403, "forbidden", "give the gateway another key with tercet key add", "the gateway's key %s", why);
    return !why;
}

/* The user of a request without credentials. One that a proxy on this machine has forwarded does not count as local. */
static struct user *anybody(const struct gateway *g, const struct exchange *x)
{
    bool handed_on = exchange_header(x, "X-Forwarded-For") || exchange_header(x, "Forwarded") || exchange_header(x, "X-Real-IP");

    return peer_is_local(exchange_peer(x)) && !handed_on ? g->local : g->nobody;
}

/* No handler decompresses a body, and storing it as it came would give a file the wrong content. False: the request is answered. */
static bool body_is_plain(struct exchange *x)
{
    const char *coding = exchange_header(x, "Content-Encoding");

    if (!coding || !coding[0] || strcasecmp(coding, "identity") == 0 || !exchange_has_body(x))
        return true;
    exchange_add(x, "Accept-Encoding", "identity");
    exchange_error(x, 415, "content_encoding", "send the body uncompressed, or omit the header to store the bytes as they are",
                   "the Content-Encoding %s is not supported", coding);
    return false;
}

static void on_user(void *arg, struct exchange *x, struct user *user)
{
    struct gateway *g = arg;
    const struct exchange_request *req = exchange_asks(x);
    char allow[ALLOW_SIZE];
    const struct route *r = find(req, allow);

    exchange_set_user(x, user ? user : anybody(g, x));
    if (allowed(x, r) && key_allows(g, x, r) && body_is_plain(x) && flags_valid(x))
        r->fn(g, x, req);
}

void gateway_route(void *arg, struct exchange *x, const struct exchange_request *req)
{
    struct gateway *g = arg;
    char allow[ALLOW_SIZE];
    const struct route *r = find(req, allow);

    tus_mark(x, req);
    if (!r) {
        exchange_add(x, "Allow", allow);
        exchange_error(x, 405, "bad_method", "use one of the methods in the Allow header", "the method %s is not allowed for this path",
                       req->method);
    } else if (g->login && r->role > ROLE_NONE) {
        login_ask(g->login, x, req->method, on_user, g);
    } else {
        on_user(g, x, g->login ? NULL : g->everybody);
    }
}

/* ---- health checks ---- */

static bool is_get(const struct exchange *x, const char *path)
{
    const struct exchange_request *req = exchange_asks(x);

    return strcmp(req->path, path) == 0 && (strcmp(req->method, "GET") == 0 || strcmp(req->method, "HEAD") == 0) && !exchange_has_body(x);
}

bool gateway_is_probe(void *arg TC_UNUSED, const struct exchange *x)
{
    return is_get(x, "/health") || is_get(x, "/metrics");
}

/* If the host names a bucket or the request could be signed, the path is left to S3, where it may be a key. */
bool gateway_is_s3_probe(void *arg, const struct exchange *x)
{
    const struct gateway *g = arg;
    const char *host = exchange_header(x, "Host");
    char bucket[S3_HOST_SIZE];

    return is_get(x, S3_HEALTH_PATH) && exchange_query(x)->n == 0 && !exchange_header(x, "Authorization") &&
           s3_host_classify(host ? host : "", g->s3->host_names, bucket) != S3_HOST_BUCKET;
}

void gateway_route_s3(void *arg, struct exchange *x, const struct exchange_request *req)
{
    struct gateway *g = arg;

    if (gateway_is_s3_probe(g, x))
        cluster_get_s3_health(g, x, req);
    else
        s3_serve(g->s3, x, req);
}
