/* SPDX-License-Identifier: Apache-2.0 */
/* Parses the options of a simulator, and runs each of its seeds in a child process. */
#include "sim/programs/seed_runner.h"

#include <sys/wait.h>
#include <unistd.h>

#include "sim/command_line.h"

int seed_runner_main(int argc, char **argv, run_fn *run)
{
    return seed_runner_main_limited(argc, argv, run, 1, SIM_SECONDS_MAX);
}

int seed_runner_main_limited(int argc, char **argv, run_fn *run, uint64_t min_seconds, uint64_t max_seconds)
{
    uint64_t seed = 1, runs = 1, seconds = 5;
    bool verbose = false;
    struct sim_option options[] = {{"seed", .u64 = &seed, .max = SIM_SEED_MAX},
                                   {"runs", .u64 = &runs, .min = 1, .max = SIM_SEED_MAX},
                                   {"time", .u64 = &seconds, .min = min_seconds, .max = max_seconds},
                                   {"verbose", .flag = &verbose},
                                   {0}};
    int failed = 0;

    command_line_parse(argc, argv, options, "Simulate --runs seeds, starting at --seed. --time is in simulated seconds.\n");
    for (uint64_t i = 0; i < runs && !failed; i++) {
        int status = 1;
        pid_t pid = fork(); /* The memory of killed gateways is freed only when the process exits. */

        if (pid == 0)
            _exit(run(seed + i, seconds, verbose) ? 0 : 1);
        failed = pid < 0 || waitpid(pid, &status, 0) < 0 || status != 0;
        if (failed)
            command_line_print_replay(argv, seed + i);
    }
    return failed;
}
