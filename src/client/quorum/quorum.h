/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Block quorum I/O (PROTOCOL section 4): a set of blocks is written to all voters of their placement
 * groups and is done at W durable acknowledgements; a read takes data from one voter and versions from
 * another, hedges, compares, verifies checksums and brings laggards up to date.
 *
 * The engine knows nothing of leases and sizes: the caller holds the lease that allows the operation, gives
 * versions, and masks horizons. It batches what goes to one store in one loop turn into one message.
 */
#pragma once

#include "common/wire/map.h"
#include "common/env/env.h"
#include "common/wire/schema.h"
#include "common/base/stats.h"

struct quorum;

/* What the engine asks of its owner. */
struct quorum_owner {
    /* The session that requests are made under; false: suspended or none, requests wait. */
    bool (*session)(void *arg, uint64_t *ret_session, uint32_t *ret_incarnation);
    struct map *(*map)(void *arg);           /* the newest map known */
    void (*look_map)(void *arg); /* a store finds the map old or wrong: is there a newer one? quorum_map_changed() follows */
    void *arg;
};

int quorum_open(struct env *env, const struct quorum_owner *owner, uint64_t cluster_tag, struct quorum **ret_q);
/* Answers of stores are timed in @counts, borrowed for the engine's life. */
void quorum_count(struct quorum *q, struct mount_stats *counts);
/* Reads and writes are gathered into messages of at most @bytes. Up to @kept_bytes stay encrypted for replicas that lag. */
void quorum_limit_messages(struct quorum *q, uint64_t bytes, uint64_t kept_bytes);
/* Reads prefer replicas in @zone, which is borrowed for the engine's life. NULL: the zone of the storage nodes on this machine. */
void quorum_set_zone(struct quorum *q, const char *zone);
/* For the simulator: writes of any size are relayed (PROTOCOL 4.11). */
void quorum_relay_everything(struct quorum *q);
/* For the simulator: later reads get striped data through the replicas, as those of release 0.3.0 do (PROTOCOL 23.15). */
void quorum_no_direct_reads(struct quorum *q);
/* The session may not write: copies that lag are left as they are. */
void quorum_reads_only(struct quorum *q, bool on);
/* Whether the chunk's placement group has fewer than W replicas, so that writes to it wait (PROTOCOL 6.8). */
bool quorum_undersized(struct quorum *q, uint64_t ino, uint32_t index);
void quorum_close(struct quorum *q); /* operations in flight get no callback */
/* The map was replaced: operations in flight are resent where voters changed. */
void quorum_map_changed(struct quorum *q);
/* Stores that answer nothing: their ids, @max at most; the number. To be called every second or so: it asks them, too. */
unsigned quorum_mute(struct quorum *q, uint64_t *ids, unsigned max);
/* The session became valid again, or ended (operations fail with FENCED). */
void quorum_session_changed(struct quorum *q, bool fenced);
/* Writes of this inode fail with FENCED: the lease that they were made under is gone. */
void quorum_fence(struct quorum *q, uint64_t ino);

/*
 * A write of consecutive blocks of one chunk under one version. The struct is the caller's memory, and must live until
 * all_done(): after done() messages about it may still be under way. The engine shares @data, and borrows @sums.
 */
struct qwrite {
    uint64_t ino;
    uint32_t index, first, count;
    uint64_t vepoch, vseq;
    uint64_t size, mtime;
    bool zero; /* zero mark: no data */
    bool settles; /* a read waits for it, so it may use reserved space (WRITE_SETTLE) */
    bool synchronous; /* the application waits for every write, so it is relayed only on a slow link */
    bool background;  /* nobody waits for it yet */
    uint64_t barrier;
    struct buf *data;   /* count x 4 KiB from data_off; NULL with zero */
    uint32_t data_off;
    uint64_t *sums;       /* XXH3-64 of each block; borrowed until all_done */
    bool needs_sums;      /* The engine computes them. */
    uint64_t deadline;    /* env_now(); UINT64_MAX: none */
    /* At W durable acknowledgements of current voters, or for good with an error: FENCED, NOSPC, DEADLINE, UNKNOWN_BLOCK. */
    void (*done)(struct qwrite *w, int status);
    /* Afterwards, once: no more message about it is under way or will be sent. all: every one of the N
     * voters acknowledged (what a clean mark needs). Then the struct may be freed. */
    void (*all_done)(struct qwrite *w, bool all);
    bool impatient; /* done() may set it: the memory is needed, so voters that have failed or long been silent are not waited for */
    bool outdated;  /* The caller sets it when a later write to some of these blocks has completed. */
    uint32_t new_blocks, freed_blocks; /* the most any voter counted, but see quorum_write_follows() */
    uint32_t replaced;                 /* likewise, as in write_result */
    void *impl;
};
void quorum_write(struct quorum *q, struct qwrite *w);
/* @w has just been started, and overlaps @earlier. It prefers the block counts of the replicas that have acknowledged all such writes. */
void quorum_write_follows(struct qwrite *w, const struct qwrite *earlier);

#define QBLOCK_ANY_EPOCH UINT64_MAX /* of a lost block whose version is lost too, so that no truncation masks it */

/* One chunk's blocks. Caller's memory until done(). A lost block (PROTOCOL 4.13) does not fail the read, but has the kind UNKNOWN. */
struct qread {
    uint64_t ino;
    uint32_t index, first, count;
    uint32_t below; /* as this snapshot sees them (PROTOCOL 13); 0: the newest */
    uint64_t barrier;
    bool versions_only;
    bool write_back; /* inode unclean, or X held elsewhere possible: a version not known on W is written back first (4.4) */
    /* Per block, the newest version (and checksum) as the caller knows it; data is ignored. Borrowed until done. One voter
     * that answers with exactly these is enough; not with write_back. NULL: R votes say which it is. */
    const struct qblock *expect;
    /* The inode is clean (PROTOCOL 7) as long as the caller's lease lives: when no other voter answers, one is enough. */
    bool clean;
    bool ask_all; /* wait a moment for every voter, to find the blocks that are `everywhere` */
    uint64_t deadline;
    void (*done)(struct qread *r, int status);
    /* Result, valid from done() until quorum_read_free(). Per block; data NULL for none and zero marks. */
    struct qblock {
        uint8_t kind; /* enum run_kind: NONE, DATA, ZERO, or UNKNOWN if it is lost */
        bool everywhere; /* with ask_all: every voter has this version */
        uint8_t stub; /* nonzero if a replica has said that the bytes are in a stripe */
        uint64_t vepoch, vseq, sum;
        const uint8_t *data; /* verified against sum */
    } *blocks;
    uint64_t pair_epoch, pair_seq, pair_size, pair_mtime;
    void *impl;
};
void quorum_read(struct quorum *q, struct qread *r);
void quorum_read_free(struct qread *r);

/*
 * The first chunk of [from, to) of an inode that any of those that have a say has anything of (PROTOCOL 4.10). It is a
 * way to pass by what is not there, not to learn what is. Caller's memory until done(). Errors: FENCED; any other: no
 * quorum of every group could be heard at once.
 */
struct qseek {
    uint64_t ino;
    uint32_t from, to;
    uint64_t barrier;
    unsigned patience; /* The time limit is doubled this often. */
    void (*done)(struct qseek *s, int status);
    uint32_t next; /* @to: none */
};
void quorum_seek(struct quorum *q, struct qseek *s);
