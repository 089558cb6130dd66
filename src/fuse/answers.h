/* SPDX-License-Identifier: Apache-2.0 */
/* Which metadata members can be reached, and why the others cannot: for whoever waits for a mount. */
#pragma once

#include "common/env/env.h"

struct answers;

/* Looks at all endpoints at once, in the background; @endpoints are copied. */
struct answers *answers_ask(struct env *env, const char *const *endpoints, unsigned n);
/* "m1: refused, m2: no answer, m3: no such host", as known now. Returns: caller frees. */
char *answers_text(const struct answers *a);
/* Accepts NULL. Only after the env: it waits for what is still looked at. */
void answers_free(struct answers *a);
