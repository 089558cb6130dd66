/* SPDX-License-Identifier: Apache-2.0 */
/* Attributes each FUSE request to its user, program and directory, for `tercet top` and for the log of slow steps. */
#pragma once

#include "fuse/takeover/requests.h"

/* Call this for each new m->client. */
void accounting_attach(struct tc_mount *m);
void accounting_close(struct tc_mount *m);
/* These are called before a request is handled, and before its reply is sent. */
void accounting_begin(struct tc_mount *m, struct pending_request *t);
void accounting_end(struct tc_mount *m, const struct pending_request *t, const struct iovec *reply, int count);
