/* SPDX-License-Identifier: Apache-2.0 */
/* Sends requests to the storage nodes and keeps track of which ones are not worth waiting for (see storage_query.h). */
#include "admin/storage_query.h"

#include "admin/leader.h"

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

bool storage_query_is_down(const struct storage_query *d, uint64_t store)
{
    const struct status_node *n = storage_query_node(d, store);

    return n && n->state == NODE_DOWN;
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

struct opening {
    struct storage_query *d;
    struct leader_reply reply;
    void (*done)(void *arg);
    void *arg;
};

static void on_map(void *arg)
{
    struct opening *o = arg;
    struct storage_query *d = o->d;
    uint8_t cluster[16];
    int r;

    d->looked = env_now(d->env);
    d->status = o->reply.found;
    o->reply.found = (struct tool_status){.leader = -1};
    (void)status_cluster_id(storage_query_leader(d), cluster);
    d->tag = map_cluster_tag(cluster);
    if (!o->reply.answered)
        d->why = tc_strdup(tool_no_leader(&d->status));
    else if ((r = rpc_apply_map(&o->reply.answer, d->map)) < 0 || !d->map->pgs)
        d->why = tc_asprintf("cannot get the cluster map: %s", tc_strerror(r < 0 ? r : -TC_E_NO_MAP));
    leader_reply_fini(&o->reply);
    RPC_FINISH(o);
}

void storage_query_open(struct env *env, const struct tool_members *m, struct storage_query *d, void (*done)(void *arg), void *arg)
{
    static const struct map_get_req whole = {.have = 0};
    const struct leader_request req = {.type = MSG_MAP_GET, .body = &whole, .search.accept = leader_knows_stores};
    struct opening *o = tc_calloc(1, sizeof *o);

    *d = (struct storage_query){.env = env, .map = map_new()};
    *o = (struct opening){.d = d, .done = done, .arg = arg};
    tool_members_copy(m, &d->members);
    leader_ask_start(env, &d->members, &req, &o->reply, on_map, o);
}

void storage_query_fini(struct storage_query *d)
{
    tool_status_fini(&d->status);
    tool_members_fini(&d->members);
    map_free(d->map);
    free(d->mute);
    free(d->why);
}

/* ---- requests to storage nodes ---- */

/*
 * The leader's status is refreshed before the request if it is old and lists a target as down, and after the request if a target timed out.
 */
struct ask {
    struct storage_query *d;
    const char *const *endpoints;
    unsigned n;
    struct rpc_request req;
    struct rpc_answer *answers;
    struct tool_status now;
    bool asked;
    struct status_pool pool;
    /* For the requests that this file makes itself. */
    void (*take)(struct ask *k); /* interprets the answers, which are then released */
    bool later;                  /* for storage_query_probe() */
    uint32_t *found;             /* for storage_query_seek() */
    struct scrub_status *reports;
    int *statuses;
    void (*done)(void *arg);
    void *arg;
};

static void ask_end(struct ask *k)
{
    if (k->take) {
        k->take(k);
        rpc_answers_fini(k->answers, k->n);
    }
    status_pool_fini(&k->pool);
    RPC_FINISH(k);
}

static void ask_up(struct ask *k);

/* Takes the refreshed status. If there is no leader, the previous status stays in use. */
static void on_looked(void *arg)
{
    struct ask *k = arg;
    struct storage_query *d = k->d;

    d->looked = env_now(d->env);
    if (k->now.leader >= 0 && !tool_leader(&k->now)->stores_unheard) {
        tool_status_fini(&d->status);
        d->status = k->now;
    } else {
        tool_status_fini(&k->now);
    }
    if (k->asked)
        ask_end(k);
    else
        ask_up(k);
}

static void look_again(struct ask *k)
{
    tool_status_start(k->d->env, &k->d->members, DATA_LEADER_MS, false, &k->now, on_looked, k);
}

static void on_answers(void *arg)
{
    struct ask *k = arg;
    bool silent = false;

    for (unsigned i = 0; i < k->n; i++) {
        struct rpc_answer *a = &k->answers[i];
        bool *mute = mute_of(k->d, k->req.stores[i]);

        if (storage_query_is_down(k->d, k->req.stores[i]))
            continue;
        silent = silent || a->status == -TC_E_DEADLINE;
        if (mute && *mute)
            a->status = -TC_E_DEADLINE;
        else if (mute && k->d->mute_later && !a->frame && (a->status == -TC_E_DEADLINE || a->status == -TC_E_UNREACHABLE))
            *mute = k->d->any_mute = true; /* Later requests do not wait for it. */
    }
    k->asked = true;
    if (silent)
        look_again(k);
    else
        ask_end(k);
}

static void ask_up(struct ask *k)
{
    const char **up = tc_calloc(k->n + 1, sizeof *up);

    for (unsigned i = 0; i < k->n; i++) {
        if (!storage_query_is_down(k->d, k->req.stores[i]) && !storage_query_is_unreachable(k->d, k->req.stores[i]))
            up[i] = k->endpoints[i];
    }
    k->req.pool = k->d->connections;
    rpc_start(k->d->env, up, k->n, &k->req, k->answers, on_answers, k);
    free(up);
}

/* Starts the request that @init describes. */
static void ask_start(const struct ask *init)
{
    struct ask *k = memcpy(tc_malloc(sizeof *k), init, sizeof *k);
    bool old = env_now(k->d->env) - k->d->looked > LOOK_NS, down = false;

    if (k->take)
        k->answers = status_keep(&k->pool, tc_calloc(k->n + 1, sizeof *k->answers));
    for (unsigned i = 0; i < k->n && old; i++)
        down = down || storage_query_is_down(k->d, k->req.stores[i]);
    if (down)
        look_again(k);
    else
        ask_up(k);
}

void storage_query_send(struct storage_query *d, const char *const *endpoints, unsigned n, const struct rpc_request *req,
                        struct rpc_answer *answers, void (*done)(void *arg), void *arg)
{
    ask_start(&(struct ask){.d = d, .endpoints = endpoints, .n = n, .req = *req, .answers = answers, .done = done, .arg = arg});
}

/* ---- requests to every node in the map ---- */

/* Completes @k with the nodes and with a copy of the request's @body, and starts it. */
static void ask_all(struct ask *k, const void *body, size_t size)
{
    const struct map *map = k->d->map;
    const char **endpoints = status_keep(&k->pool, tc_calloc(map->n_stores + 1, sizeof *endpoints));
    uint64_t *stores = status_keep(&k->pool, tc_calloc(map->n_stores + 1, sizeof *stores));

    for (k->n = 0; k->n < map->n_stores; k->n++) {
        stores[k->n] = map->stores[k->n].store;
        endpoints[k->n] = map->stores[k->n].endpoint;
    }
    k->endpoints = endpoints;
    k->req.stores = stores;
    k->req.body = status_keep(&k->pool, memcpy(tc_malloc(size), body, size));
    ask_start(k);
}

static void take_probe(struct ask *k)
{
    k->d->mute_later = k->later;
}

void storage_query_probe(struct storage_query *d, bool later, void (*done)(void *arg), void *arg)
{
    struct map_get_req body = {.have = d->map->epoch}; /* Every node answers this from memory. */
    struct rpc_request req = {.type = MSG_MAP_GET, .cluster = d->tag, .timeout_ms = PROBE_MS};

    d->mute = tc_calloc(d->map->n_stores + 1, sizeof *d->mute);
    d->mute_later = true;
    d->any_mute = false;
    ask_all(&(struct ask){.d = d, .req = req, .take = take_probe, .later = later, .done = done, .arg = arg}, &body, sizeof body);
}

static void take_seek(struct ask *k)
{
    const struct chunk_seek_req *body = k->req.body;
    uint32_t index = (uint32_t)body->to;
    unsigned silent = 0;

    for (unsigned i = 0; i < k->n; i++) {
        struct chunk_seek_res res = {0};

        if (rpc_decode(&k->answers[i], &chunk_seek_res_schema, &res) < 0)
            silent++;
        else if (res.found)
            index = MIN(index, res.index);
    }
    /* If fewer nodes than a write quorum are silent, every acknowledged write is on a node that replied. */
    if (silent < map_least_write_quorum(k->d->map))
        *k->found = MAX(index, *k->found);
}

void storage_query_seek(struct storage_query *d, const struct data_file *f, uint32_t from, uint32_t *ret, void (*done)(void *arg),
                        void *arg)
{
    struct chunk_seek_req body = {.barrier = d->map->epoch, .ino = f->ino, .from = from, .to = f->chunks};
    struct rpc_request req = {.type = MSG_CHUNK_SEEK, .cluster = d->tag, .timeout_ms = DATA_TIMEOUT_MS};

    *ret = from;
    if (f->chunks <= WALK_MAX || from >= f->chunks)
        rpc_start(d->env, NULL, 0, &req, NULL, done, arg); /* only defers @done */
    else
        ask_all(&(struct ask){.d = d, .req = req, .take = take_seek, .found = ret, .done = done, .arg = arg}, &body, sizeof body);
}

/* ---- scrub ---- */

static void take_scrub(struct ask *k)
{
    for (unsigned i = 0; i < k->n; i++) {
        scrub_status_parse(tool_answer_json(&k->answers[i]), &k->reports[i]);
        k->statuses[i] = k->answers[i].status;
    }
}

void storage_query_scrub(struct storage_query *d, const char *const *endpoints, const uint64_t *stores, unsigned n,
                         const struct scrub_req *req, uint64_t timeout_ms, struct scrub_status *reports, int *statuses,
                         void (*done)(void *arg), void *arg)
{
    struct rpc_request r = {.type = MSG_SCRUB, .cluster = d->tag, .body = req, .timeout_ms = timeout_ms, .stores = stores};

    ask_start(&(struct ask){.d = d, .endpoints = endpoints, .n = n, .req = r, .take = take_scrub, .reports = reports, .statuses = statuses,
                            .done = done, .arg = arg});
}
