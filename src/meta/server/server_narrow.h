/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Recovers a file whose writer has failed while a storage node is down (PROTOCOL 6.11). Such a file is *unclean*: its replicas may differ,
 * and reconciling them needs every replica of its placement groups. The leader therefore *narrows* those groups, which means that it
 * temporarily removes the nodes that are down.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct meta_server;

/*
 * Narrows the groups of the first @chunks of the file, so that they do without the nodes that have been down for @patience_ns. Returns
 * true if a group is changing for that purpose. The caller then asks again later. (server_placement.c)
 */
bool placement_narrow(struct meta_server *s, uint64_t ino, uint32_t chunks, uint64_t patience_ns);

/*
 * A request waits for the file. If it is unclean, its recovery waits for no node that is down, and starts now unless the limit of
 * concurrent recoveries has been reached (server_recovery.c).
 */
void recovery_hurry(struct meta_server *s, uint64_t ino);
