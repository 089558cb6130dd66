/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks whether the hosts in a configuration can reach each other by the names that it uses, as far as one host can tell: it finds
 * wildcard addresses, and names that do not resolve here or that resolve to loopback. It only resolves names, and connects to nothing. A
 * daemon uses this to choose its listening address, and --check-config to print warnings. Those also cover an even number of metadata
 * servers, too few storage nodes, and the parser's notes. Both functions block for several seconds if DNS does not answer.
 */
#pragma once

#include "common/config/config.h"

/*
 * Returns the endpoint on which the daemon of @own should listen, which the caller frees. That is its `listen` setting, or else its
 * endpoint. But if other servers are on other hosts, and the endpoint's name resolves to loopback here (Debian's /etc/hosts has "127.0.1.1
 * NAME") or DNS is not answering, the daemon listens on all addresses.
 */
char *reachability_listen_endpoint(const struct config *c, const struct config_node *own);

/* Prints a warning to @f for each unusable address or name, and for settings that are valid but unwise. Returns their number. */
uint32_t reachability_warn(const struct config *c, FILE *f);
