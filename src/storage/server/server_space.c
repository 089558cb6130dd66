/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A storage node's evidence that users need space on it, without which the leader expires nothing early (PROTOCOL 6.13).
 *
 * The *debt* is the part of the node's shortage that users' writes have caused. It grows with every block that they add, shrinks with every
 * block that is deleted, and never exceeds the shortage. Space that a rebuild, a backup or another program takes is therefore never part
 * of it. It is kept only in memory, so a restart forgives it. The node also reports when it refuses a user's write, and lets that write
 * wait while the leader frees space for it.
 *
 * This file also checks that the node still has its reserved space (common/store/space_reserve.h).
 */
#include "storage/server/server_space.h"

#include "common/store/space_marks.h"
#include "common/wire/narrowed_sets.h"
#include "storage/stripes/encode/pressure.h"

#define WAITING_NS (2 * NS_PER_S)   /* A refused write counts as waiting for this long, within which its client repeats it. */
#define RETURNING_NS (2 * NS_PER_S) /* Former replicas get this long to make way for it first. */
#define PATIENCE_NS (10 * NS_PER_S) /* for the leader to expire retained data, and for this node to delete it */
#define HEADROOM_MIN (UINT64_C(10) << 20)  /* The chunk store counts its disk as full until 8 MiB are free. */
#define HEADROOM_MAX (UINT64_C(512) << 20) /* roughly the dirty data that clients may hold */

/* A disk runs out of either bytes or inodes, so the debt is kept both in blocks and in chunks. */
struct ledger {
    uint64_t debt;
    uint64_t recent;   /* what users have added since the node fell below the level at which its own copies stop */
    uint64_t expected; /* what the node would hold if nothing had been deleted since the last heartbeat */
};

struct node_space {
    struct storage_server *s;
    struct ledger blocks, chunks;
    bool grown; /* Users have added data since the last heartbeat. */
    bool due;   /* They have used up the margin that the node's own copies leave, and it has been nearly full since. */
    uint64_t refused_since, refused_at; /* the first and the last refusal of users' writes, without a pause or a success in between */

    /* According to the leader's last reply. */
    bool retains, reclaims;
    uint64_t expiring_at; /* when it last said that a snapshot is giving way */
    uint32_t sharing;

    struct {
        struct env_job job;
        uint64_t at, capacity;
        unsigned failed;
        bool running, spent;
    } reserve;
};

/* ---- the debt ---- */

/* A replica that catches up receives users' writes late, so only the copies for a group that this node joins are the cluster's own. */
void node_space_grown(void *server, const struct chunk_write *w, uint64_t blocks, uint64_t chunks)
{
    struct storage_server *s = server;
    struct node_space *n = s->space;

    n->blocks.expected += blocks;
    n->chunks.expected += chunks;
    if ((w->flags & WRITE_REPAIR) && !(s->map && w->key.pg < s->map->pg_count && map_is_c1(&s->map->pgs[w->key.pg], s->id.store)))
        return;
    n->blocks.debt += blocks;
    n->chunks.debt += chunks;
    n->blocks.recent += blocks;
    n->chunks.recent += chunks;
    n->grown = true;
    n->refused_since = 0;
}

/* Deducts what has been deleted, and returns the debt in bytes. */
static uint64_t ledger_settle(struct ledger *l, uint64_t held, uint64_t unit, uint64_t shortage)
{
    uint64_t deleted = l->expected - MIN(l->expected, held);

    l->debt = MIN(l->debt - MIN(l->debt, deleted), shortage / unit);
    l->expected = held;
    return l->debt * unit;
}

/* @available includes the space that comes back without any early expiry. */
static uint64_t debt_due(struct node_space *n, const struct chunk_store_stats *st, uint64_t available)
{
    uint64_t relieved = store_relieved_at(st->total), shortage = (relieved - MIN(relieved, available)) / n->sharing;
    uint64_t by_blocks = ledger_settle(&n->blocks, st->blocks, BLOCK_SIZE, shortage);
    uint64_t by_chunks = ledger_settle(&n->chunks, st->chunks, CHUNK_SIZE, shortage);
    uint64_t debt = st->few_files ? MAX(by_chunks, by_blocks) : by_blocks;
    uint64_t recent = MAX(n->blocks.recent * BLOCK_SIZE, st->few_files ? n->chunks.recent * CHUNK_SIZE : 0);
    uint64_t margin = store_space_margin(st->total) / n->sharing;

    ASSERT(debt <= shortage);
    n->due = available < store_tight_below(st->total) && (n->due || (n->grown && recent >= margin));
    n->grown = false;
    if (available >= store_copies_stop_at(st->total))
        n->blocks.recent = n->chunks.recent = 0;
    return n->due && debt >= margin ? debt : 0;
}

/* ---- refused writes ---- */

static bool write_waits(const struct node_space *n, uint64_t now)
{
    return n->refused_since && now - n->refused_at < WAITING_NS;
}

int node_space_answer(struct storage_server *s, int status)
{
    struct node_space *n = s->space;
    uint64_t now = env_now(s->env);

    if (status != -TC_E_NOSPC && status != -TC_E_BACKPRESSURE)
        return status;
    if (!write_waits(n, now))
        n->refused_since = now;
    n->refused_at = now;
    if (pressure_is_easing(s)) {
        n->refused_since = now;
        return -TC_E_BACKPRESSURE;
    }
    return n->reclaims && now - MAX(n->refused_since, n->expiring_at) < PATIENCE_NS ? -TC_E_BACKPRESSURE : status;
}

/* What must be freed for writes to proceed for a while. Other programs may have taken a part of the reserve. */
static uint64_t shortfall(const struct node_space *n, const struct chunk_store_stats *st)
{
    uint64_t headroom = MIN(MAX(store_tight_below(st->total) / 4, HEADROOM_MIN), HEADROOM_MAX);

    return (headroom - MIN(headroom, st->free) + st->reserve - MIN(st->reserve, st->space)) / n->sharing;
}

/* ---- the reserved space ---- */

static void reserve_run(struct env_job *job)
{
    struct node_space *n = container_of(job, struct node_space, reserve.job);

    n->reserve.spent = space_reserve_is_spent(n->s->vfs, n->s->dir, n->reserve.capacity);
}

static void reserve_done(struct env_job *job)
{
    struct node_space *n = container_of(job, struct node_space, reserve.job);

    n->s->busy--;
    n->reserve.running = false;
    n->reserve.failed = n->reserve.spent ? n->reserve.failed + 1 : 0;
}

static void reserve_check(struct node_space *n, uint64_t capacity)
{
    struct storage_server *s = n->s;

    if (n->reserve.running || s->fatal_told || !s->vfs->ops->make_room || env_now(s->env) < n->reserve.at + RESERVE_CHECK_NS)
        return;
    n->reserve.running = true;
    n->reserve.at = env_now(s->env);
    n->reserve.capacity = capacity;
    s->busy++;
    env_job_submit(s->env, &s->jobs, &n->reserve.job);
}

/* ---- heartbeats ---- */

void node_space_beat(struct storage_server *s, const struct chunk_store_stats *st, struct store_beat_req *req)
{
    struct node_space *n = s->space;
    uint64_t now = env_now(s->env), former = (uint64_t)((double)(st->blocks * BLOCK_SIZE) * recovery_former_share(s));
    bool waits = write_waits(n, now) && st->free < (uint64_t)FULL_BYTES * n->sharing;
    const uint64_t relief = pressure_relief(s, st->total);

    req->debt = debt_due(n, st, st->free + former + server_quarantined(s).bytes);
    req->migration = pressure_beat(s, st, (req->debt && n->retains) || (waits && n->reclaims));
    req->debt -= MIN(req->debt, relief);
    if (waits || st->free < FULL_BYTES)
        req->shortfall = shortfall(n, st);
    if (waits && relief <= req->shortfall && (!former || now - n->refused_since >= RETURNING_NS))
        req->notes |= STORE_WRITE_WAITS;
    reserve_check(n, st->total);
    if (n->reserve.failed >= RESERVE_CHECKS_FAILED)
        req->notes |= STORE_RESERVE_SPENT;
}

void node_space_on_beat(struct storage_server *s, const struct store_beat_res *res)
{
    s->space->retains = res->retains;
    s->space->reclaims = res->reclaims;
    s->space->expiring_at = res->expiring ? env_now(s->env) : s->space->expiring_at;
    s->space->sharing = MAX(res->sharing, 1U);
}

uint32_t node_space_sharing(const struct storage_server *s)
{
    return s->space->sharing;
}

bool node_space_spares_retained(const struct storage_server *s, const struct chunk_store_stats *st, uint64_t in_flight)
{
    return s->space->retains && st->free < store_copies_stop_at(st->total) + (in_flight * s->space->sharing);
}

/*
 * A node stops copying new groups before that could cost trash or scheduled snapshots (PROTOCOL 6.13). Without any, it stops when it is
 * nearly full, or the failure of one server could fill the others and so stop all writes, but continues for a disk that was replaced, whose
 * data has nowhere else to go. It never stops for a group that accepts no writes until it has grown. For a narrowed group the leader
 * decides (PROTOCOL 6.11).
 */
bool node_space_stops_copy(const struct storage_server *s, const struct map_pg *g, uint64_t in_flight)
{
    struct chunk_store_stats st;

    if (map_is_c1(g, s->id.store) || g->n < g->quorums.w || replication_narrowed(g->quorums))
        return false;
    chunk_store_stats(s->cs, &st);
    if (node_space_spares_retained(s, &st, in_flight))
        return true;
    for (unsigned v = 0; v < g->n; v++) {
        if (!map_store_there(s->map, g->voters[v]))
            return false;
    }
    return st.free < st.total / NEARLY_FULL_DIVISOR;
}

void node_space_open(struct storage_server *s)
{
    struct chunk_store_stats st;

    chunk_store_stats(s->cs, &st);
    s->space = tc_calloc(1, sizeof(*s->space));
    *s->space = (struct node_space){.s = s, .blocks.expected = st.blocks, .chunks.expected = st.chunks, .retains = true, .sharing = 1,
                                    .reserve.job = {.run = reserve_run, .done = reserve_done}};
}

void node_space_close(struct storage_server *s)
{
    free(TAKE(s->space));
}
