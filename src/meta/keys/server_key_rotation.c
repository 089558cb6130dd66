/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tracks, during a rotation of the cluster key, which clients still depend on an old secret, so that the operator knows when it can be
 * retired (PROTOCOL 12.6).
 *
 * A client's key is derived from one secret, and every connection shows which. A session remembers the secret of its last request. A key
 * has moved to the current secret once any connection has used it with that one. From LEVEL_SAFEGUARDS on, this is recorded in the key
 * list, so that the next leader knows it too. A key whose secret is not known counts as old.
 *
 * This file also rereads the server's key file when that changes, serves the requests that list this server's secrets or replace that file,
 * and reports in the status an unfinished rotation and the clients that are locked out because their secret was retired.
 */
#include <ctype.h>
#include <jansson.h>
#include <stdio.h>

#include "common/auth/secrets.h"
#include "common/base/text.h"
#include "meta/keys/keys_int.h"

#define RECORD_NS (2 * NS_PER_S) /* between two entries, each of which holds the whole list */
#define NAMED_MAX 5              /* clients in one line of the status */

struct key_seen {
    uint64_t key;
    uint32_t secret;
    UT_hash_handle hh;
};

static uint32_t current(const struct meta_server *s)
{
    return s->keys->secrets.n ? s->keys->secrets.numbers[0] : 0;
}

static bool is_retired(const struct meta_server *s, uint32_t secret)
{
    for (uint32_t i = 0; i < s->keys->secrets.n; i++) {
        if (s->keys->secrets.numbers[i] == secret)
            return false;
    }
    return secret && s->keys->secrets.n;
}

static struct key_seen *seen_find(const struct meta_server *s, uint64_t key)
{
    struct key_seen *x;

    HASH_FIND(hh, s->keys->seen, &key, sizeof key, x);
    return x;
}

void rotation_close(struct meta_server *s)
{
    struct key_seen *x = s->keys->seen, *next;

    HASH_CLEAR(hh, s->keys->seen);
    for (; x; x = next) {
        next = x->hh.next;
        free(x);
    }
}

void rotation_reload(struct meta_server *s)
{
    env_secrets(s->env, true, &s->keys->secrets);
}

static void remember(struct meta_server *s, uint64_t key, uint32_t secret)
{
    struct key_seen *x = seen_find(s, key);

    if (!x) {
        x = tc_calloc(1, sizeof *x);
        x->key = key;
        HASH_ADD(hh, s->keys->seen, key, sizeof x->key, x);
    }
    x->secret = secret;
}

void rotation_saw(struct meta_server *s, const struct env_sender *who)
{
    const struct key_seen *x;

    if (who->kind != SENDER_CLIENT || !who->secret)
        return;
    x = seen_find(s, who->key);
    if (!x || (x->secret != who->secret && x->secret != current(s)))
        remember(s, who->key, who->secret);
}

uint32_t rotation_secret_of(const struct meta_server *s, const struct key_info *k)
{
    const struct key_seen *x = seen_find(s, k->id);

    return x && (x->secret == current(s) || !k->secret) ? x->secret : k->secret;
}

void rotation_issued(struct meta_server *s, struct key_info *k, bool added)
{
    if (!current(s) || !(added || is_retired(s, rotation_secret_of(s, k)))) /* Otherwise an older file may still be in use. */
        return;
    remember(s, k->id, current(s));
    if (fsm_level(s->fsm) >= LEVEL_SAFEGUARDS)
        k->secret = current(s);
}

static bool is_unrecorded(const struct meta_server *s, const struct key_info *k)
{
    return !k->revoked && k->secret != current(s) && (k->secret || s->keys->secrets.n > 1) && rotation_secret_of(s, k) == current(s);
}

static void record(struct meta_server *s)
{
    struct cluster_keys l = *fsm_keys(s->fsm);
    struct key_info *items = tc_calloc(l.keys.n + 1, sizeof *items);
    bool changed = false;

    for (uint32_t i = 0; i < l.keys.n; i++) {
        items[i] = l.keys.items[i];
        if (is_unrecorded(s, &items[i])) {
            items[i].secret = current(s);
            changed = true;
        }
    }
    l.keys.items = items;
    l.version++;
    if (changed)
        (void)!proposal_submit(s, &s->lead->key_change, CMD_KEYS, &cluster_keys_schema, &l, NULL); /* It is tried again. */
    free(items);
}

void rotation_tick(struct meta_server *s)
{
    env_secrets(s->env, false, &s->keys->secrets);
    if (!current(s) || !s->lead || !server_ready(s) || fsm_level(s->fsm) < LEVEL_SAFEGUARDS ||
        env_now(s->env) - s->keys->recorded_at < RECORD_NS)
        return;
    s->keys->recorded_at = env_now(s->env);
    record(s);
}

void keys_secrets_request(struct meta_server *s, const struct request *q)
{
    struct secrets_answer a;
    int r = secrets_serve(s->env, q->msg, &a);

    env_secrets(s->env, false, &s->keys->secrets);
    server_reply(s, q->peer, q->id, q->type, r, &secrets_res_schema, &a.res);
}

bool keys_locked_out(const struct meta_server *s, const struct meta_session *x)
{
    return is_retired(s, x->secret);
}

static bool is_behind(const struct meta_server *s, uint32_t secret)
{
    return secret ? secret != current(s) : s->keys->secrets.n > 1;
}

static bool is_listed(const struct key_use *uses, uint32_t n, uint64_t key)
{
    for (uint32_t i = 0; i < n; i++) {
        if (uses[i].key == key)
            return true;
    }
    return false;
}

uint32_t rotation_behind(struct meta_server *s, struct wire_arena *arena, struct key_use **ret)
{
    const struct cluster_keys *l = fsm_keys(s->fsm);
    struct key_use *uses = wire_arena_alloc(arena, (HASH_COUNT(s->lead->sessions) + l->keys.n + 1) * sizeof *uses);
    json_t *by_client = NULL;
    uint32_t n = 0, n_sessions;
    struct fsm_session f;

    ASSERT(uses);
    for (const struct meta_session *x = s->lead->sessions; x && current(s); x = x->hh.next) {
        if (!is_behind(s, x->secret) || !fsm_session(s->fsm, x->lease.id, &f) || f.state != FSM_SESSION_LIVE || !(f.key || x->key))
            continue;
        by_client = by_client ? by_client : sessions_by_client(s);
        if (!session_silent(s, x) || !session_superseded(by_client, &f))
            uses[n++] = (struct key_use){.key = f.key ? f.key : x->key, .client = wire_str_of(f.client && f.client[0] ? f.client : "?"),
                                         .secret = x->secret, .silent_ms = (env_now(s->env) - x->heard_at) / NS_PER_MS};
    }
    n_sessions = n;
    for (uint32_t i = 0; current(s) && i < l->keys.n; i++) {
        const struct key_info *k = &l->keys.items[i];

        if (!k->revoked && is_behind(s, rotation_secret_of(s, k)) && !is_listed(uses, n_sessions, k->id))
            uses[n++] = (struct key_use){.key = k->id, .secret = rotation_secret_of(s, k)};
    }
    json_decref(by_client);
    *ret = uses;
    return n;
}

/* ---- status ---- */

struct named {
    char *text;
    uint32_t n;
};

static void name_add(struct named *list, struct wire_str name)
{
    char *quoted, *more;

    if (list->n++ >= NAMED_MAX)
        return;
    quoted = text_quote(name.p, MIN(name.n, 100U));
    more = tc_asprintf("%s%s%s", list->text ? list->text : "", list->text ? ", " : "", quoted);
    free(quoted);
    free(list->text);
    list->text = more;
}

static struct status_problem *name_clients(struct meta_status *d, enum problem_code code, const struct named *list, const char *what)
{
    if (list->n > NAMED_MAX)
        return problem_add(d, code, 0, "%s: %s and %u more", what, list->text, list->n - NAMED_MAX);
    return problem_add(d, code, 0, "%s%s%s", what, list->n ? ": " : "", list->n ? list->text : "");
}

/* A mount calls itself HOST:MOUNTPOINT. The client chooses that name, so nothing but a plain host name may get into a command. */
static const char *host_of_client(struct meta_status *d, const struct wire_str client)
{
    uint32_t n = 0;

    while (n < client.n && (isalnum((unsigned char)client.p[n]) || (n && (client.p[n] == '-' || client.p[n] == '.'))))
        n++;
    return n && n + 1 < client.n && memcmp(client.p + n, ":/", 2) == 0 ? status_format(&d->pool, "%.*s", (int)n, client.p) : "CLIENT";
}

void keys_status(struct meta_server *s, struct meta_status *d)
{
    const struct cluster_keys *l = fsm_keys(s->fsm);
    const struct rights r = {.known = true, .keys = l->keys.items, .n_keys = l->keys.n};
    struct named old = {0}, mounts = {0}, keys = {0};
    struct wire_arena arena = {0};
    struct key_use *uses;
    size_t first = d->problems.n;
    const char *renew[2] = {"NAME", "NAME"}; /* a retired key that no client uses, and one that some client does */
    struct wire_str user = {0};              /* that client */
    uint32_t n;

    if (!current(s))
        return;
    n = rotation_behind(s, &arena, &uses);
    for (const struct key_use *u = uses; u < uses + n; u++) {
        const struct key_info *k = rights_key(&r, u->key);

        name_add(!is_retired(s, u->secret) ? &old : u->client.n ? &mounts : &keys, u->client.n || !k ? u->client : k->name);
        if (k && is_retired(s, u->secret)) {
            renew[u->client.n > 0] = status_keep(&d->pool, text_quote(k->name.p, k->name.n));
            user = u->client.n ? u->client : user;
        }
    }
    if (mounts.n) {
        struct status_problem *p = name_clients(d, PROBLEM_KEY_RETIRED, &mounts, "clients are locked out, because the secret of their key "
                                                "was retired");

        p->severity = SEVERITY_WARNING;
        p->cure = status_format(&d->pool, "renew each key, as with `tercet key renew %s | ssh %s tercet key install --replace`, or revoke "
                                "the key if it is unused", renew[1], host_of_client(d, user));
    }
    if (keys.n)
        name_clients(d, PROBLEM_KEY_RETIRED, &keys, "client keys no longer work, because their secret was retired")
            ->cure = status_format(&d->pool, "renew those that are still needed, as with `tercet key renew %s`, and revoke the others",
                                   renew[0]);
    if (old.n)
        name_clients(d, PROBLEM_KEY_ROTATING, &old, "the cluster key is being rotated, and these clients still depend on the old secret")
            ->cure = "run `tercet key rotate`, which says how to renew their keys, or `tercet key rotate --ssh=ssh` if the keys are named "
                     "after their hosts; do not delete the old secret before that";
    else if (s->keys->secrets.n > 1)
        name_clients(d, PROBLEM_KEY_ROTATING, &old, "the rotation of the cluster key is not finished, so the old secret is still valid");
    d->cluster_key = (struct status_cluster_key){.present = true, .secret = current(s), .rotating = s->keys->secrets.n > 1,
                                                 .clients_behind = old.n, .clients_locked_out = (uint64_t)mounts.n + keys.n,
                                                 .problems = problems_from(&d->problems, first)};
    free(old.text);
    free(mounts.text);
    free(keys.text);
    wire_arena_fini(&arena);
}
