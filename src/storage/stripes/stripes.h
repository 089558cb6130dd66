/* SPDX-License-Identifier: Apache-2.0 */
/* What the rest of a storage node sees of stripes (PROTOCOL 23.7). In a cluster without classes, nothing here has any work. */
#pragma once

#include "storage/server/server_int.h"

struct stripes {
    struct env_queue queue;         /* for coding */
    struct stripe_turn *turns;      /* those that are under way, followed by those that wait */
    uint64_t paused_until;          /* for the sake of clients */
    uint32_t serving;               /* requests of other nodes that have a fiber */
    uint64_t serving_bytes;         /* their payloads */
    struct finder *finder;
    struct fragment_repair *repair;
    struct former_holder *former;
};

void stripes_open(struct storage_server *s);
void stripes_close(struct storage_server *s); /* after the fibers have been abandoned */
void stripes_map_changed(struct storage_server *s);

/* holder.c */
void handle_fragment(struct request *q);

/* encoder.c */
/*
 * Runs one round for a span whose file has the class @class_id. Returns 0 if nothing is left to do, except for data that will be idle in
 * *@ret_idle_in_s seconds, unless that is 0. After any error, the round must be repeated later.
 */
TC_MUST_CHECK int encode_span(struct fiber *f, struct storage_server *s, uint64_t ino, uint32_t span, uint64_t class_id,
                              uint64_t *ret_idle_in_s);

/* finder.c */
void handle_span_encode(struct request *q);
/* Puts a span on this node's work list, so that an encoder looks at it. */
void finder_note(struct storage_server *s, uint64_t ino, uint32_t span);

/* fragment_repair.c */
/* Whether this node is in C1 of @group, but may lack rows that it should have (PROTOCOL 23.8). */
bool holder_has_gap(const struct storage_server *s, uint64_t group);
/* This node has a corrupt fragment or a placeholder in @group. */
void fragment_repair_note(struct storage_server *s, uint64_t group);
