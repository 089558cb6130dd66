/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Judges each replica, stub and fragment that Tercet gives up (protection.h). What the data survives is computed at once, with and without
 * that copy. A loss of protection becomes a verdict as soon as a metadata server is up to date and says that the version is live.
 */
#include "sim/checks/protection.h"

#include <inttypes.h>

#include "meta/fsm/fsm.h"
#include "storage/repair/ino_check.h"

#define COMPARE_NS (2 * NS_PER_S)
#define UNNOTICED_NS (20 * NS_PER_S) /* A scrub has found any corruption, and any request has arrived, within this time. */

struct discard {
    struct discard *next;
    struct census_version *v;
    uint64_t map_epoch; /* of the node */
    char *verdict;      /* NULL if enough is left */
};

/* The losses that data must survive. */
struct promise {
    int of[UNITS];
    const char *verdict;
};

static uint64_t ago(const struct protection *p, uint64_t ns)
{
    return sim_now(p->c->s) - MIN(sim_now(p->c->s), ns);
}

/* ---- where a version is ---- */

static uint32_t struck_since(const struct census_version *v, uint64_t since)
{
    uint32_t nodes = 0;

    for (uint32_t left = v->struck; left; left &= left - 1)
        nodes |= v->chunk->struck_at[__builtin_ctz(left)] >= since ? left & -left : 0;
    return nodes;
}

uint32_t protection_replicas(const struct census_version *v, uint64_t since)
{
    return v->bytes | v->stubs | struck_since(v, since);
}

static struct held_stripe stripe_holders(const struct known_stripe *st, uint64_t since)
{
    struct held_stripe held = {.k = st->header.k};

    for (const struct known_fragment *f = st->fragments; f; f = f->next)
        held.at[f->seen.key.position] |= f->seen.intact ? 1U << (f->seen.node - 1) : 0;
    for (uint32_t position = 0; position < STRIPE_WIDTH_MAX; position++)
        held.at[position] |= st->struck_at[position] >= since ? st->struck_on[position] : 0;
    return held;
}

static bool is_higher(const struct known_stripe *a, const struct known_stripe *b)
{
    const struct stripe_id x = a->key.stripe, y = b->key.stripe;

    return x.number != y.number ? x.number > y.number : x.hash > y.hash;
}

/* @first, unless it is NULL, becomes the first stripe of @out. */
static const struct known_stripe *find_holdings(const struct protection *p, const struct census_version *v, uint64_t since,
                                                const struct known_stripe *first, struct holdings *out)
{
    const struct fragment_key span = {.ino = v->chunk->id.ino, .span = v->chunk->id.index / SPAN_CHUNKS};
    const struct known_stripe *highest = NULL;

    out->copies = v->bytes | (v->stubs ? 0 : struck_since(v, since));
    out->n_stripes = 0;
    if (first)
        out->stripes[out->n_stripes++] = stripe_holders(first, since);
    for (const struct known_stripe *st = p->c->stripes->stripes; st; st = st->hh.next) {
        if (st->key.ino != span.ino || !(st->fragments || st->protected) || !stripe_has(st, &span, &v->id))
            continue;
        if (st->protected && (!highest || is_higher(st, highest)))
            highest = st;
        if (st != first) {
            ASSERT(out->n_stripes < HOLDINGS_STRIPES_MAX);
            out->stripes[out->n_stripes++] = stripe_holders(st, since);
        }
    }
    return highest;
}

const struct known_stripe *protection_holdings(const struct protection *p, const struct census_version *v, uint64_t since,
                                               struct holdings *out)
{
    return find_holdings(p, v, since, NULL, out);
}

const char *protection_describe(const struct census_version *v)
{
    static char text[120];

    (void)snprintf(text, sizeof text, "ino=%" PRIu64 " index=%u block=%u version=%" PRIx64 ".%" PRIu64 " pg=%u", v->chunk->id.ino,
                   v->chunk->id.index, v->id.block % BLOCKS_PER_CHUNK, v->id.vepoch, v->id.vseq, v->chunk->pg);
    return text;
}

/* ---- promises ---- */

static int factor_of(const struct map_pg *g)
{
    return (int)(g->n_next ? MIN(g->quorums.n, g->next_quorums.n) : g->quorums.n);
}

unsigned protection_factor(const struct cluster *c, uint32_t pg, unsigned node)
{
    const struct protection *p = c->protection;
    const struct map *own = storage_server_map(c->stores[node].server);
    int factor = factor_of(&p->pgs[pg].map);

    if (own && own->pgs)
        factor = MIN(factor, factor_of(&own->pgs[pg]));
    for (int lower = factor - 1; lower > 0; lower--)
        factor = p->pgs[pg].factor_until[lower] > ago(p, p->c->stripes->grace_ns) ? lower : factor;
    return (unsigned)factor;
}

static struct promise promise_of_replicas(const struct protection *p, uint32_t pg, unsigned node)
{
    const int factor = (int)protection_factor(p->c, pg, node);

    return (struct promise){{[UNIT_ZONE] = factor - 1, [UNIT_MACHINE] = factor - 1, [UNIT_NODE] = factor - 1}, "replicas-exposed"};
}

static const struct told_layout *find_layout(const struct told_layout layouts[LAYOUTS_MAX], uint64_t id)
{
    static const struct told_layout unknown;

    for (const struct told_layout *l = layouts; l < layouts + LAYOUTS_MAX; l++) {
        if (l->id == id)
            return l;
    }
    return &unknown;
}

/* Every code survives the loss of one zone or of m nodes, and its owner may have been told more. */
static struct promise promise_of_code(const struct protection *p, const struct known_stripe *st, const char *verdict)
{
    const struct told_layout *told = find_layout(p->layouts, group_layout(st->key.group));
    struct promise promise = {{[UNIT_NODE] = (int)st->header.m}, verdict};

    for (enum unit kind = 0; kind < UNIT_NODE; kind++)
        promise.of[kind] = MAX(told->survives[kind], 1);
    return promise;
}

/* Returns NULL, or what is wrong if the holdings are now @after and have been @before. */
static char *shortfall(const struct protection *p, const struct promise *promise, const struct holdings *before,
                       const struct holdings *after)
{
    for (enum unit kind = UNITS; kind-- > 0;) {
        const int now = survived_losses(p->c, after, kind, promise->of[kind]);
        const int earlier = now < promise->of[kind] ? survived_losses(p->c, before, kind, promise->of[kind]) : now;

        if (now < 0 && earlier >= 0)
            return tc_strdup("is lost");
        if (now < earlier)
            return tc_asprintf("survives the loss of %d %s instead of %d, with %s", now, unit_names[kind], earlier,
                               holdings_describe(p->c, after));
    }
    return NULL;
}

/* Queues a discard even if it is harmless, so that the census learns of a truncation while the metadata still has its record. */
static void judge_discard(struct protection *p, struct census_version *v, unsigned node, const char *what, const struct promise *promise,
                          const struct holdings *before, const struct holdings *after)
{
    const struct storage_server *server = p->c->stores[node].server;
    const struct map *own = server ? storage_server_map(server) : NULL;
    struct discard *d = tc_calloc(1, sizeof(*d));
    char *wrong = shortfall(p, promise, before, after);

    *d = (struct discard){.next = p->discards, .v = v, .map_epoch = own ? own->epoch : p->map_epoch};
    if (wrong)
        d->verdict = tc_asprintf("%s: at %.3f, s%u%s gave up its %s of %s, which now %s", promise->verdict, (double)sim_now(p->c->s) / 1e9,
                                 node + 1, p->c->stores[node].zone, what, protection_describe(v), wrong);
    free(wrong);
    v->pins++;
    p->discards = d;
}

/* ---- replicas and stubs ---- */

/* A former replica may rely on copies that were verified during the transition in which it left (PROTOCOL 6.12). */
static uint64_t verified_since(const struct protection *p, uint32_t pg, unsigned node)
{
    const struct watched_pg *g = &p->pgs[pg];

    if (map_is_c1(&g->map, p->c->stripes->nodes[node].store))
        return sim_now(p->c->s);
    return g->leaving_at[node] ? g->leaving_at[node] : ago(p, p->c->stripes->grace_ns);
}

/* The members rightly told a former replica that its write had failed, and the writer's next attempt has reached them since. */
static bool was_disproved(const struct protection *p, const struct census_version *v, unsigned node)
{
    const bool member = map_is_c1(&p->pgs[v->chunk->pg].map, p->c->stripes->nodes[node].store);

    return (v->strays >> node & 1) && !member && (v->bytes | v->stubs) && v->settled_at > ago(p, p->c->stripes->grace_ns);
}

/* A stub counts as a replica, because it is the only address of its bytes. */
static void on_replica_discard(void *arg, struct census_version *v, unsigned node, bool had_bytes)
{
    struct protection *p = arg;
    const bool sealed = v->stubs >> node & 1;
    const struct known_stripe *st;
    struct holdings before, after;
    struct promise promise;

    if (!sealed && !was_disproved(p, v, node)) {
        after = (struct holdings){.copies = protection_replicas(v, verified_since(p, v->chunk->pg, node))};
        before = (struct holdings){.copies = after.copies | 1U << node};
        promise = promise_of_replicas(p, v->chunk->pg, node);
        judge_discard(p, v, node, had_bytes ? "replica" : "stub", &promise, &before, &after);
    }
    st = had_bytes && v->stubs ? find_holdings(p, v, ago(p, p->c->stripes->grace_ns), NULL, &after) : NULL;
    if (st) { /* Without a stripe, the stripe oracle judges the stubs. */
        before = after;
        before.copies |= 1U << node;
        promise = promise_of_code(p, st, "sealed-exposed");
        judge_discard(p, v, node, "bytes", &promise, &before, &after);
    }
}

/* ---- fragments ---- */

static void on_fragment_discard(void *arg, const struct known_stripe *st, uint32_t position, unsigned node)
{
    struct protection *p = arg;
    const struct told_layout *before_drain = find_layout(p->drains[node].layouts, group_layout(st->key.group));

    for (uint32_t i = 0; i < st->header.n_blocks; i++) {
        struct census_version *v = census_find(p->census, st, i);
        const struct known_stripe *highest;
        struct holdings before, after;
        struct promise promise;

        if (!v || v->dead || !v->stubs) /* Until it is sealed, its replicas keep the promise. */
            continue;
        highest = find_holdings(p, v, ago(p, p->c->stripes->grace_ns), st, &after);
        before = after;
        before.stripes[0].at[position] |= 1U << node;
        promise = promise_of_code(p, highest ? highest : st, "stripe-exposed");
        if (highest == st)
            promise.of[UNIT_ZONE] = MAX(promise.of[UNIT_ZONE], before_drain->survives[UNIT_ZONE]);
        judge_discard(p, v, node, "fragment", &promise, &before, &after);
    }
}

/* ---- following the metadata ---- */

static uint32_t node_of_store(const struct protection *p, uint64_t store)
{
    for (unsigned i = 0; i < p->c->opt.n_store; i++) {
        if (p->c->stripes->nodes[i].store == store)
            return 1U << i;
    }
    return 0;
}

static int zones_of_set(const struct protection *p, const struct layout *l, const uint64_t *members)
{
    struct holdings h = {.n_stripes = 1, .stripes[0].k = l->shape.k};

    for (uint32_t position = 0; position < shape_width(l->shape); position++)
        h.stripes[0].at[position] = node_of_store(p, members[position]);
    return survived_losses(p->c, &h, UNIT_ZONE, (int)l->shape.m);
}

static int zones_of_layout(const struct protection *p, const struct layout *l)
{
    int zones = (int)l->shape.m;

    for (const struct map_pg *g = l->groups; g < l->groups + l->n_groups; g++) {
        const int current = zones_of_set(p, l, g->voters), next = g->n_next ? zones_of_set(p, l, g->next) : current;

        zones = MIN(zones, MIN(current, next));
    }
    return zones;
}

/*
 * A change of kind drains a node from some layouts. Draining a node that is down gives up nothing, and so need keep only the promise. So
 * does a layout that a rebuild happens to have spread further than it was at first.
 */
static void follow_drains(struct protection *p, struct fsm *state)
{
    const struct classes *classes = fsm_groups(state).classes;

    for (unsigned i = 0; i < p->c->opt.n_store && classes; i++) {
        const struct fsm_store *known = fsm_store(state, p->c->stripes->nodes[i].store);
        const struct drain now = {.drained = known && known->admin == STORE_DRAIN,
                                  .kind = known ? classes_kind_of(classes, known->store) : 0};
        struct drain *d = &p->drains[i];

        if (d->drained == now.drained && d->kind == now.kind)
            continue;
        *d = now;
        for (uint32_t k = 0; k < layout_count(classes) && known && known->state == STORE_UP; k++) {
            const struct layout *l = &classes->layouts[k];
            const int zones = zones_of_layout(p, l), first = find_layout(p->layouts, l->id)->first_zones;

            if (d->drained || !disk_kind_fits(d->kind, l->shape.disks))
                d->layouts[k] = (struct told_layout){.id = l->id, .survives[UNIT_ZONE] = MIN(zones, first)};
        }
    }
}

/* The simulated operator never confirms a loss of protection, so only a restore may take back what was promised. */
static void follow_promises(struct protection *p, struct fsm *state)
{
    const struct classes *classes = fsm_groups(state).classes;
    struct told_layout now[LAYOUTS_MAX] = {0};

    for (uint32_t i = 0; i < layout_count(classes); i++) {
        const struct survival promised = layout_promised(&classes->layouts[i]);
        const struct told_layout *earlier = find_layout(p->layouts, classes->layouts[i].id);

        now[i] = (struct told_layout){classes->layouts[i].id, {(int)promised.zones, (int)promised.machines, (int)promised.disks},
                                      earlier->id ? earlier->first_zones : zones_of_layout(p, &classes->layouts[i])};
        for (enum unit kind = 0; kind < UNITS && p->map_epoch / MAP_LEAP == fsm_map_epoch(state) / MAP_LEAP; kind++) {
            if (now[i].survives[kind] < earlier->survives[kind])
                cluster_fail(p->c, "promise-lowered: layout %" PRIu64 " now promises to survive the loss of %d %s instead of %d", now[i].id,
                             now[i].survives[kind], unit_names[kind], earlier->survives[kind]);
        }
    }
    memcpy(p->layouts, now, sizeof now);
}

static void follow_pg(struct protection *p, struct watched_pg *pg, const struct map_pg *map)
{
    const uint64_t now = sim_now(p->c->s);

    for (unsigned i = 0; i < p->c->opt.n_store; i++) {
        const uint64_t store = p->c->stripes->nodes[i].store;

        if (map->n_next && map_is_c1(map, store))
            pg->leaving_at[i] = now;
        else if (pg->map.n_next && map_is_voter(&pg->map, store))
            pg->leaving_at[i] = pg->started_at;
    }
    pg->started_at = map->n_next ? now : pg->started_at;
    pg->factor_until[factor_of(&pg->map)] = now;
    pg->map = *map;
}

static void follow_map(struct protection *p, struct fsm *state)
{
    if (p->map_epoch == fsm_map_epoch(state))
        return;
    follow_promises(p, state);
    for (uint32_t i = 0; i < p->c->opt.pg_count; i++) {
        if (fsm_pg(state, i)->epoch != p->pgs[i].map.epoch || !p->pgs[i].map.n)
            follow_pg(p, &p->pgs[i], fsm_pg(state, i));
    }
    p->map_epoch = fsm_map_epoch(state);
}

static void discard_free(struct discard **at)
{
    struct discard *d = *at;

    *at = d->next;
    d->v->pins--;
    free(d->verdict);
    free(d);
}

/* A restore may revive what a node had rightly deleted before it heard of that. */
static void conclude(struct protection *p, struct fsm *state)
{
    for (struct discard *d; (d = p->discards); discard_free(&p->discards)) {
        if (d->map_epoch / MAP_LEAP != fsm_map_epoch(state) / MAP_LEAP)
            d->v->dead = true;
        if (census_is_live(p->census, d->v, state) && d->verdict)
            cluster_fail(p->c, "%s; %s can read it", d->verdict, d->v->hidden_from == UINT32_MAX &&
                         fsm_ino_state(state, d->v->chunk->id.ino) == INO_ALIVE ? "the live file" : "a snapshot or clone");
    }
}

static void after_event(struct cluster *c, struct sim_node *ran)
{
    struct protection *p = c->protection;
    bool on_member = !ran;
    struct fsm *state;

    p->after_event(c, ran);
    census_update(p->census, ran);
    for (unsigned i = 0; i < c->n_members; i++)
        on_member = on_member || ran == c->members[i].node;
    state = on_member || p->discards ? stripe_oracle_state(c->stripes) : NULL;
    if (!state)
        return;
    census_follow_state(p->census, state);
    follow_map(p, state);
    follow_drains(p, state);
    conclude(p, state);
    if (sim_now(c->s) >= p->compare_at) {
        p->compare_at = sim_now(c->s) + COMPARE_NS;
        protection_compare_status(p, state, ago(p, UNNOTICED_NS));
    }
}

void protection_verify(struct cluster *c)
{
    struct fsm *state = stripe_oracle_state(c->stripes);

    census_recount(c->protection->census);
    after_event(c, NULL);
    if (state)
        protection_compare_status(c->protection, state, sim_now(c->s));
}

void protection_start(struct cluster *c)
{
    struct protection *p = c->protection = tc_calloc(1, sizeof(*p));

    ASSERT(c->opt.pg_count <= PROTECTION_PGS);
    p->c = c;
    p->census = census_new(c, on_replica_discard, p);
    p->after_event = c->after_event;
    c->after_event = after_event;
    c->stripes->on_discard = on_fragment_discard;
    c->stripes->on_discard_arg = p;
}

void protection_stop(struct cluster *c)
{
    struct protection *p = TAKE(c->protection);

    while (p->discards)
        discard_free(&p->discards);
    census_free(p->census);
    free(p);
}
