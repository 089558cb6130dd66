/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The HTTP routes with which a browser logs in and out: POST /login with a password, GET /login with a one-time link, POST /logout, and GET
 * /api/v1/me, which describes the current user. login.c verifies the credentials.
 */
#include <string.h>

#include "common/base/input.h"
#include "common/base/json_any.h"
#include "common/base/log.h"
#include "gateway/gateway.h"

#define FORM_MAX 4096

/* The body of POST /login. */
struct form {
    struct gateway *g;
    struct exchange *x;
    size_t len;
    char text[FORM_MAX + 1];
};

/* Lists the permissions that the gateway's own key lacks, and that no user therefore has. Returns NULL if there are none. */
static json_t *key_forbids(const struct gateway *g)
{
    static const struct {
        uint32_t limit;
        const char *name;
    } all[] = {{KEY_NO_WRITE, "write"}, {KEY_NO_ADMIN, "admin"}, {KEY_ONE_DIR, "cluster"}};
    uint32_t limits = files_limits(&g->files);
    json_t *list = limits ? json_array() : NULL;

    for (size_t i = 0; i < ARRAY_SIZE(all); i++) {
        if (limits & all[i].limit)
            json_array_append_new(list, json_string(all[i].name));
    }
    return list;
}

static void say_who(struct gateway *g, struct exchange *x, const struct user *u)
{
    exchange_json(x, 200, json_pack("{s:o, s:s, s:b, s:b, s:b, s:o, s:o, s:o*}", "name", json_name(u->name), "role", role_name(u->role),
                                    "login", g->login != NULL && u != g->local, "can_login", g->login != NULL, "confined", u->root.n > 0,
                                    "uid", u->mapped ? json_integer(u->uid) : json_null(), "gid",
                                    u->mapped ? json_integer(u->gid) : json_null(), "key_forbids", key_forbids(g)));
}

static void get_me(struct gateway *g, struct exchange *x, const struct exchange_request *req)
{
    say_who(g, x, req->user);
}

static bool no_users(struct gateway *g, struct exchange *x)
{
    if (!g->login)
        exchange_error(x, 409, "no_users", "continue without logging in",
                       "this gateway has no users file, so every local client has the admin role");
    return !g->login;
}

/* ---- logging in ---- */

static void on_user(void *arg, struct exchange *x, struct user *u)
{
    struct gateway *g = arg;

    LOG_INFO("gateway", "logged in", "user=\"%s\"", u->name);
    exchange_set_user(x, u);
    login_set_cookie(g->login, x, u);
    say_who(g, x, u);
}

static int hex(char c)
{
    const char *digits = "0123456789abcdef", *at = c ? strchr(digits, c | 0x20) : NULL;

    return at ? (int)(at - digits) : -1;
}

/* Returns the decoded value of @key in a form such as "name=a+b&password=%21", or NULL if it is absent. The caller frees it. */
static char *form_value(const char *form, const char *key)
{
    size_t len = strlen(key), n = 0;
    char *value;

    while (strncmp(form, key, len) != 0 || form[len] != '=') {
        form = strchr(form, '&');
        if (!form)
            return NULL;
        form++;
    }
    form += len + 1;
    value = tc_malloc(strlen(form) + 1);
    for (; *form && *form != '&'; form++) {
        if (*form == '%' && hex(form[1]) >= 0 && hex(form[2]) >= 0) {
            value[n++] = (char)(hex(form[1]) * 16 + hex(form[2]));
            form += 2;
        } else {
            value[n++] = *form == '+' ? ' ' : *form;
        }
    }
    value[n] = '\0';
    return value;
}

static char *json_value(const json_t *doc, const char *key)
{
    const char *text = json_string_value(json_object_get(doc, key));

    return text ? tc_strdup(text) : NULL;
}

static void form_end(void *op)
{
    struct form *f = op;
    struct gateway *g = f->g;
    struct exchange *x = f->x;
    const char *text = f->text + input_bom(f->text, sizeof f->text);
    json_t *doc = text[0] == '{' ? json_loads(text, 0, NULL) : NULL;
    char *name = doc ? json_value(doc, "name") : form_value(text, "name");
    char *password = doc ? json_value(doc, "password") : form_value(text, "password");

    json_decref(doc);
    explicit_bzero(f->text, sizeof f->text);
    if (f->len > FORM_MAX || !name || !password) {
        exchange_error(x, 400, "bad_login", "send {\"name\": ..., \"password\": ...}, or the same fields as a form",
                       "the user name or password is missing");
    } else {
        exchange_own(x, NULL, NULL);
        free(f);
        login_password(g->login, x, name, password, on_user, g);
    }
    if (password)
        explicit_bzero(password, strlen(password));
    free(password);
    free(name);
}

static size_t form_body(void *op, const void *data, size_t len)
{
    struct form *f = op;
    size_t n = f->len < FORM_MAX ? MIN(len, FORM_MAX - f->len) : 0;

    memcpy(f->text + f->len, data, n);
    f->len = n < len ? FORM_MAX + 1 : f->len + n; /* Excess is dropped, and the request is refused at the end. */
    return len;
}

static void post_login(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    static const struct exchange_ops ops = {.body = form_body, .body_end = form_end, .over = free};
    struct form *f;

    if (no_users(g, x))
        return;
    f = tc_calloc(1, sizeof *f);
    f->g = g;
    f->x = x;
    exchange_own(x, &ops, f);
    exchange_take_body(x);
}

/* Redeems a one-time login link, such as quickstart prints, and redirects to the dashboard. Without a key it only redirects. */
static void get_login(struct gateway *g, struct exchange *x, const struct exchange_request *req)
{
    const char *key = strcmp(req->method, "GET") == 0 ? exchange_argument(x, "key") : NULL; /* HEAD must not use up the link. */
    struct user *u = key && g->login ? login_by_link(g->login, key) : NULL;
    bool expired = key && g->login && !u && !login_has_session(g->login, x);

    if (expired && !wants_html(exchange_header(x, "Accept"))) {
        exchange_error(x, 403, "old_link", "create a new link with tercet gateway link or quickstart, or log in with a password",
                       "this login link has already been used or has expired");
        return;
    }
    if (u) {
        LOG_INFO("gateway", "logged in with a link", "user=\"%s\"", u->name);
        exchange_set_user(x, u);
        login_set_cookie(g->login, x, u);
    }
    exchange_add(x, "Referrer-Policy", "no-referrer");
    exchange_add(x, "Cache-Control", "no-store");
    exchange_add(x, "Location", expired ? "/?link=expired" : "/");
    exchange_empty(x, 303);
}

/* ---- logging out ---- */

static void post_logout(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    if (no_users(g, x))
        return;
    login_end_session(g->login, x);
    login_set_cookie(g->login, x, NULL);
    exchange_empty(x, 204);
}

const struct route login_routes[] = {
    {"GET", "/api/v1/me", ROLE_READ, get_me},
    {"GET", "/login", ROLE_NONE, get_login},
    {"POST", "/login", ROLE_NONE, post_login},
    {"POST", "/logout", ROLE_NONE, post_logout},
    {0},
};
