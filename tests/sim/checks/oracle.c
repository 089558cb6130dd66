/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The oracle's record of versions and their copies, and its judgment of each copy that disappears (oracle.h).
 *
 * After an event, only those chunks of its node are scanned again whose index entries or files have changed. A node is scanned completely
 * when it has restarted, after a rename on its disk, and every few seconds. A node that is down keeps the copies that it had last, so
 * whatever a crash or a power loss has cost is judged when it starts again.
 */
#include "sim/checks/oracle.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "common/base/block_checksum.h"
#include "common/base/le.h"
#include "meta/fsm/fsm.h"
#include "sim/checks/stripe_oracle.h"

#define FULL_SCAN_NS (10 * NS_PER_S)

#define TEXT_OF(name, text) text,
const char *const oracle_verdict_names[VERDICTS] = {ORACLE_VERDICTS(TEXT_OF)};
const char *const oracle_count_names[COUNTS] = {ORACLE_COUNTS(TEXT_OF)};

/* Why a chunk is scanned, which decides to what a missing copy is attributed. */
enum occasion { AFTER_EVENT, AFTER_FAULT, AFTER_RESTART, AFTER_NEW_IDENTITY };

void oracle_fail(struct oracle *o, enum oracle_verdict verdict, const char *fmt, ...)
{
    char text[900];
    va_list ap;

    if (o->c->failed)
        return;
    va_start(ap, fmt);
    (void)vsnprintf(text, sizeof text, fmt, ap);
    va_end(ap);
    o->verdict = verdict;
    cluster_fail(o->c, "%s: %s", oracle_verdict_names[verdict], text);
}

/* ---- placement groups ---- */

static bool is_member(const struct oracle *o, uint32_t pg, unsigned node)
{
    return map_is_c1(&o->pgs[pg].map, o->nodes[node].store);
}

/* While the operator changes the replication factor, the lower one applies. */
static unsigned factor_of(const struct oracle *o, uint32_t pg)
{
    const struct map_pg *g = &o->pgs[pg].map;

    return g->n_next ? MIN(g->quorums.n, g->next_quorums.n) : g->quorums.n;
}

static void follow_pg(struct oracle *o, struct oracle_pg *pg, const struct map_pg *now)
{
    for (unsigned i = 0; i < o->c->opt.n_store; i++) {
        uint64_t store = o->nodes[i].store;

        if (now->n_next && map_is_c1(now, store))
            pg->leaving_at[i] = sim_now(o->c->s);
        else if (pg->map.n_next && map_is_voter(&pg->map, store))
            pg->leaving_at[i] = pg->started_at;
    }
    if (now->n_next) {
        pg->started_at = sim_now(o->c->s);
        o->counts[COUNT_TRANSITIONS]++;
    }
    pg->map = *now;
}

static void follow_state(struct oracle *o, struct fsm *fsm)
{
    o->applied = fsm_applied(fsm);
    for (uint32_t i = 0; i < o->c->opt.pg_count; i++) {
        const struct map_pg *now = fsm_pg(fsm, i);

        if (now && (now->epoch != o->pgs[i].map.epoch || !o->pgs[i].map.n))
            follow_pg(o, &o->pgs[i], now);
    }
    oracle_judge_retention(o, fsm);
}

/* Examines the committed state as soon as the first server has applied it, which is before anybody can act on it. */
static void follow_log(struct oracle *o, struct meta_server *server)
{
    struct fsm *fsm = server ? meta_server_fsm(server) : NULL;

    if (fsm && fsm_applied(fsm) >= o->applied + !o->opt.exhaustive)
        follow_state(o, fsm);
}

/* ---- copies ---- */

static unsigned intact_copies(const struct oracle_version *v)
{
    unsigned n = 0;

    for (unsigned i = 0; i < ORACLE_NODES; i++)
        n += v->copies[i].intact;
    return n;
}

/* A reader may store the same bytes again under a new epoch (PROTOCOL 3.6). A node that has missed that has an outdated version. */
static bool is_superseded(const struct oracle_version *v, unsigned node)
{
    for (unsigned i = 0; i < ORACLE_NODES; i++) {
        if (v->copies[i].intact && v->copies[i].vepoch <= v->copies[node].vepoch)
            return false;
    }
    return intact_copies(v) > 0;
}

/* Counts the copies that were still intact when the transition began in which @node left. Tercet may have verified them in good faith. */
static unsigned struck_too_late(const struct oracle *o, const struct oracle_version *v, unsigned node)
{
    uint64_t since = o->pgs[v->chunk->pg].leaving_at[node];
    unsigned n = 0;

    for (unsigned i = 0; since && !is_member(o, v->chunk->pg, node) && i < ORACLE_NODES; i++)
        n += v->copies[i].struck_at >= since;
    return n;
}

/* A fault in a row has left no member that can vouch for the version, so nobody can tell whether a former replica's copy is current. */
static bool group_has_forgotten(const struct oracle *o, const struct oracle_version *v)
{
    bool struck = false;

    for (unsigned i = 0; i < ORACLE_NODES; i++) {
        const struct oracle_replica *r = &v->chunk->replicas[i];

        if (is_member(o, v->chunk->pg, i) && v->copies[i].listed && !r->damaged)
            return false;
        struck = struck || r->damaged || (r->struck && v->copies[i].struck_at);
    }
    return struck;
}

const char *oracle_describe(const struct oracle *o, const struct oracle_version *v)
{
    static char text[800];
    const struct oracle_chunk *chunk = v->chunk;
    const struct map_pg *g = &o->pgs[chunk->pg].map;
    FILE *out = fmemopen(text, sizeof text, "w");

    ASSERT(out);
    (void)fprintf(out, "version %u of %s (ino=%" PRIu64 " index=%u block=%u, %s) in pg %u with factor %u", v->id, chunk->file->name,
                  chunk->id.ino, chunk->id.index, v->block % BLOCKS_PER_CHUNK,
                  chunk->file->state == FILE_GONE || chunk->file->image.versions[v->block] != v->id ? "in a snapshot" : "current",
                  chunk->pg, factor_of(o, chunk->pg));
    for (unsigned i = 0; i < o->c->opt.n_store; i++) {
        const struct oracle_copy *copy = &v->copies[i];
        const char *role = is_member(o, chunk->pg, i) ? "member" : map_is_voter(g, o->nodes[i].store) ? "joining" : "outside";

        (void)fprintf(out, "; node %u (%s%s%s): ", i + 1, role, o->c->stores[i].server ? "" : ", down",
                      chunk->replicas[i].struck ? ", row struck" : "");
        if (copy->struck_at)
            (void)fprintf(out, "corrupt since %.3f", (double)copy->struck_at / 1e9);
        else
            (void)fprintf(out, "%s%s", copy->intact ? "intact" : "none", copy->read_failed ? " after a failed read" : "");
    }
    (void)fclose(out);
    return text;
}

/* Tercet has deleted, overwritten, forgotten or quarantined the copy on @node. */
static void judge_discard(struct oracle *o, const struct oracle_version *v, unsigned node, enum occasion occasion)
{
    unsigned left = intact_copies(v), factor = factor_of(o, v->chunk->pg);
    bool read_failed = v->copies[node].read_failed && is_member(o, v->chunk->pg, node);
    enum oracle_verdict verdict = left ? VERDICT_BELOW_FACTOR : VERDICT_LAST_COPY_DELETED;

    if (o->opt.factor_for)
        factor = MIN(factor, o->opt.factor_for(o->c, v->chunk->pg, node));
    if (occasion == AFTER_NEW_IDENTITY)
        verdict = VERDICT_DISK_DISCARDED;
    else if (read_failed)
        verdict = VERDICT_READ_ERROR_PERMANENT;
    else if (left && !is_member(o, v->chunk->pg, node) && map_is_voter(&o->pgs[v->chunk->pg].map, o->nodes[node].store))
        verdict = VERDICT_PURGED_BELOW_FACTOR;
    if (left >= factor || (!is_member(o, v->chunk->pg, node) && is_superseded(v, node)))
        o->counts[COUNT_DISCARDED]++;
    else if (!is_member(o, v->chunk->pg, node) && group_has_forgotten(o, v) &&
             probe_quarantined(&o->c->stores[node], v->block % BLOCKS_PER_CHUNK, v->data))
        o->counts[COUNT_QUARANTINED]++;
    else if (occasion != AFTER_NEW_IDENTITY && left + struck_too_late(o, v, node) >= factor)
        o->counts[COUNT_EXCUSED_LATE]++;
    else if (verdict == VERDICT_READ_ERROR_PERMANENT && left)
        o->counts[COUNT_EXCUSED_UNREADABLE]++;
    else
        oracle_fail(o, verdict, "node %u gave up an intact copy%s, which leaves %u: %s", node + 1,
                    occasion == AFTER_EVENT ? "" : " when it started", left, oracle_describe(o, v));
}

static bool has_bytes(const struct probe_block *b, enum probe_source source, const struct oracle_version *v)
{
    return b->bytes[source] && memcmp(b->bytes[source], v->data, BLOCK_SIZE) == 0;
}

/* A stub is as good as a copy for as long as its stripe is protected. The stripe oracle decodes that, and compares the checksums. */
static bool has_stripe(const struct probe_block *b)
{
    const struct fragment_key span = {.ino = b->chunk.ino, .span = b->chunk.index / SPAN_CHUNKS};
    const struct block_version id = {b->vepoch, b->vseq, b->chunk.index % SPAN_CHUNKS * BLOCKS_PER_CHUNK + b->block};

    return b->store->c->stripes && stripes_protect(b->store->c->stripes, &span, &id);
}

static void see_block(void *arg, const struct probe_block *b)
{
    struct oracle_version *v = ((struct oracle_chunk *)arg)->versions[b->block];
    struct oracle_copy *copy;

    while (v && v->sum != b->sum)
        v = v->next;
    copy = v ? &v->copies[b->store - b->store->c->stores] : NULL;
    if (copy) {
        copy->vepoch = copy->listed ? MAX(copy->vepoch, b->vepoch) : b->vepoch;
        copy->listed = true;
    }
    if (copy && b->stub)
        copy->seen = copy->seen || has_stripe(b);
    for (enum probe_source source = 0; copy && !b->stub && !copy->seen && source < PROBE_SOURCES; source++)
        copy->seen = has_bytes(b, source, v);
    if (copy && copy->seen && !copy->seen_stored)
        copy->seen_stored = b->stub || has_bytes(b, PROBE_PACKED, v) || has_bytes(b, PROBE_OWN_FILE, v);
}

static void update_copy(struct oracle *o, struct oracle_version *v, unsigned node, enum occasion occasion, bool row_fault)
{
    struct oracle_copy *copy = &v->copies[node];
    const bool was_intact = copy->intact, fault = occasion == AFTER_FAULT || copy->spoiled;

    copy->spoiled = o->opt.factor_for && fault && copy->seen && !copy->seen_stored; /* Only a guest's faults can hit a merge. */
    copy->intact = copy->seen;
    copy->seen = copy->seen_stored = false;
    if (copy->intact && !was_intact) {
        o->counts[COUNT_REPAIRED] += copy->struck_at != 0;
        *copy = (struct oracle_copy){.intact = true, .listed = true, .spoiled = copy->spoiled, .vepoch = copy->vepoch};
    } else if (was_intact && !copy->intact && (fault || row_fault)) {
        o->counts[COUNT_LOST_WITH_ROW] += row_fault;
        copy->struck_at = sim_now(o->c->s);
    } else if (was_intact && !copy->intact && v->holds) {
        judge_discard(o, v, node, occasion);
    }
}

static void scan_chunk(struct oracle *o, struct oracle_chunk *chunk, unsigned node, enum occasion occasion)
{
    struct oracle_replica *r = &chunk->replicas[node];
    bool restarted = occasion == AFTER_RESTART || occasion == AFTER_NEW_IDENTITY;
    bool damaged, row_fault;

    for (uint32_t b = 0; b < chunk->blocks; b++) {
        for (struct oracle_version *v = chunk->versions[b]; v; v = v->next)
            v->copies[node].listed = false;
    }
    damaged = !probe_blocks(&o->c->stores[node], chunk->id, see_block, chunk) && r->struck;
    row_fault = damaged || r->damaged || (r->latent && restarted);
    r->stale = false;
    r->damaged = damaged;
    r->latent = r->latent && !restarted;
    for (uint32_t b = 0; b < chunk->blocks; b++) {
        for (struct oracle_version *v = chunk->versions[b]; v; v = v->next)
            update_copy(o, v, node, occasion, row_fault);
    }
}

static struct oracle_chunk *chunk_find(const struct oracle *o, struct probe_chunk id)
{
    for (uint32_t i = 0; i < o->n_files && id.index < ORACLE_CHUNKS; i++) {
        if (o->files[i]->ino == id.ino)
            return &o->files[i]->chunks[id.index];
    }
    return NULL;
}

static void see_fingerprint(void *arg, struct probe_chunk id, uint64_t fingerprint)
{
    struct oracle_node *n = arg;
    struct oracle_chunk *chunk = chunk_find(n->o, id);

    if (chunk)
        chunk->replicas[n - n->o->nodes].next_fingerprint += fingerprint;
}

static void see_change(void *arg, const char *path)
{
    struct oracle_node *n = arg;
    struct oracle_chunk *chunk;
    struct probe_chunk id;

    if (!path)
        n->stale = true;
    else if (probe_chunk_of_path(path, &id) && (chunk = chunk_find(n->o, id)))
        chunk->replicas[n - n->o->nodes].stale = true;
}

static enum occasion follow_life(struct oracle_node *n, struct store *s)
{
    struct storage_status status;
    uint64_t before = n->store;

    if (n->life == sim_node_env(s->node) && n->index == probe_index(s))
        return AFTER_EVENT;
    storage_server_status(s->server, &status);
    if (!s->c->stripes)
        sim_disk_on_change(sim_node_disk(s->node), see_change, n);
    n->life = sim_node_env(s->node);
    n->index = probe_index(s);
    n->store = status.store;
    n->stale = true;
    return before && before != status.store ? AFTER_NEW_IDENTITY : AFTER_RESTART;
}

static void scan_node(struct oracle *o, unsigned node)
{
    struct oracle_node *n = &o->nodes[node];
    struct store *s = &o->c->stores[node];
    enum occasion occasion;

    if (!probe_index(s))
        return;
    occasion = follow_life(n, s);
    n->stale = n->stale || o->opt.exhaustive || sim_now(o->c->s) >= n->scanned_at + FULL_SCAN_NS;
    probe_fingerprints(s, see_fingerprint, n);
    for (uint32_t i = 0; i < o->n_files * ORACLE_CHUNKS; i++) {
        struct oracle_chunk *chunk = &o->files[i / ORACLE_CHUNKS]->chunks[i % ORACLE_CHUNKS];
        struct oracle_replica *r = &chunk->replicas[node];

        if (chunk->blocks && (n->stale || r->stale || r->next_fingerprint != r->fingerprint))
            scan_chunk(o, chunk, node, occasion);
        r->fingerprint = r->next_fingerprint;
        r->next_fingerprint = 0;
    }
    if (n->stale)
        n->scanned_at = sim_now(o->c->s);
    n->stale = false;
}

/* The deletion of a stripe may void stubs on any node. */
static void follow_stripes(struct oracle *o, struct sim_node *ran)
{
    struct cluster *c = o->c;

    c->after_event(c, ran);
    for (unsigned i = 0; i < c->opt.n_store && o->stripes_released != c->stripes->n_released; i++) {
        o->nodes[i].stale = true;
        scan_node(o, i);
    }
    o->stripes_released = c->stripes->n_released;
}

static void after_event(void *arg, struct sim_node *ran)
{
    struct oracle *o = arg;
    struct cluster *c = o->c;

    ASSERT(c->opt.n_store <= ORACLE_NODES);
    if (c->stripes)
        follow_stripes(o, ran);
    for (unsigned i = 0; i < c->opt.n_store; i++) {
        if (c->stores[i].node == ran || sim_node_env(c->stores[i].node) != o->nodes[i].life)
            scan_node(o, i);
    }
    for (unsigned i = 0; i < c->n_members; i++) {
        if (c->members[i].node != ran)
            continue;
        oracle_watch_space(o);
        follow_log(o, c->members[i].server);
    }
}

struct oracle *oracle_new(struct cluster *c, const struct oracle_options *opt)
{
    struct oracle *o = tc_calloc(1, sizeof *o);

    ASSERT(c->opt.pg_count <= ORACLE_PGS);
    o->c = c;
    o->opt = *opt;
    for (unsigned i = 0; i < ORACLE_NODES; i++)
        o->nodes[i].o = o;
    for (unsigned i = 0; i < ORACLE_NODES && c->stripes; i++) {
        c->stripes->nodes[i].on_change = see_change;
        c->stripes->nodes[i].on_change_arg = &o->nodes[i];
    }
    sim_set_after_event(c->s, after_event, o);
    return o;
}

/* ---- as a guest ---- */

struct oracle *oracle_new_guest(struct cluster *c, const struct oracle_options *opt)
{
    struct oracle *o = tc_calloc(1, sizeof *o);

    ASSERT(c->opt.pg_count <= ORACLE_PGS && c->opt.n_store <= ORACLE_NODES && c->stripes && opt->factor_for);
    o->c = c;
    o->opt = *opt;
    return o;
}

void oracle_free_guest(struct oracle *o)
{
    for (uint32_t i = 0; i < o->n_snapshots * ORACLE_FILES; i++)
        free(o->snapshots[i / ORACLE_FILES].images[i % ORACLE_FILES]);
    for (uint32_t i = 0; i < o->n_files; i++)
        free(o->files[i]);
    for (uint32_t id = 1; id <= o->n_versions; id++)
        free(o->versions[id]);
    free(o);
}

void oracle_guest_scan(void *arg, struct probe_chunk id, unsigned node, bool fault, bool gone)
{
    struct oracle *o = arg;
    struct oracle_chunk *chunk = chunk_find(o, id);

    o->nodes[node].store = o->c->stripes->nodes[node].store;
    if (chunk && !gone)
        scan_chunk(o, chunk, node, fault ? AFTER_FAULT : AFTER_EVENT);
    for (uint32_t b = 0; chunk && gone && b < chunk->blocks; b++) {
        for (struct oracle_version *v = chunk->versions[b]; v; v = v->next)
            update_copy(o, v, node, AFTER_FAULT, false);
    }
}

void oracle_guest_follow(struct oracle *o, struct fsm *fsm)
{
    for (unsigned i = 0; i < o->c->opt.n_store; i++)
        o->nodes[i].store = o->c->stripes->nodes[i].store;
    if (fsm && fsm_applied(fsm) != o->applied)
        follow_state(o, fsm);
}

/* ---- the workload ---- */

struct oracle_file *oracle_file_new(struct oracle *o, uint64_t ino, const char *name)
{
    const struct map map = {.pg_count = o->c->opt.pg_count};
    struct oracle_file *f = tc_calloc(1, sizeof *f);

    ASSERT(o->n_files < ORACLE_FILES);
    f->ino = ino;
    (void)snprintf(f->name, sizeof f->name, "%s", name);
    for (uint32_t i = 0; i < ORACLE_CHUNKS; i++)
        f->chunks[i] = (struct oracle_chunk){.id = {ino, i}, .pg = map_pg_of(&map, ino, i), .file = f};
    o->files[o->n_files++] = f;
    return f;
}

const struct oracle_version *oracle_version_new(struct oracle *o, struct oracle_file *f, uint32_t block)
{
    struct oracle_version *v = tc_calloc(1, sizeof *v);
    uint32_t in_chunk = block % BLOCKS_PER_CHUNK;

    ASSERT(o->n_versions + 1 < ORACLE_VERSIONS && block < ORACLE_BLOCKS);
    v->id = (uint16_t)++o->n_versions;
    v->block = block;
    put64(v->data, v->id);
    for (size_t at = 8; at < BLOCK_SIZE; at += 8)
        put64(v->data + at, sim_mix((uint64_t)v->id << 32 | at));
    v->sum = block_sum(v->data);
    v->chunk = &f->chunks[block / BLOCKS_PER_CHUNK];
    v->chunk->blocks = MAX(v->chunk->blocks, in_chunk + 1);
    v->next = v->chunk->versions[in_chunk];
    v->chunk->versions[in_chunk] = o->versions[v->id] = v;
    return v;
}

struct oracle_version *oracle_identify(const struct oracle *o, const uint8_t *data)
{
    uint64_t id = get64(data);

    return id && id <= o->n_versions && memcmp(o->versions[id]->data, data, BLOCK_SIZE) == 0 ? o->versions[id] : NULL;
}

static void version_hold(struct oracle *o, uint16_t id, bool hold)
{
    if (id == VERSION_HOLE || id == VERSION_UNSURE)
        return;
    ASSERT(hold || o->versions[id]->holds);
    o->versions[id]->holds += hold ? 1 : UINT32_MAX;
}

void oracle_image_hold(struct oracle *o, const struct oracle_image *image, bool hold)
{
    for (uint32_t b = 0; b < ORACLE_BLOCKS; b++)
        version_hold(o, image->versions[b], hold);
}

void oracle_write_begin(struct oracle *o)
{
    ASSERT(!o->writing);
    o->writing = true;
}

void oracle_write_end(struct oracle *o)
{
    o->writing = false;
    o->written_at = sim_now(o->c->s);
}

void oracle_change_begin(struct oracle *o, struct oracle_file *f, uint32_t first, uint32_t count)
{
    ASSERT(f->state == FILE_LIVE && first + count <= ORACLE_BLOCKS);
    oracle_write_begin(o);
    for (uint32_t b = first; b < first + count; b++) {
        version_hold(o, f->image.versions[b], false);
        f->image.versions[b] = VERSION_UNSURE;
    }
}

static bool has_reached_a_disk(const struct oracle_version *v)
{
    for (unsigned i = 0; i < ORACLE_NODES; i++) {
        if (v->copies[i].intact || v->copies[i].struck_at)
            return true;
    }
    return false;
}

void oracle_change_end(struct oracle *o, struct oracle_file *f, uint32_t first, uint32_t count, const uint16_t *versions, int status)
{
    oracle_write_end(o);
    for (uint32_t i = 0; i < count && status == 0; i++) {
        uint16_t id = versions ? versions[i] : VERSION_HOLE;

        f->image.versions[first + i] = id;
        version_hold(o, id, true);
        o->counts[COUNT_VERSIONS] += id != VERSION_HOLE;
        if (id != VERSION_HOLE && !has_reached_a_disk(o->versions[id]))
            oracle_fail(o, VERDICT_NEVER_STORED, "fsync has succeeded for %s", oracle_describe(o, o->versions[id]));
    }
}

/* ---- faults ---- */

struct strike {
    struct oracle *o;
    const struct oracle_version *v;
    struct sim_rng *rng;
    bool done;
};

static void strike_block(void *arg, const struct probe_block *b)
{
    struct strike *s = arg;

    if (b->sum != s->v->sum || b->stub || b->bytes[PROBE_JOURNAL])
        return;
    for (enum probe_source source = PROBE_PACKED; source < PROBE_SOURCES; source++) {
        if (!has_bytes(b, source, s->v))
            continue;
        probe_corrupt_block(b, source, s->rng);
        s->o->counts[source == PROBE_PACKED ? COUNT_STRUCK_PACKED : COUNT_STRUCK_FILE]++;
        s->done = true;
    }
}

bool oracle_corrupt_copy(struct oracle *o, struct oracle_version *v, unsigned node, struct sim_rng *rng)
{
    struct strike strike = {o, v, rng, false};

    scan_node(o, node); /* Whatever has happened so far is not due to this fault. */
    if (!probe_index(&o->c->stores[node]) || !v->copies[node].intact)
        return false;
    (void)probe_blocks(&o->c->stores[node], v->chunk->id, strike_block, &strike);
    scan_chunk(o, v->chunk, node, AFTER_FAULT);
    return strike.done;
}

bool oracle_corrupt_row(struct oracle *o, struct oracle_chunk *chunk, unsigned node, bool detected, struct sim_rng *rng)
{
    struct oracle_replica *r = &chunk->replicas[node];

    for (unsigned i = 0; i < ORACLE_NODES; i++) {
        if (i != node && (chunk->replicas[i].latent || chunk->replicas[i].damaged))
            return false;
    }
    scan_node(o, node);
    if (!probe_index(&o->c->stores[node]) || !probe_corrupt_row(&o->c->stores[node], chunk->id, detected, rng))
        return false;
    o->counts[detected ? COUNT_STRUCK_DATABASE : COUNT_STRUCK_ROW]++;
    r->struck = r->latent = true;
    scan_chunk(o, chunk, node, AFTER_FAULT);
    return true;
}

void oracle_note_read(struct oracle *o, struct oracle_version *v, unsigned node, bool failed)
{
    v->copies[node].read_failed = failed;
    o->counts[COUNT_READS_FAILED] += failed;
}

/* ---- after the faults ---- */

enum oracle_fate oracle_fate(const struct oracle *o, const struct oracle_version *v)
{
    for (unsigned i = 0; i < ORACLE_NODES; i++) {
        if (v->copies[i].intact && !v->chunk->replicas[i].damaged && !struck_too_late(o, v, i) && !group_has_forgotten(o, v))
            return FATE_READABLE;
    }
    return intact_copies(v) ? FATE_DOUBTFUL : FATE_LOST;
}

bool oracle_holes_doubtful(const struct oracle_chunk *chunk)
{
    for (unsigned i = 0; i < ORACLE_NODES; i++) {
        if (chunk->replicas[i].damaged)
            return true;
    }
    return false;
}

static void ignore_block(void *arg TC_UNUSED, const struct probe_block *b TC_UNUSED)
{
}

bool oracle_lacks_votes(const struct oracle *o, const struct oracle_chunk *chunk)
{
    unsigned votes = 0;

    if (!oracle_holes_doubtful(chunk))
        return false;
    for (unsigned i = 0; i < o->c->opt.n_store; i++) {
        struct store *s = &o->c->stores[i];

        votes += is_member(o, chunk->pg, i) && (!probe_index(s) || probe_blocks(s, chunk->id, ignore_block, NULL));
    }
    return votes < map_read_quorum(&o->pgs[chunk->pg].map);
}

const struct oracle_version *oracle_underreplicated(const struct oracle *o)
{
    for (uint32_t id = 1; id <= o->n_versions; id++) {
        const struct oracle_version *v = o->versions[id];
        unsigned in_place = 0;

        if (!v->holds || oracle_fate(o, v) != FATE_READABLE)
            continue;
        for (unsigned i = 0; i < ORACLE_NODES; i++)
            in_place += v->copies[i].intact && is_member(o, v->chunk->pg, i);
        if (in_place < factor_of(o, v->chunk->pg))
            return v;
    }
    return NULL;
}

bool oracle_has_former_replicas(const struct oracle *o)
{
    for (uint32_t id = 1; id <= o->n_versions; id++) {
        const struct oracle_version *v = o->versions[id];

        for (unsigned i = 0; i < ORACLE_NODES && v->holds; i++) {
            if (v->copies[i].intact && !is_member(o, v->chunk->pg, i))
                return true;
        }
    }
    return false;
}
