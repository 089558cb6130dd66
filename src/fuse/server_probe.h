/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds out why a mount cannot reach its metadata servers, for the message to a user who is waiting for it. Each server's name is resolved
 * and a TCP connection is tried once to its addresses, in the background and with time limits of 800 ms. No message is sent. The result is
 * only used as text.
 */
#pragma once

#include "common/env/env.h"

struct server_probes;

/* Starts to probe all @endpoints in parallel. They are copied. */
struct server_probes *server_probes_start(struct env *env, const char *const *endpoints, unsigned n);
/* Returns the results so far, such as "m1: refused, m2: no answer, m3: no such host". The caller frees the string. */
char *server_probes_text(const struct server_probes *a);
/* Accepts NULL. Call it only after freeing the env, which waits for the probes that are still running. */
void server_probes_free(struct server_probes *a);
