/* SPDX-License-Identifier: Apache-2.0 */
/* The socket that a gateway listens on. */
#pragma once

#include "common/base/base.h"

/* Is @text ADDRESS:PORT? @ret_local: only this machine can reach it. NULL: good, else what is wrong. */
const char *listen_check(const char *text, bool *ret_local);
/* Returns a descriptor, or -errno. @text: good. */
int listen_open(const char *text);
