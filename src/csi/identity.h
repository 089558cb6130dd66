/* SPDX-License-Identifier: Apache-2.0 */
/* The CSI identity service, which every instance of the driver provides. */
#pragma once

#include "csi/server/call.h"

extern const struct service identity_service;

/* Whether CSI allows @name for a driver: up to 63 letters, digits, dots and dashes, with a letter or digit at each end. */
bool identity_name_is_valid(const char *name);
