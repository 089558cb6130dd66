/* SPDX-License-Identifier: Apache-2.0 */
/* KEY_ADMIN: keys of clients, and who may speak without one. A key is never added or renewed twice, even if an answer is lost. */
#pragma once

#include "admin/meta_servers.h"

enum keys_end {
    KEYS_DONE,
    KEYS_REFUSED,   /* text says why */
    KEYS_NO_LEADER, /* nothing was changed */
    KEYS_NO_ANSWER, /* nobody knows whether it was done */
};

struct keys_answer {
    enum keys_end end;
    int status;
    struct key_admin_res res; /* borrows from what follows */
    struct rpc_answer answer;
    struct wire_arena arena;
    uint8_t derived[ENV_KEY_BYTES];
    char text[1024];
};

/* Waits for it. The caller ends with keys_answer_fini(). */
void keys_ask(struct env *env, struct tool_members *m, const struct key_admin_req *req, struct keys_answer *ret);
void keys_answer_fini(struct keys_answer *a); /* wipes the key in it */
