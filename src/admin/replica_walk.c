/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Walks over the chunks of a file and reads each one from all of its replicas. replica_walk.h describes the contract.
 *
 *   OPEN ──► PROBE ──► SEEK ──► READ ──(scrubbed)──► REPORT ──► chunk() ──┐
 *                       ▲                                                 │
 *                       └─────────────────────────────────────────────────┘──► done
 *
 * A clone consists of several layers (PROTOCOL 16.2), and SEEK and READ are done for each of them. If a node replies that the placement
 * group has a newer epoch, the walk fetches the cluster map again and repeats the READ.
 */
#include "admin/replica_walk.h"

#define READ_TIMEOUT_MS 20000 /* for reading a chunk with its data */

STATUS_DEFINE(replica_view, REPLICA_VIEW)
STATUS_DEFINE(chunk_view, CHUNK_VIEW)

struct replica_walk_state {
    struct replica_walk *c;
    struct chunk_replicas k;
    struct read_item item;
    struct read_req read;
    struct scrub_req report;
    uint64_t which;
    unsigned layer;        /* the layer that is being searched or read */
    struct data_file part; /* that layer, described as a file of its own */
    uint32_t first, found; /* the next chunk with data in any layer searched so far, and in this layer */
    uint64_t ids[PG_VOTERS_MAX];
    const char *endpoints[PG_VOTERS_MAX];
    int statuses[PG_VOTERS_MAX];
    struct storage_query fresh; /* while a new map is fetched */
    void (*done)(void *arg);
    void *arg;
};

static void next(void *arg);
static void layer_read(void *arg);

static struct replica_version version_of(struct rpc_answer *a)
{
    struct replica_version v = {0};

    v.status = rpc_decode(a, &read_res_schema, &v.res);
    if (v.status == 0)
        v.status = v.res.items.n == 1 ? tc_error_from_wire(v.res.items.items[0].status) : -TC_E_BAD_MESSAGE;
    for (uint32_t i = 0; v.status == 0 && i < v.res.items.items[0].runs.n; i++) {
        const struct version_run *run = &v.res.items.items[0].runs.items[i];

        v.blocks += run->kind == RUN_DATA ? run->count : 0;
        v.unknown += run->kind == RUN_UNKNOWN ? run->count : 0;
        if (run->vepoch > v.epoch || (run->vepoch == v.epoch && run->vseq > v.seq)) {
            v.epoch = run->vepoch;
            v.seq = run->vseq;
        }
    }
    return v;
}

/* Returns true if every replica confirms that this layer has no blocks in the chunk. */
static bool is_nothing(const struct chunk_replicas *k)
{
    for (const struct replica_version *v = k->versions; v < k->versions + k->n; v++) {
        if (v->status || v->epoch || v->unknown)
            return false;
    }
    return true;
}

static void on_chunk(void *arg)
{
    struct replica_walk_state *w = arg;
    struct replica_walk *c = w->c;

    if (c->file.n_layers == 1 || !is_nothing(&w->k))
        c->chunk(c, &w->k);
    for (unsigned i = 0; i < w->k.n; i++)
        status_fini(&w->k.scrubs[i]);
    rpc_answers_fini(w->k.answers, w->k.n);
    w->layer++;
    layer_read(w);
}

static void on_read(void *arg)
{
    struct replica_walk_state *w = arg;
    struct replica_walk *c = w->c;

    if (!c->scrubbed) {
        on_chunk(w);
        return;
    }
    w->which = w->k.index;
    w->report = (struct scrub_req){.action = SCRUB_REPORT, .ino = w->item.ino, .indexes = {&w->which, 1}};
    storage_query_scrub(&c->d, w->endpoints, w->ids, w->k.n, &w->report, DATA_TIMEOUT_MS, w->k.scrubs, w->statuses, on_chunk, w);
}

static void on_new_map(void *arg)
{
    struct replica_walk_state *w = arg;
    struct storage_query *d = &w->c->d;

    if (w->fresh.why || w->fresh.map->pg_count != d->map->pg_count || w->fresh.map->pgs[w->k.pg].epoch <= w->item.pg_epoch) {
        storage_query_fini(&w->fresh);
        on_read(w);
        return;
    }
    rpc_answers_fini(w->k.answers, w->k.n);
    w->fresh.connections = d->connections;
    storage_query_fini(d);
    *d = w->fresh;
    storage_query_probe(d, true, layer_read, w);
}

static void on_answers(void *arg)
{
    struct replica_walk_state *w = arg;
    bool stale = false;

    for (unsigned i = 0; i < w->k.n; i++) {
        w->k.versions[i] = version_of(&w->k.answers[i]);
        stale = stale || w->k.versions[i].status == -TC_E_STALE_EPOCH;
    }
    if (stale)
        storage_query_open(w->c->d.env, &w->c->d.members, &w->fresh, on_new_map, w);
    else
        on_read(w);
}

static void layer_read(void *arg)
{
    struct replica_walk_state *w = arg;
    struct replica_walk *c = w->c;
    struct storage_query *d = &c->d;
    struct rpc_request req = {.type = MSG_READ, .cluster = d->tag, .body = &w->read, .stores = w->ids,
                              .timeout_ms = c->data ? READ_TIMEOUT_MS : DATA_TIMEOUT_MS};
    struct chunk_replicas *k = &w->k;
    const struct data_layer *y = &c->file.layers[w->layer];

    if (w->layer == c->file.n_layers || y->size <= (uint64_t)c->at * DATA_CHUNK_BYTES) { /* No layer is longer than the one above. */
        if (c->chunk_end)
            c->chunk_end(c);
        c->at++;
        c->n++;
        next(w);
        return;
    }
    *k = (struct chunk_replicas){.index = c->at, .of = y->ino == c->file.ino ? 0 : y->ino, .pg = map_pg_of(d->map, y->ino, c->at)};
    k->layer = y;
    k->p = &d->map->pgs[k->pg];
    k->n = storage_query_replicas(d, k->p, k->stores);
    w->item = (struct read_item){.pg = k->pg, .pg_epoch = k->p->epoch, .ino = y->ino, .index = k->index, .count = DATA_CHUNK_BLOCKS,
                                 .data = c->data, .below = y->below};
    w->read = (struct read_req){.barrier = d->map->epoch, .items = {&w->item, 1}};
    for (unsigned i = 0; i < k->n; i++) {
        w->ids[i] = k->stores[i]->store;
        w->endpoints[i] = k->stores[i]->endpoint;
    }
    storage_query_send(d, w->endpoints, k->n, &req, k->answers, on_answers, w);
}

static void on_sought(void *arg)
{
    struct replica_walk_state *w = arg;
    struct replica_walk *c = w->c;

    if (w->found < w->part.chunks)
        w->first = MIN(w->first, w->found);
    if (w->layer < c->file.n_layers && w->first > c->at) {
        w->part = data_file_of(c->file.layers[w->layer].ino, c->file.layers[w->layer].size);
        w->layer++;
        storage_query_seek(&c->d, &w->part, c->at, &w->found, on_sought, w);
        return;
    }
    c->at = w->first;
    w->layer = 0;
    if (c->at >= c->file.chunks)
        RPC_FINISH(w);
    else
        layer_read(w);
}

static void next(void *arg)
{
    struct replica_walk_state *w = arg;
    struct replica_walk *c = w->c;

    if (c->stop || c->at >= c->file.chunks || (c->max && c->n >= c->max)) {
        RPC_FINISH(w);
        return;
    }
    w->layer = c->next_chunk ? c->file.n_layers : 0;
    w->found = UINT32_MAX;
    w->first = c->next_chunk ? c->next_chunk(c->arg, &c->file, c->at) : c->file.chunks;
    on_sought(w);
}

static void on_open(void *arg)
{
    struct replica_walk_state *w = arg;

    if (w->c->d.why)
        RPC_FINISH(w);
    else
        storage_query_probe(&w->c->d, true, next, w);
}

void replica_walk_start(struct env *env, const struct tool_members *m, struct replica_walk *c, void (*done)(void *arg), void *arg)
{
    struct replica_walk_state *w = tc_calloc(1, sizeof *w);

    *w = (struct replica_walk_state){.c = c, .done = done, .arg = arg};
    if (c->next_chunk)
        rpc_start(env, NULL, 0, &(struct rpc_request){.type = MSG_READ}, NULL, next, w); /* This only defers the call. */
    else if (c->d.map)
        on_open(w);
    else
        storage_query_open(env, m, &c->d, on_open, w);
}

void replica_walk_fini(struct replica_walk *c)
{
    status_pool_fini(&c->pool);
    if (c->d.map)
        storage_query_fini(&c->d);
}

struct replica_view replica_view_of(struct replica_walk *c, const struct map_store *store, const struct replica_version *v)
{
    struct replica_view view = {.node = store->node, .endpoint = status_format(&c->pool, "%s", store->endpoint),
                                .state = v->status == 0 ? "ok" : tc_error_name(v->status)};

    if (v->status == 0) {
        STATUS_SET(&view, blocks, v->blocks);
        STATUS_SET(&view, damaged, v->unknown);
        *STATUS_APPEND(&c->pool, view.version) = v->epoch;
        *STATUS_APPEND(&c->pool, view.version) = v->seq;
    }
    return view;
}
