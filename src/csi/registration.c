/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The kubelet's plugin registration. The kubelet calls every socket that appears in its plugins_registry directory, and again after it has
 * restarted, so the driver needs no node-driver-registrar.
 */
#include "csi/node.h"

#include "common/base/log.h"
#include "common/config/cli.h"

static int get_info(struct call *call, const void *request TC_UNUSED)
{
    char type[] = "CSIPlugin", version[] = "1.0.0", *versions[] = {version}; /* The kubelet compares only the major version. */
    Csi__V1__PluginInfo info = CSI__V1__PLUGIN_INFO__INIT;

    info.type = type;
    info.name = tc_strdup(driver.name);
    info.endpoint = tc_strdup(driver.kubelet_endpoint);
    info.supported_versions = versions;
    info.n_supported_versions = ARRAY_SIZE(versions);
    return call_reply(call, &info.base);
}

/* The kubelet tries again after a failure, so there is nothing to do but to log it. */
static int notify(struct call *call, const void *request)
{
    const Csi__V1__RegistrationStatus *status = request;
    Csi__V1__RegistrationStatusResponse response = CSI__V1__REGISTRATION_STATUS_RESPONSE__INIT;

    if (status->plugin_registered)
        LOG_INFO("csi", "the kubelet has registered the driver", "name=%s", driver.name);
    else
        LOG_WARN("csi", "the kubelet could not register the driver; check --kubelet-endpoint", "error=%s", cli_quote(status->error));
    return call_reply(call, &response.base);
}

static const struct method methods[] = {
    {.path = "/pluginregistration.Registration/GetInfo", .request = &csi__v1__info_request__descriptor, .handle = get_info},
    {.path = "/pluginregistration.Registration/NotifyRegistrationStatus", .request = &csi__v1__registration_status__descriptor,
     .handle = notify},
    {0},
};

const struct service registration_service = {.methods = methods};
