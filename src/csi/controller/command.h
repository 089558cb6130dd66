/* SPDX-License-Identifier: Apache-2.0 */
/* Runs the `tercet` command for a call. The command is killed with the call's process. */
#pragma once

#include "csi/call.h"

/* Returns 0, or -1 after failing the call with the command's error message. @argv must include --json. */
int command_run(struct call *call, const char *const argv[]);
#define TERCET(call, ...) command_run(call, (const char *const[]){"tercet", __VA_ARGS__, "--json", NULL})
