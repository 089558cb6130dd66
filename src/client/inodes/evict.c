/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Evicts inodes from the client's cache (the inode table) to keep the table within its share of the memory limit, least recently used first
 * (docs/internals/FUSE.md 9).
 *
 * The kernel's references do not keep an inode in the table, because node IDs are inode numbers and a later request can fetch it from the
 * leader again. What the kernel caches must not outlive the lease, though. An inode with such cached state, or with a write lease, first
 * ends its lease as a recall would (recall.c):
 *
 *   cached ──nothing in the kernel's caches, no write lease────────────────► freed, and its lease is released
 *      └──► EVICTING ──kernel caches invalidated, write lease committed──► first in line again
 *
 * A delegated directory first returns its delegation. The root stays, as do inodes that are open or have work in progress. An inode that
 * the kernel references also stays if it has an unreported error, or is a deleted directory that may still be in use. Calls that would add
 * inodes wait while eviction lags behind.
 */
#include "client/writeback/writeback.h"

#include "common/host/takeover_memory.h"

/* What is allocated beside struct inode, roughly. */
#define INODE_COST (sizeof(struct inode) + 32)
#define X_COST (sizeof(struct xlease) + sizeof(struct lease_record) + 32)
#define DIR_COST 1320 /* struct dir and two hash tables */

/* Each new inode allows this many to be examined, so the table exceeds the inodes that must stay by at most an eighth. */
#define LOOKS_PER_INODE 8
#define EVICTING_MAX 64 /* each may need a thread */

static uint64_t table_bytes(const struct tc_client *c)
{
    return c->n_inodes * INODE_COST + c->n_x * X_COST + (uint64_t)c->n_dirs * DIR_COST + c->extras_bytes;
}

/* Eviction begins a little below the share, so that callers seldom have to wait for it. */
static bool table_is_crowded(const struct tc_client *c)
{
    return table_bytes(c) > c->budget.inodes - c->budget.inodes / 32;
}

static bool is_busy(const struct tc_client *c, const struct inode *i)
{
    return i->pins > 0 || i->opens > 0 || i->saved || i->wq.head || i->io_wq.head || i->fetch_wq.head || i->getting || i->recall.list ||
           i->phase != RECALL_IDLE || i->commit_inflight || i->commit_queued || i->dirty_blocks > 0 || i->n_tails > 0 || i->asked ||
           writeback_pending(c, i) || (i->x && (i->x->doubt || i->ask));
}

/* An unreported error, or the lease that keeps a deleted working directory alive, exists only in this inode. */
static bool is_irreplaceable(const struct tc_client *c, const struct inode *i)
{
    bool removed_here = i->attr_known && i->attr.nlink == 0 && !i->removed_elsewhere && i->held;
    bool lost_below = i->dir && i->dir->bulk.lost_below;

    return i->ino == c->link.root || i->lost.unreported || (i->lookups > 0 && (i->unheard || lost_below || removed_here));
}

static bool lease_must_end_first(struct tc_client *c, const struct inode *i)
{
    if (i->x)
        return true;
    return c->cfg.invalidate_inode && (i->kernel_pages || i->outside.told || i->acls_told || outside_attr(c, i) || outside_names(c, i));
}

bool evict_is_immediate(struct tc_client *c, const struct inode *i)
{
    return !is_busy(c, i) && !is_irreplaceable(c, i) && !i->own && !lease_must_end_first(c, i);
}

static void evict_begin(struct tc_client *c, struct inode *i)
{
    i->recall.evicting = i->recall.unasked = true;
    c->evict.running++;
    recall_progress(c, i);
}

static void evict_now(struct tc_client *c, struct inode *i)
{
    c->evict.lookups_lost = c->evict.lookups_lost || i->lookups > 0;
    if (c->link.keep && c->purges == 0) /* Otherwise its pages may still be in the kernel. */
        takeover_mem_unnote(c->link.keep, i->ino);
    lease_release(c, i);
    inode_free(c, i);
}

/* This runs as a task of its own, so that no caller is holding an unpinned inode. */
static void evict_run(struct env_task *t)
{
    struct tc_client *c = container_of(t, struct tc_client, evict.task);

    for (; c->evict.looks > 0 && table_is_crowded(c); c->evict.looks--) {
        struct inode *i = c->lru;
        bool stays = is_busy(c, i) || is_irreplaceable(c, i);

        if (evict_is_immediate(c, i)) {
            evict_now(c, i);
            continue;
        }
        if (!stays && c->evict.running >= EVICTING_MAX)
            break;
        DL_DELETE2(c->lru, i, lru_prev, lru_next);
        DL_APPEND2(c->lru, i, lru_prev, lru_next);
        if (!stays && i->own)
            delegation_end(c, i);
        else if (!stays)
            evict_begin(c, i);
    }
    if (!table_is_crowded(c))
        c->evict.looks = 0;
    if (table_bytes(c) <= c->budget.inodes || c->evict.running < EVICTING_MAX)
        waitq_wake(&c->evict.wq);
}

void evict_for_new(struct tc_client *c)
{
    if (!table_is_crowded(c))
        return;
    c->evict.looks += LOOKS_PER_INODE;
    c->evict.task.fn = evict_run;
    env_defer(c->env, &c->evict.task);
}

void evict_lease_ended(struct tc_client *c, struct inode *i)
{
    if (!i->recall.evicting)
        return;
    i->recall.evicting = false;
    c->evict.running--;
    DL_DELETE2(c->lru, i, lru_prev, lru_next);
    DL_PREPEND2(c->lru, i, lru_prev, lru_next);
    c->evict.looks++;
    env_defer(c->env, &c->evict.task);
}

bool evict_wait(struct tc_call *call)
{
    struct tc_client *c = call->c;

    if (c->evict.running < EVICTING_MAX || table_bytes(c) <= c->budget.inodes)
        return false;
    call_wait(call, &c->evict.wq);
    return true;
}
