/* SPDX-License-Identifier: Apache-2.0 */
/* The probes with which metadata servers test the links between them (PROTOCOL 1.12). */
#pragma once

#include "common/wire/schema.h"

enum { MSG_PEER_PROBE = 132 }; /* of enum msg_type; sent by servers that support LEVEL_SAFEGUARDS */

#define PEER_HEARD(F, S, L)                                                                    \
    F(u32, id, 1, true)                                                                        \
    F(u64, silent_ms, 2, false) /* since its last probe arrived */
WIRE_DECLARE(peer_heard, PEER_HEARD)

/* A notice. It lists the servers from which the sender has received a probe since it started. */
#define PEER_PROBE(F, S, L)                                                                    \
    F(u32, from, 1, true)                                                                      \
    F(u32, to, 2, true)                                                                        \
    L(peer_heard, heard, 3, false)
WIRE_DECLARE(peer_probe, PEER_PROBE)
