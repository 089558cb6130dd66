/* SPDX-License-Identifier: Apache-2.0 */
/* Delivers a message to a webhook or a command. */
#pragma once

#include "notify/message.h"

/* Blocks for up to NOTIFY_DELIVERY_MS. Returns NULL, or the reason for a failure, which the caller frees. It never contains the URL. */
char *deliver(const struct target *t, const struct message *m);
