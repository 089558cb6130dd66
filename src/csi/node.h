/* SPDX-License-Identifier: Apache-2.0 */
/* The services that run on each node of Kubernetes. */
#pragma once

#include "csi/server/call.h"

extern const struct service node_service;
/* The kubelet's plugin registration, which has a socket of its own. */
extern const struct service registration_service;

/* The handler of NodeGetVolumeStats. */
int node_get_volume_stats(struct call *call, const void *request);
