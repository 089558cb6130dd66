/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A claim can have several access modes, but the kubelet passes only the first. The controller sees them all, so it notes in the volume's
 * context whether ReadWriteMany is among them, and the node service then uses that mode.
 */
#pragma once

#include <stdbool.h>

#include "csi/csi.pb-c.h"

/* The key in the volume's context. Its value is "true". */
#define CONTEXT_SHARED "shared"

/* Whether one of the supported capabilities lets several nodes write. */
bool capabilities_are_shared(Csi__V1__VolumeCapability *const *capabilities, size_t n);
/* Returns why a node could not honor the supported capabilities in this order, or NULL. */
const char *capabilities_order_problem(Csi__V1__VolumeCapability *const *capabilities, size_t n);
/* If the context says that the volume is shared, changes the access mode of the request's supported capability to ReadWriteMany. */
void sharing_apply(const Csi__V1__NodePublishVolumeRequest *req);
