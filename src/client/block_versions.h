/* SPDX-License-Identifier: Apache-2.0 */
/* What a read of a snapshot would return for each block, named by version. TERCET_IOC_VERSIONS passes these structures to commands. */
#pragma once

#include <stdint.h>

#define TC_VERSIONS_CHUNKS 32u /* at most, in one call */
#define TC_VERSIONS_RUNS 512u

/* Consecutive blocks with one version. Two views of a file have the same content in a block if all but @count are equal. */
struct tc_block_run {
    uint64_t epoch, seq;
    uint32_t visible; /* bytes at the start of each block, which zeros follow; with 0, the version is 0 too */
    uint32_t count;
};

/* The runs start at the first block that was asked for, and may cover fewer blocks than were asked for. */
struct tc_block_versions {
    uint64_t epoch; /* Two views of a file with the same epoch and size have the same content. */
    uint64_t n_runs;
    struct tc_block_run runs[TC_VERSIONS_RUNS];
};
