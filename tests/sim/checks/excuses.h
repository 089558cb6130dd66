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
#include "sim/checks/changes.h"

#define UNANSWERED_NS (60 * NS_PER_S) /* A request whose outcome is unknown may take effect for so long. */

enum outage_cause {
    OUTAGE_REVOKED = 1, /* PROTOCOL 2.8 */
    OUTAGE_EXPIRED = 2, /* PROTOCOL 2.4 */
    OUTAGE_EVICTED = 4, /* PROTOCOL 2.11 */
    OUTAGE_FULL = 8,    /* Storage nodes may refuse buffered writes. */
    OUTAGE_OLD_LEVEL = 16, /* A revocation in a new cluster whose feature level does not allow resending yet (PROTOCOL 11.9). */
    OUTAGE_NO_RETAIN = 32, /* A lease has ended while that level does not allow retained data to be written either (PROTOCOL 3.8). */
    OUTAGE_NO_RESEND = OUTAGE_EXPIRED | OUTAGE_OLD_LEVEL, /* All unsent metadata operations may be lost. */
    OUTAGE_DISCARDS = OUTAGE_EVICTED | OUTAGE_FULL | OUTAGE_NO_RETAIN, /* Data may be lost although no other client has written. */
};

/* Begins an outage of @cl, or adds a cause to the present one. It lasts for at least @ns. */
void outage_begin(struct client *cl, enum outage_cause cause, uint64_t ns);
void outage_end(struct client *cl);

/* What has happened to a process while it had a change that was not durable. */
struct exposure {
    unsigned causes; /* enum outage_cause bits */
    bool died;
    uint64_t began, ended; /* of the first and the last of these events; `ended` is 0 if there was none, and UINT64_MAX if it goes on */
};

/* Returns the outages and the death of the process of @life that overlap the true times from @from to @to. */
struct exposure exposure_of(const struct cluster *c, uint32_t life, uint64_t from, uint64_t to);

/* A change that may be acknowledged before it is durable. */
struct attempt {
    struct client *cl;
    uint32_t life;         /* in which it began */
    uint32_t last_life;    /* in which it was acknowledged */
    uint64_t begun, acknowledged;
    uint64_t ino, name;    /* of its call, as operation_was_lost() takes them */
};

/* Call these just before a change, and when it has been acknowledged. */
struct attempt attempt_begin(const struct actor *a);
void attempt_acknowledged(const struct actor *a, struct attempt *t);
/* What has happened to a metadata operation so far. It leaves the write-back log no later than at the end of its life. */
struct exposure attempt_exposure(const struct attempt *t);
/* Whether an acknowledged metadata operation has been lost as PROTOCOL 11.9 allows, or its process has died before it was durable. */
bool attempt_may_be_lost(const struct attempt *t);
/* Syncs the directory @dir until the operation is durable or lost. Returns false if its client has died instead. */
bool attempt_await_outcome(struct actor *a, const struct attempt *t, uint64_t dir);

/* Whether the protocol has allowed @cl to lose data of @ino, or an operation on it, since the true time @since. */
bool inode_may_have_lost(const struct client *cl, uint64_t ino, uint64_t since);

/* actor.c reports each call that has a subject when it begins, and every call when it has ended. */
void excuses_call_begins(struct actor *a);
void excuses_call_ended(struct actor *a, int status);
/* check_losses.c reports each operation that @cl has dropped, and each file of which it has unsent data during an outage. */
void excuses_operation_lost(struct client *cl, const struct recorded_change *op);
void excuses_data_unsent(struct client *cl, uint64_t ino);
void excuses_free(struct cluster *c);

/*
 * The actor's last call has returned @status. Returns true if its outcome is unknown, because the client was killed or reports a loss, and
 * false for a plain answer. An error that no outage explains fails the run.
 */
bool outcome_unknown(struct actor *a, int status, const char *what);
