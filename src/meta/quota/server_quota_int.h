/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leader's in-memory state for quotas and usage (quota.h), which lasts for one term: the operator's request in progress, the lease
 * recalls that precede a refusal, the initial usage scan, and the search for open files in deleted trees. It also declares the helpers that
 * describe a quota in a reply, and two periodic tasks. Only the server's files in this folder include this header.
 */
#pragma once

#include "meta/server/server_internal.h"

struct quota_lead {
    struct proposal change, usage_scan; /* the Raft entries in flight for a quota change and for the usage scan */
    bool wanted;        /* An operator has tried to set or remove a quota. */
    uint64_t peer, id;  /* the request that waits for the change; an ID of 0 means none */
    uint64_t dir;       /* The write leases below this directory are recalled ... */
    uint64_t index;     /* ... if they were granted up to this log index. */
    struct meta_op *op; /* waits for those recalls */
    bool no_dirs_held;  /* Every directory delegation below a quota has reserved space. A new leader has to find that out. */
    uint64_t told_at;   /* from when every responsive client knows that quotas may exist; 0: the feature level is too low */
    uint64_t look_at, look_after; /* the time of the next check of the soft limits, and the quota after which it continues */
    struct quota_round *rounds; /* server_quota_settle.c, as are the following */
    struct quota_writer *writers;
    unsigned releasing; /* the number of CMD_QUOTA_RELEASE entries in flight */
    uint64_t release_at, ask_at; /* when to next release the charges of deleted files, and to ask the clients that may cache them */
    uint32_t release_from;       /* where the current pass over the deleted files continues */
    bool pass_asks;              /* That pass asks the clients. */
    /* server_quota_trees.c: a search for open files is due; the first one of this term has been scheduled. */
    bool search_due, knows_leases;
    struct wire_u64s held;         /* the inodes that its search has yet to examine */
};

/* Describes the quota with the lowest directory inode number greater than @after, with its path in s->arena. False: there is none. */
bool quota_item(struct meta_server *s, uint64_t after, struct usage_item *ret);
/* Describes @q, without its path. */
struct usage_item quota_usage(const struct fsm_quota *q);
void quota_settle_tick(struct meta_server *s, uint64_t now); /* the periodic task of server_quota_settle.c */
void quota_trees_tick(struct meta_server *s); /* Continues the search for open files in deleted trees. */
