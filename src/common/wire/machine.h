/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The name of the machine that a daemon runs on. The status normally takes it from the daemon's endpoint. A container's endpoint does not
 * reveal its machine, so the daemon can be told in TERCET_MACHINE, and then reports the name in its heartbeats or probes. The name is kept
 * only in memory, and does not affect the placement of replicas.
 */
#pragma once

#include <string.h>

#include "common/wire/wire.h"

#define MACHINE_NAME_SIZE 256

/* Copies @name to @out if it has only the characters of a host name. Otherwise it leaves @out empty and returns false. */
static inline bool machine_name_take(char out[MACHINE_NAME_SIZE], struct wire_str name)
{
    bool valid = name.n > 0 && name.n < MACHINE_NAME_SIZE;

    if (valid) {
        memcpy(out, name.p, name.n);
        out[name.n] = '\0';
        valid = strspn(out, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-") == name.n;
    }
    if (!valid)
        out[0] = '\0';
    return valid;
}
