/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Message ports (listening or connected ZeroMQ sockets) that authenticate and encrypt. Each wraps a plaintext port of os_net.c, and
 * maintains a TLS session ("link") with each peer.
 *
 * A connected port has one peer. During the handshake it holds back outgoing messages, as it does while it first connects.
 *
 *   PLAIN ◄──(the peer has no key, and plaintext is allowed)── HANDSHAKE ──► KEYED
 *     └──────────────────────── trial with the current key ──────────────────►┘
 *
 * A RESET frame, with which the peer says that it does not know the link, leads back to HANDSHAKE. In PLAIN and KEYED, a "trial" handshake
 * tests a new key while traffic continues.
 *
 * A listening port identifies its peers by ZeroMQ's routing IDs. The peer number that upper layers reply to also identifies the link, so an
 * attacker who injects a handshake into someone else's TCP connection receives none of that peer's replies. The port tells the upper layers
 * who sent a message, and delivers plaintext too, leaving it to them to refuse it. It limits the incomplete handshakes and the links per
 * client key, and probes silent peers.
 *
 * TLS allows no gaps, so a message is encrypted only when the send queue has room for it. If sending fails anyway, the connection is gone,
 * and the link is freed too. When the key file changes, a server ends the links whose secret is gone, and connected ports try the new key.
 */
#include <stdio.h>
#include <string.h>

#include <sodium.h>
#include <utlist.h>

#include "common/auth/own_key.h"
#include "common/auth/rights.h"
#include "common/base/log.h"
#include "common/base/steps.h"
#include "common/env/os_keys.h"
#include "common/wire/wire.h"

#define HELD_MAX 64
#define HELLO_AGAIN_NS (500 * NS_PER_MS)
#define HELLO_AGAIN_MAX_NS (2 * NS_PER_S)
#define SOON_NS (20 * NS_PER_MS)  /* while a connection is being made */
#define NO_PEER_NS (100 * NS_PER_MS) /* Without a connection, sends start a handshake this rarely, because each costs a key pair. */
#define OLDER_NS NS_PER_S         /* A connected peer that ignores HELLO for this long is an older release. */
#define TRIAL_NS (10 * NS_PER_S)  /* the interval between trials, in plaintext or with an old key */
#define NOT_LET_IN_NS (5 * NS_PER_S)
#define SILENT_NS NS_PER_S        /* A peer that has not replied for this long may be gone without closing the connection. */
#define TOLD_NS (60 * NS_PER_S)
#define SWEEP_NS (30 * NS_PER_S)  /* Peers that have been silent for this long are probed. */
#define SHAKE_NS (5 * NS_PER_S)   /* for the second half of a handshake */
#define SHAKING_MAX 256           /* incomplete handshakes, about 20 MiB; anyone can replay a recorded HELLO */
#define SHAKING_OF_ADDRESS 64     /* so that one address cannot crowd out the others */
#define PLAIN_MAX 8192            /* plaintext peers whose addresses are remembered */
#define OF_KEY_MAX 256            /* links with one client's key */
#define NUMBER_SHIFT 33           /* The bits below hold os_net.c's number for the peer. */
#define RAW_PEER ((UINT64_C(1) << NUMBER_SHIFT) - 1)

struct peer {
    uint64_t raw;
    struct os_link now, next; /* While `next` is in its handshake, the peer is in the port's `shaking` list. */
    uint64_t number;          /* identifies the link `now` */
    struct peer *earlier, *later;
    uint64_t heard_at;
    uint8_t address[16];
    UT_hash_handle hh;
};

struct secure_port {
    struct net_port base;
    struct os_keys *keys;
    struct net_port *raw;
    bool listens, closed;
    net_on_msg_fn *fn;
    void *arg;
    struct env_timer timer; /* connected: the next try; listening: the next sweep */
    struct env_task end, report_reset, moved;
    struct secure_port *prev, *next_port;
    /* listening */
    struct peer *peers;
    struct peer *shaking; /* peers with an incomplete handshake, oldest first */
    uint32_t n_shaking;
    uint64_t numbers;
    struct os_unauth *unauth; /* NULL while plaintext is allowed from everywhere */
    /* connected */
    struct os_link now, next;
    bool plain;
    bool holds_nothing;
    bool key_refused;   /* The last handshake failed because the peer has a different key. */
    uint64_t asked_at;  /* first HELLO without an answer; 0: none */
    uint64_t not_until; /* After a refusal, no HELLO is sent before this time. */
    uint64_t unsent_at; /* when a HELLO last found no connection */
    uint64_t hold_until;
    uint64_t awaited_since; /* the first request since the peer was last heard; 0: none */
    struct {
        struct buf *head, *payload;
    } held[HELD_MAX];
    uint32_t n_held;
    uint64_t held_bytes; /* of their payloads */
    char endpoint[256];
};

static struct secure_port *port_of(struct net_port *p)
{
    return container_of(p, struct secure_port, base);
}

static uint64_t now_of(const struct secure_port *p)
{
    return env_now(p->base.env);
}

static void deliver(struct secure_port *p, uint64_t peer, struct buf *head, struct buf *payload)
{
    struct wire_header h;

    if (os_env_of(p->base.env)->measured && wire_peek_header(slice_of(head->data, head->len), &h))
        step_rename(h.kind == WIRE_REPLY ? STEP_REPLY : STEP_REQUEST, msg_name(h.type));
    if (!p->closed)
        p->fn(p->arg, peer, head, payload);
}

/* ---- connected ports: messages that are held back ---- */

static void held_drop(struct secure_port *p)
{
    for (uint32_t i = 0; i < p->n_held; i++) {
        buf_unref(p->held[i].head);
        buf_unref(p->held[i].payload);
    }
    p->n_held = 0;
    p->held_bytes = 0;
}

/* Held messages have a window of their own, because the handshake needs that of the raw port. */
static bool has_room(struct secure_port *p)
{
    return p->plain || p->now.tls ? os_net_has_room(p->raw, 0) : p->held_bytes < p->keys->env->opt.window_bytes;
}

static int send_now(struct secure_port *p, struct buf *head, struct buf *payload);

/* Sends the messages that were held back, for which the window has had room, or drops them if they have waited too long. */
static void held_flush(struct secure_port *p)
{
    uint32_t n = now_of(p) < p->hold_until + HELD_GRACE_NS ? p->n_held : 0;

    for (uint32_t i = 0; i < n; i++)
        (void)send_now(p, buf_ref(p->held[i].head), p->held[i].payload ? buf_ref(p->held[i].payload) : NULL);
    held_drop(p);
}

/* ---- connected ports: the handshake ---- */

static void try_at(struct secure_port *p, uint64_t at)
{
    env_timer_set(p->base.env, &p->timer, at);
}

static void hello(struct secure_port *p)
{
    uint64_t now = now_of(p);

    if (now < p->not_until || own_key()->n == 0)
        return;
    if (os_net_send(p->raw, 0, link_connect(&p->next, p->keys), NULL) < 0) {
        link_free(&p->next); /* There is no connection yet. */
        p->unsent_at = now;
        try_at(p, now + (now < p->hold_until ? SOON_NS : HELLO_AGAIN_NS));
        return;
    }
    p->asked_at = p->asked_at ? p->asked_at : now;
    if (now >= p->asked_at + SILENT_NS)
        os_net_doubt(p->raw);
    /* Each HELLO abandons the previous handshake, so at a fixed interval a peer that is slower than that could never complete one. */
    try_at(p, now + MIN(MAX(now - p->asked_at, HELLO_AGAIN_NS), HELLO_AGAIN_MAX_NS));
}

static void go_plain(struct secure_port *p)
{
    link_free(&p->next);
    p->plain = true;
    p->asked_at = 0;
    try_at(p, now_of(p) + TRIAL_NS);
    held_flush(p);
}

/* Records why authentication failed, and logs it at a limited rate. @text is NULL if the reason is already recorded. */
static void tell_why(struct secure_port *p, const char *text)
{
    uint64_t now = now_of(p);

    if (text)
        own_key_refused(text);
    if (p->keys->told_at && now - p->keys->told_at < TOLD_NS)
        return;
    p->keys->told_at = now;
    LOG_WARN("net", "authentication failed; retrying", "endpoint=%s why=\"%s\"", p->endpoint, own_key_refusal());
}

/* Handles a handshake that the peer has rejected or ignored. */
static void not_taken(struct secure_port *p, enum link_why why)
{
    char text[1024];

    link_free(&p->next);
    p->asked_at = 0;
    p->key_refused = why == WHY_WRONG_KEY;
    if (why == WHY_WRONG_KEY)
        os_net_doubt(p->raw);
    if (why == WHY_OLDER)
        snprintf(text, sizeof text,
                 "the server at %s runs an older version that does not support keys; use key=none to connect in plaintext",
                 p->endpoint);
    else if (why == WHY_NO_KEY)
        snprintf(text, sizeof text, "the server at %s has no key; copy the cluster key to it, or use key=none to connect in plaintext",
                 p->endpoint);
    else
        snprintf(text, sizeof text,
                 "the key in %s is not accepted by the cluster at %s: it belongs to another cluster, or the cluster's secret was replaced",
                 own_key_path(), p->endpoint);
    if (p->plain || p->now.tls) { /* a trial */
        if (why == WHY_WRONG_KEY)
            tell_why(p, text);
        try_at(p, now_of(p) + TRIAL_NS);
    } else if (why != WHY_WRONG_KEY && os_keys_may_plain(p->keys)) {
        go_plain(p);
    } else {
        tell_why(p, text);
        held_drop(p);
        p->not_until = now_of(p) + NOT_LET_IN_NS;
        try_at(p, p->not_until);
    }
}

bool os_port_key_refused(struct net_port *port)
{
    return port->env->ops->connect == os_secure_connect && port_of(port)->key_refused;
}

static void on_try(struct env_timer *t)
{
    struct secure_port *p = container_of(t, struct secure_port, timer);
    bool stands = os_net_stands(p->raw);

    if (p->closed || (p->now.tls && p->now.version == p->keys->version && !p->next.tls))
        return;
    if (!stands)
        p->asked_at = 0;
    if (p->asked_at && now_of(p) - p->asked_at >= OLDER_NS && (p->plain || p->now.tls || os_keys_may_plain(p->keys)))
        not_taken(p, WHY_OLDER);
    else
        hello(p);
}

/* Stops using the current link or plaintext, and holds messages back until a handshake with the current key succeeds. */
static void hold_for_key(struct secure_port *p)
{
    link_free(&p->now);
    p->plain = false;
    p->hold_until = now_of(p) + OS_ENV_HOLD_MS * NS_PER_MS;
    if (!p->next.tls)
        try_at(p, now_of(p));
}

/*
 * One server has accepted this client's current key, so every legitimate server will. One that does not may have been compromised before
 * the secret was replaced, and must receive nothing more under the previous key.
 */
static void old_links_end(struct os_keys *k)
{
    struct secure_port *p;

    DL_FOREACH2(k->ports, p, next_port)
    {
        if (!p->closed && !p->listens && p->now.tls && p->now.version != k->version)
            hold_for_key(p);
    }
}

static void link_ready(struct secure_port *p)
{
    link_free(&p->now);
    p->now = p->next;
    p->next = (struct os_link){0};
    p->plain = p->key_refused = false;
    p->asked_at = 0;
    env_timer_cancel(p->base.env, &p->timer);
    if (p->now.version == p->keys->version && !own_key()->lines[0].server)
        old_links_end(p->keys);
    held_flush(p);
}

static void on_shake(struct secure_port *p, const struct link_head *h)
{
    struct buf *answer;
    enum secure_state s = link_handshake(&p->next, p->keys, h, &answer);

    if (answer)
        (void)os_net_send(p->raw, 0, answer, NULL); /* If it is lost, the peer answers the next message with RESET. */
    if (s == SECURE_FAILED)
        not_taken(p, WHY_WRONG_KEY);
    else if (s == SECURE_READY)
        link_ready(p);
}

/* Starts a new handshake after either side has ended the link. */
static void begin_anew(struct secure_port *p)
{
    link_free(&p->now);
    p->hold_until = now_of(p) + OS_ENV_HOLD_MS * NS_PER_MS;
    hello(p);
    env_defer(p->base.env, &p->report_reset);
}

static void report_reset(struct env_task *t)
{
    struct secure_port *p = container_of(t, struct secure_port, report_reset);

    if (p->base.on_reset)
        p->base.on_reset(p->arg);
}

/* The port has moved to another address, so what it has learned about its peer no longer holds. */
static void on_moved(struct env_task *t)
{
    struct secure_port *p = container_of(t, struct secure_port, moved);

    link_free(&p->next);
    p->plain = own_key()->n == 0;
    p->asked_at = p->not_until = p->awaited_since = 0;
    begin_anew(p);
}

static void on_raw_reset(void *arg)
{
    struct secure_port *p = arg;

    env_defer(p->base.env, &p->moved); /* This is called from inside a send. */
}

/*
 * A frame's kind is not authenticated, so an attacker can relabel a reply as a refusal. Every reply has zero bytes in its header, and
 * therefore fails this test.
 */
static bool is_text(const struct buf *b)
{
    for (uint32_t i = 0; i < b->len; i++) {
        if (b->data[i] < ' ')
            return false;
    }
    return true;
}

static void on_refused(struct secure_port *p, const struct link_head *h)
{
    char text[RIGHTS_TEXT_MAX];
    struct buf *b = NULL, *none;

    if (link_decrypt(&p->now, p->keys, h, NULL, &b, &none) < 0 || !is_text(b)) {
        buf_unref(b);
        begin_anew(p);
        return;
    }
    snprintf(text, sizeof text, "%.*s", (int)b->len, (const char *)b->data);
    buf_unref(b);
    link_free(&p->now);
    own_key_refused(text);
    tell_why(p, NULL);
    p->not_until = now_of(p) + NOT_LET_IN_NS;
    try_at(p, p->not_until);
}

static void on_opened(void *port, uint64_t conn, struct buf *head, struct buf *payload)
{
    struct secure_port *p = port;

    if (payload)
        deliver(p, 0, head, payload);
    else if (p->now.tls && p->now.conn == conn)
        begin_anew(p);
}

static void on_encrypted_answer(struct secure_port *p, const struct link_head *h, struct buf *payload)
{
    uint8_t key[ENV_KEY_BYTES];
    struct buf *head = NULL, *plain = NULL;

    if (link_decrypt_head(&p->now, h, payload != NULL, &head, key) < 0) {
        begin_anew(p);
    } else if (!payload) {
        deliver(p, 0, head, NULL);
    } else if (!payload_open_later(p->keys, (struct payload_waiter){on_opened, p, h->conn}, head, payload, key)) {
        plain = payload_open(p->keys, head, payload, key);
        on_opened(p, h->conn, head, plain);
    }
    sodium_memzero(key, sizeof key);
    buf_unref(head);
    buf_unref(plain);
}

static void on_answer(void *arg, uint64_t peer TC_UNUSED, struct buf *head, struct buf *payload)
{
    struct secure_port *p = arg;
    struct link_head h;
    bool own;

    p->awaited_since = 0;
    if (!link_read(head, &h)) {
        if (p->plain)
            deliver(p, 0, head, payload);
        else if (p->next.tls && !p->now.tls)
            not_taken(p, WHY_OLDER);
        return; /* A port that uses a key accepts no plaintext. */
    }
    own = p->now.tls && h.conn == p->now.conn;
    if (h.kind == FRAME_TLS && p->next.tls && h.conn == p->next.conn) {
        os_msg_address(head, p->next.who.address);
        on_shake(p, &h);
    } else if (h.kind == FRAME_NOT && p->next.tls && h.conn == p->next.conn && h.in.len == 1) {
        not_taken(p, *(const uint8_t *)h.in.data == WHY_NO_KEY ? WHY_NO_KEY : WHY_WRONG_KEY);
    } else if (h.kind == FRAME_RESET && own) {
        begin_anew(p);
    } else if (h.kind == FRAME_REFUSED && own && !payload) {
        on_refused(p, &h);
    } else if (h.kind == FRAME_MESSAGE && own) {
        on_encrypted_answer(p, &h, payload);
    }
}

/* ---- connected ports: sending ---- */

/* Consumes @head and @payload, for which the window has had room. */
static int send_encrypted(struct secure_port *p, struct buf *head, struct buf *payload)
{
    int r;

    if (!link_encrypt(&p->now, p->keys, true, &head, &payload))
        return -TC_E_UNREACHABLE;
    r = os_net_send_admitted(p->raw, head, payload);
    if (r < 0) { /* The link cannot continue on the next connection. */
        link_free(&p->now);
        env_defer(p->base.env, &p->report_reset);
    }
    return r;
}

/* If the port has no link any more, the message is lost like those that it had queued. */
static void on_sealed(void *port, uint64_t conn TC_UNUSED, struct buf *head, struct buf *payload)
{
    struct secure_port *p = port;

    os_net_reserve(p->raw, -(int64_t)payload->len);
    if (p->now.tls)
        (void)send_encrypted(p, buf_ref(head), buf_ref(payload));
}

/* Consumes @head and @payload, for which the window has had room. */
static int send_now(struct secure_port *p, struct buf *head, struct buf *payload)
{
    int r = 0;

    if (p->plain)
        return os_net_send_admitted(p->raw, head, payload);
    if (!p->now.tls) /* An earlier held message may have ended the link. */
        r = -TC_E_UNREACHABLE;
    else if (payload && payload_seal_later(p->keys, (struct payload_waiter){on_sealed, p, p->now.conn}, head, payload))
        os_net_reserve(p->raw, payload->len);
    else
        return send_encrypted(p, head, payload);
    buf_unref(head);
    buf_unref(payload);
    return r;
}

/* TCP takes many seconds to notice that an address has vanished, and never notices that another cluster has taken it over. */
static void watch_peer(struct secure_port *p, const struct buf *head, uint64_t now)
{
    struct wire_header h;

    if (now < p->not_until || (p->awaited_since && now >= p->awaited_since + SILENT_NS))
        os_net_doubt(p->raw);
    else if (!p->awaited_since && wire_peek_header(slice_of(head->data, head->len), &h) && h.kind == WIRE_REQUEST)
        p->awaited_since = now;
}

static int connected_send(struct secure_port *p, struct buf *head, struct buf *payload)
{
    const bool fits = has_room(p);
    uint64_t now = now_of(p);

    watch_peer(p, head, now);
    if (p->plain)
        return os_net_send(p->raw, 0, head, payload);
    if (p->now.tls && fits)
        return send_now(p, head, payload);
    if (!p->now.tls && !p->next.tls) {
        const bool connected = os_net_stands(p->raw);

        if (connected) /* Only the handshake is missing. */
            p->hold_until = now + OS_ENV_HOLD_MS * NS_PER_MS;
        if (connected || !p->unsent_at || now >= p->unsent_at + NO_PEER_NS)
            hello(p);
    }
    if (!fits || p->holds_nothing || now >= p->hold_until || p->n_held == HELD_MAX || now < p->not_until) {
        buf_unref(head);
        buf_unref(payload);
        return p->now.tls ? -TC_E_BACKPRESSURE : -TC_E_UNREACHABLE;
    }
    p->held_bytes += payload ? payload->len : 0;
    p->held[p->n_held].head = head;
    p->held[p->n_held++].payload = payload;
    return 0;
}

/* ---- listening ---- */

static struct peer *peer_find(struct secure_port *p, uint64_t raw)
{
    struct peer *x;

    HASH_FIND(hh, p->peers, &raw, sizeof raw, x);
    return x;
}

/* Removes a peer from the list of handshakes, because its handshake has ended or is being abandoned. */
static void shaking_end(struct secure_port *p, struct peer *x)
{
    if (!x->earlier)
        return;
    DL_DELETE2(p->shaking, x, earlier, later);
    x->earlier = NULL;
    p->n_shaking--;
    link_free(&x->next);
}

static void shaking_begin(struct secure_port *p, struct peer *x)
{
    struct peer *i, *first = NULL;
    uint32_t same = 0;

    DL_APPEND2(p->shaking, x, earlier, later);
    p->n_shaking++;
    while (x->next.since - p->shaking->next.since > SHAKE_NS)
        shaking_end(p, p->shaking);
    DL_FOREACH2(p->shaking, i, later)
    {
        if (memcmp(i->address, x->address, sizeof x->address) != 0)
            continue;
        first = first ? first : i;
        same++;
    }
    if (same > SHAKING_OF_ADDRESS)
        shaking_end(p, first);
    else if (p->n_shaking > SHAKING_MAX)
        shaking_end(p, p->shaking);
}

static void peer_free(struct secure_port *p, struct peer *x)
{
    HASH_DEL(p->peers, x);
    shaking_end(p, x);
    link_free(&x->now);
    free(x);
}

/* Evicts the oldest plaintext peer. Only its address is lost. */
static void forget_plain(struct secure_port *p)
{
    struct peer *x = p->peers;

    while (x && (x->now.tls || x->next.tls))
        x = x->hh.next;
    if (x)
        peer_free(p, x);
}

static struct peer *peer_get(struct secure_port *p, uint64_t raw, const struct buf *head)
{
    struct peer *x = peer_find(p, raw);

    if (x)
        return x;
    if (HASH_COUNT(p->peers) >= PLAIN_MAX)
        forget_plain(p);
    x = tc_calloc(1, sizeof *x);
    x->raw = raw;
    os_msg_address(head, x->address);
    HASH_ADD(hh, p->peers, raw, sizeof x->raw, x);
    return x;
}

/* Enforces the limit on links per client key after @last was added, by ending the link of the oldest such peer. */
static void limit_key(struct secure_port *p, const struct peer *last)
{
    struct peer *x, *next, *first = NULL;
    uint32_t n = 0;

    if (last->now.who.kind != SENDER_CLIENT)
        return;
    HASH_ITER(hh, p->peers, x, next)
    {
        if (!x->now.tls || x->now.who.kind != SENDER_CLIENT || x->now.who.key != last->now.who.key)
            continue;
        first = first ? first : x;
        n++;
    }
    if (n > OF_KEY_MAX)
        link_free(&first->now);
}

static void on_begin(struct secure_port *p, struct peer *x, const struct link_head *h, int fd)
{
    struct buf *answer;
    enum secure_state s = SECURE_HANDSHAKING;

    if (h->kind == FRAME_HELLO) {
        shaking_end(p, x);
        if (link_accept(&x->next, p->keys, h, x->address, &answer))
            shaking_begin(p, x);
    } else {
        s = link_handshake(&x->next, p->keys, h, &answer);
    }
    if (answer)
        (void)os_net_send(p->raw, x->raw, answer, NULL); /* If it is lost, the peer retries. */
    if (s == SECURE_FAILED)
        shaking_end(p, x);
    if (s != SECURE_READY)
        return;
    link_free(&x->now);
    x->now = x->next;
    x->next = (struct os_link){0};
    shaking_end(p, x);
    x->number = ++p->numbers;
    os_unauth_forget(p->unauth, fd);
    limit_key(p, x);
}

static void on_request(void *arg, uint64_t raw, struct buf *head, struct buf *payload)
{
    struct secure_port *p = arg;
    struct peer *x = peer_get(p, raw, head);
    struct buf *inner, *plain;
    struct link_head h;

    x->heard_at = now_of(p);
    if (!link_read(head, &h)) {
        if (!x->now.tls)
            deliver(p, raw, head, payload);
        return;
    }
    if ((h.kind == FRAME_HELLO || (h.kind == FRAME_TLS && x->next.tls && h.conn == x->next.conn)) && !payload) {
        on_begin(p, x, &h, os_msg_fd(head));
    } else if (h.kind == FRAME_MESSAGE) {
        if (!x->now.tls || h.conn != x->now.conn || link_decrypt(&x->now, p->keys, &h, payload, &inner, &plain) < 0) {
            (void)os_net_send(p->raw, raw, link_frame(FRAME_RESET, h.conn, NULL, 0), NULL); /* best effort */
            return;
        }
        deliver(p, raw | x->number << NUMBER_SHIFT, inner, plain);
        buf_unref(inner);
        buf_unref(plain);
    }
}

static void watch_unauthenticated(struct secure_port *p)
{
    if (own_key()->n == 0 || p->keys->open)
        p->unauth = os_unauth_free(p->unauth);
    else if (!p->unauth)
        p->unauth = os_unauth_new(p->keys->env, os_net_socket(p->raw));
}

/* Expires handshakes and probes silent peers. Only a failed send reveals that a connection, and thus its link, is gone. */
static void on_sweep(struct env_timer *t)
{
    struct secure_port *p = container_of(t, struct secure_port, timer);
    uint64_t now = now_of(p);
    struct peer *x, *next;

    watch_unauthenticated(p);
    HASH_ITER(hh, p->peers, x, next)
    {
        if (x->next.tls && now - x->next.since > SHAKE_NS)
            shaking_end(p, x);
        if (x->now.tls && now - x->heard_at > SWEEP_NS &&
            os_net_send(p->raw, x->raw, link_frame(FRAME_PING, x->now.conn, NULL, 0), NULL) == -TC_E_UNREACHABLE)
            peer_free(p, x);
    }
    try_at(p, now + SWEEP_NS);
}

/* Returns the peer whose link the number @peer identifies, or NULL if that link has ended. */
static struct peer *linked(struct secure_port *p, uint64_t peer)
{
    struct peer *x = peer_find(p, peer & RAW_PEER);

    return x && x->now.tls && x->number == peer >> NUMBER_SHIFT ? x : NULL;
}

static int listening_send(struct secure_port *p, uint64_t peer, struct buf *head, struct buf *payload)
{
    struct peer *x = peer >> NUMBER_SHIFT ? linked(p, peer) : peer_find(p, peer);
    int r = -TC_E_UNREACHABLE;

    if (!(peer >> NUMBER_SHIFT) && !(x && x->now.tls))
        return os_net_send(p->raw, peer, head, payload);
    if (peer >> NUMBER_SHIFT && x)
        r = os_net_has_room(p->raw, x->raw) ? 0 : -TC_E_BACKPRESSURE;
    if (r < 0) {
        buf_unref(head);
        buf_unref(payload);
        return r;
    }
    if (!link_encrypt(&x->now, p->keys, x->now.who.kind == SENDER_SERVER, &head, &payload))
        return -TC_E_UNREACHABLE;
    r = os_net_send(p->raw, x->raw, head, payload);
    if (r < 0)
        peer_free(p, x);
    return r;
}

/* ---- the operations of env.h ---- */

bool os_secure_has_room(struct net_port *np)
{
    return has_room(port_of(np));
}

bool os_secure_flow(struct net_port *np, struct env_flow *ret)
{
    return os_net_flow(port_of(np)->raw, ret);
}

void os_secure_doubt(struct net_port *np)
{
    os_net_doubt(port_of(np)->raw);
}

int os_secure_send(struct net_port *np, uint64_t peer, struct buf *head, struct buf *payload)
{
    struct secure_port *p = port_of(np);

    ASSERT(head && !p->closed);
    return p->listens ? listening_send(p, peer, head, payload) : connected_send(p, head, payload);
}

bool os_secure_backlogged(struct net_port *np, uint64_t peer, uint64_t bytes)
{
    struct secure_port *p = port_of(np);

    return p->held_bytes > bytes || os_net_backlogged(p->raw, peer & RAW_PEER, bytes - p->held_bytes);
}

void os_net_sender(struct net_port *np, uint64_t peer, struct env_sender *ret)
{
    struct secure_port *p = port_of(np);
    struct peer *x = peer >> NUMBER_SHIFT ? linked(p, peer) : peer_find(p, peer);

    *ret = (struct env_sender){0};
    if (peer >> NUMBER_SHIFT) {
        if (x)
            *ret = x->now.who;
    } else if (peer && !(x && x->now.tls)) {
        ret->kind = SENDER_PLAIN;
        if (x)
            memcpy(ret->address, x->address, sizeof ret->address);
    }
}

void os_net_refuse(struct net_port *np, uint64_t peer, const char *text)
{
    struct secure_port *p = port_of(np);
    struct peer *x = linked(p, peer);
    struct buf *b = x ? link_refusal(&x->now, p->keys, text) : NULL;

    if (b)
        (void)os_net_send(p->raw, x->raw, b, NULL); /* If it is lost, the peer retries and is refused again. */
    if (x)
        link_free(&x->now);
}

static void on_end(struct env_task *t)
{
    struct secure_port *p = container_of(t, struct secure_port, end);
    struct peer *x = p->peers, *next;

    HASH_CLEAR(hh, p->peers); /* This frees only the table. The entries are freed below. */
    for (; x; x = next) {
        next = x->hh.next;
        link_free(&x->now);
        link_free(&x->next);
        free(x);
    }
    DL_DELETE2(p->keys->ports, p, prev, next_port);
    link_free(&p->now);
    link_free(&p->next);
    os_unauth_free(p->unauth);
    held_drop(p);
    free(p);
}

static struct secure_port *port_new(struct env *env, bool listens, const char *endpoint, net_on_msg_fn *fn, void *arg)
{
    struct secure_port *p = tc_calloc(1, sizeof *p);

    p->base.env = env;
    p->keys = os_env_of(env)->keys;
    p->listens = listens;
    p->fn = fn;
    p->arg = arg;
    p->timer.fn = listens ? on_sweep : on_try;
    p->end.fn = on_end;
    p->report_reset.fn = report_reset;
    p->moved.fn = on_moved;
    p->plain = own_key()->n == 0;
    snprintf(p->endpoint, sizeof p->endpoint, "%s", endpoint);
    DL_APPEND2(p->keys->ports, p, prev, next_port);
    return p;
}

int os_secure_listen(struct env *env, const char *endpoint, net_on_msg_fn *fn, void *arg, struct net_port **ret_port)
{
    struct secure_port *p = port_new(env, true, endpoint, fn, arg);
    int r = os_net_listen(env, endpoint, on_request, p, &p->raw);

    if (r < 0) {
        on_end(&p->end);
        return r;
    }
    watch_unauthenticated(p);
    try_at(p, now_of(p) + SWEEP_NS);
    *ret_port = &p->base;
    return 0;
}

int os_secure_connect(struct env *env, const char *endpoint, net_on_msg_fn *fn, void *arg, struct net_port **ret_port)
{
    struct secure_port *p = port_new(env, false, endpoint, fn, arg);
    int r = os_net_connect(env, endpoint, on_answer, p, &p->raw);

    if (r < 0) {
        on_end(&p->end);
        return r;
    }
    p->raw->on_reset = on_raw_reset;
    p->hold_until = now_of(p) + OS_ENV_HOLD_MS * NS_PER_MS;
    if (!p->plain)
        hello(p);
    *ret_port = &p->base;
    return 0;
}

void os_secure_close(struct net_port *np)
{
    struct secure_port *p = port_of(np);

    ASSERT(!p->closed);
    p->closed = true;
    payloads_forget(p->keys, p);
    env_defer_cancel(np->env, &p->report_reset);
    env_defer_cancel(np->env, &p->moved);
    env_timer_cancel(np->env, &p->timer);
    p->unauth = os_unauth_free(p->unauth);
    os_net_close(p->raw);
    env_defer(np->env, &p->end); /* The port may be closed from one of its own callbacks. */
}

struct net_port *os_secure_raw(struct net_port *np)
{
    return port_of(np)->raw;
}

bool os_secure_hold_nothing(struct net_port *np)
{
    struct secure_port *p = port_of(np);

    p->holds_nothing = true;
    return p->plain; /* With a key, the raw port must still hold the HELLO. */
}

/* Whether the cluster secret with this @number has been removed or replaced. */
static bool secret_gone(const struct os_keys *k, uint32_t number)
{
    const struct keyfile_line *was = keyfile_secret(secure_context_keys(k->home), number), *is = keyfile_secret(own_key(), number);

    return !is || (was && memcmp(was->value, is->value, sizeof is->value) != 0);
}

/*
 * Whether a plaintext connection may continue until its handshake, now that the process has a key. Servers reload their key files at
 * different times, and those on one machine must not stall in between.
 */
static bool stays_plain(struct secure_port *p)
{
    if (p->keys->keys_only)
        return false;
    return !own_key_in_server() || p->keys->open || os_net_is_loopback(p->raw);
}

void secure_ports_rekey(struct os_keys *k)
{
    struct secure_port *p;
    struct peer *x, *next;

    DL_FOREACH2(k->ports, p, next_port)
    {
        if (p->closed)
            continue;
        link_free(&p->next); /* A handshake in progress would produce a link with the previous key. */
        while (p->shaking)
            shaking_end(p, p->shaking);
        HASH_ITER(hh, p->peers, x, next)
        {
            if (x->now.tls && secret_gone(k, x->now.secret))
                link_free(&x->now); /* A peer that has the new secret reconnects. */
        }
        if (p->now.tls && own_key()->lines[0].server && secret_gone(k, p->now.secret))
            hold_for_key(p);
        if (p->plain && !p->listens && !stays_plain(p))
            hold_for_key(p);
        p->not_until = 0;
        if (!p->listens)
            try_at(p, now_of(p));
    }
}

void secure_ports_end_plaintext(struct os_keys *k)
{
    struct secure_port *p;

    DL_FOREACH2(k->ports, p, next_port)
    {
        if (!p->closed && !p->listens && p->plain)
            hold_for_key(p);
    }
}

void secure_ports_free(struct os_keys *k)
{
    struct secure_port *p, *next;

    for (p = k->ports; p; p = next) {
        next = p->next_port;
        on_end(&p->end);
    }
}
