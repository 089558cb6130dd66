/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What clients and peers ask of a store.
 *
 * Before anything is answered: the map is at least the barrier, the session is not dead, the PG's epoch is not
 * above the request's (PROTOCOL 4.6). It is checked again when the disk is done, because a newer map may have become
 * durable meanwhile: no request below an epoch completes under it.
 */
#include "storage/server/server_int.h"

#include <stdio.h>

#include "common/base/log.h"
#include "common/base/test_rules.h"
#include "common/base/work.h"
#include "common/status/loop_status.h"
#include "storage/background/turns.h"
#include "storage/server/server_space.h"
#include "storage/chunks/chunk_file_gaps.h"
#include "storage/chunks/chunk_gaps.h"
#include "storage/repair/look.h"
#include "storage/stripes/encode/pressure.h"
#include "storage/stripes/read/reader.h"

#define MANIFEST_FILE_GAPS_MAX 128u /* The receiver writes them all in one step. */
#define MANIFEST_MAX 4096

/* ---- admission ------------------------------------------------------------------------------------------- */

/* Is an item at this PG and epoch to be served now? *ret_wait: a newer map is needed to know. */
static int check_pg(struct storage_server *s, uint64_t pg, uint64_t epoch, bool write, bool peer, bool *ret_wait)
{
    const struct map_pg *p;

    if (pg >= s->map->pg_count)
        return -TC_E_INVAL;
    p = &s->map->pgs[pg];
    if (epoch < p->epoch && TC_RULE(PG_EPOCH))
        return -TC_E_STALE_EPOCH;
    if (epoch > p->epoch) {
        *ret_wait = true;
        return -TC_E_STALE_MAP;
    }
    /* Reads are of C1: a newcomer's answer is no vote. Peers know what they ask. */
    if (write || peer ? !map_is_voter(p, s->id.store) : !map_is_c1(p, s->id.store))
        return -TC_E_NOT_VOTER;
    return joined_has_leftovers(s, pg) ? -TC_E_BUSY : 0; /* PROTOCOL 6.5 */
}

/* A client's request was done by the disk. */
static void served(struct request *q, enum pace_kind kind, const struct buf *data)
{
    uint64_t now = env_now(q->s->env);

    if (!q->begun)
        return;
    pace_served(&q->s->pace, kind, now, now - q->begun);
    if (kind == PACE_WRITE && data)
        finder_write_served(q->s, data->len, now - q->begun);
    counts_served(q->s, kind, now - q->begun, data ? data->len : 0);
}

static bool pg_moved(struct storage_server *s, uint64_t pg, uint64_t epoch)
{
    return s->map->pgs[pg].epoch > epoch && TC_RULE(PG_EPOCH);
}

static void *need(struct request *q, size_t n, size_t size)
{
    void *p = wire_arena_alloc(&q->arena, n * size + 1);

    if (p)
        memset(p, 0, n * size + 1);
    return p;
}

/* ---- WRITE ------------------------------------------------------------------------------------------------- */

static void write_done(struct chunk_write_op *op)
{
    struct request *q = container_of(op, struct request, op.write);
    struct storage_server *s = q->s;
    struct write_result *results = q->results;
    struct write_res res = {.map_epoch = s->map->epoch, .can_relay = true};

    if (q->u.write.session && TC_RULE(FENCING) && map_session_dead(s->map, q->u.write.session, q->u.write.incarnation)) {
        request_reply(q, -TC_E_FENCED, NULL, NULL, NULL);
        if (!s->fenced_writes)
            requests_map_changed(s); /* The map is now fully in effect. */
        return;
    }
    served(q, PACE_WRITE, q->payload);
    for (uint32_t i = 0; i < op->n; i++) {
        const struct write_item *it = &q->u.write.items.items[q->slots[i]];
        struct write_result *r = &results[q->slots[i]];

        r->status = tc_error_to_wire(q->u.write.session ? node_space_answer(s, op->items[i].status) : op->items[i].status);
        r->new_blocks = op->items[i].new_blocks;
        r->freed_blocks = op->items[i].freed_blocks;
        r->replaced = op->items[i].replaced_blocks + 1;
        r->epoch = op->items[i].epoch;
        if (op->items[i].status == 0 && pg_moved(s, it->pg, it->pg_epoch) &&
            (!(it->flags & WRITE_REPAIR) || TC_RULE(REPAIR_EPOCH))) {
            r->status = tc_error_to_wire(-TC_E_STALE_EPOCH);
            r->epoch = s->map->pgs[it->pg].epoch;
        }
    }
    res.items.items = results;
    res.items.n = q->u.write.items.n;
    request_reply(q, 0, &write_res_schema, &res, NULL);
}

void writes_note_overtaken(struct storage_server *s)
{
    for (struct request *q = s->requests; q; q = q->next) {
        for (uint32_t i = 0; q->queued && !q->overtaken && i < q->op.write.n; i++) {
            const struct write_item *it = &q->u.write.items.items[q->slots[i]];

            q->overtaken = pg_moved(s, it->pg, it->pg_epoch);
            s->overtaken_writes += q->overtaken;
        }
    }
}

static bool write_shape(const struct write_item *it, uint64_t payload_left)
{
    if (it->first >= BLOCKS_PER_CHUNK || !it->count || it->count > BLOCKS_PER_CHUNK - it->first || !it->vepoch)
        return false;
    if (it->flags & WRITE_STUB)
        return it->flags == (WRITE_STUB | WRITE_REPAIR) && it->stub && it->stub <= UINT8_MAX && it->sums.n == it->count * 8u;
    if (it->flags & WRITE_ZERO)
        return true;
    return it->sums.n == it->count * 8u && (uint64_t)it->count * BLOCK_SIZE <= payload_left;
}

static void write_fill(struct chunk_write *w, const struct write_item *it, const uint8_t *data)
{
    *w = (struct chunk_write){
        .key = {it->pg, it->ino, it->index, it->gen},
        .first = it->first,
        .count = it->count,
        .vepoch = it->vepoch,
        .vseq = it->vseq,
        .flags = it->flags & (WRITE_ZERO | WRITE_REPAIR | WRITE_SETTLE | WRITE_STUB),
        .stub = (it->flags & WRITE_STUB) ? (uint8_t)it->stub : 0,
        .proven = (it->flags & (WRITE_REPLACE | WRITE_REPAIR)) == WRITE_REPLACE,
        .pair = {it->vepoch, it->vseq, it->size, it->mtime},
        .sums = (it->flags & WRITE_ZERO) ? NULL : it->sums.p,
        .data = data,
    };
    if (it->flags & WRITE_REPAIR) {
        w->pair.vepoch = it->pair_epoch;
        w->pair.vseq = it->pair_seq;
        if (!it->pair_epoch)
            w->pair = (struct chunk_pair){0};
    }
}

/* Returns how many of a client's @n valid items may proceed. A read may depend on a repair, which therefore never waits. */
static uint32_t wait_for_migration(struct request *q, struct write_result *results, uint32_t n)
{
    const struct chunk_write *first = q->items;

    if (!q->payload || (first->flags & (WRITE_REPAIR | WRITE_SETTLE)) || !pressure_delays_write(q->s, q->payload->len))
        return n;
    recovery_refused_write(q->s);
    for (uint32_t i = 0; i < n; i++)
        results[q->slots[i]].status = tc_error_to_wire(-TC_E_BACKPRESSURE);
    return 0;
}

void handle_write(struct request *q)
{
    struct storage_server *s = q->s;
    const struct write_req *req = &q->u.write;
    uint64_t left, at = 0;
    struct write_result *results;
    bool wait = false;
    uint32_t k = 0;

    if (req->items.n > ITEMS_MAX) {
        request_reply(q, -TC_E_LIMIT, NULL, NULL, NULL);
        return;
    }
    work_count(WORK_ITEMS, UINT64_C(48) * req->items.n); /* Checking, copying and journaling a block cost far more than its row. */
    if (!relay_shape(req)) {
        request_reply(q, -TC_E_BAD_MESSAGE, NULL, NULL, NULL);
        return;
    }
    if (req->relayed && !q->payload && !relay_claim(q))
        return;
    left = q->payload ? q->payload->len : 0;
    results = need(q, req->items.n, sizeof(*results));
    free(q->items);
    free(q->slots);
    q->items = tc_calloc(req->items.n + 1, sizeof(struct chunk_write));
    q->slots = tc_calloc(req->items.n + 1, sizeof(*q->slots));
    for (uint32_t i = 0; results && i < req->items.n; i++) {
        const struct write_item *it = &req->items.items[i];
        uint64_t bytes = (it->flags & (WRITE_ZERO | WRITE_STUB)) ? 0 : (uint64_t)it->count * BLOCK_SIZE, epoch;
        int r;

        if (!write_shape(it, left) || ((it->flags & WRITE_STUB) && req->session)) {
            results = NULL;
            break;
        }
        epoch = it->pg_epoch;
        if ((it->flags & WRITE_REPAIR) && !TC_RULE(REPAIR_EPOCH) && it->pg < s->map->pg_count)
            epoch = MAX(epoch, s->map->pgs[it->pg].epoch);
        r = check_pg(s, it->pg, epoch, true, !req->session, &wait);
        if (r == 0 && (it->pg != map_pg_of(s->map, it->ino, it->index) || it->gen))
            r = -TC_E_INVAL;
        /* Older clients take the acknowledgements of all replicas for a quorum, however few they are (PROTOCOL 6.8). */
        if (r == 0 && !(it->flags & WRITE_REPAIR) && s->map->pgs[it->pg].n < s->map->pgs[it->pg].quorums.w)
            r = -TC_E_BUSY;
        results[i].status = tc_error_to_wire(r);
        if (r == -TC_E_STALE_EPOCH)
            results[i].epoch = s->map->pgs[it->pg].epoch;
        if (r == 0) {
            write_fill((struct chunk_write *)q->items + k, it, bytes ? q->payload->data + at : NULL);
            q->slots[k++] = i;
        }
        at += bytes;
        left -= bytes;
    }
    if (!results || left) {
        request_reply(q, -TC_E_BAD_MESSAGE, NULL, NULL, NULL);
        return;
    }
    if (wait && (!q->deadline || env_now(s->env) < q->deadline)) {
        request_wait_map(q, s->map->epoch + 1);
        return;
    }
    if (req->recipients.n && k)
        relay_forward(q);
    k = req->session && k ? wait_for_migration(q, results, k) : k;
    q->results = results;
    q->queued = true;
    q->writing = req->session && TC_RULE(FENCED_DRAIN);
    q->op.write = (struct chunk_write_op){.items = q->items, .n = k, .payload = q->payload, .done = write_done};
    chunk_store_write(s->cs, &q->op.write);
}

/* ---- READ ---------------------------------------------------------------------------------------------------- */

/* Runs and sums of one item; false: no memory in the arena. */
static bool read_fill(struct request *q, const struct chunk_read *rd, struct read_result *res)
{
    if (!read_result_encode(res, rd->blocks, rd->count, &q->arena))
        return false;
    res->pair_epoch = rd->pair.vepoch;
    res->pair_seq = rd->pair.vseq;
    res->size = rd->pair.size;
    res->mtime = rd->pair.mtime;
    res->older = rd->older;
    res->from_disk = q->u.read.from_disk ? rd->from_files : 0;
    return true;
}

void read_reply(struct request *q)
{
    struct chunk_read_op *op = &q->op.read;
    struct storage_server *s = q->s;
    struct read_result *results = q->results;
    struct read_res res = {.map_epoch = s->map->epoch};
    bool ok = true;

    for (uint32_t i = 0; i < op->n && ok; i++) {
        const struct read_item *it = &q->u.read.items.items[q->slots[i]];
        struct read_result *r = &results[q->slots[i]];

        if (pg_moved(s, it->pg, it->pg_epoch)) { /* all of it anew, under the new map */
            chunk_read_op_fini(op);
            request_dispatch(q);
            return;
        }
        r->status = tc_error_to_wire(op->items[i].status);
        ok = op->items[i].status < 0 || read_fill(q, &op->items[i], r);
    }
    if (q->type == MSG_VERIFY)
        op->payload = buf_unref(op->payload);
    if (op->payload && q->begun)
        counts_served(s, PACE_READ, env_now(s->env) - q->begun, op->payload->len);
    res.items.items = results;
    res.items.n = q->u.read.items.n;
    {
        struct buf *payload = op->payload;

        op->payload = NULL;
        chunk_read_op_fini(op);
        if (ok)
            request_reply(q, 0, &read_res_schema, &res, payload);
        else
            request_reply(q, -TC_E_LIMIT, NULL, NULL, buf_unref(payload));
    }
}

/* The pacer judges this node's disk, so it must not see the time that fetching stubs takes. */
static void read_done(struct chunk_read_op *op)
{
    struct request *q = container_of(op, struct request, op.read);
    const uint64_t now = env_now(q->s->env);

    if (op->payload && q->begun && q->type == MSG_READ)
        pace_served(&q->s->pace, PACE_READ, now, now - q->begun);
    read_complete(q);
}

/* Whether there is memory for a reply of so many blocks. A single read is admitted whatever its size. */
static bool read_fits(const struct request *q, uint64_t blocks)
{
    const struct storage_server *s = q->s;
    uint64_t others = s->read_blocks - q->read_blocks;

    return (!others || (others + blocks) * BLOCK_SIZE <= s->cfg.memory.reads) && !env_backlogged(s->port, q->peer, s->cfg.memory.unsent);
}

static bool reads_data(const struct request *q, const struct read_item *it)
{
    return it->data && !(q->type == MSG_VERIFY && recovery_has_verified(q->s, &(struct chunk_key){it->pg, it->ino, it->index, 0}));
}

/* Also serves VERIFY (repair/verify.h). */
void handle_read(struct request *q)
{
    struct storage_server *s = q->s;
    const struct read_req *req = &q->u.read;
    struct read_result *results;
    uint64_t blocks = 0;
    bool wait = false;
    uint32_t k = 0;

    for (uint32_t i = 0; i < req->items.n; i++)
        blocks += reads_data(q, &req->items.items[i]) ? req->items.items[i].count : 0;
    if (blocks && !read_fits(q, blocks)) {
        request_reply(q, -TC_E_BACKPRESSURE, NULL, NULL, NULL);
        return;
    }
    s->read_blocks += blocks - q->read_blocks;
    q->read_blocks = blocks;
    results = req->items.n <= ITEMS_MAX && blocks <= READ_BLOCKS_MAX ? need(q, req->items.n, sizeof(*results)) : NULL;
    if (!results) {
        request_reply(q, -TC_E_LIMIT, NULL, NULL, NULL);
        return;
    }
    free(q->items);
    free(q->slots);
    q->items = tc_calloc(req->items.n + 1, sizeof(struct chunk_read));
    q->slots = tc_calloc(req->items.n + 1, sizeof(*q->slots));
    for (uint32_t i = 0; i < req->items.n; i++) {
        const struct read_item *it = &req->items.items[i];
        int r = check_pg(s, it->pg, it->pg_epoch, false, !req->session, &wait);

        if (r == 0 && (it->first >= BLOCKS_PER_CHUNK || it->count > BLOCKS_PER_CHUNK - it->first || it->gen ||
                       it->pg != map_pg_of(s->map, it->ino, it->index)))
            r = -TC_E_INVAL;
        if (r == 0 && req->session &&
            chunk_store_gap_delays(s->cs, &(struct chunk_key){it->pg, it->ino, it->index, 0}, it->first, it->count, it->below))
            r = -TC_E_AGAIN;
        results[i].status = tc_error_to_wire(r);
        if (r == -TC_E_STALE_EPOCH)
            results[i].pg_epoch = s->map->pgs[it->pg].epoch;
        if (r == 0) {
            ((struct chunk_read *)q->items)[k] = (struct chunk_read){
                .key = {it->pg, it->ino, it->index, it->gen}, .first = it->first, .count = it->count, .data = reads_data(q, it),
                .below = it->below};
            q->slots[k++] = i;
        }
    }
    if (wait && (!q->deadline || env_now(s->env) < q->deadline)) {
        request_wait_map(q, s->map->epoch + 1);
        return;
    }
    if (!req->session && blocks && !request_turn(q))
        return;
    q->results = results;
    q->op.read = (struct chunk_read_op){.items = q->items, .n = k, .from_disk = req->from_disk || q->type == MSG_VERIFY, .done = read_done};
    chunk_store_read(s->cs, &q->op.read);
}

/* ---- MANIFEST, SIZE_QUERY ----------------------------------------------------------------------------------- */

/* Adds the file gaps of the inodes that the page covers. A node that does not ask for them must not take the listing for complete. */
static int list_file_gaps(struct request *q, struct manifest_res *res)
{
    const struct manifest_req *req = &q->u.manifest;
    const uint64_t last = res->eof ? UINT64_MAX : res->items.items[res->items.n - 1].ino;
    uint64_t from = MAX(req->gaps_from, req->resume ? req->after_ino : 0);
    int n;

    res->gaps.items = need(q, MANIFEST_FILE_GAPS_MAX, sizeof(*res->gaps.items));
    if (!res->gaps.items)
        return -TC_E_LIMIT;
    from += !from;
    n = chunk_store_file_gaps_list(q->s->cs, req->pg, &from, last, res->gaps.items, MANIFEST_FILE_GAPS_MAX);
    if (n < 0)
        return n;
    res->gaps.n = (uint32_t)n;
    res->gaps_next = from;
    res->partial = res->partial || (!req->gaps_from && (n || from));
    return res->partial && !req->partial && TC_RULE(INDEX_GAP) ? -TC_E_UNKNOWN_BLOCK : 0;
}

void handle_manifest(struct request *q)
{
    struct storage_server *s = q->s;
    const struct manifest_req *req = &q->u.manifest;
    uint32_t n = MIN(req->max, (uint32_t)MANIFEST_MAX);
    struct chunk_key after = {req->pg, req->after_ino, req->after_index, req->after_gen};
    struct manifest_res res = {0};
    struct chunk_digest *d;
    struct manifest_item *items;
    bool wait = false;
    int r;

    r = check_pg(s, req->pg, req->pg_epoch, false, true, &wait);
    if (wait && (!q->deadline || env_now(s->env) < q->deadline)) {
        request_wait_map(q, s->map->epoch + 1);
        return;
    }
    d = need(q, n, sizeof(*d));
    items = need(q, n, sizeof(*items));
    if (r == 0 && (!d || !items || !n))
        r = -TC_E_LIMIT;
    res.partial = chunk_store_gap(s->cs, req->pg).rows.any;
    if (r == 0 && res.partial && !req->partial && TC_RULE(INDEX_GAP))
        r = -TC_E_UNKNOWN_BLOCK;
    if (r == 0)
        r = chunk_store_manifest(s->cs, req->pg, req->resume ? &after : NULL, d, &n, &res.eof);
    if (r < 0) {
        request_reply(q, r, NULL, NULL, NULL);
        return;
    }
    for (uint32_t i = 0; i < n; i++)
        items[i] = (struct manifest_item){.ino = d[i].key.ino, .index = d[i].key.index, .gen = d[i].key.gen,
                                          .digest = d[i].damaged ? 0 : d[i].digest, .blocks = d[i].blocks};
    res.items.items = items;
    res.items.n = n;
    res.pg_epoch = s->map->pgs[req->pg].epoch;
    r = chunk_store_has_file_gaps(s->cs, req->pg) ? list_file_gaps(q, &res) : 0;
    request_reply(q, r, r == 0 ? &manifest_res_schema : NULL, &res, NULL);
}

/* ---- MAP_GET, STORE_STATUS -------------------------------------------------------------------------------------- */

void handle_map_get(struct request *q)
{
    struct storage_server *s = q->s;
    struct cluster_map same = {.epoch = q->u.map.have, .n = 1, .w = 1, .r = 1, .pg_count = 1};
    struct cluster_map msg;

    if (!s->map) {
        request_reply(q, -TC_E_NO_MAP, NULL, NULL, NULL);
        return;
    }
    if (q->u.map.have < s->map->epoch) {
        const struct map view = map_for_sender(q);

        map_to_msg(&view, &q->arena, &msg);
        msg.reached = s->peer_epoch > s->map->epoch ? s->peer_epoch : 0;
        request_reply(q, 0, &cluster_map_schema, &msg, NULL);
    } else {
        request_reply(q, 0, &cluster_map_schema, &same, NULL);
    }
}

void handle_status(struct request *q)
{
    struct storage_server *s = q->s;
    struct chunk_store_stats st;
    struct node_status d;
    struct status_res res;
    char *json;

    chunk_store_stats(s->cs, &st);
    d = (struct node_status){
        .node = s->cfg.node, .store = s->id.store, .start = s->id.start, .map_epoch = s->map ? s->map->epoch : 0,
        .registered = s->registered, .chunks = st.chunks, .used = st.blocks * BLOCK_SIZE + st.fragment_bytes,
        .fragments = st.fragments, .fragment_bytes = st.fragment_bytes, .total = st.total, .free = st.free,
        .pending = st.pending_bytes, .behind = recovery_behind(s), .corrupt = st.corrupt, .unreadable = st.unreadable, .writes = st.writes,
        .reads = st.reads, .requests = s->n_requests, .disk_error = st.disk_error || s->failing,
    };
    if (q->u.status.what == STATUS_STATS)
        d.stats = counts_status(s);
    d.loop = loop_status(&d.pool, env_now(s->env), q->u.status.what == STATUS_STATS, false);
    json = status_write_text(node_status_schema(), &d, STATUS_ALWAYS);
    status_pool_fini(&d.pool);
    res.json = wire_str_of(json);
    request_reply(q, 0, &status_res_schema, &res, NULL);
    free(json);
}
