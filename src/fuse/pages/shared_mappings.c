/* SPDX-License-Identifier: Apache-2.0 */
/* Implements shared_mappings.h with /proc/TID/maps. */
#include "fuse/pages/shared_mappings.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/base.h"
#include "fuse/caller/proc.h"

#define THREADS_TRIED 8u

/* A line reads "START-END rw-s OFFSET MAJOR:MINOR INODE PATH". Only the inode number is decimal. */
static bool parse(char *line, const char *dev, struct shared_mapping *out)
{
    unsigned long major, minor;
    char *rest, its_dev[48];

    out->start = strtoull(line, &rest, 16);
    if (*rest != '-')
        return false;
    out->end = strtoull(rest + 1, &rest, 16);
    if (strlen(rest) < strlen(" rw-s") || rest[2] != 'w' || rest[4] != 's')
        return false;
    (void)strtoull(rest + strlen(" rw-s"), &rest, 16);
    major = strtoul(rest, &rest, 16);
    if (*rest != ':')
        return false;
    minor = strtoul(rest + 1, &rest, 16);
    out->ino = strtoull(rest, NULL, 10);
    (void)snprintf(its_dev, sizeof(its_dev), "%lu:%lu", major, minor);
    return strcmp(its_dev, dev) == 0;
}

/* A thread that has exited shows no mappings, and the main thread remains in that state until the others have exited too. */
static char *read_maps(int tid)
{
    int *threads = NULL;
    char *maps;
    size_t count;

    (void)proc_read(tid, "maps", &maps); /* Depending on the kernel, it is empty or cannot be opened. */
    count = *maps ? 0 : proc_threads(tid, &threads);
    for (size_t n = 0; n < MIN(count, THREADS_TRIED) && !*maps; n++) {
        free(maps);
        (void)proc_read(threads[n], "maps", &maps);
    }
    free(threads);
    return maps;
}

struct shared_mappings shared_mappings_of(int tid, const char *dev)
{
    struct shared_mappings found = {0};
    struct shared_mapping mapping;
    char *maps = read_maps(tid), *rest;

    found.listed = *maps;
    found.has_ring = strstr(maps, " /[aio]") || strstr(maps, " anon_inode:[io_uring]");
    for (char *line = strtok_r(maps, "\n", &rest); line; line = strtok_r(NULL, "\n", &rest)) {
        if (!parse(line, dev, &mapping))
            continue;
        found.all = tc_realloc(found.all, (found.n + 1) * sizeof(mapping));
        found.all[found.n++] = mapping;
    }
    free(maps);
    return found;
}
