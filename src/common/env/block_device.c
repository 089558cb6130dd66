/* SPDX-License-Identifier: Apache-2.0 */
/* Implements block_device.h by following partitions to their disks, and stacked devices through their `slaves` directories. */
#include "common/env/block_device.h"

#include <glob.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/base/base.h"

/* The base that all devices directly below @device share, or NULL. */
static char *common_base(const char *device)
{
    char *pattern = tc_asprintf("%s/slaves/*", device), *common = NULL;
    glob_t below;

    if (glob(pattern, 0, NULL, &below) == 0) {
        common = block_device_base(below.gl_pathv[0]);
        for (size_t i = 1; common && i < below.gl_pathc; i++) {
            char *base = block_device_base(below.gl_pathv[i]);

            if (!base || strcmp(base, common) != 0)
                free(TAKE(common));
            free(base);
        }
        globfree(&below);
    }
    free(pattern);
    return common;
}

char *block_device_base(const char *device)
{
    char *marker = tc_asprintf("%s/partition", device);
    char *whole = tc_asprintf("%s%s", device, access(marker, F_OK) == 0 ? "/.." : "");
    char *base = common_base(whole);

    if (!base)
        base = realpath(whole, NULL);
    free(whole);
    free(marker);
    return base;
}
