/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the files of the chunk store share.
 *
 *   write ─► journal (with data) ──────────────► applied: index in memory, data pending ─┐
 *     └────► chunk file ─► sync ─► journal ────► applied: index in memory                │
 *                                                          merge round ◄─────────────────┘
 *                                  pending data into files (synced) or the kv, index into the kv, then the
 *                                  position up to which all of that is complete; a kv flush; journal trim
 *
 * Invariants:
 *  - a chunk in memory is as of the records applied; records are applied in journal order, when durable;
 *  - an index entry in the kv may be newer than the kv's position: applying the records behind it again
 *    changes nothing but to attach data to blocks whose place is the journal;
 *  - a file's block is overwritten only by data that the journal holds, and while it is being
 *    overwritten, readers take the pending copy;
 *  - a chunk that is dirty, referenced or has pending data is never evicted.
 */
#pragma once

#include <pthread.h>

#include <uthash.h>
#include <utlist.h>

#include "common/base/work.h"
#include "storage/chunks/chunk_fast_space.h"
#include "storage/chunks/chunk_place.h"
#include "storage/chunks/chunk_store.h"

#define PACKED_BLOCKS 16          /* chunks up to this many blocks stay in the kv */
#define DIRECT_BLOCKS 32          /* writes of at least this many fresh blocks go straight to the file */
#define FILE_NUMBERS_LOST 65536   /* at most so many were given out in a life and not recorded */
#define FILE_DIRS 16              /* directories under data/ */
#define FILES_OPEN_MAX 2048       /* handles kept, where the limit allows so many ... */
#define FILES_OPEN_MIN 16         /* ... and at least */
#define BULK_BLOCKS 64            /* reads from this size on may go past the page cache */
#define BULK_SLOTS 4096
#define NOWAIT_BLOCKS 16          /* reads up to this size are tried on the loop first: a thread costs more */
#define SYNC_JOBS_MAX 8           /* file syncs at once */
#define MERGE_JOBS_MAX 32         /* merging chunks at once: enough to fill a batch */
#define MERGE_WAYS_MAX 4          /* of them, those that first copy blocks of older generations, which takes memory */
#define HELD_DIVISOR 2            /* Chunks that wait for a corrupt block may take this fraction of the write buffer. */
#define RECHECK_NS NS_PER_S       /* between two reads of a chunk's suspect blocks */
#define RECORD_BYTES_MAX (2u << 20) /* data of one journal record, about */

enum route { ROUTE_NONE = 0, ROUTE_JOURNAL, ROUTE_DIRECT };

struct pending { /* data of a block whose place is the journal */
    struct buf *buf;
    const uint8_t *data;
};

struct chunk_file { /* an open handle; the chunk holds one reference, each job one */
    struct vfs_file *f;
    struct chunk *chunk; /* NULL: no longer the chunk's */
    uint32_t refs;
    uint32_t sync_errors;
    bool syncing;
    struct chunk_file *prev, *next; /* LRU while the chunk's */
};

struct chunk_history { /* what older generations left (chunk_history.c) */
    uint32_t *keys; /* key generations of the chunks that have it, ascending */
    uint32_t n, cap;
    uint64_t lent[4]; /* blocks of this chunk's file that they may have LENT */
    uint32_t *bounds; /* While in doubt, each block's history is complete from this generation on. NULL: all are DOUBT_UNBOUNDED. */
    uint64_t held_until; /* Merges may leave the chunk out for a suspect lent block until then; 0 if the last one did not. */
    uint32_t swept_first, swept_last; /* The history chunks with keys in this range may be empty. 0: none */
    bool doubt;       /* an index entry was lost: what there was nobody knows */
};

struct digest_sum { /* of index rows (chunk_digests.c) */
    uint64_t sum;
    uint64_t corrupt; /* unknown blocks, and chunks that are in doubt */
};

static inline void digest_sum_add(struct digest_sum *to, struct digest_sum more)
{
    to->sum += more.sum;
    to->corrupt += more.corrupt;
}

enum chunk_entry { ENTRY_NONE, ENTRY_IN_MEMORY, ENTRY_STORED }; /* where the file table lists a chunk (chunk_find.c) */

struct chunk {
    struct chunk_key key;
    UT_hash_handle hh;
    struct chunk *prev, *next; /* LRU */
    struct chunk *group_prev, *group_next; /* in its group's list of unmerged chunks, while it is dirty or queued */
    uint32_t refs;
    uint32_t n;    /* blocks known: those behind are NONE */
    uint32_t cap;
    struct block *blocks;
    struct pending *pend; /* cap of them, or NULL */
    uint32_t n_pend;
    struct chunk_pair pair;
    struct digest_sum stored; /* its row's share of the group's digest */
    uint64_t file;      /* number of the chunk's file, never reused; 0: none */
    uint16_t kv_have;   /* packed blocks that have a row in the kv */
    bool marked;        /* The kv may have its trace marker (chunk_marker_put()). */
    bool exists_kv;     /* has a row in the kv ... */
    bool counted_kv;    /* ... which says that something is there (else: a file, being written) ... */
    uint32_t blocks_kv; /* ... and counts so many data blocks */
    uint32_t stubs_kv;  /* The row also has this many stubs. */
    bool file_durable;  /* the file's name is */
    bool inode_charged; /* It has accepted data for which a file is still to be created. */
    bool dirty;         /* differs from its row, or has pending data */
    bool queued;        /* The running merge has yet to put its row. */
    uint8_t entry;      /* enum chunk_entry */
    bool merge_filed;   /* this round put its pending data in the file */
    bool merging;       /* ... and is writing it: also blocks that were trimmed since */
    bool holes;         /* Its file may have unused blocks, which the next merge gives back. */
    bool merge_wait;    /* a round waits for direct writes to end */
    bool rechecking;    /* Its suspect blocks, or those of its history, are being read again. */
    bool restoring;     /* The copies of its uncovered blocks are being read (chunk_uncovered.c). */
    bool holes_confirmed; /* Its unknown blocks have proved to be holes, so a file gap does not make it unknown again. */
    uint32_t writing;   /* accepted writes that have not ended */
    uint32_t direct_n;  /* direct writes under way ... */
    uint64_t direct_bits[4]; /* ... on these blocks */
    uint64_t recheck_at;     /* Its suspect blocks are not read again before this time. */
    struct chunk_file *fh;
    struct chunk_history *older; /* NULL: nothing */
};

struct sync_req { /* a file (and its directory's entry) to be made durable */
    struct chunk_file *fh;
    uint32_t errors_before; /* of the file's syncs, when writing began: sync_begin() */
    int dir; /* index, -1: the name is durable */
    void (*done)(struct sync_req *r);
    int status;
    int file_status;
    uint32_t left;
    struct chunk_store *cs;
    struct env_job job;
    struct sync_req *prev, *next; /* file queue */
    struct sync_req *dir_next; /* directory queue */
};

struct dir_sync {
    struct chunk_store *cs;
    struct env_job job;
    bool running;
    int status;
    struct sync_req *waiting, *served;
};

struct file_queue;

/* A write to a chunk's file, and its sync (chunk_batch.c). Zero-initialise it, and set the fields up to `done`. */
struct file_write {
    struct chunk *chunk;   /* has a file number, and stays referenced until done() */
    int dir;               /* A fragment has no chunk. Its write() sets `opened` to a file in this directory. */
    uint32_t blocks, gaps; /* how much is written, and how often the blocks are not adjacent */
    int (*write)(struct file_write *w);             /* in a job; gets the file from file_write_open() */
    void (*done)(struct file_write *w, int status); /* 0: the blocks and the file's name are durable */
    uint64_t file; /* the chunk's file number at submission */
    bool existed, name_unsynced; /* Its name was durable at submission; it has been lost since, and must be synced again. */
    bool written;  /* an error is that of the sync */
    int status;
    struct file_queue *queue;
    struct chunk_file *fh;
    struct vfs_file *opened;
    struct env_job job;
    struct sync_req sync;
    struct file_write *prev, *next;
};

struct file_queue {
    struct chunk_store *cs;
    struct file_write *waiting, *batch;
    uint64_t bytes; /* admitted to the batch, with a surcharge for seeks */
    uint32_t files, writing, unsynced;
    bool syncing;
};

struct unlink_work { /* a file that is no chunk's any more; gone before the kv's position passes */
    struct chunk_key key;
    uint64_t file;
    struct unlink_work *prev, *next;
};

/* chunk_watch.c */
enum watched { WATCH_SYNCS, WATCH_FILES, WATCHED, WATCH_NONE = WATCHED };
struct watch_kind { /* times are those of the watch's clock */
    uint32_t asked;  /* and not ended: not counting the probe */
    bool probing;
    uint64_t ended_at;  /* when one ended last, or the first of those asked for was; the probe counts ... */
    uint64_t own_at;    /* ... and not */
    uint64_t probed_at; /* the probe was asked for */
    struct {
        uint64_t ns, at; /* so long none ended, and then one did, at this env_now() */
    } slow[2]; /* the longest times lately, while the other kind did end */
    uint64_t long_at;   /* it ended last after OTHER_NS or more; 0: never */
    struct env_queue queue;
    struct env_job job;
};
struct watch {
    struct chunk_store *cs;
    const char *dir; /* on the device that it watches */
    struct watch_kind kinds[WATCHED];
    uint64_t clock; /* time while this process could see what ends ... */
    uint64_t last;  /* ... as of this env_now() */
    struct env_timer timer;
    bool hangs;
    struct vfs_file *file, *direct; /* `probe`, to write and to read; NULL: there is none */
    void *block;
    struct vfs_file *device;       /* the block device's statistics; NULL: there are none */
    struct vfs_device_counts seen; /* what they said last ... */
    uint64_t seen_at;              /* ... at this time */
    struct env_timer idle_timer;
    bool idle_probe; /* the read probe in flight was started by that timer */
    bool dead;       /* its result: the block could be neither read nor rewritten */
};

/* chunk_direct_io.c */
struct direct_io_buffer;
struct prefetch;
struct direct_io {
    pthread_mutex_t lock;
    struct direct_io_buffer *spare;
    uint64_t written[BULK_SLOTS]; /* on the loop: hashes of chunks that were written so and not read since; 0: none */
    struct prefetch *prefetches;  /* whose timers have not fired yet */
};

struct merge;
struct sweep;
enum { REMOVED_SLOTS = 32768 }; /* 256 KiB */

struct chunk_store {
    struct env *env;
    struct vfs *vfs;
    struct chunk_store_options opt;
    char *dir, *kv_dir, *journal_dir;
    char *file_dirs[FILE_DIRS];
    struct kv *kv;
    bool kv_read_only; /* The disk was too full to open it for writing, so changes stay in the journal and in memory. */
    bool kv_has_space; /* result of the space job: it could be opened for writing now */
    bool index_corrupt; /* The kv has said so. */
    bool position_lost; /* The kv's journal position is POSITION_LOST (chunk_salvage.h). */
    uint64_t salvage_needs; /* The kv is corrupt, and read-only until this much space is free. */
    struct index_gap *gaps; /* by placement group (chunk_gaps.c) */
    uint32_t n_gap_slots, n_gaps;
    struct provisional *provisional; /* chunks that are unknown only because they lie in a gap (chunk_gaps.c) */
    uint32_t *file_gaps; /* their number in each placement group (chunk_file_gaps.c) */
    uint64_t n_file_gaps;
    bool covering; /* A chunk is being made unknown because it is in a file gap. */
    uint64_t file_gaps_added, file_gaps_flushing, file_gaps_flushed; /* The last two are the first as of the start of a flush. */
    struct kv_batch *batch;
    struct journal *journal;
    struct env_queue disk;  /* parallel: reads, writes, merges */
    struct env_queue syncs; /* parallel */
    struct env_queue maintenance; /* serial: kv flush, space */
    uint32_t busy;
    bool failed;
    int fail_err;
    const char *fail_why;
    struct env_task fail_task;

    struct chunk *chunks; /* hash */
    struct chunk *lru;
    uint64_t cache_bytes;
    uint64_t n_chunks, n_blocks;       /* now */
    uint64_t n_chunks_kv, n_blocks_kv; /* as the kv's rows say */
    uint64_t n_older, n_older_kv;      /* of the blocks: those of older generations */
    uint64_t n_stubs, n_stubs_kv;      /* These are not among the blocks. */
    bool stubs_used; /* A row has had a stub. */
    bool older_used; /* there are, or were, such */
    bool hold;       /* the round does not pass its position: chunk_history.c */
    uint64_t held_bytes; /* pending data of the chunks that the latest round has left out for a suspect lent block */

    uint64_t applied; /* every record below is applied */
    uint64_t gc_cursor;

    struct chunk **dirty;
    uint32_t n_dirty, cap_dirty;
    struct chunk **unmerged; /* for each placement group, the chunks whose rows may be out of date */
    uint32_t n_unmerged_slots;
    uint64_t pending_bytes;  /* applied, not merged */
    uint64_t inflight_bytes; /* taken in, not applied */
    struct chunk_write_op *stalled;
    uint64_t stalled_bytes;
    struct env_timer resume_timer; /* starts the stalled writes that fit, if one step was not enough */

    uint64_t file_last; /* highest file number used */
    struct unlink_work *unlinks;
    uint64_t n_retired; /* chunk files that were added to @unlinks, or got holes, since it was last emptied */
    int holes_status;   /* of the last attempt to make holes */
    struct chunk_file *files; /* LRU, oldest first */
    uint32_t n_files;
    struct file_queue direct_writes, merge_writes; /* Two queues, so that no client waits for a batch of a merge. */
    struct sync_req *sync_queue;
    uint32_t sync_jobs;
    struct dir_sync dirs[FILE_DIRS];

    uint32_t history_loaded[4096]; /* counts of the history chunks in memory, by a hash of their live chunk */
    uint32_t history_deletions[1024]; /* see history_deletions() */
    struct merge *merge; /* the round, NULL: none */
    struct env_timer merge_timer;
    uint64_t last_write, last_merge; /* times */
    uint64_t merge_after; /* none begins before: the last one failed */
    bool checkpoint_wanted;
    bool index_wanted;    /* It is wanted even if the journal has nothing new. */
    bool merge_has_numbered; /* A merge has given out a file number since the start. */
    bool checkpoint_late; /* It was requested after the current merge began, which lacks the changes made since. */
    bool packed_deleted; /* Blocks were deleted from the index since its last flush, which is what frees their space. */
    uint64_t flushed; /* position of the last flush */
    uint64_t replay_bytes; /* memory that a restart would need for what was merged since then */

    uint32_t deletions[1024]; /* see deletions_in_flight() */
    struct purge_part *purge; /* the records of a purge that is not complete yet */
    struct digests *digests;
    struct file_table *file_table;
    struct sweep *sweep;
    struct span_list *spans; /* NULL unless changed spans are being listed */
    struct fragments *fragments;
    uint64_t removed[REMOVED_SLOTS]; /* inodes by hash; 0: none */
    uint64_t bulk_read[BULK_SLOTS];  /* hashes of chunks that were read past the page cache; 0: none */
    struct env_timer space_timer;
    struct env_job space_job;
    uint64_t space_total, space_free;
    struct vfs_disk space_new; /* as the job finds it */
    uint64_t space_disk;
    bool space_few_files;
    uint32_t sharing; /* stores on the disk */
    uint64_t withheld;    /* included in the reserve */
    uint64_t space_taken; /* since space_free was measured */
    uint64_t inodes_free;
    uint64_t inodes_charged, inodes_settled; /* how often a chunk's `inode_charged` was set, and cleared */
    uint64_t inodes_measured, inodes_measuring; /* `inodes_settled` when the last measurement began, and the current one */
    uint64_t short_since; /* time since when writes find no space; 0: they do */
    uint64_t reserve;

    uint64_t corrupt, repaired, writes, reads;
    uint64_t unreadable;     /* blocks that the disk did not give */
    uint64_t unreadable_low; /* as many were so when the hour began ... */
    uint64_t hour;           /* ... at this time */
    bool disk_error;
    bool index_error; /* The journal or the index had an I/O error. */
    struct watch watch;
    struct fast_space fast;
    struct watch fast_watch; /* used only with opt.fast_dir */
    struct direct_io direct;
};

/* chunk_store.c */
void cs_fail(struct chunk_store *cs, int err, const char *why);
void cs_apply_pos(struct chunk_store *cs, uint64_t end);
void cs_damaged(struct chunk_store *cs, const struct chunk_key *key);
void cs_unreadable(struct chunk_store *cs, uint32_t blocks); /* chunk_damage.c */
/* Less is free than what is kept for the store's own records. */
static inline bool cs_short(const struct chunk_store *cs)
{
    return cs->kv_read_only || cs->space_free < cs->reserve || fast_space_below(cs, 0);
}
/* By how much the chunks that cannot be evicted overfill the cache. This counts as pending data, since a merge releases both. */
static inline uint64_t cs_cache_excess(const struct chunk_store *cs)
{
    return cs->cache_bytes > cs->opt.memory.chunk_cache ? cs->cache_bytes - cs->opt.memory.chunk_cache : 0;
}
void cs_space_soon(struct chunk_store *cs); /* the disk is measured again */
void cs_charge_inode(struct chunk_store *cs, struct chunk *c, bool charged);
/* 0: taken, with an inode for @needs_file unless that is NULL. BACKPRESSURE: what was removed may still be going. NOSPC. */
TC_MUST_CHECK int cs_no_space(struct chunk_store *cs, uint64_t bytes, struct chunk *needs_file, bool rewrite);

/* chunk_index.c */
/* An error of the index's store, as what asked for a row returns it. */
int cs_kv_trouble(struct chunk_store *cs, int r);
/* Writes the rows of one placement group that are only in memory. */
TC_MUST_CHECK int chunk_rows_flush(struct chunk_store *cs, uint64_t pg);
/*
 * Writes the batch. Memory already treats its rows as written, so a refusal fails the store, and the next start repeats the changes from
 * the journal. No row may be written after that.
 */
int cs_index_commit(struct chunk_store *cs);
/* Tests whether rows may be put and the index accepts writes. An error here does not fail the store. */
TC_MUST_CHECK int cs_index_probe(struct chunk_store *cs);
void chunk_grow(struct chunk_store *cs, struct chunk *c, uint32_t n); /* room for @n blocks */
struct block *chunk_block_at(struct chunk_store *cs, struct chunk *c, uint32_t b); /* grows */
struct block chunk_block_get(const struct chunk *c, uint32_t b);
/* References the chunk (loads it); @create: makes an empty one. NOENT else. */
TC_MUST_CHECK int chunk_get(struct chunk_store *cs, const struct chunk_key *key, bool create, struct chunk **ret_chunk);
void chunk_put(struct chunk_store *cs, struct chunk *c);
/* Returns 1 if the chunk has a row or is dirty, and otherwise 0. It does not load the chunk, which in a gap would create it. */
TC_MUST_CHECK int chunk_exists(struct chunk_store *cs, const struct chunk_key *key);
void chunk_mark_dirty(struct chunk_store *cs, struct chunk *c);
void chunk_unqueue(struct chunk_store *cs, struct chunk *c); /* The merge has put its row, or has given up. */
struct chunk *chunks_unmerged(const struct chunk_store *cs, uint64_t pg); /* linked by group_next */
bool chunk_is_empty(const struct chunk *c);
void chunk_pend_set(struct chunk_store *cs, struct chunk *c, uint32_t b, struct buf *buf, const uint8_t *data);
void chunk_pend_drop(struct chunk_store *cs, struct chunk *c, uint32_t b);

/* chunk_rows.c */

/* The fields of keys have @n bytes, and are big-endian. */
void key_field_put(uint8_t *p, uint64_t v, unsigned n);
uint64_t key_field_get(const uint8_t *p, unsigned n);

#define CHUNK_KEY_BYTES 19
/* The key of @k in @table ('c', 'd'); @p has CHUNK_KEY_BYTES. And back. */
void chunk_key_put(uint8_t *p, char table, const struct chunk_key *k);
void chunk_key_get(const uint8_t *p, struct chunk_key *k);
/* Fill @c, whose key is set, from its row; false: the row does not check. */
bool chunk_row_decode(struct chunk_store *cs, struct chunk *c, const uint8_t *p, size_t n);
bool chunk_any_in_file(const struct chunk *c);
/* Put the chunk's row (or its removal) in the batch; packed data that is pending too if @data. */
void chunk_row_put(struct chunk_store *cs, struct chunk *c, bool data);
void cs_meta_put(struct chunk_store *cs, bool with_pos, uint64_t pos);
TC_MUST_CHECK int cs_meta_load(struct chunk_store *cs, uint64_t *ret_pos);
TC_MUST_CHECK int chunk_packed_read(struct chunk_store *cs, const struct chunk_key *key, uint32_t b, uint8_t *to);
void chunk_free_all(struct chunk_store *cs);
/* Evicts chunks while the cache is overfull, looking at no more than @looks_max of them. */
void chunk_evict(struct chunk_store *cs, uint32_t looks_max);
uint64_t chunk_memory(const struct chunk *c); /* without its pending data */

/* chunk_digests.c */
TC_MUST_CHECK int digests_open(struct chunk_store *cs); /* after cs_meta_load(), before the replay */
void digests_close(struct chunk_store *cs);
struct digest_sum digest_share(const struct chunk *c); /* of this row alone, without older generations */
void digests_row_put(struct chunk_store *cs, struct chunk *c);
void digests_put(struct chunk_store *cs); /* in every batch that has rows */
void digests_forget(struct chunk_store *cs, uint64_t pg);
void digests_log(struct chunk_store *cs, const struct chunk_key *key, bool trimmed);
/* A listing reports each page, if digests_page_begin() says that it continues the recount. */
bool digests_page_begin(struct chunk_store *cs, uint64_t pg, const struct chunk_key *after);
void digests_page_add(struct chunk_store *cs, const struct chunk_key *key, struct digest_sum share);
void digests_last_page(struct chunk_store *cs, uint64_t pg);

/* chunk_find.c */
struct chunk_key chunk_key_of(uint64_t ino, uint32_t index, uint32_t pg_count);
TC_MUST_CHECK int file_table_open(struct chunk_store *cs); /* after cs_meta_load(), before the replay */
void file_table_close(struct chunk_store *cs);             /* after chunk_free_all() */
bool file_table_is_complete(const struct chunk_store *cs);
void file_table_set(struct chunk_store *cs, struct chunk *c, enum chunk_entry entry);
void file_table_add(struct chunk_store *cs, const struct chunk_key *key);       /* puts the entry of a new row in the batch */
void file_table_row_put(struct chunk_store *cs, struct chunk *c, bool deleted); /* before c->exists_kv changes */
void file_table_stamp(struct chunk_store *cs);                                  /* in every batch that has rows */

/* span_list.c */
void span_list_row_put(struct chunk_store *cs, const struct chunk *c, bool new_versions); /* before c->blocks_kv changes */

/* chunk_file.c */
void chunk_file_path(const struct chunk_store *cs, const struct chunk_key *key, uint64_t file, char *to, size_t n);
bool chunk_file_name_parse(const char *name, struct chunk_key *ret_key, uint64_t *ret_file); /* false: it is no chunk file */
int chunk_file_dir(const struct chunk_key *key);
struct chunk_file *chunk_file_ref(struct chunk *c); /* NULL: not open */
/* A job opened @f: make it the chunk's handle if @file is still its file. Returns a reference. */
struct chunk_file *chunk_file_adopt(struct chunk_store *cs, struct chunk *c, uint64_t file, struct vfs_file *f);
void chunk_file_unref(struct chunk_store *cs, struct chunk_file *fh);
/* A job got @status. True: too few descriptors, some are free now, and it is to be tried again. */
bool chunk_files_fewer(struct chunk_store *cs, int status);
void chunk_file_forget(struct chunk_store *cs, struct chunk *c); /* the chunk lets go of its handle */
void chunk_file_retire(struct chunk_store *cs, struct chunk *c); /* and of its file, which is to be removed */
void chunk_file_keep(struct chunk_store *cs, const struct chunk_key *key, uint64_t file); /* but not this one */
void sync_begin(struct sync_req *r, const struct chunk_file *fh); /* before anything is written; NULL: not open yet */
void sync_add(struct chunk_store *cs, struct sync_req *r);
void sync_start(struct chunk_store *cs); /* of all that were added */
void cs_job(struct chunk_store *cs, struct env_queue *q, struct env_job *j);
void cs_job_done(struct chunk_store *cs, struct env_job *j);
/* Every req->done() begins with cs_append_done(). */
TC_MUST_CHECK int cs_append(struct chunk_store *cs, const struct iovec *iov, int n, struct journal_req *req);
void cs_append_done(struct chunk_store *cs);

/* chunk_batch.c */
void file_write_submit(struct file_queue *q, struct file_write *w);
/* For w->write(): the file, which is created and opened with the additional @flags unless it is open already. */
TC_MUST_CHECK int file_write_open(struct file_write *w, int flags, struct vfs_file **ret_file);

struct rec_item;

/* chunk_history.c: @c is the chunk with key generation 0 */
void history_release(struct chunk *c);
/* Block @b is about to be replaced by a higher generation: it is kept. */
void history_retain(struct chunk_store *cs, struct chunk *c, uint32_t b);
/* Block @i of an item that is of a lower generation than what is here. @data: of this block. */
void history_put(struct chunk_store *cs, struct chunk *c, const struct rec_item *it, uint32_t i, struct buf *buf,
                 const uint8_t *data);
/* Nothing is here, but older ones have something of this generation or a higher one: a trim took what was newer. */
bool history_covers(struct chunk_store *cs, const struct chunk *c, uint32_t b, uint32_t gen);
/* Whether the chunk or its history has this version of block @b, and it is corrupt. */
bool version_is_corrupt(struct chunk_store *cs, const struct chunk *c, uint32_t b, uint64_t vepoch, uint64_t vseq);
/* Would such a version be news? */
bool history_wants(struct chunk_store *cs, struct chunk *c, uint32_t b, uint64_t vepoch, uint64_t vseq);
/* The bytes of a LENT block are gone: it is unknown. */
void history_lost(struct chunk_store *cs, struct chunk *c, uint32_t key, uint32_t b);
bool history_is_lent(const struct chunk *c, uint32_t b);
bool history_has_lent(const struct chunk *c);
void history_set_lent(struct chunk *c, uint32_t b, bool on);
/* Fills @rd as of rd->below. If @budget, which may be NULL, does not suffice, it sets rd->resume_below for the next call. */
void history_read_as_of(struct chunk_store *cs, struct chunk_read *rd, const struct chunk *c, const struct work_budget *budget);
/* A counter that changes when the chunk's history loses a version or its doubt. Other chunks share it. */
uint32_t *history_deletions(struct chunk_store *cs, const struct chunk_key *key);
uint32_t history_below(const struct chunk *c, uint32_t below); /* the highest key below, or 0 */
/* A trim that says what snapshots see, or of a chunk that has something older. */
void history_trim(struct chunk_store *cs, struct chunk *c, const struct chunk_trim_op *op);
/* The number of history chunks that history_trim() would load. */
uint32_t history_trim_rows(const struct chunk *c, const struct chunk_trim_op *op);
void history_drop(struct chunk_store *cs, struct chunk *c, struct slice purge); /* as chunk_drop_one() */
void history_doubt(struct chunk_store *cs, struct chunk *c); /* of every block and generation */
void history_lose(struct chunk_store *cs, const struct chunk_key *key); /* a row of an older generation is damaged */
uint32_t history_unknown(struct chunk_store *cs, struct chunk *c);
/* Deletes this version of block @b from the history, and returns whether it was there. */
bool history_remove(struct chunk_store *cs, struct chunk *c, uint32_t b, uint64_t vepoch, uint64_t vseq);
/* The counter that includes the history chunks of @key that are in memory. Other chunks share it. */
uint32_t *history_loaded(struct chunk_store *cs, const struct chunk_key *key);
void history_find(struct chunk_store *cs, struct chunk *c);
void history_rows_put(struct chunk_store *cs, struct chunk *c);
size_t history_row_bytes(const struct chunk *c);
void history_row_encode(const struct chunk *c, uint8_t *p);
void history_row_decode(struct chunk *c, const uint8_t *p, uint32_t n, bool doubt);

/* chunk_copy_on_write.c */
/* false: nothing is in the way of the chunk's pending data. Else @done follows: 0, and it is to be asked again.
 * UNKNOWN_BLOCK means that a lent block is unreadable for now, and the chunk has to wait for a later round. */
bool history_copy_lent(struct chunk_store *cs, struct chunk *c, void (*done)(void *arg, int status), void *arg);
/* Journals a waiting chunk's pending data again, so that a checkpoint may pass its records. Unless this fails, @done follows. */
TC_MUST_CHECK int history_carry_pending(struct chunk_store *cs, const struct chunk *c, void (*done)(void *arg, int status), void *arg);

/* chunk_holes.c */
void holes_note(struct chunk_store *cs, struct chunk *c);
/* A scrub has found the chunk's file to have this size. */
void holes_look(struct chunk_store *cs, struct chunk *c, uint64_t file_bytes);
/* Makes the holes of some of the merge's chunks, from *@next on. If it returns true, @done follows. Otherwise none are left. */
bool holes_start(struct chunk_store *cs, struct chunk *const *chunks, uint32_t n, uint32_t *next, void (*done)(void *arg), void *arg);

/* chunk_recheck.c */
/* Rechecks the suspect blocks among those that @rd has looked up. If it returns true, @done follows, and they are to be looked up again. */
bool recheck_start(struct chunk_store *cs, const struct chunk_read *rd, bool always, void (*done)(void *arg), void *arg);

/* chunk_direct_io.c */
void direct_io_open(struct direct_io *p);
void direct_io_close(struct direct_io *p);
void direct_io_cancel_prefetches(struct chunk_store *cs);
/* On the loop: it was written so. And is that so, of what is read in small pieces now? Then it is expected in memory, once. */
void direct_io_note_written(struct direct_io *p, const struct chunk_key *key);
bool direct_io_take_written(struct direct_io *p, const struct chunk_key *key);
void direct_io_prefetch(struct chunk_store *cs, struct chunk_file *fh); /* loads the file into the page cache in a moment */
/* In a job, into a file that was opened with VFS_DIRECT and is the caller's alone. It is as others from then on. */
TC_MUST_CHECK int direct_io_write(struct direct_io *p, struct vfs_file *f, const uint8_t *data, size_t len, uint64_t off);

/* chunk_write.c */
void write_resume(struct chunk_store *cs); /* stalled ops, when memory is free again */
void chunk_write_now(struct chunk_store *cs, struct chunk_write_op *op); /* however much is pending: a merge waits for it */

/* chunk_record.c: applying records; used by the live path and by replay alike */
struct rec_item {
    struct chunk_key key;
    uint32_t first, count;
    uint64_t vepoch, vseq;
    struct chunk_pair pair;
    uint64_t file;
    bool zero, inl;
    const uint8_t *sums;
    bool repair; /* replayed: what the file has may be damaged */
    bool lost;   /* It has no data (chunk_lost.c). */
    bool superseded; /* The chunk had a newer version of some block, so a replay must not fill a lost row from it. */
    uint8_t stub;    /* If not 0, the blocks are stubs with this hint. `repair` then says that their bytes were corrupt here. */
};
enum { REC_WRITE = 1, REC_TRIM = 2, REC_DROP = 3, REC_FRAGMENT = 4, REC_SEAL = 5 };
#define REC_HEAD 8
#define REC_AT_PURGE 4 /* This byte of the head moves the effect of a DROP into the WRITE that follows it (chunk_purge.c). */
#define REC_AT_ROLE 5  /* This byte of a WRITE's head is an enum rec_role. Earlier releases ignore it. */
#define REC_AT_MORE 6  /* This u16 of the head counts the records of the same purge that follow. */
enum rec_role { ROLE_NONE, ROLE_VERDICTS, ROLE_PURGE_CONTINUED, ROLE_CARRIED };
#define REC_ITEM 80
void rec_put_head(uint8_t *p, uint8_t type, uint16_t n);
void rec_put_newer(uint8_t *p); /* it has what programs without snapshots would misread */
void rec_put_stubs(uint8_t *p); /* It has stubs, which earlier releases would misread. */
void rec_put_item(uint8_t *p, const struct rec_item *it);
bool rec_is_superseded(const struct chunk *c, const struct rec_item *it);
/* Applies to @c; data is of the item's first block, within @buf (NULL: in the file). Returns new blocks. */
uint32_t rec_apply(struct chunk_store *cs, struct chunk *c, const struct rec_item *it, struct buf *buf,
                   const uint8_t *data);
size_t rec_trim_bytes(const struct chunk_trim_op *op);
void rec_put_trim(uint8_t *p, const struct chunk_trim_op *op);
size_t rec_put_drop(uint8_t *p, const struct chunk_key *key);
/* The number of trims, drops and purges of @ino that are being journaled. Other inodes share the counter. */
uint32_t *deletions_in_flight(struct chunk_store *cs, uint64_t ino);
void chunk_trim_one(struct chunk_store *cs, struct chunk *c, const struct chunk_trim_op *op);
/* @purge is empty, or has the items of the record that purges the chunk. The blocks that its leading items without data name stay. */
void chunk_drop_one(struct chunk_store *cs, struct chunk *c, struct slice purge);
bool rec_purge_keeps(struct slice purge, const struct chunk *c, uint32_t b);
/* Some of it was taken away; @was_empty: it had nothing before. Counts, and drops a file without data. */
void chunk_changed(struct chunk_store *cs, struct chunk *c, bool was_empty);
void chunk_trimmed(struct chunk_store *cs, struct chunk *c, bool was_empty, bool changed); /* the same, if a trim may have found nothing */
void drop_unused_file(struct chunk_store *cs, struct chunk *c);
int rec_replay(void *arg, uint64_t pos, struct slice rec);
TC_MUST_CHECK int rec_apply_write(struct chunk_store *cs, const uint8_t *p, size_t len); /* a whole WRITE or SEAL record */
/* Ends the append of a WRITE, SEAL or FRAGMENT record, and applies it if @status is 0. Returns the result. */
int rec_write_done(struct chunk_store *cs, const struct journal_req *req, struct iovec record, int status);
/* Appends a record whose effect is in memory already, and frees it. Unless this returns an error, @done follows if it is not NULL. */
TC_MUST_CHECK int rec_append_applied(struct chunk_store *cs, uint8_t *record, size_t len, void (*done)(void *arg, int status), void *arg);
uint32_t record_blocks_max(const struct chunk_store *cs); /* with data, in one WRITE record */
static inline uint8_t rec_kind(const struct rec_item *it)
{
    return it->lost ? RUN_UNKNOWN : it->zero ? RUN_ZERO : RUN_DATA;
}
/* Whether the item's data replaces stored bytes of the same version. In a replay, the index may predate their corruption. */
static inline bool rec_repairs(const struct rec_item *it, const struct chunk *c, uint32_t b)
{
    if (it->stub)
        return it->repair;
    return it->repair && it->inl && (block_in_own_file(c, b) || block_in_index(c, b));
}

/* chunk_lost.c */
void lost_apply(struct chunk_store *cs, struct chunk *c, const struct rec_item *it);

/* chunk_verdict.c */
TC_MUST_CHECK int verdict_apply(struct chunk_store *cs, struct chunk *c, const struct rec_item *it);

/* chunk_purge.c */
/* Collects a record of a purge, and applies them all with the last one. */
TC_MUST_CHECK int purge_collect(struct chunk_store *cs, struct slice record);
void purge_abandon(struct chunk_store *cs);

/* chunk_uncovered.c */
bool block_may_be_uncovered(const struct chunk *c, uint32_t b); /* It is, if the history has its version. */
void uncovered_apply(struct chunk_store *cs, struct chunk *c, const struct rec_item *it);
void uncovered_restore(struct chunk_store *cs, struct chunk *c); /* in the background */

/* chunk_seal.c */
TC_MUST_CHECK int seal_apply(struct chunk_store *cs, struct chunk *c, const struct rec_item *it);

/* chunk_merge.c */
void merge_kick(struct chunk_store *cs);
void merge_unblock(struct chunk_store *cs, struct chunk *c);
void merge_timer_fire(struct env_timer *t);
void merge_free(struct chunk_store *cs);

/* chunk_watch.c */
void watch_open(struct watch *w, struct chunk_store *cs, const char *dir);
void watch_files(struct watch *w, const char *name); /* blocking: makes what is asked for in doubt */
void watch_close(struct watch *w);
void watch_begin(struct watch *w, enum watched kind);
void watch_end(struct watch *w, enum watched kind);

/* chunk_sweep.c */
void sweep_open(struct chunk_store *cs);
void sweep_close(struct chunk_store *cs);

/* chunk_trim.c */
bool was_removed(const struct chunk_store *cs, uint64_t ino);
int trim_apply(struct chunk_store *cs, const struct chunk_trim_op *op);
/* @ret_op's `kept` is allocated, in `own`. */
int trim_parse(const uint8_t *p, size_t n, struct chunk_trim_op *ret_op);
