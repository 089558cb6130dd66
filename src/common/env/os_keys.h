/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keys on the connections of the real env (PROTOCOL 12.1). For its own files alone:
 *   os_keys.c        what an env has of keys, and its duties with them
 *   os_unauthenticated.c   connections that have shown none
 *   os_tls_link.c        one TLS connection: its frames, its messages
 *   os_net_secure.c  ports, which have such links to others, around those of os_net.c
 */
#pragma once

#include "common/auth/secure_channel.h"
#include "common/auth/handshake_limit.h"
#include "common/env/os_env_impl.h"

struct secure_port;

/* ---- os_keys.c ---- */

struct os_keys {
    struct os_env *env;
    struct secure_context *home;
    uint64_t version; /* of own_key() */
    bool began_plain; /* there was no key at the start ... */
    bool ever_keyed;  /* ... and no connection with one so far */
    bool open;        /* env_open_to() */
    bool keys_only;   /* env_keys_only() */
    struct env_timer look;
    struct handshake_limit handshakes;
    uint64_t told_at; /* when it was logged last that this process is not let in */
    struct {
        struct buf *plain, *sealed; /* the last payload of this turn */
        uint8_t key[ENV_KEY_BYTES];
        struct env_task forget;
    } last;
    struct secure_port *ports;
};

void os_keys_open(struct os_env *e);
void os_keys_close(struct os_env *e);
/* May something be said without a key? */
bool os_keys_may_plain(const struct os_keys *k);
/* A payload for a server: sealed once for all that get the same in this turn. Takes @plain. Returns: caller drops. */
struct buf *os_keys_seal(struct os_keys *k, struct buf *plain, uint8_t ret_key[ENV_KEY_BYTES]);

/* ---- os_tls_link.c ---- */

enum link_frame {
    FRAME_HELLO = 1,   /* TLS: a connection begins */
    FRAME_TLS = 2,     /* TLS: it goes on to begin */
    FRAME_MESSAGE = 3, /* TLS: the head; the payload is the next frame */
    FRAME_RESET = 4,   /* there is no such connection (any more) */
    FRAME_NOT = 5,     /* one byte, enum link_why: it will not begin */
    FRAME_REFUSED = 6, /* TLS: a text for whoever has the key */
    FRAME_PING = 7,    /* nothing: does the connection stand? */
};

enum link_why { WHY_OLDER = 1, WHY_NO_KEY = 2, WHY_WRONG_KEY = 3 };

/* What stands in front of each frame with keys: "TCS1", kind, three zero bytes, the connection's number. */
#define LINK_PREFIX 16
#define HELLO_MAX 2048u

struct link_head {
    enum link_frame kind;
    uint64_t conn;
    struct slice in;
};

/* False: it speaks without a key. */
bool link_read(const struct buf *head, struct link_head *ret);
struct buf *link_frame(enum link_frame kind, uint64_t conn, const void *data, uint32_t len);

struct os_link {
    struct secure *tls; /* NULL: there is none */
    uint64_t conn;
    struct env_sender who;
    uint32_t secret;  /* that the other's key is made from */
    uint64_t version; /* connecting: of own_key() when it began */
    uint64_t since;
};

/* A new one; what it says first. */
struct buf *link_connect(struct os_link *l, struct os_keys *k);
/* Another one begins. *ret_answer is to be sent; false: it is refused with that, or with silence (NULL). */
bool link_accept(struct os_link *l, struct os_keys *k, const struct link_head *h, const uint8_t address[16], struct buf **ret_answer);
/* FRAME_TLS. @l->tls becomes NULL if it fails. */
enum secure_state link_handshake(struct os_link *l, struct os_keys *k, const struct link_head *h, struct buf **ret_answer);
/* What is to be sent becomes what goes over; takes both and returns both anew. @server: it goes to one. False: both are dropped, and
 * the link is over. */
bool link_encrypt(struct os_link *l, struct os_keys *k, bool server, struct buf **head, struct buf **payload);
/* FRAME_MESSAGE or _REFUSED: *ret_head is what was meant (the caller drops it), @payload is opened in place. BAD_MESSAGE: the link
 * is over. */
TC_MUST_CHECK int link_decrypt(struct os_link *l, struct os_keys *k, const struct link_head *h, struct buf *payload, struct buf **ret_head);
/* A last word to a client. */
struct buf *link_refusal(struct os_link *l, struct os_keys *k, const char *text);
void link_free(struct os_link *l); /* its memory is the caller's */

/* ---- os_unauthenticated.c ---- */

struct os_unauth;
struct os_unauth *os_unauth_new(struct os_env *e, void *socket); /* NULL: not now */
struct os_unauth *os_unauth_free(struct os_unauth *s);        /* accepts NULL, returns NULL */
/* The connection of that descriptor has shown who it is. */
void os_unauth_forget(struct os_unauth *s, int fd);

/* ---- os_net_secure.c ---- */

/* This process has another key; @k->home has the one before. */
void secure_ports_rekey(struct os_keys *k);
/* Where this process speaks without a key, it may no longer. */
void secure_ports_end_plaintext(struct os_keys *k);
void secure_ports_free(struct os_keys *k);
