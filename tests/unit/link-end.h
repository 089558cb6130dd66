/* SPDX-License-Identifier: Apache-2.0 */
/* A process with a key and one port, of which a test plays the other end by hand. */
#pragma once

#include <zmq.h>

#include "common/auth/own_key.h"
#include "common/env/os_env.h"
#include "common/env/os_keys.h"

#define SECRET_ONE "tercet-server 1 AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAE\n"

extern struct env *env;
extern void *context, *other_end; /* of ZeroMQ */
extern struct secure_context *home; /* its keys */
extern int pass_ms;              /* so long pass() takes */

void use_key(const char *text); /* the process's own, from now on */
void link_begin(const char *key); /* env, context and an empty home */
void link_end(void);              /* and the other end */
void pass(void);                  /* let the process look at what came */
