/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tracks the open HTTP connections and enforces their limit. At the limit, the one that has been idle longest is closed so that a new
 * client can get in.
 *
 * This module also makes sure that the HTTP library notices the end of a client's stream. The library uses edge-triggered epoll, and waits
 * for a new event after any short read. If the end of the stream arrived together with the last data, no such event follows, and the
 * connection and its upload would remain until the idle timeout.
 */
#pragma once

#include "common/env/env.h"

#define CONNECTIONS_MAX 256

struct connection;

struct connections {
    struct env *env;
    struct env_timer timer;
    struct connection *idle;  /* those without a request in progress, the oldest first */
    unsigned n;               /* open, not counting those that were told to close */
    int hangups;              /* an epoll set that reports, once, each connection whose stream has ended */
    struct connection *ended; /* those whose stream has ended, until the library has read all of their data */
};

TC_MUST_CHECK int connections_init(struct connections *all, struct env *env);
/* All connections must have been closed. */
void connections_fini(struct connections *all);

/* Call this whenever the library may have read from its sockets. */
void connections_after_reading(struct connections *all);

static inline bool connections_full(const struct connections *all)
{
    return all->n >= CONNECTIONS_MAX;
}

/* A new connection is idle. @fd is borrowed until connection_closed(), which frees the result. */
struct connection *connection_opened(struct connections *all, int fd);
void connection_closed(struct connections *all, struct connection *c);
/* A request has begun, or has been completed. */
void connection_busy(struct connections *all, struct connection *c);
void connection_idle(struct connections *all, struct connection *c);
