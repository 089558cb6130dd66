/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One chunk brought up to date: look, fetch, write (the last two: heal_move.c).
 *
 *   LOOK ──► FETCH ──► WRITE ──► DONE      suspended in LOOK, FETCH, WRITE (answers of this store and of peers)
 *     ▲ └──────┴── error ┴─┬────────▲
 *     └── older generation ┘
 *
 * First the newest versions are compared, then what is hidden under them for snapshots, generation by generation: of each,
 * what a store has newest below it, wherever that lies (PROTOCOL 13). Mostly there is no such, and one look is all.
 *
 * LOOK asks every source for versions, FETCH takes the newest of every block that some target lacks from one that has
 * it, WRITE brings it to the targets, as a repair: a target keeps what is newer. HEAL_LOCAL: a read quorum of C1 is
 * looked at, this store is the target (backfill, rejoin: PROTOCOL 6.3). HEAL_ALL: all voters of both sets are looked at
 * and are targets, and one that does not answer fails it (reconciliation: PROTOCOL 3.6 b).
 *
 * heal_judge.c decides what to copy. Lost blocks that this node has to know of are recorded after WRITE, in the state RECORD. A block
 * that cannot be decided yet is left, and fails the chunk when all others are done. Refuted versions are forgotten before WRITE, in the
 * state FORGET.
 */
#include "common/base/log.h"
#include "common/base/test_rules.h"
#include "storage/background/peer_health.h"
#include "storage/repair/heal_int.h"

#define TRIES_MAX 4
#define HURRY_NS (100 * NS_PER_MS) /* for the last, when a quorum has answered */

/* ---- the end ---------------------------------------------------------------------------------------------- */

static void forget_data(struct heal_work *w)
{
    for (uint32_t i = 0; i < w->n; i++) {
        struct party *p = &w->parties[i];

        p->payload = buf_unref(p->payload);
        p->outgoing = buf_unref(p->outgoing);
        free(p->reads);
        free(p->writes);
        p->reads = NULL;
        p->writes = NULL;
    }
    memset(w->data, 0, sizeof w->data);
}

static void work_free(struct heal_work *w)
{
    for (uint32_t i = 0; i < w->n; i++) {
        struct party *p = &w->parties[i];

        look_cancel(w->s, &p->look);
        rpc_cancel(&p->call);
        if (p->self) {
            env_defer_cancel(w->s->env, &p->read.task);
            env_defer_cancel(w->s->env, &p->write.task);
        }
    }
    env_defer_cancel(w->s->env, &w->task);
    forget_data(w);
    free(w);
}

static void finish(struct heal_work *w, int status)
{
    struct heal *h = w->h;

    work_free(w);
    h->work = NULL;
    h->done(h, status);
}

/* A quorum can do without one that is hung. */
static void look_hurry(struct heal_work *w)
{
    uint32_t ok = 0;

    for (uint32_t i = 0; i < w->n; i++)
        ok += w->parties[i].source && !w->parties[i].asked && w->parties[i].status == 0;
    for (uint32_t i = 0; i < w->n && ok >= w->need; i++)
        rpc_hurry(&w->parties[i].look.call, HURRY_NS);
}

/* Sources that were heard suffice: those that were not are left alone. */
static bool look_enough(struct heal_work *w)
{
    uint32_t ok = 0;

    for (uint32_t i = 0; i < w->n; i++) {
        struct rpc_link *l = w->parties[i].self ? NULL : server_peer(w->s, w->parties[i].store);

        ok += w->parties[i].source && (w->parties[i].self || (l && !peer_link_is_silent(l, SILENCE_BRIEF)));
    }
    return w->h->mode == HEAL_LOCAL && ok >= w->need;
}

/* A party has answered, or will not. */
void heal_party_done(struct party *p, int status)
{
    struct heal_work *w = p->w;

    p->asked = false;
    p->status = status;
    ASSERT(w->left > 0 && status <= 0);
    if (--w->left == 0)
        env_defer(w->s->env, &w->task);
    else if (w->state == LOOK && w->h->mode == HEAL_LOCAL)
        look_hurry(w);
}

/* ---- looking -------------------------------------------------------------------------------------------------- */

static void looked(struct look *l, int status)
{
    heal_party_done(container_of(l, struct party, look), status);
}

struct read_item heal_item_of(const struct heal_work *w, uint32_t first, uint32_t count, bool data)
{
    const struct chunk_key *k = &w->h->key;

    return (struct read_item){.pg = k->pg, .pg_epoch = w->pg_epoch, .ino = k->ino, .index = k->index, .gen = k->gen,
                              .first = first, .count = count, .data = data, .below = w->below, .stubs = true};
}

static void look_one(struct party *p, bool enough)
{
    struct heal_work *w = p->w;
    const struct look_query q = {.key = w->h->key, .pg_epoch = w->pg_epoch, .barrier = w->barrier, .below = w->below};
    const struct rpc_link *dispensable = enough && !p->self ? server_peer(w->s, p->store) : NULL;
    int r;

    w->left++;
    p->asked = true;
    p->look.done = looked;
    r = dispensable && peer_link_is_silent(dispensable, SILENCE_BRIEF) ? -TC_E_UNREACHABLE : look_start(w->s, &p->look, p->store, &q);
    if (r < 0)
        heal_party_done(p, r);
}

static void look(struct heal_work *w)
{
    bool enough = look_enough(w);

    forget_data(w);
    w->state = LOOK;
    w->left = 1;
    for (uint32_t i = 0; i < w->n; i++) {
        w->parties[i].status = 0;
        w->parties[i].asked = true; /* nobody has answered yet */
    }
    for (uint32_t i = 0; i < w->n; i++)
        look_one(&w->parties[i], enough);
    if (--w->left == 0)
        env_defer(w->s->env, &w->task);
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

static void record_loss(struct heal_work *w)
{
    if (w->s->map->pgs[w->h->key.pg].epoch != w->pg_epoch)
        finish(w, -TC_E_STALE_EPOCH);
    else
        heal_record(w);
}

/* One generation is the same everywhere it should be: now what is under it. */
static void pass_end(struct heal_work *w)
{
    uint32_t next = TC_RULE(ALL_GENERATIONS) ? hidden_below(w) : 0;

    for (uint32_t b = 0; b < BLOCKS_PER_CHUNK; b++) {
        if (!w->skipped[b] && w->newest[b].vepoch && w->newest[b].vepoch >= w->h->from_epoch)
            w->bounds[b] = epoch_gen(w->newest[b].vepoch);
    }
    if (next) {
        w->below = next;
        w->tries = 0;
        w->looked_again = false;
        look(w);
        return;
    }
    if (w->doubts && !w->unsure) {
        w->doubts = false;
        w->records = w->record.history = true;
        memcpy(w->record.bounds, w->bounds, sizeof w->bounds);
        record_loss(w);
        return;
    }
    if (!w->unsure && !w->in_doubt && !w->h->from_epoch && !w->h->only_gives &&
        map_is_voter(&w->s->map->pgs[w->h->key.pg], w->s->id.store))
        chunk_store_compared(w->s->cs, &w->h->key);
    finish(w, w->unsure ? -TC_E_UNKNOWN_BLOCK : 0);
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

/* The intact blocks of one generation are where they should be. */
static void copies_done(struct heal_work *w)
{
    if (w->records) {
        record_loss(w);
    } else if (w->h->mode == HEAL_ALL && w->state == WRITE && !w->looked_again) {
        w->looked_again = true; /* A repair may have replaced the source's version while the others still lacked it (PROTOCOL 3.6 b). */
        look(w);
    } else {
        pass_end(w);
    }
}

static bool any_lacks(const struct heal_work *w)
{
    bool any = false;

    for (uint32_t i = 0; i < w->n; i++)
        any = any || w->parties[i].lacks_any;
    return any;
}

static void store_results(struct heal_work *w)
{
    if (any_lacks(w) && source_has_left(w)) {
        finish(w, -TC_E_STALE_EPOCH);
        return;
    }
    if (!w->below && map_is_voter(&w->s->map->pgs[w->h->key.pg], w->s->id.store))
        chunk_store_absent(w->s->cs, &w->h->key, w->absent);
    if (any_lacks(w))
        heal_spread(w);
    else
        copies_done(w);
}

static void forgotten(void *party, int status)
{
    heal_party_done(party, status);
}

/*
 * Runs when what replaces the refuted versions is at hand. The node votes for it only once they are durably forgotten, or a crash could
 * bring them back after a reconciliation.
 */
static void forget_refuted(struct heal_work *w)
{
    int r;

    if (!w->refutes) {
        store_results(w);
        return;
    }
    ASSERT(!w->h->idle || (w->h->mode == HEAL_LOCAL && !w->h->unsettled && w->parties[0].self));
    w->state = FORGET;
    w->left = 1;
    r = w->h->idle ? chunk_store_forget(w->s->cs, &w->h->key, w->refuted, forgotten, &w->parties[0]) : -TC_E_AGAIN;
    if (r < 0)
        finish(w, r);
}

/* Everything that was asked has answered. */
static void step(struct env_task *t)
{
    struct heal_work *w = container_of(t, struct heal_work, task);
    int r;

    ASSERT(w->left == 0 && w->h->work == w);
    switch (w->state) {
    case LOOK:
        r = w->status < 0 ? w->status : heal_judge(w);
        if (r < 0)
            finish(w, r);
        else if (any_lacks(w))
            heal_fetch(w);
        else
            forget_refuted(w);
        return;
    case FETCH:
        r = 0;
        for (uint32_t i = 0; i < w->n; i++) {
            if (w->parties[i].gives_any && w->parties[i].status < 0)
                r = w->parties[i].status;
        }
        if (r < 0 && ++w->tries < TRIES_MAX)
            look(w); /* it changed meanwhile, or a source went away */
        else if (r < 0)
            finish(w, r);
        else if (source_has_left(w))
            finish(w, -TC_E_STALE_EPOCH);
        else
            forget_refuted(w);
        return;
    case FORGET:
        if (w->parties[0].status < 0)
            finish(w, w->parties[0].status);
        else
            store_results(w);
        return;
    case WRITE:
        r = 0;
        for (uint32_t i = 0; i < w->n; i++) {
            if (w->parties[i].lacks_any && w->parties[i].status < 0)
                r = w->parties[i].status;
        }
        if (r < 0)
            finish(w, w->h->mode == HEAL_ALL ? -TC_E_QUORUM_LOST : r);
        else
            copies_done(w);
        return;
    case RECORD:
        if (w->parties[0].status < 0)
            finish(w, w->parties[0].status);
        else
            pass_end(w);
        return;
    }
}

static void party_add(struct heal_work *w, uint64_t store, bool source)
{
    bool self = store == w->s->id.store;

    for (uint32_t i = 0; i < w->n; i++) {
        if (w->parties[i].store == store)
            return;
    }
    w->parties[w->n++] = (struct party){.w = w, .store = store, .self = self, .source = source,
                                        .votes = map_is_c1(&w->s->map->pgs[w->h->key.pg], store),
                                        .target = w->h->mode == HEAL_ALL || self};
}

void heal_start(struct heal *h)
{
    struct storage_server *s = h->s;
    const struct map_pg *pg = &s->map->pgs[h->key.pg];
    struct heal_work *w = tc_calloc(1, sizeof(*w) + ((size_t)pg->n + pg->n_next) * sizeof(struct party));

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
    w->task.fn = step;
    h->work = w;
    if (h->mode == HEAL_ALL && joined_has_leftovers(s, h->key.pg))
        w->status = -TC_E_QUORUM_LOST; /* what is here is no vote yet */
    if (map_is_voter(pg, s->id.store))
        party_add(w, s->id.store, h->mode == HEAL_ALL || map_is_c1(pg, s->id.store));
    for (unsigned i = 0; i < pg->n; i++)
        party_add(w, pg->voters[i], true);
    for (unsigned i = 0; i < pg->n_next && h->mode == HEAL_ALL; i++)
        party_add(w, pg->next[i], true);
    look(w);
}

static void on_healed(struct heal *h, int status)
{
    fiber_complete(h->arg, status, (struct fiber_reply){0});
}

static void heal_free(void *h)
{
    heal_cancel(h);
    free(h);
}

int heal_and_wait(struct fiber *f, struct heal how)
{
    struct heal *h = fiber_hold(f, heal_free, tc_malloc(sizeof(*h)));

    *h = how;
    h->done = on_healed;
    h->arg = f;
    heal_start(h);
    return fiber_await(f);
}

bool heal_is_recording(const struct heal *h)
{
    return h->work && h->work->state == RECORD;
}

void heal_cancel(struct heal *h)
{
    struct heal_work *w = h->work;

    if (!w)
        return;
    h->work = NULL;
    work_free(w);
}
