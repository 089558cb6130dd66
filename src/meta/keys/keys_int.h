/* SPDX-License-Identifier: Apache-2.0 */
/* What a metadata server keeps in memory about keys. */
#pragma once

#include "common/auth/keylist.h"
#include "meta/server/server_internal.h"

struct keys_server {
    /* the change in flight (lead->key_change) */
    uint32_t op, ended;
    uint64_t key;
    struct waiter waiter;

    uint64_t stranger_at, raft_plain_at; /* when somebody without a key was logged, and a member was one */
    uint64_t claims;          /* whose the session is that an entry of the leader's own speaks for; 0: nobody's */
    enum plaintext plaintext; /* when sessions were looked at last */
    struct keylist ahead;     /* server_keys_ahead.c: of an entry that was in the log at the start, and is not applied */
    uint64_t ahead_index, ahead_term;
};

/* Whom this member lets in. It borrows from the state. */
struct cluster_keys keys_in_force(const struct meta_server *s);
