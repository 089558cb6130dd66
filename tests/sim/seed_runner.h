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
