/* SPDX-License-Identifier: Apache-2.0 */
/* Computes the share of the client's memory limit that each cache and buffer may use (memory_budget.h). */
#include "client/inodes/memory_budget.h"

#include "client/client.h"

#define MIB (UINT64_C(1) << 20)
#define FIXED (32 * MIB) /* code, libraries, stacks, tables of fixed size, and a few messages for each replica */
#define SHARED_MIN (4 * MIB)

/* The percentages add up to less than 100: the rest is for requests in progress and for gaps in the heap. */
struct budget budget_of(uint64_t memory_max)
{
    uint64_t percent = (MAX(memory_max ? memory_max : TC_MEMORY_DEFAULT, FIXED + SHARED_MIN) - FIXED) / 100;

    return (struct budget){
        .inodes = 33 * percent,
        .dentries = 5 * percent,
        .listings = 4 * percent,
        .bloom_filter = MIN(2 * percent, 4 * MIB),
        .readahead = 5 * percent,
        .clean = 2 * percent,
        .known = 2 * percent,
        .dirty = 15 * percent,
        .kept = 16 * percent,
        .sending = 5 * percent,
        .ciphertext = 3 * percent,
        .offloaded = MIN(4 * percent, 32 * MIB),
        .message = MIN(MAX(percent / 2, MIB), 4 * MIB),
    };
}

uint64_t tc_send_window(const struct tc_client_config *cfg)
{
    return MAX(budget_of(cfg->memory_max).sending / MAX(cfg->n_stores, 3u), MIB / 4);
}

uint32_t tc_worker_jobs(const struct tc_client_config *cfg)
{
    return (uint32_t)MAX(budget_of(cfg->memory_max).offloaded / MIB, UINT64_C(1));
}
