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

bool storage_query_any_unreachable(const struct storage_query *d)
{
    for (unsigned i = 0; d->mute && i < d->map->n_stores; i++) {
        if (d->mute[i])
            return true;
    }
    return false;
}

/* ---- opening ---- */

struct opening {
    struct storage_query *d;
    struct leader_reply reply;
    void (*done)(void *arg);
    void *arg;
};

static int take_map(struct storage_query *d, const struct rpc_answer *a)
{
    int r = rpc_apply_map(a, d->map);
    uint8_t cluster[16];

    (void)status_cluster_id(storage_query_leader(d), cluster);
    d->tag = map_cluster_tag(cluster);
    return r == 0 && !d->map->pgs ? -TC_E_NO_MAP : r;
}

static void on_map(void *arg)
{
    struct opening *o = arg;
    struct storage_query *d = o->d;
    int r;

    d->looked = env_now(d->env);
    d->status = o->reply.found;
    o->reply.found = (struct tool_status){.leader = -1};
    if (!o->reply.answered)
        d->why = tc_strdup(tool_no_leader(&d->status));
    else if ((r = take_map(d, &o->reply.answer)) < 0)
        d->why = tc_asprintf("cannot get the cluster map: %s", tc_strerror(r));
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
    void (*done)(void *arg);
    void *arg;
};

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
        RPC_FINISH(k);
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
            *mute = true; /* Later requests do not wait for it. */
    }
    k->asked = true;
    if (silent)
        look_again(k);
    else
        RPC_FINISH(k);
}

static void ask_up(struct ask *k)
{
    const char **up = tc_calloc(k->n + 1, sizeof *up);

    for (unsigned i = 0; i < k->n; i++) {
        if (!storage_query_is_down(k->d, k->req.stores[i]) && !storage_query_is_unreachable(k->d, k->req.stores[i]))
            up[i] = k->endpoints[i];
    }
    rpc_start(k->d->env, up, k->n, &k->req, k->answers, on_answers, k);
    free(up);
}

void storage_query_send(struct storage_query *d, const char *const *endpoints, unsigned n, const struct rpc_request *req,
                        struct rpc_answer *answers, void (*done)(void *arg), void *arg)
{
    struct ask *k = tc_calloc(1, sizeof *k);
    bool old = env_now(d->env) - d->looked > LOOK_NS, down = false;

    *k = (struct ask){.d = d, .endpoints = endpoints, .n = n, .req = *req, .answers = answers, .done = done, .arg = arg};
    for (unsigned i = 0; i < n && old; i++)
        down = down || storage_query_is_down(d, req->stores[i]);
    if (down)
        look_again(k);
    else
        ask_up(k);
}

/* ---- requests to every node in the map ---- */

struct all {
    struct storage_query *d;
    const char **endpoints;
    uint64_t *ids;
    struct rpc_answer *a;
    union {
        struct map_get_req get;
        struct chunk_seek_req seek;
    } body;
    bool later;          /* for storage_query_probe() */
    uint32_t from, *ret; /* for storage_query_seek() */
    void (*done)(void *arg);
    void *arg;
};

static struct all *all_new(struct storage_query *d, void (*done)(void *arg), void *arg)
{
    struct all *w = tc_calloc(1, sizeof *w);
    unsigned n = d->map->n_stores;

    *w = (struct all){.d = d, .done = done, .arg = arg};
    w->endpoints = tc_calloc(n + 1, sizeof *w->endpoints);
    w->ids = tc_calloc(n + 1, sizeof *w->ids);
    w->a = tc_calloc(n + 1, sizeof *w->a);
    for (unsigned i = 0; i < n; i++) {
        w->ids[i] = d->map->stores[i].store;
        w->endpoints[i] = d->map->stores[i].endpoint;
    }
    return w;
}

static void all_end(struct all *w)
{
    rpc_answers_fini(w->a, w->d->map->n_stores);
    free(w->endpoints);
    free(w->ids);
    free(w->a);
    RPC_FINISH(w);
}

static void on_probed(void *arg)
{
    struct all *w = arg;

    w->d->mute_later = w->later;
    all_end(w);
}

void storage_query_probe(struct storage_query *d, bool later, void (*done)(void *arg), void *arg)
{
    struct all *w = all_new(d, done, arg);
    struct rpc_request req = {.type = MSG_MAP_GET, .cluster = d->tag, .body = &w->body, .timeout_ms = PROBE_MS, .stores = w->ids};

    w->later = later;
    w->body.get.have = d->map->epoch; /* Every node answers this from memory. */
    d->mute = tc_calloc(d->map->n_stores + 1, sizeof *d->mute);
    d->mute_later = true;
    storage_query_send(d, w->endpoints, d->map->n_stores, &req, w->a, on_probed, w);
}

static void on_sought(void *arg)
{
    struct all *w = arg;
    unsigned silent = 0;
    uint32_t index = (uint32_t)w->body.seek.to;

    for (unsigned i = 0; i < w->d->map->n_stores; i++) {
        struct chunk_seek_res res = {0};

        if (rpc_decode(&w->a[i], &chunk_seek_res_schema, &res) < 0)
            silent++;
        else if (res.found)
            index = MIN(index, res.index);
    }
    /* If fewer nodes than a write quorum are silent, every acknowledged write is on a node that replied. */
    *w->ret = silent < map_least_write_quorum(w->d->map) ? MAX(index, w->from) : w->from;
    all_end(w);
}

void storage_query_seek(struct storage_query *d, const struct data_file *f, uint32_t from, uint32_t *ret, void (*done)(void *arg),
                        void *arg)
{
    struct all *w;
    struct rpc_request req = {.type = MSG_CHUNK_SEEK, .cluster = d->tag, .timeout_ms = DATA_TIMEOUT_MS};

    *ret = from;
    if (f->chunks <= WALK_MAX || from >= f->chunks) {
        rpc_start(d->env, NULL, 0, &req, NULL, done, arg); /* only defers @done */
        return;
    }
    w = all_new(d, done, arg);
    w->from = from;
    w->ret = ret;
    w->body.seek = (struct chunk_seek_req){.barrier = d->map->epoch, .ino = f->ino, .from = from, .to = f->chunks};
    req.body = &w->body;
    req.stores = w->ids;
    storage_query_send(d, w->endpoints, d->map->n_stores, &req, w->a, on_sought, w);
}

/* ---- scrub ---- */

struct scrub_ask {
    struct rpc_answer *a;
    unsigned n;
    struct scrub_status *reports;
    int *statuses;
    void (*done)(void *arg);
    void *arg;
};

static void on_scrub(void *arg)
{
    struct scrub_ask *k = arg;

    for (unsigned i = 0; i < k->n; i++) {
        scrub_status_parse(tool_answer_json(&k->a[i]), &k->reports[i]);
        k->statuses[i] = k->a[i].status;
    }
    rpc_answers_fini(k->a, k->n);
    free(k->a);
    RPC_FINISH(k);
}

void storage_query_scrub(struct storage_query *d, const char *const *endpoints, const uint64_t *stores, unsigned n,
                         const struct scrub_req *req, uint64_t timeout_ms, struct scrub_status *reports, int *statuses,
                         void (*done)(void *arg), void *arg)
{
    struct scrub_ask *k = tc_calloc(1, sizeof *k);
    struct rpc_request r = {.type = MSG_SCRUB, .cluster = d->tag, .body = req, .timeout_ms = timeout_ms, .stores = stores};

    *k = (struct scrub_ask){.a = tc_calloc(n + 1, sizeof *k->a), .n = n, .reports = reports, .statuses = statuses,
                            .done = done, .arg = arg};
    storage_query_send(d, endpoints, n, &r, k->a, on_scrub, k);
}
