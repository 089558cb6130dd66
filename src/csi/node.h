/* SPDX-License-Identifier: Apache-2.0 */
/* The services that run on each node of Kubernetes. */
#pragma once

#include "csi/call.h"

extern const struct service node_service;
/* The kubelet's plugin registration, which has a socket of its own. */
extern const struct service registration_service;
