/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements census.h. An index changes only through journal records, so after an event in which a node has applied one, its unmerged
 * chunks are compared with their fingerprints. A chunk is also scanned when its file changes, and all are when the node starts.
 */
#include "sim/checks/census.h"

#include <xxhash.h>

#include "common/base/block_checksum.h"
#include "meta/fsm/fsm.h"
#include "meta/restore/fsm_salvage.h"
#include "storage/chunks/chunk_impl.h"
#include "storage/repair/ino_check.h"

/* ---- chunks and versions ---- */

static struct census_chunk *chunk_lookup(const struct census *k, struct probe_chunk id)
{
    const uint64_t name[2] = {id.ino, id.index};
    struct census_chunk *chunk;

    /* NOLINTNEXTLINE(clang-analyzer-core.UndefinedBinaryOperatorResult): the analyzer cannot read integers as bytes. */
    HASH_FIND(hh, k->chunks, name, sizeof name, chunk);
    return chunk;
}

static struct census_chunk *chunk_learn(struct census *k, struct probe_chunk id)
{
    const struct map map = {.pg_count = k->c->opt.pg_count};
    struct census_chunk *chunk = chunk_lookup(k, id);

    if (chunk)
        return chunk;
    chunk = tc_calloc(1, sizeof(*chunk));
    chunk->name[0] = id.ino;
    chunk->name[1] = id.index;
    chunk->id = id;
    chunk->pg = map_pg_of(&map, id.ino, id.index);
    HASH_ADD(hh, k->chunks, name, sizeof chunk->name, chunk);
    return chunk;
}

static struct census_version *version_lookup(const struct census_chunk *chunk, const struct block_version *id)
{
    const uint32_t block = id->block % BLOCKS_PER_CHUNK;
    struct census_version *v = block < chunk->n_blocks ? chunk->blocks[block] : NULL;

    while (v && (v->id.vepoch != id->vepoch || v->id.vseq != id->vseq))
        v = v->next;
    return v;
}

static struct census_version *version_learn(struct census_chunk *chunk, uint32_t block, uint64_t vepoch, uint64_t vseq)
{
    const struct block_version id = {vepoch, vseq, chunk->id.index % SPAN_CHUNKS * BLOCKS_PER_CHUNK + block};
    struct census_version *v = version_lookup(chunk, &id);

    if (v)
        return v;
    if (block >= chunk->n_blocks) {
        chunk->blocks = tc_realloc(chunk->blocks, (block + 1) * sizeof(struct census_version *));
        while (chunk->n_blocks <= block)
            chunk->blocks[chunk->n_blocks++] = NULL;
    }
    v = tc_calloc(1, sizeof(*v));
    *v = (struct census_version){.next = chunk->blocks[block], .chunk = chunk, .id = id, .hidden_from = UINT32_MAX};
    for (struct census_version *other = v->next; other; other = other->next) {
        struct census_version *older = block_version_cmp(&other->id, &id) < 0 ? other : v;

        older->hidden_from = MIN(older->hidden_from, epoch_gen(older == v ? other->id.vepoch : vepoch));
    }
    return chunk->blocks[block] = v;
}

/* No snapshot can lie between it and what has replaced it. */
static bool is_obsolete(const struct census_version *v)
{
    return v->hidden_from <= epoch_gen(v->id.vepoch);
}

struct census_version *census_find(const struct census *k, const struct known_stripe *st, uint32_t i)
{
    const struct probe_chunk id = {st->key.ino, st->key.span * SPAN_CHUNKS + st->versions[i].block / BLOCKS_PER_CHUNK};
    const struct census_chunk *chunk = chunk_lookup(k, id);

    return chunk ? version_lookup(chunk, &st->versions[i]) : NULL;
}

/* ---- what can still be read ---- */

/* The metadata replaces a truncation record with a later one, which no longer says that a snapshot in between lacks those blocks. */
struct census_file {
    uint64_t ino;
    UT_hash_handle hh;
    struct horizon *truncations;
    uint32_t n;
};

static void add_truncation(struct census_file *f, const struct horizon *t)
{
    uint32_t kept = 0;

    for (uint32_t i = 0; i < f->n; i++) {
        const struct horizon *old = &f->truncations[i];

        if (epoch_gen(old->epoch) != epoch_gen(t->epoch) || old->epoch > t->epoch || old->size < t->size)
            f->truncations[kept++] = *old;
    }
    f->truncations = tc_realloc(f->truncations, (kept + 1) * sizeof(*t));
    f->truncations[kept] = *t;
    f->n = kept + 1;
}

static const struct census_file *read_truncations(struct census *k, struct fsm *state, uint64_t ino)
{
    struct horizon records[HORIZON_ROOM];
    struct census_file *f;
    bool held;

    HASH_FIND(hh, k->files, &ino, sizeof ino, f);
    if (!f) {
        f = tc_calloc(1, sizeof(*f));
        f->ino = ino;
        HASH_ADD(hh, k->files, ino, sizeof ino, f);
    }
    for (uint32_t i = 0, n = fsm_ino_garbage(state, ino, &held, records); i < n; i++)
        add_truncation(f, &records[i]);
    return f;
}

/* The queue of trims says only which files to look at. After a restore, their trims are withheld, so all files are read. */
void census_follow_state(struct census *k, struct fsm *state)
{
    struct gc_item item;
    uint64_t first, last;

    if (k->c->opt.restores && k->applied != fsm_applied(state)) {
        const struct salvage_row salvage = fsm_salvage(state);

        for (const struct census_chunk *chunk = k->chunks; chunk && salvage_holds_data(&salvage); chunk = chunk->hh.next)
            (void)read_truncations(k, state, chunk->id.ino);
        k->applied = fsm_applied(state);
    }
    fsm_gc_range(state, &first, &last);
    for (k->trim = MIN(k->trim, last); fsm_gc(state, k->trim, &item, 1); k->trim = item.id)
        (void)read_truncations(k, state, item.ino);
}

bool census_is_live(struct census *k, struct census_version *v, struct fsm *state)
{
    const uint64_t ino = v->chunk->id.ino;
    const uint64_t offset = ((uint64_t)v->chunk->id.index * BLOCKS_PER_CHUNK + v->id.block % BLOCKS_PER_CHUNK) * BLOCK_SIZE;
    const struct census_file *f;
    uint64_t kept[FSM_KEPT_MAX];
    uint32_t made;

    if (!v->settled || v->dead || is_obsolete(v))
        return false;
    f = read_truncations(k, state, ino);
    for (uint32_t i = 0; i < f->n; i++) {
        const struct horizon *t = &f->truncations[i];

        if (v->id.vepoch < t->epoch && offset >= t->size)
            v->hidden_from = MIN(v->hidden_from, epoch_gen(t->epoch));
    }
    if (v->hidden_from == UINT32_MAX && fsm_ino_state(state, ino) == INO_ALIVE)
        return true;
    for (int i = fsm_kept(state, ino, kept, &made); i-- > 0;) {
        if (epoch_gen(v->id.vepoch) < kept[i] && kept[i] <= v->hidden_from)
            return true;
    }
    v->dead = true;
    return false;
}

/* ---- scanning a chunk ---- */

static void see_entry(void *arg, uint32_t block, const struct block *entry)
{
    (void)version_learn(arg, block, entry->vepoch, entry->vseq); /* A zero marker hides older versions too. */
}

static void see_block(void *arg, const struct probe_block *b)
{
    struct census_version *v = version_learn(arg, b->block, b->vepoch, b->vseq);

    v->found_stub = v->found_stub || b->stub;
    for (enum probe_source source = 0; !b->stub && !v->found_stored && source < PROBE_SOURCES; source++) {
        const bool intact = b->bytes[source] && block_sum(b->bytes[source]) == b->sum;

        v->found_bytes = v->found_bytes || intact;
        v->found_journal = v->found_journal || (intact && source == PROBE_JOURNAL);
        v->found_stored = intact && (source == PROBE_PACKED || source == PROBE_OWN_FILE);
    }
}

static uint32_t count_among(const struct census *k, uint32_t nodes, const uint64_t *stores, uint32_t n)
{
    uint32_t found = 0;

    for (; nodes; nodes &= nodes - 1) {
        for (uint32_t i = 0; i < n; i++)
            found += stores[i] == k->c->stripes->nodes[__builtin_ctz(nodes)].store;
    }
    return found;
}

static bool has_write_quorum(const struct census *k, const struct census_version *v, unsigned node)
{
    const struct map *map = storage_server_map(k->c->stores[node].server);
    const struct map_pg *g = map && map->pgs ? &map->pgs[v->chunk->pg] : NULL;
    const uint32_t nodes = v->bytes | v->stubs;

    return g && count_among(k, nodes, g->voters, g->n) >= g->quorums.w &&
           (!g->n_next || count_among(k, nodes, g->next, g->n_next) >= g->next_quorums.w);
}

static void settle(const struct census *k, struct census_version *v, unsigned node)
{
    const struct map_pg *g = &storage_server_map(k->c->stores[node].server)->pgs[v->chunk->pg];

    v->settled = true;
    v->settled_at = sim_now(k->c->s);
    for (uint32_t nodes = v->bytes | v->stubs; nodes; nodes &= nodes - 1) {
        const uint32_t bit = nodes & -nodes;

        if (!count_among(k, bit, g->voters, g->n) && !count_among(k, bit, g->next, g->n_next))
            v->strays |= bit;
    }
}

static void update_version(struct census *k, struct census_version *v, unsigned node, bool fault)
{
    const uint32_t bit = 1U << node;
    const bool had_bytes = v->bytes & bit, had_any = (v->bytes | v->stubs) & bit, has_any = v->found_bytes || v->found_stub;
    const bool lost = had_bytes ? !v->found_bytes : had_any && !has_any;

    fault = fault || (v->spoiled & bit); /* A merge cannot notice corruption that follows its write. */
    fault = fault || ((v->struck & bit) && !v->found_journal); /* Equal bytes in the live file are no repair. */
    v->spoiled = fault && v->found_bytes && !v->found_stored ? v->spoiled | bit : v->spoiled & ~bit;
    v->bytes = v->found_bytes ? v->bytes | bit : v->bytes & ~bit;
    v->stubs = v->found_stub ? v->stubs | bit : v->stubs & ~bit;
    v->found_bytes = v->found_stub = v->found_journal = v->found_stored = false;
    v->chunk->nodes |= has_any ? bit : 0;
    if (has_any && !had_any) {
        v->struck &= ~bit;
        if (!v->settled && has_write_quorum(k, v, node))
            settle(k, v, node);
    } else if (lost && fault && !has_any) {
        v->struck |= bit;
        v->chunk->struck_at[node] = sim_now(k->c->s);
    } else if (lost && v->settled && !v->dead && !is_obsolete(v)) {
        k->on_discard(k->arg, v, node, had_bytes);
    }
}

/* Makes what the last scan has found, which may be nothing, the node's copies. */
static void update_chunk(struct census *k, struct census_chunk *chunk, unsigned node, bool fault, bool gone)
{
    if (k->on_scan)
        k->on_scan(k->on_scan_arg, chunk->id, node, fault, gone);
    chunk->nodes &= ~(1U << node);
    chunk->struck &= ~(1U << node);
    for (uint32_t b = 0; b < chunk->n_blocks; b++) {
        for (struct census_version **at = &chunk->blocks[b], *v; (v = *at);) {
            update_version(k, v, node, fault);
            if (v->bytes || v->stubs || v->pins || !is_obsolete(v)) {
                at = &v->next;
            } else {
                *at = v->next;
                free(v);
            }
        }
    }
}

/* ---- following a node ---- */

static unsigned number_of(const struct census_node *n)
{
    return (unsigned)(n - n->census->nodes);
}

static void mark_stale(struct census_node *n, struct census_chunk *chunk)
{
    const unsigned node = number_of(n);

    if (chunk->stale >> node & 1)
        return;
    chunk->stale |= 1U << node;
    chunk->next_stale[node] = n->stale;
    n->stale = chunk;
}

static void see_chunk(void *arg, struct probe_chunk id)
{
    struct census_node *n = arg;

    mark_stale(n, chunk_learn(n->census, id));
}

static void mark_all_stale(struct census_node *n, struct store *s)
{
    probe_chunks(s, see_chunk, n);
    for (struct census_chunk *chunk = n->census->chunks; chunk; chunk = chunk->hh.next) {
        chunk->fingerprint[number_of(n)] = 0;
        if (chunk->nodes >> number_of(n) & 1)
            mark_stale(n, chunk);
    }
}

/* The fingerprint of a chunk is the sum over its unmerged generations. */
static void mark_changed_stale(struct census_node *n, const struct chunk_store *cs)
{
    const unsigned node = number_of(n);

    for (unsigned pass = 0; pass < 2; pass++) {
        for (const struct chunk *c = cs->chunks; c; c = c->hh.next) {
            const struct probe_chunk id = {c->key.ino, c->key.index};
            struct census_chunk *chunk = c->dirty || c->queued ? chunk_learn(n->census, id) : NULL;

            if (chunk && pass == 0) {
                chunk->next_fingerprint += XXH3_64bits_withSeed(c->blocks, c->n * sizeof(*c->blocks), c->key.gen);
            } else if (chunk && chunk->next_fingerprint) {
                if (chunk->next_fingerprint != chunk->fingerprint[node])
                    mark_stale(n, chunk);
                chunk->fingerprint[node] = chunk->next_fingerprint;
                chunk->next_fingerprint = 0;
            }
        }
    }
}

static void lose_disk(struct census_node *n)
{
    for (struct census_chunk *chunk = n->census->chunks; chunk; chunk = chunk->hh.next) {
        if (chunk->nodes >> number_of(n) & 1)
            update_chunk(n->census, chunk, number_of(n), true, true);
    }
}

static struct census_chunk *chunk_of_path(const struct census *k, const char *path)
{
    struct probe_chunk id;

    return path && probe_chunk_of_path(path, &id) ? chunk_lookup(k, id) : NULL;
}

static void see_change(void *arg, const char *path)
{
    struct census_node *n = arg;
    struct census_chunk *chunk = chunk_of_path(n->census, path);

    if (chunk)
        mark_stale(n, chunk);
}

static void see_damage(void *arg, const char *path)
{
    struct census_node *n = arg;
    struct census_chunk *chunk = chunk_of_path(n->census, path);

    if (!path)
        lose_disk(n);
    if (chunk) {
        chunk->struck |= 1U << number_of(n);
        mark_stale(n, chunk);
    }
}

static void follow_node(struct census_node *n, struct store *s)
{
    const struct chunk_store *cs = probe_index(s) ? storage_server_chunks(s->server) : NULL;
    const unsigned node = number_of(n);

    if (n->disk != sim_node_disk(s->node)) /* A disk that is not mounted counts as lost. */
        lose_disk(n);
    n->disk = sim_node_disk(s->node);
    if (!cs)
        return;
    if (n->life != sim_node_env(s->node))
        mark_all_stale(n, s);
    if (n->life != sim_node_env(s->node) || n->applied != cs->applied)
        mark_changed_stale(n, cs);
    n->life = sim_node_env(s->node);
    n->applied = cs->applied;
    for (struct census_chunk *chunk; (chunk = n->stale);) {
        n->stale = chunk->next_stale[node];
        chunk->stale &= ~(1U << node);
        probe_entries(s, chunk->id, see_entry, see_block, chunk);
        update_chunk(n->census, chunk, node, s->c->stripes->nodes[node].struck || (chunk->struck >> node & 1), false);
    }
}

void census_update(struct census *k, struct sim_node *ran)
{
    for (unsigned i = 0; i < k->c->opt.n_store; i++) {
        if (!ran || ran == k->c->stores[i].node)
            follow_node(&k->nodes[i], &k->c->stores[i]);
    }
}

void census_revisit(struct census *k, struct probe_chunk id)
{
    struct census_chunk *chunk = chunk_lookup(k, id);

    for (uint32_t nodes = chunk ? chunk->nodes : 0; nodes; nodes &= nodes - 1)
        mark_stale(&k->nodes[__builtin_ctz(nodes)], chunk);
}

void census_recount(struct census *k)
{
    for (unsigned i = 0; i < k->c->opt.n_store; i++)
        k->nodes[i].life = NULL;
    census_update(k, NULL);
}

struct census *census_new(struct cluster *c, census_discard_fn *on_discard, void *arg)
{
    struct census *k = tc_calloc(1, sizeof(*k));

    k->c = c;
    k->on_discard = on_discard;
    k->arg = arg;
    for (unsigned i = 0; i < STORES_MAX; i++) {
        k->nodes[i].census = k;
        c->stripes->nodes[i].on_change = see_change;
        c->stripes->nodes[i].on_damage = see_damage;
        c->stripes->nodes[i].on_change_arg = &k->nodes[i];
    }
    return k;
}

void census_free(struct census *k)
{
    struct census_chunk *chunk = k->chunks;
    struct census_file *file = k->files;

    HASH_CLEAR(hh, k->files);
    for (struct census_file *next; file; file = next) {
        next = file->hh.next;
        free(file->truncations);
        free(file);
    }
    HASH_CLEAR(hh, k->chunks);
    for (struct census_chunk *next; chunk; chunk = next) {
        next = chunk->hh.next;
        for (uint32_t b = 0; b < chunk->n_blocks; b++) {
            for (struct census_version *v = chunk->blocks[b], *older; v; v = older) {
                older = v->next;
                free(v);
            }
        }
        free(chunk->blocks);
        free(chunk);
    }
    free(k);
}
