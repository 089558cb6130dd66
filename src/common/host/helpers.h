/* SPDX-License-Identifier: Apache-2.0 */
/* Small helpers for the programs that work on mounted files: descriptors, growing arrays, clocks, directory listings and unique names. */
#pragma once

#include <dirent.h>

#include "common/wire/wire.h"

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

static inline uint64_t monotonic_ms(void)
{
    return monotonic_ns() / NS_PER_MS;
}

/* The entries of a directory, sorted by name. */
struct listing {
    struct listed {
        const char *name;
        uint64_t ino;
        bool is_dir, is_regular;
    } *entries;
    size_t n;
    struct wire_arena names;
};
/* Reads the next entry other than "." and "..". Its name lasts until the next call. Returns 1, 0 at the end, or -1 with errno set. */
int listing_next(DIR *stream, struct listed *ret);
/* @dir may be an O_PATH descriptor. Returns 0, or -1 with errno set and no message. listing_free() follows in either case. */
TC_MUST_CHECK int listing_read(int dir, struct listing *ret);
void listing_free(struct listing *l);

/* Returns 0, or -1 with errno set and no message. */
TC_MUST_CHECK int write_at(int fd, const void *data, size_t n, uint64_t offset);

/* The current time in UTC, in the strftime(3) @format. */
const char *utc_stamp(const char *format, char out[64]) __attribute__((format(strftime, 1, 0)));
/*
 * Creates the directory @parent/@name in @dir, with a number appended if the name is taken. It adds no timestamp itself; callers pass a
 * name that has one, to take a snapshot. Returns the name, which the caller frees, or NULL with errno set and no message.
 */
char *stamped_mkdir(int dir, const char *parent, const char *name);
