/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps open files counting against their quota after their tree has been moved to the trash in one step (PROTOCOL 15.9). The code calls
 * that *charging* them.
 *
 * The log entry that deletes such a tree does not visit its files, and only the leader knows which of them may be open. It therefore goes
 * through the inodes on which clients hold leases, a batch at a time, and proposes to charge those that are in such a tree. The first batch
 * normally precedes the reply to the deletion. A new leader repeats the search, because its predecessor may not have finished.
 */
#include "meta/quota/server_quota_int.h"

#include "common/base/work.h"

#define FOUND_MAX 512U /* files that one log entry charges, which takes about one work budget */

static void search_begin(struct meta_server *s)
{
    struct wire_u64s *held = &s->lead->quota->held;
    size_t n = 0;

    for (const struct meta_session *x = s->lead->sessions; x; x = x->hh.next)
        n += x->lease.n_refs;
    held->items = tc_realloc(held->items, (n + 1) * sizeof(*held->items));
    for (const struct meta_session *x = s->lead->sessions; x; x = x->hh.next) {
        for (const struct lease_ref *r = x->lease.refs; r && held->n < n; r = r->snext)
            held->items[held->n++] = lease_ref_ino(r);
    }
}

static void search_step(struct meta_server *s)
{
    struct wire_u64s *held = &s->lead->quota->held;
    const struct work_budget budget = work_budget();
    uint64_t found[FOUND_MAX];
    struct cmd_reap cmd = {.held = {found, 0}};
    uint32_t left = held->n;

    while (left > 0 && cmd.held.n < FOUND_MAX && work_left(&budget)) {
        if (fsm_quota_is_uncharged(s->fsm, held->items[--left]))
            found[cmd.held.n++] = held->items[left];
    }
    if (cmd.held.n == 0 || internal_propose(s, CMD_QUOTA_RELEASE, &cmd_reap_schema, &cmd, NULL, NULL) >= 0)
        held->n = left;
}

void quota_trees_tick(struct meta_server *s)
{
    struct quota_lead *q = s->lead->quota;
    uint64_t names, blocks;

    if (s->lead->settled && !q->knows_leases)
        q->knows_leases = q->search_due = true;
    if (q->search_due && q->held.n == 0) {
        q->search_due = false;
        fsm_trash_usage(s->fsm, &names, &blocks);
        if (names && fsm_has_quotas(s->fsm) && fsm_level(s->fsm) >= LEVEL_SAFEGUARDS)
            search_begin(s);
    }
    if (q->held.n)
        search_step(s);
}

void quota_tree_deleted(struct meta_server *s, uint64_t dir)
{
    struct fsm_quota quota;

    if (!fsm_quota_of(s->fsm, dir, &quota))
        return;
    s->lead->quota->search_due = true;
    quota_trees_tick(s);
}
