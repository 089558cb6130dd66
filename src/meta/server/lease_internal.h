/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What leases.c and lease_queue.c share. For nobody else.
 */
#pragma once

#include "meta/server/leases.h"

struct lease_inode {
    uint64_t ino;
    struct lease_ref *refs;
    struct lease_slot *queue;
    struct lease_recall *recovery; /* waiters of LEASE_WAIT_RECOVERY */
    bool reaping;
    uint64_t only; /* session that was told that it is alone with a removed file; 0: none */
    UT_hash_handle hh;
};

/* An index of every reference but the first of its inode, so that a file that many clients cache costs no search through them. */
struct lease_sharer {
    struct sharer_key {
        const struct lease_inode *inode;
        const struct lease_session *session;
    } key;
    struct lease_ref *ref;
    UT_hash_handle hh;
};

/* The recalls of one inode from one session, so that recalling thousands of leases needs no search through them. */
struct lease_recalled {
    uint64_t ino;
    struct lease_recall *recalls;
    UT_hash_handle hh;
};

/* The inode of a snapshot's view. These are listed by slot, so that deleting a snapshot does not search through all other leases. */
struct lease_view {
    struct lease_inode inode; /* first */
    struct lease_view *prev, *next;
};

struct lease_views {
    uint32_t slot, n;
    struct lease_view *list;
    UT_hash_handle hh;
};

struct leases {
    uint64_t term;
    uint64_t recall_counter, grant_counter;
    uint32_t n_refs;
    uint32_t n_retired; /* sessions that have not been drained */
    bool abandoned;
    struct lease_inode *inodes;
    struct lease_sharer *sharers;
    struct lease_views *views;
    struct lease_op *ready;
};

struct lease_inode *lease_inode_find(struct leases *l, uint64_t ino);
struct lease_inode *lease_inode_get(struct leases *l, uint64_t ino);
/* Frees it if nothing needs it any more. */
void lease_inode_put(struct leases *l, struct lease_inode *i);
void lease_ref_recalled(struct leases *l, struct lease_ref *r, const struct lease_item *item, bool all);
/* Its waiters are told; out of its session's list; freed. */
void lease_recall_complete(struct leases *l, struct lease_recall *c);
void lease_recall_free(struct lease_recall *c);
