/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the storage class that cannot do without some storage nodes, so that a refusal can name it. The leader has the last word. */
#pragma once

#include "common/status/status.h"

struct departure {
    bool (*leaves)(const struct status_node *n, const void *arg);
    const void *arg;
    bool spread; /* The remaining nodes must also be on enough servers to tolerate the failure of one. */
};

/* Returns a clause such as "the class archive needs 6 hdd nodes, and only 5 would remain", which the caller frees, or NULL. */
char *class_needs(const struct meta_status *leader, const struct departure *d);
/* The same if enough nodes would remain, but their disks are too small. Only the commands check this. */
char *class_lacks_space(const struct meta_status *leader, const struct departure *d);
