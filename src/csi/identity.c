/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The identity service. Probe neither fails nor waits for the mount: a failed probe makes Kubernetes restart the driver, which would not
 * end an outage, and volumes have to be unpublished even during one. It says "not ready" only for a fenced mount, which never recovers.
 */
#include "csi/identity.h"

#include <ctype.h>
#include <string.h>

#include "common/base/build.h"
#include "csi/ids.h"
#include "csi/root.h"

#define DRIVER_NAME_MAX 63

bool identity_name_is_valid(const char *name)
{
    size_t len = strlen(name);

    return id_is_valid(name) && len <= DRIVER_NAME_MAX && !strchr(name, '_') && isalnum((unsigned char)name[len - 1]);
}

static int get_plugin_info(struct call *call, const void *request TC_UNUSED)
{
    Csi__V1__GetPluginInfoResponse response = CSI__V1__GET_PLUGIN_INFO_RESPONSE__INIT;

    response.name = (char *)driver.name;
    response.vendor_version = (char *)tc_version;
    return call_reply(call, &response.base);
}

/* CSI requires the same answer from every instance of a driver, whichever services that instance provides. */
static int get_plugin_capabilities(struct call *call, const void *request TC_UNUSED)
{
    Csi__V1__GetPluginCapabilitiesResponse response = CSI__V1__GET_PLUGIN_CAPABILITIES_RESPONSE__INIT;
    Csi__V1__PluginCapability__Service service = CSI__V1__PLUGIN_CAPABILITY__SERVICE__INIT;
    Csi__V1__PluginCapability__VolumeExpansion online = CSI__V1__PLUGIN_CAPABILITY__VOLUME_EXPANSION__INIT;
    Csi__V1__PluginCapability controller = CSI__V1__PLUGIN_CAPABILITY__INIT, expansion = CSI__V1__PLUGIN_CAPABILITY__INIT;
    Csi__V1__PluginCapability *capabilities[] = {&controller, &expansion};

    service.type = CSI__V1__PLUGIN_CAPABILITY__SERVICE__TYPE__CONTROLLER_SERVICE;
    controller.type_case = CSI__V1__PLUGIN_CAPABILITY__TYPE_SERVICE;
    controller.service = &service;
    online.type = CSI__V1__PLUGIN_CAPABILITY__VOLUME_EXPANSION__TYPE__ONLINE;
    expansion.type_case = CSI__V1__PLUGIN_CAPABILITY__TYPE_VOLUME_EXPANSION;
    expansion.volume_expansion = &online;
    response.capabilities = capabilities;
    response.n_capabilities = ARRAY_SIZE(capabilities);
    return call_reply(call, &response.base);
}

static int probe(struct call *call, const void *request TC_UNUSED)
{
    Csi__V1__ProbeResponse response = CSI__V1__PROBE_RESPONSE__INIT;
    Csi__V1__BoolValue ready = CSI__V1__BOOL_VALUE__INIT;

    ready.value = !root_was_fenced();
    response.ready = &ready;
    return call_reply(call, &response.base);
}

static const struct method identity_methods[] = {
    {"/csi.v1.Identity/GetPluginInfo", &csi__v1__get_plugin_info_request__descriptor, .handle = get_plugin_info, .immediate = true},
    {"/csi.v1.Identity/GetPluginCapabilities", &csi__v1__get_plugin_capabilities_request__descriptor, .handle = get_plugin_capabilities,
     .immediate = true},
    {"/csi.v1.Identity/Probe", &csi__v1__probe_request__descriptor, .handle = probe, .immediate = true},
    {0},
};

const struct service identity_service = {.methods = identity_methods};
