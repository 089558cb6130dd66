/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The rate limit on the TLS handshakes that a server answers. A handshake costs 0.2 ms of CPU time before the peer is authenticated, so
 * anyone could otherwise overload a server with them. There is a limit per second in total and one for each source address, and an address
 * from which another server has authenticated has an extra allowance. A peer that is over the limit gets no answer and retries.
 *
 * This module only counts and decides; the caller drops the handshake. Start with a zeroed struct and a random seed.
 */
#pragma once

#include "common/base/base.h"

#define HANDSHAKES_PER_SECOND 1000 /* in total */
#define HANDSHAKES_PER_ADDRESS 100 /* per second; a whole office may share one address, and loopback is exempt */
#define HANDSHAKES_FEW 4           /* Half of the total is reserved for addresses that have had fewer than this. */
#define HANDSHAKE_SERVERS_MAX 1024 /* the number of server addresses that are remembered */

struct handshake_limit {
    uint64_t seed; /* random, so that nobody can predict which addresses share a counter */
    uint64_t second;
    uint32_t n;
    uint8_t of_address[4096]; /* handshakes in this second, by the hash of the address */
    uint64_t n_servers;       /* the number ever added; a new server replaces the oldest */
    struct handshake_server {
        uint8_t address[16];
        uint8_t n;
    } servers[HANDSHAKE_SERVERS_MAX];
};

/* Whether a handshake from @address may be answered now. If so, it is counted. */
bool handshake_limit_allow(struct handshake_limit *s, const uint8_t address[16], uint64_t now);
/*
 * Records that a server has authenticated from @address. That address then has HANDSHAKES_PER_ADDRESS of its own, which other peers cannot
 * use up.
 */
void handshake_limit_add_server(struct handshake_limit *s, const uint8_t address[16]);
