/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A record allocator in shared memory that outlives its process. A mount's daemon stores its takeover state here, in a memfd that another
 * process holds open too. After a crash or an upgrade, the next daemon maps the memfd and finds every record exactly as its predecessor's
 * last instruction left it (docs/internals/FUSE.md 7).
 *
 * Each record has a set of type bits, its "kinds", and survives the process only while it has at least one. The writer fills it first and
 * sets its kind last, so a successor never finds it half written. Nothing here is durable: it is all lost when the machine loses power.
 *
 * Records can be listed by kind, found by ID, wrapped in reference-counted buffers and copied to a new memfd. Unused pages are returned to
 * the kernel. The memory also holds a lossy set of numbers, the "notes", in which the client lists the inodes that the kernel may cache.
 *
 * All functions must be called from one thread. Only the buffers of takeover_mem_buf() may be released on other threads.
 */
#pragma once

#include "common/base/buf.h"

/*
 * The version is incremented whenever another release could misread the memory. Appending fields to a record does not require that. Each
 * memory is marked with the lowest version that its records need.
 */
#define TAKEOVER_MEM_VERSION 3
#define TAKEOVER_MEM_VERSION_NAMES 2  /* asynchronous metadata operations, which an older release would lose */
#define TAKEOVER_MEM_VERSION_LAYOUT 3 /* a smaller mapping, made under a resource limit */

/* The kinds of records, as bits. Each format is defined by the module in src/client or src/fuse that uses it. */
enum takeover_mem_kind {
    RECORD_MOUNT = 1u << 0,       /* the mount itself */
    RECORD_REQUEST = 1u << 1,     /* a request that was read from the kernel and has not been answered */
    RECORD_DIRTY_DATA = 1u << 2,  /* file data that was written but has not reached the storage nodes */
    RECORD_SESSION = 1u << 3,     /* the client's session */
    RECORD_LEASE = 1u << 4,       /* the state of an inode's lease */
    RECORD_FILE = 1u << 5,        /* an open file or directory */
    RECORD_LOCKS = 1u << 6,       /* the file locks on one inode */
    RECORD_METADATA_OP = 1u << 7, /* metadata operations that were acknowledged locally, but not yet applied */
    RECORD_ANSWER = 1u << 8,      /* a request whose reply has been or is being sent */
    RECORD_REDO = 1u << 9,        /* an answered write of mapped pages, to be repeated as it has no write lease yet */
    RECORD_DELEGATION = 1u << 10, /* a directory that is delegated to this client */
    RECORD_OP_RESULT = 1u << 11,  /* the result of a metadata operation whose request has not been answered */
    RECORD_REPLY = 1u << 12,      /* the leader's reply to a metadata operation */
    RECORD_KEY = 1u << 13,        /* the mount's key */
    RECORD_TRUNCATION = 1u << 14, /* a truncation that is in progress (fuse/pages/truncation.h) */
    RECORD_FENCED = 1u << 15,     /* added to the record of the session once the client may change nothing any more */
    RECORD_LOSS = 1u << 16,       /* a loss of metadata operations that no application has been told of */
    RECORD_CACHING = 1u << 17,    /* the end of the session's caching window */
    RECORD_DISCARD = 1u << 18,    /* a discard of written data that no application has been told of */
};

/*
 * The file blocks that a record of RECORD_DIRTY_DATA holds: @count blocks from block @first, whose data begins at offset @at of the record.
 * Only those whose bit is set in @live are still valid.
 */
#define TAKEOVER_MEM_ZEROS UINT32_MAX /* as @at: the blocks are all zeros, and no data is stored */
struct takeover_mem_blocks {
    uint64_t ino, first;
    uint32_t at, count; /* at most 256 */
    uint64_t live[4];
};

struct takeover_mem;

#define TAKEOVER_MEM_RECORD_MAX ((1u << 20) + 8192u - 96u)

/*
 * Maps the memfd @fd, which is either empty or was left by another process, and is borrowed for the call. With -1, the memory is anonymous
 * and ends with this process. New memory takes as much address space as RLIMIT_AS and RLIMIT_FSIZE allow. Errors: VERSION, FBIG, and those
 * of mmap().
 */
TC_MUST_CHECK int takeover_mem_open(int fd, struct takeover_mem **ret);
uint64_t takeover_mem_size_min(void); /* the size of the smallest mapping */
bool takeover_mem_fits_file(void);    /* whether RLIMIT_FSIZE allows a memfd of that size */
/* Maps memory that another process may be using, read-only, as a source for takeover_mem_copy(). Errors: those of takeover_mem_open(). */
TC_MUST_CHECK int takeover_mem_view(int fd, struct takeover_mem **ret);
/*
 * Creates new memory in @fd, with the version of @k and a copy of its records of these @kinds. Errors: NOMEM, and those of
 * takeover_mem_open().
 */
TC_MUST_CHECK int takeover_mem_copy(struct takeover_mem *k, enum takeover_mem_kind kinds, int fd);
/* Unmaps the memory, in which the records remain. All buffers must have been released. Accepts NULL and returns NULL. */
struct takeover_mem *takeover_mem_close(struct takeover_mem *k);

/* Marks the memory as needing @version, so that releases which would misread its records refuse it. */
void takeover_mem_need_version(struct takeover_mem *k, uint32_t version);

/* Records and the free memory that is held for reuse take at most @bytes together, provided that the records alone do. */
void takeover_mem_limit(struct takeover_mem *k, uint64_t bytes);
/* Would @more bytes take the records beyond the limit? takeover_mem_alloc() still works then: callers that can wait should. */
bool takeover_mem_is_full(struct takeover_mem *k, uint64_t more);
/* Gives memory back to the kernel that was not needed since the last call. True: there is more to give back later. */
bool takeover_mem_trim(struct takeover_mem *k);

/* Allocates an uninitialized record without a kind. Returns NULL if there is no space. */
void *takeover_mem_alloc(struct takeover_mem *k, size_t size);
/* Maps the pages of a new record of at least 1 MiB, so that writing to them causes no fault. */
void takeover_mem_populate(struct takeover_mem *k, void *record);
/* Frees a record, whatever its kinds. No buffer may refer to it. */
void takeover_mem_drop(struct takeover_mem *k, void *record);
void takeover_mem_add_kind(void *record, enum takeover_mem_kind kind);
void takeover_mem_clear_kind(void *record, enum takeover_mem_kind kind);
void takeover_mem_swap_kind(void *record, enum takeover_mem_kind from, enum takeover_mem_kind to); /* atomically */
bool takeover_mem_has_kind(const void *record, enum takeover_mem_kind kind);
size_t takeover_mem_size(const void *record);
uint64_t takeover_mem_order(const void *record); /* higher for records that were allocated later */
/* Orders @record as if it had just been allocated. This changes its ID. */
void takeover_mem_renew(struct takeover_mem *k, void *record);
struct takeover_mem_blocks *takeover_mem_blocks(void *record);
/* A field for the file offset at which an append was placed, plus one. It is 0 in a new record. */
uint64_t *takeover_mem_append_offset(void *record);
/* Returns a nonzero ID for the record. A record that later reuses the same memory has a different ID. */
uint64_t takeover_mem_id(const struct takeover_mem *k, const void *record);
/* Returns the record with this @id, or NULL if it has been freed or does not have @kind. */
void *takeover_mem_find(struct takeover_mem *k, uint64_t id, enum takeover_mem_kind kind);
/* Returns all records of @kind, oldest first, in a NULL-terminated array that the caller frees. */
void **takeover_mem_list(struct takeover_mem *k, enum takeover_mem_kind kind);
/* Returns the oldest record of @kind, or NULL if there is none or @k is NULL. */
void *takeover_mem_first(struct takeover_mem *k, enum takeover_mem_kind kind);

/*
 * Wraps @len bytes at @data, which lie inside a record, in a buffer that the caller drops with buf_unref(). The record is freed together
 * with its last buffer, unless it has a kind at that time.
 */
struct buf *takeover_mem_buf(struct takeover_mem *k, void *data, uint32_t len);
/* Returns the record into which @b points, or NULL if @b is ordinary memory. */
void *takeover_mem_of_buf(const struct takeover_mem *k, const struct buf *b);

/* Stores a word of a record after all earlier stores and before all later ones, wherever the process dies. */
static inline void takeover_mem_store(uint64_t *word, uint64_t value)
{
    atomic_signal_fence(memory_order_seq_cst);
    *(volatile uint64_t *)word = value;
    atomic_signal_fence(memory_order_seq_cst);
}

/*
 * "Notes" are a fixed-size set of nonzero numbers, such as inode numbers, that survives with the records. Adding @n may evict another
 * number, which is returned; otherwise the result is 0.
 */
uint64_t takeover_mem_note(struct takeover_mem *k, uint64_t n);
void takeover_mem_unnote(struct takeover_mem *k, uint64_t n);
void takeover_mem_notes(struct takeover_mem *k, void (*fn)(void *arg, uint64_t n), void *arg);
