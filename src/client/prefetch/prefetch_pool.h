/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Holds the data and the read leases that have been prefetched (prefetch.h) but not used, and limits what a wrong guess costs.
 *
 * Prefetching spends credit, which only use earns. One account is in bytes of data and the other in directory entries. Whatever stays
 * unused is dropped after a few seconds, and at once when another client needs one of those leases (PROTOCOL 3.13).
 */
#pragma once

#include "client/inodes/inodes.h"

/* Notes that a program needed something from the servers. Returns true if that ends a pause. */
bool prefetch_pool_activity(struct tc_client *c);

/*
 * Starts to fetch all of @i, which is under a read lease. Returns false if there is not enough credit or memory. A @distant file, which
 * is not in the directory that is being read, leaves some of both for those that are.
 */
bool prefetch_pool_fetch(struct tc_client *c, struct inode *i, bool distant);
/* Hands the prefetched data of the inode to @file. Returns false if there is none. */
bool prefetch_pool_take_data(struct tc_client *c, struct tc_file *file);
void prefetch_pool_bytes_used(struct tc_client *c, struct tc_file *file, size_t len);

/* Spends the credit for a listing of @n entries. Returns false if it may not be prefetched. */
bool prefetch_pool_admit_listing(struct tc_client *c, uint64_t n);
void prefetch_pool_add_lease(struct tc_client *c, struct inode *i);
/* A program uses @i, which may be NULL. Returns whether its lease was in the pool. */
bool prefetch_pool_take_lease(struct tc_client *c, struct inode *i);
void prefetch_pool_entries_used(struct tc_client *c, uint64_t n);

void prefetch_pool_recalled(struct tc_client *c, const struct inode *i);
void prefetch_pool_forget(struct tc_client *c, struct inode *i); /* Drops its data, and leaves its lease as it is. */
