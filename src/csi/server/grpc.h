/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The server side of unary gRPC calls over HTTP/2. It does no I/O and reads no clock: the owner of a connection feeds it the bytes that
 * arrive, and supplies the function that sends. Malformed, compressed and oversized requests are answered here.
 */
#pragma once

#include "csi/server/call.h"

/* The limit on the length of a status message, before it is encoded. */
#define GRPC_STATUS_MAX 1024

struct grpc_connection;
struct grpc_stream;

struct grpc_message {
    uint8_t *data;
    size_t len;
};

struct grpc_hooks {
    /* Returns the number of bytes sent, or a negative errno. */
    ssize_t (*send)(void *arg, const uint8_t *data, size_t len);
    /* Returns what request() will receive as @target, or NULL if there is no such method. */
    const void *(*find)(void *arg, const char *path);
    /* Takes over @message, and must answer the stream or call grpc_stream_hold(). Without a deadline, @timeout_ns is UINT64_MAX. */
    void (*request)(struct grpc_stream *stream, const void *target, struct grpc_message message, uint64_t timeout_ns);
    /* A held stream no longer exists, because the client cancelled the call or disconnected. */
    void (*cancel)(void *holder);
};

struct grpc_connection *grpc_connection_new(const struct grpc_hooks *hooks, void *arg);
/* Tries to tell the client which calls it may safely repeat elsewhere, and cancels the held streams. */
void grpc_connection_free(struct grpc_connection *c);
/* Frees a child process's copy of the connection, without calling any hook. */
void grpc_connection_forget(struct grpc_connection *c);
/* These two return false if the connection has ended. */
TC_MUST_CHECK bool grpc_connection_receive(struct grpc_connection *c, const uint8_t *data, size_t len);
TC_MUST_CHECK bool grpc_connection_flush(struct grpc_connection *c);
/* Whether output remains that send() has not accepted. */
bool grpc_connection_wants_to_send(const struct grpc_connection *c);
bool grpc_connection_has_held_streams(const struct grpc_connection *c);

void grpc_stream_hold(struct grpc_stream *s, void *holder);
/* These two copy their arguments. The caller must not use the stream afterwards. */
void grpc_stream_reply(struct grpc_stream *s, const uint8_t *data, size_t len);
void grpc_stream_fail(struct grpc_stream *s, enum grpc_code code, const char *text);

/* A large message counts toward the limit on buffered bytes until it is freed. */
void grpc_message_free(struct grpc_message *m);
size_t grpc_buffered_bytes(void);
