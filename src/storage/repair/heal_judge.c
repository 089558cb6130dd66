/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides, for one generation of a chunk, what a heal does with each block (PROTOCOL 4.9 and 4.13, tests/model/lost.c).
 *
 * A replica of C1 votes for the version that it has, even if the data is corrupt. It has no vote if the version is lost too. The newest
 * intact version is FOUND if a read quorum votes for nothing newer. Otherwise the block is LOST once every replica has answered, and
 * UNDECIDED until then.
 *
 * This node may be one of those whose acknowledgements a writer counts. It therefore takes an older version in place of a corrupt one, or
 * any version in place of one that it no longer knows, only if its caller knows that no acknowledgement is under way.
 */
#include "common/base/test_rules.h"
#include "storage/repair/heal_int.h"

enum verdict { FOUND, LOST, UNDECIDED };

static bool pair_newer(const struct chunk_pair *a, const struct chunk_pair *b)
{
    return a->vepoch > b->vepoch || (a->vepoch == b->vepoch && a->vseq > b->vseq);
}

static bool is_bare(const struct chunk_block *v)
{
    return v->kind == RUN_UNKNOWN && !v->vepoch;
}

/* What @p has of block @b, or NULL if it cannot tell. */
static const struct chunk_block *answer_of(const struct party *p, uint32_t b)
{
    return p->source && p->status == 0 && !is_bare(&p->look.blocks[b]) ? &p->look.blocks[b] : NULL;
}

/* A node that has been replaced never answers. */
static bool all_answered(const struct heal_work *w)
{
    for (uint32_t i = 0; i < w->n; i++) {
        if (w->parties[i].source && w->parties[i].status < 0 && map_store_there(w->s->map, w->parties[i].store))
            return false;
    }
    return true;
}

static uint32_t votes_up_to(const struct heal_work *w, uint32_t b, const struct chunk_block *limit)
{
    uint32_t votes = 0;

    for (uint32_t i = 0; i < w->n; i++) {
        const struct chunk_block *v = answer_of(&w->parties[i], b);

        votes += v && w->parties[i].votes && version_cmp(v, limit) <= 0;
    }
    return votes;
}

/* Sets w->newest[b] to the version that was found, or else to the newest that anybody has, with the kind UNKNOWN. */
static enum verdict judge_block(struct heal_work *w, uint32_t b, bool everyone)
{
    const struct chunk_block *intact = NULL;
    struct chunk_block newest = {0};

    for (uint32_t i = 0; i < w->n; i++) {
        const struct chunk_block *v = answer_of(&w->parties[i], b);

        if (v && version_cmp(v, &newest) > 0)
            newest = *v;
        if (v && v->kind != RUN_UNKNOWN && (!intact || version_cmp(v, intact) > 0))
            intact = v;
    }
    if (intact) {
        bool trusted = w->h->accepted || (w->h->clean && !w->below); /* PROTOCOL 4.13 and 7 */
        bool one_will_do = trusted && everyone && version_cmp(intact, &newest) == 0;

        w->newest[b] = *intact;
        if (votes_up_to(w, b, intact) >= (one_will_do ? 1 : w->need))
            return FOUND;
    }
    w->newest[b] = (struct chunk_block){newest.vepoch, newest.vseq, 0, RUN_UNKNOWN, 0};
    return everyone && TC_RULE(AROUND_LOST) ? LOST : UNDECIDED;
}

/* ---- blocks that were found ---- */

static struct party *holder_of(struct heal_work *w, uint32_t b)
{
    for (uint32_t i = 0; i < w->n; i++) { /* self comes first */
        struct party *p = &w->parties[i];

        if (p->status == 0 && p->look.blocks[b].kind == w->newest[b].kind && version_cmp(&p->look.blocks[b], &w->newest[b]) == 0 &&
            p->look.blocks[b].sum == w->newest[b].sum)
            return p;
    }
    return NULL;
}

static void lack(struct heal_work *w, struct party *t, uint32_t b)
{
    ASSERT(t->target && (w->newest[b].kind == RUN_DATA || w->newest[b].kind == RUN_ZERO));
    if (w->h->only_gives && !holder_of(w, b)->self)
        return;
    t->lacks[b] = t->lacks_any = true;
    if (w->newest[b].kind == RUN_DATA) {
        struct party *from = holder_of(w, b);

        ASSERT(from);
        w->newest[b].stub = from->look.blocks[b].stub; /* A stub is copied as it is, without its bytes. */
        if (!w->newest[b].stub)
            from->gives[b] = from->gives_any = true;
    }
}

/* A target whose blocks are all there but not the pair gets it with any block. */
static void lack_pair(struct heal_work *w, struct party *t)
{
    int pick = -1;

    if (t->lacks_any || !pair_newer(&w->pair, &t->look.pair) || w->pair.vepoch < w->h->from_epoch)
        return;
    for (uint32_t b = 0; b < BLOCKS_PER_CHUNK; b++) {
        if (!w->skipped[b] && (w->newest[b].kind == RUN_ZERO || (w->newest[b].kind == RUN_DATA && pick < 0)))
            pick = (int)b;
    }
    if (pick >= 0)
        lack(w, t, (uint32_t)pick);
}

/*
 * A replica that has applied a truncation answers for the live file without the versions that it retains for snapshots. Only its answer for
 * an older generation shows whether it lacks @v, which @holder has.
 */
static bool may_be_retained(const struct heal_work *w, const struct party *holder, const struct chunk_block *v)
{
    for (uint32_t i = 0; i < w->n && !w->below; i++) {
        if (&w->parties[i] != holder && w->parties[i].status == 0 && w->parties[i].look.older > epoch_gen(v->vepoch))
            return true;
    }
    return false;
}

static void refute(struct heal_work *w, const struct party *self, uint32_t b)
{
    ASSERT(w->h->idle && self->self && self->look.blocks[b].kind == RUN_UNKNOWN && self->look.blocks[b].vepoch);
    w->refuted[b] = self->look.blocks[b];
    w->refutes = true;
}

/* This node does not learn the version of block @b in this heal. */
static void skip(struct heal_work *w, uint32_t b)
{
    w->skipped[b] = w->in_doubt = true;
}

static void plan_found(struct heal_work *w, uint32_t b)
{
    const struct chunk_block *found = &w->newest[b];

    w->absent[b] = found->kind == RUN_NONE && !w->h->unsettled;
    for (uint32_t i = 0; i < w->n; i++) {
        struct party *p = &w->parties[i];
        const struct chunk_block *has = &p->look.blocks[b];
        int cmp = version_cmp(has, found);
        bool unacknowledged = has->kind == RUN_UNKNOWN && cmp > 0;

        if (!p->target || (p->self && w->skipped[b] && w->below) || (has->kind != RUN_UNKNOWN && cmp >= 0))
            continue;
        if (unacknowledged && p->self && w->h->idle && !may_be_retained(w, p, has)) {
            refute(w, p, b);
        } else if (unacknowledged || (p->self && is_bare(has) && w->h->unsettled && !w->below)) {
            /* This may become the only replica, so the transition has to wait for the repair (PROTOCOL 6.9). */
            w->unsure = w->unsure || w->must_copy;
            /* So does a reconciliation, because the version would reappear if its bytes came back (PROTOCOL 4.14). */
            if (w->h->mode == HEAL_ALL && has->vepoch >= w->h->from_epoch && !may_be_retained(w, p, has))
                w->unsure = true;
            if (!unacknowledged)
                skip(w, b);
            continue;
        }
        if (found->vepoch && found->vepoch >= w->h->from_epoch)
            lack(w, p, b);
        else if (found->vepoch && p->self && is_bare(has))
            skip(w, b);
    }
}

/* ---- lost blocks ---- */

static bool has_survivor(const struct heal_work *w, uint32_t b)
{
    for (uint32_t i = 0; i < w->n; i++) {
        const struct chunk_block *v = answer_of(&w->parties[i], b);

        if (v && v->kind != RUN_UNKNOWN && version_cmp(v, &w->newest[b]) == 0)
            return true;
    }
    return false;
}

static void record(struct heal_work *w, uint32_t b)
{
    ASSERT(!w->below || w->newest[b].vepoch);
    w->record.blocks[b] = w->newest[b];
    w->records = true;
}

/*
 * A replica that a transition waits for must not answer with an older version or a hole afterwards, so it records the loss. Any other does
 * so only if that discards nothing. A reconciliation records nothing, because every read quorum already shows the loss.
 */
static void plan_lost(struct heal_work *w, struct party *self, uint32_t b)
{
    const struct chunk_block *lost = &w->newest[b], *has = self ? &self->look.blocks[b] : NULL;

    w->h->lost = true;
    w->h->unconfirmed = w->h->unconfirmed || has_survivor(w, b);
    if (!has || w->h->mode == HEAL_ALL) {
        if (!has || !has->vepoch)
            skip(w, b);
    } else if (votes_up_to(w, b, lost) < (w->h->accepted ? 1 : w->need)) {
        skip(w, b);
        if (w->must_copy && lost->vepoch) /* This may be the newest version, and its replica may leave the group. */
            w->unsure = true;
        else if (w->must_copy && w->below) /* The only replica has nothing to learn from its own answer. */
            w->doubts = w->doubts || w->n > 1;
        else if (w->must_copy && has->kind == RUN_NONE)
            record(w, b);
    } else if (is_bare(has) && w->h->unsettled && !w->below) {
        skip(w, b);
    } else if (version_cmp(has, lost) < 0 && (w->must_copy || !has->vepoch)) {
        record(w, b);
    }
}

/* ---- the chunk ---- */

/* Resets the plan, and takes the newest size record. Returns an error if too few have answered. */
static int plan_begin(struct heal_work *w)
{
    uint32_t answered = 0;

    memset(&w->pair, 0, sizeof w->pair);
    memset(w->absent, 0, sizeof w->absent);
    memset(w->refuted, 0, sizeof w->refuted);
    memset(&w->record, 0, sizeof w->record);
    w->refutes = w->records = false;
    for (uint32_t i = 0; i < w->n; i++) {
        struct party *p = &w->parties[i];

        ASSERT(!p->self || i == 0);
        memset(p->lacks, 0, sizeof p->lacks);
        memset(p->gives, 0, sizeof p->gives);
        p->lacks_any = p->gives_any = false;
        if (!TC_RULE(RECONCILE_ALL))
            p->target = p->target && p->status == 0;
        else if (p->status < 0 && (p->target || w->h->mode == HEAL_ALL))
            return w->h->mode == HEAL_ALL ? -TC_E_QUORUM_LOST : p->status;
        answered += p->source && p->status == 0;
        if (p->source && p->status == 0 && pair_newer(&p->look.pair, &w->pair))
            w->pair = p->look.pair;
    }
    return answered < w->need ? -TC_E_QUORUM_LOST : 0;
}

int heal_judge(struct heal_work *w)
{
    struct party *self = w->n && w->parties[0].self && w->parties[0].target ? &w->parties[0] : NULL;
    bool everyone = all_answered(w);
    int r = plan_begin(w);

    if (r < 0)
        return r;
    for (uint32_t b = 0; b < BLOCKS_PER_CHUNK; b++) {
        enum verdict verdict = judge_block(w, b, everyone);

        if (w->skipped[b] && w->below && verdict == LOST)
            continue;
        if (verdict != FOUND && !TC_RULE(KEEP_VERSION) && w->h->idle && self && self->look.blocks[b].kind == RUN_UNKNOWN &&
            self->look.blocks[b].vepoch)
            refute(w, self, b);
        switch (verdict) {
        case FOUND:
            plan_found(w, b);
            break;
        case LOST:
            plan_lost(w, self, b);
            break;
        case UNDECIDED:
            if (w->h->mode == HEAL_ALL)
                return -TC_E_UNKNOWN_BLOCK;
            w->unsure = true;
            skip(w, b);
            break;
        }
    }
    if (w->unsure) /* The transition waits anyway, and a doubt would cost this node its vote for the blocks that it waits for. */
        w->records = false;
    for (uint32_t i = 0; i < w->n; i++) {
        if (w->parties[i].target)
            lack_pair(w, &w->parties[i]);
    }
    return 0;
}
