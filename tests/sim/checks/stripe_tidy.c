/* SPDX-License-Identifier: Apache-2.0 */
/* The state that stripes must reach once the faults and the writes have stopped (stripe_oracle.h). It goes by the leader's metadata. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "common/base/block_checksum.h"
#include "common/wire/messages/migration.h"
#include "meta/class/class.h"
#include "sim/checks/stripe_oracle.h"
#include "storage/server/server_int.h"

enum { UNSTRIPED_BLOCKS_MAX = 16, FRAGMENT_BLOCKS_MIN = 32 };

struct audit {
    struct cluster *c;
    struct fsm *state;
    const struct classes *classes;
    uint64_t ino;
    struct fragment_key *spans; /* that have been checked */
    uint32_t n_spans;
    bool sealed; /* Striped data must also be sealed and freed. */
    struct store *node; /* whose chunks are being visited */
    const char *complaint; /* the first */
};

static void complain(struct audit *a, const char *fmt, ...) TC_PRINTF(2, 3);
static void complain(struct audit *a, const char *fmt, ...)
{
    static char text[700];
    va_list ap;

    if (a->complaint)
        return;
    va_start(ap, fmt);
    (void)vsnprintf(text, sizeof text, fmt, ap);
    va_end(ap);
    a->complaint = text;
}

static bool is_on(struct cluster *c, const struct known_fragment *f, uint64_t store)
{
    return c->stripes->nodes[f->seen.node - 1].store == store;
}

static bool holds(struct cluster *c, const struct known_stripe *st, uint64_t store, uint32_t position)
{
    for (const struct known_fragment *f = st->fragments; f; f = f->next) {
        if (f->seen.intact && f->seen.key.position == position && is_on(c, f, store))
            return true;
    }
    return false;
}

bool stripe_is_held(struct cluster *c, const struct known_stripe *st, const struct map_pg *g, uint32_t position)
{
    return holds(c, st, g->voters[position], position) && (!g->n_next || holds(c, st, g->next[position], position));
}

bool stripe_is_complete(struct cluster *c, const struct known_stripe *st)
{
    const struct member *leader = cluster_leader(c);
    const struct map_pg *g = leader ? groups_find(fsm_groups(meta_server_fsm(leader->server)), st->key.group) : NULL;

    for (uint32_t i = 0; g && i < st->header.k + st->header.m; i++) {
        if (!stripe_is_held(c, st, g, st->header.positions[i]))
            return false;
    }
    return g && st->header.k;
}

/* ---- what a restore has revived (PROTOCOL 23.10) ---- */

/* The node that began to delete it had not heard of the last restore, and too little of it is left to decode. */
static bool was_dropped_before_restore(const struct audit *a, const struct known_stripe *st)
{
    return a->c->restores && st->released && !st->protected && st->released_in < a->classes->paused_at &&
           (uint32_t)__builtin_popcount(stripe_intact_positions(st)) < st->header.k;
}

/* The version lost its last stripe before a restore, which the oracle allows only if nobody could read it, and has none now. */
static bool is_revived(const struct audit *a, const struct fragment_key *span, const struct block_version *id)
{
    bool orphaned = false;

    for (const struct known_stripe *st = a->c->stripes->stripes; st; st = st->hh.next) {
        const struct block_version *found;

        if (!(st->protected || st->released) || !stripe_has(st, span, id))
            continue;
        if (st->protected)
            return false;
        found = bsearch(id, st->versions, st->header.n_blocks, sizeof(*id), version_order);
        orphaned = orphaned || (st->orphaned[found - st->versions] && was_dropped_before_restore(a, st));
    }
    return orphaned;
}

/* The holders keep what is left of a dropped stripe for as long as a replica has a revived version of it. */
static bool has_revived_version(const struct audit *a, const struct known_stripe *st)
{
    struct seen_span span;
    bool found = false;

    if (!was_dropped_before_restore(a, st))
        return false;
    span = probe_span(a->c, a->state, st->key.ino, st->key.span);
    for (uint32_t i = 0; i < st->header.n_blocks && !found; i++)
        found = span_find(&span, &st->versions[i]) && is_revived(a, &st->key, &st->versions[i]);
    free(span.versions);
    return found;
}

/* ---- nothing is missing ---- */

static bool is_striped_in(const struct audit *a, const struct fragment_key *span, const struct block_version *id)
{
    for (const struct known_stripe *st = a->c->stripes->stripes; st; st = st->hh.next) {
        if (st->key.group == span->group && stripe_has(st, span, id) && stripe_is_complete(a->c, st))
            return true;
    }
    return false;
}

/* Small amounts stay replicated, and so do those for which a stripe would neither save space nor change the kind of disk. */
static bool may_stay(const struct audit *a, struct layout_shape shape, uint32_t blocks, bool small_file)
{
    const uint32_t k = MIN(MAX(blocks / FRAGMENT_BLOCKS_MIN, 1U), shape.k);
    const bool useless = k + shape.m >= k * fsm_genesis(a->state)->n && disk_kind_fits(a->classes->default_disks, shape.disks);

    return !blocks || (!a->c->opt.tiny_stripes && (small_file || blocks <= UNSTRIPED_BLOCKS_MAX || useless));
}

static void check_span(struct audit *a, struct fragment_key key)
{
    const struct layout *l = layout_of_class(a->classes, fsm_class_due(a->state, key.ino) & ~CLASS_PROVISIONAL);
    uint32_t missing = 0, last = 0;
    struct seen_span span;

    if (!l) {
        if (a->ino)
            complain(a, "the file has no class");
        return;
    }
    key.group = span_group(l, key.ino, key.span);
    span = probe_span(a->c, a->state, key.ino, key.span);
    for (uint32_t i = 0; i < span.n; i++) {
        const struct seen_version *v = &span.versions[i];

        if (!v->readable || !v->settled || (v->stubs == v->copies && is_revived(a, &key, &v->id)))
            continue;
        if (!is_striped_in(a, &key, &v->id)) {
            missing++;
            last = v->id.block;
        } else if (a->sealed && v->stubs < v->copies) {
            complain(a, "only %u of %u replicas have sealed version %" PRIx64 ".%" PRIu64 " of ino=%" PRIu64 " span=%u block=%u", v->stubs,
                     v->copies, v->id.vepoch, v->id.vseq, key.ino, key.span, v->id.block);
        }
    }
    if (!may_stay(a, l->shape, missing, key.span == 0 && last < UNSTRIPED_BLOCKS_MAX))
        complain(a, "%u versions of ino=%" PRIu64 " span=%u, up to block %u, are in no complete stripe of layout %" PRIu64, missing,
                 key.ino, key.span, last, l->id);
    free(span.versions);
}

struct leftovers {
    bool found[BLOCKS_PER_CHUNK];  /* The node still has the bytes of a stub ... */
    bool needed[BLOCKS_PER_CHUNK]; /* ... unless they belong to another version of the block. */
};

static void see_block(void *arg, const struct probe_block *b)
{
    static const uint8_t zeros[BLOCK_SIZE];
    struct leftovers *l = arg;

    l->needed[b->block] = l->needed[b->block] || !b->stub;
    for (enum probe_source source = 0; source < PROBE_SOURCES && b->stub; source++) {
        if (b->bytes[source] && memcmp(b->bytes[source], zeros, BLOCK_SIZE) != 0 && block_sum(b->bytes[source]) == b->sum)
            l->found[b->block] = true;
    }
}

static void check_freed(void *arg, struct probe_chunk chunk)
{
    struct leftovers l = {0};
    struct audit *a = arg;

    if (a->complaint || (a->ino && a->ino != chunk.ino))
        return;
    (void)probe_blocks(a->node, chunk, see_block, &l);
    for (uint32_t b = 0; b < BLOCKS_PER_CHUNK; b++) {
        if (l.found[b] && !l.needed[b])
            complain(a, "%s has not freed the stub ino=%" PRIu64 " index=%u block=%u", sim_node_host(a->node->node), chunk.ino,
                     chunk.index, b);
    }
}

static void see_chunk(void *arg, struct probe_chunk chunk)
{
    const struct fragment_key key = {.ino = chunk.ino, .span = chunk.index / SPAN_CHUNKS};
    struct audit *a = arg;

    if (a->complaint || (a->ino && a->ino != key.ino))
        return;
    for (uint32_t i = 0; i < a->n_spans; i++) {
        if (a->spans[i].ino == key.ino && a->spans[i].span == key.span)
            return;
    }
    a->spans = tc_realloc(a->spans, (a->n_spans + 1) * sizeof(*a->spans));
    a->spans[a->n_spans++] = key;
    check_span(a, key);
}

static struct audit audit_begin(struct cluster *c, uint64_t ino)
{
    struct fsm *state = cluster_leader(c) ? meta_server_fsm(cluster_leader(c)->server) : NULL;

    stripe_oracle_update(c);
    return (struct audit){c, state, state ? fsm_classes(state) : NULL, ino, .complaint = state ? NULL : "there is no leader"};
}

static void visit_chunks(struct audit *a, void (*fn)(void *arg, struct probe_chunk chunk))
{
    for (a->node = a->c->stores; a->node < a->c->stores + a->c->opt.n_store; a->node++) {
        if (probe_index(a->node))
            probe_chunks(a->node, fn, a);
    }
}

const char *stripes_missing(struct cluster *c, uint64_t ino)
{
    struct audit a = audit_begin(c, ino);

    visit_chunks(&a, see_chunk);
    free(a.spans);
    return a.complaint;
}

const char *stubs_missing(struct cluster *c, uint64_t ino)
{
    struct audit a = audit_begin(c, ino);

    a.sealed = true;
    visit_chunks(&a, see_chunk);
    visit_chunks(&a, check_freed);
    free(a.spans);
    return a.complaint;
}

/* ---- nothing is left over ---- */

static bool is_replaced(const struct audit *a, const struct known_stripe *st, const struct block_version *id)
{
    for (const struct known_stripe *other = a->c->stripes->stripes; other; other = other->hh.next) {
        const struct stripe_id x = other->key.stripe, y = st->key.stripe;

        if ((x.number != y.number ? x.number > y.number : x.hash > y.hash) && stripe_has(other, &st->key, id) &&
            stripe_is_complete(a->c, other))
            return true;
    }
    return false;
}

/* A version is not dead for as long as a replica has it. */
static const char *why_surplus(const struct audit *a, const struct known_stripe *st, const struct layout *l)
{
    const struct layout *wanted = layout_of_class(a->classes, fsm_class_due(a->state, st->key.ino) & ~CLASS_PROVISIONAL);
    struct seen_span span = probe_span(a->c, a->state, st->key.ino, st->key.span);
    bool needed = false;

    for (uint32_t i = 0; i < st->header.n_blocks && !needed; i++)
        needed = span_find(&span, &st->versions[i]) && !is_replaced(a, st, &st->versions[i]);
    free(span.versions);
    if (span.dead)
        return "a stripe of a dead inode";
    if (!needed)
        return "a dead or replaced stripe";
    wanted = wanted ? wanted : layout_of_class(a->classes, l->class_id);
    return wanted && wanted != l && !has_revived_version(a, st) ? "a stripe in the wrong layout" : NULL;
}

static void check_stripe(struct audit *a, const struct known_stripe *st)
{
    const struct layout *l = layout_by_id(a->classes, group_layout(st->key.group));
    const char *why = NULL;
    bool present = false;

    for (const struct known_fragment *f = st->fragments; f; f = f->next) {
        if (!a->c->stores[f->seen.node - 1].server)
            continue;
        present = true;
        if (!l)
            why = "a fragment of a removed layout";
        else if (!is_on(a->c, f, l->groups[group_number(st->key.group)].voters[f->seen.key.position]))
            why = "a fragment on a former holder";
    }
    if (present && !why)
        why = why_surplus(a, st, l);
    if (present && !why && !stripe_is_complete(a->c, st) && !has_revived_version(a, st))
        why = "an incomplete stripe";
    if (why)
        complain(a, "%s is left: %s", why, stripe_describe(st));
}

static void check_file(void *arg, const struct seen_fragment *file, struct slice header TC_UNUSED)
{
    struct audit *a = arg;
    const struct known_stripe *st = stripe_find(a->c->stripes, file->key);

    for (const struct known_fragment *f = st ? st->fragments : NULL; f; f = f->next) {
        if (f->seen.node == file->node && strcmp(f->seen.path, file->path) == 0)
            return;
    }
    complain(a, "a file without a row is left: %s on s%u", file->path, file->node);
}

static void check_layout(struct audit *a, const struct layout *l)
{
    bool used = !l->closed;

    for (const struct known_stripe *st = a->c->stripes->stripes; st && !used; st = st->hh.next)
        used = st->fragments && group_layout(st->key.group) == l->id;
    if (!used)
        complain(a, "the closed layout %" PRIu64 " is empty, but has not been removed", l->id);
}

bool stripes_await_quiet(struct cluster *c)
{
    const struct audit a = audit_begin(c, 0);

    for (const struct known_stripe *st = c->stripes->stripes; st && a.state && !c->opt.tiny_stripes; st = st->hh.next) {
        const struct layout *l = st->fragments ? layout_by_id(a.classes, group_layout(st->key.group)) : NULL;

        if (l && fsm_class_due(a.state, st->key.ino) == CLASS_DEFAULT && why_surplus(&a, st, l))
            return true;
    }
    return false;
}

const char *stripes_untidy(struct cluster *c)
{
    struct audit a = audit_begin(c, 0);

    if (a.complaint)
        return a.complaint;
    FOR_EACH_GROUP(it, fsm_groups(a.state)) {
        if (it.group->n_next)
            complain(&a, "group %" PRIu64 ".%u is in transition", group_layout(it.id), group_number(it.id));
    }
    for (const struct known_stripe *st = c->stripes->stripes; st && !a.complaint; st = st->hh.next)
        check_stripe(&a, st);
    for (struct store *s = c->stores; s < c->stores + c->opt.n_store && !a.complaint; s++) {
        if (s->server)
            probe_fragment_files(s, check_file, &a);
    }
    for (uint32_t i = 0; i < layout_count(a.classes); i++)
        check_layout(&a, &a.classes->layouts[i]);
    return a.complaint ? a.complaint : stubs_missing(c, 0);
}
