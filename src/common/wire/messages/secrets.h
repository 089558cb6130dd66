/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The message with which `tercet key rotate` inspects and changes the key file of a metadata server or storage node (PROTOCOL 12.6). The
 * reply has only the numbers and fingerprints of the secrets in that file. The sender must have authenticated with the cluster key.
 */
#pragma once

#include "common/wire/schema.h"

/* The daemon first reloads its key file. Repeating the request changes nothing. */
#define SECRETS_REQ(F, S, L)                                                                   \
    F(bin, file, 1, false) /* the new content of the key file; empty: only report */
WIRE_DECLARE(secrets_req, SECRETS_REQ)

#define SECRET_INFO(F, S, L)                                                                   \
    F(u32, number, 1, true)                                                                    \
    F(u64, fingerprint, 2, true)
WIRE_DECLARE(secret_info, SECRET_INFO)

#define SECRETS_RES(F, S, L)                                                                   \
    L(secret_info, secrets, 1, false) /* as the daemon has them now, the current one first */  \
    F(str, text, 2, false)            /* why the request was refused */
WIRE_DECLARE(secrets_res, SECRETS_RES)
