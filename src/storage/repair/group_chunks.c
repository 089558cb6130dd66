/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Works through the chunks of a placement group that are due (see recovery_group.c). The group's fiber takes a turn for each chunk, or for
 * each batch of small ones, and passes it to a fiber that does the work. A chunk that fails stops further ones, but not those under way.
 */
#include "common/base/test_rules.h"
#include "storage/background/local_store.h"
#include "storage/background/turns.h"
#include "storage/chunks/chunk_digests.h"
#include "storage/repair/copy_batch.h"
#include "storage/repair/group_work.h"
#include "storage/repair/ino_check.h"

#define INOS_MAX 128      /* in one request, which the leader answers in one step */
#define CHECKS_AT_ONCE 4  /* Heartbeats and requests for the map wait behind them, and the writes of clients wait for the map. */
#define DROP_CHUNKS_MAX 4 /* of one group at once */
#define SPACE_POLL_NS (50 * NS_PER_MS)

/* ---- deleted inodes ---- */

/* Without a leader there is no limit, because the groups would wait for their timeouts one after another. */
static void checks_admit(struct recovery *r, const struct pg_work *running)
{
    unsigned sent = 0;

    for (const struct pg_work *w = r->works; w; w = w->next)
        sent += w->checking == CHECK_SENT;
    for (struct pg_work *w = r->works; w && (sent < CHECKS_AT_ONCE || r->leader_silent); w = w->next) {
        if (w->checking != CHECK_WAITING)
            continue;
        w->checking = CHECK_SENT;
        sent++;
        if (w != running)
            fiber_wake_soon(w->f);
    }
}

/* Asks the leader which of the chunks belong to deleted inodes. Without an answer, they are treated as live and are copied. */
static void find_dead(struct pg_work *w)
{
    const size_t mark = fiber_mark(w->f);

    for (struct due *d = w->chunks; d; fiber_release(w->f, mark)) {
        struct due *asked[INOS_MAX];
        uint64_t inos[INOS_MAX];
        struct ino_check_res res;
        uint32_t n = 0;
        int status;

        for (; d && n < INOS_MAX; d = d->hh.next) {
            inos[n] = d->key.ino;
            asked[n++] = d;
        }
        w->checking = CHECK_WAITING;
        checks_admit(w->r, w);
        while (w->checking == CHECK_WAITING)
            fiber_wait(w->f);
        status = ino_check(w->f, w->r->s, inos, n, &res);
        for (uint32_t i = 0; status == 0 && i < n; i++)
            asked[i]->dead = res.states.p[i] == INO_DEAD ? TC_RULE(GONE) : res.states.p[i] == INO_UNKNOWN && !TC_RULE(GONE_UNKNOWN);
        w->checking = CHECK_NONE;
        w->r->leader_silent = status == -TC_E_DEADLINE;
        checks_admit(w->r, w);
    }
}

/* ---- one chunk ---- */

static void due_settled(struct pg_work *w)
{
    ASSERT(w->n_due > 0 && w->r->n_due >= w->n_due);
    w->n_due--;
    w->r->n_due--;
}

static void due_end(struct pg_work *w, int status)
{
    if (status == -TC_E_UNKNOWN_BLOCK) {
        w->undecided = true;
    } else if (status < 0) {
        w->status = status;
    } else {
        due_settled(w);
        w->r->done++;
    }
}

/* Moves the chunk to the end of the queue, to be copied by itself. */
static void due_again(struct pg_work *w, struct due *d)
{
    d->batched = false;
    HASH_DEL(w->chunks, d);
    HASH_ADD(hh, w->chunks, key, sizeof(d->key), d);
    if (!w->next_due)
        w->next_due = d;
}

/* Every source that answered has listed the chunks of a batch, so the groups can share the load among them. */
static uint64_t batch_source(const struct pg_work *w)
{
    uint64_t stores[PG_VOTERS_MAX];
    uint32_t n = 0;

    for (uint32_t i = 0; i < w->n_sources; i++) {
        if (w->sources[i].status == 0)
            stores[n++] = w->sources[i].store;
    }
    ASSERT(n > 0);
    return stores[w->pg % n];
}

/* Copies @first together with the small chunks that follow it in the queue. */
static void copy_small(struct fiber *f, struct pg_work *w, struct due *first)
{
    struct copy_batch *b = fiber_alloc(f, sizeof(*b), NULL);
    uint32_t blocks = 0;

    b->s = w->r->s;
    b->source = batch_source(w);
    b->pg_epoch = w->epoch;
    for (struct due *d = first; d && d->batched && blocks + copy_cost(d->blocks) <= COPY_BATCH_BLOCKS; d = d->hh.next) {
        w->next_due = d->hh.next;
        if (d->dead) {
            due_settled(w);
            continue;
        }
        b->items[b->n++] = (struct copy_item){.key = d->key, .digest = d->digest, .blocks = d->blocks, .owner = d};
        blocks += copy_cost(d->blocks);
    }
    counts_copy(b->s, true, false);
    copy_batch_run(f, b);
    for (uint32_t i = 0; i < b->n; i++) {
        if (b->items[i].copied)
            due_end(w, 0);
        else
            due_again(w, b->items[i].owner);
        b->s->stats.copied += b->items[i].copied;
    }
    counts_copy(b->s, false, false);
}

static void copy(struct fiber *f, struct pg_work *w, const struct due *d)
{
    struct storage_server *s = w->r->s;
    struct heal h = {.s = s, .key = d->key, .mode = HEAL_LOCAL, .unsettled = map_is_c1(&s->map->pgs[w->pg], s->id.store)};
    int status;

    counts_copy(s, true, false);
    status = heal_chunk(f, &h);
    counts_copy(s, false, status == 0);
    due_end(w, status);
}

static void verify(struct fiber *f, struct pg_work *w, struct due *d)
{
    const int intact = verify_chunk(f, w->r->s, d->key);

    d->unread = false;
    if (intact < 0 || (intact && !d->differ))
        due_end(w, MIN(intact, 0));
    else
        due_again(w, d);
}

/* A node that rejoins must not wait for a member that is down, so it asks those that have listed the chunk's range. */
static void purge(struct fiber *f, struct pg_work *w, const struct due *d)
{
    const struct map_pg *pg = &w->r->s->map->pgs[w->pg];
    struct retire retire = {.s = w->r->s, .key = d->key, .one_suffices = w->kind == WORK_SHED};

    ASSERT(w->kind == WORK_DROP || w->n_sources == pg->n);
    for (unsigned i = 0; i < pg->n; i++) {
        if (w->kind == WORK_DROP || w->sources[i].status == 0)
            retire.members[retire.n_members++] = pg->voters[i];
    }
    due_end(w, former_remove_chunk(f, &retire));
}

struct chunk_start {
    struct pg_work *w;
    struct turn *turn;
};

/* Takes the next chunk that is due. The argument is valid only until the first wait. */
static int settle_chunk(struct fiber *f, void *arg)
{
    const struct chunk_start *start = arg;
    struct pg_work *w = start->w;
    struct due *d = w->next_due;
    const bool purging = w->kind == WORK_DROP || w->kind == WORK_SHED;

    ASSERT(!work_is_stale(w));
    (void)fiber_hold(f, turn_end, start->turn);
    w->next_due = d->hh.next;
    w->healing++;
    w->r->healing += w->kind != WORK_DROP;
    if (purging && !d->dead && TC_RULE(RETIRE))
        purge(f, w, d);
    else if (purging || d->dead)
        due_end(w, local_drop(f, w->r->s, d->key));
    else if (d->unread)
        verify(f, w, d);
    else if (d->batched)
        copy_small(f, w, d);
    else
        copy(f, w, d);
    fiber_release(f, 0);
    ASSERT(w->healing > 0 && (w->kind == WORK_DROP || w->r->healing >= w->healing));
    w->healing--;
    w->r->healing -= w->kind != WORK_DROP;
    fiber_wake(w->f); /* This may end the work, and free it. */
    return 0;
}

/* ---- all chunks ---- */

/*
 * Replicas trim at different times, so a chunk that was trimmed here may differ only by garbage that a peer still has. Copying that back
 * is harmless but wastes space, and quick comparisons are frequent enough to make it common.
 */
static bool left_to_full_comparison(const struct recovery *r, const struct due *d)
{
    return r->pgs[d->key.pg].quick && chunk_store_trimmed_since(r->s->cs, &d->key, r->full_changes);
}

/*
 * A comparison has nothing to copy for a chunk of which no replica stores a block, and that is corrupt on each that has it. Only its repair
 * can settle that, and a sparse file in a gap has such a chunk for each hole (PROTOCOL 4.15).
 */
static bool left_to_repair(const struct pg_work *w, const struct due *d)
{
    return w->kind == WORK_COMPARE && d->local && !d->usable && !d->dead;
}

/* Passes over the chunks that need no turn. Returns whether there is one to start. */
static bool find_next(struct pg_work *w)
{
    if (w->status == 0 && work_is_stale(w))
        w->status = -TC_E_STALE_EPOCH;
    if (w->status == 0 && recovery_spares_space(w->r, w->pg, w->kind, 0))
        w->status = -TC_E_NOSPC;
    for (; w->status == 0 && w->next_due; w->next_due = w->next_due->hh.next) {
        const struct due *d = w->next_due;

        if (!(d->dead && !d->local) && !left_to_repair(w, d)) { /* The former is never copied (PROTOCOL 5.4). */
            if (!left_to_full_comparison(w->r, d))
                return true;
            recovery_note_unsettled(w->r, w->pg);
        }
        due_settled(w);
    }
    return false;
}

/* Whether the chunks that are under way must end before another one starts. */
static bool is_saturated(const struct pg_work *w)
{
    return (w->kind == WORK_DROP && w->healing >= DROP_CHUNKS_MAX) ||
           recovery_spares_space(w->r, w->pg, w->kind, (uint64_t)w->r->healing * CHUNK_SIZE);
}

/* Writes may be waiting for stale data to be purged, so that work always gets one turn. */
static enum turn_kind turn_kind_of(const struct pg_work *w)
{
    return w->kind == WORK_DROP ? TURN_DROP : w->kind == WORK_SHED && !w->healing ? TURN_COPY_NOW : TURN_COPY;
}

struct turn_wish {
    struct pg_work *w;
    enum turn_kind kind;
};

static bool wish_is_outdated(void *arg)
{
    const struct turn_wish *wish = arg;

    return !find_next(wish->w) || is_saturated(wish->w) || turn_kind_of(wish->w) != wish->kind;
}

static void start_next(struct pg_work *w)
{
    struct turn_wish wish = {w, turn_kind_of(w)};
    struct chunk_start start = {w, turn_await(w->f, w->r->s, wish.kind, w->serial, wish_is_outdated, &wish)};

    if (start.turn && fiber_start(w->f->set, settle_chunk, &start) < 0) {
        turn_end(start.turn);
        w->status = -TC_E_NOMEM;
    }
}

static int batches_first(const struct due *a, const struct due *b)
{
    return b->batched - a->batched;
}

int group_settle_chunks(struct pg_work *w)
{
    HASH_SORT(w->chunks, batches_first);
    w->n_due += HASH_COUNT(w->chunks);
    w->r->n_due += HASH_COUNT(w->chunks);
    w->next_due = w->chunks;
    if (w->kind != WORK_SHED)
        find_dead(w);
    for (;;) {
        const bool any = find_next(w);

        if (!any && !w->healing)
            return w->status;
        if (!any)
            fiber_wait(w->f);
        else if (is_saturated(w))
            (void)fiber_wait_until(w->f, env_now(w->f->env) + SPACE_POLL_NS);
        else
            start_next(w);
    }
}
