/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The result of tc_block_versions(): the version of each block of a file in a snapshot, as runs, without the data. A version is the pair
 * (epoch, seq) of the write that produced the block. A mirror, which replicates a tree to another place, compares the versions in two
 * snapshots to find the blocks that changed. TERCET_IOC_VERSIONS passes these structures to commands.
 */
#pragma once

#include <stdint.h>

#define TC_VERSIONS_CHUNKS 32u /* the most chunks that one call covers */
#define TC_VERSIONS_RUNS 512u

/* Consecutive blocks with one version. Two snapshots of a file have the same content in a block if all members but @count are equal. */
struct tc_block_run {
    uint64_t epoch, seq;
    uint32_t visible; /* Bytes at the start of each block that are data; the rest is zeros. If this is 0, so is the version. */
    uint32_t count;
};

/* The runs start at the first block that was asked for, and may cover fewer blocks than were asked for. */
struct tc_block_versions {
    uint64_t epoch; /* Two snapshots of a file with the same epoch and size have the same content. */
    uint64_t n_runs;
    struct tc_block_run runs[TC_VERSIONS_RUNS];
};
