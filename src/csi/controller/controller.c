/* SPDX-License-Identifier: Apache-2.0 */
/* The table of the controller service's methods, and its capabilities. */
#include "csi/controller/controller.h"

#include "csi/controller/arguments.h"
#include "csi/controller/handlers.h"

/* The cleanup job also runs after every deletion and failure. The period covers calls that were killed, and other controllers. */
#define CLEANUP_PERIOD_S 60

#define RPC(name) CSI__V1__CONTROLLER_SERVICE_CAPABILITY__RPC__TYPE__##name

static int get_capabilities(struct call *call, const void *request TC_UNUSED)
{
    static const Csi__V1__ControllerServiceCapability__RPC__Type types[] = {
        RPC(CREATE_DELETE_VOLUME), RPC(GET_CAPACITY),  RPC(CREATE_DELETE_SNAPSHOT),   RPC(LIST_SNAPSHOTS),
        RPC(CLONE_VOLUME),         RPC(EXPAND_VOLUME), RPC(SINGLE_NODE_MULTI_WRITER),
    };
    Csi__V1__ControllerGetCapabilitiesResponse res = CSI__V1__CONTROLLER_GET_CAPABILITIES_RESPONSE__INIT;
    Csi__V1__ControllerServiceCapability capabilities[ARRAY_SIZE(types)], *list[ARRAY_SIZE(types)];
    Csi__V1__ControllerServiceCapability__RPC rpcs[ARRAY_SIZE(types)];

    for (size_t i = 0; i < ARRAY_SIZE(types); i++) {
        csi__v1__controller_service_capability__init(&capabilities[i]);
        csi__v1__controller_service_capability__rpc__init(&rpcs[i]);
        rpcs[i].type = types[i];
        capabilities[i].type_case = CSI__V1__CONTROLLER_SERVICE_CAPABILITY__TYPE_RPC;
        capabilities[i].rpc = &rpcs[i];
        list[i] = &capabilities[i];
    }
    res.capabilities = list;
    res.n_capabilities = ARRAY_SIZE(types);
    return call_reply(call, &res.base);
}

/* The server's locks keep the retries of a slow call from piling up. The locks of tree.h are what protects the state. */
static char *lock_of(const char *kind, char *id)
{
    char *name = *id ? tc_asprintf("%s %s", kind, id) : NULL;

    free(id);
    return name;
}

static char *lock_create_volume(const void *request)
{
    return lock_of("volume", id_of_name(((const Csi__V1__CreateVolumeRequest *)request)->name));
}

static char *lock_delete_volume(const void *request)
{
    return lock_of("volume", tc_strdup(((const Csi__V1__DeleteVolumeRequest *)request)->volume_id));
}

static char *lock_expand_volume(const void *request)
{
    return lock_of("volume", tc_strdup(((const Csi__V1__ControllerExpandVolumeRequest *)request)->volume_id));
}

static char *lock_create_snapshot(const void *request)
{
    return lock_of("snapshot", id_of_name(((const Csi__V1__CreateSnapshotRequest *)request)->name));
}

static char *lock_delete_snapshot(const void *request)
{
    return lock_of("snapshot", tc_strdup(((const Csi__V1__DeleteSnapshotRequest *)request)->snapshot_id));
}

#define METHOD(name, message) .path = "/csi.v1.Controller/" name, .request = &csi__v1__##message##_request__descriptor

static const struct method methods[] = {
    {METHOD("CreateVolume", create_volume), .lock = lock_create_volume, .handle = controller_create_volume},
    {METHOD("DeleteVolume", delete_volume), .lock = lock_delete_volume, .handle = controller_delete_volume},
    {METHOD("ControllerExpandVolume", controller_expand_volume), .lock = lock_expand_volume, .handle = controller_expand_volume},
    {METHOD("ValidateVolumeCapabilities", validate_volume_capabilities), .handle = controller_validate_volume},
    {METHOD("GetCapacity", get_capacity), .handle = controller_get_capacity},
    {METHOD("CreateSnapshot", create_snapshot), .lock = lock_create_snapshot, .handle = controller_create_snapshot},
    {METHOD("DeleteSnapshot", delete_snapshot), .lock = lock_delete_snapshot, .handle = controller_delete_snapshot},
    {METHOD("ListSnapshots", list_snapshots), .handle = controller_list_snapshots},
    {METHOD("ControllerGetCapabilities", controller_get_capabilities), .handle = get_capabilities, .immediate = true},
    {0},
};

const struct service controller_service = {.methods = methods, .background = controller_clean_up, .background_period_s = CLEANUP_PERIOD_S};
