/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Can the machines of a configuration reach each other by the names that stand in it? What one machine can say of that:
 * which names it does not know, and which mean itself. Blocks for some seconds where a name server is silent.
 */
#pragma once

#include "common/config/config.h"

/*
 * Where the daemon of @own listens. Its `listen`, else its endpoint; but where that is a name that means loopback on this
 * machine (Debian's /etc/hosts has "127.0.1.1 NAME") or that no name server tells just now, and others are elsewhere,
 * all addresses of the port. Returns: caller frees.
 */
char *reachability_listen_endpoint(const struct config *c, const struct config_node *own);

/* One line on @f for each address or name that will not do, and for other things that are allowed and unwise. Returns their number. */
uint32_t reachability_warn(const struct config *c, FILE *f);
