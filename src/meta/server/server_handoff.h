/* SPDX-License-Identifier: Apache-2.0 */
/* The transfer of a write lease in one round of the log (PROTOCOL 3.12). */
#pragma once

#include "meta/server/server_internal.h"

/* @op, of any type, has just been proposed. If it releases write leases, the requests that wait for them are proposed behind it. */
void handoff_follow(const struct meta_op *op);
