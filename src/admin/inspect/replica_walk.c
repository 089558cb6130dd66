/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Walks over the chunks of a file and reads each one from all of its replicas. replica_walk.h describes the contract.
 *
 * A clone consists of several layers (PROTOCOL 16.2), each of which is searched and read. If a node replies that the placement group has a
 * newer epoch, the walk fetches the cluster map again and repeats all its requests for that layer of the chunk.
 */
#include "admin/inspect/replica_walk.h"

#define READ_TIMEOUT_MS 20000 /* for reading a chunk with its data */

static struct replica_version version_of(struct rpc_answer *a)
{
    struct replica_version v = {0};

    v.status = rpc_decode(a, &read_res_schema, &v.res);
    if (v.status == 0)
        v.status = v.res.items.n == 1 ? tc_error_from_wire(v.res.items.items[0].status) : -TC_E_BAD_MESSAGE;
    for (uint32_t i = 0; v.status == 0 && i < v.res.items.items[0].runs.n; i++) {
        const struct version_run *run = &v.res.items.items[0].runs.items[i];

        v.blocks += run->kind == RUN_DATA ? run->count : 0;
        v.stubs += run->kind == RUN_DATA && run->stub ? run->count : 0;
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

/* Replaces @d if the leader has a later epoch than it for the placement group @pg. Returns whether it did. */
static bool follow_map(struct storage_query *d, uint64_t pg)
{
    const bool mute_later = d->mute_later || !d->mute;
    struct storage_query fresh;

    if (!storage_query_open(d->f, &d->members, &fresh) || fresh.map->pg_count != d->map->pg_count ||
        fresh.map->pgs[pg].epoch <= d->map->pgs[pg].epoch) {
        storage_query_fini(&fresh);
        return false;
    }
    storage_query_fini(d);
    *d = fresh;
    storage_query_probe(d, mute_later);
    return true;
}

/* Reads the layer @y of the chunk c->at into @k. Returns false if that has to be repeated with the new cluster map. */
static bool read_replicas(struct replica_walk *c, const struct data_layer *y, bool data, struct chunk_replicas *k)
{
    struct storage_query *d = &c->d;
    uint64_t ids[PG_VOTERS_MAX], index = c->at, pg = map_pg_of(d->map, y->ino, c->at);
    struct read_item item = {.pg = pg, .pg_epoch = d->map->pgs[pg].epoch, .ino = y->ino, .index = c->at, .count = DATA_CHUNK_BLOCKS,
                             .data = data, .below = y->below, .stubs = true};
    const struct read_req read = {.barrier = d->map->epoch, .items = {&item, 1}, .from_disk = data};
    const struct rpc_request req = {.type = MSG_READ, .cluster = d->tag, .body = &read, .stores = ids,
                                    .timeout_ms = data ? READ_TIMEOUT_MS : DATA_TIMEOUT_MS};
    const struct scrub_req report = {.action = SCRUB_REPORT, .ino = y->ino, .indexes = {&index, 1}};
    const char *endpoints[PG_VOTERS_MAX];
    int statuses[PG_VOTERS_MAX];
    bool stale = false;

    *k = (struct chunk_replicas){.index = c->at, .of = y->ino == c->file.ino ? 0 : y->ino, .layer = y, .pg = pg, .p = &d->map->pgs[pg]};
    k->n = storage_query_replicas(d, k->p, k->stores);
    for (unsigned i = 0; i < k->n; i++) {
        ids[i] = k->stores[i]->store;
        endpoints[i] = k->stores[i]->endpoint;
    }
    storage_query_send(d, endpoints, k->n, &req, k->answers);
    for (unsigned i = 0; i < k->n; i++) {
        k->versions[i] = version_of(&k->answers[i]);
        stale = stale || k->versions[i].status == -TC_E_STALE_EPOCH;
    }
    if (stale && follow_map(d, pg))
        return false;
    if (c->scrubbed)
        storage_query_scrub(d, endpoints, ids, k->n, &report, DATA_TIMEOUT_MS, k->scrubs, statuses);
    return true;
}

/* Returns the replica through which to read the chunk's stripes, or k->n if there is nothing to read. */
static unsigned stripe_reader(const struct chunk_replicas *k)
{
    unsigned best = k->n;

    for (unsigned i = 0; i < k->n && k->stubs->n && !k->stubs->unreadable; i++) {
        if (k->versions[i].status == 0 && (best == k->n || k->versions[i].stubs > k->versions[best].stubs))
            best = i;
    }
    return best;
}

/* Reads the chunk as a client without direct reads would, and so through a replica's stubs. Returns like read_replicas(). */
static bool read_stripes(struct replica_walk *c, struct chunk_replicas *k)
{
    const unsigned i = k->reader = stripe_reader(k);
    struct read_item item = {.pg = k->pg, .pg_epoch = k->p->epoch, .ino = k->layer->ino, .index = k->index, .count = DATA_CHUNK_BLOCKS,
                             .data = true, .below = k->layer->below};
    const struct read_req read = {.barrier = c->d.map->epoch, .items = {&item, 1}};
    struct rpc_request req = {.type = MSG_READ, .cluster = c->d.tag, .body = &read, .timeout_ms = READ_TIMEOUT_MS};

    if (i == k->n)
        return true;
    req.stores = &k->stores[i]->store;
    k->fetched = rpc_answer_new(c->d.f);
    storage_query_send(&c->d, (const char *const *)&k->stores[i]->endpoint, 1, &req, k->fetched);
    k->fetched_version = version_of(k->fetched);
    return k->fetched_version.status != -TC_E_STALE_EPOCH || !follow_map(&c->d, k->pg);
}

static void replies_fini(struct chunk_replicas *k)
{
    for (unsigned i = 0; i < k->n; i++)
        status_fini(&k->scrubs[i]);
    rpc_answers_fini(k->answers, k->n);
}

/* Sends all requests for the layer @y of the chunk c->at. Returns like read_replicas(). */
static bool read_layer(struct replica_walk *c, const struct data_layer *y, struct chunk_replicas *k)
{
    const bool peek = c->seen && (c->peek || !c->data);

    if (!read_replicas(c, y, c->data && !peek, k))
        return false;
    stripe_walk_versions(c, k);
    k->known = peek && seen_has(c->seen, k->stubs->key);
    if (k->known)
        return true;
    if (c->data && peek && !is_nothing(k)) {
        replies_fini(k);
        if (!read_replicas(c, y, true, k))
            return false;
        stripe_walk_versions(c, k);
    }
    stripe_walk_ask(c, k);
    return !c->data || read_stripes(c, k);
}

void replica_walk_visit(struct replica_walk *c)
{
    const struct data_layer *end = c->file.layers + c->file.n_layers;
    const size_t mark = fiber_mark(c->d.f);

    memset(c->hidden, 0, sizeof c->hidden);
    /* No layer is longer than the one above. */
    for (const struct data_layer *y = c->file.layers; y < end && y->size > (uint64_t)c->at * DATA_CHUNK_BYTES; y++) {
        struct chunk_replicas k;

        for (; !read_layer(c, y, &k); fiber_release(c->d.f, mark))
            replies_fini(&k);
        stripe_walk_add(c, &k);
        if (c->seen && !is_nothing(&k))
            (void)seen_add(c->seen, k.stubs->key);
        if (c->file.n_layers == 1 || !is_nothing(&k))
            c->chunk(c, &k);
        replies_fini(&k);
        fiber_release(c->d.f, mark);
    }
    if (c->chunk_end)
        c->chunk_end(c);
    c->at++;
    c->n++;
}

/* Advances c->at to the next chunk that may have data, if there is one. */
static bool seek(struct replica_walk *c)
{
    uint32_t first = c->file.chunks;

    if (c->at >= c->file.chunks || (c->max && c->n >= c->max) || fiber_cancelled(c->d.f))
        return false;
    for (unsigned i = 0; i < c->file.n_layers && first > c->at; i++) {
        const struct data_file layer = data_file_of(c->file.layers[i].ino, c->file.layers[i].size);
        uint32_t found = storage_query_seek(&c->d, &layer, c->at);

        if (found < layer.chunks)
            first = MIN(first, found);
    }
    c->at = first;
    return first < c->file.chunks;
}

bool replica_walk_next(struct replica_walk *c)
{
    const bool more = seek(c);

    if (more)
        replica_walk_visit(c);
    else
        stripe_walk_end(c);
    return more;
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
        view.stubs = v->stubs;
        *STATUS_APPEND(&c->pool, view.version) = v->epoch;
        *STATUS_APPEND(&c->pool, view.version) = v->seq;
    }
    return view;
}
