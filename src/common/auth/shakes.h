/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Whose handshake a server answers. Each costs 0.2 ms before it shows who asks, so there are only so many in a second. Who is left
 * out tries again.
 */
#pragma once

#include "common/base/base.h"

#define SHAKES_A_SECOND 1000  /* of all together */
#define SHAKES_OF_ADDRESS 100 /* it may be a whole office */
#define SHAKES_FEW 4          /* the second half of a second's is for addresses that have had less */
#define SHAKES_SERVERS 1024   /* addresses of servers that are kept */

struct shakes {
    uint64_t seed; /* random: nobody knows whose place he shares */
    uint64_t second;
    uint32_t n;
    uint8_t of_address[4096]; /* by hash */
    uint64_t n_servers;       /* ever: the oldest gives way */
    struct shakes_server {
        uint8_t address[16];
        uint8_t n;
    } servers[SHAKES_SERVERS];
};

/* Counts it, if so. */
bool shakes_allow(struct shakes *s, const uint8_t address[16], uint64_t now);
/* A server has shown its key at @address. From now on that has SHAKES_OF_ADDRESS of its own, whatever others do. */
void shakes_server_at(struct shakes *s, const uint8_t address[16]);
