/* SPDX-License-Identifier: Apache-2.0 */
/* Translates a user ID into a name for the output of commands. */
#pragma once

#include <stdint.h>

/* The local account name of @uid, or its number. The result is valid until the next call. */
const char *user_name(uint32_t uid);
