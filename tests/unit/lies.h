/* SPDX-License-Identifier: Apache-2.0 */
/*
 * For tests in which a client lies: chance, and a wrong value for any field of any request.
 *
 * TC_LIAR_SEEDS: how many runs; TC_LIAR_FIRST: the seed of the first; TC_LIAR_SHOW=1: print what is sent.
 */
#pragma once

#include <check.h>

#include "common/wire/schema.h"

#define PICK(list) ((list)[roll(ARRAY_SIZE(list))])

extern struct wire_arena lies_arena; /* of the request that is being made */

/* Run @run of the test begins. @ino gives numbers of inodes that do not belong where they will stand. */
void lies_begin(int run, uint64_t (*ino)(void));
uint64_t roll(uint64_t n);
/* @list, which is one of a message or a string, gets @n items of zeros. */
void *items_new(void *list, uint32_t n, size_t size);
/* One field of @msg, at any depth, becomes extreme; or a list very long. */
void lie(const struct wire_schema *schema, void *msg);
void lies_show(uint16_t type, const void *req);
int lies_main(const char *name, const TTest *test);
