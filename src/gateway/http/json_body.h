/* SPDX-License-Identifier: Apache-2.0 */
/* Reads a request's body of up to 64 KiB, parses it as a JSON object, and passes that to a route's handler. */
#pragma once

#include "gateway/gateway.h"

/* @doc is borrowed for the call. The exchange has no owner at that point. */
typedef void json_body_fn(struct gateway *g, struct exchange *x, const json_t *doc);
/* Calls @fn once the body has arrived, or answers with an error whose suggested action is @hint, which must be static. */
void json_body_read(struct gateway *g, struct exchange *x, const char *hint, json_body_fn *fn);
