/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Access control and key administration in the metadata server (PROTOCOL 12). keys_admit() decides whether the sender of a message may use
 * the server at all, and keys_allow() whether its key permits the request and owns the session that it names. key_admin() implements the
 * `tercet key` commands on the leader.
 *
 * Each change is a log entry with the whole key list. Only one is in flight at a time (s->keys), and it is answered when its entry has been
 * applied. The value of a new key is derived from this server's secret for that reply, and is not stored anywhere.
 *
 * The commands list, add, renew and revoke keys, and set the policy for connections without a key. Tightening that policy is refused,
 * unless forced, while somebody is still connected without one. A session that was opened without a key may be transferred to one. This
 * file also applies the policy to the transport, and hides the lists of keys and snapshots in the map from clients that use a client key.
 */
#include "meta/keys/keys_int.h"
#include "meta/status/server_activity.h"

#include <jansson.h>
#include <ctype.h>
#include <inttypes.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/stat.h>

#include <sodium.h>

#include "common/auth/rights.h"
#include "common/base/test_rules.h"

#define STRANGER_NS (60 * NS_PER_S) /* between two log messages about unauthenticated requests */
#define NAME_MAX_LEN 63
#define FROM_MAX_LEN 1024
#define RAFT_PLAIN_NS (10 * NS_PER_S) /* After this long, a metadata server that had no key may have one. */
#define MEMBER_AWAY_MS 3000
#define LIST_BYTES_MAX (REPLICA_ENTRY_MAX / 2) /* No key is added to a larger list, so a revocation always fits into an entry. */
#define NUMBER_STEP (1u << 24)                 /* the largest step from one key's ID to the next */
#define GENERATION_LEAP 256 /* The first renewal after a restore skips between one and four times this many generations. */

void keys_server_open(struct meta_server *s)
{
    s->keys = tc_calloc(1, sizeof(*s->keys));
}

void keys_server_close(struct meta_server *s)
{
    rotation_close(s);
    keylist_fini(&s->keys->ahead);
    free(s->keys);
}

/* While a dump is being loaded, its key list may be missing, and its genesis may date from before keys were required. */
static bool state_known(const struct meta_server *s)
{
    return s->fsm && fsm_formatted(s->fsm) && !fsm_loading(s->fsm);
}

static struct rights rights_now(const struct meta_server *s)
{
    struct cluster_keys k;

    if (!state_known(s))
        return (struct rights){.keyed = env_keyed(s->env)};
    k = keys_in_force(s);
    return (struct rights){.known = true, .plaintext = k.plaintext, .keys = k.keys.items, .n_keys = k.keys.n};
}

/* Returns whether this is a request that clients send to the leader, which can decide whether they are allowed to. */
static bool asks_leader(const struct wire_header *h)
{
    const struct msg_desc *d = msg_find(h->type);

    return h->kind == WIRE_REQUEST && h->type != MSG_STATUS && d && d->right != RIGHT_SERVERS && d->right != RIGHT_ADMIN;
}

/* A server without a state cannot decide, so it makes the sender try another server or wait. */
static void reply_no_leader(struct meta_server *s, uint64_t peer, const struct wire_header *h)
{
    server_reply(s, peer, h->id, h->type, -TC_E_NOT_LEADER, &leader_msg_schema, &(struct leader_msg){0});
}

static void refuse_plain(struct meta_server *s, uint64_t peer, const struct wire_header *h, const struct env_sender *who)
{
    uint64_t now = env_now(s->env);
    char address[46];

    if (!state_known(s) && asks_leader(h)) { /* The cluster may allow access without a key, and a new server must not break a mount. */
        reply_no_leader(s, peer, h);
        return;
    }
    if (!s->keys->stranger_at || now - s->keys->stranger_at >= STRANGER_NS) {
        s->keys->stranger_at = now;
        LOG_WARN("meta", "rejected an unauthenticated request; the sender needs a key",
                 "from=%s request=%s", address_text(who->address, address), msg_name(h->type));
    }
    if (h->kind == WIRE_REQUEST)
        server_reply(s, peer, h->id, h->type, -TC_E_PERM, NULL, NULL);
}

bool keys_admit(struct meta_server *s, uint64_t peer, const struct wire_header *h, struct env_sender *ret_who)
{
    struct rights r = rights_now(s);
    char text[RIGHTS_TEXT_MAX];
    int err;

    env_sender(s->port, peer, ret_who);
    err = rights_admit(&r, ret_who, text);
    if (err == 0) {
        rotation_saw(s, ret_who);
        return true;
    }
    if (err == -TC_E_PERM) {
        refuse_plain(s, peer, h, ret_who);
    } else if (err == -TC_E_ACCES) {
        env_refuse(s->port, peer, text);
    } else if (err == -TC_E_AGAIN) {
        if (server_ready(s) && r.known)
            env_refuse(s->port, peer, text);
        else if (h->kind == WIRE_REQUEST && !r.known) /* This server may be the leader, and be loading a dump that has this key. */
            reply_no_leader(s, peer, h);
        else if (h->kind == WIRE_REQUEST)
            server_reply_not_leader(s, peer, h->id, h->type);
    }
    return false;
}

/* Returns NULL if the sender is a server or has presented no key. */
static const struct key_info *client_key(struct meta_server *s, const struct env_sender *who)
{
    struct rights r = rights_now(s);

    return who->kind == SENDER_CLIENT ? rights_key(&r, who->key) : NULL;
}

static uint64_t key_of(const struct env_sender *who)
{
    return who->kind == SENDER_CLIENT ? who->key : who->kind == SENDER_SERVER ? KEY_OF_SERVERS : 0;
}

/*
 * A sender that may connect without a key could use a session that was opened without one, so it may also transfer that session to its key.
 * The key must not be a restricted one, because the session may write and may hold leases anywhere.
 */
static bool may_claim(struct meta_server *s, const struct env_sender *who)
{
    struct env_sender plain = *who;
    struct rights r = rights_now(s);
    const struct key_info *k = client_key(s, who);
    char text[RIGHTS_TEXT_MAX];

    plain.kind = SENDER_PLAIN;
    /* Use the applied policy, because the sessions' owners are applied just before it changes. */
    r.plaintext = fsm_keys(s->fsm)->plaintext;
    return rights_admit(&r, &plain, text) == 0 && (!k || ((k->flags & KEY_WRITE) && !k->root));
}

/* Returns whether the sender owns @session. Session IDs can be guessed, so others are told that it does not exist. */
static bool owns(struct meta_server *s, const struct env_sender *who, uint64_t session)
{
    struct meta_session *x = s->lead ? lead_session(s, session) : NULL;
    uint64_t key = key_of(who), owner;
    struct fsm_session f;

    if (!session || !TC_RULE(KEYS_OWN) || !fsm_session(s->fsm, session, &f))
        return true;
    owner = f.key ? f.key : x ? x->key : 0;
    if (!owner && !may_claim(s, who))
        return false;
    if (!owner && x)
        x->key = key; /* This holds until an entry records it. */
    if (x && (!owner || owner == key))
        x->secret = who->secret;
    return !owner || owner == key;
}

/*
 * Proposes entries that record the owners of the sessions that were opened without a key and have moved to one. This must happen before
 * such moves are forbidden, or the next leader would not know the owners. Returns false if that is not possible now.
 */
static bool claims_keep(struct meta_server *s)
{
    struct meta_session *x, *tmp;
    struct fsm_session f;
    int r = 0;

    HASH_ITER(hh, s->lead->sessions, x, tmp)
    {
        struct commit_req none = {.ctx = {.session = x->lease.id, .incarnation = x->incarnation}, .has_ctx = true};

        if (!x->key || !fsm_session(s->fsm, x->lease.id, &f) || f.key || f.state != FSM_SESSION_LIVE || r < 0)
            continue;
        s->keys->claims = x->key;
        r = internal_propose(s, MSG_COMMIT, &commit_req_schema, &none, NULL, NULL);
        s->keys->claims = 0;
    }
    return r == 0;
}

bool keys_allow(struct meta_server *s, const struct env_sender *who, const struct request *q)
{
    struct rights r = rights_now(s);
    struct meta_store *h;
    int err = rights_check(&r, who, q->type, q->msg);

    if (err == 0 && state_known(s) && q->ctx && !owns(s, who, q->ctx->session))
        err = -TC_E_SESSION_UNKNOWN;
    if (err == 0 && state_known(s) && q->type == MSG_FATE && !owns(s, who, ((const struct fate_req *)q->msg)->old_session))
        err = -TC_E_FENCED; /* With SESSION_UNKNOWN, the sender, whose own session is valid, would keep opening new ones. */
    if (err == 0 && q->type == MSG_MAKE && ((const struct make_req *)q->msg)->share && server_ready(s))
        err = level_ask(s, LEVEL_SHARES);
    /* In a newly formatted cluster, no entry could record the session's key yet, and nobody could claim the session later. */
    if (err == 0 && q->type == MSG_SESSION_OPEN && server_ready(s) && !may_claim(s, who) && level_ask(s, LEVEL_KEYS) < 0)
        err = -TC_E_AGAIN;
    if (err < 0) {
        server_reply(s, q->peer, q->id, q->type, err == -TC_E_AGAIN ? -TC_E_BACKPRESSURE : err, NULL, NULL);
        return false;
    }
    if (q->type == MSG_STORE_BEAT) {
        h = store_find_health(s, ((const struct store_beat_req *)q->msg)->store);
        if (h)
            h->plain = who->kind == SENDER_PLAIN;
    }
    return true;
}

bool keys_is_admin(struct meta_server *s, uint64_t peer)
{
    struct rights r = rights_now(s);
    struct env_sender who;

    env_sender(s->port, peer, &who);
    return rights_is_admin(&r, &who);
}

void keys_raft(struct meta_server *s, const struct env_sender *who)
{
    if (who->kind == SENDER_PLAIN)
        s->keys->raft_plain_at = env_now(s->env);
}

uint64_t keys_asker(struct meta_server *s, const struct meta_op *op)
{
    struct env_sender who;

    if (fsm_level(s->fsm) < LEVEL_KEYS)
        return 0;
    if (op->kind == OP_INTERNAL)
        return s->keys->claims;
    if (op->n_waiters == 0 || op->kind != OP_MUTATION)
        return 0;
    env_sender(s->port, op->waiters[op->n_waiters - 1].peer, &who);
    /* Otherwise the next sender could claim the session, with access to the whole tree. */
    if (who.kind == SENDER_GONE && op->type == MSG_SESSION_OPEN)
        return KEY_OF_NOBODY;
    return key_of(&who);
}

uint32_t keys_limits(struct meta_server *s, uint64_t peer)
{
    const struct key_info *k;
    struct env_sender who;

    env_sender(s->port, peer, &who);
    k = client_key(s, &who);
    if (!k)
        return 0;
    return (k->flags & KEY_WRITE ? 0 : KEY_NO_WRITE) | (k->flags & KEY_ADMIN ? 0 : KEY_NO_ADMIN) | (k->root ? KEY_ONE_DIR : 0);
}

void keys_hide(struct meta_server *s, uint64_t peer, struct cluster_map *map)
{
    struct env_sender who;

    env_sender(s->port, peer, &who);
    map->has_keys = map->has_keys && who.kind != SENDER_CLIENT;
    map->has_snapshots = map->has_snapshots && who.kind != SENDER_CLIENT;
}

/* ---- who is connected without a key ---- */

static void add_text(char *text, size_t size, const char *fmt, ...) TC_PRINTF(3, 4);
static void add_text(char *text, size_t size, const char *fmt, ...)
{
    size_t n = strlen(text);
    va_list ap;

    if (n + 4 >= size)
        return;
    if (n)
        n += (size_t)snprintf(text + n, size - n, ", ");
    va_start(ap, fmt);
    (void)vsnprintf(text + n, size - n, fmt, ap);
    va_end(ap);
}

static void plain_servers(struct meta_server *s, char *text, size_t size)
{
    uint32_t n;
    const struct fsm_store *st = fsm_stores(s->fsm, &n);

    text[0] = '\0';
    if (s->keys->raft_plain_at && env_now(s->env) - s->keys->raft_plain_at < RAFT_PLAIN_NS)
        add_text(text, size, "a metadata server (it has no key file)");
    for (uint32_t i = 0; i < n; i++) {
        const struct meta_store *h = store_find_health(s, st[i].store);

        if (st[i].state != STORE_REPLACED && h && h->plain && store_up(s, st[i].store))
            add_text(text, size, "storage node %u (it has no key file)", st[i].node);
    }
}

static void plain_mounts(struct meta_server *s, enum plaintext next, char *text, size_t size)
{
    struct meta_session *x, *tmp;
    struct env_sender who;
    struct fsm_session f;
    bool unknown;

    HASH_ITER(hh, s->lead->sessions, x, tmp)
    {
        env_sender(s->port, x->peer, &who);
        if (session_silent(s, x) || !fsm_session(s->fsm, x->lease.id, &f))
            continue;
        /* It could not claim its session after the change. */
        unknown = who.kind == SENDER_GONE && f.state == FSM_SESSION_LIVE && !f.key && !x->key;
        if (unknown || (who.kind == SENDER_PLAIN && !(next == PLAINTEXT_LOOPBACK && address_is_loopback(who.address))))
            add_text(text, size, "mount %.*s%s", 100, f.client && f.client[0] ? f.client : "?", unknown ? " (when last seen)" : "");
    }
}

/* ---- KEY_ADMIN ---- */

static void answer(struct meta_server *s, struct waiter w, int status, struct key_admin_res *res)
{
    res->cluster = fsm_genesis(s->fsm)->name;
    server_reply(s, w.peer, w.id, MSG_KEY_ADMIN, status, &key_admin_res_schema, res);
}

static void refuse(struct meta_server *s, const struct request *q, int status, const char *fmt, ...) TC_PRINTF(4, 5);
static void refuse(struct meta_server *s, const struct request *q, int status, const char *fmt, ...)
{
    char text[1024];
    va_list ap;

    va_start(ap, fmt);
    (void)vsnprintf(text, sizeof text, fmt, ap);
    va_end(ap);
    answer(s, (struct waiter){q->peer, q->id}, status, &(struct key_admin_res){.text = wire_str_of(text)});
}

/* Returns the keys for display, with their last use, and with a note on directories that have been moved or deleted. */
static struct cluster_keys keys_shown(struct meta_server *s)
{
    struct cluster_keys l = *fsm_keys(s->fsm);
    struct key_info *items = wire_arena_alloc(&s->arena, (l.keys.n + 1) * sizeof *items);

    ASSERT(items);
    for (uint32_t i = 0; i < l.keys.n; i++) {
        struct key_info *k = &items[i];

        *k = l.keys.items[i];
        k->used = fsm_key_used(s->fsm, k->id);
        k->secret = rotation_secret_of(s, k);
        if (k->root)
            k->dir = fsm_path(s->fsm, k->root, k->dir, &s->arena);
    }
    l.keys.items = items;
    return l;
}

static void list(struct meta_server *s, const struct request *q)
{
    struct key_admin_res res = {.has_keys = true, .keys = keys_shown(s)};
    struct meta_session *x, *tmp;
    struct env_sender who;
    struct fsm_session f;
    char plain[1024], address[46];
    json_t *by_client = sessions_by_client(s);

    plain_servers(s, plain, sizeof plain);
    res.plain = wire_str_of(plain);
    res.secret = s->keys->secrets.numbers[0];
    res.behind.n = rotation_behind(s, &s->arena, &res.behind.items);
    res.uses.items = wire_arena_alloc(&s->arena, (HASH_COUNT(s->lead->sessions) + 1) * sizeof(struct key_use));
    ASSERT(res.uses.items);
    HASH_ITER(hh, s->lead->sessions, x, tmp)
    {
        struct key_use *u = &res.uses.items[res.uses.n];
        char *text = wire_arena_alloc(&s->arena, sizeof address);

        if (!text || !fsm_session(s->fsm, x->lease.id, &f) || (session_silent(s, x) && session_superseded(by_client, &f)))
            continue;
        env_sender(s->port, x->peer, &who);
        *u = (struct key_use){.key = who.kind > SENDER_PLAIN ? key_of(&who) : f.key, .client = wire_str_of(f.client ? f.client : ""),
                              .silent_ms = (env_now(s->env) - x->heard_at) / NS_PER_MS, .secret = x->secret};
        if (who.kind != SENDER_GONE)
            u->address = wire_str_of(strcpy(text, address_text(who.address, address)));
        res.uses.n++;
    }
    json_decref(by_client);
    answer(s, (struct waiter){q->peer, q->id}, 0, &res);
}

static bool name_is(const struct key_info *k, struct wire_str name)
{
    return k->name.n == name.n && memcmp(k->name.p, name.p, name.n) == 0;
}

/* Finds the newest key with that name. */
static struct key_info *find(struct cluster_keys *l, struct wire_str name)
{
    for (uint32_t i = l->keys.n; i > 0; i--) {
        if (name_is(&l->keys.items[i - 1], name))
            return &l->keys.items[i - 1];
    }
    return NULL;
}

static bool name_ok(struct wire_str name)
{
    for (uint32_t i = 0; i < name.n; i++) {
        if (!isalnum((unsigned char)name.p[i]) && !strchr("-_.@", name.p[i]))
            return false;
    }
    return name.n > 0 && name.n <= NAME_MAX_LEN && name.p[0] != '-';
}

/* Checks that every server supports the key list, which would otherwise be lost in transit. If it returns false, @q has been answered. */
static bool all_know(struct meta_server *s, const struct request *q, enum cluster_level level)
{
    const char *what = level == LEVEL_KEYS ? "keys" : "directory keys";
    uint32_t n;
    const struct fsm_store *st = fsm_stores(s->fsm, &n);
    int r;

    for (uint32_t i = 0; i < n; i++) {
        const struct meta_store *h = store_find_health(s, st[i].store);

        if (st[i].state != STORE_REPLACED && h && h->heard_at && h->level < level) {
            refuse(s, q, -TC_E_VERSION, "storage node %u runs an older version that does not support %s; upgrade it first",
                   st[i].node, what);
            return false;
        }
    }
    r = level_ask(s, level);
    if (r == -TC_E_VERSION)
        refuse(s, q, r, "metadata server %u is down or runs an older version that does not support %s; start or upgrade it first",
               level_blocked_by(s), what);
    else if (r < 0)
        refuse(s, q, -TC_E_AGAIN, "the cluster is still enabling key support; try again");
    return r == 0;
}

/* Removes the key that was revoked first. Returns false if none is revoked. */
static bool forget_oldest(struct cluster_keys *l)
{
    uint32_t at = UINT32_MAX;

    for (uint32_t i = 0; i < l->keys.n; i++) {
        if (l->keys.items[i].revoked && (at == UINT32_MAX || l->keys.items[i].revoked < l->keys.items[at].revoked))
            at = i;
    }
    if (at == UINT32_MAX)
        return false;
    memmove(&l->keys.items[at], &l->keys.items[at + 1], (l->keys.n - at - 1) * sizeof *l->keys.items);
    l->keys.n--;
    return true;
}

static bool is_full(const struct cluster_keys *l)
{
    struct buf *b = wire_encode(&cluster_keys_schema, l);
    bool full = l->keys.n == KEYS_MAX || b->len > LIST_BYTES_MAX;

    buf_unref(b);
    return full;
}

/* Checks that the requested directory is the root of a share. If it returns false, @q has been refused. */
static bool begins_share(struct meta_server *s, const struct request *q)
{
    const struct key_admin_req *req = q->msg;
    struct attr a;
    int n = (int)MIN(req->dir.n, 500U);

    if (req->dir.n >= PATH_MAX || fsm_getattr(s->fsm, 0, req->root, &s->arena, &a) < 0 || !S_ISDIR(a.mode) || a.nlink == 0)
        refuse(s, q, -TC_E_NOENT, "directory %.*s does not exist", n, req->dir.p);
    else if (!ino_share(req->root) || ino_share(a.parent))
        refuse(s, q, -TC_E_INVAL, "%.*s cannot be given its own key; choose a new directory", n, req->dir.p);
    else if (req->flags & KEY_ADMIN)
        refuse(s, q, -TC_E_INVAL, "--admin and --dir cannot be combined, because an administrator has access to the whole filesystem");
    else
        return true;
    return false;
}

/* A share that was created after a restore may have the number of one that the restore lost, and whose chunks the nodes still have. */
static uint64_t share_floor(struct meta_server *s, const struct cluster_keys *l, uint64_t root)
{
    uint64_t leap = fsm_bump_ino(s->fsm);

    for (uint32_t i = 0; i < l->keys.n; i++) {
        if (l->keys.items[i].root == root)
            return l->keys.items[i].floor;
    }
    return ino_count(root) >= leap ? leap : 0;
}

/* The change_*() functions modify the list @l, which has room for one more key. If they return NULL or false, @q has been refused. */
static struct key_info *change_add(struct meta_server *s, const struct request *q, struct cluster_keys *l)
{
    const struct key_admin_req *req = q->msg;
    struct key_info *k = find(l, req->name);
    uint64_t floor = req->root ? share_floor(s, l, req->root) : 0;

    if (!name_ok(req->name)) {
        refuse(s, q, -TC_E_INVAL, "a key name may contain only letters, digits and -_.@, and at most %d characters", NAME_MAX_LEN);
        return NULL;
    }
    if (k && !k->revoked) {
        refuse(s, q, -TC_E_EXIST, "key %.*s already exists; to issue a new key file for it, run `tercet key renew %.*s`",
               (int)k->name.n, k->name.p,
               (int)k->name.n, k->name.p);
        return NULL;
    }
    if (req->from.n > FROM_MAX_LEN || !addresses_ok(req->from)) {
        refuse(s, q, -TC_E_INVAL, "invalid --from=%.*s: expected addresses such as 10.0.3.0/24,10.0.4.7",
               (int)MIN(req->from.n, 200U), req->from.p);
        return NULL;
    }
    if (req->root && !begins_share(s, q))
        return NULL;
    while (is_full(l)) {
        if (!forget_oldest(l)) {
            refuse(s, q, -TC_E_LIMIT, "the key list is full (%u keys); revoke one first", l->keys.n);
            return NULL;
        }
    }
    /* A restored cluster does not know the IDs that were issued after its dump, and their key files must not match a new key. */
    l->last = MAX(l->last, server_time(s) / NS_PER_S) + 1 + env_random(s->env) % NUMBER_STEP;
    k = &l->keys.items[l->keys.n++];
    *k = (struct key_info){.id = l->last, .name = req->name, .newest = 1, .oldest = 1, .from = req->from,
                           .flags = req->flags & (KEY_WRITE | KEY_ADMIN | KEY_GOVERNANCE), .made = server_time(s), .root = req->root,
                           .dir = req->root ? req->dir : (struct wire_str){0}, .leap = fsm_bump_ino(s->fsm), .floor = floor};
    return k;
}

/* After a restore, the next generations may already have been issued and retired, so they are skipped. */
static uint32_t next_generation(struct meta_server *s, const struct key_info *k)
{
    if (k->leap == fsm_bump_ino(s->fsm))
        return k->newest + 1;
    return k->newest + GENERATION_LEAP + (uint32_t)(env_random(s->env) % (UINT64_C(3) * GENERATION_LEAP));
}

static struct key_info *change_one(struct meta_server *s, const struct request *q, struct cluster_keys *l)
{
    const struct key_admin_req *req = q->msg;
    struct key_info *k = find(l, req->name);
    int n = (int)MIN(req->name.n, 100U);

    if (!k || (k->revoked && req->op != KEY_REVOKE)) {
        refuse(s, q, -TC_E_NOENT, k ? "key %.*s was revoked; create a new one with `tercet key add`" : "there is no key %.*s",
               n, req->name.p);
        return NULL;
    }
    if (req->op == KEY_REVOKE) {
        k->revoked = k->revoked ? k->revoked : server_time(s);
    } else if (req->op == KEY_RENEW) {
        uint32_t next = next_generation(s, k);

        if (next > UINT16_MAX) {
            refuse(s, q, -TC_E_LIMIT, "key %.*s has been renewed too many times; revoke it and add a new one", n, req->name.p);
            return NULL;
        }
        k->newest = next;
        k->leap = fsm_bump_ino(s->fsm);
    } else {
        k->oldest = k->newest;
    }
    return k;
}

/* Returns a metadata server that is unresponsive, or 0. If it missed the change, it would keep accepting unauthenticated peers. */
static uint32_t member_away(struct meta_server *s)
{
    struct replica_status st;

    replica_get_status(s->replica, &st);
    for (unsigned i = 0; i < st.n_peers; i++) {
        if (!st.peers[i].self && st.peers[i].heard_ms > MEMBER_AWAY_MS)
            return st.peers[i].id;
    }
    return 0;
}

static bool change_plaintext(struct meta_server *s, const struct request *q, struct cluster_keys *l)
{
    const struct key_admin_req *req = q->msg;
    char text[900];

    if (req->plaintext > PLAINTEXT_NEVER) {
        refuse(s, q, -TC_E_INVAL, "expected never, loopback or everywhere");
        return false;
    }
    if (req->plaintext > l->plaintext && !req->force) {
        uint32_t away = member_away(s);

        plain_servers(s, text, sizeof text);
        plain_mounts(s, req->plaintext, text, sizeof text);
        if (text[0]) {
            refuse(s, q, -TC_E_BUSY, "refused: these are still connected without a key: %s. Use --force to disconnect them", text);
            return false;
        }
        if (away) {
            refuse(s, q, -TC_E_BUSY, "refused: metadata server %u does not respond, and would accept unauthenticated connections until it "
                   "learns of the change. Start it first, or use --force", away);
            return false;
        }
    }
    if (req->plaintext > l->plaintext && !claims_keep(s)) {
        refuse(s, q, -TC_E_AGAIN, "the metadata leader is busy; try again");
        return false;
    }
    l->plaintext = req->plaintext;
    return true;
}

static uint32_t sessions_of(struct meta_server *s, uint64_t key)
{
    struct fsm_session f;
    uint32_t n = 0;

    for (const struct meta_session *x = s->lead->sessions; x; x = x->hh.next)
        n += fsm_session(s->fsm, x->lease.id, &f) && f.key == key;
    return n;
}

/*
 * Proposes the key list again if a revoked key still has sessions, because each such entry ends some of them. Returns 1 if it has done so,
 * and 0 if none is left.
 */
static int revocation_continue(struct meta_server *s, void (*then)(struct meta_server *s, int status))
{
    struct cluster_keys l = *fsm_keys(s->fsm);

    s->keys->settled_term = fsm_keys_revoking(s->fsm) ? 0 : s->lead->term;
    if (s->keys->settled_term)
        return 0;
    l.version++;
    return proposal_submit(s, &s->lead->key_change, CMD_KEYS, &cluster_keys_schema, &l, then) < 0 ? -TC_E_AGAIN : 1;
}

/* Completes a revocation that has no requester, because an earlier leader began it or the log did not accept its next entry. */
static void revocation_resume(struct meta_server *s, int status)
{
    if (status == 0 && s->keys->settled_term != s->lead->term && !s->lead->key_change.in_flight)
        (void)revocation_continue(s, revocation_resume); /* or with the next tick */
}

static void applied(struct meta_server *s, int status)
{
    struct rights r = rights_now(s);
    const struct key_info *k = rights_key(&r, s->keys->key);
    struct key_admin_res res = {.ended = s->keys->ended};
    uint8_t value[ENV_KEY_BYTES];

    if (status == 0 && s->keys->op == KEY_REVOKE)
        status = revocation_continue(s, applied);
    if (status > 0)
        return;
    if (status == 0 && k) {
        res.has_key = true;
        res.key = *k;
        if (s->keys->op == KEY_ADD || s->keys->op == KEY_RENEW) {
            status = env_derive(s->env, k->id, k->newest, &res.secret, value);
            res.value = (struct wire_bin){value, status == 0 ? sizeof value : 0};
        }
    }
    answer(s, s->keys->waiter, status, &res);
    sodium_memzero(value, sizeof value);
}

static void propose(struct meta_server *s, const struct request *q, struct cluster_keys *l, const struct key_info *k)
{
    int r;

    l->version++;
    s->keys->op = ((const struct key_admin_req *)q->msg)->op;
    s->keys->waiter = (struct waiter){q->peer, q->id};
    s->keys->key = k ? k->id : 0;
    s->keys->ended = k && s->keys->op == KEY_REVOKE ? sessions_of(s, k->id) : 0;
    r = proposal_submit(s, &s->lead->key_change, CMD_KEYS, &cluster_keys_schema, l, applied);
    if (r < 0)
        refuse(s, q, r == -TC_E_BACKPRESSURE ? -TC_E_AGAIN : r, "%s", tc_strerror(r));
}

void key_admin(struct meta_server *s, const struct request *q)
{
    const struct key_admin_req *req = q->msg;
    struct cluster_keys l = *fsm_keys(s->fsm);
    struct key_info *items, *k = NULL;

    rotation_reload(s); /* A new key must come from the secret that the operator has just put first. */
    if (req->op == KEY_ROTATE && level_ask(s, LEVEL_SAFEGUARDS) == -TC_E_AGAIN) { /* Without the level, only this leader keeps track. */
        refuse(s, q, -TC_E_AGAIN, "the cluster is still raising its feature level; try again");
        return;
    }
    if (req->op == KEY_LIST || req->op == KEY_ROTATE) {
        list(s, q);
        return;
    }
    revocation_resume(s, 0); /* Another change could forget the revoked key, and its sessions would then stay. */
    if (s->lead->key_change.in_flight || s->keys->settled_term != s->lead->term) {
        refuse(s, q, -TC_E_AGAIN, "another key change is in progress; try again");
        return;
    }
    if (!env_keyed(s->env)) {
        refuse(s, q, -TC_E_NOENT, "the metadata leader has no key file; copy the cluster key to it from this server");
        return;
    }
    /* It must know whether they have keys, and support them. */
    if ((req->op == KEY_PLAINTEXT || req->op == KEY_ADD) && stores_unheard(s)) {
        refuse(s, q, -TC_E_AGAIN, "the newly elected leader has not heard from all storage nodes yet; try again");
        return;
    }
    if (!all_know(s, q, req->root ? LEVEL_SHARES : LEVEL_KEYS))
        return;
    items = wire_arena_alloc(&s->arena, (l.keys.n + 1) * sizeof *items);
    ASSERT(items);
    if (l.keys.n)
        memcpy(items, l.keys.items, l.keys.n * sizeof *items);
    l.keys.items = items;
    if (req->op == KEY_PLAINTEXT) {
        if (change_plaintext(s, q, &l))
            propose(s, q, &l, NULL);
        return;
    }
    if (req->op < KEY_ADD || req->op > KEY_FINISH) {
        refuse(s, q, -TC_E_INVAL, "the metadata leader runs an older version that does not support this operation");
        return;
    }
    k = req->op == KEY_ADD ? change_add(s, q, &l) : change_one(s, q, &l);
    if (k && (req->op == KEY_ADD || req->op == KEY_RENEW))
        rotation_issued(s, k, req->op == KEY_ADD);
    if (k)
        propose(s, q, &l, k);
}

void keys_tick(struct meta_server *s)
{
    struct meta_session *x, *tmp;
    char text[RIGHTS_TEXT_MAX];
    struct env_sender who;
    struct rights r;

    if (!state_known(s)) /* A new server must not decide yet, and one whose state is being rebuilt continues as before. */
        return;
    rotation_tick(s);
    if (server_ready(s) && !fsm_loading(s->fsm))
        revocation_resume(s, 0);
    r = rights_now(s);
    env_open_to(s->env, r.plaintext == PLAINTEXT_EVERYWHERE);
    if (r.plaintext == PLAINTEXT_NEVER)
        env_keys_only(s->env);
    if (r.plaintext == s->keys->plaintext || !s->lead)
        return;
    s->keys->plaintext = r.plaintext;
    HASH_ITER(hh, s->lead->sessions, x, tmp)
    { /* Recalls contain file names, so they must not go to a peer that is no longer admitted. */
        env_sender(s->port, x->peer, &who);
        if (who.kind == SENDER_PLAIN && rights_admit(&r, &who, text) < 0)
            x->peer = 0;
    }
}
