/* SPDX-License-Identifier: Apache-2.0 */
/* Which metadata members can be reached, and why the others cannot: for whoever waits for a mount. */
#pragma once

#include "common/env/env.h"

struct server_probes;

/* Looks at all endpoints at once, in the background; @endpoints are copied. */
struct server_probes *server_probes_start(struct env *env, const char *const *endpoints, unsigned n);
/* "m1: refused, m2: no answer, m3: no such host", as known now. Returns: caller frees. */
char *server_probes_text(const struct server_probes *a);
/* Accepts NULL. Only after the env: it waits for what is still looked at. */
void server_probes_free(struct server_probes *a);
