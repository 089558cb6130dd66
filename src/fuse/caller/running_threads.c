/* SPDX-License-Identifier: Apache-2.0 */
/* Implements running_threads.h. */
#include "fuse/caller/running_threads.h"

#include <stdlib.h>
#include <unistd.h>

#include "common/base/base.h"
#include "fuse/caller/proc.h"
#include "fuse/pages/shared_mappings.h"

#define LOOK_EVERY_US 250u
#define LOOKS_MAX 400u
#define CPU_READINGS 3u /* The scheduler adds CPU time at ticks, so the first increase may stem from before the first look. */

struct thread {
    int tid;
    bool passed;
    unsigned readings; /* the number of different values of @cpu_ns */
    uint64_t cpu_ns;
};

struct threads {
    struct thread *all;
    size_t n;
};

static bool contains(const struct threads *list, int tid)
{
    for (size_t n = 0; n < list->n; n++) {
        if (list->all[n].tid == tid)
            return true;
    }
    return false;
}

static void add_process(struct threads *list, int tid, const char *dev)
{
    struct shared_mappings mappings = shared_mappings_of(tid, dev);
    int *tids = NULL;
    size_t count = mappings.n > 0 ? proc_threads(tid, &tids) : 0;

    if (count > 0)
        list->all = tc_realloc(list->all, (list->n + count) * sizeof(*list->all));
    for (size_t n = 0; n < count; n++)
        list->all[list->n++] = (struct thread){.tid = tids[n]};
    free(tids);
    free(mappings.all);
}

static bool has_passed(struct thread *t)
{
    uint64_t before = t->cpu_ns;

    if (proc_state(t->tid) != 'R')
        return true;
    t->cpu_ns = proc_cpu_time(t->tid);
    t->readings += t->cpu_ns != before;
    return t->readings >= CPU_READINGS;
}

static bool all_passed(struct threads *list)
{
    bool all = true;

    for (size_t n = 0; n < list->n; n++) {
        list->all[n].passed = list->all[n].passed || has_passed(&list->all[n]);
        all = all && list->all[n].passed;
    }
    return all;
}

bool running_threads_await(const int *tids, size_t n_tids, const char *dev)
{
    struct threads list = {0};
    unsigned looks = 0;

    for (size_t n = 0; n < n_tids; n++) {
        if (!contains(&list, tids[n]))
            add_process(&list, tids[n], dev);
    }
    while (!all_passed(&list) && ++looks < LOOKS_MAX)
        (void)usleep(LOOK_EVERY_US);
    free(list.all);
    return looks < LOOKS_MAX;
}
