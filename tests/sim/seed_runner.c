/* SPDX-License-Identifier: Apache-2.0 */
/* Parses the options of a simulator, and runs each of its seeds in a child process. */
#include "sim/seed_runner.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

int seed_runner_main(int argc, char **argv, run_fn *run)
{
    unsigned long long seed = 1, runs = 1, seconds = 5;
    bool verbose = false;
    int failed = 0;

    for (int i = 1; i < argc; i++) {
        verbose = verbose || strcmp(argv[i], "--verbose") == 0;
        if (sscanf(argv[i], "--seed=%llu", &seed) != 1 && sscanf(argv[i], "--runs=%llu", &runs) != 1 &&
            sscanf(argv[i], "--time=%llu", &seconds) != 1 && strcmp(argv[i], "--verbose") != 0) {
            fprintf(stderr, "usage: %s [--seed=N] [--runs=N] [--time=SECONDS] [--verbose]\n", argv[0]);
            return 2;
        }
    }
    for (uint64_t i = 0; i < runs && !failed; i++) {
        int status = 1;
        pid_t pid = fork(); /* The memory of killed gateways is freed only when the process exits. */

        if (pid == 0)
            _exit(run(seed + i, seconds, verbose) ? 0 : 1);
        failed = pid < 0 || waitpid(pid, &status, 0) < 0 || status != 0;
        if (failed)
            printf("replay: %s --seed=%" PRIu64 " --time=%llu --verbose\n", argv[0], (uint64_t)(seed + i), seconds);
    }
    return failed;
}
