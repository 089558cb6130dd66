/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Commits (PROTOCOL 3.4, 3.5): what the holder of X has to say of an inode - size, times, blocks in use, reach, the end
 * of X - and what comes of the answer. Whoever has something to say calls lease_commit(); what is to be said is put
 * together when the batch leaves, at the end of the turn, and everything that gathered goes in one request.
 *
 * An inode is pinned from commit_queued until its part is answered, and has at most one commit under way.
 */
#include "client/inodes/inodes.h"
#include "client/writeback/writeback.h"
#include "common/base/test_rules.h"

void lease_commit(struct tc_client *c, struct inode *i)
{
    ASSERT(i->x);
    if (i->commit_queued || i->commit_inflight)
        return; /* looked at again when it is answered */
    if (i->making) { /* nobody else knows of it */
        i->commit_late = true;
        return;
    }
    i->commit_queued = true;
    i->commit_next_q = NULL;
    inode_pin(i);
    *c->commits.tail = i;
    c->commits.tail = &i->commit_next_q;
    env_defer(c->env, &c->commits.task);
}

uint32_t lease_end_state(const struct inode *i)
{
    if (i->x->rec->gave_up)
        return DATA_UNCLEAN;
    if (!TC_RULE(CLEAN) || ((i->x->was_clean || !TC_RULE(CLEAN_BEFORE)) && i->x->all_acked && i->n_tails == 0))
        return DATA_CLEAN;
    return DATA_SETTLED;
}

static void commit_item(struct inode *i, struct commit_item *it)
{
    struct xlease *x = i->x;
    bool quiet = i->dirty_blocks == 0 && i->n_flights == 0;

    *it = (struct commit_item){.ino = i->ino, .epoch = x->rec->epoch, .gterm = i->gterm, .gcount = i->gcount,
                               .vseq = x->rec->seq, .blocks = x->rec->new_blocks, .reach = x->reach_want, .unwritten = !x->rec->wrote,
                               .want = i->c->link.level >= LEVEL_QUOTA ? x->want : 0};
    if ((quiet || !TC_RULE(SIZE_AFTER_BLOCKS)) && (x->rec->meta_dirty || i->ask == ASK_COMMIT)) {
        it->has_size = true;
        it->size = x->rec->size;
        it->mtime = x->rec->mtime;
    } else if (i->ask == ASK_COMMIT) {
        it->has_size = true;
        it->size = i->recall.ask_size;
        it->mtime = i->recall.ask_mtime;
    }
    if (x->rec->cut) { /* nothing that is new has left yet */
        it->cut = x->rec->cut;
        it->unkept = x->rec->truncate_skips_version;
        it->cut_size = x->rec->committed_size;
        it->cut_mtime = x->rec->committed_mtime;
        it->cut_blocks = x->cut_blocks;
        it->cut_time = x->cut_time ? x->cut_time : x->rec->mtime;
        it->has_deleter = x->has_cut_uid;
        it->deleter.uid = x->cut_uid;
        it->blocks = 0;
        it->has_size = true;
        it->size = quiet ? x->rec->size : 0;
        it->mtime = x->rec->mtime;
    }
    if (i->ask == ASK_COMMIT)
        it->recall = i->recall.ask_recall;
    if (it->has_size && it->size > MAX(x->rec->reach, it->reach))
        it->reach = MAX(UINT64_C(64) << 20, it->size * 2); /* grown without a block: nothing has asked for reach */
    if (i->phase == RECALL_COMMIT) {
        ASSERT(quiet);
        it->action = i->recall.end_action;
        it->data_state = lease_end_state(i);
        for (struct recall *rc = i->recall.list; rc; rc = rc->next) {
            if (rc->kind == RECALL_ALL || rc->kind == RECALL_DOWNGRADE)
                it->recall = MAX(it->recall, rc->counter);
        }
    }
    it->rewritten = x->rewritten;
    x->rewritten = 0;
    it->replaced = x->replaced + 1;
    x->replaced = 0;
    x->sent_size = it->has_size ? it->size : x->rec->committed_size;
    x->sent_mtime = it->has_size ? it->mtime : x->rec->committed_mtime;
    x->sent_blocks = it->blocks;
    x->sent_reach = it->reach;
    x->sent_want = it->want;
    x->sent_ask = i->ask == ASK_COMMIT;
    x->sent_doubt = x->doubt;
}

/* A cut (safe_replace.c) was committed, and the file's attributes are @a. */
static void cut_told(struct tc_client *c, struct inode *i, const struct attr *a)
{
    struct xlease *x = i->x;

    x->rec->cut = 0;
    x->rec->size_max = x->rec->size;
    x->rec->new_blocks = 0;
    x_enter_epoch(x, a->epoch);
    if (i->ask > ASK_WANTED)
        lease_set_ask(i, ASK_WANTED);
    i->flush_wanted = true; /* until it has landed the file is empty for everybody else */
    lease_x_used(c, i);
}

/* X has ended. Where S follows without a gap, what is known of the data still is. Returns: as lease_take_grant(). */
static bool lease_left(struct tc_client *c, struct inode *i, uint32_t action, const struct grant *g, const struct rpc *r)
{
    bool goes_on = action == COMMIT_DOWNGRADE && g, cacheable = false;

    lease_ended(c, i, goes_on ? LEASE_S : action == COMMIT_RELEASE_KEEP_O ? LEASE_O : 0);
    if (goes_on)
        lease_set_held(i, LEASE_ENDED, 0);
    lease_set_phase(i, RECALL_IDLE);
    if (g)
        cacheable = lease_take_grant(c, i, g, r, NULL);
    if (goes_on && !(i->held & LEASE_S))
        lease_ended(c, i, i->held);
    return cacheable;
}

static void want_told(struct xlease *x, const struct commit_result *res)
{
    x->rec->reach = MAX(x->rec->reach, res->reach);
    if (x->rec->reach < x->sent_want) {
        x->refusals++;
        x->refused = x->sent_want;
        x->full = res->full;
        x->fits = res->fits;
    }
    if (x->want == x->sent_want || x->want <= x->rec->reach)
        x->want = 0;
}

/* One inode's part of a COMMIT was answered. */
static void commit_result(struct tc_client *c, struct inode *i, const struct commit_item *it, int status,
                          const struct commit_result *res, const struct rpc *r)
{
    struct xlease *x = i->x;
    bool cacheable = false; /* under an X that goes on, what was cached still is */

    i->commit_inflight = false;
    if (x && x->rec->epoch == it->epoch && i->gterm == it->gterm && i->gcount == it->gcount) {
        if (status == 0 && it->cut && !(res->has_attr && res->attr.epoch > it->epoch))
            status = -TC_E_BAD_MESSAGE;
        if (status != 0) {
            lease_lost(c, i, 0);
        } else {
            x->rec->new_blocks -= x->sent_blocks;
            x->rec->committed_size = x->sent_size;
            x->rec->committed_mtime = x->sent_mtime;
            if (it->has_size && i->attr.mtime < it->mtime) /* the answer need not say it */
                i->attr.mtime = it->mtime;
            if (x->sent_reach) {
                x->rec->reach = MAX(x->rec->reach, x->sent_reach);
                if (x->reach_want <= x->rec->reach)
                    x->reach_want = 0;
            }
            if (x->sent_want)
                want_told(x, res);
            if (x->sent_doubt == x->doubt)
                lease_verify_done(c, i);
            else if (it->action == COMMIT_KEEP)
                lease_commit(c, i); /* it was made before */
            if (x->sent_ask && i->ask == ASK_COMMIT)
                lease_set_ask(i, ASK_NONE);
            if (it->cut)
                cut_told(c, i, &res->attr);
            x->rec->meta_dirty = x_differs(x->rec);
            if (it->action != COMMIT_KEEP) {
                x_end(c, i);
                cacheable = lease_left(c, i, it->action, res && res->has_grant ? &res->grant : NULL, r);
            }
            if (res && res->has_attr)
                inode_take_attr(c, i, &res->attr, cacheable, true);
            if (it->action == COMMIT_DOWNGRADE && !(i->held & LEASE_S))
                recall_purge_now(c, i); /* the S that was to go on is none: of an old term, or recalled already */
            else if (it->action != COMMIT_KEEP)
                recall_commit_done(c, i);
        }
    } else if (!x && it->cut) {
        lost_lease_commit_done(c, i, it, status == 0 && res->has_attr ? &res->attr : NULL);
    } else if (x && i->phase == RECALL_COMMIT) {
        lease_commit(c, i); /* it named the epoch before a truncate of ours: the end is still to come */
    }
    waitq_wake(&i->wq);
    waitq_wake(&i->io_wq);
    recall_progress(c, i);
    if (i->x && (i->dirty_blocks || i->x->rec->cut))
        (void)flush_pending(c, i);
    inode_unpin(c, i);
}

struct commit_batch {
    unsigned n;
    struct commit_item items[COMMIT_ITEMS_MAX];
    struct inode *inos[COMMIT_ITEMS_MAX];
};

static void commit_done(struct rpc *r, int status, const void *res)
{
    struct tc_client *c = r->c;
    struct commit_batch *b = r->arg;
    const struct commit_res *cr = res;

    ASSERT(c->commits.inflight > 0);
    c->commits.inflight--;
    for (unsigned k = 0; k < b->n; k++) {
        const struct commit_result *one = NULL;
        int st = status;

        if (status == 0) {
            for (uint32_t j = 0; j < cr->items.n && !one; j++) {
                uint32_t at = (k + j) % cr->items.n; /* the usual place first */

                if (cr->items.items[at].ino == b->items[k].ino)
                    one = &cr->items.items[at];
            }
            st = one ? tc_error_from_wire(one->status) : -TC_E_BAD_MESSAGE;
        }
        commit_result(c, b->inos[k], &b->items[k], st, one, r);
    }
    free(b);
}

static void commit_send(struct env_task *t)
{
    struct tc_client *c = container_of(t, struct tc_client, commits.task);

    while (c->commits.queue) {
        struct commit_batch *b = tc_malloc(sizeof(*b));
        struct commit_req req = {.items = {b->items, 0}};
        unsigned order = 0;

        b->n = 0;
        while (c->commits.queue && b->n < COMMIT_ITEMS_MAX) {
            struct inode *i = c->commits.queue;

            order |= writeback_commit_order(c, i);
            if (order == (COMMIT_BEFORE_LOG | COMMIT_AFTER_LOG)) /* One request for both would wait for the log, and the log for it. */
                break;
            c->commits.queue = i->commit_next_q;
            if (!c->commits.queue)
                c->commits.tail = &c->commits.queue;
            i->commit_queued = false;
            if (!i->x) {
                inode_unpin(c, i);
                continue;
            }
            i->commit_inflight = true;
            commit_item(i, &b->items[b->n]);
            b->inos[b->n++] = i;
        }
        if (b->n == 0) {
            free(b);
            break;
        }
        req.items.n = b->n;
        c->stats.commits++;
        c->commits.inflight++;
        RPC(c, MSG_COMMIT, RPC_MUTATION | RPC_URGENT | RPC_HEAP_ARG, commit_req, &req, commit_res, commit_done, b);
    }
}

void lease_ask(struct tc_client *c, struct inode *i, uint64_t recall)
{
    if (!i->x)
        return;
    lease_set_ask(i, ASK_WANTED);
    i->recall.ask_recall = recall;
    recall_progress(c, i);
}

void commits_init(struct tc_client *c)
{
    c->commits.task.fn = commit_send;
    c->commits.tail = &c->commits.queue;
}

void commits_fini(struct tc_client *c)
{
    env_defer_cancel(c->env, &c->commits.task);
}
