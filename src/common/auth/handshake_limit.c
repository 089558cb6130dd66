/* SPDX-License-Identifier: Apache-2.0 */
/* Implements handshake_limit.h with counters that are reset every second. */
#include "common/auth/handshake_limit.h"

#include <string.h>

#include <xxhash.h>

#include "common/auth/rights.h"

static struct handshake_server *server_at(struct handshake_limit *s, const uint8_t address[16])
{
    for (size_t i = 0; i < MIN(s->n_servers, ARRAY_SIZE(s->servers)); i++) {
        if (memcmp(s->servers[i].address, address, sizeof s->servers[i].address) == 0)
            return &s->servers[i];
    }
    return NULL;
}

static void second_begin(struct handshake_limit *s, uint64_t second)
{
    s->second = second;
    s->n = 0;
    memset(s->of_address, 0, sizeof s->of_address);
    for (size_t i = 0; i < MIN(s->n_servers, ARRAY_SIZE(s->servers)); i++)
        s->servers[i].n = 0;
}

bool handshake_limit_allow(struct handshake_limit *s, const uint8_t address[16], uint64_t now)
{
    uint8_t *had = &s->of_address[XXH3_64bits_withSeed(address, 16, s->seed) % sizeof s->of_address];
    struct handshake_server *server = server_at(s, address);

    if (now / NS_PER_S != s->second)
        second_begin(s, now / NS_PER_S);
    if (server && server->n < HANDSHAKES_PER_ADDRESS) {
        server->n++;
        return true;
    }
    if (s->n >= (*had < HANDSHAKES_FEW ? HANDSHAKES_PER_SECOND : HANDSHAKES_PER_SECOND / 2))
        return false;
    if (*had >= HANDSHAKES_PER_ADDRESS && !address_is_loopback(address))
        return false;
    s->n++;
    *had = (uint8_t)MIN(*had + 1, UINT8_MAX);
    return true;
}

void handshake_limit_add_server(struct handshake_limit *s, const uint8_t address[16])
{
    struct handshake_server *server;

    if (server_at(s, address))
        return;
    server = &s->servers[s->n_servers++ % ARRAY_SIZE(s->servers)];
    memcpy(server->address, address, sizeof server->address);
    server->n = 0;
}
