/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements damaged.h.
 *
 *   OPEN ──► PROBE ──► CHUNKS, from each node ──► FILES, a page from the leader ──► done
 *                                                  ▲           │
 *                                                  └── COMPARE, for each file of the page
 *
 * COMPARE walks only those chunks of a file that some node has listed. It decides whether the file is affected at all: another replica may
 * have the block, a snapshot may see another version, and a clone may have overwritten it.
 */
#include "admin/damaged.h"

STATUS_DEFINE(damaged_range, DAMAGED_RANGE)
STATUS_DEFINE(damaged_file, DAMAGED_FILE)
STATUS_DEFINE(damage_report, DAMAGE_REPORT)

struct damage_search {
    struct damaged *d;
    struct storage_query *query;
    struct status_pool *pool;
    struct rpc_answer answer;
    struct rpc_pool connections; /* There is a request for every damaged chunk. */
    const char *leader, *endpoint;
    uint32_t store; /* its position in the map */
    struct damaged_chunks_req listing;
    struct chunk_id *chunks; /* After CHUNKS, they are sorted and distinct. */
    uint32_t n_chunks, next_chunk;
    uint64_t inos[FILES_OF_INODES_MAX];
    struct files_of_req files;
    struct files_of_res page;
    uint32_t next_file;
    struct damaged_file file; /* the one that is being compared */
    void (*compare)(struct replica_walk *c, const struct chunk_replicas *k); /* that of verify.c */
    void (*done)(void *arg);
    void *arg;
};

static int by_path(const void *a, const void *b)
{
    const struct damaged_file *x = a, *y = b;
    int order = !!x->snapshot - !!y->snapshot;

    order = order ? order : x->in_trash - y->in_trash;
    return order ? order : strcmp(x->path, y->path);
}

static void finish(struct damage_search *s)
{
    struct damage_report *report = &s->d->report;

    if (s->d->stop && s->d->status == 0) {
        s->d->status = -TC_E_INTR;
        s->d->why = "the search was cancelled";
    }
    if (report->files.n)
        qsort(report->files.items, report->files.n, sizeof(*report->files.items), by_path);
    report->complete = !report->truncated && !report->unanswered_nodes.n && !report->nodes_with_gaps.n;
    s->d->chunks = s->chunks;
    s->query->connections = NULL;
    rpc_pool_fini(&s->connections);
    RPC_FINISH(s);
}

static void note_unanswered(struct damage_search *s, uint32_t node)
{
    STATUS_FOREACH(known, s->d->report.unanswered_nodes) {
        if (*known == node)
            return;
    }
    *STATUS_APPEND(s->pool, s->d->report.unanswered_nodes) = node;
}

/* ---- COMPARE ---- */

/* A node that has listed a chunk may fail before it is asked for the blocks, and the other replicas then show no damage. */
static void on_replicas(struct replica_walk *c, const struct chunk_replicas *k)
{
    struct damage_search *s = c->arg;

    for (unsigned i = 0; i < k->n; i++) {
        if (k->versions[i].status < 0 && k->stores[i]->state != STORE_REPLACED)
            note_unanswered(s, k->stores[i]->node);
    }
    s->compare(c, k);
}

int chunk_id_cmp(const void *a, const void *b)
{
    const struct chunk_id *x = a, *y = b;

    if (x->ino != y->ino)
        return x->ino < y->ino ? -1 : 1;
    return x->index == y->index ? 0 : x->index < y->index ? -1 : 1;
}

static uint32_t next_listed(void *arg, const struct data_file *f, uint32_t from)
{
    const struct damage_search *s = arg;
    uint32_t first = f->chunks;

    for (unsigned i = 0; i < f->n_layers && !s->d->stop; i++) {
        struct chunk_id key = {f->layers[i].ino, from};
        uint32_t low = 0, high = s->n_chunks;

        while (low < high) {
            uint32_t middle = low + (high - low) / 2;

            if (chunk_id_cmp(&s->chunks[middle], &key) < 0)
                low = middle + 1;
            else
                high = middle;
        }
        if (low < s->n_chunks && s->chunks[low].ino == key.ino)
            first = MIN(first, s->chunks[low].index);
    }
    return first;
}

static void on_unreadable(void *arg, uint64_t offset, enum block_fate fate, uint64_t ino)
{
    struct damage_search *s = arg;
    struct damaged_file *f = &s->file;
    struct damaged_range *last = f->ranges.n ? &f->ranges.items[f->ranges.n - 1] : NULL;
    struct damaged_range r = {.offset = offset, .length = MIN((uint64_t)BLOCK_SIZE, f->size - offset), .lost = fate == FATE_LOST,
                              .unconfirmed = fate == FATE_UNCONFIRMED || fate == FATE_UNCONFIRMED_HOLE};

    if (r.unconfirmed) {
        STATUS_SET(&r, hole, fate == FATE_UNCONFIRMED_HOLE);
        STATUS_SET(&r, of_inode, ino);
    }
    *(r.lost ? &f->lost_bytes : r.unconfirmed ? &f->unconfirmed_bytes : &f->unavailable_bytes) += r.length;
    if (last && last->offset + last->length == offset && last->lost == r.lost && last->hole == r.hole && last->of_inode == r.of_inode)
        last->length += r.length;
    else if (f->ranges.n < DAMAGED_RANGES_MAX)
        *STATUS_APPEND(s->pool, f->ranges) = r;
    else
        s->d->report.truncated = true;
}

static struct data_file layers_of(const struct attr *a)
{
    struct data_file f = data_file_of(a->file ? a->file : a->ino, a->size);

    f.layers[0].below = a->below;
    for (uint32_t i = 0; i < MIN(a->horizons.n, (uint32_t)HORIZON_MAX); i++)
        f.layers[0].horizons[f.layers[0].n_horizons++] = a->horizons.items[i];
    for (uint32_t i = 0; i < MIN(a->bases.n, (uint32_t)BASES_MAX); i++) {
        f.layers[i].since = a->bases.items[i].epoch;
        f.layers[i + 1] = data_layer_of(&a->bases.items[i]);
        f.layers[i + 1].size = MIN(f.layers[i + 1].size, f.layers[i].size);
        f.n_layers++;
    }
    return f;
}

static void files_ask(struct damage_search *s);
static void compare_next(struct damage_search *s);

static void on_compared(void *arg)
{
    struct damage_search *s = arg;
    const struct named_file *named = &s->page.files.items[s->next_file++];
    struct damage_report *report = &s->d->report;

    if (s->file.ranges.n && report->files.n == DAMAGED_FILES_MAX) {
        report->truncated = true;
        rpc_answers_fini(&s->answer, 1);
        finish(s);
        return;
    }
    if (s->file.ranges.n) {
        s->file.path = status_format(s->pool, "%.*s", (int)named->path.n, named->path.p);
        if (named->snapshot.n)
            s->file.snapshot = status_format(s->pool, "%.*s", (int)named->snapshot.n, named->snapshot.p);
        *STATUS_APPEND(s->pool, report->files) = s->file;
    }
    compare_next(s);
}

static void compare_next(struct damage_search *s)
{
    struct verify *v = &s->d->verify;
    const struct named_file *named;

    if (s->next_file == s->page.files.n) {
        s->files.at = s->page.next;
        rpc_answers_fini(&s->answer, 1);
        files_ask(s);
        return;
    }
    named = &s->page.files.items[s->next_file];
    v->c.file = layers_of(&named->attr);
    v->clean[0] = named->attr.data_state == DATA_CLEAN && !(named->attr.flags & ATTR_HELD);
    for (unsigned i = 1; i < v->c.file.n_layers; i++)
        v->clean[i] = named->attr.bases.items[i - 1].clean;
    v->c.at = 0;
    v->chunk = UINT32_MAX;
    s->file = (struct damaged_file){.in_trash = named->in_trash, .inode = v->c.file.ino, .size = v->c.file.size};
    replica_walk_start(s->query->env, NULL, &v->c, on_compared, s);
}

/* ---- FILES ---- */

static void on_files(void *arg)
{
    struct damage_search *s = arg;
    int r = rpc_decode(&s->answer, &files_of_res_schema, &s->page);

    if (r < 0) {
        s->d->status = r;
        s->d->why = status_format(s->pool, "the metadata leader did not name the files: %s",
                                  r == -TC_E_BAD_MESSAGE ? "it runs an older version" : tc_strerror(r));
        rpc_answers_fini(&s->answer, 1);
        finish(s);
        return;
    }
    s->next_file = 0;
    compare_next(s);
}

/* Starts a new search for as many inodes as fit into a request. */
static void take_inodes(struct damage_search *s)
{
    uint32_t n = 0;

    for (; s->next_chunk < s->n_chunks; s->next_chunk++) {
        uint64_t ino = s->chunks[s->next_chunk].ino;

        if (n && s->inos[n - 1] == ino)
            continue;
        if (n == FILES_OF_INODES_MAX)
            break;
        s->inos[n++] = ino;
    }
    s->files = (struct files_of_req){.inos = {s->inos, n}, .has_at = true};
}

static void files_ask(struct damage_search *s)
{
    const struct rpc_request req = {.type = MSG_FILES_OF, .cluster = s->query->tag, .body = &s->files, .timeout_ms = DATA_TIMEOUT_MS,
                                    .pool = &s->connections};

    if (s->files.at.pass >= FILES_END)
        take_inodes(s);
    if (!s->files.inos.n || s->d->stop)
        finish(s);
    else
        rpc_start(s->query->env, &s->leader, 1, &req, &s->answer, on_files, s);
}

/* ---- CHUNKS ---- */

static void chunks_sort(struct damage_search *s)
{
    uint32_t n = 0;

    qsort(s->chunks, s->n_chunks, sizeof(*s->chunks), chunk_id_cmp);
    for (uint32_t i = 0; i < s->n_chunks; i++) {
        if (!n || chunk_id_cmp(&s->chunks[n - 1], &s->chunks[i]) != 0)
            s->chunks[n++] = s->chunks[i];
    }
    s->d->report.truncated = s->d->report.truncated || n > DAMAGED_CHUNKS_MAX;
    s->d->report.corrupt_chunks = s->n_chunks = MIN(n, DAMAGED_CHUNKS_MAX);
}

static void chunks_ask(void *arg);

static void on_chunks(void *arg)
{
    struct damage_search *s = arg;
    struct damaged_chunks_res res = {0};
    int r = rpc_decode(&s->answer, &damaged_chunks_res_schema, &res);

    if (r == -TC_E_PERM) {
        s->d->status = r;
        s->d->why = "listing damaged files requires an administrator's key";
    }
    for (uint32_t i = 0; r == 0 && i < res.chunks.n; i++) {
        if (s->n_chunks == 2 * DAMAGED_CHUNKS_MAX)
            chunks_sort(s);
        s->chunks[s->n_chunks++] = res.chunks.items[i];
    }
    if (r < 0)
        note_unanswered(s, s->query->map->stores[s->store].node);
    s->listing = r == 0 && res.has_next ? res.next : (struct damaged_chunks_req){0};
    s->store += r < 0 || !res.has_next;
    rpc_answers_fini(&s->answer, 1);
    chunks_ask(s);
}

static void chunks_ask(void *arg)
{
    struct damage_search *s = arg;
    const struct map *map = s->query->map;
    struct rpc_request req = {.type = MSG_DAMAGED_CHUNKS, .cluster = s->query->tag, .body = &s->listing, .timeout_ms = DATA_TIMEOUT_MS};

    while (s->store < map->n_stores && !map_store_there(map, map->stores[s->store].store))
        s->store++;
    if (s->d->stop || s->d->status) {
        finish(s);
    } else if (s->store < map->n_stores) {
        req.stores = &map->stores[s->store].store;
        s->endpoint = map->stores[s->store].endpoint;
        storage_query_send(s->query, &s->endpoint, 1, &req, &s->answer, on_chunks, s);
    } else {
        chunks_sort(s);
        take_inodes(s);
        files_ask(s);
    }
}

static void on_open(void *arg)
{
    struct damage_search *s = arg;

    if (s->query->why) {
        s->d->status = -TC_E_UNREACHABLE;
        s->d->why = status_format(s->pool, "%s", s->query->why);
        finish(s);
        return;
    }
    s->query->connections = &s->connections;
    s->leader = status_format(s->pool, "%s", s->query->members.endpoints[s->query->status.leader]);
    STATUS_FOREACH(n, storage_query_leader(s->query)->nodes) {
        if (n->state != NODE_REPLACED && node_has_flag(n, NODE_INDEX_GAPS))
            *STATUS_APPEND(s->pool, s->d->report.nodes_with_gaps) = n->node;
    }
    storage_query_probe(s->query, true, chunks_ask, s);
}

void damaged_start(struct env *env, const struct tool_members *m, struct damaged *d, void (*done)(void *arg), void *arg)
{
    struct damage_search *s = tc_calloc(1, sizeof(*s));

    verify_init(&d->verify, &(struct data_file){0});
    d->verify.c.data = false;
    d->verify.c.next_chunk = next_listed;
    s->compare = d->verify.c.chunk;
    d->verify.c.chunk = on_replicas;
    d->verify.c.arg = s;
    d->verify.unreadable = on_unreadable;
    s->d = d;
    s->query = &d->verify.c.d;
    s->pool = &d->verify.c.pool;
    s->chunks = tc_calloc(2 * (size_t)DAMAGED_CHUNKS_MAX, sizeof(*s->chunks));
    s->done = done;
    s->arg = arg;
    storage_query_open(env, m, s->query, on_open, s);
}

json_t *damaged_json(const struct damaged *d)
{
    return status_write(damage_report_schema(), &d->report, STATUS_ALWAYS);
}

void damaged_fini(struct damaged *d)
{
    free(d->chunks);
    status_pool_fini(&d->verify.c.pool);
    storage_query_fini(&d->verify.c.d);
}
