/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The internal interface of the modules that authenticate and encrypt the connections of the real, as opposed to the simulated, event loop
 * (env). PROTOCOL 12.1 describes the protocol. A port is a listening or connected ZeroMQ socket.
 *
 *   os_keys.c             holds an env's key, reloads it, and decides whether plaintext is allowed.
 *   os_payloads.c         encrypts and decrypts payloads, as rarely as possible and on workers if there are any.
 *   os_tls_link.c         frames the handshake and the messages of one TLS session, which is called a link.
 *   os_unauthenticated.c  limits the number of connections that have not authenticated.
 *   os_net_secure.c       wraps the plaintext ports of os_net.c in ports that maintain links to their peers.
 *
 * Besides checking the key file every 10 s, os_keys.c derives client keys for a server, and lists and replaces its secrets.
 *
 * Only files in this directory and their tests include this header.
 */
#pragma once

#include "common/auth/secure_channel.h"
#include "common/auth/handshake_limit.h"
#include "common/env/os_env_impl.h"

struct secure_port;

/* ---- os_keys.c ---- */

struct os_keys {
    struct os_env *env;
    struct secure_context *home; /* the TLS context that all links of this env share; it has a copy of the keys */
    uint64_t version; /* of own_key() */
    bool began_plain; /* The process started without a key. */
    bool ever_keyed;  /* A handshake has succeeded since then. */
    bool open;        /* On a server with a key: plaintext peers are still allowed (env_open_to()). */
    bool keys_only;   /* The cluster requires keys, so a client that has one never uses plaintext (env_keys_only()). */
    struct env_timer look; /* for the periodic check of the key file */
    struct handshake_limit handshakes; /* limits the rate of incoming handshakes */
    uint64_t told_at; /* when a failure to authenticate was last logged */
    struct {
        struct buf *plain, *sealed; /* the payload that was last sealed, or received for relaying, in this turn of the loop */
        uint8_t key[ENV_KEY_BYTES];
        struct env_task forget; /* clears this cache */
    } last;
    struct payload_work *work; /* os_payloads.c: what workers are doing, and the messages that wait for it */
    struct chunk_pool *pool; /* os_env_align_writes(); NULL if that has not been called */
    struct secure_port *ports;
};

void os_keys_open(struct os_env *e);
void os_keys_close(struct os_env *e);
/* Whether this process may currently send in plaintext. */
bool os_keys_may_plain(const struct os_keys *k);

/* ---- os_payloads.c ---- */

/*
 * Encrypts a payload for a server. The result is reused if the same buffer goes to further servers in this turn of the loop, or at any time
 * if it is a view (buf_view()). It consumes @plain, and the caller drops the result.
 */
struct buf *payload_seal(struct os_keys *k, struct buf *plain, uint8_t ret_key[ENV_KEY_BYTES]);
/* Returns a reference to the plaintext of @sealed, which may be that buffer itself, or NULL if it was altered. */
struct buf *payload_open(struct os_keys *k, const struct buf *head, struct buf *sealed, const uint8_t key[ENV_KEY_BYTES]);

/* Continues with a message that has waited for a worker. It borrows the buffers. @payload is NULL if it was altered. */
typedef void payload_resume_fn(void *port, uint64_t conn, struct buf *head, struct buf *payload);
struct payload_waiter {
    payload_resume_fn *resume;
    void *port;
    uint64_t conn;
};
/* If these return true, a worker does the job and the waiter is resumed. They take references of their own. */
bool payload_seal_later(struct os_keys *k, struct payload_waiter waiter, struct buf *head, struct buf *plain);
bool payload_open_later(struct os_keys *k, struct payload_waiter waiter, struct buf *head, struct buf *sealed,
                        const uint8_t key[ENV_KEY_BYTES]);
void payloads_forget(struct os_keys *k, const void *port); /* Its messages are dropped. */
void payloads_close(struct os_keys *k);

/* ---- os_tls_link.c ---- */

enum link_frame {
    FRAME_HELLO = 1,   /* the first handshake message */
    FRAME_TLS = 2,     /* a later handshake message */
    FRAME_MESSAGE = 3, /* an encrypted head; the payload is the next frame */
    FRAME_RESET = 4,   /* The sender does not know this link, or no longer does. */
    FRAME_NOT = 5,     /* The sender rejects the handshake. The body is one byte with the reason (enum link_why). */
    FRAME_REFUSED = 6, /* an encrypted text that tells the key's holder why it is refused */
    FRAME_PING = 7,    /* empty; sending it tests whether the connection still exists */
};

/*
 * Why a handshake failed: the peer seems to be of a release without encryption (OLDER, which is inferred and never sent), it has no key to
 * accept one with (NO_KEY), or the keys do not match (WRONG_KEY).
 */
enum link_why { WHY_OLDER = 1, WHY_NO_KEY = 2, WHY_WRONG_KEY = 3 };

/* The prefix of each frame of a link: "TCS1", the kind, three zero bytes, and the link's number. */
#define LINK_PREFIX 16
#define HELLO_MAX 2048u /* A larger FRAME_HELLO is ignored. */

struct link_head {
    enum link_frame kind;
    uint64_t conn; /* the link's number */
    struct slice in; /* the rest of the frame */
};

/* Parses the prefix of a frame. Returns false if there is none, which means that the message is in plaintext. */
bool link_read(const struct buf *head, struct link_head *ret);
struct buf *link_frame(enum link_frame kind, uint64_t conn, const void *data, uint32_t len);

struct os_link {
    struct secure *tls; /* NULL if there is no link */
    uint64_t conn; /* the link's number */
    struct env_sender who; /* the peer's identity */
    uint32_t secret;  /* the number of the cluster secret from which the link's key is derived */
    uint64_t version; /* on the connecting side, own_key_version() at the start of the handshake */
    uint64_t since; /* when the handshake began */
};

/* Starts a new link in @l, and returns the HELLO frame to send. */
struct buf *link_connect(struct os_link *l, struct os_keys *k);
/*
 * Handles a peer's HELLO. The caller sends *@ret_answer unless it is NULL. Returns false if the handshake is rejected, or is ignored
 * because of its size or the rate limit.
 */
bool link_accept(struct os_link *l, struct os_keys *k, const struct link_head *h, const uint8_t address[16], struct buf **ret_answer);
/* Handles a FRAME_TLS. If the handshake fails, the link is freed and @l->tls becomes NULL. */
enum secure_state link_handshake(struct os_link *l, struct os_keys *k, const struct link_head *h, struct buf **ret_answer);
/*
 * Replaces *@head and *@payload with their encrypted forms. @server tells whether the recipient is a server. On failure it drops both,
 * frees the link and returns false.
 */
bool link_encrypt(struct os_link *l, struct os_keys *k, bool server, struct buf **head, struct buf **payload);
/*
 * Decrypts a FRAME_MESSAGE or FRAME_REFUSED into *@ret_head, and the key of its payload into @out_key, which the caller wipes. After
 * BAD_MESSAGE the link has been freed.
 */
TC_MUST_CHECK int link_decrypt_head(struct os_link *l, const struct link_head *h, bool has_payload, struct buf **ret_head,
                                    uint8_t out_key[ENV_KEY_BYTES]);
/* The same, including @payload, which may be NULL. The caller drops both results. */
TC_MUST_CHECK int link_decrypt(struct os_link *l, struct os_keys *k, const struct link_head *h, struct buf *payload, struct buf **ret_head,
                               struct buf **ret_payload);
/* Returns the frame that tells a client why its key is refused. */
struct buf *link_refusal(struct os_link *l, struct os_keys *k, const char *text);
void link_free(struct os_link *l); /* resets @l, whose own memory belongs to the caller */

/* ---- os_unauthenticated.c ---- */

struct os_unauth;
struct os_unauth *os_unauth_new(struct os_env *e, void *socket); /* NULL if the socket cannot be monitored now */
struct os_unauth *os_unauth_free(struct os_unauth *s);           /* accepts NULL, returns NULL */
/* Stops tracking the connection @fd, because it has authenticated. Accepts a NULL @s. */
void os_unauth_forget(struct os_unauth *s, int fd);

/* ---- os_net_secure.c ---- */

/* Updates all ports after the process's key has changed. @k->home must still hold the previous key. */
void secure_ports_rekey(struct os_keys *k);
/* Makes all outgoing plaintext connections hold their messages until they have authenticated. */
void secure_ports_end_plaintext(struct os_keys *k);
void secure_ports_free(struct os_keys *k);
