/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What daemons and mounts count: an increment per event, on the loop, no locks.
 *
 * A histogram has 14 buckets from 50 us to 10 s. Structs of counters are made of uint64_t alone, so that one loop adds or
 * subtracts them. A mount's leave as short text (stats_encode): pairs of a tag and a value, zeros left out. Tags are wire
 * format, never used again; whoever does not know one skips it.
 */
#pragma once

#include <assert.h>

#include "common/base/base.h"

#define STATS_BUCKETS 14
#define STATS_TEXT_MAX 8192 /* of a mount: nobody needs a tenth of it */

struct stats_hist {
    uint64_t n[STATS_BUCKETS + 1]; /* the last: longer than any bound */
    uint64_t sum;                  /* ns */
};
extern const uint64_t stats_bounds[STATS_BUCKETS]; /* ns; a bucket takes what is not above its bound */

static inline void stats_add(struct stats_hist *h, uint64_t ns)
{
    unsigned i = 0;

    while (i < STATS_BUCKETS && ns > stats_bounds[i])
        i++;
    h->n[i]++;
    h->sum += ns;
}

uint64_t stats_count(const struct stats_hist *h);
/* ns that @permille of the events did not exceed, as far as buckets tell: a line through the one it falls into. 0: no events. */
uint64_t stats_quantile(const struct stats_hist *h, unsigned permille);
/* @to += @from; @to -= @from, nothing below 0. @size: of both structs, which hold uint64_t alone. */
void stats_merge(void *to, const void *from, size_t size);
void stats_subtract(void *to, const void *from, size_t size);
/* "[sum,n0,...,n14]", for a document. Returns: caller frees. */
char *stats_hist_json(const struct stats_hist *h);

/* ---- the line that a daemon logs every 5 minutes in which it did anything ---- */

struct summary_values { /* since its start */
    uint64_t ops, errors, read_bytes, written_bytes;
    struct stats_hist seconds;
};
struct summary { /* zero-initialise */
    uint64_t due; /* env_now() */
    struct summary_values last;
};
#define SUMMARY_TEXT_MAX 160
/* Is it time to look? Only then are the values worth gathering for summary_text(). */
bool summary_due(struct summary *s, uint64_t now);
/* "ops=... written_mib=...", what is new since the last time, into @out. False: nothing is. */
bool summary_text(struct summary *s, const struct summary_values *v, char out[SUMMARY_TEXT_MAX]);

/* ---- mounts (the client library's, so gateways are among them) ---- */

/* Kinds that have a histogram. NONE: counted alone, as it says nothing of servers. */
#define MOUNT_KINDS(X) X(LOOKUP, "lookup") X(LIST, "list") X(OPEN, "open") X(READ, "read") X(WRITE, "write") X(SYNC, "sync") \
    X(CHANGE, "change") X(LOCK, "lock")
enum mount_kind {
#define X(name, text) MOUNT_KIND_##name,
    MOUNT_KINDS(X)
#undef X
    MOUNT_KIND_N,
    MOUNT_KIND_NONE = MOUNT_KIND_N,
};

/* Operations: their place in the table is their tag. New ones come last. */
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
    MOUNT_HITS_NAMES, /* answered without asking a server ... */
    MOUNT_HITS_ATTRIBUTES,
    MOUNT_HITS_DATA,
    MOUNT_COUNTER_N,
};
static_assert(MOUNT_COUNTER_N <= 32, "tags of counters");

#define MOUNT_ANSWERS 3 /* of stores that are told apart */

struct mount_stats {
    uint64_t ops[MOUNT_OP_N], errors[MOUNT_OP_N];
    uint64_t counters[MOUNT_COUNTER_N];
    struct stats_hist seconds[MOUNT_KIND_N];
    struct stats_hist acks[MOUNT_ANSWERS];  /* writes of blocks: until the first, second, third store had them durably */
    struct stats_hist votes[MOUNT_ANSWERS]; /* reads that ask several stores: until so many had answered */
    struct stats_hist confirm;              /* of these reads: from the data to the vote that confirms it */
};
/* How things are now; not to be added over time. */
struct mount_now {
    uint64_t at; /* ns of the mount's own clock: two reports tell a rate */
    uint64_t dirty_bytes;
};

extern const char *const mount_op_names[MOUNT_OP_N], *const mount_kind_names[MOUNT_KIND_N];
extern const uint8_t mount_op_kinds[MOUNT_OP_N]; /* enum mount_kind */

/* Is @status a failure of servers, disks or the network, and not an answer as "no such file"? */
bool stats_is_failure(int status);

/* Returns: caller frees. Letters, digits, + and / only. */
char *stats_encode(const struct mount_stats *s, const struct mount_now *now);
/* BAD_MESSAGE: @ret_x are untouched. */
TC_MUST_CHECK int stats_decode(const char *text, size_t len, struct mount_stats *ret_stats, struct mount_now *ret_now);
