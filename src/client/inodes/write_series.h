/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reconstructs system calls from the kernel's WRITE requests (docs/internals/FUSE.md 3.7). The kernel splits a large call into parts, may
 * send them at once, and does not mark them. A *series* is a sequence of requests through one open file, each of which begins where the
 * previous one ended. It therefore contains whole calls, and possibly several.
 *
 * When a direct write fails, the kernel tries to undo it by truncating the file to its own cached size. That request looks exactly like
 * ftruncate(), and the size may be long outdated. The series tells which truncations are suspect, and what they may remove.
 */
#pragma once

#include "client/call.h"
#include "client/inodes/size_bounds.h"

/* In tc_file.flags, so that it survives a takeover: a direct write of the current series has failed or was short. */
#define FILE_WRITE_FAILED (1u << 16)

struct write_series {
    uint64_t next;     /* where the last request ended, by the kernel's offsets; 0 if that is not known */
    uint64_t size_min; /* The kernel's size was at least this when the series began. */
    bool may_append;   /* The last request may have come from a call with RWF_APPEND. */
    bool refused;      /* A request has failed because it may have been such a call, and the kernel's size was raised first. */
    int error;         /* why FILE_WRITE_FAILED is set; 0 after a takeover */
    /* While the file has this size and mtime, only this series has written at or beyond own_from. */
    uint64_t own_from, size, mtime;
    struct write_call *appends; /* the possible appends that have no offset yet, in order of arrival (write.c) */
};

enum position_origin { POSITION_CALLER, POSITION_UNCERTAIN, POSITION_KERNEL };

/* Whether the offset or size in a request is the kernel's cached size. Only then can an unknown caller be appending or undoing. */
struct series_position {
    uint64_t at;
    enum position_origin origin;
    struct tc_call *call;   /* These two are set when the kernel is asked for its size. */
    struct size_range current;
};

/* Call it when the request arrives. With @any_replaced, every size that the kernel has had since the last write counts. */
struct series_position series_position(const struct inode *i, uint64_t at, bool any_replaced);
/*
 * Asks the kernel for its size if the origin is uncertain. Returns true if @call has left the lease and waits for that. Without an answer,
 * the position counts as the kernel's.
 */
bool series_position_waits(struct tc_call *call, struct series_position *p);

/* Records the arrival of a request. Returns whether it continues the series. */
bool series_request(struct tc_file *f, uint64_t off, size_t len, bool append);
/* Call these before and after a request changes the size and mtime. A @displaced request did not go to the kernel's offset. */
void series_writing(struct tc_file *f);
void series_written(struct tc_file *f, bool displaced);
/* Records that a direct request has failed with @error. With 0, records that the kernel will no longer try to undo one. */
void series_set_error(struct tc_file *f, int error);
/* Whether an unknown caller's truncation through @f to the kernel's size counts as an undo even if it extends the file. */
bool series_refuses_extension(const struct tc_file *f);
/* The size nearest to @size that removes only what the series has written. The write lease must be held. */
uint64_t series_undo_size(const struct tc_file *f, uint64_t size);
