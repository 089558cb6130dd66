/* SPDX-License-Identifier: Apache-2.0 */
/* What the files of the status parser share among themselves. */
#pragma once

#include "common/status/status.h"

/* Fills in the fields that a server of an older release omits, where their value is known. Their members of `has` stay false. */
void status_complete_released(struct meta_status *s);
