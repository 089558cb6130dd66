/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lets a mount or a gateway find its cluster after all the servers that it is configured with have been replaced (PROTOCOL 2.6).
 *
 * While the client is connected, the tracker keeps the current metadata servers on the local disk (common/config/known_servers.h). It
 * checks them every second, and also reports each change to its owner.
 *
 * Until the client has its first session, the tracker looks for the remembered cluster at the remembered addresses. The configured
 * (`named`) servers have priority: the owner is told to reconnect only if it still has no session 400 ms after a remembered server has
 * answered.
 */
#pragma once

#include "client/client.h"
#include "common/config/known_servers.h"

/*
 * @servers replaces the owner's list; it stays valid until the next call. With @reconnect, the owner must free its client, which has no
 * session, and open a new one before it returns.
 */
typedef void servers_moved_fn(void *arg, const char *const *servers, unsigned n, bool reconnect);

struct server_tracker;

/*
 * @client points to the owner's current client, which may be NULL. Returns NULL if there is nothing to track. The functions below accept a
 * NULL tracker.
 */
struct server_tracker *server_tracker_new(struct env *env, const char *const *named, unsigned n, struct tc_client *const *client,
                                          servers_moved_fn *moved, void *arg);
/* Whether the cluster may yet be found at other addresses than the named ones. */
bool server_tracker_is_searching(const struct server_tracker *t);
/* Call this after os_env_free(), which closes the tracker's ports and waits for its job. */
void server_tracker_free(struct server_tracker *t);
