/* SPDX-License-Identifier: Apache-2.0 */
/* The leader's judgment of who needs space, and the problems of protections that have stopped. These functions need s->lead. */
#pragma once

#include "meta/server/server_internal.h"

/* ---- server_shortage.c (PROTOCOL 6.13) ---- */

struct space_need {
    uint64_t bytes; /* that users need on the storage node with the greatest need; 0: none */
    uint32_t node;
    unsigned kinds; /* a bit for the enum disk_kind of each node with a need */
    bool stalled;   /* These nodes are short of space only because their data cannot migrate. */
};

/* Only this justifies expiring trash or scheduled snapshots early for the sake of a storage node. */
struct space_need shortage_need(struct meta_server *s);
/* Whether a write waits for more space than the snapshots that have already expired will free. */
bool shortage_blocks_writes(struct meta_server *s);
/* Whether the last snapshot that expired early has freed a useful amount on a node that is short of space. */
bool shortage_expiry_has_helped(struct meta_server *s);
/* Call the first when a snapshot expires early, and the second until it has been swept. Needs and refused writes wait for its trims. */
void shortage_begin_expiry(struct meta_server *s);
void shortage_note_expiry(struct meta_server *s);
/* Call this before the @used bytes of a heartbeat are stored in @h. */
void shortage_note_used(struct meta_server *s, struct meta_store *h, uint64_t used);
/* Whether a user's operation has just been refused because the metadata servers' disks are full. */
bool shortage_refuses_metadata(const struct meta_server *s);
/* False for a node that only storage classes use. Users' writes do not need its space, however full it is. */
bool shortage_concerns(struct meta_server *s, uint64_t store);
void shortage_tick(struct meta_server *s);
/* Takes a node's heartbeat, and fills in the reply. */
void shortage_beat(struct meta_server *s, struct meta_store *h, const struct store_beat_req *req, struct store_beat_res *res);
/* A storage node that would take replicas which are missing, if it did not have to spare retained data; 0 if there is none. */
uint32_t shortage_paused_by(struct meta_server *s);

/* ---- server_protection.c ---- */

void protection_status(struct meta_server *s, struct meta_status *d);
