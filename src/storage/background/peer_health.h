/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides whether another storage node is worth waiting for. There are two kinds of evidence:
 *
 * - A peer is *silent* from the moment it misses a deadline until its next reply. Each caller chooses for how long that counts.
 * - A client's read of a stripe cannot wait for a deadline, so it has the peer *probed* with a request that is answered from memory.
 */
#pragma once

#include "storage/server/server_int.h"

#define PEER_TICK_NS (20 * NS_PER_MS) /* A fiber that waits for a read judges the peer at this interval. */

/* For how long a missed deadline counts. */
enum silence {
    SILENCE_BRIEF,       /* Work that has a quorum without the peer skips it, and soon tries it again. */
    SILENCE_ROUND,       /* twice the timeout of a look, so that successive rounds do not each wait for it */
    SILENCE_REBUILD,     /* long enough for the first attempts at all holder groups */
    SILENCE_UNTIL_HEARD, /* for deciding which groups are endangered, and for reports to the leader */
};

bool peer_link_is_silent(const struct rpc_link *link, enum silence window);
/* This node itself is never silent or absent. */
bool peer_is_silent(struct storage_server *s, uint64_t store, enum silence window);
/* The same, but a peer without an address counts too. */
bool peer_is_absent(struct storage_server *s, uint64_t store, enum silence window);
/* Sends a request once, to be answered within @timeout_ns. A peer that misses that deadline becomes silent. @payload may be NULL. */
void peer_send(struct rpc_batch *batch, struct storage_server *s, uint64_t store, uint16_t type, const void *body, struct buf *payload,
               uint64_t timeout_ns, struct rpc_answer *answer);
/* The same for a single request without a payload. It waits for the answer, which belongs to the fiber. */
struct rpc_answer *peer_ask(struct fiber *f, struct storage_server *s, uint64_t store, uint16_t type, const void *body,
                            uint64_t timeout_ns);
/* For callers that have their own evidence of a failure. */
void peer_mark_silent(struct storage_server *s, uint64_t store);
/* Whether a round of requests should skip the peer (SILENCE_ROUND). If so, a probe renews or ends the silence. */
bool peer_would_stall(struct storage_server *s, uint64_t store);
/*
 * The same, but the peer must also leave a probe unanswered for a second. A request that was lost in its restart misses its deadline when
 * the peer is already back. This waits only at the beginning of a silence.
 */
bool peer_confirm_silence(struct fiber *f, struct storage_server *s, uint64_t store);

/* ---- reads of stripes ---- */

/* Whether the peer leaves a probe unanswered or has just been slow, so that a read should prefer any other. This does not wait. */
bool peer_is_avoided(struct storage_server *s, uint64_t store);
void peer_note_read(struct storage_server *s, uint64_t store, const struct rpc_answer *a);

enum read_prospect { READ_EXPECTED, READ_LATE, READ_HOPELESS };
/* Judges an unanswered read. A peer is slow if it has answered none for @patience_ns since. */
enum read_prospect peer_read_prospect(struct storage_server *s, uint64_t store, uint64_t asked_at, uint64_t patience_ns);

void peer_health_close(struct storage_server *s); /* after the fibers have been abandoned */
