/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Handles the SECRETS request, with which `tercet key rotate` lists or replaces the cluster secrets in a server's key file (PROTOCOL 12.6).
 * Metadata servers and storage nodes share this code. A new file is refused unless it is a safe step from the current one
 * (keyfile_step_check()). In either case, the reply lists the numbers and fingerprints of the secrets that the server has afterwards, and
 * never the secrets themselves.
 */
#pragma once

#include "common/env/env.h"
#include "common/wire/messages/secrets.h"

struct secrets_answer {
    struct secrets_res res; /* borrows from the members below */
    struct secret_info items[ENV_SECRETS_MAX];
    char text[1024];
};

/* Executes @req, whose sender must have authenticated with the cluster key. Fills @ret and returns the status of the reply. */
int secrets_serve(struct env *env, const struct secrets_req *req, struct secrets_answer *ret);
