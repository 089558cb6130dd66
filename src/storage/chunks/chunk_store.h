/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The chunk store: versioned, checksummed 4 KiB blocks of chunks on one disk (docs/internals/DISK_FORMAT.md: storage node).
 *
 * The journal is the truth; the kv holds the index (and small chunks' data) as of some position in it; chunk
 * files hold the data of larger chunks. What write, trim and drop have reported done is durable, and only
 * what is durable is ever shown to a reader. All calls on the loop; completions run on the loop, never
 * from inside the call that asked for them.
 *
 * The store knows nothing of placement, sessions and maps: the server checks those first.
 */
#pragma once

#include "common/env/env.h"
#include "common/store/journal.h"
#include "common/store/kv.h"
#include "common/wire/schema.h"

struct chunk_store;
struct chunk;

/* No padding: hashed and compared as bytes. */
struct chunk_key {
    uint64_t pg;
    uint64_t ino;
    uint32_t index;
    uint32_t gen;
};

struct chunk_pair { /* newest (size, mtime) and the version it belongs to; epoch 0: none */
    uint64_t vepoch, vseq;
    uint64_t size, mtime;
};

struct chunk_write;

struct chunk_store_options {
    const char *dir;
    const char *fast_dir; /* an existing directory on another device for the journal and the index, or NULL; borrowed */
    int (*kv_open)(void *arg, struct env *env, const char *path, struct kv **ret_kv); /* NULL: RocksDB */
    void *kv_arg;
    struct journal_options journal;
    bool used; /* it took part before: that its journal is not there is damage */
    uint64_t reserve_bytes;       /* 0: the default (server.h) */
    struct storage_budget memory; /* shares that are 0 are those of the default limit */
    uint32_t pg_count;  /* of the cluster; 0: not known */
    uint32_t files_max; /* chunk files kept open; 0: 2048 */
    bool audit;         /* Tests only: assert a chunk's invariants after every record. */
    /* Blocks of a chunk were found damaged: unknown until repaired. From inside calls: take note, no more. */
    void (*damaged)(void *arg, const struct chunk_key *key);
    void (*fragment_damaged)(void *arg, uint64_t ino, uint32_t span); /* likewise */
    void *damaged_arg;
    /* The store failed for good; deferred, at most once. DAMAGED: reopening salvages the index. AGAIN: it only has to be reopened. */
    void (*fatal)(void *arg, int err, const char *why);
    void *fatal_arg;
    /* The disk hangs, or goes on: disk_error of the stats is another. From inside calls: take note, no more. NULL: none. */
    void (*hangs)(void *arg);
    void *hangs_arg;
    /* The index was accessed on the loop, which may have waited for the disk. From inside calls: must not use the store. NULL: none. */
    void (*progress)(void *arg);
    void *progress_arg;
    /* A write has added so many blocks and chunks. From inside calls: must not use the store. NULL: none. */
    void (*grown)(void *arg, const struct chunk_write *w, uint64_t blocks, uint64_t chunks);
    void *grown_arg;
};

/* Blocking. A corrupt index is salvaged first. Errors: DAMAGED (it is not known what was lost), VERSION, IO, NOSPC. */
TC_MUST_CHECK int chunk_store_open(struct env *env, const struct chunk_store_options *opt,
                                   struct chunk_store **ret_store);
/* No job may be running (chunk_store_busy). Accepts NULL. */
void chunk_store_close(struct chunk_store *cs);
/* Number of disk jobs and journal records in flight. */
uint32_t chunk_store_busy(const struct chunk_store *cs);

/* ---- writing ---------------------------------------------------------------------------------- */

/* Blocks [first, first+count) of one chunk under one version. Caller's memory until the op is done. */
struct chunk_write {
    struct chunk_key key; /* generation 0: the version says where it belongs */
    uint32_t first, count;
    uint64_t vepoch, vseq;
    uint32_t flags; /* enum write_flags */
    bool proven;    /* the version is the newest of a quorum, or the lease holder's: it may replace what is unknown here */
    bool makes_way; /* the store's own: a copy that lets something newer take its place */
    uint8_t stub;   /* With WRITE_STUB, the blocks have this hint, checksums and no data. */
    struct chunk_pair pair;
    const uint8_t *sums; /* 8 bytes little-endian each; borrowed */
    const uint8_t *data; /* count x 4 KiB within the op's payload; NULL for zero marks */
    /* result */
    int status; /* 0: durable here at this version or a newer one; FENCED, VERSION_CLASH, NOSPC, ... */
    uint32_t new_blocks, freed_blocks; /* that hold data now and did not, and the other way round */
    uint32_t replaced_blocks;          /* that held data of an older generation */
    uint64_t epoch; /* FENCED: the higher epoch found */
    /* the store's own */
    struct chunk *chunk;
    uint64_t file;
    uint8_t route;
};

struct chunk_write_op {
    struct chunk_write *items;
    uint32_t n;
    struct buf *payload; /* borrowed until done; kept by reference as long as the store needs it */
    void (*done)(struct chunk_write_op *op);
    /* the store's own */
    struct chunk_store *cs;
    struct chunk_write_op *prev, *next;
    struct env_task task;
    uint32_t left;
    uint64_t bytes;
};
void chunk_store_write(struct chunk_store *cs, struct chunk_write_op *op);

/* ---- reading ----------------------------------------------------------------------------------- */

struct chunk_block {
    uint64_t vepoch, vseq, sum;
    uint8_t kind; /* enum run_kind */
    uint8_t stub; /* For DATA whose bytes are only in a stripe, this is the layout_hint(). */
};

/* Whether a read of data returns bytes for the block. */
static inline bool block_has_payload(const struct chunk_block *b)
{
    return b->kind == RUN_DATA && !b->stub;
}

struct chunk_read {
    struct chunk_key key;
    uint32_t first, count;
    bool data;
    bool shallow;   /* Versions that a read below @older would return may be left out, for a caller that reads all generations. */
    uint32_t below; /* of each block the newest version of a generation below this; 0: the newest */
    /* result, valid until chunk_read_op_fini() */
    int status;
    uint32_t older; /* read again below this for what is hidden under these versions here; 0: nothing is */
    uint32_t from_files; /* the blocks that were read from chunk files, and not from the journal's copy in memory */
    struct chunk_block *blocks; /* count of them */
    struct chunk_pair pair;
    /* the store's own */
    uint32_t payload_off, n_data;
    uint32_t resume_below; /* The search of the history continues below this key generation; 0: none is under way. */
    uint32_t deletions, restarts; /* history_deletions() when it began, and how often that has made it begin again */
    uint32_t *from; /* key generation that each block is of; NULL: the chunk's own */
};

struct chunk_read_op {
    struct chunk_read *items;
    uint32_t n;
    bool from_disk; /* not what memory has of the files: for a scrub */
    void (*done)(struct chunk_read_op *op);
    /* result: 4 KiB for each block_has_payload() of the items that asked for data, in order; NULL if none */
    struct buf *payload;
    /* the store's own */
    struct chunk_store *cs;
    struct env_task task;
    struct chunk_block *blocks;
    uint32_t *from;
    uint32_t left, tries;
    uint32_t looked_up; /* items of the current pass */
    bool rechecked;
};
void chunk_store_read(struct chunk_store *cs, struct chunk_read_op *op);
/* Frees the results, the payload's reference among them. */
void chunk_read_op_fini(struct chunk_read_op *op);

/* ---- removing ----------------------------------------------------------------------------------- */

/* A trim is applied in one step, so its window must have few chunks (chunk_find.h). Without the file table, it is no wider than this. */
#define TRIM_CHUNKS_MAX 1024

/*
 * Blocks wholly at or past size, with a version epoch below epoch, of chunks [from, to) (PROTOCOL 5.3). And versions that a
 * later generation has replaced here, up to generation `made`. What one of the snapshots `kept` sees stays (PROTOCOL 13).
 */
struct chunk_trim_op {
    uint64_t ino, size, epoch, from, to;
    const uint32_t *kept; /* borrowed until done */
    uint32_t n_kept, made;
    uint64_t gc_id; /* 0: none; else the durable gc cursor becomes this */
    uint32_t pg_count;
    void (*done)(struct chunk_trim_op *op, int status);
    void *owner; /* the caller's */
    /* the store's own */
    struct chunk_store *cs;
    struct journal_req req;
    uint8_t record[64];
    void *own; /* what is larger */
    struct iovec iov;
};
/* An error at once: done() is not called. */
TC_MUST_CHECK int chunk_store_trim(struct chunk_store *cs, struct chunk_trim_op *op);
uint64_t chunk_store_gc_cursor(const struct chunk_store *cs);
/* The inode is gone for good, and its trim follows: what is written to it from now on comes too late, from a writer that
 * gave up or a copy that was under way, and is FENCED. Remembered for the newest some ten thousands, and in this life. */
void chunk_store_removed(struct chunk_store *cs, uint64_t ino);
/* The metadata was restored: those inodes may be there again. */
void chunk_store_forget_removed(struct chunk_store *cs);

/* Forget a chunk wholly: its inode is gone, or this store is no voter of it any more. */
struct chunk_drop_op {
    struct chunk_key key;
    void (*done)(struct chunk_drop_op *op, int status);
    void *owner; /* the caller's */
    struct chunk_store *cs;
    struct journal_req req;
    uint8_t record[64];
    struct iovec iov;
};
TC_MUST_CHECK int chunk_store_drop(struct chunk_store *cs, struct chunk_drop_op *op);

/* ---- looking ------------------------------------------------------------------------------------ */

struct chunk_digest {
    struct chunk_key key;
    uint64_t digest; /* over versions, sums and the pair, wherever the bytes lie */
    uint32_t blocks; /* of data, without stubs */
    bool damaged;    /* something in it is unknown here */
};
/* Up to *n digests of @pg behind @after (NULL: from the start), in key order. The work budget may end a page early, after one item. */
TC_MUST_CHECK int chunk_store_manifest(struct chunk_store *cs, uint64_t pg, const struct chunk_key *after,
                                       struct chunk_digest *items, uint32_t *n, bool *ret_eof);
/* NOENT: no such chunk. UNKNOWN_BLOCK: its index entry was damaged, and is not whole again. */
TC_MUST_CHECK int chunk_store_pair(struct chunk_store *cs, const struct chunk_key *key, struct chunk_pair *ret_pair);

/* How many blocks of the chunk are unknown here; @ret_bare: of them, those of which not even the version is. */
uint32_t chunk_store_unknown(struct chunk_store *cs, const struct chunk_key *key, uint32_t *ret_bare);
/* Calls @fn for each corrupt block of any generation whose version and checksum are still known. It must not use the store. */
void chunk_store_each_corrupt(struct chunk_store *cs, const struct chunk_key *key,
                              void (*fn)(void *arg, uint32_t b, const struct chunk_block *was), void *arg);
/*
 * Forgets the corrupt versions among the 256 of @refuted, which a quorum has shown to be unacknowledged, so that older ones may take their
 * place (PROTOCOL 4.9). A block that has changed since, or is intact again, is left alone. Unless this returns an error, @done
 * follows when the change is durable. AGAIN: the chunk is being written.
 */
TC_MUST_CHECK int chunk_store_forget(struct chunk_store *cs, const struct chunk_key *key, const struct chunk_block *refuted,
                                     void (*done)(void *arg, int status), void *arg);
/*
 * The file has no data from @size on that a block of unknown version could have held, so such blocks become holes (PROTOCOL 4.13).
 * @retained says that a snapshot may still see them.
 */
void chunk_store_clear_beyond(struct chunk_store *cs, const struct chunk_key *key, uint64_t size, bool retained);

#define DOUBT_UNBOUNDED UINT32_MAX

/* Durably records blocks that are lost on every replica, so that they are never taken for holes or older versions (PROTOCOL 4.13). */
struct chunk_lost_op {
    struct chunk_key key;
    struct chunk_block blocks[BLOCKS_PER_CHUNK]; /* those of the kind UNKNOWN, with epoch 0 if the version is lost too */
    bool history;                                /* Instead, it is unknown what each block had in the generations ... */
    uint32_t bounds[BLOCKS_PER_CHUNK];           /* ... below this one, which may be DOUBT_UNBOUNDED. */
    struct chunk_pair pair;
    void (*done)(struct chunk_lost_op *op, int status);
    /* the store's own */
    struct chunk_store *cs;
    struct journal_req req;
    struct iovec iov;
};
/* If it returns an error, done() is not called. */
TC_MUST_CHECK int chunk_store_record_lost(struct chunk_store *cs, struct chunk_lost_op *op);

/* Of all generations the chunk has what a quorum has. */
void chunk_store_compared(struct chunk_store *cs, const struct chunk_key *key);
/* A quorum says that these blocks (of 256) were never written: those unknown without a version become none. */
void chunk_store_absent(struct chunk_store *cs, const struct chunk_key *key, const bool *absent);

/* Read the index as it is on disk: 0 or DAMAGED, or why it cannot be said. Blocking, in a job. */
TC_MUST_CHECK int chunk_store_check_index(struct chunk_store *cs);

enum { BLOCK_SHARES = 420 };      /* The fragments of a stripe of any width can divide a block into equal numbers of these. */
enum { LAYOUT_USAGE_SLOTS = 24 }; /* twice LAYOUTS_MAX, because a node may keep fragments of removed layouts */

struct layout_usage {
    uint64_t layout, bytes, shares; /* A slot is free while both figures are 0. */
};

struct fragment_usage {
    uint64_t rows, bytes;
    struct layout_usage layouts[LAYOUT_USAGE_SLOTS];
};

/*
 * The totals are counted anew from the rows: an older version, or a row that was damaged, may have left them wrong. begin
 * and end on the loop, run in a job between them; end before chunk_store_close().
 */
struct chunk_recount {
    struct kv_snapshot *snap;
    uint64_t chunks, blocks, older, stubs, found_chunks, found_blocks, found_older, found_stubs;
    struct fragment_usage fragments, found_fragments;
    bool whole;
};
void chunk_store_recount_begin(struct chunk_store *cs, struct chunk_recount *rc);
void chunk_store_recount_run(struct chunk_store *cs, struct chunk_recount *rc);
void chunk_store_recount_end(struct chunk_store *cs, struct chunk_recount *rc);

/* Starts the search for orphaned chunk files that a large store left out when it was opened. It runs once in a life, at most. */
void chunk_store_sweep_all(struct chunk_store *cs);

/* Read the journal from @from, a chunk_store_journal_begin(): the position of a record that is damaged on disk, or 0. In
 * a job. */
uint64_t chunk_store_check_journal(struct chunk_store *cs, uint64_t from);
uint64_t chunk_store_journal_begin(const struct chunk_store *cs);
/* Bring all that the journal holds to its place, and give up the segments it is in now. */
void chunk_store_renew_journal(struct chunk_store *cs);

struct chunk_store_stats {
    uint64_t chunks, blocks;   /* in use */
    uint64_t older;            /* of the blocks: kept for snapshots */
    uint64_t stubs;            /* not counted among the blocks */
    uint64_t fragments;        /* including placeholders */
    uint64_t fragment_bytes;   /* of their files */
    uint64_t total, free;      /* bytes of the disk; free is above the reserve */
    uint64_t space, reserve;   /* its free space including the reserve, and what file data must leave of that */
    uint64_t withheld;         /* the part of the reserve that chunk_store_withhold() has added */
    uint64_t disk;             /* which one, 0: not known */
    bool few_files;            /* it runs out of files before it does of bytes */
    uint64_t pending_bytes;    /* data only in the journal */
    uint64_t cache_bytes;      /* of the index */
    uint64_t corrupt;          /* blocks found damaged since the start */
    uint64_t repaired;         /* and given good contents again */
    uint64_t writes, reads;    /* items */
    uint64_t unreadable;       /* blocks that the disk did not give: of those found damaged */
    bool disk_error;
    bool fast_error;           /* The disk that has the error is the fast device. */
    uint64_t fast_total, fast_free; /* like total and free, for the fast device; 0 without one */
    uint64_t fast_room;             /* how much more data it is expected to allow; 0 if it has never been nearly full */
    bool fast_limits;               /* The fast device is nearly full, so `free` is its free space. */
};
const struct stats_hist *chunk_store_syncs(const struct chunk_store *cs); /* how long syncs of its journal took */
void chunk_store_stats(const struct chunk_store *cs, struct chunk_store_stats *ret_stats);

/* So many stores are on this disk, this one among them: each takes in as much as the others, until the disk is measured. */
void chunk_store_sharing(struct chunk_store *cs, uint32_t stores);
void chunk_store_fast_sharing(struct chunk_store *cs, uint32_t others); /* the same for the fast device, not counting this store */

/* Adds @bytes to the reserve, in place of any earlier amount. */
void chunk_store_withhold(struct chunk_store *cs, uint64_t bytes);

/* Whether trims and drops should pause, because the index entries that they have changed wait in memory for a merge. */
bool chunk_store_congested(const struct chunk_store *cs);

/* Merge and checkpoint now; for tests and an orderly stop. */
void chunk_store_checkpoint(struct chunk_store *cs);
/* The same, even if only rows that the journal does not record have changed. */
void chunk_store_checkpoint_index(struct chunk_store *cs);
