/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The option parser of all simulators. They follow one rule: an option either takes effect, or the simulator explains why it cannot and
 * exits with status 2. A run that silently differs from its command line would pass without testing what was asked for.
 *
 * Options have the form --name or --name=VALUE. If a number is repeated, the last one counts. Repeated lists add up.
 */
#pragma once

#include "common/base/base.h"

enum { EXIT_REFUSED = 2 };

/* These limits keep the last seed and the simulated time from overflowing. */
#define SIM_SEED_MAX ((uint64_t)INT64_MAX)
#define SIM_SECONDS_MAX UINT64_C(1000000)

/* A word of a comma-separated list. A table of them ends with a NULL name. */
struct sim_name {
    const char *name;
    uint32_t bits;
};

/* Exactly one of @flag, @u64, @number, @bits and @parse is set. A table of options ends with a NULL name. */
struct sim_option {
    const char *name;
    bool *flag;
    uint64_t *u64;
    unsigned *number;
    uint64_t min, max;
    uint32_t *bits; /* The first list replaces the default. */
    const struct sim_name *names;
    bool (*parse)(const char *list, uint64_t *out); /* It reports its own errors. */
    uint64_t *parsed;
    bool given; /* set by command_line_parse() */
};

/* Exits if an argument is invalid. For --help, it prints the options and @help, and exits with status 0. */
void command_line_parse(int argc, char **argv, struct sim_option *options, const char *help);
bool command_line_has(const struct sim_option *options, const char *name);
_Noreturn void command_line_refuse(const char *fmt, ...) TC_PRINTF(1, 2);
/* Prints the command that runs only @seed, verbosely, and with all other options of this process. */
void command_line_print_replay(char **argv, uint64_t seed);
