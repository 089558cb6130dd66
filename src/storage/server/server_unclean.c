/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a store is asked when a writer was lost (PROTOCOL 3.6): SIZE_QUERY, CHUNK_SEEK, RECONCILE.
 *
 * A file may be sparse and of any size, so these requests visit only the chunks that exist (chunk_find.h), within one work budget in
 * each step.
 */
#include "common/wire/map_work.h"
#include "storage/chunks/chunk_file_gaps.h"
#include "storage/chunks/chunk_find.h"
#include "storage/chunks/chunk_gaps.h"
#include "storage/server/server_int.h"

#define RECONCILE_MAX 1024
#define RECONCILE_AT_ONCE 8

/* Whether a group of this node may have lost the row of one of these chunks (PROTOCOL 4.15). */
static bool gap_hides(const struct storage_server *s, uint64_t ino, uint32_t from, uint32_t to)
{
    if (!chunk_store_gaps(s->cs))
        return false;
    count_table_pass(s->map->pg_count, 0);
    for (uint32_t pg = 0; pg < s->map->pg_count; pg++) {
        if (chunk_store_gap_hides(s->cs, pg, ino, from, to) && map_is_voter(&s->map->pgs[pg], s->id.store))
            return true;
    }
    return false;
}

/* Starts or restarts the request's search, which is in q->items. */
static void search_begin(struct request *q, uint64_t ino, uint32_t from, uint32_t to)
{
    if (!q->items)
        q->items = tc_malloc(sizeof(struct chunk_find));
    chunk_find_init(q->items, ino, from, to, q->s->map->pg_count);
}

/* Like chunk_store_find(), for the groups of which this node is a replica. */
static int search_next(struct request *q, const struct work_budget *budget, struct chunk_key *ret_key)
{
    const struct storage_server *s = q->s;
    int r;

    while ((r = chunk_store_find(s->cs, q->items, budget, ret_key)) > 0 && !map_is_voter(&s->map->pgs[ret_key->pg], s->id.store))
        ;
    return r;
}

/* ---- SIZE_QUERY ----------------------------------------------------------------------------------------------- */

static int size_of_chunk(struct request *q, uint64_t pg, uint32_t index)
{
    const struct size_query_req *req = &q->u.size;
    struct size_query_res *res = &q->size_res;
    struct chunk_key key = {pg, req->ino, index, 0};
    struct chunk_pair p = {0};
    int r = chunk_store_pair(q->s->cs, &key, &p);

    if (r == -TC_E_UNKNOWN_BLOCK) /* The reply is then no vote, but still carries the sizes that are known (PROTOCOL 4.13). */
        q->status = r;
    else if (r < 0)
        return r == -TC_E_NOENT ? 0 : r;
    /* A restored cluster may not know of later leases, whose sizes have replaced those of the epoch that it asks about (PROTOCOL 3.6). */
    if (p.vepoch < req->epoch || (p.vepoch > req->epoch && req->barrier < MAP_LEAP))
        return 0;
    if (!res->found || p.vepoch > res->vepoch || (p.vepoch == res->vepoch && p.vseq >= res->vseq))
        *res = (struct size_query_res){true, p.vepoch, p.vseq, p.size, p.mtime};
    return 0;
}

/* Looks up every chunk that the file could have, so that only those in the gap are unknown. q->at is the next one. */
static int size_in_gap(struct request *q, const struct work_budget *budget)
{
    struct storage_server *s = q->s;
    const struct size_query_req *req = &q->u.size;
    int r = 0;

    for (; q->at < req->chunks && r == 0; q->at++) {
        uint32_t pg = map_pg_of(s->map, req->ino, q->at);

        if (!work_left(budget))
            return -TC_E_AGAIN;
        work_count(WORK_ITEMS, 1);
        if (map_is_voter(&s->map->pgs[pg], s->id.store))
            r = size_of_chunk(q, pg, q->at);
    }
    return r;
}

static int size_by_search(struct request *q, const struct work_budget *budget)
{
    struct chunk_key key;
    int r;

    while ((r = search_next(q, budget, &key)) > 0) {
        r = size_of_chunk(q, key.pg, key.index);
        if (r < 0)
            break;
    }
    return r;
}

static void size_step(struct env_timer *t)
{
    struct request *q = container_of(t, struct request, timer);
    const struct work_budget budget = work_budget();
    int r = q->items ? size_by_search(q, &budget) : size_in_gap(q, &budget);

    if (r == -TC_E_AGAIN)
        env_timer_set(q->s->env, t, env_now(q->s->env));
    else if (r < 0)
        request_reply(q, r, NULL, NULL, NULL);
    else
        request_reply(q, q->status, &size_query_res_schema, &q->size_res, NULL);
}

void handle_size_query(struct request *q)
{
    const struct size_query_req *req = &q->u.size;

    if (chunk_store_file_has_gap(q->s->cs, req->ino)) /* as for a placeholder in size_of_chunk() */
        q->status = -TC_E_UNKNOWN_BLOCK;
    if (!gap_hides(q->s, req->ino, 0, req->chunks)) {
        search_begin(q, req->ino, 0, req->chunks);
    } else if (req->chunks > q->s->map->pg_count) {
        request_reply(q, -TC_E_UNKNOWN_BLOCK, NULL, NULL, NULL);
        return;
    }
    q->timer.fn = size_step;
    size_step(&q->timer);
}

/* ---- CHUNK_SEEK ----------------------------------------------------------------------------------------------- */

/*
 * A vote of this store as a voter of each group: all that it has taken is in its index, and what is not there it does not
 * have (PROTOCOL 4.9). It counts for whoever knows the same map (4.10).
 */
static void seek_step(struct env_timer *t)
{
    struct request *q = container_of(t, struct request, timer);
    struct storage_server *s = q->s;
    const struct chunk_seek_req *req = &q->u.seek;
    const struct work_budget budget = work_budget();
    struct chunk_seek_res *res = &q->seek_res;
    struct chunk_key key = {0};
    int r = 0;

    if (res->map_epoch != s->map->epoch) { /* anew: what it says is of one map */
        res->map_epoch = s->map->epoch;
        search_begin(q, req->ino, req->from, req->to);
        r = gap_hides(s, req->ino, req->from, req->to) || chunk_store_file_has_gap(s->cs, req->ino) ? -TC_E_UNKNOWN_BLOCK : 0;
    }
    if (r == 0)
        r = search_next(q, &budget, &key);
    res->found = r > 0;
    res->index = r > 0 ? key.index : req->to;
    if (r == -TC_E_AGAIN)
        env_timer_set(s->env, t, env_now(s->env));
    else
        request_reply(q, MIN(r, 0), r < 0 ? NULL : &chunk_seek_res_schema, res, NULL);
}

void handle_chunk_seek(struct request *q)
{
    q->timer.fn = seek_step;
    seek_step(&q->timer);
}

/* ---- RECONCILE ------------------------------------------------------------------------------------------------ */

static int reconcile_chunk(struct fiber *f, void *heal)
{
    return heal_chunk(f, heal);
}

static int reconcile(struct fiber *f, void *request)
{
    struct request *q = request;
    const struct reconcile_req *req = &q->u.reconcile;
    struct fiber_group chunks = {.parent = f, .max = RECONCILE_AT_ONCE};

    for (uint32_t i = 0; i < req->indexes.n && chunks.status == 0; i++) {
        const uint32_t index = (uint32_t)req->indexes.items[i];
        const struct heal h = {.s = q->s, .key = {map_pg_of(q->s->map, req->ino, index), req->ino, index, 0}, .mode = HEAL_ALL,
                               .from_epoch = req->from_epoch};

        (void)fiber_group_start(&chunks, reconcile_chunk, &h, sizeof(h));
    }
    request_reply(q, fiber_group_wait(&chunks, 0), NULL, NULL, NULL);
    return 0;
}

void handle_reconcile(struct request *q)
{
    if (q->u.reconcile.indexes.n > RECONCILE_MAX)
        request_reply(q, -TC_E_LIMIT, NULL, NULL, NULL);
    else if (fiber_start(&q->s->fibers, reconcile, q) < 0)
        request_reply(q, -TC_E_BACKPRESSURE, NULL, NULL, NULL);
}
