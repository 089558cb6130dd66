/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The one-way message with which metadata servers test the network paths between them (PROTOCOL 1.12). Followers otherwise talk to each
 * other only in an election, when a broken path would show too late. Each server sends a probe to every other, which says how long ago it
 * last received one from each peer. The results feed the status report and its verdict on fault tolerance; Raft does not depend on them.
 */
#pragma once

#include "common/wire/schema.h"

#define PEER_HEARD(F, S, L)                                                                    \
    F(u32, id, 1, true)                                                                        \
    F(u64, silent_ms, 2, false) /* since its last probe arrived */
WIRE_DECLARE(peer_heard, PEER_HEARD)

/* The probe, which gets no reply. It lists the servers from which the sender has received a probe since it started. */
#define PEER_PROBE(F, S, L)                                                                    \
    F(u32, from, 1, true)                                                                      \
    F(u32, to, 2, true)                                                                        \
    L(peer_heard, heard, 3, false)                                                             \
    F(str, machine, 4, false) /* see machine.h */                                              \
    F(u64, uptime_ms, 5, false) /* 1 + the time for which the sender has been running */       \
    S(stall, stall, 6, false)
WIRE_DECLARE(peer_probe, PEER_PROBE)
