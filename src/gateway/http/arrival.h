/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tells a handler when it could read the whole body of a request without waiting for the client. Meanwhile the data stays in the buffers of
 * the connection and the kernel, so a slow sender needs no other memory. It is implemented with the rest of http.h.
 *
 * The answer is a hint. TLS records count with their overhead, so it can come a little early, and it never comes if the TLS library has
 * already taken a part of a record from the kernel.
 */
#pragma once

#define ARRIVAL_MAX (128u << 10) /* The kernel has to hold this much for each connection. */

struct exchange;

/*
 * Tells a client that waits for it to continue, and calls @fn once, possibly from inside, when the rest of the body has arrived or the
 * client has left. The body must have a Content-Length of at most ARRIVAL_MAX. The handler must call exchange_unwatch_body() before it
 * reads or responds.
 */
void exchange_watch_body(struct exchange *x, void (*fn)(void *arg), void *arg);
void exchange_unwatch_body(struct exchange *x);
