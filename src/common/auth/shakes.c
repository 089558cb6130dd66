/* SPDX-License-Identifier: Apache-2.0 */
#include "common/auth/shakes.h"

#include <string.h>

#include <xxhash.h>

#include "common/auth/rights.h"

static struct shakes_server *server_at(struct shakes *s, const uint8_t address[16])
{
    for (size_t i = 0; i < MIN(s->n_servers, ARRAY_SIZE(s->servers)); i++) {
        if (memcmp(s->servers[i].address, address, sizeof s->servers[i].address) == 0)
            return &s->servers[i];
    }
    return NULL;
}

static void second_begin(struct shakes *s, uint64_t second)
{
    s->second = second;
    s->n = 0;
    memset(s->of_address, 0, sizeof s->of_address);
    for (size_t i = 0; i < MIN(s->n_servers, ARRAY_SIZE(s->servers)); i++)
        s->servers[i].n = 0;
}

bool shakes_allow(struct shakes *s, const uint8_t address[16], uint64_t now)
{
    uint8_t *had = &s->of_address[XXH3_64bits_withSeed(address, 16, s->seed) % sizeof s->of_address];
    struct shakes_server *server = server_at(s, address);

    if (now / NS_PER_S != s->second)
        second_begin(s, now / NS_PER_S);
    if (server && server->n < SHAKES_OF_ADDRESS) {
        server->n++;
        return true;
    }
    if (s->n >= (*had < SHAKES_FEW ? SHAKES_A_SECOND : SHAKES_A_SECOND / 2))
        return false;
    if (*had >= SHAKES_OF_ADDRESS && !address_is_loopback(address))
        return false;
    s->n++;
    *had = (uint8_t)MIN(*had + 1, UINT8_MAX);
    return true;
}

void shakes_server_at(struct shakes *s, const uint8_t address[16])
{
    struct shakes_server *server;

    if (server_at(s, address))
        return;
    server = &s->servers[s->n_servers++ % ARRAY_SIZE(s->servers)];
    memcpy(server->address, address, sizeof server->address);
    server->n = 0;
}
