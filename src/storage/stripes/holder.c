/* SPDX-License-Identifier: Apache-2.0 */
/* Serves the requests for this node's fragments (PROTOCOL 23.7). Every condition on the map is tested again after a wait for the disk. */
#include "common/base/block_checksum.h"
#include "common/base/test_rules.h"
#include "common/base/work.h"
#include "common/store/space_marks.h"
#include "storage/background/turns.h"
#include "storage/chunks/span_list.h"
#include "storage/stripes/holders.h"
#include "storage/stripes/read/reader.h"

#define SERVING_MAX 64

struct asked {
    struct storage_server *s;
    const struct fragment_req *req;
};

bool holder_paused(const struct storage_server *s, uint64_t began)
{
    const struct classes *c = s->map->classes;

    return TC_RULE(STRIPE_PAUSE) && (!c || c->paused || (began < c->paused_at && TC_RULE(PAUSE_FENCE)));
}

int holder_recover_header(struct fiber *f, struct storage_server *s, const struct fragment_key *key)
{
    const size_t mark = fiber_mark(f);
    struct buf *data = NULL;
    int r = turn_take(f, s, TURN_FRAGMENT);

    if (r == 0)
        r = fragment_read(f, s->cs, key, &data);
    fiber_release(f, mark);
    if (r == -TC_E_CHUNK_CORRUPT || r == -TC_E_IO || r == -TC_E_NOENT || r == -TC_E_VERSION)
        return 0;
    return r < 0 ? r : 1;
}

static const struct map_pg *group_of(const struct asked *a)
{
    return group_layout(a->req->group) ? groups_find(groups_of_map(a->s->map), a->req->group) : NULL;
}

static int check_epoch(const struct asked *a)
{
    const struct map_pg *g = group_of(a);

    if (!g || (g->epoch != a->req->group_epoch && TC_RULE(HOLDER_EPOCH)))
        return -TC_E_STALE_EPOCH;
    return map_is_voter(g, a->s->id.store) || !TC_RULE(HOLDER_EPOCH) ? 0 : -TC_E_NOT_VOTER;
}

/* New stripes free replicas, so a holder accepts them until it is full (PROTOCOL 23.16). */
static enum holder_space space_of(const struct storage_server *s, uint64_t wanted)
{
    struct chunk_store_stats st;

    chunk_store_stats(s->cs, &st);
    if (st.free + span_list_loan(s->cs) <= wanted)
        return HOLDER_FULL;
    return st.space < store_reclaim_below(st.total) ? HOLDER_TIGHT : HOLDER_SPACIOUS;
}

/* A member may keep the fragment of a lost position for whoever fills that (PROTOCOL 23.17). */
static bool stands_in(const struct asked *a)
{
    const struct map_pg *g = group_of(a);
    const uint32_t at = a->req->id.position;

    return g && (a->req->flags & FRAGMENT_COPY) && at < g->n && !map_store_there(a->s->map, g->voters[at]) && map_is_c1(g, a->s->id.store);
}

static int may_put(void *arg, const struct fragment_row *row)
{
    const struct asked *a = arg;
    const struct classes *c = a->s->map->classes;
    const struct map_pg *g = group_of(a);
    const uint64_t self = a->s->id.store;
    const uint32_t at = a->req->id.position;
    const int r = check_epoch(a);

    if (r < 0)
        return r;
    if (!(at < g->n && g->voters[at] == self) && !(at < g->n_next && g->next[at] == self) && !stands_in(a) && TC_RULE(HOLDER_EPOCH))
        return -TC_E_NOT_VOTER;
    if (!layout_by_id(c, group_layout(a->req->group))->closed || !TC_RULE(STAYS_EMPTY))
        return 0;
    if (!(a->req->flags & FRAGMENT_COPY))
        return -TC_E_ROFS;
    return row || !map_is_c1(g, self) || c->paused || holder_has_gap(a->s, a->req->group) ? 0 : -TC_E_ROFS;
}

static int may_drop(void *arg, const struct fragment_row *row TC_UNUSED)
{
    const struct asked *a = arg;

    return holder_paused(a->s, a->req->began) ? -TC_E_FENCED : check_epoch(a);
}

/* Readers, encoders and audits take a stripe without a header for lost, so a read error must not count after it has passed. */
static int list_with_headers(struct fiber *f, struct storage_server *s, const struct fragment_key *from, struct fragment_page *ret)
{
    int r = fragment_list(f, s->cs, from, FRAGMENTS_OF_SPAN, ret);
    const size_t mark = fiber_mark(f);
    bool tried = false;

    for (uint32_t i = 0; r == 0 && i < ret->n; i++, fiber_release(f, mark)) {
        struct buf *data;

        if (ret->rows[i].header.len)
            continue;
        tried = true;
        if (fragment_read(f, s->cs, &ret->rows[i].key, &data) == -TC_E_CANCELLED)
            return -TC_E_CANCELLED;
    }
    return tried ? fragment_list(f, s->cs, from, FRAGMENTS_OF_SPAN, ret) : r;
}

static int list(struct fiber *f, const struct asked *a, const struct fragment_key *from, struct fragment_res *res)
{
    const bool had_gap = holder_has_gap(a->s, from->group); /* It may close after the rows have been read. */
    struct fragment_page page;
    const int r = a->req->flags & FRAGMENT_ONE_SPAN ? list_with_headers(f, a->s, from, &page) :
                                                      fragment_list(f, a->s->cs, from, FRAGMENTS_OF_GROUP, &page);

    if (r < 0)
        return r;
    *res = (struct fragment_res){.items = {fiber_alloc(f, (page.n + 1) * sizeof(*res->items.items), NULL), page.n}, .more = page.more,
                                 .gap = had_gap || holder_has_gap(a->s, from->group), .space = space_of(a->s, CHUNK_SIZE),
                                 .has_writers = finder_has_writers(a->s)};
    for (uint32_t i = 0; i < page.n; i++) {
        const struct fragment_row *row = &page.rows[i];

        res->items.items[i] = (struct fragment_item){.id = fragment_id_of(&row->key), .has_id = true, .intact = row->intact,
                                                     .header = {row->header.data, (uint32_t)row->header.len},
                                                     .salvaged = !row->intact && fragment_is_salvaged(a->s, &row->key)};
    }
    return 0;
}

/* Adds the blocks of a copy that lacks some to those that this node has. */
static int put_blocks(struct fiber *f, struct asked *a, const struct fragment_key *key, const struct buf *given)
{
    const uint32_t rows = given->len / BLOCK_SIZE;
    struct block_mask offered, intact = {0};
    struct buf *own = NULL, *merged;
    uint32_t before;
    int r = fragment_payload_check(given, rows, a->req->intact, a->req->sum, &offered);

    if (r == 0) /* This reads the disk instead of the page cache, because the sender may then be given up. */
        r = fragment_read(f, a->s->cs, key, &own);
    if (r != -TC_E_CHUNK_CORRUPT && r != -TC_E_NOENT)
        return r;
    r = fragment_read_blocks(f, a->s->cs, key, 0, rows, &own, &intact);
    if (r < 0 && r != -TC_E_CHUNK_CORRUPT && r != -TC_E_NOENT)
        return r;
    before = block_mask_count(intact);
    merged = fiber_own_buf(f, buf_new(given->len));
    merged->len = given->len;
    work_count(WORK_ITEMS, 2 * (uint64_t)rows);
    for (size_t b = 0; b < rows; b++) {
        const struct buf *from = block_mask_has(&intact, b) ? own : block_mask_has(&offered, b) ? given : NULL;

        if (from) {
            memcpy(merged->data + b * BLOCK_SIZE, from->data + b * BLOCK_SIZE, BLOCK_SIZE);
            block_mask_add(&intact, b);
        } else {
            memset(merged->data + b * BLOCK_SIZE, 0, BLOCK_SIZE);
        }
    }
    if (block_mask_count(intact) == before)
        return 0;
    return fragment_write_blocks(f, a->s->cs, key, slice_of(a->req->header.p, a->req->header.n), merged, &intact,
                                 (struct fragment_guard){may_put, a});
}

static int put(struct fiber *f, struct asked *a, const struct fragment_key *key, struct buf *data)
{
    const bool copy = a->req->flags & FRAGMENT_COPY;
    int r;

    if ((!copy && !data) || (a->req->intact.n && !(copy && data)))
        return -TC_E_INVAL;
    if (!copy && space_of(a->s, 0) == HOLDER_FULL)
        return -TC_E_NOSPC;
    if (a->req->intact.n)
        r = put_blocks(f, a, key, data);
    else
        r = fragment_write(f, a->s->cs, key, slice_of(a->req->header.p, a->req->header.n), data, (struct fragment_guard){may_put, a});
    if (r == 0 && (!data || a->req->intact.n))
        fragment_repair_note(a->s, key->group);
    if (r == 0 && (check_epoch(a) < 0 || stands_in(a)))
        former_holder_note(a->s, key->group);
    return r;
}

static int get(struct fiber *f, const struct asked *a, const struct fragment_key *key, struct buf **ret_data, struct fragment_res *res)
{
    int r = fragment_read(f, a->s->cs, key, ret_data);

    if (r == -TC_E_CHUNK_CORRUPT)
        fragment_repair_note(a->s, key->group);
    if (r == 0 && (a->req->flags & FRAGMENT_TRAILER))
        r = fragment_check_trailer(f, a->s->cs, key, *ret_data);
    res->bad_trailer = r > 0;
    return MIN(r, 0);
}

int holder_read_range(struct fiber *f, struct storage_server *s, const struct fragment_req *req, struct buf **ret_data,
                      struct fragment_res *res)
{
    const struct fragment_key key = fragment_key_of(req->group, &req->id);
    const uint64_t began = env_now(s->env);
    struct block_mask intact = block_mask_of(req->count);
    int r;

    *res = (struct fragment_res){0};
    pace_client(&s->pace, began);
    if (req->flags & FRAGMENT_PARTIAL)
        r = fragment_read_blocks(f, s->cs, &key, req->first, req->count, ret_data, &intact);
    else
        r = fragment_read_range(f, s->cs, &key, req->first, req->count, ret_data);
    if (r == 0 && block_mask_count(intact) < req->count) {
        work_count(WORK_ITEMS, req->count);
        res->intact = (struct wire_bin){memcpy(fiber_alloc(f, sizeof intact, NULL), &intact, sizeof intact), sizeof intact};
        res->sum = bytes_sum((*ret_data)->data, (*ret_data)->len);
    }
    if (r == -TC_E_CHUNK_CORRUPT || res->intact.n)
        fragment_repair_note(s, key.group);
    else if (r == 0)
        pace_served(&s->pace, PACE_READ, env_now(s->env), env_now(s->env) - began);
    return r;
}

int holder_serve(struct fiber *f, struct storage_server *s, uint16_t type, const struct fragment_req *req, struct buf **data,
                 struct fragment_res *res)
{
    const struct fragment_key key = fragment_key_of(req->group, &req->id);
    struct asked a = {s, req};
    int r = check_epoch(&a);

    *res = (struct fragment_res){0};
    if (type == MSG_FRAGMENT_GET && req->count)
        return holder_read_range(f, s, req, data, res);
    if (type == MSG_FRAGMENT_LIST && req->group_epoch == HOLDER_ANY_EPOCH && group_of(&a)) {
        r = list(f, &a, &key, res);
        res->gap = res->gap || s->map->epoch != req->began;
        return r;
    }
    if (r < 0)
        return r;
    if (type == MSG_FRAGMENT_LIST) {
        r = list(f, &a, &key, res);
    } else if (key.position >= STRIPE_WIDTH_MAX) {
        r = -TC_E_INVAL;
    } else if (type == MSG_FRAGMENT_PUT) {
        r = put(f, &a, &key, *data);
    } else if (type == MSG_FRAGMENT_DROP) {
        r = fragment_drop(f, s->cs, &key, (struct fragment_guard){may_drop, &a});
    } else {
        r = get(f, &a, &key, data, res);
    }
    return check_epoch(&a) < 0 ? -TC_E_STALE_EPOCH : r;
}

static int serve_request(struct fiber *f, void *arg)
{
    struct request *q = arg;
    struct stripes *st = q->s->stripes;
    const uint32_t bytes = q->payload ? q->payload->len : 0;
    const bool returns_data = q->type == MSG_FRAGMENT_GET && !(q->u.fragment.flags & FRAGMENT_CONFIRM);
    struct buf *data = q->payload;
    struct fragment_res res;
    int r;

    st->serving++;
    st->serving_bytes += bytes;
    r = holder_serve(f, q->s, q->type, &q->u.fragment, &data, &res);
    st->serving--;
    st->serving_bytes -= bytes;
    if (r < 0)
        request_reply(q, r, NULL, NULL, NULL);
    else
        request_reply(q, 0, &fragment_res_schema, &res, returns_data ? buf_ref(data) : NULL);
    return 0;
}

static bool has_memory_for(const struct request *q)
{
    const struct storage_server *s = q->s;

    if (s->stripes->serving >= SERVING_MAX || env_backlogged(s->port, q->peer, s->cfg.memory.unsent))
        return false;
    if (q->type == MSG_FRAGMENT_GET)
        return s->read_blocks * BLOCK_SIZE < s->cfg.memory.reads;
    return !q->payload || s->stripes->serving_bytes < s->cfg.memory.reads;
}

void handle_fragment(struct request *q)
{
    if (q->type == MSG_FRAGMENT_GET && q->u.fragment.count) {
        handle_fragment_range(q);
        return;
    }
    if (q->type == MSG_FRAGMENT_GET && !request_turn(q))
        return;
    if (!has_memory_for(q)) {
        request_reply(q, -TC_E_BACKPRESSURE, NULL, NULL, NULL);
        return;
    }
    q->read_blocks = q->type == MSG_FRAGMENT_GET ? BLOCKS_PER_CHUNK : 0;
    q->s->read_blocks += q->read_blocks;
    if (fiber_start(&q->s->fibers, serve_request, q) < 0)
        request_reply(q, -TC_E_NOMEM, NULL, NULL, NULL);
}
