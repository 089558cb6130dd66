/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides which losses and errors of a client the protocol allows. docs/internals/testing/simulator.md lists them.
 *
 * A client that keeps running can lose something only in an *outage*. That begins when the metadata servers revoke one of its leases or end
 * its session, when it is evicted, or when disks fill up. It ends when the client has learned of this, and has sent or given up everything
 * that it had retained (check_sessions.c). A network fault or a pause by itself excuses nothing.
 *
 * The end of an outage also begins a new life of the client (cluster.h), so what it does afterwards is not excused.
 */
#pragma once

#include "sim/actor.h"

enum outage_cause {
    OUTAGE_REVOKED = 1, /* PROTOCOL 2.8 */
    OUTAGE_EXPIRED = 2, /* PROTOCOL 2.4 */
    OUTAGE_EVICTED = 4, /* PROTOCOL 2.11 */
    OUTAGE_FULL = 8,    /* Storage nodes may refuse buffered writes. */
    OUTAGE_OLD_LEVEL = 16, /* A revocation in a new cluster whose feature level does not allow resending yet (PROTOCOL 11.9). */
    OUTAGE_NO_RESEND = OUTAGE_EXPIRED | OUTAGE_OLD_LEVEL, /* All unsent metadata operations may be lost. */
    OUTAGE_DISCARDS = OUTAGE_EVICTED | OUTAGE_FULL, /* Data may be lost although no other client has written. */
};

/* Begins an outage of @cl, or adds a cause to the present one. It lasts for at least @ns. */
void outage_begin(struct client *cl, enum outage_cause cause, uint64_t ns);
void outage_end(struct client *cl);

/* Whether a client other than @cl has had an outage since the true time @since. Its revocation can then cost @cl an operation (11.9). */
bool outage_of_another(const struct client *cl, uint64_t since);

/* actor.c reports each call that has a subject when it begins, and every call when it has ended. */
void excuses_call_begins(struct actor *a);
void excuses_call_ended(struct actor *a, int status);
void excuses_free(struct cluster *c);

/*
 * The actor's last call has returned @status. Returns true if its outcome is unknown, because the client was killed or reports a loss, and
 * false for a plain answer. An error that no outage explains fails the run.
 */
bool outcome_unknown(struct actor *a, int status, const char *what);
