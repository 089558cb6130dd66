/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One chunk brought up to date: LOOK, FETCH, WRITE (the last two: heal_move.c).
 *
 * First the newest versions are compared, then what is hidden under them for snapshots, generation by generation: of each,
 * what a store has newest below it, wherever that lies (PROTOCOL 13). Mostly there is no such, and one look is all.
 *
 * LOOK asks every source for versions, FETCH takes the newest of every block that some target lacks from one that has
 * it, WRITE brings it to the targets, as a repair: a target keeps what is newer. HEAL_LOCAL: a read quorum of C1 is
 * looked at, this store is the target (backfill, rejoin: PROTOCOL 6.3). HEAL_ALL: all voters of both sets are looked at
 * and are targets, and one that does not answer fails it (reconciliation: PROTOCOL 3.6 b).
 *
 * heal_judge.c decides what to copy. Refuted versions are forgotten before WRITE, and lost blocks that this node has to know of are
 * recorded after it. A block that cannot be decided yet is left, and fails the chunk when all others are done.
 */
#include "common/base/log.h"
#include "common/base/test_rules.h"
#include "storage/background/local_store.h"
#include "storage/background/peer_health.h"
#include "storage/repair/heal_int.h"

#define TRIES_MAX 4
#define HURRY_NS (100 * NS_PER_MS) /* for the last, when a quorum has answered */

/* ---- looking -------------------------------------------------------------------------------------------------- */

/* Sources that were heard suffice: those that were not are left alone. */
static bool look_enough(struct heal_work *w)
{
    uint32_t ok = 0;

    for (uint32_t i = 0; i < w->n; i++)
        ok += w->parties[i].source && !peer_is_absent(w->s, w->parties[i].store, SILENCE_BRIEF);
    return w->h->mode == HEAL_LOCAL && ok >= w->need;
}

static void look(struct heal_work *w)
{
    const struct look_query q = {.key = w->h->key, .pg_epoch = w->pg_epoch, .barrier = w->barrier, .below = w->below};
    const bool enough = look_enough(w);
    struct rpc_batch *batch = rpc_batch_new(w->f);
    struct party *p;
    uint32_t ok = 0;

    memset(w->data, 0, sizeof w->data);
    for (p = w->parties; p < w->parties + w->n; p++) {
        rpc_answers_fini(&p->answer, 1);
        p->status = -TC_E_UNREACHABLE;
        if (!p->self && !(enough && peer_is_silent(w->s, p->store, SILENCE_BRIEF)))
            look_send(batch, w->s, p->store, &q, &p->answer);
    }
    p = w->parties;
    if (w->n && p->self) {
        p->status = look_at_own(w->f, w->s, q.key, q.below, &p->look);
        ok += p->source && p->status == 0;
    }
    for (;;) {
        struct rpc_answer *answer;

        if (w->h->mode == HEAL_LOCAL && ok >= w->need) /* A quorum can do without one that is hung. */
            rpc_batch_hurry(batch, HURRY_NS);
        answer = rpc_batch_next(batch, 0);
        if (!answer)
            return;
        p = container_of(answer, struct party, answer);
        p->status = look_take(answer, &q, &p->look);
        ok += p->source && p->status == 0;
    }
}

/* ---- comparing ------------------------------------------------------------------------------------------------- */

/* The generation below which something is hidden under what was just compared; 0: nothing, or nothing that is asked for. */
static uint32_t hidden_below(const struct heal_work *w)
{
    uint32_t next = 0;

    for (uint32_t i = 0; i < w->n; i++)
        next = w->parties[i].status == 0 ? MAX(next, w->parties[i].look.older) : next;
    for (uint32_t b = 0; b < BLOCKS_PER_CHUNK && TC_RULE(WHEREVER); b++) {
        uint32_t low = UINT32_MAX, high = 0;

        for (uint32_t i = 0; i < w->n; i++) {
            const struct chunk_block *v = &w->parties[i].look.blocks[b];

            if (w->parties[i].status < 0 || !v->vepoch)
                continue;
            low = MIN(low, epoch_gen(v->vepoch));
            high = MAX(high, epoch_gen(v->vepoch));
        }
        next = low < high ? MAX(next, high) : next;
    }
    ASSERT(!next || !w->below || next < w->below);
    return (uint64_t)next << EPOCH_GEN_SHIFT > w->h->from_epoch ? next : 0;
}

/* ---- the steps ---------------------------------------------------------------------------------------------------------- */

/* What only such a node had may since have been left out of a reconciliation, and must not come back (PROTOCOL 6.11). */
static bool source_has_left(const struct heal_work *w)
{
    const struct map_pg *pg = &w->s->map->pgs[w->h->key.pg];

    for (uint32_t i = 0; i < w->n && pg->epoch != w->pg_epoch; i++) {
        if (w->parties[i].source && w->parties[i].status == 0 && !map_is_c1(pg, w->parties[i].store))
            return true;
    }
    return false;
}

static bool any_lacks(const struct heal_work *w)
{
    bool any = false;

    for (uint32_t i = 0; i < w->n; i++)
        any = any || w->parties[i].lacks_any;
    return any;
}

/*
 * Runs when what replaces the refuted versions is at hand. The node votes for it only once they are durably forgotten, or a crash could
 * bring them back after a reconciliation.
 */
static int forget_refuted(struct heal_work *w)
{
    if (!w->refutes)
        return 0;
    ASSERT(!w->h->idle || (w->h->mode == HEAL_LOCAL && !w->h->unsettled && w->parties[0].self));
    return w->h->idle ? local_forget(w->f, w->s, &w->h->key, w->refuted) : -TC_E_AGAIN;
}

static int record_loss(struct heal_work *w)
{
    int r;

    if (w->s->map->pgs[w->h->key.pg].epoch != w->pg_epoch)
        return -TC_E_STALE_EPOCH;
    ASSERT(w->records && w->h->mode == HEAL_LOCAL && w->parties[0].self);
    w->record.key = w->h->key;
    w->record.pair = w->pair;
    w->h->recording = true;
    r = local_record_lost(w->f, w->s, &w->record);
    w->h->recording = false;
    return r;
}

/* Stores what has been fetched. */
static int store_results(struct heal_work *w)
{
    int r = any_lacks(w) && source_has_left(w) ? -TC_E_STALE_EPOCH : forget_refuted(w);

    if (r == 0 && any_lacks(w) && source_has_left(w)) /* Forgetting has taken time. */
        r = -TC_E_STALE_EPOCH;
    if (r < 0)
        return r;
    if (!w->below && map_is_voter(&w->s->map->pgs[w->h->key.pg], w->s->id.store))
        chunk_store_absent(w->s->cs, &w->h->key, w->absent);
    r = any_lacks(w) ? heal_spread(w) : 0;
    return r < 0 && w->h->mode == HEAL_ALL ? -TC_E_QUORUM_LOST : r;
}

/* Makes the generation below w->below the same everywhere it should be. */
static int heal_generation(struct heal_work *w)
{
    const size_t mark = fiber_mark(w->f);
    bool looked_again = false;
    uint32_t tries = 0;

    for (;; fiber_release(w->f, mark)) {
        int r;

        look(w);
        r = w->has_leftovers ? -TC_E_QUORUM_LOST : heal_judge(w);
        if (r < 0)
            return r;
        r = any_lacks(w) ? heal_fetch(w) : 0;
        if (r < 0 && ++tries < TRIES_MAX)
            continue; /* it changed meanwhile, or a source went away */
        r = r < 0 ? r : store_results(w);
        if (r < 0 || w->records)
            return r < 0 ? r : record_loss(w);
        if (w->h->mode != HEAL_ALL || !any_lacks(w) || looked_again)
            return 0;
        looked_again = true; /* A repair may have replaced the source's version while the others still lacked it (PROTOCOL 3.6 b). */
    }
}

static int heal_generations(struct heal_work *w)
{
    const size_t mark = fiber_mark(w->f);
    uint32_t next = 0;
    int r;

    do {
        w->below = next;
        r = heal_generation(w);
        fiber_release(w->f, mark);
        if (r < 0)
            return r;
        next = TC_RULE(ALL_GENERATIONS) ? hidden_below(w) : 0;
        for (uint32_t b = 0; b < BLOCKS_PER_CHUNK; b++) {
            if (!w->skipped[b] && w->newest[b].vepoch && w->newest[b].vepoch >= w->h->from_epoch)
                w->bounds[b] = epoch_gen(w->newest[b].vepoch);
        }
    } while (next);
    if (w->unsure)
        return -TC_E_UNKNOWN_BLOCK;
    if (w->doubts) {
        w->records = w->record.history = true;
        memcpy(w->record.bounds, w->bounds, sizeof w->bounds);
        r = record_loss(w);
    }
    if (r == 0 && !w->in_doubt && !w->h->from_epoch && !w->h->only_gives && map_is_voter(&w->s->map->pgs[w->h->key.pg], w->s->id.store))
        chunk_store_compared(w->s->cs, &w->h->key);
    return r;
}

static void work_free(void *work)
{
    struct heal_work *w = work;

    for (uint32_t i = 0; i < w->n; i++)
        rpc_answers_fini(&w->parties[i].answer, 1);
    free(w);
}

static void party_add(struct heal_work *w, uint64_t store, bool source)
{
    bool self = store == w->s->id.store;

    for (uint32_t i = 0; i < w->n; i++) {
        if (w->parties[i].store == store)
            return;
    }
    w->parties[w->n++] = (struct party){.store = store, .self = self, .source = source,
                                        .votes = map_is_c1(&w->s->map->pgs[w->h->key.pg], store),
                                        .target = w->h->mode == HEAL_ALL || self};
}

int heal_chunk(struct fiber *f, struct heal *h)
{
    const size_t mark = fiber_mark(f);
    const bool shielded = f->shielded;
    struct storage_server *s = h->s;
    const struct map_pg *pg = &s->map->pgs[h->key.pg];
    struct heal_work *w = fiber_hold(f, work_free, tc_calloc(1, sizeof(*w) + ((size_t)pg->n + pg->n_next) * sizeof(struct party)));
    int r;

    ASSERT(h->key.pg < s->map->pg_count && !h->key.gen);
    ASSERT(!(h->idle || h->accepted) || (h->mode == HEAL_LOCAL && !h->unsettled));
    ASSERT(h->idle || !h->clean);
    ASSERT(!h->only_gives || (h->mode == HEAL_ALL && h->unsettled));
    h->lost = h->unconfirmed = false;
    w->must_copy = h->mode == HEAL_LOCAL && map_must_copy(pg, s->id.store);
    w->h = h;
    w->s = s;
    w->pg_epoch = pg->epoch;
    w->barrier = s->map->epoch;
    w->need = heal_sources(pg); /* so many must know each block */
    for (uint32_t b = 0; b < BLOCKS_PER_CHUNK; b++)
        w->bounds[b] = DOUBT_UNBOUNDED;
    w->f = f;
    w->has_leftovers = h->mode == HEAL_ALL && joined_has_leftovers(s, h->key.pg);
    if (map_is_voter(pg, s->id.store))
        party_add(w, s->id.store, h->mode == HEAL_ALL || map_is_c1(pg, s->id.store));
    for (unsigned i = 0; i < pg->n; i++)
        party_add(w, pg->voters[i], true);
    for (unsigned i = 0; i < pg->n_next && h->mode == HEAL_ALL; i++)
        party_add(w, pg->next[i], true);
    f->shielded = true;
    r = heal_generations(w);
    f->shielded = shielded;
    fiber_release(f, mark);
    return r;
}
