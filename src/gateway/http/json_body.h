/* SPDX-License-Identifier: Apache-2.0 */
/* Reads a small JSON object from the body of a request. */
#pragma once

#include "gateway/gateway.h"

/* @doc is borrowed for the call. The exchange has no owner at that point. */
typedef void json_body_fn(struct gateway *g, struct exchange *x, const json_t *doc);
/* Calls @fn once the body has arrived, or answers with an error whose suggested action is @hint, which must be static. */
void json_body_read(struct gateway *g, struct exchange *x, const char *hint, json_body_fn *fn);
