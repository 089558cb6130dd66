/* SPDX-License-Identifier: Apache-2.0 */
/* The CSI controller service, which creates, expands and deletes volumes and snapshots. */
#pragma once

#include "csi/server/call.h"

extern const struct service controller_service;
