/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks whether the hosts in a configuration can reach each other by the names that it uses, as far as one host can tell: it finds
 * wildcard addresses, and names that do not resolve here or that resolve to loopback. It only resolves names, and connects to nothing. A
 * daemon uses this to choose its listening address, and --check-config to print warnings. Those also cover an even number of metadata
 * servers, too few storage nodes, and the parser's notes. Both functions block for several seconds if DNS does not answer.
 */
#pragma once

#include "common/config/config.h"

struct env;

/*
 * Chooses the endpoint on which the daemon of @own should listen, which the caller frees. That is its `listen` setting, or else its
 * endpoint. But if other servers are on other hosts, and the endpoint's name resolves to loopback here (Debian's /etc/hosts has "127.0.1.1
 * NAME") or DNS is not answering, the daemon listens on all addresses.
 *
 * While the name is unknown or has no address of this host, this blocks for up to @patience_ms, because DNS lags behind a container or
 * machine that has just got its address. It then fails with NXIO, which @why explains. It returns SHUTDOWN after SIGTERM or SIGINT.
 */
TC_MUST_CHECK int reachability_listen_endpoint(struct env *env, const struct config *c, const struct config_node *own, uint32_t patience_ms,
                                               char **ret, char *why, size_t why_size);

/* Prints a warning to @f for each unusable address or name, and for settings that are valid but unwise. Returns their number. */
uint32_t reachability_warn(const struct config *c, FILE *f);
