/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sends key management requests (KEY_ADMIN) to the metadata leader for `tercet key`: adding, listing, renewing and revoking client keys,
 * preparing a rotation of the cluster's secret, and setting where unauthenticated connections are accepted. The call blocks.
 *
 * A key is never added or renewed twice. If the reply is lost, the list of keys shows whether the request took effect, and the new key is
 * then derived locally, provided that this process has the cluster's secret.
 */
#pragma once

#include "admin/meta_servers.h"

enum keys_end {
    KEYS_DONE,
    KEYS_REFUSED,   /* `text` gives the reason */
    KEYS_NO_LEADER, /* nothing was changed */
    KEYS_NO_ANSWER, /* the outcome is unknown */
};

struct keys_answer {
    enum keys_end end;
    int status;
    struct key_admin_res res; /* points into the members below */
    struct rpc_answer answer;
    uint8_t derived[ENV_KEY_BYTES];
    char text[1024];
};

/* Sends @req and blocks until its outcome is known or the deadline has passed. Call keys_answer_fini() in any case. */
void keys_ask(struct env *env, struct tool_members *m, const struct key_admin_req *req, struct keys_answer *ret);
void keys_answer_fini(struct keys_answer *a); /* also wipes the key from memory */
