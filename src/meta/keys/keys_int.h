/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The in-memory state that each metadata server keeps about client keys (keys.h): the change in progress, the key list of log entries that
 * are not applied yet, and the progress of a rotation of the cluster key. It also declares the functions that track such a rotation, in
 * which the *secret* from which client keys are derived is replaced. Only the server's files in this folder include this header.
 */
#pragma once

#include "common/auth/keylist.h"
#include "meta/server/server_internal.h"

struct keys_server {
    /* The KEY_ADMIN request whose entry is in flight (lead->key_change). `ended` counts the sessions that a revocation ends. */
    uint32_t op, ended;
    uint64_t key;
    struct waiter waiter;
    uint64_t settled_term; /* In this term, the leader has found that no revocation is incomplete. */

    uint64_t stranger_at, raft_plain_at; /* when an unauthenticated request was last logged, and such a Raft message last seen */
    uint64_t claims;          /* the key to put into the leader's own entry that assigns a session to it; 0: none */
    enum plaintext plaintext; /* the policy against which the sessions were last checked */
    struct keylist ahead;     /* server_keys_unapplied.c: the list of an entry that was in the log at startup and is not applied yet */
    uint64_t ahead_index, ahead_term;

    /* server_key_rotation.c */
    struct env_secrets secrets; /* of this server, as of the last tick */
    struct key_seen *seen;      /* the secret with which each key has been used */
    uint64_t recorded_at; /* when such uses were last submitted to the Raft log */
};

/* Returns the key list against which this server checks its peers. The result borrows from the state. */
struct cluster_keys keys_in_force(const struct meta_server *s);

/* ---- server_key_rotation.c ---- */
void rotation_close(struct meta_server *s);
void rotation_tick(struct meta_server *s);
/* Rereads the key file now if it has changed. */
void rotation_reload(struct meta_server *s);
/* Records which secret a client's connection uses. */
void rotation_saw(struct meta_server *s, const struct env_sender *who);
void rotation_issued(struct meta_server *s, struct key_info *k, bool added); /* A key file is about to be issued for @k. */
/* Returns the number of the secret that @k is known to use, or 0 if that is unknown. */
uint32_t rotation_secret_of(const struct meta_server *s, const struct key_info *k);
/*
 * Lists the clients that do not use the current secret, followed by the outdated keys that none of them has. Returns the count. The items
 * borrow from the state.
 */
uint32_t rotation_behind(struct meta_server *s, struct wire_arena *arena, struct key_use **ret);
