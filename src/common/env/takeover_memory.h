/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Memory that outlives its process: records in a memfd that somebody else holds open, too. Whoever comes next maps it, and finds
 * each record as the last instruction of the one before has left it (docs/internals/FUSE.md 7).
 *
 * A record is there while it has a kind, and may have several. It is filled first and gets its kind last, so it is never found half
 * made. Nothing here is durable: a machine that loses power loses it all.
 *
 * All is called from one thread, but the end of a buffer.
 */
#pragma once

#include "common/base/buf.h"

/* Raised when an older or a newer program could misread what is there. Records may grow at their end without that. Memory has the
 * lowest version that its records need. */
#define TAKEOVER_MEM_VERSION 3
#define TAKEOVER_MEM_VERSION_NAMES 2 /* names written behind: who does not know of them would lose them */
#define TAKEOVER_MEM_VERSION_LAYOUT 3 /* a smaller mapping, made under a resource limit */

/* Kinds are bits. Each belongs to the file that names it. */
enum takeover_mem_kind {
    RECORD_MOUNT = 1u << 0,   /* fuse/mount_record.h */
    RECORD_REQUEST = 1u << 1, /* fuse/requests.h: read from the kernel, and not answered */
    RECORD_DIRTY_DATA = 1u << 2,   /* client/takeover/buffered_writes.c: written by a caller, and not on the stores */
    RECORD_SESSION = 1u << 3, /* client/takeover/session_resume.c */
    RECORD_LEASE = 1u << 4,   /* client/inodes/inodes.h */
    RECORD_FILE = 1u << 5,    /* client/takeover/takeover.c */
    RECORD_LOCKS = 1u << 6,   /* client/takeover/takeover.c */
    RECORD_METADATA_OP = 1u << 7,   /* client/writeback/writeback_internal.h: names changed here, answered, and not applied */
    RECORD_ANSWER = 1u << 8,  /* fuse/requests.h: answered, or about to be */
    RECORD_REDO = 1u << 9,   /* answered, and to be done again: pages of a mapping, for which there is no X yet */
    RECORD_DELEGATION = 1u << 10,    /* client/writeback/writeback_takeover.c: a directory that is the client's own */
    RECORD_OP_RESULT = 1u << 11, /* the same: what became of a change of names, for a request that is not answered */
    RECORD_REPLY = 1u << 12,  /* client/takeover/session_resume.c */
    RECORD_KEY = 1u << 13,    /* fuse/mount_record.h: the mount's key */
    RECORD_TRUNCATION = 1u << 14, /* fuse/truncation.c */
};

/* What a record of RECORD_DIRTY_DATA says beside its own data: blocks of a file that begin at @at, if they are live. */
#define TAKEOVER_MEM_ZEROS UINT32_MAX /* as @at: there is no data, all are zero */
struct takeover_mem_blocks {
    uint64_t ino, first;
    uint32_t at, count; /* at most 256 */
    uint64_t live[4];
};

struct takeover_mem;

#define TAKEOVER_MEM_RECORD_MAX ((1u << 20) + 8192u - 96u)

/* A memfd of ours, new or as another process left it; -1: memory that ends with this process. Borrows @fd for the call.
 * New memory takes as much address space as RLIMIT_AS and RLIMIT_FSIZE allow. Errors: VERSION, FBIG, those of mmap. */
TC_MUST_CHECK int takeover_mem_open(int fd, struct takeover_mem **ret);
uint64_t takeover_mem_size_min(void); /* the size of the smallest mapping */
bool takeover_mem_fits_file(void);     /* RLIMIT_FSIZE allows a memfd of that size */
/* Makes new memory in @fd, of the version that @k has, with a copy of the records of these kinds. Errors: as takeover_mem_open(), NOMEM. */
TC_MUST_CHECK int takeover_mem_copy(struct takeover_mem *k, enum takeover_mem_kind kinds, int fd);
/* Records stay. Accepts NULL, returns NULL. No buffer of it may be left. */
struct takeover_mem *takeover_mem_close(struct takeover_mem *k);

/* From now on there are records that programs below @version would misread: they refuse the memory. */
void takeover_mem_need_version(struct takeover_mem *k, uint32_t version);

/* Records and the free memory that is held for reuse take at most @bytes together, provided that the records alone do. */
void takeover_mem_limit(struct takeover_mem *k, uint64_t bytes);
/* Would @more bytes take the records beyond the limit? takeover_mem_alloc() still works then: callers that can wait should. */
bool takeover_mem_is_full(struct takeover_mem *k, uint64_t more);
/* Gives memory back to the kernel that was not needed since the last call. True: there is more to give back later. */
bool takeover_mem_trim(struct takeover_mem *k);

/* A record without a kind; its bytes are whatever they were. NULL: there is no room. */
void *takeover_mem_alloc(struct takeover_mem *k, size_t size);
/* Maps the pages of these bytes of a new record, whose first page is in use already, so that writing to them causes no fault. */
void takeover_mem_populate(const struct takeover_mem *k, void *from, uint64_t len);
/* Memory of a record that nobody refers to by a buffer. Its kinds end with it. */
void takeover_mem_drop(struct takeover_mem *k, void *record);
void takeover_mem_add_kind(void *record, enum takeover_mem_kind kind);
void takeover_mem_clear_kind(void *record, enum takeover_mem_kind kind);
void takeover_mem_swap_kind(void *record, enum takeover_mem_kind from, enum takeover_mem_kind to); /* at once */
bool takeover_mem_has_kind(const void *record, enum takeover_mem_kind kind);
size_t takeover_mem_size(const void *record);
uint64_t takeover_mem_order(const void *record); /* records made later have more */
struct takeover_mem_blocks *takeover_mem_blocks(void *record);
/* Where the bytes of an append went, and one; 0 in a new record. */
uint64_t *takeover_mem_append_offset(void *record);
/* A number that no other record has, for as long as the memory lives; never 0. */
uint64_t takeover_mem_id(const struct takeover_mem *k, const void *record);
/* NULL: it is gone, or of another kind. */
void *takeover_mem_find(struct takeover_mem *k, uint64_t id, enum takeover_mem_kind kind);
/* All records of a kind, oldest first. Returns: caller frees the array, which ends with NULL. */
void **takeover_mem_list(struct takeover_mem *k, enum takeover_mem_kind kind);
/* The oldest of them; NULL: there is none. Accepts NULL. */
void *takeover_mem_first(struct takeover_mem *k, enum takeover_mem_kind kind);

/*
 * A buffer over @len bytes at @data, within a record: with its last reference goes the memory of the record, unless that has a kind
 * then. Returns: caller drops with buf_unref().
 */
struct buf *takeover_mem_buf(struct takeover_mem *k, void *data, uint32_t len);
/* The record behind @b; NULL: it is other memory. */
void *takeover_mem_of_buf(const struct takeover_mem *k, const struct buf *b);

/* Stores a word of a record after all earlier stores and before all later ones, wherever the process dies. */
static inline void takeover_mem_store(uint64_t *word, uint64_t value)
{
    atomic_signal_fence(memory_order_seq_cst);
    *(volatile uint64_t *)word = value;
    atomic_signal_fence(memory_order_seq_cst);
}

/* A set of numbers that forgets: adding @n may drop another one, which is returned; else 0. */
uint64_t takeover_mem_note(struct takeover_mem *k, uint64_t n);
void takeover_mem_unnote(struct takeover_mem *k, uint64_t n);
void takeover_mem_notes(struct takeover_mem *k, void (*fn)(void *arg, uint64_t n), void *arg);
