/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Estimates the disk space that each snapshot holds, alone and together with others, from the metadata only (PROTOCOL 13.18). The leader
 * runs this scan one work budget at a time, and fsm_snapshot_facts() describes each live snapshot with its result. To make the estimate
 * possible, space_committed() counts in a file's inode the blocks that each commit has overwritten.
 *
 * The old inode rows that snapshots preserve of a file (its *kept* rows), followed by its live row, are its history. Comparing two
 * neighbours gives the number of blocks that were overwritten or deleted between them, which the snapshots of the older row hold. Which
 * blocks they were is not known, only how many.
 */
#include "meta/fsm/standing.h"
#include "meta/snapshot/snapshot_int.h"
#include "meta/snapshot/snapshot_admin_int.h"

/* Only a file whose epoch has left generation 0 can have overwritten a block that is kept. */
void space_committed(const struct fsm *f, struct inode *in, const struct commit_item *it)
{
    if (fsm_level(f) < LEVEL_RETENTION || !epoch_gen(in->epoch) || (!it->has_size && it->replaced <= 1))
        return;
    in->replaced = MAX(in->replaced, 1u);
    if (it->replaced)
        in->replaced += it->replaced - 1;
    else if (!it->unwritten && it->size <= in->size && it->blocks <= 0) /* An older client overwrote an unknown part. */
        in->replaced += in->blocks;
}

/* ---- one file ---- */

/* The size of @old that survives the truncates up to @next. */
static uint64_t size_left(const struct inode *old, const struct inode *next)
{
    uint64_t left = MIN(old->size, next->size);

    for (uint32_t i = 0; i < next->n_horizon; i++) {
        if (next->horizon[i].epoch > old->epoch)
            left = MIN(left, next->horizon[i].size);
    }
    return left;
}

/* The blocks of @old that its successor @next no longer has. @next is NULL if the file is gone. */
static uint64_t blocks_died(const struct inode *old, const struct inode *next)
{
    uint64_t span = (old->size + BLOCK_SIZE - 1) / BLOCK_SIZE, cut, overwritten;

    if (!next)
        return old->blocks;
    if (next->epoch == old->epoch || !old->blocks || !span)
        return 0;
    cut = span - (size_left(old, next) + BLOCK_SIZE - 1) / BLOCK_SIZE;
    cut = (uint64_t)((double)cut / (double)span * (double)old->blocks); /* A sparse file is taken to be evenly filled. */
    if (next->replaced)
        overwritten = MIN(next->replaced - MAX(old->replaced, 1u), old->blocks);
    else /* It was written before the blocks were counted. */
        overwritten = next->size == old->size && next->mtime != old->mtime ? old->blocks : 0;
    return MIN(cut + overwritten, old->blocks);
}

static bool has_state(struct fsm *f, const struct inode *in)
{
    struct kv_value v = {0};
    bool found = fsm_clones_on(f) && row_get(f, key_u64x2(TAB_STATES, in->ino, epoch_gen(in->epoch) + 1), &v) == 0;

    kv_value_free(&v);
    return found;
}

/* The blocks of the base of the clone @old, if its source is gone and only snapshots hold them, divided among these. */
static uint64_t base_died(struct fsm *f, const struct inode *old, const struct inode *next, bool *ret_alone)
{
    const struct inode *state;
    struct inode room;
    uint64_t source, rows;

    if (!old->base.state || (next && next->base.state == old->base.state))
        return 0;
    state = inode_peek(f, old->base.state, &room);
    if (!state || state->state.holders || !state->state.kept_rows)
        return 0;
    source = state->state.file;
    rows = state->state.kept_rows;
    *ret_alone = rows == 1;
    return inode_peek(f, source, &room) ? 0 : old->base.blocks / rows;
}

/* A kept row of a regular file. */
struct version {
    struct inode in;
    const struct snapshot *newest; /* of those that see it */
    bool alone;                    /* No other snapshot sees it. */
    uint64_t born;                 /* Its blocks that the version before it does not have. */
};

static void version_count(struct fsm *f, const struct version *v, const struct inode *next, bool in_trash, struct snapshot_space *sum)
{
    uint64_t died = blocks_died(&v->in, in_trash ? NULL : next), own = v->alone && !in_trash ? MIN(died, v->born) : 0, base;
    bool base_alone = false;

    if (died && has_state(f, &v->in)) { /* A clone has these blocks. After a truncate, that is the previous version in the trash. */
        died = next && size_left(&v->in, next) == 0 ? died : 0;
        own = 0;
    }
    base = base_died(f, &v->in, next, &base_alone);
    own += base_alone && v->alone ? base : 0;
    sum->own[v->newest->slot] += own;
    sum->shared[v->newest->slot] += died + base - own;
}

/* ---- the scan ---- */

static uint64_t kept_ino(struct kv_iter *it)
{
    return key_get_u64(kv_iter_key(it), 2);
}

/* Reads the row under @it, which follows the one for the snapshot *@k. Returns false unless a live snapshot sees a regular file there. */
static bool version_read(const struct fsm *f, struct kv_iter *it, uint32_t *k, struct version *ret)
{
    uint32_t above = *k;
    struct viewers viewers;
    struct slice row;
    bool present;

    *k = (uint32_t)key_get_u64(kv_iter_key(it), 6); /* the last four bytes */
    if (!preimage_decode(kv_iter_value(it), &viewers, &present, &row) || !present || !inode_decode(row, kept_ino(it), &ret->in) ||
        !S_ISREG(ret->in.mode))
        return false;
    ret->newest = viewers_newest(f->past, &viewers, above, *k + 1);
    ret->alone = ret->newest && !viewers_newest(f->past, &viewers, above, ret->newest->k);
    return ret->newest;
}

/* Consumes the rows of the inode under @it. */
static void file_scan(struct fsm *f, struct kv_iter *it, struct snapshot_space *sum)
{
    struct version versions[2], *last = NULL, *v = versions;
    uint64_t ino = kept_ino(it);
    const struct inode *live;
    uint32_t k = 0;

    for (; kv_iter_valid(it) && kept_ino(it) == ino; kv_iter_next(it)) {
        if (!version_read(f, it, &k, v))
            continue;
        v->born = v->in.blocks - (last ? MIN(v->in.blocks, last->in.blocks - blocks_died(&last->in, &v->in)) : 0);
        if (last)
            version_count(f, last, &v->in, false, sum);
        last = v;
        v = &versions[v == versions];
    }
    if (last) {
        live = inode_peek(f, ino, &v->in);
        version_count(f, last, inode_is_retained(live) ? live : NULL, inode_is(live, STANDING_TRASHED), sum);
    }
}

int fsm_space_scan(struct fsm *f, uint64_t *cursor, struct snapshot_space *sum)
{
    struct key from = key_u64(TAB_INODE, *cursor), to = key_u64(TAB_INODE, INO_VIEW);
    struct row_bounds bounds;
    struct work_budget budget;
    struct kv_iter *it;
    int r;

    if (!f->snapshots)
        return 0;
    it = row_iter(f, &bounds, preimage_key(&from, 0), preimage_key(&to, 0));
    for (budget = work_budget(); kv_iter_valid(it) && work_left(&budget);)
        file_scan(f, it, sum);
    r = kv_iter_valid(it);
    if (r)
        *cursor = kept_ino(it);
    row_iter_end(f, it);
    return io_error_take(f, r);
}

/* ---- the list ---- */

bool fsm_snapshot_facts(struct fsm *f, uint32_t after, const struct snapshot_space *space, struct snapshot_facts *ret)
{
    if (!f->past || after == UINT32_MAX)
        return false;
    for (uint32_t i = snapshot_from(f->past, after + 1); i < f->past->n; i++) {
        const struct snapshot *s = f->past->list[i];

        if (s->state != SNAPSHOT_LIVE)
            continue;
        *ret = (struct snapshot_facts){.k = s->k, .name = {s->name, s->name_len}, .dir = s->dir, .made = s->made,
                                       .owner = snapshot_owner(f, s), .scheduled = s->scheduled, .by_user = snapshot_by_user(s),
                                       .lock = s->lock, .locked_until = s->locked_until};
        if (space && s->k <= space->made) {
            ret->estimated = true;
            ret->bytes = space->own[s->slot] * BLOCK_SIZE;
            ret->shared = space->shared[s->slot] * BLOCK_SIZE;
        }
        f->io_error = 0;
        return true;
    }
    return false;
}

uint32_t fsm_snapshots_live(const struct fsm *f)
{
    return f->snapshots;
}
