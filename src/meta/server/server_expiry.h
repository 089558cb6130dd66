/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The server's part in the expiry horizon (PROTOCOL 9.9). Whatever the leader deletes or ends because of its age must be checked against a
 * horizon from here, and never against server_time().
 */
#pragma once

#include "meta/feature.h"
#include "meta/fsm/fsm_expiry.h"

/* The horizons at this moment. Unlike the replicated ones, they include the time that the leader has measured since the last entry. */
struct expiry_view {
    struct expiry_horizon h;
    uint64_t now;   /* the cluster time */
    uint64_t limit; /* No horizon counts beyond this. It makes up for jumps that happened below LEVEL_EVIDENCE. */
};

struct expiry_view expiry_view(struct meta_server *s);
uint64_t server_expiry_horizon(struct meta_server *s); /* the earliest, which is safe for any deadline */

/* Returns command.elapsed for an entry that is proposed now. Call expiry_proposed() if it was. */
uint64_t expiry_elapsed(struct meta_server *s);
void expiry_proposed(struct meta_server *s);

/* If the state machine has been reset to an earlier time, this forgets the later times that the server has issued. */
void expiry_follow_reset(struct meta_server *s);
void expiry_tick(struct meta_server *s);
void clock_request(struct meta_server *s, const struct request *q);
void clock_change_request(struct meta_server *s, const struct request *q);
void expiry_problems(struct meta_server *s, struct meta_status *d);
