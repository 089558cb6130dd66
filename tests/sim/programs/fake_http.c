/* SPDX-License-Identifier: Apache-2.0 */
/* Implements the gateway's exchange interface (gateway/http/http.h) for simulated clients, in place of the real HTTP server. */
#include "sim/programs/fake_http.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "client/clock.h"
#include "common/wire/messages/clock.h"
#include "gateway/archive/archive.h"
#include "gateway/auth/login.h"
#include "gateway/http/arrival.h"
#include "gateway/http/http.h"
#include "sim/checks/check_client.h"

enum { PIECE = 48 << 10, HEADERS = 16 };
enum { UPLOAD_BUDGET = 1280 << 10 }; /* so small that uploads have to wait */

struct exchange {
    struct sim_gateway *g;
    const struct sim_request *r;
    struct exchange_request asked;
    struct http_fields request; /* copies, because a handler may outlive @r */
    bool has_body;
    unsigned refs;
    const struct exchange_ops *ops;
    void *op;
    struct env_task task;
    struct env_timer timer;
    bool held, wants_body, ended, over, given_up;
    uint64_t sent;
    unsigned status;
    char *headers[HEADERS][2];
    unsigned n_headers;
    bool streams, broken;
    uint64_t stream_len;
    struct bytes content;
};

/* ---- gateways ---- */

struct sim_gateway *sim_gateway_new(struct client *cl)
{
    struct sim_gateway *g = tc_calloc(1, sizeof *g);
    struct env *env = sim_node_env(cl->node);

    *g = (struct sim_gateway){.cl = cl, .kills = cl->kills, .g = {.env = env, .files.fs = {.env = env, .client = cl->tc}}};
    admission_init(&g->g.files.admission, UPLOAD_BUDGET);
    return g;
}

bool sim_gateway_lives(const struct sim_gateway *g)
{
    return g->cl->kills == g->kills && g->cl->tc;
}

void sim_gateway_check_idle(const struct sim_gateway *g)
{
    if (!g || !sim_gateway_lives(g))
        return;
    if (g->g.files.fs.buffered > 0)
        cluster_fail(g->cl->c, "gateway %u is idle, but still has buffered data", g->cl->index);
    check_client_holds_nothing(g->cl);
}

/* ---- the connection, as http.c would drive it ---- */

static void leave(struct exchange *x)
{
    x->over = true;
    if (x->ops)
        x->ops->over(x->op);
}

static void send_piece(struct exchange *x)
{
    uint8_t buf[PIECE];
    uint64_t any = 1 + env_random(x->g->g.env) % PIECE, left = MIN(x->r->body_len, x->r->leaves_at) - x->sent;
    size_t n = (size_t)MIN(any, left), taken;

    if (x->sent == x->r->leaves_at) {
        leave(x);
        return;
    }
    x->r->body(x->r->arg, x->sent, buf, n);
    taken = x->ops->body(x->op, buf, n);
    ASSERT(taken <= n);
    x->sent += taken;
    if (taken < n && !x->status)
        x->held = true;
    else
        env_timer_set(x->g->g.env, &x->timer, env_now(x->g->g.env) + x->r->pace_ns);
}

static void take_answer(struct exchange *x)
{
    char buf[PIECE];

    while (x->streams) {
        ssize_t n = x->ops->read(x->op, buf, sizeof buf);

        if (n == 0) {
            x->held = true;
            return;
        }
        if (n > 0)
            bytes_add(&x->content, buf, (size_t)n);
        x->broken = n < 0 && n != EXCHANGE_END;
        x->streams = n > 0 && x->content.len < x->stream_len;
        if (x->streams && x->r->read_pace_ns) {
            env_timer_set(x->g->g.env, &x->timer, env_now(x->g->g.env) + x->r->read_pace_ns);
            return;
        }
    }
    leave(x);
}

static void turn(struct exchange *x)
{
    if (x->over || x->held)
        return;
    if (x->given_up) {
        leave(x);
    } else if (x->status) {
        take_answer(x);
    } else if (x->wants_body && x->sent < x->r->body_len) {
        send_piece(x);
    } else if (x->wants_body && !x->ended) {
        x->ended = true;
        x->ops->body_end(x->op);
        if (x->status)
            env_defer(x->g->g.env, &x->task);
        else
            x->held = true;
    }
}

static void on_task(struct env_task *t)
{
    turn(container_of(t, struct exchange, task));
}

static void on_timer(struct env_timer *t)
{
    turn(container_of(t, struct exchange, timer));
}

struct exchange *sim_ask(struct sim_gateway *g, const struct sim_request *r)
{
    struct exchange *x = tc_calloc(1, sizeof *x);
    char length[24];

    *x = (struct exchange){.g = g, .r = r, .asked = {tc_strdup(r->method), tc_strdup(r->path), user_nobody(ROLE_ADMIN)}, .refs = 1,
                           .has_body = r->body_len > 0, .task.fn = on_task, .timer.fn = on_timer};
    for (unsigned i = 0; r->headers[i]; i += 2)
        http_fields_add(&x->request, r->headers[i], r->headers[i + 1]);
    snprintf(length, sizeof length, "%llu", (unsigned long long)r->body_len);
    if (r->body)
        http_fields_add(&x->request, "Content-Length", length);
    for (const struct route *row = r->path[1] == 'u' ? tus_routes : files_routes;; row++) {
        ASSERT(row->method);
        if (strcmp(row->method, r->method) == 0 && strncmp(row->path, r->path, strlen(row->path)) == 0) {
            row->fn(&g->g, x, &x->asked);
            break;
        }
    }
    if (x->status || x->wants_body)
        env_defer(g->g.env, &x->task);
    else
        x->held = true;
    return x;
}

void sim_give_up(struct exchange *x)
{
    x->given_up = true;
}

bool sim_answered(struct exchange *x)
{
    return x->over || !sim_gateway_lives(x->g);
}

bool sim_has_headers(const struct exchange *x)
{
    return x->status != 0;
}

unsigned sim_status(const struct exchange *x)
{
    return x->over && !x->given_up ? x->status : 0;
}

const char *sim_answer_header(const struct exchange *x, const char *name)
{
    for (unsigned i = 0; i < x->n_headers; i++) {
        if (strcasecmp(x->headers[i][0], name) == 0)
            return x->headers[i][1];
    }
    return NULL;
}

bool sim_content(const struct exchange *x, const uint8_t **ret_data, size_t *ret_len)
{
    *ret_data = (const uint8_t *)x->content.data;
    *ret_len = x->content.len;
    return x->over && !x->broken;
}

bool sim_exchange_free(struct exchange *x)
{
    if (!x->over) /* Even if its gateway is dead, events may still refer to it. */
        return false;
    exchange_unref(x);
    return true;
}

/* ---- what handlers see ---- */

void exchange_set_fiber(struct exchange *x TC_UNUSED, const void *fiber TC_UNUSED)
{
}

struct exchange *exchange_ref(struct exchange *x)
{
    x->refs++;
    return x;
}

void exchange_unref(struct exchange *x)
{
    if (--x->refs > 0)
        return;
    for (unsigned i = 0; i < x->n_headers; i++) {
        free(x->headers[i][0]);
        free(x->headers[i][1]);
    }
    http_fields_fini(&x->request);
    bytes_fini(&x->content);
    user_unref(x->asked.user);
    free((char *)x->asked.method);
    free((char *)x->asked.path);
    free(x);
}

const struct exchange_request *exchange_asks(const struct exchange *x)
{
    return &x->asked;
}

unsigned exchange_status(const struct exchange *x)
{
    return x->status;
}

const char *exchange_header(const struct exchange *x, const char *name)
{
    return http_fields_value(&x->request, name);
}

const char *exchange_argument(const struct exchange *x, const char *name)
{
    char key[32];

    snprintf(key, sizeof key, "?%s", name);
    return exchange_header(x, key);
}

unsigned exchange_arguments(const struct exchange *x TC_UNUSED, const char *name TC_UNUSED, const char **ret_values TC_UNUSED,
                            unsigned max TC_UNUSED)
{
    return 0;
}

void exchange_log_target(struct exchange *x TC_UNUSED, const struct path *p TC_UNUSED)
{
}

void exchange_discard_up_to(struct exchange *x TC_UNUSED, uint64_t bytes TC_UNUSED)
{
}

/* A simulated client has no socket in which its body could collect. */
void exchange_watch_body(struct exchange *x TC_UNUSED, void (*fn)(void *arg) TC_UNUSED, void *arg TC_UNUSED)
{
}

void exchange_unwatch_body(struct exchange *x TC_UNUSED)
{
}

/* A simulated client either keeps sending or leaves. */
bool exchange_abort_if_stalled(struct exchange *x TC_UNUSED)
{
    return false;
}

bool exchange_has_argument(const struct exchange *x, const char *name)
{
    return exchange_argument(x, name) != NULL;
}

bool exchange_has_body(const struct exchange *x)
{
    return x->has_body;
}

struct user *exchange_user(const struct exchange *x)
{
    return x->asked.user;
}

void exchange_own(struct exchange *x, const struct exchange_ops *ops, void *op)
{
    x->ops = ops;
    x->op = op;
}

void exchange_go_on(struct exchange *x)
{
    if (x->held && !x->over)
        env_defer(x->g->g.env, &x->task);
    x->held = false;
}

void exchange_take_body(struct exchange *x)
{
    x->wants_body = true;
    exchange_go_on(x);
}

void exchange_add(struct exchange *x, const char *name, const char *value)
{
    ASSERT(x->n_headers < HEADERS);
    x->headers[x->n_headers][0] = tc_strdup(name);
    x->headers[x->n_headers++][1] = tc_strdup(value);
}

void exchange_empty(struct exchange *x, unsigned status)
{
    ASSERT(!x->status);
    x->status = status;
    x->given_up = x->given_up || x->over; /* The client does not see this response. */
    exchange_go_on(x);
}

void exchange_not_modified(struct exchange *x, uint64_t len TC_UNUSED)
{
    exchange_empty(x, 304);
}

void exchange_text(struct exchange *x, unsigned status, const char *type TC_UNUSED, const void *text, size_t len)
{
    bytes_add(&x->content, text, len);
    exchange_empty(x, status);
}

void exchange_json(struct exchange *x, unsigned status, json_t *doc)
{
    char *text = json_dumps(doc, JSON_COMPACT);

    exchange_text(x, status, "", text, strlen(text));
    free(text);
    json_decref(doc);
}

void exchange_stream(struct exchange *x, unsigned status, uint64_t len)
{
    x->streams = true;
    x->stream_len = len;
    exchange_empty(x, status);
}

void exchange_about(struct exchange *x TC_UNUSED, json_t *about)
{
    json_decref(about);
}

int exchange_error(struct exchange *x, unsigned status, const char *error, const char *cure TC_UNUSED, const char *fmt, ...)
{
    char text[256];
    va_list ap;

    va_start(ap, fmt);
    vsnprintf(text, sizeof text, fmt, ap);
    va_end(ap);
    exchange_add(x, "error", error);
    exchange_add(x, "message", text);
    exchange_text(x, status, "", text, strlen(text));
    return -TC_E_CANCELLED;
}

void sim_gateway_skip_time(struct actor *a, uint64_t ns)
{
    struct cluster *c = a->c;
    uint64_t target = tc_client_time(a->cl->tc) + ns, deadline = sim_now(c->s) + 120 * NS_PER_S;

    for (unsigned i = 0; i < c->n_members; i++) {
        if (c->members[i].node)
            sim_node_set_wall(c->members[i].node, (int64_t)ns);
    }
    sim_node_set_wall(a->cl->node, (int64_t)ns);
    while (tc_client_expiry_horizon(a->cl->tc) < target && !c->failed) {
        if (sim_now(c->s) > deadline)
            cluster_fail(c, "the client does not learn the cluster's time");
        cluster_say_clock(c, CLOCK_OP_CONFIRM, tc_client_time(a->cl->tc));
        actor_sleep(a, 100 * NS_PER_MS);
    }
}

/* A simulated gateway has no users file, and the real module would bring in the HTTP server. */
const struct users *login_users(const struct login *l TC_UNUSED)
{
    return NULL;
}
