/* SPDX-License-Identifier: Apache-2.0 */
/* The leader's part in resending operations whose leases were revoked, and in reporting those that are lost (PROTOCOL 11.9). */
#pragma once

#include "meta/server/server_internal.h"

/* Returns false if the batch @op can be proposed at once. Otherwise it has been answered, or resend_ready() will propose it. */
bool resend_begin(struct meta_op *op);
void resend_ready(struct meta_op *op);
void resend_applied(const struct meta_op *op); /* @op has resent an operation. */
void losses_report(struct meta_server *s, const struct stream_req *req); /* Records an event if @req names lost operations. */
