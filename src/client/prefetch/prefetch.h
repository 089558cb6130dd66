/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Prefetching across files and directories (PROTOCOL 3.13). When a program walks a tree, the client lists the directories ahead of it.
 * When it reads the small files of a directory, the client fetches the next ones, which the quorum engine combines into one request to
 * each storage node.
 *
 * This is only policy. It sends ordinary requests, about inodes on which the client already holds a read lease, and their replies go
 * through the ordinary caches. Operations report what programs do through these functions.
 */
#pragma once

#include "client/inodes/inodes.h"

/* A lookup in @d was answered from the cache, with @i. */
void prefetch_lookup_hit(struct tc_client *c, struct inode *d, struct inode *i);
/* A lookup needs the leader. Returns true if the call waits for a listing of @d instead. */
bool prefetch_lookup_wait(struct tc_call *call, struct inode *d);

void prefetch_listing_begins(struct tc_client *c, struct inode *d);
/* A program lists the cached page @p of @d. */
void prefetch_listing_hit(struct tc_client *c, struct inode *d, const struct dirpage *p);
/* A listing needs the leader. Returns true if the call waits for one that is in flight. */
bool prefetch_listing_wait(struct tc_call *call, struct inode *d);
/* A listing of @n entries has been cached for a program. */
void prefetch_listed(struct tc_client *c, uint64_t n);

/* Call this under the lease, before @len bytes of @file are gathered. */
void prefetch_read(struct tc_client *c, struct tc_file *file, size_t len);

void prefetch_fini(struct tc_client *c);
