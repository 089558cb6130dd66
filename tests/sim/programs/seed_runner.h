/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The shared main() of the smaller simulators, such as sim-gateway and sim-life. It runs one simulation for each seed, each in a child
 * process, and stops at the first failure, for which it prints the command that replays it.
 */
#pragma once

#include "common/base/base.h"

/* Runs the simulation for one seed, and returns whether all checks passed. */
typedef bool run_fn(uint64_t seed, uint64_t seconds, bool verbose);

/* Accepts the options [--seed=N] [--runs=N] [--time=SECONDS] [--verbose], and returns the exit status. */
int seed_runner_main(int argc, char **argv, run_fn *run);
/* The same for a simulator that can obey only some values of --time. The limits do not apply to the default. */
int seed_runner_main_limited(int argc, char **argv, run_fn *run, uint64_t min_seconds, uint64_t max_seconds);
