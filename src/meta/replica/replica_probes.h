/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Monitors the network links between the metadata servers, by periodic probes from each to all the others (PROTOCOL 1.12). Each probe lists
 * whom its sender has heard, so every server knows all links in both directions. The status uses this to report a broken link before a
 * failover needs it. Raft's decisions do not depend on it, but a follower whose probes do not reach another follower goes back to the
 * address that the membership lists for it.
 */
#pragma once

#include "common/base/steps.h"
#include "meta/replica/replica.h"

enum replica_contact_state {
    REPLICA_CONTACT_UP,
    REPLICA_CONTACT_PENDING, /* nothing has arrived lately, but one of the two is down or has only just come back */
    REPLICA_CONTACT_DOWN,
};

struct replica_contact {
    enum replica_contact_state state;
    uint64_t silent_ms; /* since a probe is known to have arrived; UINT64_MAX: never */
};

/* What a server's latest probe said about itself. The times are on this server's clock, and are 0 if they are not known. */
struct replica_self_report {
    uint64_t at, started_at;
    uint64_t stall_ms, stall_ended_at; /* its longest recent slow step */
    char stall[STEP_TEXT_SIZE];
};

/* Server @id may be this one. */
struct replica_self_report replica_self_report(struct replica *r, uint32_t id);
/* Whether the election of the current term began because the previous leader asked this server to take over. */
bool replica_was_transferred(const struct replica *r);
/* Takes a MSG_PEER_PROBE that the owner's port received. */
void replica_probe_recv(struct replica *r, const struct wire_header *h, struct slice body);
/* Whether server @id, which may be this one, is known to run a release that sends probes. */
bool replica_sends_probes(struct replica *r, uint32_t id);
/* The machine that server @id, which may be this one, has reported (machine.h), or an empty string. */
const char *replica_machine(struct replica *r, uint32_t id);
/* What this server knows of the messages from server @from to server @to. */
struct replica_contact replica_contact(struct replica *r, uint32_t from, uint32_t to);
