/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Support for test-meta-liar and test-storage-liar, in which a client with a valid key sends misleading requests. It provides seeded random
 * numbers, puts a wrong value (a "lie") into any field of any request, and has the main() of these tests.
 *
 * TC_LIAR_SEEDS sets the number of runs and TC_LIAR_FIRST the seed of the first. TC_LIAR_SHOW=1 prints every request.
 */
#pragma once

#include <check.h>

#include "common/wire/schema.h"

#define PICK(list) ((list)[roll(ARRAY_SIZE(list))])

extern struct wire_arena lies_arena; /* holds the lists and strings of the request that is being built */

/* Seeds the generator for run number @run. lie() calls @ino to get inode numbers for fields in which they do not belong. */
void lies_begin(int run, uint64_t (*ino)(void));
uint64_t roll(uint64_t n);
/* Sets @list, which is a list or a string in a message, to @n zeroed items of @size bytes from lies_arena. Returns the items. */
void *items_new(void *list, uint32_t n, size_t size);
/* Sets one random field of @msg, at any depth, to an extreme value, or makes one of its lists very long. */
void lie(const struct wire_schema *schema, void *msg);
void lies_show(uint16_t type, const void *req);
int lies_main(const char *name, const TTest *test);
