/* SPDX-License-Identifier: Apache-2.0 */
/* Carries the access modes of a claim from the controller to the nodes (see sharing.h). */
#include "csi/sharing.h"

#include <string.h>

#include "csi/capability.h"

static bool has_mode(Csi__V1__VolumeCapability *const *capabilities, size_t n, Csi__V1__VolumeCapability__AccessMode__Mode mode)
{
    for (size_t i = 0; i < n; i++) {
        if (capabilities[i]->access_mode->mode == mode)
            return true;
    }
    return false;
}

const char *capabilities_sharing(Csi__V1__VolumeCapability *const *capabilities, size_t n)
{
    if (has_mode(capabilities, n, ACCESS_MODE(MULTI_NODE_MULTI_WRITER)))
        return has_mode(capabilities, 1, ACCESS_MODE(MULTI_NODE_MULTI_WRITER)) ? "" : "true";
    return has_mode(capabilities, n, ACCESS_MODE(MULTI_NODE_READER_ONLY)) && !capability_only_reads(capabilities[0]) ? "readers" : "";
}

const char *capabilities_order_problem(Csi__V1__VolumeCapability *const *capabilities, size_t n)
{
    if (has_mode(capabilities, n, ACCESS_MODE(MULTI_NODE_MULTI_WRITER)))
        return NULL;
    for (size_t i = 1; i < n; i++) {
        if (capability_only_reads(capabilities[0]) && !capability_only_reads(capabilities[i]))
            return "the volume would be read-only, because the kubelet uses only the first access mode; list ReadWriteOnce first";
    }
    return NULL;
}

const char *sharing_in_context(const Csi__V1__NodePublishVolumeRequest *req)
{
    for (size_t i = 0; i < req->n_volume_context; i++) {
        if (strcmp(req->volume_context[i]->key, CONTEXT_SHARED) == 0)
            return req->volume_context[i]->value;
    }
    return NULL;
}

void sharing_apply(const Csi__V1__NodePublishVolumeRequest *req)
{
    const char *shared = sharing_in_context(req);

    if (shared && strcmp(shared, "true") == 0)
        req->volume_capability->access_mode->mode = ACCESS_MODE(MULTI_NODE_MULTI_WRITER);
}
