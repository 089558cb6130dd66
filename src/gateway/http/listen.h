/* SPDX-License-Identifier: Apache-2.0 */
/* Validates the gateway's listening address and opens its TCP socket. The address is numeric or "localhost"; no name is resolved. */
#pragma once

#include "common/base/base.h"

/* Returns NULL if @text is a valid ADDRESS:PORT, and otherwise a description of the problem. *@ret_local tells whether it is loopback. */
const char *listen_check(const char *text, bool *ret_local);
/* Returns a nonblocking socket that listens on @text, or a negative errno. */
int listen_open(const char *text);
