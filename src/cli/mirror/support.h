/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Helpers for the code of `tercet mirror`: error reporting, sorted directory listings, durable file writes, the creation of uniquely named
 * directories, growing arrays, and clocks.
 *
 * Unless a comment says otherwise, the functions in src/cli/mirror return 0, or -1 after recording a message with mirror_fail(). Only the
 * first message is kept, in one global buffer. The command prints it at its end, or the receiver sends it to the sender.
 */
#pragma once

#include <jansson.h>

#include "common/config/cli.h"
#include "common/wire/wire.h"

/* Records a message and its code unless there is one already, and returns -1. */
int mirror_fail_as(enum failure code, const char *fmt, ...) TC_PRINTF(2, 3);
#define mirror_fail(...) mirror_fail_as(FAIL_OTHER, __VA_ARGS__)
/* The same, with the code of errno, and with ": " and its text appended. */
int mirror_fail_errno(const char *fmt, ...) TC_PRINTF(1, 2);
enum failure mirror_failure(void); /* the code of mirror_error() */
const char *mirror_error(void);
void mirror_error_clear(void);
/* Makes mirror_note() print through @cli, and begin with the mirror's @name unless that is NULL. */
void mirror_notes_begin(const struct cli *cli, const char *name);
/* Prints a remark, which does not make the command fail. */
void mirror_note(const char *fmt, ...) TC_PRINTF(1, 2);

void close_fd(int *fd); /* accepts -1, sets it to -1 and preserves errno */
/* Zeroed memory in @pool, whose limit must be SIZE_MAX. */
void *pool_alloc(struct wire_arena *pool, size_t size);
/* A terminated copy in such a pool. */
char *pool_copy(struct wire_arena *pool, const void *data, size_t n);
/*
 * Returns @array, which holds @n elements of @size bytes, with room for one more. No capacity is stored: the array doubles whenever @n is 0
 * or a power of two, so this must be called before every append.
 */
void *array_grow(void *array, size_t n, size_t size);
uint64_t monotonic_ns(void);

/* The entries of a directory, sorted by name. */
struct listing {
    struct listed {
        const char *name;
        uint64_t ino;
        bool is_dir;
    } *entries;
    size_t n;
    struct wire_arena names;
};
/* @dir may be an O_PATH descriptor. Returns 0, or -1 with errno set and no message. listing_free() follows in either case. */
TC_MUST_CHECK int listing_read(int dir, struct listing *ret);
void listing_free(struct listing *l);

/* Returns 0, or -1 with errno set and no message. */
TC_MUST_CHECK int write_at(int fd, const void *data, size_t n, uint64_t offset);
/* Syncs the regular file or directory @name in @dir. Returns like write_at(). */
TC_MUST_CHECK int sync_at(int dir, const char *name);
/* Replaces the file @name in @dir atomically and durably. */
TC_MUST_CHECK int file_replace(int dir, const char *name, const void *data, size_t n);
/* Writes @doc with file_replace(), and releases it. */
TC_MUST_CHECK int json_save(int dir, const char *name, json_t *doc);

/* The current time in UTC, in the strftime(3) @format. */
const char *utc_stamp(const char *format, char out[64]) __attribute__((format(strftime, 1, 0)));
/*
 * Creates the directory @parent/@name in @dir, with a number appended if the name is taken. It adds no timestamp itself; callers pass a
 * name that has one, to take a snapshot. Returns the name, which the caller frees, or NULL with errno set and no message.
 */
char *stamped_mkdir(int dir, const char *parent, const char *name);
