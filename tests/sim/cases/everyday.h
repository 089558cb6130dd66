/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The setting of bench/everyday.py in the simulator: a tree of the same shape, clients that have cached nothing, and the same latency
 * between any two nodes. Simulated time is deterministic, so a case can put a limit on the round trips that its actor waits for.
 */
#pragma once

#include "sim/scene.h"

#define EVERYDAY_RTT_NS (20 * NS_PER_MS) /* long enough that the disks add little */
enum { EVERYDAY_FILES = 317, EVERYDAY_FILE_BYTES = 14000 };

/* Starts the scene with asynchronous metadata, and runs @prepare on an additional client, which then unmounts. */
void everyday_start(struct scene *s, unsigned clients, actor_fn *prepare);
/* A @prepare that creates /tree, which becomes s->ino. */
void everyday_make_tree(struct actor *a);
/* Creates @n files in @dir, which are named by everyday_name(). Each is filled with the low byte of its inode number. */
void everyday_make_files(struct actor *a, uint64_t dir, unsigned n, size_t bytes);
const char *everyday_name(unsigned n); /* The result is valid until the next call. */
/* Runs @fn, whose argument is the scene, on a client. Returns its duration in round trips. */
unsigned everyday_round_trips(struct scene *s, unsigned client, actor_fn *fn);

/* Looks up and reads one of those files, and checks its content. */
void everyday_read(struct actor *a, uint64_t dir, const char *name);
/* Lists @dir with attributes, as the kernel does. The caller frees the result. */
struct actor_entry *everyday_list(struct actor *a, uint64_t dir, unsigned *ret_n);

/* Walks a tree as fts(3) does, and looks up each entry. @before and @after surround the descent into it. Either may be NULL. */
typedef void everyday_visit_fn(struct actor *a, uint64_t dir, const struct actor_entry *e);
void everyday_walk(struct actor *a, uint64_t dir, everyday_visit_fn *before, everyday_visit_fn *after);
