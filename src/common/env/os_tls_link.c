/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One TLS session over a ZeroMQ connection, called a link: its frames, its handshake, and the encryption of its messages (os_keys.h).
 *
 * The TLS itself is in secure_channel.h, and the caller sends the frames. The accepting side applies the rate limit on handshakes here, and
 * can tell a client why its key is refused.
 *
 * Any error ends the link, and the connecting side then starts a new one. The frames that report an unknown link (FRAME_RESET) and a
 * rejected handshake (FRAME_NOT) are not authenticated, so anyone on the path can forge them. They can cause a new handshake or an error
 * message, but never plaintext where the policy forbids it.
 */
#include "common/env/os_keys.h"

#include <string.h>

#include <sodium.h>

#include "common/auth/own_key.h"
#include "common/base/le.h"

static const char magic[4] = {'T', 'C', 'S', '1'};

/* ---- frames ---- */

bool link_read(const struct buf *head, struct link_head *ret)
{
    const uint8_t *p = head->data;

    if (head->len < LINK_PREFIX || memcmp(p, magic, sizeof magic) != 0)
        return false;
    *ret = (struct link_head){p[5] || p[6] || p[7] ? 0 : p[4], get64(p + 8), slice_of(p + LINK_PREFIX, head->len - LINK_PREFIX)};
    return true;
}

static struct buf *prefixed(struct buf *b, enum link_frame kind, uint64_t conn)
{
    if (!b)
        return NULL;
    memcpy(b->data, magic, sizeof magic);
    memset(b->data + sizeof magic, 0, 4);
    b->data[4] = (uint8_t)kind;
    put64(b->data + 8, conn);
    return b;
}

struct buf *link_frame(enum link_frame kind, uint64_t conn, const void *data, uint32_t len)
{
    struct buf *b = buf_new(LINK_PREFIX + len);

    if (len)
        memcpy(b->data + LINK_PREFIX, data, len);
    b->len = LINK_PREFIX + len;
    return prefixed(b, kind, conn);
}

/* ---- the handshake ---- */

struct buf *link_connect(struct os_link *l, struct os_keys *k)
{
    struct buf *out;

    link_free(l);
    *l = (struct os_link){.tls = secure_new(k->home, true), .conn = env_random(&k->env->base), .version = k->version,
                          .since = env_now(&k->env->base)};
    (void)secure_handshake(l->tls, slice_of(NULL, 0), LINK_PREFIX, &out);
    return prefixed(out, FRAME_HELLO, l->conn);
}

static struct buf *say_not(uint64_t conn, enum link_why why)
{
    uint8_t byte = (uint8_t)why;

    return link_frame(FRAME_NOT, conn, &byte, 1);
}

bool link_accept(struct os_link *l, struct os_keys *k, const struct link_head *h, const uint8_t address[16], struct buf **ret_answer)
{
    *ret_answer = NULL;
    if (h->in.len > HELLO_MAX || !handshake_limit_allow(&k->handshakes, address, env_now(&k->env->base)))
        return false;
    if (own_key()->n == 0 || !own_key()->lines[0].server) {
        *ret_answer = say_not(h->conn, WHY_NO_KEY);
        return false;
    }
    link_free(l);
    *l = (struct os_link){.tls = secure_new(k->home, false), .conn = h->conn, .since = env_now(&k->env->base)};
    memcpy(l->who.address, address, sizeof l->who.address);
    if (secure_handshake(l->tls, h->in, LINK_PREFIX, ret_answer) == SECURE_FAILED || !*ret_answer) { /* or incomplete */
        link_free(l);
        *ret_answer = say_not(h->conn, WHY_WRONG_KEY);
        return false;
    }
    (void)prefixed(*ret_answer, FRAME_TLS, l->conn);
    return true;
}

enum secure_state link_handshake(struct os_link *l, struct os_keys *k, const struct link_head *h, struct buf **ret_answer)
{
    enum secure_state s = secure_handshake(l->tls, h->in, LINK_PREFIX, ret_answer);
    struct env_sender who;

    if (s == SECURE_FAILED) {
        link_free(l);
        return s;
    }
    (void)prefixed(*ret_answer, FRAME_TLS, l->conn);
    if (s == SECURE_READY) {
        secure_peer(l->tls, &who, &l->secret);
        memcpy(who.address, l->who.address, sizeof who.address);
        l->who = who;
        k->ever_keyed = true;
        if (who.kind == SENDER_SERVER)
            handshake_limit_add_server(&k->handshakes, who.address);
    }
    return s;
}

void link_free(struct os_link *l)
{
    secure_free(l->tls);
    *l = (struct os_link){0};
}

/* ---- messages ---- */

bool link_encrypt(struct os_link *l, struct os_keys *k, bool server, struct buf **head, struct buf **payload)
{
    uint8_t key[ENV_KEY_BYTES];
    struct buf *sealed = NULL, *out;

    if (*payload)
        sealed = server ? payload_seal(k, *payload, key) : secure_payload_seal(k->home, *payload, key);
    out = secure_seal(l->tls, LINK_PREFIX, slice_of((*head)->data, (*head)->len), *payload ? key : NULL, env_now(&k->env->base));
    sodium_memzero(key, sizeof key);
    *head = buf_unref(*head);
    if (!out) {
        buf_unref(sealed);
        *payload = NULL;
        link_free(l);
        return false;
    }
    *head = prefixed(out, FRAME_MESSAGE, l->conn);
    *payload = sealed;
    return true;
}

int link_decrypt_head(struct os_link *l, const struct link_head *h, bool has_payload, struct buf **ret_head, uint8_t out_key[ENV_KEY_BYTES])
{
    struct buf *inner = NULL;
    bool keyed = false;

    if (secure_open(l->tls, h->in, &inner, &keyed, out_key) < 0 || keyed != has_payload) {
        buf_unref(inner);
        link_free(l);
        return -TC_E_BAD_MESSAGE;
    }
    *ret_head = inner;
    return 0;
}

int link_decrypt(struct os_link *l, struct os_keys *k, const struct link_head *h, struct buf *payload, struct buf **ret_head,
                 struct buf **ret_payload)
{
    uint8_t key[ENV_KEY_BYTES];
    struct buf *inner = NULL, *plain = NULL;
    int r = link_decrypt_head(l, h, payload != NULL, &inner, key);

    if (r == 0 && payload)
        plain = payload_open(k, inner, payload, key);
    sodium_memzero(key, sizeof key);
    if (r < 0 || (payload && !plain)) {
        buf_unref(inner);
        link_free(l);
        return -TC_E_BAD_MESSAGE;
    }
    *ret_head = inner;
    *ret_payload = plain;
    return 0;
}

struct buf *link_refusal(struct os_link *l, struct os_keys *k, const char *text)
{
    return prefixed(secure_seal(l->tls, LINK_PREFIX, slice_of(text, strlen(text)), NULL, env_now(&k->env->base)), FRAME_REFUSED, l->conn);
}
