/* SPDX-License-Identifier: Apache-2.0 */
/* How both kinds of server answer SECRETS (PROTOCOL 12.6). */
#pragma once

#include "common/env/env.h"
#include "common/wire/secrets.h"

struct secrets_answer {
    struct secrets_res res; /* borrows from what follows */
    struct secret_info items[ENV_SECRETS_MAX];
    char text[1024];
};

/* Carries out @req, whose sender has shown the cluster key. Returns the status of the reply. */
int secrets_serve(struct env *env, const struct secrets_req *req, struct secrets_answer *ret);
