/* SPDX-License-Identifier: Apache-2.0 */
/* The command line of `sim`, and what a swarm draws from each seed. */
#pragma once

#include <stdio.h>

#include "sim/cluster.h"

struct run_options {
    struct cluster_options base; /* its seed is the first */
    uint64_t runs, minutes;      /* so many seeds; or as many as there is time for */
    bool keep_going, expect_failure, coverage, require_coverage;
    struct given_options { /* These are on the command line, so the swarm must not replace them. */
        bool metas, stores, clients, actors, ttl, strike, hurt, change, move, cut, keep_entries, faults, work;
    } given;
};

/* False: there is nothing to run. Exits if an option is refused (command_line.h). */
bool options_parse(int argc, char **argv, struct run_options *ret);
/* Sizes, times, faults and rates of @o's seed. */
void options_swarm(const struct run_options *run, struct cluster_options *o);
void options_print_swarm(const struct cluster_options *o, FILE *f);
