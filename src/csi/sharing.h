/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A claim can have several access modes, but the kubelet passes only the first. The controller sees them all, so it notes in the volume's
 * context whether ReadWriteMany is among the others, and the node service then uses that mode. The context is immutable, and would override
 * an administrator's change of the modes, so a volume has none if its first mode suffices.
 */
#pragma once

#include <stdbool.h>

#include "csi/csi.pb-c.h"

/* The key in the volume's context. Its value is "true" if several nodes may write, and "readers" if one may write while others read. */
#define CONTEXT_SHARED "shared"

/* Returns that value for the supported capabilities, or "" if they need none. */
const char *capabilities_sharing(Csi__V1__VolumeCapability *const *capabilities, size_t n);
/* Returns why a node could not honor the supported capabilities in this order, or NULL. */
const char *capabilities_order_problem(Csi__V1__VolumeCapability *const *capabilities, size_t n);
/* Returns the value of CONTEXT_SHARED, or NULL if the context has none. */
const char *sharing_in_context(const Csi__V1__NodePublishVolumeRequest *req);
/* If the context says that the volume is shared, changes the access mode of the request's supported capability to ReadWriteMany. */
void sharing_apply(const Csi__V1__NodePublishVolumeRequest *req);
