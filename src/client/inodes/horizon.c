/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Making room in the horizon (PROTOCOL 5.1): an X holder rewrites the range from one entry's size to the next
 * entry's under its own epoch, durable on W, and says so in a commit; then the entry goes.
 *
 *   choose ──► a chunk's versions ──► zero marks, kept bytes ──W acks──► the next chunk ... ──► COMMIT(rewritten)
 *
 * A block is left as it is when its version is the entry's epoch or later: it is on W, as the file is clean
 * or settled, and outranks whatever the entry masked. One that nobody has is marked too, for a voter
 * that was not asked may still hold what the others have trimmed. So beginning again after a recall costs versions only.
 *
 * Owned by struct xlease: it ends with X. Calls that wait for room drive it, one step in a tick, and any of them may
 * go; writers wait meanwhile. No more than one chunk is under way.
 */
#include "client/inodes/inodes.h"

#include "common/base/test_rules.h"

/* Too many: the nearest two become one. */
static void lost_join(struct xlease *x)
{
    struct lost_range *a = x->lost, *b;
    uint64_t least = UINT64_MAX;

    for (struct lost_range *l = x->lost; l + 1 < x->lost + x->n_lost; l++) {
        uint64_t gap = l[1].first - MIN(l->end, l[1].first);

        if (gap < least) {
            least = gap;
            a = l;
        }
    }
    b = a + 1;
    a->end = MAX(a->end, b->end);
    if (b->epoch > a->epoch || (b->epoch == a->epoch && b->seq > a->seq)) {
        a->epoch = b->epoch;
        a->seq = b->seq;
    }
    x->n_lost--;
    memmove(b, b + 1, (size_t)(x->lost + x->n_lost - b) * sizeof(*b));
}

void lost_add(struct xlease *x, struct lost_range l)
{
    unsigned at = x->n_lost++;

    for (; at > 0 && x->lost[at - 1].first > l.first; at--)
        x->lost[at] = x->lost[at - 1];
    x->lost[at] = l;
    if (x->n_lost > LOST_MAX)
        lost_join(x);
}

bool lost_within(const struct xlease *x, uint64_t off, uint64_t len)
{
    for (const struct lost_range *l = x->lost; l < x->lost + x->n_lost; l++) {
        if (off < l->end * BLOCK_SIZE && l->first * BLOCK_SIZE < off + len)
            return true;
    }
    return false;
}

static bool block_lost(const struct xlease *x, const struct qblock *b, uint64_t block)
{
    for (const struct lost_range *l = x->lost; l < x->lost + x->n_lost; l++) {
        if (block >= l->first && block < l->end && (b->vepoch < l->epoch || (b->vepoch == l->epoch && b->vseq <= l->seq)))
            return true;
    }
    return false;
}

/*
 * Does this block need to be written under our epoch before anybody is told its content (PROTOCOL 3.6)? Any that is not
 * ours: also one whose newest version here is older than the mark, since the lost writer may have left a newer one on
 * a voter that we did not hear, which reconciliation would bring back after we have shown the older. So it is with what we
 * gave up ourselves (4.4). If every voter has the same version, there is no newer one, and the fenced writer cannot add one.
 */
bool block_unsettled(const struct inode *i, const struct qblock *b, uint64_t block)
{
    const struct xlease *x = i->x;

    if (!x || !TC_RULE(MASK_UNCLEAN))
        return false;
    if (block_lost(x, b, block))
        return true;
    return i->attr.data_state >= DATA_UNCLEAN && b->vepoch != x->rec->epoch && !b->everywhere;
}

void block_rewrite(struct tc_client *c, struct inode *i, const struct qblock *b, uint64_t block)
{
    size_t n = b->kind == RUN_DATA ? block_visible(i, b->vepoch, block * BLOCK_SIZE) : 0;
    struct buf *copy;

    if (n == 0) { /* a hole stays one, and needs no room */
        dirty_anew(c, i, NULL, block);
        return;
    }
    copy = buf_new(BLOCK_SIZE);
    memset(copy->data, 0, BLOCK_SIZE);
    memcpy(copy->data, b->data, n);
    copy->len = BLOCK_SIZE;
    dirty_anew(c, i, copy, block);
    buf_unref(copy);
}

static uint32_t entry_find(const struct inode *i, uint64_t epoch)
{
    uint32_t k = 0;

    while (k < i->attr.horizons.n && i->attr.horizons.items[k].epoch != epoch)
        k++;
    return k;
}

/* The entry with the least to rewrite. */
static void entry_choose(struct inode *i)
{
    const struct horizon *h = i->attr.horizons.items;
    struct xlease *x = i->x;
    uint32_t best = 0;

    ASSERT(i->attr.horizons.n >= 2);
    for (uint32_t k = 1; k + 1 < i->attr.horizons.n; k++) {
        if (h[k + 1].size - h[k].size < h[best + 1].size - h[best].size)
            best = k;
    }
    x->rw.entry = h[best].epoch;
    x->rw.epoch = x->rec->epoch;
    x->rw.from = h[best].size;
    x->rw.at = h[best].size / BLOCK_SIZE;
    x->rw.end = (h[best + 1].size + BLOCK_SIZE - 1) / BLOCK_SIZE;
}

static void zero_run(struct tc_client *c, struct inode *i, uint64_t first, uint64_t end)
{
    if (first < end)
        dirty_write(c, i, NULL, 0, (size_t)((end - first) * BLOCK_SIZE), first * BLOCK_SIZE);
}

void horizon_fetched(struct tc_client *c, struct inode *i, uint64_t first, uint32_t count, int status,
                     const struct qblock *blocks)
{
    struct xlease *x = i->x;
    uint64_t zero_from = first;

    if (!x || !x->rw.fetching)
        return;
    x->rw.fetching = false;
    if (status != 0 && status != -TC_E_FENCED)
        x->rw.error = status;
    if (!blocks || !x->rw.entry || x->rw.epoch != x->rec->epoch || x->rw.at != first || x->truncating || i->phase != RECALL_IDLE)
        return; /* looked at again, if anybody still wants it */
    for (uint32_t n = 0; n < count; n++) {
        const struct qblock *b = &blocks[n];
        bool lost = block_unreadable(i, b, first + n);
        bool keep = b->kind != RUN_NONE && b->vepoch >= x->rw.entry && (lost || !block_unsettled(i, b, first + n));

        if (lost && !keep) { /* The bytes before the truncation cannot be rewritten, and must not become zeros. */
            x->rw.error = -TC_E_DAMAGED;
            return;
        }
        if (!keep && (!b->data || block_visible(i, b->vepoch, (first + n) * BLOCK_SIZE) == 0))
            continue; /* zeros */
        zero_run(c, i, zero_from, first + n);
        zero_from = first + n + 1;
        if (!keep)
            block_rewrite(c, i, b, first + n);
    }
    zero_run(c, i, zero_from, first + count);
    x->rw.at = first + count;
    (void)flush_all(c, i);
}

/* What was under way no longer fits: another truncate came, or the entry is gone. */
static bool stale(const struct inode *i)
{
    return i->x->rw.epoch != i->x->rec->epoch || entry_find(i, i->x->rw.entry) + 1 >= i->attr.horizons.n;
}

bool horizon_busy(const struct inode *i)
{
    return i->phase == RECALL_IDLE && (i->x->rw.entry || i->attr.horizons.n >= HORIZON_MAX);
}

bool horizon_make_room(struct tc_call *call, struct inode *i)
{
    struct tc_client *c = call->c;
    struct xlease *x = i->x;
    bool unclean = i->attr.data_state >= DATA_UNCLEAN || x->rec->gave_up;
    uint64_t end;

    ASSERT(i->phase == RECALL_IDLE);
    if (x->rw.error) {
        int status = x->rw.error;

        x->rw = (struct rewriting){.fetching = x->rw.fetching};
        waitq_wake(&i->io_wq); /* the others begin again */
        call_finish(call, status);
        return true;
    }
    if (!session_valid(&c->link)) {
        call_wait(call, &c->link.session_wq);
        return true;
    }
    if (x->truncating || i->commit_inflight || i->commit_queued) {
        call_wait(call, &i->io_wq);
        return true;
    }
    if (x->rw.entry && stale(i))
        x->rw.entry = 0;
    if (!x->rw.entry && i->attr.horizons.n < HORIZON_MAX - 1)
        return false; /* there is room now */
    if (!x->rw.entry)
        entry_choose(i);
    lease_x_used(c, i);
    if (map_wait(&call->c->link, call, i->barrier))
        return true;
    call_wait(call, &i->io_wq);
    if (i->dirty_blocks || i->n_flights) { /* what is sent before counts only when it is durable */
        (void)flush_all(c, i);
        return true;
    }
    if (x->rw.fetching)
        return true;
    if (x->rw.at >= x->rw.end) {
        x->rewritten = x->rw.entry;
        x->rw.entry = 0;
        lease_commit(c, i);
        return true;
    }
    end = MIN((x->rw.at | (BLOCKS_PER_CHUNK - 1)) + 1, x->rw.end);
    if (x->rw.at * BLOCK_SIZE < x->rw.from) /* the one block that may have bytes to keep */
        end = x->rw.at + 1;
    x->rw.fetching = true;
    horizon_fetch(c, i, x->rw.at, (uint32_t)(end - x->rw.at), !unclean && x->rw.at * BLOCK_SIZE >= x->rw.from);
    return true;
}
