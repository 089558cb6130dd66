/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reviews this node's file gaps in rounds (PROTOCOL 4.15). A gap shrinks with its file, and ends when enough other replicas can
 * list it. Until then, its first chunk that is not intact stands for it in the repair, in the status and in `tercet damaged`.
 */
#include "common/base/work.h"
#include "common/wire/messages/damage.h"
#include "storage/background/peer_health.h"
#include "storage/chunks/chunk_file_gaps.h"
#include "storage/repair/ino_check.h"
#include "storage/repair/scrub_int.h"

#define CALL_NS (2 * NS_PER_S)
#define ROUND_PAUSE_MS 5000
#define GAP_PAUSE_MS 5 /* Each gap costs a request to the leader and to every other replica. */
#define PAGE_CHUNKS 64u

struct review {
    struct storage_server *s;
    uint64_t pg;
    struct file_gap gap;
    bool trusted; /* One replica may vouch for the holes if all have answered, as in a repair (PROTOCOL 4.9). */
};

/* Whether the file is gone or has a known size. During the hold after a restore, its data may be newer than the metadata. */
static bool has_final_size(struct fiber *f, struct storage_server *s, uint64_t ino)
{
    struct ino_check_res res;

    ino_check(f, s, &ino, 1, &res);
    return res.states.p[0] == INO_DEAD || (res.states.p[0] == INO_ALIVE && res.facts.n == 1);
}

/*
 * Returns the number of chunks that the file has in the live tree, a snapshot or a clone, or UINT64_MAX if the leader cannot say. A hold
 * may begin or end between two requests.
 */
static uint64_t file_chunks(struct fiber *f, struct storage_server *s, uint64_t ino)
{
    struct file_sizes_res res;
    uint64_t chunks = 0;

    if (!has_final_size(f, s, ino) ||
        leader_request(f, s, MSG_FILE_SIZES, &(struct file_sizes_req){ino, ino}, env_now(f->env) + CALL_NS, &res) < 0 || res.next)
        return UINT64_MAX;
    if (res.files.n)
        chunks = res.files.items[0].ino == ino ? (res.files.items[0].size - 1) / CHUNK_SIZE + 1 : UINT64_MAX;
    return has_final_size(f, s, ino) ? chunks : UINT64_MAX;
}

/* Whether the file is clean, has no writer, and has no snapshot or clone in doubt, for which one vote is not enough. */
static bool is_clean(struct fiber *f, struct storage_server *s, uint64_t ino)
{
    struct ino_check_res res;

    ino_check(f, s, &ino, 1, &res);
    return res.states.p[0] == INO_ALIVE && res.held.n == 1 && !res.held.p[0] && res.facts.n == 1 && res.facts.items[0].clean &&
           !(res.kept.n && res.kept.items[0].kept.n && chunk_store_doubts_history(s->cs));
}

/* Loads the chunk, which gives it a row, and hands it to the repair unless it is intact. Returns 1 in that case, or 0 or an error. */
static int take_up(struct fiber *f, const struct review *v, uint32_t index)
{
    const struct chunk_key key = {v->pg, v->gap.ino, index, 0};
    int r = chunk_store_congested(v->s->cs) ? fiber_sleep_ms(f, GAP_PAUSE_MS) : fiber_yield(f);

    if (r == 0)
        r = chunk_store_is_unknown(v->s->cs, &key);
    if (r > 0)
        scrub_damaged(v->s, &key);
    return r;
}

/* ---- listing the other replicas ---- */

/* Returns 1 if the page reaches the end of the gap, and otherwise advances @req. */
static int take_page(struct fiber *f, const struct review *v, const struct manifest_res *res, struct manifest_req *req)
{
    for (const struct manifest_item *it = res->items.items; it < res->items.items + res->items.n; it++) {
        int r;

        if (it->ino < req->after_ino || (it->ino == req->after_ino && it->index <= req->after_index))
            return -TC_E_BAD_MESSAGE;
        if (it->ino != v->gap.ino || it->index > v->gap.last)
            return 1;
        r = take_up(f, v, it->index);
        if (r < 0)
            return r;
        req->after_ino = it->ino;
        req->after_index = it->index;
    }
    return res->eof;
}

/*
 * Returns 1 if the peer has no such gap itself, and otherwise 0 or an error. Unless this is a @probe, all the chunks that it has in the
 * gap then have a row on this node.
 */
static int list_peer(struct fiber *f, const struct review *v, uint64_t store, uint64_t epoch, bool probe)
{
    struct manifest_req req = {.barrier = v->s->map->epoch, .pg = v->pg, .pg_epoch = epoch, .max = probe ? 1 : PAGE_CHUNKS,
                               .after_ino = v->gap.ino - (v->gap.first == 0), .after_index = v->gap.first - 1, .resume = true,
                               .store = store, .gaps_from = v->gap.ino};
    bool complete = true;
    int r = 0;

    for (const size_t mark = fiber_mark(f); r == 0; fiber_release(f, mark)) {
        const struct rpc_query q = {.type = MSG_MANIFEST, .body = &req, .deadline = env_now(f->env) + CALL_NS};
        struct manifest_res res = {0};

        r = peer_is_absent(v->s, store, SILENCE_BRIEF) ? -TC_E_UNREACHABLE : rpc(f, server_peer(v->s, store), &q, &res);
        if (r == 0 && (res.pg_epoch != epoch || (!res.eof && !res.items.n)))
            r = -TC_E_STALE_EPOCH;
        if (r == 0) {
            complete = complete && !(res.gaps.n && res.gaps.items[0].ino == v->gap.ino);
            r = probe ? 1 : take_page(f, v, &res, &req);
        }
    }
    return r < 0 ? r : complete;
}

static bool enough_list(struct fiber *f, const struct review *v, bool probe)
{
    const struct map_pg pg = v->s->map->pgs[v->pg];
    uint32_t complete = 0, failed = 0;

    for (unsigned i = 0; i < pg.n && complete < heal_sources(&pg); i++) {
        const bool other = pg.voters[i] != v->s->id.store && map_store_there(v->s->map, pg.voters[i]);
        const int r = other ? list_peer(f, v, pg.voters[i], pg.epoch, probe) : 0;

        complete += r > 0;
        failed += r < 0;
    }
    return v->s->map->pgs[v->pg].epoch == pg.epoch && (complete >= heal_sources(&pg) || (v->trusted && complete && !failed));
}

/* The probe spares the replicas a listing that cannot suffice. */
static bool is_listed(struct fiber *f, const struct review *v)
{
    return enough_list(f, v, true) && enough_list(f, v, false);
}

void file_gap_accept(struct fiber *f, struct storage_server *s, const struct chunk_key *key)
{
    struct review v = {.s = s, .pg = key->pg, .trusted = true};

    if (chunk_store_file_gap(s->cs, key->pg, key->ino, &v.gap) > 0 && key->index >= v.gap.first && key->index <= v.gap.last &&
        is_listed(f, &v))
        (void)chunk_store_file_gap_narrow(s->cs, v.pg, v.gap, v.gap.first, v.gap.first);
}

/* ---- rounds ---- */

/* Returns the first chunk of the gap before @end that is not known to be intact, or @end. */
static uint64_t skip_intact(struct fiber *f, const struct review *v, uint64_t end)
{
    uint64_t index = v->gap.first;

    for (; index < end && fiber_yield(f) == 0; index++) {
        work_count(WORK_ITEMS, 1);
        if (map_pg_of(v->s->map, v->gap.ino, (uint32_t)index) == v->pg && take_up(f, v, (uint32_t)index) != 0)
            break;
    }
    return index;
}

/* The file has @chunks. If the gap cannot be narrowed now, the next round does that. */
static void review_gap(struct fiber *f, const struct review *v, uint64_t chunks)
{
    const struct storage_server *s = v->s;
    uint64_t first = v->gap.first, end = MIN(chunks, (uint64_t)v->gap.last + 1);

    if (v->pg >= s->map->pg_count || !map_is_voter(&s->map->pgs[v->pg], s->id.store))
        end = 0; /* If this node joins the group again, it does so as a new replica (PROTOCOL 6.5). */
    else if (first < end && map_is_c1(&s->map->pgs[v->pg], s->id.store) && !joined_has_leftovers(v->s, v->pg))
        first = is_listed(f, v) ? end : skip_intact(f, v, end);
    (void)chunk_store_file_gap_narrow(s->cs, v->pg, v->gap, first, end);
}

static int review_all(struct fiber *f, void *scrub)
{
    struct scrub *c = scrub;
    struct review v = {.s = c->s};
    const size_t mark = fiber_mark(f);
    uint64_t ino = 0, chunks = UINT64_MAX;

    c->reviewing_gaps = true;
    for (uint64_t next = 0; chunk_store_file_gap_next(c->s->cs, next, &v.pg, &v.gap) > 0;) {
        if (v.gap.ino != ino)
            chunks = file_chunks(f, c->s, ino = v.gap.ino);
        v.trusted = is_clean(f, c->s, ino);
        review_gap(f, &v, chunks);
        fiber_release(f, mark);
        next = ino + (v.pg == UINT16_MAX);
        v.pg = (uint16_t)(v.pg + 1);
        if (next < ino || fiber_sleep_ms(f, GAP_PAUSE_MS) < 0)
            break;
    }
    (void)fiber_sleep_ms(f, ROUND_PAUSE_MS);
    c->reviewing_gaps = false;
    return 0;
}

void file_gaps_tick(struct scrub *c)
{
    struct storage_server *s = c->s;

    if (!c->reviewing_gaps && chunk_store_file_gaps(s->cs) && s->map && s->map->pgs && s->registered)
        (void)fiber_start(&s->fibers, review_all, c); /* The next tick makes up for a failure. */
}
