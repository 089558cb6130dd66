/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A round: a job (job.h) puts one question to many storage nodes, and decides for each answer whether it counts. A placement group is
 * *settled* once enough of its replicas have counted answers and it has not changed since the round began, because a node may have
 * answered before it had copied the group (PROTOCOL 6.9).
 *
 *     round = round_new(f, ...);
 *     round_need(round, pg);                  // for each group
 *     while (!round_settle(round)) {
 *         node = round_next(round);
 *         ...                                 // check for cancellation and for changes, use node->answer, and set node->counts
 *     }
 *
 * A round belongs to its fiber, which must release whatever it acquires later before it calls round_settle().
 */
#pragma once

#include "meta/jobs/job.h"

struct round_rules {
    /* Its body must outlive the round. With `resend_ns`, a node is also asked again after an answer that does not count. */
    struct rpc_query query;
    uint64_t *barrier; /* the member of the body that gets the current map epoch, or NULL */
    bool only_up;      /* A node that is down is given up. */
    bool all_replicas; /* A group needs all its replicas, and not only a read quorum. */
};

struct round_node {
    uint64_t store;
    struct rpc_answer answer;
    /* The caller sets these two. */
    bool counts;
    bool partial; /* It has lost a part of the answer. A group is also settled if all its replicas have told what they can. */

    bool asking, given_up;
    uint64_t ask_at; /* when it may be asked again */
    unsigned tries;
    UT_hash_handle hh;
};

struct round;

struct round *round_new(struct fiber *f, const struct round_rules *rules);
/* Asks the node, unless the round has done so before. */
struct round_node *round_ask(struct round *r, uint64_t store);
/* Asks the replicas of a group. */
void round_ask_group(struct round *r, uint32_t pg);
/* Waits for a reply, but only for one tick, so that the caller can watch for changes. Returns its node, or NULL. */
struct round_node *round_next(struct round *r);
/* Whether an answer that counts may still come. */
bool round_is_open(const struct round *r);
bool round_is_settled(const struct round *r, uint32_t pg);

/* Adds a group to those that round_settle() is about. Returns false if it is there already. */
bool round_need(struct round *r, uint32_t pg);
/*
 * Returns true once each needed group has been settled. Otherwise it asks their replicas. Groups that have changed get a fresh round, and
 * only they do, so a large file makes progress while groups keep moving. That frees all nodes. This function may yield.
 */
bool round_settle(struct round *r);
