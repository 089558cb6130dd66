/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The simulated operator who creates, renews and revokes keys for `sim --keys`. Like the nemesis, it inspects the state that the metadata
 * servers have applied, and repeats each command until it has taken effect. Commands may therefore arrive late, twice or never. For that
 * reason a name is never reused for a second key, and a client switches to the newest generation of its key that is visible.
 */
#include "sim/keyring.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include <uthash.h>

#include "common/auth/rights.h"
#include "common/wire/map.h"
#include "meta/fsm/fsm.h"
#include "sim/workloads/guests.h"

enum { GUESTS_MAX = 10, TICK_MS = 50, SHARE_NONCE = 0x5ba9e };

struct asked { /* a request of a guest */
    struct {
        uint64_t id;
        uint32_t guest, server;
    } key;
    bool in_vain; /* Each time the request arrived, the server knew that the key was revoked. */
    UT_hash_handle hh;
};

struct keyring {
    struct cluster *c;
    struct sim_rng rng;
    struct guest guests[GUESTS_MAX];
    unsigned n_guests;
    uint64_t say_at, next_guest_at, never_at;
    uint64_t switch_at[CLIENTS_MAX]; /* when to switch to the newest generation; 0 if no switch is pending */
    uint32_t shown[CLIENTS_MAX];     /* the generation in use; 0 without a key */
    uint64_t version; /* of the newest key list seen so far; a restarting server shows an older one */
    /* A session of the operator, which creates the share. */
    struct sim_node *node;
    struct env *env;
    struct net_port *ports[MEMBERS_MAX];
    uint64_t share, session, nonce, id;
    struct asked *asked;
    struct wire_arena arena;
    bool said; /* No command remains to be sent. */
};

static uint64_t some(struct keyring *k, uint64_t min_ms, uint64_t max_ms)
{
    return sim_now(k->c->s) + (min_ms + sim_below(&k->rng, max_ms - min_ms + 1)) * NS_PER_MS;
}

/* ---- what servers know ---------------------------------------------------------------------------- */

static struct fsm *fsm_of(const struct member *m)
{
    struct fsm *f = m->server && !sim_node_crashed(m->node) ? meta_server_fsm(m->server) : NULL;

    return f && fsm_formatted(f) && memcmp(fsm_genesis(f)->cluster.p, "simulatedcluster", 16) == 0 ? f : NULL;
}

/* Returns the state machine of the metadata server that has applied the most entries. */
static struct fsm *newest(struct cluster *c)
{
    struct fsm *f = NULL;
    uint64_t best = 0;

    for (unsigned i = 0; i < c->n_members; i++) {
        struct fsm *x = fsm_of(&c->members[i]);

        if (x && c->members[i].in && (!f || meta_server_applied(c->members[i].server) > best)) {
            f = x;
            best = meta_server_applied(c->members[i].server);
        }
    }
    return f;
}

const struct cluster_keys *keyring_list(struct cluster *c)
{
    struct fsm *f = newest(c);

    return f ? fsm_keys(f) : NULL;
}

const struct key_info *keyring_find(const struct cluster_keys *l, const char *name)
{
    for (uint32_t i = l ? l->keys.n : 0; i > 0; i--) {
        const struct key_info *k = &l->keys.items[i - 1];

        if (k->name.n == strlen(name) && memcmp(k->name.p, name, k->name.n) == 0)
            return k;
    }
    return NULL;
}

static const struct cluster_keys *list_at(struct cluster *c, const struct sim_node *node)
{
    for (unsigned i = 0; i < c->n_members; i++)
        if (c->members[i].node == node)
            return fsm_of(&c->members[i]) ? fsm_keys(fsm_of(&c->members[i])) : NULL;
    for (unsigned i = 0; i < c->opt.n_store; i++)
        if (c->stores[i].node == node && c->stores[i].server && storage_server_map(c->stores[i].server))
            return &storage_server_map(c->stores[i].server)->keys.list;
    return NULL;
}

static struct guest *guest_at(struct keyring *k, const struct sim_node *node)
{
    for (unsigned i = 0; i < k->n_guests; i++)
        if (k->guests[i].cl.node == node)
            return &k->guests[i];
    return NULL;
}

static struct asked *asked_get(struct keyring *k, const struct guest *g, const struct sim_node *server, uint64_t id, bool make)
{
    struct asked *a, probe;

    memset(&probe, 0, sizeof probe); /* padding is part of the key */
    probe.key.id = id;
    probe.key.guest = g->cl.index;
    probe.key.server = sim_node_index(server);
    HASH_FIND(hh, k->asked, &probe.key, sizeof probe.key, a);
    if (a || !make)
        return a;
    a = tc_calloc(1, sizeof *a);
    a->key = probe.key;
    a->in_vain = true;
    HASH_ADD(hh, k->asked, key, sizeof a->key, a);
    return a;
}

void keyring_arrived(struct cluster *c, struct sim_node *from, struct sim_node *to, const struct wire_header *h)
{
    struct keyring *k = c->keyring;
    const struct key_info *key;
    struct guest *g;
    struct asked *a;

    if (!k)
        return;
    if (h->kind == WIRE_REQUEST && (g = guest_at(k, from))) {
        key = keyring_find(list_at(c, to), g->name);
        a = asked_get(k, g, to, h->id, true);
        a->in_vain = a->in_vain && key && key->revoked;
    } else if (h->kind == WIRE_REPLY && h->status == 0 && (g = guest_at(k, to))) {
        a = asked_get(k, g, from, h->id, false);
        if (a && a->in_vain)
            cluster_fail(c, "%s answered a %s of %s, whose key it knew to be revoked", sim_node_host(from), msg_name(h->type), g->name);
    }
}

/* ---- the share ------------------------------------------------------------------------------------ */

static void on_share_msg(void *arg, uint64_t peer, struct buf *head, struct buf *payload)
{
    struct keyring *k = arg;
    struct session_open_res res;
    struct wire_header h;
    struct slice body;

    (void)peer;
    (void)payload;
    if (wire_check_frame(slice_of(head->data, head->len), &h, &body) < 0 || h.kind != WIRE_REPLY)
        return;
    if (h.type == MSG_SESSION_OPEN && h.status == 0 && wire_decode(body, &session_open_res_schema, &k->arena, &res) == 0)
        k->session = res.session;
    if (tc_error_from_wire(h.status) == -TC_E_SESSION_EXPIRED || tc_error_from_wire(h.status) == -TC_E_SESSION_UNKNOWN) {
        k->session = 0;
        k->nonce++;
    }
}

static void share_say(struct keyring *k)
{
    struct session_open_req open = {.has_ctx = true, .nonce = k->nonce, .client = wire_str_of("operator"), .root = wire_str_of("/"),
                                    .level = LEVEL_NOW};
    struct make_req make = {.ctx = {.session = k->session, .incarnation = 1, .seq = 1}, .has_ctx = true, .parent = INO_ROOT,
                            .name = wire_str_of("share"), .mode = S_IFDIR | 0755, .excl = true, .share = true};

    for (unsigned i = 0; i < k->c->n_members; i++) {
        struct wire_header h = {.kind = WIRE_REQUEST, .type = k->session ? MSG_MAKE : MSG_SESSION_OPEN, .id = ++k->id};

        if (!k->ports[i])
            ASSERT(env_connect(k->env, k->c->members[i].endpoint, on_share_msg, k, &k->ports[i]) == 0);
        (void)env_send(k->ports[i], 0, k->session ? wire_encode_frame(&h, &make_req_schema, &make) :
                                                    wire_encode_frame(&h, &session_open_req_schema, &open), NULL);
    }
}

static bool share_look(struct keyring *k)
{
    struct fsm *f = newest(k->c);
    struct attr a;

    wire_arena_reset(&k->arena);
    if (!k->share && f && fsm_lookup(f, 0, INO_ROOT, wire_str_of("share"), &k->arena, &a, NULL) == 0)
        k->share = a.ino;
    return k->share;
}

/* ---- clients that stay ---------------------------------------------------------------------------- */

void keyring_show(struct sim_node *node, uint64_t key, uint32_t generation)
{
    sim_node_set_key(node, (struct env_sender){.kind = SENDER_CLIENT, .key = key, .generation = generation});
    sim_net_reset(node);
}

/* Advances the key of client @i. Returns true if the command @req has to be sent for it. */
static bool client_tick(struct keyring *k, unsigned i, const struct cluster_keys *l, char name[16], struct key_admin_req *req)
{
    const struct key_info *key;

    snprintf(name, 16, "c%u", i);
    key = keyring_find(l, name);
    *req = (struct key_admin_req){.op = KEY_ADD, .name = wire_str_of(name), .flags = KEY_WRITE | KEY_GOVERNANCE};
    if (!key)
        return true;
    if (k->shown[i] < key->newest && !k->switch_at[i])
        k->switch_at[i] = some(k, 0, 1500);
    if (k->switch_at[i] && (k->switch_at[i] <= sim_now(k->c->s) || (k->shown[i] && k->shown[i] < key->oldest))) {
        k->switch_at[i] = 0;
        k->shown[i] = key->newest;
        keyring_show(k->c->clients[i].node, key->id, key->newest);
        cluster_log(k->c, "client %u uses its key, generation %u", i, key->newest);
    }
    req->op = KEY_FINISH;
    return k->shown[i] == key->newest && key->oldest < key->newest;
}

static bool all_show(const struct keyring *k)
{
    for (unsigned i = 0; i < k->c->opt.n_client; i++)
        if (!k->shown[i])
            return false;
    return true;
}

static bool clients_tick(struct keyring *k, const struct cluster_keys *l, char name[16], struct key_admin_req *req)
{
    bool say = false;
    struct key_admin_req one;
    char its[16];

    for (unsigned i = 0; i < k->c->opt.n_client; i++) {
        if (client_tick(k, i, l, its, &one) && !say) {
            say = true;
            *req = one;
            req->name = wire_str_of(strcpy(name, its));
        }
    }
    if (say || !all_show(k))
        return say;
    if (!k->never_at)
        k->never_at = some(k, 0, 2000);
    if (l->plaintext != PLAINTEXT_NEVER) {
        *req = (struct key_admin_req){.op = KEY_PLAINTEXT, .plaintext = PLAINTEXT_NEVER};
        return k->never_at <= sim_now(k->c->s);
    }
    if (k->c->stopping || sim_below(&k->rng, 40) || !k->c->opt.n_client)
        return false;
    snprintf(name, 16, "c%u", (unsigned)sim_below(&k->rng, k->c->opt.n_client));
    *req = (struct key_admin_req){.op = KEY_RENEW, .name = wire_str_of(name)};
    return true;
}

/* ---- guests --------------------------------------------------------------------------------------- */

static void guest_new(struct keyring *k)
{
    struct guest *g = &k->guests[k->n_guests];

    snprintf(g->name, sizeof g->name, "guest%u", k->n_guests);
    g->kind = (enum guest_kind)sim_below(&k->rng, GUEST_KINDS);
    if (g->kind == GUEST_OF_SHARE && !k->share)
        g->kind = GUEST_WRITER;
    g->cl = (struct client){.c = k->c, .index = 100 + k->n_guests++, .node = sim_node_new(k->c->s, g->name)};
}

/* Called when the revocation is seen. From here on, no operation of the guest may take effect. */
static void guest_ends(struct keyring *k, struct guest *g)
{
    struct attr a;

    g->kill_at = some(k, 200, 3000);
    cluster_log(k->c, "the key of %s is revoked", g->name);
    if (g->dir && fsm_getattr(newest(k->c), 0, g->dir, &k->arena, &a) == 0) {
        g->mtime = a.mtime;
        g->nlink = a.nlink;
    }
}

static bool guest_tick(struct keyring *k, struct guest *g, const struct cluster_keys *l, struct key_admin_req *req)
{
    const struct key_info *key = keyring_find(l, g->name);

    if (g->gone)
        return false;
    *req = (struct key_admin_req){.op = KEY_ADD, .name = wire_str_of(g->name), .flags = g->kind == GUEST_READER ? 0 : KEY_WRITE};
    if (g->kind == GUEST_OF_SHARE) {
        req->root = k->share;
        req->dir = wire_str_of("/share");
    }
    if (!key) {
        g->gone = k->c->stopping; /* If the key is still created, nobody uses it. */
        return !g->gone;
    }
    if (!g->revoke_at) {
        g->revoke_at = some(k, 50, 4000);
        guest_boot(g, key->id);
    }
    if (key->revoked && !g->kill_at)
        guest_ends(k, g);
    if (g->kill_at && g->kill_at <= sim_now(k->c->s))
        guest_kill(g);
    *req = (struct key_admin_req){.op = KEY_REVOKE, .name = wire_str_of(g->name)};
    return !key->revoked && (g->revoke_at <= sim_now(k->c->s) || k->c->stopping);
}

static bool guests_tick(struct keyring *k, const struct cluster_keys *l, struct key_admin_req *req)
{
    struct key_admin_req one;
    bool say = false;

    if (!k->c->stopping && k->n_guests < GUESTS_MAX && k->next_guest_at <= sim_now(k->c->s)) {
        k->next_guest_at = some(k, 100, 3000);
        guest_new(k);
    }
    for (unsigned i = 0; i < k->n_guests; i++) {
        if (guest_tick(k, &k->guests[i], l, &one) && !say) {
            say = true;
            *req = one;
        }
    }
    return say;
}

static bool guests_gone(const struct keyring *k)
{
    for (unsigned i = 0; i < k->n_guests; i++)
        if (!k->guests[i].gone)
            return false;
    return true;
}

/* --------------------------------------------------------------------------------------------------- */

static void on_tick(void *arg)
{
    struct keyring *k = arg;
    struct cluster *c = k->c;
    const struct cluster_keys *l = keyring_list(c);
    struct key_admin_req req, other;
    bool say, more;
    char name[16];

    if (c->failed)
        return;
    if (l && l->version >= k->version) {
        k->version = l->version;
        if (!share_look(k) && k->say_at <= sim_now(c->s))
            share_say(k);
        say = clients_tick(k, l, name, &req);
        more = guests_tick(k, l, &other);
        k->said = c->stopping && !say && !more && all_show(k) && l->plaintext == PLAINTEXT_NEVER && guests_gone(k);
        if ((say || more) && k->say_at <= sim_now(c->s)) {
            cluster_say_key(c, say && (!more || sim_below(&k->rng, 2)) ? &req : &other);
            k->say_at = some(k, 100, 700);
        }
    }
    if (!k->said)
        sim_at(c->s, sim_now(c->s) + TICK_MS * NS_PER_MS, on_tick, k);
}

static void keyring_free(struct cluster *c)
{
    struct keyring *k = c->keyring;
    struct asked *a, *tmp;

    if (!k)
        return;
    for (unsigned i = 0; i < k->n_guests; i++)
        guest_kill(&k->guests[i]);
    a = k->asked;
    HASH_CLEAR(hh, k->asked);
    for (; a; a = tmp) {
        tmp = a->hh.next;
        free(a);
    }
    for (unsigned i = 0; i < c->n_members; i++)
        env_port_close(k->ports[i]);
    sim_node_kill(k->node);
    wire_arena_fini(&k->arena);
    free(TAKE(c->keyring));
}

void keyring_start(struct cluster *c)
{
    struct keyring *k;

    if (!c->opt.keys)
        return;
    k = c->keyring = tc_calloc(1, sizeof *k);
    k->c = c;
    c->keyring_end = keyring_free;
    k->rng = sim_stream(c->opt.seed, 0x4e75, 0);
    k->nonce = SHARE_NONCE;
    k->node = sim_node_new(c->s, "keyring");
    keyring_server(c, k->node);
    k->env = sim_node_boot(k->node);
    sim_at(c->s, sim_now(c->s), on_tick, k);
}

/* ---- at the end ----------------------------------------------------------------------------------- */

static bool all_said(struct cluster *c)
{
    return c->keyring->said;
}

/* Returns whether all servers of the cluster have the newest key list. */
static bool all_know(struct cluster *c)
{
    const struct cluster_keys *l = keyring_list(c), *its;

    for (unsigned i = 0; i < c->n_members + c->opt.n_store; i++) {
        struct member *m = i < c->n_members ? &c->members[i] : NULL;

        its = list_at(c, m ? m->node : c->stores[i - c->n_members].node);
        if ((!m || m->in) && (!l || !its || its->version != l->version || its->keys.n != l->keys.n || its->plaintext != l->plaintext))
            return false;
    }
    return true;
}

static void verify_main(struct actor *a)
{
    struct keyring *k = a->arg;
    struct attr at;

    if (!actor_ready(a))
        return;
    for (unsigned i = 0; i < k->n_guests && !a->c->failed; i++) {
        struct guest *g = &k->guests[i];

        if (!g->dir || !newest(a->c))
            continue;
        if (g->mtime && (fsm_getattr(newest(a->c), 0, g->dir, &k->arena, &at) < 0 || at.mtime != g->mtime || at.nlink != g->nlink))
            cluster_fail(a->c, "the directory of %s changed after its key was revoked", g->name);
        else if (g->cells)
            guest_verify(a, g, g->kind == GUEST_OF_SHARE ? k->share : INO_ROOT);
    }
}

static bool actors_ended(struct cluster *c)
{
    for (unsigned i = 0; i < c->n_actors; i++)
        if (!c->actors[i]->done)
            return false;
    return true;
}

bool keyring_verify(struct cluster *c)
{
    if (!c->keyring || c->failed)
        return !c->failed;
    if (!cluster_run(c, sim_now(c->s) + c->opt.settle_ns, all_said))
        cluster_fail(c, "what is to be said about keys is never done");
    else if (!cluster_run(c, sim_now(c->s) + c->opt.settle_ns, all_know))
        cluster_fail(c, "servers have different lists of keys");
    if (c->failed || !c->opt.n_client)
        return !c->failed;
    actor_new(&c->clients[0], verify_main, c->keyring);
    if (!cluster_run(c, sim_now(c->s) + c->opt.settle_ns, actors_ended))
        cluster_fail(c, "what guests wrote cannot be read");
    return !c->failed;
}
