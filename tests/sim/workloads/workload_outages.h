/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "sim/cluster.h"

/* Starts the actors of --work=outages. The caller frees the result when they have ended. */
struct outages *outages_start(struct cluster *c);
/* A loss must have become an event. This is checked only if `cut` is the only fault, because an event can die with its leader. */
void outages_check_events(struct cluster *c, const struct outages *o);
