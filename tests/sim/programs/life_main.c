/* SPDX-License-Identifier: Apache-2.0 */
/* sim-life: runs the stories of life.h for each seed. TC_STORY names a single one, and --time=0 selects the outages, which are short. */
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "sim/programs/life.h"
#include "sim/programs/seed_runner.h"

static const struct story {
    const char *name;
    bool (*run)(uint64_t seed, bool verbose);
    bool by_default;
} stories[] = {
    {"outages", life_outages, true},
    {"troubles", life_troubles, true},
    {"space", life_space, true},
    {"each", life_each_trouble, false},
};

/* The user remembers files in static memory, so each story has a process of its own. */
static bool passes(const struct story *story, uint64_t seed, bool verbose)
{
    const pid_t pid = fork();
    int status = 1;

    if (pid == 0)
        _exit(story->run(seed, verbose) ? 0 : 1);
    return pid > 0 && waitpid(pid, &status, 0) == pid && status == 0;
}

static bool run(uint64_t seed, uint64_t seconds, bool verbose)
{
    const char *only = seconds ? getenv("TC_STORY") : "outages";
    bool any = false;

    for (const struct story *story = stories; story < stories + ARRAY_SIZE(stories); story++) {
        if (only ? strcmp(only, story->name) != 0 : !story->by_default)
            continue;
        any = true;
        if (!passes(story, seed, verbose))
            return false;
    }
    if (!any)
        fprintf(stderr, "TC_STORY must be outages, troubles, space or each\n");
    return any;
}

/* The stories have fixed lengths, so other values of --time are refused. */
int main(int argc, char **argv)
{
    return seed_runner_main_limited(argc, argv, run, 0, 0);
}
