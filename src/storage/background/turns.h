/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Background work asks here before it uses the disk, so that it stays within the node's memory and clients do not feel it. The pacer
 * (repair/pace.h) measures what they feel, and each kind of work has its own policy for following it.
 */
#pragma once

#include "storage/server/server_int.h"

enum turn_kind {
    TURN_COPY,         /* one chunk, or one batch of small ones, of a rebuild, comparison or purge */
    TURN_COPY_NOW,     /* the same without any wait, because writes are waiting for the work */
    TURN_DROP,         /* one chunk of a former replica */
    TURN_FRAGMENT,     /* one stripe of a repair, or of another node's request */
    TURN_ROUND,        /* one stripe of an encoder's round */
    TURN_URGENT_ROUND, /* the same for a node that is short of space, which only memory limits */
    TURN_SCRUB,        /* one read of the scrub; such a turn has no duration */
};

struct turn;

/* Waits for a turn, which lasts until the fiber releases it. Turns for stripes must not be nested. Returns 0 or CANCELLED. */
TC_MUST_CHECK int turn_take(struct fiber *f, struct storage_server *s, enum turn_kind kind);
/*
 * The same for a turn that is passed on to another fiber, and that ends with turn_end(). Returns NULL if the fiber is cancelled, or if
 * @gives_up (which may be NULL) is true when the fiber is woken. Among the turns for chunks, the lowest @rank goes first.
 */
struct turn *turn_await(struct fiber *f, struct storage_server *s, enum turn_kind kind, uint64_t rank, bool (*gives_up)(void *arg),
                        void *arg);
void turn_end(void *turn);
/* Postpones the scrub's next turn by @ns, which its last read has cost at the configured rate. */
void turn_charge_scrub(struct storage_server *s, uint64_t ns);
void turn_reset_scrub(struct storage_server *s);

/* Whether any work on stripes has a turn or waits for one. */
bool turns_have_stripes(const struct storage_server *s);

/* The turn of a peer's read of data, which has no fiber. If this returns false, the request waits and is then dispatched again. */
bool request_turn(struct request *q);
void request_turn_end(struct request *q); /* also if it has none */

void turns_open(struct storage_server *s);
void turns_close(struct storage_server *s); /* after the fibers have been abandoned, and the requests freed */
