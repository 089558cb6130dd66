/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tracks the open connections of one port, and limits how many of them may have a request in progress. A few spare connections are accepted
 * beyond that limit, so that further clients can be told to retry, and health checks are still answered.
 *
 * No client can hold the port by doing nothing. When half of the spare connections are taken, the one that has been idle longest is closed.
 * When a request arrives at the limit, it takes the place of one whose client has stalled.
 *
 * This module also makes sure that the HTTP library notices the end of a client's stream. The library uses edge-triggered epoll, and waits
 * for a new event after any short read. If the end of the stream arrived together with the last data, no such event follows, and the
 * connection and its upload would remain until the idle timeout.
 */
#pragma once

#include "common/env/env.h"
#include "gateway/http/http_counts.h"

struct connection;

struct connections {
    struct env *env;
    struct env_timer timer;
    struct http_load load;    /* It does not count the connections that were told to close. */
    struct connection *idle;  /* those without an admitted request, the oldest first */
    struct connection *busy;  /* the others */
    int hangups;              /* an epoll set that reports, once, each connection whose stream has ended */
    int arrivals;             /* an epoll set of the connections for which connection_watch() waits */
    struct connection *ended; /* those whose stream has ended, until the library has read all of their data */
};

/* The number of sockets that a port with the limit @max needs, and the highest limit for which @files descriptors are enough. */
unsigned connections_sockets(unsigned max);
unsigned connections_fitting(unsigned files);

TC_MUST_CHECK int connections_init(struct connections *all, struct env *env, unsigned max);
/* All connections must have been closed. */
void connections_fini(struct connections *all);

/* Call this whenever the library may have read from its sockets. */
void connections_after_reading(struct connections *all);
/* Whether few enough are open that one may be kept for a further request. */
bool connections_may_keep(const struct connections *all);
/* Whether a request would be refused now. */
bool connections_full(const struct connections *all);

/* A new connection is idle. @fd is borrowed until connection_closed(), which frees the result. */
struct connection *connection_opened(struct connections *all, int fd);
void connection_closed(struct connections *all, struct connection *c);

/* A request has begun. Returns false if it must be refused. One that is @exempt is never refused, but may be closed like an idle one. */
TC_MUST_CHECK bool connection_begin(struct connections *all, struct connection *c, bool exempt);
/* The request has been completed. */
void connection_end(struct connections *all, struct connection *c);
/* The request now waits for the gateway, or again for its client. Only the latter time counts toward a stall. */
void connection_set_held(struct connections *all, struct connection *c, bool held);
/* The client has sent or accepted @bytes of a body. */
void connection_moved(struct connections *all, struct connection *c, size_t bytes);
/*
 * Calls @fn once, in a later step, when the kernel holds @bytes of unread data or has seen the end of the stream. The library must not
 * read from the connection before that, or before connection_unwatch(). If the kernel refuses, @fn is never called.
 */
void connection_watch(struct connections *all, struct connection *c, int bytes, void (*fn)(void *arg), void *arg);
void connection_unwatch(struct connections *all, struct connection *c);
/* Returns whether the client had stalled. */
bool connection_abort_if_stalled(struct connections *all, struct connection *c);
