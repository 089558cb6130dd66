/* SPDX-License-Identifier: Apache-2.0 */
/* Sends requests to the storage nodes and keeps track of which ones are not worth waiting for (see storage_query.h). */
#include "admin/query/storage_query.h"

#include "admin/query/leader.h"

#define PROBE_MS 2000            /* how long a node has to respond to the probe */
#define WALK_MAX 64              /* files of up to this many chunks are not searched for holes */
#define LOOK_NS (2 * NS_PER_S)   /* the age at which the status is refreshed before a node is skipped as down */

struct data_file data_file_of(uint64_t ino, uint64_t size)
{
    return (struct data_file){.ino = ino, .size = size, .chunks = (uint32_t)((size + DATA_CHUNK_BYTES - 1) / DATA_CHUNK_BYTES),
                              .layers = {{.ino = ino, .size = size}}, .n_layers = 1};
}

struct data_layer data_layer_of(const struct base *b)
{
    struct data_layer layer = {.ino = b->file, .size = b->size, .below = b->below};

    for (uint32_t h = 0; h + 1 < b->horizons.n && layer.n_horizons < ARRAY_SIZE(layer.horizons); h += 2)
        layer.horizons[layer.n_horizons++] = (struct horizon){.size = b->horizons.items[h], .epoch = b->horizons.items[h + 1]};
    return layer;
}

struct data_file data_file_of_attr(const struct attr *a)
{
    struct data_file f = data_file_of(a->file ? a->file : a->ino, a->size);

    f.layers[0].below = a->below;
    for (uint32_t i = 0; i < MIN(a->horizons.n, (uint32_t)HORIZON_ROOM); i++)
        f.layers[0].horizons[f.layers[0].n_horizons++] = a->horizons.items[i];
    for (uint32_t i = 0; i < MIN(a->bases.n, (uint32_t)BASES_MAX); i++) {
        f.layers[i].since = a->bases.items[i].epoch;
        f.layers[i + 1] = data_layer_of(&a->bases.items[i]);
        f.layers[i + 1].size = MIN(f.layers[i + 1].size, f.layers[i].size);
        f.n_layers++;
    }
    return f;
}

bool data_layer_shows(const struct data_layer *layer, uint64_t start, uint64_t epoch)
{
    for (uint32_t h = 0; h < layer->n_horizons; h++) {
        if (start >= layer->horizons[h].size && epoch < layer->horizons[h].epoch)
            return false;
    }
    return start < layer->size && epoch >= layer->since;
}

/* ---- the cached status ---- */

const struct meta_status *storage_query_leader(const struct storage_query *d)
{
    return tool_leader(&d->status);
}

unsigned storage_query_replicas(const struct storage_query *d, const struct map_pg *pg, const struct map_store *ret[PG_VOTERS_MAX])
{
    unsigned n = 0;

    for (unsigned i = 0; i < pg->n; i++) {
        const struct map_store *s = map_store(d->map, pg->voters[i]);
        unsigned at = n;

        for (; s && at > 0 && ret[at - 1]->node > s->node; at--)
            ret[at] = ret[at - 1];
        if (s)
            ret[at] = s;
        n += s != NULL;
    }
    return n;
}

const struct status_node *storage_query_node(const struct storage_query *d, uint64_t store)
{
    STATUS_FOREACH(n, storage_query_leader(d)->stores) {
        if (n->store == store)
            return n;
    }
    return NULL;
}

bool storage_query_checks_partly(const struct storage_query *d)
{
    STATUS_FOREACH(n, storage_query_leader(d)->nodes) {
        if (n->version && strverscmp(n->version, "0.5.0") < 0 && !storage_query_is_down(d, n->store))
            return true;
    }
    return false;
}

bool storage_query_is_down(const struct storage_query *d, uint64_t store)
{
    const struct status_node *n = storage_query_node(d, store);

    return n && n->state == NODE_DOWN;
}

struct wire_u64s storage_query_down(const struct storage_query *d)
{
    struct wire_u64s down = {fiber_alloc(d->f, (storage_query_leader(d)->nodes.n + 1) * sizeof(uint64_t), NULL), 0};

    STATUS_FOREACH(n, storage_query_leader(d)->nodes) {
        if (n->state == NODE_DOWN)
            down.items[down.n++] = n->store;
    }
    return down;
}

static bool *mute_of(const struct storage_query *d, uint64_t store)
{
    for (unsigned i = 0; d->mute && i < d->map->n_stores; i++) {
        if (d->map->stores[i].store == store)
            return &d->mute[i];
    }
    return NULL;
}

bool storage_query_is_unreachable(const struct storage_query *d, uint64_t store)
{
    const bool *mute = mute_of(d, store);

    return mute && *mute;
}

/* ---- opening ---- */

bool storage_query_open(struct fiber *f, const struct tool_members *m, struct storage_query *d)
{
    const struct leader_request req = {.type = MSG_MAP_GET, .body = &(struct map_get_req){0}, .search.accept = leader_knows_stores};
    struct leader_reply reply;
    uint8_t cluster[16];
    int r;

    *d = (struct storage_query){.f = f, .map = map_new()};
    tool_members_copy(m, &d->members);
    (void)leader_ask(f, &d->members, &req, &reply);
    d->looked = env_now(f->env);
    d->status = reply.found;
    (void)status_cluster_id(storage_query_leader(d), cluster);
    d->tag = map_cluster_tag(cluster);
    if (!reply.answered)
        d->why = tc_strdup(tool_no_leader(&d->status));
    else if ((r = rpc_apply_map(&reply.answer, d->map)) < 0 || !d->map->pgs)
        d->why = tc_asprintf("cannot get the cluster map: %s", tc_strerror(r < 0 ? r : -TC_E_NO_MAP));
    rpc_answers_fini(&reply.answer, 1);
    return !d->why;
}

void storage_query_fini(struct storage_query *d)
{
    tool_status_fini(&d->status);
    tool_members_fini(&d->members);
    rpc_pool_fini(&d->connections);
    map_free(d->map);
    free(d->mute);
    free(d->why);
}

/* ---- requests to storage nodes ---- */

/* Refreshes the status. If there is no leader, the previous one stays in use. */
static void look_again(struct storage_query *d)
{
    struct tool_status now;

    tool_status_query(d->f, &d->members, DATA_LEADER_MS, false, &now);
    d->looked = env_now(d->f->env);
    if (now.leader >= 0 && !tool_leader(&now)->stores_unheard) {
        tool_status_fini(&d->status);
        d->status = now;
    } else {
        tool_status_fini(&now);
    }
}

/* The status is refreshed before the request if it is old and lists a target as down, and after the request if a target timed out. */
void storage_query_send(struct storage_query *d, const char *const *endpoints, unsigned n, const struct rpc_request *req,
                        struct rpc_answer *answers)
{
    const char **up = tc_calloc(n + 1, sizeof *up);
    struct rpc_request pooled = *req;
    bool silent = false;

    for (unsigned i = 0; i < n; i++) {
        if (env_now(d->f->env) - d->looked > LOOK_NS && storage_query_is_down(d, req->stores[i]))
            look_again(d);
    }
    for (unsigned i = 0; i < n; i++) {
        if (!storage_query_is_down(d, req->stores[i]) && !storage_query_is_unreachable(d, req->stores[i]))
            up[i] = endpoints[i];
    }
    pooled.pool = &d->connections;
    rpc_ask(d->f, up, n, &pooled, answers);
    free(up);
    for (unsigned i = 0; i < n; i++) {
        struct rpc_answer *a = &answers[i];
        bool *mute = mute_of(d, req->stores[i]);

        if (storage_query_is_down(d, req->stores[i]))
            continue;
        silent = silent || a->status == -TC_E_DEADLINE;
        if (mute && *mute)
            a->status = -TC_E_DEADLINE;
        else if (mute && d->mute_later && !a->frame && (a->status == -TC_E_DEADLINE || a->status == -TC_E_UNREACHABLE))
            *mute = d->any_mute = true; /* Later requests do not wait for it. */
    }
    if (silent)
        look_again(d);
}

int storage_query_call(struct storage_query *d, const struct map_store *node, uint16_t type, const void *body, void *ret_res)
{
    const struct rpc_request req = {.type = type, .cluster = d->tag, .body = body, .stores = &node->store, .timeout_ms = DATA_TIMEOUT_MS};
    struct rpc_answer *answer = rpc_answer_new(d->f);

    storage_query_send(d, (const char *const *)&node->endpoint, 1, &req, answer);
    return ret_res ? rpc_decode(answer, schema_of(type, WIRE_REPLY), ret_res) : answer->status;
}

/* Sends a request to every node in the map. The caller ends with rpc_answers_fini(), and frees the result. */
static struct rpc_answer *send_to_all(struct storage_query *d, uint16_t type, const void *body, uint64_t timeout_ms)
{
    const unsigned n = d->map->n_stores;
    struct rpc_answer *answers = tc_calloc(n + 1, sizeof *answers);
    const char **endpoints = tc_calloc(n + 1, sizeof *endpoints);
    uint64_t *stores = tc_calloc(n + 1, sizeof *stores);
    const struct rpc_request req = {.type = type, .cluster = d->tag, .body = body, .stores = stores, .timeout_ms = timeout_ms};

    for (unsigned i = 0; i < n; i++) {
        stores[i] = d->map->stores[i].store;
        endpoints[i] = d->map->stores[i].endpoint;
    }
    storage_query_send(d, endpoints, n, &req, answers);
    free(endpoints);
    free(stores);
    return answers;
}

void storage_query_probe(struct storage_query *d, bool later)
{
    struct rpc_answer *answers;

    d->mute = tc_calloc(d->map->n_stores + 1, sizeof *d->mute);
    d->mute_later = true;
    d->any_mute = false;
    answers = send_to_all(d, MSG_MAP_GET, &(struct map_get_req){.have = d->map->epoch}, PROBE_MS); /* Nodes answer this from memory. */
    d->mute_later = later;
    rpc_answers_fini(answers, d->map->n_stores);
    free(answers);
}

uint32_t storage_query_seek(struct storage_query *d, const struct data_file *f, uint32_t from)
{
    const struct chunk_seek_req body = {.barrier = d->map->epoch, .ino = f->ino, .from = from, .to = f->chunks};
    struct rpc_answer *answers;
    uint32_t index = f->chunks;
    unsigned silent = 0;

    if (f->chunks <= WALK_MAX || from >= f->chunks)
        return from;
    answers = send_to_all(d, MSG_CHUNK_SEEK, &body, DATA_TIMEOUT_MS);
    for (unsigned i = 0; i < d->map->n_stores; i++) {
        struct chunk_seek_res res = {0};

        if (rpc_decode(&answers[i], &chunk_seek_res_schema, &res) < 0)
            silent++;
        else if (res.found)
            index = MIN(index, res.index);
    }
    rpc_answers_fini(answers, d->map->n_stores);
    free(answers);
    /* If fewer nodes than a write quorum are silent, every acknowledged write is on a node that replied. */
    return silent < map_least_write_quorum(d->map) ? MAX(index, from) : from;
}

void storage_query_scrub(struct storage_query *d, const char *const *endpoints, const uint64_t *stores, unsigned n,
                         const struct scrub_req *req, uint64_t timeout_ms, struct scrub_status *reports, int *statuses)
{
    const struct rpc_request r = {.type = MSG_SCRUB, .cluster = d->tag, .body = req, .timeout_ms = timeout_ms, .stores = stores};
    struct rpc_answer *answers = tc_calloc(n + 1, sizeof *answers);

    storage_query_send(d, endpoints, n, &r, answers);
    for (unsigned i = 0; i < n; i++) {
        scrub_status_parse(tool_answer_json(&answers[i]), &reports[i]);
        statuses[i] = answers[i].status;
    }
    rpc_answers_fini(answers, n);
    free(answers);
}
