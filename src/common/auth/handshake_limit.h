/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Whose handshake a server answers. Each costs 0.2 ms before it shows who asks, so there are only so many in a second. Who is left
 * out tries again.
 */
#pragma once

#include "common/base/base.h"

#define HANDSHAKES_PER_SECOND 1000  /* of all together */
#define HANDSHAKES_PER_ADDRESS 100 /* it may be a whole office */
#define HANDSHAKES_FEW 4          /* the second half of a second's is for addresses that have had less */
#define HANDSHAKE_SERVERS_MAX 1024   /* addresses of servers that are kept */

struct handshake_limit {
    uint64_t seed; /* random: nobody knows whose place he shares */
    uint64_t second;
    uint32_t n;
    uint8_t of_address[4096]; /* by hash */
    uint64_t n_servers;       /* ever: the oldest gives way */
    struct handshake_server {
        uint8_t address[16];
        uint8_t n;
    } servers[HANDSHAKE_SERVERS_MAX];
};

/* Counts it, if so. */
bool handshake_limit_allow(struct handshake_limit *s, const uint8_t address[16], uint64_t now);
/* A server has shown its key at @address. From now on that has HANDSHAKES_PER_ADDRESS of its own, whatever others do. */
void handshake_limit_add_server(struct handshake_limit *s, const uint8_t address[16]);
