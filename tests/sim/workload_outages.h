/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "sim/cluster.h"

/* Starts the actors of --work=outages. The caller frees the result when they have ended. */
struct outages *outages_start(struct cluster *c);
