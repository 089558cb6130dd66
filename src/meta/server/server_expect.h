/* SPDX-License-Identifier: Apache-2.0 */
/* Conditional renames and unlinks at the leader (PROTOCOL 9.6). Each function accepts any mutation. */
#pragma once

#include "meta/server/server_internal.h"

/* Recall the write leases on the files that the conditions refer to, including the sender's own. */
void expect_waits(struct meta_op *op);
/* Call just before proposing. True: the feature level is not in force and a condition is false, so a refusal is proposed instead. */
bool expect_refuses(struct meta_op *op);
