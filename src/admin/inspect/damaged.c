/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements damaged.h. The storage nodes list their corrupt chunks, the leader names the files that use them, and the replicas of those
 * chunks are then compared for each file. That decides whether the file is affected at all: another replica may have the block, a snapshot
 * may see another version, and a clone may have overwritten it.
 */
#include "admin/inspect/damaged.h"

#include <uthash.h>

#include "admin/inspect/stripe_scan.h"
#include "namespace/version_id.h"

/* If not all chunks can be listed anyway, a file is not examined further after this much loss, because each chunk takes a request. */
#define LOST_BYTES_ENOUGH (UINT64_C(1) << 30)

#define UNKNOWN_VERSIONS_MAX (4 * DAMAGED_CHUNKS_MAX) /* Beyond this, all stripes that the nodes have named are listed. */

/* A version in a stripe that no replica knows. */
struct unknown_version {
    struct chunk_id stripe;
    uint64_t epoch, offset; /* The epoch is 0 if the node has not said which. */
    bool named, shown;      /* Some file uses its inode, and some file would show it. */
};

/* What the file gaps of an inode cover in all placement groups. */
struct known_gap {
    struct file_gap gap;
    UT_hash_handle hh;
};

struct damage_search {
    struct damaged *d;
    struct storage_query *query;
    struct status_pool *pool;
    uint32_t n_chunks;        /* in d->chunks */
    bool too_many; /* The nodes have listed more than DAMAGED_CHUNKS_MAX. */
    struct unknown_version *unknown;
    uint32_t n_unknown;
    struct known_gap *gaps; /* a hash by inode */
    struct damaged_file file; /* the one that is being compared */
    void (*compare)(struct replica_walk *c, const struct chunk_replicas *k); /* that of verify.c */
};

static int by_path(const void *a, const void *b)
{
    const struct damaged_file *x = a, *y = b;
    int order = !!x->snapshot - !!y->snapshot;

    order = order ? order : x->in_trash - y->in_trash;
    return order ? order : strcmp(x->path, y->path);
}

static void note_unanswered(struct damage_search *s, uint32_t node)
{
    STATUS_FOREACH(known, s->d->report.unanswered_nodes) {
        if (*known == node)
            return;
    }
    *STATUS_APPEND(s->pool, s->d->report.unanswered_nodes) = node;
}

/* ---- comparing the replicas of a file ---- */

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

/* The first chunk of @f from @from on that a node has listed in any layer, or f->chunks. */
static uint32_t next_listed(const struct damage_search *s, const struct data_file *f, uint32_t from)
{
    const struct chunk_id *chunks = s->d->chunks;
    uint32_t first = f->chunks;

    for (unsigned i = 0; i < f->n_layers; i++) {
        struct chunk_id key = {f->layers[i].ino, from};
        uint32_t low = 0, high = s->n_chunks;

        while (low < high) {
            uint32_t middle = low + (high - low) / 2;

            if (chunk_id_cmp(&chunks[middle], &key) < 0)
                low = middle + 1;
            else
                high = middle;
        }
        if (low < s->n_chunks && chunks[low].ino == key.ino)
            first = MIN(first, chunks[low].index);
    }
    return first;
}

static void on_unreadable(void *arg, uint64_t offset, enum block_fate fate, uint64_t ino)
{
    struct damage_search *s = arg;
    struct damaged_file *f = &s->file;
    struct damaged_range *last = f->ranges.n ? &f->ranges.items[f->ranges.n - 1] : NULL;
    struct damaged_range r = {.offset = offset, .length = offset < f->size ? MIN((uint64_t)BLOCK_SIZE, f->size - offset) : BLOCK_SIZE,
                              .lost = fate == FATE_LOST || fate == FATE_STRIPE_LOST, .striped = fate == FATE_STRIPE_LOST,
                              .unconfirmed = fate == FATE_UNCONFIRMED || fate == FATE_UNCONFIRMED_HOLE};

    f->size = MAX(f->size, offset + r.length);
    if (r.unconfirmed)
        STATUS_SET(&r, hole, fate == FATE_UNCONFIRMED_HOLE);
    STATUS_SET(&r, of_inode, ino);
    *(r.lost ? &f->lost_bytes : r.unconfirmed ? &f->unconfirmed_bytes : &f->unavailable_bytes) += r.length;
    if (last && last->offset + last->length == offset && last->lost == r.lost && last->hole == r.hole && last->of_inode == r.of_inode &&
        last->striped == r.striped)
        last->length += r.length;
    else if (f->ranges.n < DAMAGED_RANGES_MAX)
        *STATUS_APPEND(s->pool, f->ranges) = r;
    else
        s->d->report.truncated = true;
}

/* A writer's synced data can lie beyond the size that the metadata has (PROTOCOL 3.6), so the file may end after any listed chunk. */
static void cover_listed(const struct damage_search *s, struct data_file *f)
{
    const struct chunk_id *chunks = s->d->chunks;
    const uint32_t after = LOWER_BOUND(i, s->n_chunks, chunks[i].ino <= f->ino);

    if (!after || chunks[after - 1].ino != f->ino)
        return;
    f->chunks = MAX(f->chunks, chunks[after - 1].index + 1);
    f->layers[0].size = (uint64_t)f->chunks * DATA_CHUNK_BYTES;
}

/* Notes the part of the file that lies in a file gap of any of its layers. */
static void note_gaps(struct damage_search *s, const struct data_file *f)
{
    uint64_t from = UINT64_MAX, to = 0;

    for (const struct data_layer *layer = f->layers; layer < f->layers + f->n_layers; layer++) {
        const uint64_t size = MIN(layer->size, MAX(f->size, f->layers[0].size));
        const struct known_gap *k;

        HASH_FIND(hh, s->gaps, &layer->ino, sizeof(layer->ino), k);
        if (k && (uint64_t)k->gap.first * DATA_CHUNK_BYTES < size) {
            from = MIN(from, (uint64_t)k->gap.first * DATA_CHUNK_BYTES);
            to = MAX(to, MIN(((uint64_t)k->gap.last + 1) * DATA_CHUNK_BYTES, size));
        }
    }
    if (from < to) {
        STATUS_SET(&s->file, gap_offset, from);
        STATUS_SET(&s->file, gap_length, to - from);
    }
}

/* Adds @named to the report if it is affected. Returns false if the report is full. */
static bool compare_file(struct damage_search *s, const struct named_file *named)
{
    struct damage_report *report = &s->d->report;
    struct verify *v = &s->d->verify;
    struct replica_walk *c = &v->c;

    c->file = data_file_of_attr(&named->attr);
    if (named->attr.flags & ATTR_HELD || named->attr.data_state == DATA_UNSIZED)
        cover_listed(s, &c->file);
    v->clean[0] = named->attr.data_state == DATA_CLEAN && !(named->attr.flags & ATTR_HELD);
    for (unsigned i = 1; i < c->file.n_layers; i++)
        v->clean[i] = named->attr.bases.items[i - 1].clean;
    v->chunk = UINT32_MAX;
    s->file = (struct damaged_file){.in_trash = named->in_trash, .inode = c->file.ino, .size = c->file.size};
    for (c->at = 0; !fiber_cancelled(c->d.f) && (c->at = next_listed(s, &c->file, c->at)) < c->file.chunks;) {
        replica_walk_visit(c);
        if (s->too_many && s->file.lost_bytes >= LOST_BYTES_ENOUGH)
            break;
    }
    note_gaps(s, &c->file);
    if (!s->file.ranges.n && !s->file.gap_length)
        return true;
    if (report->files.n == DAMAGED_FILES_MAX) {
        report->truncated = true;
        return false;
    }
    s->file.path = status_format(s->pool, "%.*s", (int)named->path.n, named->path.p);
    if (named->snapshot.n)
        s->file.snapshot = status_format(s->pool, "%.*s", (int)named->snapshot.n, named->snapshot.p);
    if (named->attr.version && named->attr.nlink == 0)
        s->file.version = status_format(s->pool, "%s", version_id_format(named->attr.version, (char[VERSION_ID_SIZE]){0}));
    *STATUS_APPEND(s->pool, report->files) = s->file;
    return true;
}

/* ---- the files that use the chunks ---- */

/* Stores as many inodes as fit into a request, from the chunk *@next on, and returns their number. */
static uint32_t take_inodes(const struct damage_search *s, uint32_t *next, uint64_t inos[FILES_OF_INODES_MAX])
{
    uint32_t n = 0;

    for (; *next < s->n_chunks; ++*next) {
        uint64_t ino = s->d->chunks[*next].ino;

        if (n && inos[n - 1] == ino)
            continue;
        if (n == FILES_OF_INODES_MAX)
            break;
        inos[n++] = ino;
    }
    return n;
}

/* Calls @fn for each name of the listed inodes, until it returns false. */
static int visit_files(struct damage_search *s, const char *leader, bool (*fn)(struct damage_search *s, const struct named_file *named))
{
    uint64_t inos[FILES_OF_INODES_MAX];
    struct files_of_req body = {.at.pass = FILES_END};
    const struct rpc_request req = {.type = MSG_FILES_OF, .cluster = s->query->tag, .body = &body, .timeout_ms = DATA_TIMEOUT_MS,
                                    .pool = &s->query->connections};
    const size_t mark = fiber_mark(s->query->f);
    bool room = true;
    int r = 0;

    for (uint32_t next = 0; r == 0 && room && (body.at.pass < FILES_END || next < s->n_chunks);) {
        struct files_of_res page = {0};

        if (body.at.pass >= FILES_END)
            body = (struct files_of_req){.inos = {inos, take_inodes(s, &next, inos)}, .has_at = true};
        r = rpc_ask_one(s->query->f, leader, &req, &page);
        for (uint32_t i = 0; r == 0 && room && i < page.files.n; i++)
            room = fn(s, &page.files.items[i]);
        body.at = page.next;
        fiber_release(s->query->f, mark);
    }
    if (r < 0)
        s->d->why = status_format(s->pool, "the metadata leader did not name the files: %s",
                                  r == -TC_E_BAD_MESSAGE ? "it runs an older version" : tc_strerror(r));
    return r;
}

/* ---- the corrupt chunks ---- */

/* Counts the first @per_file chunks of each file, and with @out also copies them there, which may be @chunks itself. */
static uint32_t first_of_each(const struct chunk_id *chunks, uint32_t n, uint32_t per_file, struct chunk_id *out)
{
    uint32_t kept = 0, of_file = 0;
    uint64_t ino = 0;

    for (uint32_t i = 0; i < n; i++) {
        of_file = chunks[i].ino == ino ? of_file + 1 : 1;
        ino = chunks[i].ino;
        if (of_file <= per_file && out)
            out[kept] = chunks[i];
        kept += of_file <= per_file;
    }
    return kept;
}

uint32_t damaged_chunks_limit(struct chunk_id *chunks, uint32_t n, uint32_t max)
{
    uint32_t low = 1, high = max;

    if (n <= max)
        return n;
    while (low < high) {
        uint32_t middle = high - (high - low) / 2;

        if (first_of_each(chunks, n, middle, NULL) <= max)
            low = middle;
        else
            high = middle - 1;
    }
    n = first_of_each(chunks, n, low, chunks);
    return MIN(n, max);
}

static void chunks_sort(struct damage_search *s)
{
    struct chunk_id *chunks = s->d->chunks;
    uint32_t n = 0;

    qsort(chunks, s->n_chunks, sizeof(*chunks), chunk_id_cmp);
    for (uint32_t i = 0; i < s->n_chunks; i++) {
        if (!n || chunk_id_cmp(&chunks[n - 1], &chunks[i]) != 0)
            chunks[n++] = chunks[i];
    }
    s->too_many = s->too_many || n > DAMAGED_CHUNKS_MAX;
    s->d->report.truncated = s->d->report.truncated || s->too_many;
    s->d->report.corrupt_chunks = s->n_chunks = damaged_chunks_limit(chunks, n, DAMAGED_CHUNKS_MAX);
}

static void add_chunk(void *search, struct chunk_id id)
{
    struct damage_search *s = search;

    if (s->n_chunks == 2 * DAMAGED_CHUNKS_MAX)
        chunks_sort(s);
    s->d->chunks[s->n_chunks++] = id;
}

static void add_gap(struct damage_search *s, struct file_gap gap)
{
    struct known_gap *k;

    HASH_FIND(hh, s->gaps, &gap.ino, sizeof(gap.ino), k);
    if (!k && HASH_COUNT(s->gaps) == DAMAGED_FILES_MAX) {
        s->d->report.truncated = true;
        return;
    }
    if (!k) {
        k = status_keep(s->pool, tc_calloc(1, sizeof(*k)));
        k->gap = gap;
        HASH_ADD(hh, s->gaps, gap.ino, sizeof(gap.ino), k);
    }
    k->gap = (struct file_gap){gap.ino, MIN(gap.first, k->gap.first), MAX(gap.last, k->gap.last)};
    s->d->file_gaps = true;
}

static int list_chunks(struct damage_search *s, const struct map_store *node)
{
    const size_t mark = fiber_mark(s->query->f);
    struct damaged_chunks_req body = {0};

    for (;;) {
        struct damaged_chunks_res res = {0};
        int r = storage_query_call(s->query, node, MSG_DAMAGED_CHUNKS, &body, &res);

        for (uint32_t i = 0; r == 0 && i < res.chunks.n; i++)
            add_chunk(s, res.chunks.items[i]);
        for (uint32_t i = 0; r == 0 && i < res.gaps.n; i++)
            add_gap(s, res.gaps.items[i]);
        fiber_release(s->query->f, mark);
        if (r < 0 || !res.has_next)
            return r;
        body = res.next;
    }
}

/* ---- stripes ---- */

static void scan_failed(void *search, uint32_t node, int status TC_UNUSED)
{
    note_unanswered(search, node);
}

static void add_unknown(void *search, struct chunk_id stripe, uint64_t epoch, uint64_t offset)
{
    struct damage_search *s = search;

    if (s->n_unknown < UNKNOWN_VERSIONS_MAX)
        s->unknown[s->n_unknown++] = (struct unknown_version){.stripe = stripe, .epoch = epoch, .offset = offset};
}

static void scan_stripes(struct damage_search *s, enum audit_kind kind)
{
    const struct storage_query *q = s->query;

    stripe_scan_run(q->f, &(struct stripe_scan){.map = q->map, .tag = q->tag, .found = add_chunk, .failed = scan_failed, .arg = s,
                                                .unknown = kind == AUDIT_STRIPES ? add_unknown : NULL,
                                                .req = {.kind = kind, .down = storage_query_down(q), .barrier = q->map->epoch}});
}

/* Checking every stub takes long, so it needs a reason. A walk is one, because it follows a scrub or a pause, and may yet find a loss. */
static bool stripes_are_suspect(const struct meta_status *leader)
{
    bool suspect = leader->deletions_paused || leader->unreadable_spans || leader->holder_groups.healthy < leader->holder_groups.total;

    STATUS_FOREACH(p, leader->protection.problems)
        suspect = suspect || p->code == PROBLEM_NODE_LACKS_FRAGMENTS;
    STATUS_FOREACH(n, leader->nodes)
        suspect = suspect || (n->holder_groups && n->behind);
    STATUS_FOREACH(c, leader->classes)
        suspect = suspect || (c->waits & (STATUS_BIT(CLASS_WAIT_SCANNING) | STATUS_BIT(CLASS_WAIT_ERRORS)));
    return suspect;
}

/* Whether the file would show any of the unknown versions. They may have been truncated, or be newer than a snapshot or clone. */
static bool shows_unknown(struct damage_search *s, const struct attr *attr)
{
    struct data_file file = data_file_of_attr(attr);
    bool shows = s->n_unknown == UNKNOWN_VERSIONS_MAX;

    if (attr->flags & ATTR_HELD || attr->data_state == DATA_UNSIZED) /* as in cover_listed() */
        file.layers[0].size = UINT64_MAX;
    for (const struct data_layer *layer = file.layers; layer < file.layers + file.n_layers; layer++) {
        struct unknown_version *v = s->unknown + LOWER_BOUND(i, s->n_unknown, s->unknown[i].stripe.ino < layer->ino);

        for (; v < s->unknown + s->n_unknown && v->stripe.ino == layer->ino; v++) {
            v->named = true;
            if (!v->epoch || (data_layer_shows(layer, v->offset, v->epoch) && (!layer->below || epoch_gen(v->epoch) < layer->below)))
                shows = v->shown = true;
        }
    }
    return shows;
}

/* A stripe counts unless the files that use its inode have all been seen, and none shows its unknown versions. */
static uint32_t count_unknown_stripes(const struct damage_search *s)
{
    const struct unknown_version *counted = NULL;
    uint32_t n = 0;

    if (s->n_unknown == UNKNOWN_VERSIONS_MAX || s->d->report.truncated)
        return s->n_chunks;
    for (const struct unknown_version *v = s->unknown; v < s->unknown + s->n_unknown; v++) {
        if ((v->shown || !v->named) && (!counted || chunk_id_cmp(&counted->stripe, &v->stripe) != 0)) {
            counted = v;
            n++;
        }
    }
    return n;
}

static bool name_unknown(struct damage_search *s, const struct named_file *named)
{
    struct damage_report *report = &s->d->report;

    if (!shows_unknown(s, &named->attr))
        return true;
    *STATUS_APPEND(s->pool, report->unknown_files) = status_format(s->pool, "%.*s", (int)named->path.n, named->path.p);
    report->truncated = report->truncated || report->unknown_files.n == DAMAGED_FILES_MAX;
    return report->unknown_files.n < DAMAGED_FILES_MAX;
}

/* This borrows the empty list of chunks. */
static int find_unknown_stripes(struct damage_search *s, const char *leader)
{
    int r;

    s->unknown = tc_calloc((size_t)UNKNOWN_VERSIONS_MAX, sizeof(*s->unknown));
    scan_stripes(s, AUDIT_STRIPES);
    chunks_sort(s);
    qsort(s->unknown, s->n_unknown, sizeof(*s->unknown), chunk_id_cmp); /* The stripe is their first member. */
    r = visit_files(s, leader, name_unknown);
    STATUS_SET(&s->d->report, unknown_stripes, count_unknown_stripes(s));
    free(TAKE(s->unknown));
    s->n_chunks = 0;
    return r;
}

static int search(struct damage_search *s)
{
    const char *leader = status_format(s->pool, "%s", s->query->members.endpoints[s->query->status.leader]);
    const struct map *map = s->query->map;
    int r;

    STATUS_FOREACH(n, storage_query_leader(s->query)->nodes) {
        if (n->state != NODE_REPLACED && node_has_flag(n, NODE_INDEX_GAPS))
            *STATUS_APPEND(s->pool, s->d->report.nodes_with_gaps) = n->node;
    }
    storage_query_probe(s->query, true);
    r = storage_query_leader(s->query)->deletions_paused ? find_unknown_stripes(s, leader) : 0;
    if (r < 0)
        return r;
    for (const struct map_store *node = map->stores; node < map->stores + map->n_stores; node++) {
        r = map_store_there(map, node->store) ? list_chunks(s, node) : 0;
        if (r == -TC_E_PERM) {
            s->d->why = "listing damaged files requires an administrator's key";
            return r;
        }
        if (r < 0)
            note_unanswered(s, node->node);
    }
    if (storage_query_leader(s->query)->level >= LEVEL_CLASSES && (s->d->thorough || stripes_are_suspect(storage_query_leader(s->query))))
        scan_stripes(s, AUDIT_STUBS);
    chunks_sort(s);
    return visit_files(s, leader, compare_file);
}

int damaged_find(struct fiber *f, const struct tool_members *m, struct damaged *d)
{
    struct damage_search s = {.d = d, .query = &d->verify.c.d, .pool = &d->verify.c.pool};
    struct damage_report *report = &d->report;
    int r;

    verify_init(&d->verify, &(struct data_file){0});
    s.compare = d->verify.c.chunk;
    d->verify.c.chunk = on_replicas;
    d->verify.c.data = false;
    d->verify.c.arg = &s;
    d->verify.unreadable = on_unreadable;
    d->chunks = tc_calloc(2 * (size_t)DAMAGED_CHUNKS_MAX, sizeof(*d->chunks));
    if (storage_query_open(f, m, s.query)) {
        r = search(&s);
    } else {
        d->why = s.query->why;
        r = -TC_E_UNREACHABLE;
    }
    d->verify.c.arg = NULL;
    HASH_CLEAR(hh, s.gaps);
    if (report->files.n)
        qsort(report->files.items, report->files.n, sizeof(*report->files.items), by_path);
    report->complete = !report->truncated && !report->unanswered_nodes.n && !report->nodes_with_gaps.n;
    if (!fiber_cancelled(f))
        return r;
    d->why = "the search was cancelled";
    return -TC_E_CANCELLED;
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
