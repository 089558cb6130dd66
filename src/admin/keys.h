/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sends key management requests (KEY_ADMIN) to the metadata leader for `tercet key`: adding, listing, renewing and revoking client keys,
 * preparing a rotation of the cluster's secret, and setting where unauthenticated connections are accepted.
 *
 * A key is never added or renewed twice. If the reply is lost, the list of keys shows whether the request took effect, and the new key is
 * then derived locally, provided that this process has the cluster's secret.
 */
#pragma once

#include "admin/query/meta_servers.h"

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

/* Sends @req and waits until its outcome is known or the deadline has passed. Call keys_answer_fini() in any case. */
void keys_ask(struct fiber *f, struct tool_members *m, const struct key_admin_req *req, struct keys_answer *ret);
void keys_answer_fini(struct keys_answer *a); /* also wipes the key from memory */

/*
 * A share is a directory tree to which a key can be confined (PROTOCOL 12.5). It has to be created as one, so an existing ordinary
 * directory cannot become a share.
 *
 * Looks up the share at the absolute @path, and creates it if the path does not exist. An ordinary directory is refused. The call is
 * safe to repeat. Returns 0 with the share's inode number in *@ret_root, or a negative error with a message in @text. -TC_E_PERM
 * means that the caller's key is missing or insufficient.
 */
TC_MUST_CHECK int share_get(struct fiber *f, struct tool_members *m, const char *path, uint64_t *ret_root, char *text, size_t size);
