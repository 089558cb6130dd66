/* SPDX-License-Identifier: Apache-2.0 */
/* Sends a request to the metadata servers through a directory of a mount (control/control.h). */
#pragma once

#include "common/wire/schema.h"

/*
 * Returns 0 or a negative error, which is VERSION if the mount does not know the message. Unless @res is NULL, it receives the reply, which
 * is valid until the next request.
 */
TC_MUST_CHECK int message_send(int dir, uint16_t type, const void *req, void *res);
