/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Key management in a simulated cluster (PROTOCOL 12), for `sim --keys`. All servers have the cluster key. The clients start without a key
 * and get one while they work. After that, the operator refuses plaintext connections and renews the clients' keys at random. Additional
 * clients, the guests (guests.h), start with their own keys, which are later revoked.
 */
#pragma once

#include "sim/cluster.h"

struct keyring;

/* Gives the cluster key to @node, which is a server or an operator on a server. Without --keys, this does nothing. */
static inline void keyring_server(struct cluster *c, struct sim_node *node)
{
    if (c->opt.keys)
        sim_node_set_key(node, (struct env_sender){.kind = SENDER_SERVER});
}

/* Call this when the faults begin. An operator then changes the keys until the run stops and all guests are gone. */
void keyring_start(struct cluster *c);
/* Call this for each delivered message. It fails the run if a server grants a guest's request although it knew the key to be revoked. */
void keyring_arrived(struct cluster *c, struct sim_node *from, struct sim_node *to, const struct wire_header *h);
/*
 * After the faults have ended, checks that all key commands take effect, all servers have the same key list, the guests' synced data is
 * intact, and their directories did not change after the revocation. Returns false if the run has failed.
 */
bool keyring_verify(struct cluster *c);

/* Returns the key list of the metadata server that has applied the most entries, or NULL if none is running. */
const struct cluster_keys *keyring_list(struct cluster *c);
/* Returns the most recently created key called @name, or NULL. */
const struct key_info *keyring_find(const struct cluster_keys *l, const char *name);
/* Sends an operator's key command to every metadata server. */
void cluster_say_key(struct cluster *c, const struct key_admin_req *req);
/* Makes @node authenticate with @generation of the client key @key, and resets its connections. */
void keyring_show(struct sim_node *node, uint64_t key, uint32_t generation);
