/* SPDX-License-Identifier: Apache-2.0 */
/* Builds a round's table of block versions from the span's stripes and replicas, and finds out which are settled, idle or dead. */
#include "common/base/test_rules.h"
#include "common/base/work.h"
#include "storage/background/peer_health.h"
#include "storage/repair/look.h"
#include "storage/stripes/encode/encoder.h"

/* Returns the table's entry for @id, which is valid until the next one is added. Without @add, that may be NULL. */
static struct span_version *version_of(struct span_round *r, const struct block_version *id, bool add)
{
    uint32_t at = r->first[id->block], passed = 0;

    for (; at && block_version_cmp(&r->versions[at - 1].id, id) != 0; passed++)
        at = r->versions[at - 1].next;
    work_count(WORK_ITEMS, 1 + passed / 8);
    if (at || !add)
        return at ? &r->versions[at - 1] : NULL;
    if (r->n_versions == r->capacity) {
        r->capacity = MAX(2 * r->capacity, (uint32_t)BLOCKS_PER_CHUNK);
        r->versions = tc_realloc(r->versions, r->capacity * sizeof(*r->versions));
    }
    r->versions[r->n_versions++] = (struct span_version){.id = *id, .next = r->first[id->block]};
    r->first[id->block] = r->n_versions;
    return &r->versions[r->n_versions - 1];
}

/* ---- stripes ---- */

static bool is_higher(const struct span_stripe *a, const struct span_stripe *b)
{
    return stripe_id_cmp(a->listed.key.stripe, b->listed.key.stripe) > 0;
}

static void add_stripe(struct span_round *r, const struct listed_stripe *listed)
{
    const uint32_t n = listed->header.n_blocks;
    struct span_stripe *st = fiber_alloc(r->f, sizeof(*st), NULL), **at = &r->stripes;
    struct block_version *ids;
    size_t mark;

    st->listed = *listed;
    st->versions = fiber_alloc(r->f, n * sizeof(*st->versions), NULL);
    while (*at && is_higher(*at, st))
        at = &(*at)->next;
    st->next = *at;
    *at = st;
    mark = fiber_mark(r->f);
    ids = fiber_alloc(r->f, n * sizeof(*ids), NULL);
    stripe_header_versions(&listed->header, ids);
    for (uint32_t i = 0; i < n; i++) {
        struct span_version *v = version_of(r, &ids[i], true);

        if (!v->highest || !is_higher(v->highest, st))
            v->highest = st;
        st->versions[i] = (uint32_t)(v - r->versions);
        (void)fiber_yield(r->f);
    }
    fiber_release(r->f, mark);
}

static int survey_group(struct span_round *r, struct holder_group *g)
{
    struct fragment_key cursor = {.ino = r->ino, .span = r->span};
    struct stripe_page page = {.more = true};

    for (uint32_t i = 0; i < g->n; i++)
        g->of[i].status = peer_would_stall(r->s, g->of[i].store) ? -TC_E_UNREACHABLE : 0;
    while (page.more) {
        const int status = holders_list(g, &cursor, true, &page);

        if (status < 0)
            return status;
        for (const struct listed_stripe *st = page.items; st < page.items + page.n; st++) {
            r->last_number = MAX(r->last_number, st->key.stripe.number);
            if (st->header.k)
                add_stripe(r, st);
        }
    }
    /* A member may have, or be about to copy, a fragment that this round does not see. */
    for (uint32_t i = 0; i < g->n; i++) {
        round_repeat(r, g->of[i].gap || g->moving ? -TC_E_AGAIN : g->of[i].status);
        r->unlisted = r->unlisted || g->of[i].gap || g->of[i].status < 0;
    }
    return 0;
}

int survey_stripes(struct span_round *r)
{
    int status = 0;

    for (uint32_t i = 0; i < r->n_groups && status == 0; i++)
        status = survey_group(r, r->groups[i]);
    return status;
}

/* ---- replicas ---- */

static bool same_block(const struct chunk_block *a, const struct chunk_block *b)
{
    return a->kind == b->kind && a->vepoch == b->vepoch && a->vseq == b->vseq && (a->kind != RUN_DATA || a->sum == b->sum);
}

/* Whether a write quorum of each set has answered, and has @block at the place @b unless that is NULL. */
static bool quorum_has(const struct replica_answers *all, uint32_t b, const struct chunk_block *block)
{
    const struct map_pg *pg = &all->group;
    uint32_t c1 = 0, c2 = 0;

    for (uint32_t i = 0; i < all->n; i++) {
        if (all->of[i].status < 0 || (block && !same_block(&all->of[i].look.blocks[b], block)))
            continue;
        c1 += i < pg->n;
        for (uint32_t k = 0; k < pg->n_next; k++)
            c2 += pg->next[k] == all->of[i].store;
    }
    return c1 >= pg->quorums.w && (!pg->n_next || c2 >= pg->next_quorums.w);
}

/* Returns in how many seconds the data will be idle. An mtime far in the future was set by hand, and says nothing about activity. */
static uint64_t idle_in(const struct span_round *r, uint64_t mtime)
{
    const uint64_t now = (r->s->time_off + env_now(r->s->env)) / NS_PER_S, then = mtime / NS_PER_S;

    if (then > now)
        return then - now >= r->after_s ? 0 : r->after_s;
    return r->after_s - MIN(r->after_s, now - then);
}

static bool is_nearby(const struct storage_server *s, uint64_t store)
{
    const struct map_store *node = map_store(s->map, store);

    return store == s->id.store || (node && s->zone[0] && !strcmp(node->zone, s->zone));
}

/* Prefers a replica that agrees with a write quorum, and among those one that is @nearby, which saves network traffic. */
static void take_block(struct span_version *v, const struct replica_answer *a, uint32_t below, bool nearby)
{
    const uint32_t b = v->id.block % BLOCKS_PER_CHUNK;
    const struct chunk_block *block = &a->look.blocks[b];

    v->unsealed = v->unsealed || !block->stub || (v->stub && v->stub != block->stub);
    v->stub = block->stub ? block->stub : v->stub;
    if (!block->stub && (!v->replica || !v->settled || (v->replica_below == below && nearby))) {
        v->replica = a->store;
        v->replica_below = below;
    }
    if (v->settled)
        return;
    v->sum = block->sum;
    v->retained = below != 0;
    v->settled = quorum_has(a->all, b, block) || !TC_RULE(SETTLED);
}

static void take_answer(struct span_round *r, const struct replica_answer *a, uint32_t chunk, uint32_t below)
{
    const uint64_t wait_s = idle_in(r, a->look.pair.mtime);
    const bool nearby = is_nearby(r->s, a->store);

    if (all_zeros((const uint8_t *)a->look.blocks, sizeof a->look.blocks)) /* Most chunks of a small file's span do not exist. */
        return;
    for (uint32_t b = 0; b < BLOCKS_PER_CHUNK; b++) {
        const struct chunk_block *block = &a->look.blocks[b];
        const struct block_version id = {block->vepoch, block->vseq, chunk * BLOCKS_PER_CHUNK + b};
        const bool add = (r->migrates || block->stub) && r->n_versions < SPAN_VERSIONS_MAX;
        struct span_version *v = block->kind == RUN_DATA ? version_of(r, &id, add) : NULL;

        if (!v)
            continue;
        v->idle = v->settled ? v->idle : !wait_s;
        take_block(v, a, below, nearby);
        if (wait_s && !v->idle && !v->highest)
            r->idle_in_s = r->idle_in_s ? MIN(r->idle_in_s, wait_s) : wait_s;
    }
}

/* Adds the versions that the replicas have of a chunk, from the newest generation to the oldest. */
static int survey_chunk(struct span_round *r, uint32_t chunk)
{
    uint32_t below = 0;

    do {
        const size_t mark = fiber_mark(r->f);
        const struct replica_answers *all;
        const int status = look_at_replicas(r->f, r->s, r->ino, r->span * SPAN_CHUNKS + chunk, below, &all);
        uint32_t older = 0;

        if (status < 0)
            return status;
        if (!quorum_has(all, 0, NULL))
            round_repeat(r, -TC_E_QUORUM_LOST);
        for (const struct replica_answer *a = all->of; a < all->of + all->n; a++) {
            r->unheard = r->unheard || a->status < 0;
            if (a->status < 0)
                continue;
            take_answer(r, a, chunk, below);
            older = MAX(older, a->look.older);
            (void)fiber_yield(r->f);
        }
        below = !below || older < below ? older : 0;
        fiber_release(r->f, mark);
    } while (below);
    return 0;
}

/* Replicas may differ forever in older generations, which say nothing about the version, so those count as absent. */
static struct chunk_block answer_about(const struct replica_answer *a, const struct block_version *id)
{
    const struct chunk_block block = a->look.blocks[id->block % BLOCKS_PER_CHUNK];

    return block.kind != RUN_UNKNOWN && epoch_gen(block.vepoch) < epoch_gen(id->vepoch) ? (struct chunk_block){0} : block;
}

bool version_is_dead(const struct replica_answers *all, const struct block_version *id)
{
    const struct chunk_block first = answer_about(all->of, id);
    uint32_t agree = 0;

    if (all->group.n_next && TC_RULE(STABLE_GROUP))
        return false;
    for (const struct replica_answer *a = all->of; a < all->of + all->group.n; a++) {
        const struct chunk_block block = answer_about(a, id);

        if (a->status == 0 && block.kind != RUN_UNKNOWN && (block.vepoch != id->vepoch || block.vseq != id->vseq))
            agree += same_block(&block, &first) || !TC_RULE(ALL_REPLICAS);
    }
    return agree && (agree == all->group.n || !TC_RULE(ALL_REPLICAS));
}

/* Asks whether @first is dead, along with the other versions of its chunk and generation. */
static int judge(struct span_round *r, const struct block_version *first)
{
    const uint32_t chunk = first->block / BLOCKS_PER_CHUNK, gen = epoch_gen(first->vepoch);
    const size_t mark = fiber_mark(r->f);
    const struct replica_answers *all;
    const int status = look_at_replicas(r->f, r->s, r->ino, r->span * SPAN_CHUNKS + chunk, TC_RULE(OWN_GENERATION) ? gen + 1 : 0, &all);

    for (uint32_t b = chunk * BLOCKS_PER_CHUNK; status == 0 && b < (chunk + 1) * BLOCKS_PER_CHUNK; b++) {
        for (uint32_t at = r->first[b]; at; at = r->versions[at - 1].next) {
            struct span_version *v = &r->versions[at - 1];

            work_count(WORK_ITEMS, 1);
            if (epoch_gen(v->id.vepoch) != gen)
                continue;
            v->judged = true;
            v->dead = version_is_dead(all, &v->id);
        }
        (void)fiber_yield(r->f);
    }
    fiber_release(r->f, mark);
    return status;
}

int survey_replicas(struct span_round *r)
{
    int status = 0;

    for (uint32_t chunk = 0; chunk < SPAN_CHUNKS && status == 0; chunk++)
        status = survey_chunk(r, chunk);
    if (status == 0 && !TC_RULE(LIST_FIRST))
        status = survey_stripes(r);
    for (uint32_t i = 0; i < r->n_versions && status == 0; i++) {
        struct span_version *v = &r->versions[i];
        const bool alive = v->settled && (!v->retained || TC_RULE(OWN_GENERATION)); /* That saves the question. */

        if (!TC_RULE(LIST_FIRST) && !v->replica && !v->stub)
            v->dead = true;
        else if (v->highest && !alive && !v->judged && !r->paused)
            status = judge(r, &v->id);
        if (!v->settled && !v->dead && (v->highest || !v->retained))
            round_repeat(r, -TC_E_AGAIN);
        if (v->settled && !v->replica && r->rescue) { /* The read shows whether this node has the version. */
            v->replica = r->s->id.store;
            v->replica_below = epoch_gen(v->id.vepoch) + 1;
        }
        if (v->settled && !v->highest && !v->replica)
            round_repeat(r, r->unlisted || r->unheard ? -TC_E_AGAIN : -TC_E_NODATA);
        work_count(WORK_ITEMS, 1);
        status = status ? status : fiber_yield(r->f);
    }
    return status;
}
