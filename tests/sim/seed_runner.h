/* SPDX-License-Identifier: Apache-2.0 */
/* The main() of a program that runs one simulated world after the other, each from a seed and in a process of its own. */
#pragma once

#include "common/base/base.h"

/* True: all was right. */
typedef bool run_fn(uint64_t seed, uint64_t seconds, bool verbose);

/* Options: [--seed=N] [--runs=N] [--time=SECONDS] [--verbose]. Returns an exit status. */
int seed_runner_main(int argc, char **argv, run_fn *run);
