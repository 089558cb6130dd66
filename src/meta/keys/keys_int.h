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
    struct keylist ahead;     /* server_keys_unapplied.c: of an entry that was in the log at the start, and is not applied */
    uint64_t ahead_index, ahead_term;

    /* server_key_rotation.c */
    struct env_secrets secrets; /* of this server, as of the last tick */
    struct key_seen *seen;      /* by key */
    uint64_t recorded_at;
};

/* Whom this member lets in. It borrows from the state. */
struct cluster_keys keys_in_force(const struct meta_server *s);

/* ---- server_key_rotation.c ---- */
void rotation_close(struct meta_server *s);
void rotation_tick(struct meta_server *s);
void rotation_reload(struct meta_server *s); /* reads the key file now if it has changed */
void rotation_saw(struct meta_server *s, const struct env_sender *who);
void rotation_issued(struct meta_server *s, struct key_info *k, bool added); /* A key file is about to be issued for @k. */
uint32_t rotation_secret_of(const struct meta_server *s, const struct key_info *k); /* 0: unknown */
/* Lists the mounts that do not use the current secret, and then such keys that none of those has. They borrow from the state. */
uint32_t rotation_behind(struct meta_server *s, struct wire_arena *arena, struct key_use **ret);
