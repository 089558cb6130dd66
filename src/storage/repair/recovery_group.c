/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Rebuilds, compares or purges this node's replica of one placement group (PG), on behalf of the scheduler in recovery.c.
 *
 *   RECENT ──► LISTING ──► CHECKING ──► HEALING ──► done
 *      │          ▲           ▲            │
 *      └──────────┼───────────┘            │
 *                 └────── next range ──────┘
 *
 * RECENT, for comparisons only, tries to find the differences among the chunks that changed last (compare_recent.c). LISTING takes a page
 * of the manifest, the sorted list of chunks with their digests, from a quorum of the current replicas (C1 in the map) and from this node.
 * The chunks whose digests are not equal everywhere are "due" for work. CHECKING asks the leader which of their inodes are deleted. HEALING
 * deletes the chunks of those inodes unless a snapshot needs them. It copies the others to this node, the small ones in batches, and does
 * fewer at once while clients are being served (pace.h).
 *
 * If a member that is leaving the PG has answered, a rebuild also reads the chunks that this node already has (verify.h). A purge passes
 * chunks to recovery_former.c: all of a PG that this node has left (WORK_DROP), or those that differ in one that it rejoins (WORK_SHED,
 * which skips CHECKING). A quick comparison never lists. The work ends with an error if the PG's epoch changes, a quorum is missing or
 * space is short.
 *
 * These steps are repeated for one range of keys after another, so the memory needed does not depend on the size of a PG. A range ends with
 * the page that ends first: up to there, every list is complete.
 */
#include "common/base/test_rules.h"
#include "storage/background/peer_health.h"
#include "storage/chunks/chunk_digests.h"
#include "storage/chunks/chunk_file_gaps.h"
#include "storage/chunks/chunk_gaps.h"
#include "storage/repair/copy_batch.h"
#include "storage/repair/ino_check.h"
#include "storage/repair/recovery_int.h"
#include "storage/stripes/stripes.h"

#define PAGE_MAX 1024
#define CALL_NS (5 * NS_PER_S)
#define INOS_MAX 128     /* in one request, which the leader answers in one step */
#define CHECKS_AT_ONCE 4 /* Heartbeats and requests for the map wait behind them, and the writes of clients wait for the map. */
#define DROP_CHUNKS_MAX 4 /* of one group at once */
#define QUICK_CHANGES_MAX 64u /* of each replica, that a quick comparison looks at */

enum work_state { RECENT, LISTING, CHECKING, HEALING };

struct due_work { /* only while the chunk is being copied or dropped */
    uint64_t begun;
    struct heal heal;
    struct verify verify;
    struct removal removal;
    struct chunk_drop_op drop;
    struct copy_batch *batch; /* of which this chunk is the first */
};

struct due {
    struct chunk_key key;
    UT_hash_handle hh;
    uint64_t digest;
    uint32_t seen;   /* sources that have it with this digest */
    uint16_t blocks; /* of stored data */
    bool batched;    /* The chunk can be copied in a batch. */
    bool local;      /* this node has some version of the chunk */
    bool differ;
    bool usable;     /* Some replica has listed it intact, or with stored blocks. */
    bool dead;
    bool unread;     /* The local replica has to be read before the index is believed. */
    struct due_work *work;
    struct pg_work *w;
};

struct source {
    struct pg_work *w;
    struct rpc_call call;
    uint64_t store;
    uint64_t gaps_from; /* the inode from which the page's file gaps are still to be fetched */
    bool done;
    int status;
};

struct pg_work {
    struct recovery *r;
    struct pg_work *prev, *next;
    uint64_t pg, epoch, map_epoch;
    enum group_work kind;
    enum work_state state;
    struct recent_check recent;
    struct source sources[PG_VOTERS_MAX];
    uint32_t n_sources, left;
    struct chunk_key after, last; /* the current range of keys: after @after, up to and including @last */
    bool resume, more;            /* whether there is an @after, and a @last */
    bool local_done;
    bool inherited; /* A file gap was added during the listing of the current range. */
    bool verifying; /* the local chunks of the current range */
    struct due *chunks; /* a hash table, in order of arrival */
    struct due *next_due, *check_from;
    uint32_t n_due, healing;
    int status;
    bool undecided; /* A corrupt block waits for another replica. That fails the work, but only after all other chunks are copied. */
    enum { CHECK_NONE, CHECK_WAITING, CHECK_SENT } checking;
    struct rpc_call check;
    struct due *checked[INOS_MAX];
    uint32_t n_checked;
    struct env_task task;
};

static void work_step(struct pg_work *w);
static void range_start(struct pg_work *w);

/* ---- ending the work on a PG ---- */

static void chunks_free(struct pg_work *w)
{
    struct due *d, *tmp;

    HASH_ITER(hh, w->chunks, d, tmp) {
        HASH_DEL(w->chunks, d); // NOLINT(clang-analyzer-unix.Malloc): it does not follow uthash
        if (d->work && d->work->heal.work) {
            counts_copy(w->r->s, false, false);
            heal_cancel(&d->work->heal);
        }
        if (d->work && d->work->batch) {
            counts_copy(w->r->s, false, false);
            copy_batch_free(d->work->batch);
        }
        if (d->work) {
            verify_cancel(&d->work->verify);
            retire_cancel(&d->work->removal.retire);
        }
        free(d->work);
        free(d);
    }
}

static void work_free(struct pg_work *w)
{
    for (uint32_t i = 0; i < w->n_sources; i++)
        rpc_cancel(&w->sources[i].call);
    rpc_cancel(&w->check);
    recent_check_cancel(&w->recent);
    env_defer_cancel(w->r->s->env, &w->task);
    chunks_free(w);
    DL_DELETE(w->r->works, w);
    ASSERT(w->r->n_running > 0 && w->r->n_due >= w->n_due);
    w->r->n_running--;
    w->r->n_dropping -= w->kind == WORK_DROP;
    w->r->n_due -= w->n_due;
    free(w);
}

static void work_end(struct pg_work *w, int status)
{
    struct recovery *r = w->r;
    uint64_t pg = w->pg, epoch = w->epoch;
    enum group_work kind = w->kind;

    ASSERT(w->healing == 0 && (status < 0 || w->n_due == 0)); /* The chunk store may still refer to a chunk that is under way. */
    work_free(w);
    recovery_group_done(r, pg, epoch, kind, status);
}

/* ---- listing ------------------------------------------------------------------------------------------------------ */

static struct due *due_at(struct pg_work *w, const struct chunk_key *key)
{
    struct due *d;

    HASH_FIND(hh, w->chunks, key, sizeof(*key), d);
    if (d)
        return d;
    d = tc_calloc(1, sizeof(*d));
    d->key = *key;
    d->w = w;
    HASH_ADD(hh, w->chunks, key, sizeof(d->key), d);
    return d;
}

static bool beyond_range(const struct pg_work *w, const struct chunk_key *key)
{
    return w->more && chunk_key_cmp(key, &w->last) > 0;
}

/* A list continues after @key, so the current range ends there at the latest. */
static void range_end(struct pg_work *w, const struct chunk_key *key)
{
    if (!beyond_range(w, key))
        w->last = *key;
    w->more = true;
}

static void see(struct pg_work *w, const struct chunk_key *key, uint64_t digest, uint32_t blocks, bool local)
{
    struct due *d;

    if (beyond_range(w, key))
        return;
    d = due_at(w, key);
    if (!d->seen && !d->local)
        d->digest = digest;
    d->differ = d->differ || d->digest != digest || !digest; /* 0 means that the replica is corrupt. */
    d->usable = d->usable || digest || blocks;
    d->blocks = (uint16_t)blocks;
    d->batched = blocks <= COPY_CHUNK_BLOCKS && (blocks || layout_count(w->r->s->map->classes));
    d->seen += !local;
    d->local = d->local || local;
}

/* Once a quorum has answered, a hung replica must not hold up the work. */
static void sources_hurry(struct pg_work *w)
{
    const struct map *m = w->r->s->map;
    uint32_t ok = map_is_c1(&m->pgs[w->pg], w->r->s->id.store);

    for (uint32_t i = 0; i < w->n_sources; i++)
        ok += w->sources[i].done && w->sources[i].status == 0;
    for (uint32_t i = 0; i < w->n_sources && ok >= map_read_quorum(&m->pgs[w->pg]); i++)
        rpc_hurry(&w->sources[i].call, COMPARE_HURRY_NS);
}

static void source_ask(struct source *src, bool enough);

/* A replica that has to copy takes over its sources' file gaps, as it would record each of their lost chunks (PROTOCOL 4.15). */
static int inherit_gaps(struct source *src, const struct manifest_res *res)
{
    struct pg_work *w = src->w;

    if (res->gaps_next && res->gaps_next <= src->gaps_from)
        return -TC_E_BAD_MESSAGE;
    for (const struct file_gap *gap = res->gaps.items; gap < res->gaps.items + res->gaps.n; gap++) {
        const int r = gap->first <= gap->last ? chunk_store_file_gap_add(w->r->s->cs, w->pg, *gap) : -TC_E_BAD_MESSAGE;

        if (r < 0)
            return r;
        w->inherited = w->inherited || r > 0;
    }
    src->gaps_from = res->gaps_next;
    return 0;
}

static void source_on_page(struct rpc_call *c, const struct rpc_reply *reply)
{
    struct source *src = container_of(c, struct source, call);
    struct pg_work *w = src->w;
    struct wire_arena a = {0};
    struct manifest_res res;
    int status = reply->status;

    if (w->r->s->closing)
        return;
    if (status == 0)
        status = wire_decode(reply->body, &manifest_res_schema, &a, &res);
    if (status == 0 && (res.pg_epoch != w->epoch || (!res.eof && !res.items.n)))
        status = -TC_E_STALE_EPOCH;
    if (status == 0 && w->kind == WORK_BACKFILL)
        status = inherit_gaps(src, &res);
    if (status == 0 && w->kind == WORK_BACKFILL && res.gaps_next) {
        wire_arena_fini(&a);
        source_ask(src, false);
        work_step(w);
        return;
    }
    for (uint32_t i = 0; status == 0 && i < res.items.n; i++) {
        const struct manifest_item *it = &res.items.items[i];
        struct chunk_key key = {w->pg, it->ino, it->index, it->gen};

        see(w, &key, it->digest, it->blocks, false);
        if (!res.eof && i + 1 == res.items.n)
            range_end(w, &key);
    }
    src->status = status;
    src->done = true;
    wire_arena_fini(&a);
    w->left--;
    sources_hurry(w);
    work_step(w);
}

static void source_ask(struct source *src, bool enough)
{
    struct pg_work *w = src->w;
    struct manifest_req req = {.barrier = w->map_epoch, .pg = w->pg, .pg_epoch = w->epoch, .max = w->r->page,
                               .after_ino = w->after.ino, .after_index = w->after.index,
                               .after_gen = w->after.gen, .resume = w->resume, .store = src->store, .gaps_from = src->gaps_from};
    struct rpc_link *l = server_peer(w->r->s, src->store);

    if (!l || (enough && peer_link_is_silent(l, SILENCE_BRIEF))) {
        src->status = -TC_E_UNREACHABLE;
        src->done = true;
        w->left--;
        return;
    }
    src->call.done = source_on_page;
    rpc_call(l, &src->call, MSG_MANIFEST, &manifest_req_schema, &req, NULL, CALL_NS);
}

/* Lists this node's own page. */
static void list_local(struct pg_work *w)
{
    struct storage_server *s = w->r->s;
    struct chunk_digest *d = tc_calloc(w->r->page, sizeof(*d));
    uint32_t n = w->r->page;
    bool eof;
    int r = chunk_store_manifest(s->cs, w->pg, w->resume ? &w->after : NULL, d, &n, &eof);

    if (r == 0 && w->kind == WORK_BACKFILL && chunk_store_gap(s->cs, w->pg).rows.any) /* This listing is no vote (PROTOCOL 4.15). */
        r = -TC_E_UNKNOWN_BLOCK;
    for (uint32_t i = 0; r == 0 && i < n; i++) {
        if (d[i].damaged)
            scrub_damaged(s, &d[i].key);
        if (w->kind == WORK_SHED && d[i].blocks)
            finder_note_kept(s, &d[i].key);
        see(w, &d[i].key, d[i].damaged ? 0 : d[i].digest, d[i].damaged ? d[i].blocks : 0, true);
    }
    if (r < 0)
        w->status = r;
    else if (!eof)
        range_end(w, &d[n - 1].key);
    w->local_done = true;
    free(d);
}

static void work_task(struct env_task *t)
{
    struct pg_work *w = container_of(t, struct pg_work, task);

    if (w->state == LISTING && !w->local_done) {
        list_local(w);
        w->left--;
    }
    work_step(w);
}

uint32_t heal_sources(const struct map_pg *pg)
{
    return TC_RULE(BACKFILL_QUORUM) ? map_read_quorum(pg) : 1;
}

static int batches_first(const struct due *a, const struct due *b)
{
    return b->batched - a->batched;
}

/* The chunks in the hash table are due. */
static void dues_begin(struct pg_work *w)
{
    HASH_SORT(w->chunks, batches_first);
    w->n_due += HASH_COUNT(w->chunks);
    w->r->n_due += HASH_COUNT(w->chunks);
    w->next_due = w->check_from = w->chunks;
    w->state = w->kind == WORK_SHED ? HEALING : CHECKING;
    env_defer(w->r->s->env, &w->task);
}

/* Only then is there redundancy to lose, so a rebuild after a failure reads nothing extra (PROTOCOL 6.12). */
static bool leaver_has_answered(const struct pg_work *w)
{
    const struct map_pg *pg = &w->r->s->map->pgs[w->pg];

    for (uint32_t i = 0; i < w->n_sources; i++) {
        bool stays = false;

        for (unsigned k = 0; k < pg->n_next; k++)
            stays = stays || pg->next[k] == w->sources[i].store;
        if (!stays && w->sources[i].status == 0)
            return true;
    }
    return false;
}

static int listing_end(struct pg_work *w)
{
    const struct map_pg *pg = &w->r->s->map->pgs[w->pg];
    uint32_t ok = map_is_c1(pg, w->r->s->id.store), answered = 0;
    struct due *d, *tmp;

    for (uint32_t i = 0; i < w->n_sources; i++)
        answered += w->sources[i].status == 0;
    ok += answered;
    if (w->status < 0)
        return w->status;
    if (w->kind != WORK_DROP && ok < heal_sources(pg))
        return -TC_E_NO_QUORUM;
    if (w->kind == WORK_DROP && w->chunks && former_must_stay(w->r, pg))
        return -TC_E_BUSY;
    w->verifying = w->kind == WORK_BACKFILL && leaver_has_answered(w) && TC_RULE(VERIFY_STAYING);
    HASH_ITER(hh, w->chunks, d, tmp) {
        bool same = d->local && !d->differ && d->seen == answered;
        bool due = w->kind == WORK_DROP || (!same && (w->kind != WORK_SHED || d->local));

        if (d->local || d->differ || d->seen != answered)
            d->batched = false;
        d->differ = !same;
        d->unread = w->verifying && d->local && !recovery_has_verified(w->r->s, &d->key);
        if ((due || d->unread) && !beyond_range(w, &d->key))
            continue;
        HASH_DEL(w->chunks, d);
        free(d);
    }
    dues_begin(w);
    return 0;
}

/* ---- deleted inodes ---- */

static void checks_send(struct recovery *r);

static void check_on_reply(struct rpc_call *c, const struct rpc_reply *reply)
{
    struct pg_work *w = container_of(c, struct pg_work, check);
    struct wire_arena a = {0};
    struct ino_check_res res;

    if (w->r->s->closing)
        return;
    if (ino_check_decode(reply, w->n_checked, &a, &res)) {
        for (uint32_t i = 0; i < w->n_checked; i++)
            w->checked[i]->dead = res.states.p[i] == INO_DEAD ? TC_RULE(GONE) : res.states.p[i] == INO_UNKNOWN && !TC_RULE(GONE_UNKNOWN);
    } /* Without an answer, the chunks are treated as live and are copied. */
    wire_arena_fini(&a);
    w->checking = CHECK_NONE;
    w->r->leader_silent = reply->status == -TC_E_DEADLINE;
    env_defer(w->r->s->env, &w->task);
    checks_send(w->r);
}

/* Without a leader there is no limit, because the groups would wait for their timeouts one after another. */
static void checks_send(struct recovery *r)
{
    uint64_t inos[INOS_MAX];
    unsigned sent = 0;

    for (const struct pg_work *w = r->works; w; w = w->next)
        sent += w->checking == CHECK_SENT;
    for (struct pg_work *w = r->works; w && (sent < CHECKS_AT_ONCE || r->leader_silent); w = w->next) {
        if (w->checking != CHECK_WAITING)
            continue;
        for (uint32_t i = 0; i < w->n_checked; i++)
            inos[i] = w->checked[i]->key.ino;
        w->checking = CHECK_SENT;
        w->check.done = check_on_reply;
        ino_check_send(r->s, &w->check, inos, w->n_checked);
        sent++;
    }
}

/* Asks the leader about the next inodes. Returns false if none are left. */
static bool check_more(struct pg_work *w)
{
    w->n_checked = 0;
    while (w->check_from && w->n_checked < INOS_MAX) {
        struct due *d = w->check_from;

        w->check_from = d->hh.next;
        w->checked[w->n_checked++] = d;
    }
    if (!w->n_checked)
        return false;
    w->checking = CHECK_WAITING;
    checks_send(w->r);
    return true;
}

/* ---- healing ------------------------------------------------------------------------------------------------------------ */

static void due_settled(struct pg_work *w)
{
    ASSERT(w->n_due > 0 && w->r->n_due >= w->n_due);
    w->n_due--;
    w->r->n_due--;
}

static void turn_begin(struct due *d)
{
    struct recovery *r = d->w->r;

    ASSERT(!d->work && d->w->state == HEALING && r->s->map->pgs[d->key.pg].epoch == d->w->epoch);
    d->w->healing++;
    r->healing += d->w->kind != WORK_DROP;
    d->work = tc_calloc(1, sizeof(*d->work));
    d->work->begun = env_now(r->s->env);
    pace_copied(&r->s->pace, d->work->begun);
}

static void turn_end(struct due *d)
{
    struct pg_work *w = d->w;
    struct recovery *r = w->r;
    uint64_t now = env_now(r->s->env);

    ASSERT(w->healing > 0 && (w->kind == WORK_DROP || r->healing >= w->healing));
    w->healing--;
    r->healing -= w->kind != WORK_DROP;
    pace_copied(&r->s->pace, now);
    if (w->kind != WORK_DROP)
        r->paused = MAX(r->paused, now + pace_pause(&r->s->pace, now, now - d->work->begun));
    free(TAKE(d->work));
    if (r->paused > now && r->paused < r->timer.at)
        env_timer_set(r->s->env, &r->timer, r->paused);
    work_step(w);
    recovery_run(r); /* Another PG may be waiting for this slot. */
}

static void due_end(struct due *d, int status)
{
    if (status == -TC_E_UNKNOWN_BLOCK) {
        d->w->undecided = true;
    } else if (status < 0) {
        d->w->status = status;
    } else {
        due_settled(d->w);
        d->w->r->done++;
    }
    turn_end(d);
}

/* Moves the chunk to the end of the queue, to be copied by itself. */
static void due_again(struct due *d)
{
    struct pg_work *w = d->w;

    d->batched = false;
    HASH_DEL(w->chunks, d);
    HASH_ADD(hh, w->chunks, key, sizeof(d->key), d);
    if (!w->next_due)
        w->next_due = d;
}

static void batch_done(struct copy_batch *b)
{
    struct due *first = b->items[0].owner;
    struct pg_work *w = first->w;

    for (uint32_t i = 0; i < b->n; i++) {
        if (!b->items[i].copied) {
            due_again(b->items[i].owner);
            continue;
        }
        due_settled(w);
        w->r->done++;
        b->s->stats.copied++;
    }
    counts_copy(b->s, false, false);
    copy_batch_free(b);
    turn_end(first);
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
static void batch_begin(struct due *first)
{
    struct pg_work *w = first->w;
    struct copy_batch *b = tc_calloc(1, sizeof(*b));
    uint32_t blocks = 0;

    b->s = w->r->s;
    b->source = batch_source(w);
    b->pg_epoch = w->epoch;
    b->done = batch_done;
    for (struct due *d = first; d && d->batched && blocks + copy_cost(d->blocks) <= COPY_BATCH_BLOCKS; d = d->hh.next) {
        w->next_due = d->hh.next;
        if (d->dead) {
            due_settled(w);
            continue;
        }
        b->items[b->n++] = (struct copy_item){.key = d->key, .digest = d->digest, .blocks = d->blocks, .owner = d};
        blocks += copy_cost(d->blocks);
    }
    first->work->batch = b;
    copy_batch_start(b);
}

static void heal_done(struct heal *h, int status)
{
    counts_copy(h->s, false, status == 0);
    due_end(h->arg, status);
}

static void drop_done(struct chunk_drop_op *op, int status)
{
    due_end(op->owner, status);
}

static void verify_done(struct verify *v, int status)
{
    struct due *d = v->arg;

    d->unread = false;
    if (status < 0 || (v->intact && !d->differ)) {
        due_end(d, status);
        return;
    }
    due_again(d);
    turn_end(d);
}

static void removal_done(struct removal *m, int status)
{
    due_end(m->arg, status);
}

/* A node that rejoins must not wait for a member that is down, so it asks those that have listed the chunk's range. */
static void removal_begin(struct due *d)
{
    const struct pg_work *w = d->w;
    const struct map_pg *pg = &w->r->s->map->pgs[w->pg];
    struct removal *m = &d->work->removal;

    *m = (struct removal){.retire = {.s = w->r->s, .key = d->key, .one_suffices = w->kind == WORK_SHED}, .done = removal_done, .arg = d};
    ASSERT(w->kind == WORK_DROP || w->n_sources == pg->n);
    for (unsigned i = 0; i < pg->n; i++) {
        if (w->kind == WORK_DROP || w->sources[i].status == 0)
            m->retire.members[m->retire.n_members++] = pg->voters[i];
    }
    removal_start(m);
}

/* Whether the pacing and the memory budget allow another chunk to start. */
static bool heal_turn(const struct pg_work *w)
{
    const struct recovery *r = w->r;
    uint64_t now = env_now(r->s->env);

    /* The members pace their reads. A drop takes no slot, because it would hold up the rebuild while it waits for one that has failed. */
    if (w->kind == WORK_DROP)
        return w->healing < DROP_CHUNKS_MAX && now >= r->paused && !chunk_store_congested(r->s->cs);
    if (chunk_store_congested(r->s->cs) || (uint64_t)r->healing * CHUNK_SIZE >= r->s->cfg.memory.reads) /* each may fetch a whole chunk */
        return false;
    return now >= r->paused && (!r->healing || (r->healing + 1) * PACE_ONE <= pace_window(&r->s->pace, now));
}

/*
 * Replicas trim at different times, so a chunk that was trimmed here may differ only by garbage that a peer still has. Copying that back
 * is harmless but wastes space, and quick comparisons are frequent enough to make it common.
 */
static bool left_to_full_comparison(const struct due *d)
{
    const struct recovery *r = d->w->r;

    return r->pgs[d->key.pg].quick && chunk_store_trimmed_since(r->s->cs, &d->key, r->full_changes);
}

/*
 * A comparison has nothing to copy for a chunk of which no replica stores a block, and that is corrupt on each that has it. Only its repair
 * can settle that, and a sparse file in a gap has such a chunk for each hole (PROTOCOL 4.15).
 */
static bool left_to_repair(const struct due *d)
{
    return d->w->kind == WORK_COMPARE && d->local && !d->usable && !d->dead;
}

static bool heal_more(struct pg_work *w)
{
    struct recovery *r = w->r;
    struct storage_server *s = r->s;

    /* Writes may be waiting for stale data to be purged, so that work always gets one slot. */
    while (w->next_due && (heal_turn(w) || (w->kind == WORK_SHED && !w->healing)) && w->status == 0 &&
           !recovery_spares_space(r, w->pg, w->kind, (uint64_t)r->healing * CHUNK_SIZE)) {
        struct due *d = w->next_due;
        bool purge = w->kind == WORK_DROP || w->kind == WORK_SHED;

        w->next_due = d->hh.next;
        if ((d->dead && !d->local) || left_to_repair(d)) { /* The former is never copied (PROTOCOL 5.4). */
            due_settled(w);
            continue;
        }
        if (left_to_full_comparison(d)) {
            recovery_note_unsettled(r, w->pg);
            due_settled(w);
            continue;
        }
        turn_begin(d);
        if (purge && !d->dead && TC_RULE(RETIRE)) {
            removal_begin(d);
            continue;
        }
        if (d->dead || purge) {
            int status;

            d->work->drop = (struct chunk_drop_op){.key = d->key, .done = drop_done, .owner = d};
            status = chunk_store_drop(s->cs, &d->work->drop);
            if (status < 0) {
                w->healing--;
                r->healing -= w->kind != WORK_DROP;
                w->status = status;
            }
            continue;
        }
        if (d->unread) {
            d->work->verify = (struct verify){.s = s, .key = d->key, .done = verify_done, .arg = d};
            verify_start(&d->work->verify);
            continue;
        }
        counts_copy(s, true, false);
        if (d->batched) {
            batch_begin(d);
            continue;
        }
        d->work->heal = (struct heal){.s = s, .key = d->key, .mode = HEAL_LOCAL,
                                      .unsettled = map_is_c1(&s->map->pgs[w->pg], s->id.store), .done = heal_done, .arg = d};
        heal_start(&d->work->heal);
    }
    return w->healing > 0 || (w->next_due && w->status == 0);
}

/* ---- the work of one PG ---------------------------------------------------------------------------------------------------- */

static void work_step(struct pg_work *w)
{
    int r;

    switch (w->state) {
    case RECENT:
        return;
    case LISTING:
        if (w->left)
            return;
        if (w->inherited && w->status == 0 && w->r->s->map->pgs[w->pg].epoch == w->epoch) {
            (void)chunk_store_file_gaps_durable(w->r->s->cs);
            chunks_free(w);
            range_start(w); /* A write may have given a chunk in the gap a row since this node listed its own. */
            return;
        }
        r = listing_end(w);
        if (r < 0)
            work_end(w, r);
        return;
    case CHECKING:
        if (check_more(w))
            return;
        w->state = HEALING;
        /* fall through */
    case HEALING:
        if (w->r->s->map->pgs[w->pg].epoch != w->epoch && w->status == 0)
            w->status = -TC_E_STALE_EPOCH;
        if (recovery_spares_space(w->r, w->pg, w->kind, 0) && w->status == 0)
            w->status = -TC_E_NOSPC;
        if (heal_more(w))
            return;
        /* A new replica records nothing, because it has not read what it has just copied. */
        if (w->status == 0 && !w->undecided && w->verifying && map_is_c1(&w->r->s->map->pgs[w->pg], w->r->s->id.store))
            verified_range_add(&w->r->pgs[w->pg].verified, w->epoch, env_now(w->r->s->env), w->resume ? &w->after : NULL,
                               w->more ? &w->last : NULL);
        if (w->status == 0 && !w->more && w->kind == WORK_BACKFILL && chunk_store_has_file_gaps(w->r->s->cs, w->pg) &&
            !chunk_store_file_gaps_durable(w->r->s->cs))
            w->status = -TC_E_AGAIN;
        if (w->status < 0 || !w->more) {
            work_end(w, w->status == 0 && w->undecided ? -TC_E_UNKNOWN_BLOCK : w->status);
            return;
        }
        chunks_free(w);
        w->after = w->last;
        w->resume = true;
        range_start(w);
        return;
    }
}

/* Whether there is a read quorum without the peers that have just missed a deadline. */
static bool enough_heard(struct storage_server *s, const struct map_pg *p)
{
    uint32_t ok = map_is_c1(p, s->id.store);

    for (unsigned i = 0; i < p->n; i++) {
        struct rpc_link *l = p->voters[i] == s->id.store ? NULL : server_peer(s, p->voters[i]);

        ok += l && !peer_link_is_silent(l, SILENCE_BRIEF);
    }
    return ok >= map_read_quorum(p);
}

/* Asks for the pages of the next range of keys. The PG's epoch is still that of the work. */
static void range_start(struct pg_work *w)
{
    struct storage_server *s = w->r->s;
    const struct map_pg *p = &s->map->pgs[w->pg];
    bool enough = enough_heard(s, p);

    ASSERT(p->epoch == w->epoch && !w->chunks && !w->healing);
    w->state = LISTING;
    w->more = w->local_done = w->inherited = false;
    w->n_sources = 0;
    w->left = 1; /* this node's own page */
    for (unsigned i = 0; i < p->n && w->kind != WORK_DROP; i++) {
        if (p->voters[i] == s->id.store)
            continue;
        w->sources[w->n_sources] = (struct source){.w = w, .store = p->voters[i], .gaps_from = w->kind == WORK_BACKFILL ? 1 : UINT64_MAX};
        w->left++;
        source_ask(&w->sources[w->n_sources++], enough);
    }
    env_defer(s->env, &w->task);
}

static void recent_differs(struct recent_check *check, const struct chunk_key *key, bool local)
{
    struct due *d = due_at(container_of(check, struct pg_work, recent), key);

    d->local = d->local || local;
    d->usable = true;
}

static void recent_done(struct recent_check *check, int status)
{
    struct pg_work *w = container_of(check, struct pg_work, recent);

    if (w->r->s->map->pgs[w->pg].epoch != w->epoch)
        status = -TC_E_STALE_EPOCH;
    if (status == 0) {
        dues_begin(w);
    } else if (status == -TC_E_AGAIN && !w->r->pgs[w->pg].quick) {
        chunks_free(w);
        range_start(w);
    } else {
        work_end(w, status);
    }
}

void group_start(struct recovery *r, uint64_t pg, enum group_work kind)
{
    struct storage_server *s = r->s;
    const struct map_pg *p = &s->map->pgs[pg];
    struct pg_work *w = tc_calloc(1, sizeof(*w));

    ASSERT(!r->pgs[pg].running && kind != WORK_NONE && kind != WORK_DIGEST);
    ASSERT(kind != WORK_DROP || !map_is_voter(p, s->id.store));
    w->r = r;
    w->pg = pg;
    w->epoch = p->epoch;
    w->map_epoch = s->map->epoch;
    w->kind = kind;
    w->task.fn = work_task;
    r->pgs[pg].running = true;
    r->pgs[pg].former.keeping = 0;
    r->pgs[pg].former.needed = false;
    r->n_running++;
    r->n_dropping += kind == WORK_DROP;
    DL_APPEND(r->works, w);
    w->recent = (struct recent_check){.s = s, .pg = pg, .epoch = p->epoch, .skip_silent = enough_heard(s, p),
                                      .max = r->pgs[pg].quick ? QUICK_CHANGES_MAX : MAX(r->page, QUICK_CHANGES_MAX),
                                      .differs = recent_differs, .done = recent_done};
    if (kind == WORK_COMPARE)
        recent_check_start(&w->recent);
    else
        range_start(w);
}

/* ---- all groups that are being worked on ---------------------------------------------------------------------------------- */

/* Replicas list nearly the same chunks, so twice a page leaves room for their differences and the hash table. */
uint32_t group_page_size(uint64_t memory_bytes)
{
    return (uint32_t)MIN(memory_bytes / (2 * sizeof(struct due) * PGS_AT_ONCE) + 1, (uint64_t)PAGE_MAX);
}

void groups_resume(struct recovery *r)
{
    struct pg_work *w;

    checks_send(r);
    DL_FOREACH(r->works, w) {
        if (w->state == HEALING && w->next_due && (heal_turn(w) || r->s->map->pgs[w->pg].epoch != w->epoch))
            env_defer(r->s->env, &w->task);
    }
}

uint64_t groups_backlog(const struct recovery *r)
{
    const struct pg_work *w;
    uint64_t chunks = 0;

    DL_FOREACH(r->works, w) {
        if (w->kind != WORK_DROP && !r->pgs[w->pg].routine)
            chunks += w->n_due;
    }
    return chunks;
}

void groups_free(struct recovery *r)
{
    struct pg_work *w, *tmp;

    DL_FOREACH_SAFE(r->works, w, tmp) {
        work_free(w);
    }
}
