/* SPDX-License-Identifier: Apache-2.0 */
/* What the leader keeps in memory about quotas and usage. */
#pragma once

#include "meta/server/server_internal.h"

struct quota_lead {
    struct proposal change, usage_scan;
    bool wanted;        /* somebody asked for a quota */
    uint64_t peer, id;  /* who waits for the change; 0: nobody */
    uint64_t dir;       /* what was held below it when it got its quota ... */
    uint64_t index;     /* ... by this entry, is asked back */
    struct meta_op *op; /* waits for that */
    bool no_dirs_held;  /* no D without a credit is held below any quota; a new leader does not know that */
    uint64_t told_at;   /* every mount that works knows that there may be quotas; 0: the level is lower */
    uint64_t look_at;
    struct quota_round *rounds; /* server_quota_settle.c, as are the following */
    struct quota_writer *writers;
    unsigned releasing; /* entries under way */
    uint64_t release_at, ask_at;
    bool search_due, knows_leases; /* server_quota_trees.c */
    struct wire_u64s held;         /* the inodes that its search has yet to examine */
};

bool quota_item(struct meta_server *s, uint64_t after, struct usage_item *ret); /* the next one; its path lives in s->arena */
struct usage_item quota_usage(const struct fsm_quota *q); /* without its path */
void quota_settle_tick(struct meta_server *s, uint64_t now);
void quota_trees_tick(struct meta_server *s);
