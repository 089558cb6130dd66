/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A fixture for the tests of encrypted connections. It sets up a real event loop with a key, on which the test opens the port under test.
 * The test itself plays the peer, through a plain ZeroMQ socket and its own TLS context.
 */
#pragma once

#include <zmq.h>

#include "common/auth/own_key.h"
#include "common/env/os_env.h"
#include "common/env/os_keys.h"

#define SECRET_ONE "tercet-server 1 AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAE\n"

extern struct env *env;
extern void *context, *other_end; /* the peer's ZeroMQ context and socket */
extern struct secure_context *home; /* the peer's keys */
extern int pass_ms;              /* how long pass() runs */

void use_key(const char *text); /* Makes @text the key file of this process. */
void link_begin(const char *key); /* Uses @key, and creates env, context and a home without keys. */
void link_end(void);              /* Frees them, and closes other_end. */
void pass(void);                  /* Runs the event loop, so that the port handles what has arrived. */
