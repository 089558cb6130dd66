/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements login.h. A "check" is the queued job that hashes one password, and a "wait" is a request that waits for a check.
 *
 *   Authorization ──token──────────────────────────────────────────► user
 *        └──password──► known? ──► a check: queued ──► hashed ──► user, or 401
 *   cookie ──signature──► user                 └──too many failures──► 429
 *
 * Requests with the same credentials from the same address share a check, and a check owns its waits.
 */
#include "gateway/auth/login.h"

#include <sodium.h>
#include <stdio.h>
#include <string.h>

#include "common/base/log.h"
#include "gateway/auth/users_file.h"
#include "gateway/http/conditions.h"
#include "users/guesses.h"

#define KNOWN_MAX 1024
#define KNOWN_NS (300 * NS_PER_S)
#define CHECKS_MAX 64           /* queued checks, which is a few seconds of work */
#define CHECKS_OF_ADDRESS_MAX 16
#define ENDED_MAX 1024

#define WRONG "incorrect user name or password"

struct wait {
    struct check *check;
    struct wait *next;
    struct exchange *x; /* NULL once the exchange has ended */
    login_fn *done;
    void *arg;
};

struct check {
    struct env_job job;
    struct login *login;
    struct check *next;
    struct wait *waits;
    uint8_t digest[32]; /* of name, password and peer */
    struct peer peer;
    char *name, *password, *hash;
    unsigned reading; /* the version of the users file from which `hash` was taken */
    bool good;
};

struct login {
    struct env *env;
    struct users_file *file;
    struct env_queue queue;
    struct check *checks, **tail; /* the first is being hashed */
    unsigned n_checks, n_readings;
    uint8_t secret[32]; /* for digests */
    uint64_t started;   /* ns since 1970 */
    struct known {
        uint8_t digest[32];
        char *name;
        uint64_t until;
    } known[KNOWN_MAX];
    unsigned n_known; /* the number ever cached; a new entry replaces the oldest */
    struct guesses guesses;
    struct ended { /* revoked sessions and used links */
        uint8_t id[16];
        uint64_t until;
    } ended[ENDED_MAX];
};

static const struct users *users(const struct login *l)
{
    return users_file_now(l->file);
}

/* ---- answers ---- */

void login_refuse(struct exchange *x, const char *message)
{
    const char *mode = exchange_header(x, "Sec-Fetch-Mode"); /* Browsers send it only over HTTPS or to loopback. */
    bool by_script = exchange_header(x, "X-Tercet") || (mode && strcmp(mode, "navigate") != 0);

    exchange_add(x, "WWW-Authenticate",
                 by_script ? "Bearer realm=\"Tercet\"" : "Basic realm=\"Tercet\", charset=\"UTF-8\"");
    exchange_error(x, 401, "login", "log in with a user name and password, or send a token", "%s", message);
}

static void refuse_many(struct exchange *x)
{
    exchange_add(x, "Retry-After", "60");
    exchange_error(x, 429, "too_many", "try again in a minute", "too many failed logins from this address");
}

/* ---- the cache of verified passwords ---- */

static void digest_of(const struct login *l, const struct peer *p, const char *name, const char *password, uint8_t ret[32])
{
    crypto_generichash_state s;

    (void)crypto_generichash_init(&s, l->secret, sizeof l->secret, 32);
    (void)crypto_generichash_update(&s, p->of, sizeof p->of);
    (void)crypto_generichash_update(&s, (const uint8_t *)name, strlen(name) + 1);
    (void)crypto_generichash_update(&s, (const uint8_t *)password, strlen(password));
    (void)crypto_generichash_final(&s, ret, 32);
}

static struct user *known_user(struct login *l, const uint8_t digest[32])
{
    for (unsigned i = 0; i < MIN(l->n_known, (unsigned)KNOWN_MAX); i++) {
        if (memcmp(l->known[i].digest, digest, 32) == 0 && env_now(l->env) < l->known[i].until)
            return users_find(users(l), l->known[i].name);
    }
    return NULL;
}

static void remember(struct login *l, const struct check *c)
{
    struct known *k = &l->known[l->n_known++ % KNOWN_MAX];

    free(k->name);
    *k = (struct known){.name = tc_strdup(c->name), .until = env_now(l->env) + KNOWN_NS};
    memcpy(k->digest, c->digest, sizeof k->digest);
}

static void forget_all(struct login *l)
{
    guesses_forget(&l->guesses);
    for (unsigned i = 0; i < KNOWN_MAX; i++)
        free(l->known[i].name);
    memset(l->known, 0, sizeof l->known);
    l->n_known = 0;
}

/* ---- checks ---- */

static void wait_over(void *op)
{
    ((struct wait *)op)->x = NULL;
}

static const struct exchange_ops wait_ops = {.over = wait_over};

static void check_free(struct check *c)
{
    while (c->waits) {
        struct wait *w = c->waits;

        c->waits = w->next;
        free(w);
    }
    sodium_memzero(c->password, strlen(c->password));
    free(c->name);
    free(c->password);
    free(c->hash);
    free(c);
}

/* Removes the first check and completes its waits. A NULL @user refuses them, with 429 if @many is set. */
static void check_end(struct login *l, struct user *user, bool many)
{
    struct check *c = l->checks;

    l->checks = c->next;
    if (!l->checks)
        l->tail = &l->checks;
    l->n_checks--;
    for (struct wait *w = c->waits; w; w = w->next) {
        struct exchange *x = w->x;

        if (!x)
            continue;
        exchange_own(x, NULL, NULL);
        if (user)
            w->done(w->arg, x, user);
        else if (many)
            refuse_many(x);
        else
            login_refuse(x, WRONG);
    }
    check_free(c);
}

static void run_check(struct env_job *j)
{
    struct check *c = container_of(j, struct check, job);

    c->good = hash_matches(c->hash, c->password);
}

/*
 * Returns another user's hash, with which an unknown name is checked so that timing does not reveal which users exist. A match never grants
 * access.
 */
static const char *others_hash(const struct login *l, const char *name)
{
    const struct users *us = users(l);
    uint8_t digest[32];

    digest_of(l, &(struct peer){0}, name, "", digest); /* A name always selects the same user's hash. */
    for (unsigned i = 0; i < us->n; i++) {
        const char *hash = us->list[(digest[0] + i) % us->n]->hash;

        if (hash_is_password(hash))
            return hash;
    }
    return "";
}

static void check_start(struct login *l, struct check *c)
{
    const struct user *u = users_find(users(l), c->name);

    free(c->hash);
    c->hash = tc_strdup(u && !hash_s3_secret(u->hash) ? u->hash : others_hash(l, c->name));
    c->reading = l->n_readings;
    env_job_submit(l->env, &l->queue, &c->job);
}

static void check_next(struct login *l)
{
    while (l->checks && guesses_too_many(&l->guesses, &l->checks->peer, env_now(l->env)))
        check_end(l, NULL, true);
    if (l->checks)
        check_start(l, l->checks);
}

static void check_done(struct env_job *j)
{
    struct check *c = container_of(j, struct check, job);
    struct login *l = c->login;
    struct user *u = users_find(users(l), c->name);

    if (c->reading != l->n_readings) { /* the file has changed meanwhile */
        check_start(l, c);
        return;
    }
    if (c->good && u && !hash_s3_secret(u->hash)) {
        remember(l, c);
        check_end(l, u, false);
    } else {
        guesses_add(&l->guesses, &c->peer, c->digest, env_now(l->env));
        check_end(l, NULL, false);
    }
    check_next(l);
}

/* Returns the queued check for these credentials, or a new one. Returns NULL if the queue is full. */
static struct check *check_for(struct login *l, const struct peer *p, const char *name, const char *password, const uint8_t digest[32])
{
    unsigned of_peer = 0;
    struct check *c;

    for (c = l->checks; c; c = c->next) {
        if (memcmp(c->digest, digest, 32) == 0)
            return c;
        of_peer += memcmp(&c->peer, p, sizeof *p) == 0;
    }
    if (l->n_checks == CHECKS_MAX || of_peer == CHECKS_OF_ADDRESS_MAX)
        return NULL;
    c = tc_calloc(1, sizeof *c);
    *c = (struct check){.job = {.run = run_check, .done = check_done}, .login = l, .peer = *p, .name = tc_strdup(name),
                        .password = tc_strdup(password)};
    memcpy(c->digest, digest, sizeof c->digest);
    *l->tail = c;
    l->tail = &c->next;
    if (l->n_checks++ == 0)
        check_start(l, c);
    return c;
}

void login_password(struct login *l, struct exchange *x, const char *name, const char *password, login_fn *done, void *arg)
{
    struct user *u = users_find(users(l), name);
    struct peer peer = peer_of(exchange_peer(x));
    uint8_t digest[32];
    struct check *c;
    struct wait *w;

    digest_of(l, &peer, name, password, digest);
    if (u && hash_is_token(u->hash)) /* Programs without Bearer support send a token as the password. */
        u = hash_matches(u->hash, password) ? u : NULL;
    else
        u = known_user(l, digest);
    if (u) {
        done(arg, x, u);
        return;
    }
    if (guesses_known(&l->guesses, digest)) {
        login_refuse(x, WRONG);
        return;
    }
    if (guesses_too_many(&l->guesses, &peer, env_now(l->env))) {
        refuse_many(x);
        return;
    }
    c = check_for(l, &peer, name, password, digest);
    if (!c) {
        exchange_error(x, 503, "busy", "try again", "too many logins are in progress");
        return;
    }
    w = tc_calloc(1, sizeof *w);
    *w = (struct wait){.next = c->waits, .x = x, .done = done, .arg = arg};
    c->waits = w;
    exchange_own(x, &wait_ops, w);
}

/* ---- cookies and links ---- */

static void id_of(const char *text, uint8_t ret[16])
{
    (void)crypto_generichash(ret, 16, (const uint8_t *)text, strlen(text), NULL, 0);
}

static bool is_ended(const struct login *l, const char *text)
{
    uint8_t id[16];

    id_of(text, id);
    for (unsigned i = 0; i < ENDED_MAX; i++) {
        if (memcmp(l->ended[i].id, id, sizeof id) == 0)
            return true;
    }
    return false;
}

/* Revokes a session or link. Only validly signed values get here, so an unauthenticated client cannot evict other entries. */
static void end_word(struct login *l, const char *text, uint64_t until)
{
    struct ended *e = l->ended;

    for (unsigned i = 0; i < ENDED_MAX; i++) {
        if (l->ended[i].until < e->until)
            e = &l->ended[i];
    }
    id_of(text, e->id);
    e->until = until;
}

/* The name includes the port, because browsers send a host's cookies to all of its ports, and one host may run two gateways. */
static char *cookie_name(const struct exchange *x)
{
    const char *host = exchange_header(x, "Host"), *colon = host ? strrchr(host, ':') : NULL;

    return colon && strspn(colon + 1, "0123456789") == strlen(colon + 1) ? tc_asprintf("tercet_%s", colon + 1) : tc_strdup("tercet");
}

/* Returns the user of the request's session cookie, or NULL. @ret_value may be NULL; otherwise the caller frees the value. */
static struct user *by_cookie(struct login *l, const struct exchange *x, char **ret_value, uint64_t *ret_until)
{
    const char *header = exchange_header(x, "Cookie");
    char *name = header ? cookie_name(x) : NULL, *value = header ? cookie_value(header, name) : NULL;
    struct user *u = value ? session_user(users(l), SESSION_COOKIE, value, env_realtime(l->env), ret_until) : NULL;

    if (u && is_ended(l, value))
        u = NULL;
    free(name);
    if (u && ret_value)
        *ret_value = value;
    else
        free(value);
    return u;
}

void login_set_cookie(struct login *l, struct exchange *x, const struct user *u)
{
    const char *proto = exchange_header(x, "X-Forwarded-Proto");
    bool secure = exchange_is_secure(x) || (proto && strcmp(proto, "https") == 0);
    char *name = cookie_name(x), *value = u ? session_new(u, SESSION_COOKIE, env_realtime(l->env) + SESSION_COOKIE_NS) : tc_strdup("");
    char *text = tc_asprintf("%s=%s; Path=/; Max-Age=%d; HttpOnly; SameSite=Strict%s", name, value,
                             u ? (int)(SESSION_COOKIE_NS / NS_PER_S) : 0,
                             secure ? "; Secure" : "");

    exchange_add(x, "Set-Cookie", text);
    free(text);
    free(value);
    free(name);
}

bool login_has_session(struct login *l, const struct exchange *x)
{
    uint64_t until;

    return by_cookie(l, x, NULL, &until) != NULL;
}

void login_end_session(struct login *l, struct exchange *x)
{
    char *value = NULL;
    uint64_t until;

    if (by_cookie(l, x, &value, &until))
        end_word(l, value, until);
    free(value);
}

struct user *login_by_link(struct login *l, const char *key)
{
    uint64_t until;
    struct user *u = session_user(users(l), SESSION_LINK, key, env_realtime(l->env), &until);

    /* A link from before this gateway started is refused, because it may already have been used. */
    if (!u || until < l->started + SESSION_LINK_NS || is_ended(l, key))
        return NULL;
    end_word(l, key, until);
    return u;
}

/* ---- authenticating a request ---- */

struct user *login_s3_user(const struct login *l, const char *access_key)
{
    struct user *u = users_find(users(l), access_key);

    return u && hash_s3_secret(u->hash) && !users_file_is_public(l->file) ? u : NULL;
}

const struct users *login_users(const struct login *l)
{
    return users(l);
}

/* Protects against cross-site request forgery: a browser attaches the cookie for any page, so changes must come from the dashboard. */
static bool page_is_ours(struct exchange *x, const char *method)
{
    if (strcmp(method, "GET") == 0 || strcmp(method, "HEAD") == 0)
        return true;
    if (exchange_header(x, "X-Tercet") && !from_other_site(NULL, NULL, exchange_header(x, "Sec-Fetch-Site")))
        return true;
    exchange_error(x, 403, "no_header", "add the header X-Tercet, or authenticate with a token or password",
                   "a request that uses a session cookie to make changes must come from the dashboard");
    return false;
}

static void by_authorization(struct login *l, struct exchange *x, const char *header, login_fn *done, void *arg)
{
    struct peer peer = peer_of(exchange_peer(x));
    char *name = NULL, *secret = NULL;
    uint8_t digest[32];
    struct user *u;

    if (!authorization_parse(header, &name, &secret)) {
        login_refuse(x, "the Authorization header is malformed, or is neither Basic nor Bearer");
    } else if (name) {
        login_password(l, x, name, secret, done, arg);
    } else if ((u = users_by_token(users(l), secret))) {
        done(arg, x, u);
    } else {
        digest_of(l, &peer, "", secret, digest);
        if (!guesses_known(&l->guesses, digest) && guesses_too_many(&l->guesses, &peer, env_now(l->env))) {
            refuse_many(x);
        } else {
            if (!guesses_known(&l->guesses, digest))
                guesses_add(&l->guesses, &peer, digest, env_now(l->env));
            login_refuse(x, "invalid token");
        }
    }
    if (secret)
        sodium_memzero(secret, strlen(secret));
    free(name);
    free(secret);
}

void login_ask(struct login *l, struct exchange *x, const char *method, login_fn *done, void *arg)
{
    const char *header = exchange_header(x, "Authorization");
    uint64_t until;
    struct user *u;

    if (header) {
        by_authorization(l, x, header, done, arg);
        return;
    }
    u = by_cookie(l, x, NULL, &until);
    if (!u || page_is_ours(x, method))
        done(arg, x, u);
}

/* ---- setup and teardown ---- */

static void on_changed(void *arg)
{
    struct login *l = arg;

    l->n_readings++;
    forget_all(l);
}

int login_new(struct env *env, const char *path, struct login **ret)
{
    struct login *l = tc_calloc(1, sizeof *l);
    int r;

    l->env = env;
    l->tail = &l->checks;
    l->started = env_realtime(l->env);
    for (unsigned i = 0; i < sizeof l->secret; i += 8)
        memcpy(l->secret + i, &(uint64_t){env_random(env)}, 8);
    r = users_file_open(env, path, on_changed, l, &l->file);
    if (r < 0) {
        free(l);
        return r;
    }
    env_queue_init(env, &l->queue, true);
    *ret = l;
    return 0;
}

void login_free(struct login *l)
{
    if (!l)
        return;
    while (l->checks) {
        struct check *c = l->checks;

        l->checks = c->next;
        check_free(c);
    }
    forget_all(l);
    users_file_close(l->file);
    free(l);
}
