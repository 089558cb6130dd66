/* SPDX-License-Identifier: Apache-2.0 */
/* Takes over a directory from its owner (PROTOCOL 22). Use tc_leader_request() to read a record or to release a directory. */
#pragma once

#include "client/client.h"
#include "common/wire/messages/owners.h"

/*
 * Performs the OWNER_CLAIM or OWNER_SHARE @req, whose serial number is ignored, with all the steps that lead up to it. It can be repeated
 * after any failure. Set `in_use` if programs that the client has admitted to the directory earlier may still be running. Errors:
 *
 *   BUSY     Another client holds the directory, and is alive.
 *   ROFS     The directory has been taken from this client and is `in_use`, or the client is read-only.
 *   AGAIN    The former owner's writes could not be fenced within 20 s.
 *   VERSION  The cluster's feature level was too low at some time during the call.
 */
struct tc_call *tc_owner_acquire(struct tc_client *c, const struct owner_req *req, tc_status_fn *fn, void *arg);
/* Whether that is known to be the case, so that the servers may not understand the messages. */
bool tc_owners_unsupported(struct tc_client *c);
