/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The last known metadata servers of a cluster, kept on the client's local disk (PROTOCOL 2.6).
 *
 * A client is given a list of servers by /etc/fstab, a configuration or an option, and nobody updates that list when servers are replaced.
 * For each such list of "named" servers that is out of date, one small file says which cluster it led to and where that cluster was last
 * seen. The file is only a hint: the caller (client/server_tracker.h) uses a remembered address only after the server there has answered
 * with the remembered cluster ID.
 *
 * The files are in /var/lib/tercet/known-servers for root, and in the user's state directory otherwise. Reading and writing block, so an
 * event loop must run them on another thread. This header also has the type for a set of endpoints.
 */
#pragma once

#include "common/config/config.h"

#define KNOWN_SERVERS_MAX CONFIG_METAS_MAX
#define KNOWN_SERVER_BYTES 280 /* "tcp://", a host name and a port */

/* A set of endpoints. It is sorted and padded with zeros, so equal sets have equal bytes. */
struct server_set {
    unsigned n;
    char endpoints[KNOWN_SERVERS_MAX][KNOWN_SERVER_BYTES];
};

struct known_servers {
    uint8_t cluster[16];
    struct server_set servers;
};

/* Does nothing if @endpoint is already in the set or does not fit. */
void server_set_add(struct server_set *set, const char *endpoint);
struct server_set server_set_of(const char *const *endpoints, unsigned n);
bool server_set_equal(const struct server_set *a, const struct server_set *b);
/* Fills @ret with pointers into @set, and returns their number. */
unsigned server_set_list(const struct server_set *set, const char *ret[KNOWN_SERVERS_MAX]);

/*
 * Whether anything should be remembered for @named. It is false if all are loopback addresses, because those say nothing about a cluster on
 * other hosts, and unrelated test clusters reuse them.
 */
bool known_servers_apply_to(const struct server_set *named);
/* Returns false if nothing is remembered for @named, or if the file is unreadable or corrupt. */
bool known_servers_read(const struct server_set *named, struct known_servers *ret);
/*
 * Replaces the file atomically, unless it already has this content. If @named is up to date, the file is deleted instead. On an error,
 * @why has the reason.
 */
TC_MUST_CHECK int known_servers_write(const struct server_set *named, const struct known_servers *now, char *why, size_t why_size);
