/* SPDX-License-Identifier: Apache-2.0 */
/* Runs `tercet` or another command for a call. The command is killed with the call's process. */
#pragma once

#include "common/config/failure.h"
#include <jansson.h>

#include "csi/server/call.h"

/* Returns 0, or -1 after failing the call with the command's error message. `tercet` needs --json to tell @out why. That may be NULL. */
int command_run(struct call *call, const char *const argv[], enum failure *out);
/* Like command_run(), but also returns the JSON document, or NULL if there is none. The caller releases it. */
int command_query(struct call *call, const char *const argv[], json_t **ret);
#define TERCET(call, ...) command_run(call, (const char *const[]){"tercet", __VA_ARGS__, "--json", NULL}, NULL)
