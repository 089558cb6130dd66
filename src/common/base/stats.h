/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Counters and latency histograms for daemons and clients, the periodic summary line in their logs, and the compact encoding in which
 * clients report their statistics. Counting is a plain increment on the event loop, without locks.
 *
 * A histogram has 14 buckets from 50 us to 10 s, and one for anything longer. Structs of counters consist only of uint64_t, so that one
 * loop can add or subtract them. stats_encode() turns a client's statistics into short text: pairs of a tag and a value, with zeros
 * omitted. Tags are part of the wire format and are never reused, and a reader skips those that it does not know. Names that begin with
 * "mount" apply to every client, including a gateway.
 */
#pragma once

#include <assert.h>

#include "common/base/base.h"

#define STATS_BUCKETS 14
#define STATS_TEXT_MAX 8192 /* the limit on encoded statistics, over ten times the usual size */

struct stats_hist {
    uint64_t n[STATS_BUCKETS + 1]; /* The last bucket counts durations above the highest bound. */
    uint64_t sum;                  /* ns */
};
extern const uint64_t stats_bounds[STATS_BUCKETS]; /* the inclusive upper bound of each bucket, in ns */

static inline void stats_add(struct stats_hist *h, uint64_t ns)
{
    unsigned i = 0;

    while (i < STATS_BUCKETS && ns > stats_bounds[i])
        i++;
    h->n[i]++;
    h->sum += ns;
}

uint64_t stats_count(const struct stats_hist *h);
/*
 * Estimates the duration in ns that @permille of the events did not exceed, by linear interpolation in its bucket. It is 0 without events.
 */
uint64_t stats_quantile(const struct stats_hist *h, unsigned permille);
/* Add @from to @to, or subtract it without going below 0. Both are structs of @size bytes that consist only of uint64_t. */
void stats_merge(void *to, const void *from, size_t size);
void stats_subtract(void *to, const void *from, size_t size);

/* ---- the summary that a daemon logs every 5 minutes unless it was idle ---- */

struct summary_values { /* totals since the daemon started */
    uint64_t ops, errors, read_bytes, written_bytes;
    struct stats_hist seconds;
};
struct summary {  /* zero-initialise */
    uint64_t due; /* env_now() */
    struct summary_values last;
};
#define SUMMARY_TEXT_MAX 160
/* Whether a summary is due. Only then does the caller need to gather the values for summary_text(). */
bool summary_due(struct summary *s, uint64_t now);
/* Formats the activity since the last call as "ops=... written_mib=..." in @out. Returns false if there was none. */
bool summary_text(struct summary *s, const struct summary_values *v, char out[SUMMARY_TEXT_MAX]);

/* ---- statistics of a client, which may be a mount or a gateway ---- */

/*
 * The classes of operations that have a latency histogram. Those of class NONE are only counted, as their latency says nothing about the
 * servers.
 */
#define MOUNT_KINDS(X) X(LOOKUP, "lookup") X(LIST, "list") X(OPEN, "open") X(READ, "read") X(WRITE, "write") X(SYNC, "sync") \
    X(CHANGE, "change") X(LOCK, "lock")
enum mount_kind {
#define X(name, text) MOUNT_KIND_##name,
    MOUNT_KINDS(X)
#undef X
    MOUNT_KIND_N,
    MOUNT_KIND_NONE = MOUNT_KIND_N,
};

/* An operation's position in this table is its tag, so new ones must be appended. */
#define MOUNT_OPS(X)                                                                                              \
    X(LOOKUP, "lookup", LOOKUP) X(GETATTR, "getattr", LOOKUP) X(READLINK, "readlink", LOOKUP)                     \
    X(GETXATTR, "getxattr", LOOKUP) X(LISTXATTR, "listxattr", LOOKUP) X(STATFS, "statfs", LOOKUP)                 \
    X(READDIR, "readdir", LIST) X(OPENDIR, "opendir", NONE) X(OPEN, "open", OPEN) X(RELEASE, "release", NONE)     \
    X(READ, "read", READ) X(SEEK, "lseek", READ) X(WRITE, "write", WRITE) X(FLUSH, "flush", NONE)                 \
    X(FSYNC, "fsync", SYNC) X(SYNCFS, "syncfs", SYNC) X(MAKE, "make", CHANGE) X(LINK, "link", CHANGE)             \
    X(UNLINK, "unlink", CHANGE) X(RENAME, "rename", CHANGE) X(SETATTR, "setattr", CHANGE)                         \
    X(SETXATTR, "setxattr", CHANGE) X(REMOVEXATTR, "removexattr", CHANGE) X(FALLOCATE, "fallocate", CHANGE)       \
    X(LOCK, "lock", LOCK) X(GETLOCK, "getlock", LOCK) X(INTERRUPT, "interrupt", NONE)
enum mount_op {
#define X(name, text, kind) MOUNT_OP_##name,
    MOUNT_OPS(X)
#undef X
    MOUNT_OP_N,
};
static_assert(MOUNT_OP_N <= 64, "tags of operations");

enum mount_counter {
    MOUNT_READ_BYTES,
    MOUNT_WRITTEN_BYTES,
    MOUNT_HITS_NAMES, /* The three kinds of cache hits, which needed no request to a server. */
    MOUNT_HITS_ATTRIBUTES,
    MOUNT_HITS_DATA,
    MOUNT_SLOW_COMPUTING, /* slow steps and turns (steps.h) */
    MOUNT_SLOW_WAITING,
    MOUNT_COUNTER_N,
};
static_assert(MOUNT_COUNTER_N <= 32, "tags of counters");

#define MOUNT_ANSWERS 3 /* the replies of the first three storage nodes are timed separately */

struct mount_stats {
    uint64_t ops[MOUNT_OP_N], errors[MOUNT_OP_N];
    uint64_t counters[MOUNT_COUNTER_N];
    struct stats_hist seconds[MOUNT_KIND_N];
    struct stats_hist acks[MOUNT_ANSWERS];  /* block writes: until the first, second and third replica was durable */
    struct stats_hist votes[MOUNT_ANSWERS]; /* quorum reads: until the first, second and third reply */
    struct stats_hist confirm;              /* quorum reads: from the data to the reply that confirms it */
    struct stats_hist steps, turns;         /* of the daemon's event loop (steps.h) */
};
/* Gauges, which must not be accumulated over time. */
struct mount_now {
    uint64_t at; /* the client's own clock in ns, so that two reports yield a rate */
    uint64_t dirty_bytes;
    uint64_t longest_step_cpu_ns, longest_turn_cpu_ns;
};

extern const char *const mount_op_names[MOUNT_OP_N], *const mount_kind_names[MOUNT_KIND_N];
extern const uint8_t mount_op_kinds[MOUNT_OP_N]; /* enum mount_kind */

/* Whether @status is a failure of a server, a disk or the network, as opposed to an ordinary result such as "no such file". */
bool stats_is_failure(int status);

/* Encodes the statistics with letters, digits, + and / only. The caller frees the result. */
char *stats_encode(const struct mount_stats *s, const struct mount_now *now);
/* Decodes the result of stats_encode(). Returns BAD_MESSAGE if it is malformed. */
TC_MUST_CHECK int stats_decode(const char *text, size_t len, struct mount_stats *ret_stats, struct mount_now *ret_now);
