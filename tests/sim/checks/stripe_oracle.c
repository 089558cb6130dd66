/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements stripe_oracle.h. A node's rows are read again after an event in which it took a map, or changed a row or a fragment
 * file, and a file only if it has changed. A node that is down keeps its rows, so what a power cut has cost is judged when it starts.
 */
#include "sim/checks/stripe_oracle.h"

#include <inttypes.h>
#include <stdio.h>

#include "meta/fsm/fsm.h"
#include "sim/faults/kv_faults.h"
#include "storage/chunks/chunk_impl.h"
#include "storage/server/server_int.h"

#define REVIEW_NS (500 * NS_PER_MS)
#define REMEMBER_NS (20 * NS_PER_S)

struct tally {
    struct tally *next;
    uint64_t epoch;
    uint32_t c1, c2; /* positions, as bits */
};

/* ---- stripes ---- */

struct known_stripe *stripe_find(const struct stripe_oracle *o, struct fragment_key key)
{
    uint8_t name[FRAGMENT_KEY_BYTES];
    struct known_stripe *st;

    key.position = 0;
    fragment_key_encode(&key, name);
    HASH_FIND(hh, o->stripes, name, sizeof name, st);
    return st;
}

static struct known_stripe *stripe_learn(struct stripe_oracle *o, struct fragment_key key, struct slice header)
{
    struct known_stripe *st = stripe_find(o, key);
    struct stripe_header h;

    if (!st) {
        st = tc_calloc(1, sizeof(*st));
        st->key = key;
        st->key.position = 0;
        fragment_key_encode(&st->key, st->name);
        HASH_ADD(hh, o->stripes, name, sizeof st->name, st);
    }
    if (!st->header.k && stripe_header_decode(header, &h) == 0 && h.hash == key.stripe.hash) {
        st->versions = tc_malloc(h.n_blocks * sizeof(*st->versions) + header.len);
        st->sealed = tc_calloc(h.n_blocks, sizeof(*st->sealed));
        st->orphaned = tc_calloc(h.n_blocks, sizeof(*st->orphaned));
        stripe_header_versions(&h, st->versions);
        h.bytes.data = memcpy(st->versions + h.n_blocks, header.data, header.len);
        h.frames.data = (const uint8_t *)h.bytes.data + header.len - h.frames.len;
        st->header = h;
    }
    return st;
}

static void forget_tallies(struct known_stripe *st)
{
    for (struct tally *t = TAKE(st->tallies), *next; t; t = next) {
        next = t->next;
        free(t);
    }
}

bool stripe_has(const struct known_stripe *st, const struct fragment_key *span, const struct block_version *id)
{
    return st->key.ino == span->ino && st->key.span == span->span && st->header.k &&
           bsearch(id, st->versions, st->header.n_blocks, sizeof(*id), version_order);
}

static uint32_t used_positions(const struct known_stripe *st)
{
    uint32_t bits = 0;

    for (uint32_t i = 0; i < st->header.k + st->header.m; i++)
        bits |= 1U << st->header.positions[i];
    return bits;
}

uint32_t stripe_intact_positions(const struct known_stripe *st)
{
    uint32_t bits = 0;

    for (const struct known_fragment *f = st->fragments; f; f = f->next)
        bits |= f->seen.intact ? 1U << f->seen.key.position : 0;
    return bits;
}

/* The positions whose fragments Tercet may take for intact. */
static uint32_t trusted_positions(const struct stripe_oracle *o, const struct known_stripe *st)
{
    uint32_t bits = stripe_intact_positions(st);

    for (uint32_t p = 0; p < STRIPE_WIDTH_MAX; p++)
        bits |= st->struck_at[p] && sim_now(o->c->s) < st->struck_at[p] + o->grace_ns ? 1U << p : 0;
    return bits;
}

bool stripe_read(struct cluster *c, const struct known_stripe *st, struct fragment_set *set, const uint8_t **blocks, uint64_t *sums)
{
    const struct stripe_header *h = &st->header;

    for (uint32_t i = h->k + h->m, found = 0; i-- > 0 && found < h->k; found += set->of[i] != NULL) {
        for (const struct known_fragment *f = st->fragments; f && !set->of[i]; f = f->next)
            set->of[i] = f->seen.key.position == h->positions[i] ? probe_fragment_data(c, &f->seen, h) : NULL;
    }
    return h->k && stripe_decode(h, set, blocks, sums) == 0;
}

const char *stripe_describe(const struct known_stripe *st)
{
    static char text[500];
    FILE *out = fmemopen(text, sizeof text, "w");

    ASSERT(out);
    (void)fprintf(out, "ino=%" PRIu64 " span=%u stripe=%" PRIu64 ".%04x group=%" PRIu64 ".%u code=%u+%u blocks=%u", st->key.ino,
                  st->key.span, st->key.stripe.number, (unsigned)(st->key.stripe.hash >> 48), group_layout(st->key.group),
                  group_number(st->key.group), st->header.k, st->header.m, st->header.n_blocks);
    for (const struct known_fragment *f = st->fragments; f; f = f->next)
        (void)fprintf(out, " %u@s%u%s", f->seen.key.position, f->seen.node, f->seen.intact ? "" : f->seen.row ? "(corrupt)" : "(gone)");
    (void)fclose(out);
    return text;
}

/* These lines also feed the coverage counters. */
static void note(const struct stripe_oracle *o, const char *what, const struct known_stripe *st)
{
    cluster_log(o->c, "oracle: %s: %s", what, stripe_describe(st));
}

/* A stripe is protected once each of its holders has had a durable fragment while it knew the same epoch of the group. */
static void count_holder(struct stripe_oracle *o, struct known_stripe *st, const struct storage_server *s, uint32_t position)
{
    const struct map_pg *g = s->map ? groups_find(groups_of_map(s->map), st->key.group) : NULL;
    struct tally *t;

    if (!g)
        return;
    LL_SEARCH_SCALAR(st->tallies, t, epoch, g->epoch);
    if (!t) {
        t = tc_calloc(1, sizeof(*t));
        t->epoch = g->epoch;
        LL_PREPEND(st->tallies, t);
    }
    t->c1 |= g->voters[position] == s->id.store ? 1U << position : 0;
    t->c2 |= !g->n_next || g->next[position] == s->id.store ? 1U << position : 0;
    if ((t->c1 & t->c2) != used_positions(st))
        return;
    st->protected = o->due = true;
    st->protected_at = sim_now(o->c->s);
    st->deleted_by = stripe_is_sound(o, st) ? 0 : st->deleted_by;
    forget_tallies(st);
    note(o, st->header.frames.len ? "stripe written with compression" : "stripe written", st);
}

/* ---- judging ---- */

bool stripe_is_sound(const struct stripe_oracle *o, const struct known_stripe *st)
{
    return st->protected && trusted_positions(o, st) == used_positions(st);
}

static bool is_decodable(const struct stripe_oracle *o TC_UNUSED, const struct known_stripe *st)
{
    return st->protected && (uint32_t)__builtin_popcount(stripe_intact_positions(st)) >= st->header.k;
}

/* Returns a protected stripe that has the version, and passes @test unless that is NULL. */
static const struct known_stripe *stripe_with(const struct stripe_oracle *o, const struct fragment_key *span,
                                              const struct block_version *id,
                                              bool (*test)(const struct stripe_oracle *o, const struct known_stripe *st))
{
    for (const struct known_stripe *st = o->stripes; st; st = st->hh.next) {
        if (st->protected && stripe_has(st, span, id) && (!test || test(o, st)))
            return st;
    }
    return NULL;
}

bool stripes_protect(const struct stripe_oracle *o, const struct fragment_key *span, const struct block_version *id)
{
    return stripe_with(o, span, id, NULL) != NULL;
}

struct release *release_new(struct stripe_oracle *o, const struct known_stripe *st, const char *verdict, uint32_t node, const char *did)
{
    const struct storage_server *s = o->c->stores[node - 1].server;
    struct release *r = tc_calloc(1, sizeof(*r) + st->header.n_blocks * sizeof(*r->versions));

    r->key = st->key;
    r->at = sim_now(o->c->s);
    r->cause = tc_asprintf("%s: at %.3f, s%u %s %s", verdict, (double)r->at / 1e9, node, did, stripe_describe(st));
    r->paused_at = s && s->map && s->map->classes ? s->map->classes->paused_at : 0;
    LL_PREPEND(o->releases, r);
    o->due = true;
    return r;
}

void release_stripe(struct stripe_oracle *o, struct known_stripe *st, uint32_t node)
{
    struct release *r = release_new(o, st, "fragment-deleted", node, "gave up an intact fragment of");
    const char *what = "dead stripe dropped";

    st->protected = false;
    st->released = true;
    st->released_in = r->paused_at;
    o->n_released++;
    for (uint32_t i = 0; i < st->header.n_blocks; i++) {
        const struct known_stripe *other = stripe_with(o, &st->key, &st->versions[i], stripe_is_sound);

        st->orphaned[i] = !other;
        if (other)
            what = other->key.group == st->key.group ? "stripe replaced" : "stripe recoded";
        else
            r->versions[r->n++] = st->versions[i];
    }
    note(o, what, st);
}

/* A fault on @node has left the stripe with fewer than k fragments. */
static void lose_stripe(struct stripe_oracle *o, const struct known_stripe *st, uint32_t node)
{
    struct release *r = release_new(o, st, "stub-lost", node, "lost one fragment too many of");

    r->only_stubs = true;
    for (uint32_t i = 0; i < st->header.n_blocks; i++) {
        if (!stripe_with(o, &st->key, &st->versions[i], is_decodable))
            r->versions[r->n++] = st->versions[i];
    }
}

/* Later reviews cover only the live file, because the truncation records of a snapshot are not known once the file has newer ones. */
static void judge_release(struct stripe_oracle *o, struct fsm *state, struct release *r)
{
    struct seen_span span = probe_span(o->c, state, r->key.ino, r->key.span);

    for (uint32_t i = 0; i < r->n; i++) {
        const struct seen_version *v = span_find(&span, &r->versions[i]);

        if (v && (r->judged ? v->live : v->readable) && (v->stubs || !r->only_stubs))
            cluster_fail(o->c, "%s, but version %" PRIx64 ".%" PRIu64 " of block %u was in no other complete stripe, and %s can read it",
                         r->cause, v->id.vepoch, v->id.vseq, v->id.block, v->live ? "the live file" : "a snapshot or clone");
    }
    r->judged = true;
    r->n = span.dead ? 0 : r->n;
    free(span.versions);
}

static void verify(struct stripe_oracle *o, struct fsm *state, struct known_stripe *st)
{
    struct seen_span span = probe_span(o->c, state, st->key.ino, st->key.span);
    const uint8_t *blocks[STRIPE_BLOCKS_MAX];
    uint64_t sums[STRIPE_BLOCKS_MAX];
    struct fragment_set set = {0};

    st->verified = stripe_read(o->c, st, &set, blocks, sums);
    for (uint32_t i = 0; i < st->header.n_blocks && st->verified; i++) {
        const struct seen_version *v = span_find(&span, &st->versions[i]);

        // NOLINTNEXTLINE(clang-analyzer-core.UndefinedBinaryOperatorResult): stripe_read() has set the sum of every block
        st->verified = !v || v->sum == sums[i];
    }
    if (!st->verified)
        cluster_fail(o->c, "wrong-stripe: %s does not decode to what was written", stripe_describe(st));
    fragment_set_fini(&set);
    free(span.versions);
}

static void release_free(struct release **at)
{
    struct release *r = *at;

    *at = r->next;
    free(r->cause);
    free(r);
}

static void judge(struct stripe_oracle *o, struct fsm *state)
{
    const struct classes *classes = fsm_groups(state).classes;
    const uint64_t now = sim_now(o->c->s);
    const bool review = now >= o->review_at;

    for (struct known_stripe *st = o->stripes; st; st = st->hh.next) {
        if (!st->verified && is_decodable(o, st))
            verify(o, state, st);
    }
    for (struct release **at = &o->releases; *at;) {
        struct release *r = *at;

        /* A restore may revive what a node had rightly deleted before it heard of that. */
        if (!r->n || !classes || r->paused_at != classes->paused_at || (r->judged && now > r->at + REMEMBER_NS)) {
            release_free(at);
            continue;
        }
        if (review || !r->judged)
            judge_release(o, state, r);
        at = &r->next;
    }
    o->due = false;
    o->review_at = review ? now + REVIEW_NS : o->review_at;
}

/* ---- following the metadata ---- */

/* A restore begins a new log, under a higher map epoch. */
struct fsm *stripe_oracle_state(struct stripe_oracle *o)
{
    struct fsm *newest = NULL;

    for (const struct member *m = o->c->members; m < o->c->members + o->c->n_members; m++) {
        struct fsm *f = m->server ? meta_server_fsm(m->server) : NULL;

        if (!f || !fsm_has_table(f) || fsm_loading(f) || fsm_map_epoch(f) < o->map_epoch)
            continue;
        if (fsm_map_epoch(f) == o->map_epoch && fsm_applied(f) < o->applied)
            continue;
        o->map_epoch = fsm_map_epoch(f);
        o->applied = fsm_applied(f);
        newest = f;
    }
    return newest;
}

/* ---- following the nodes ---- */

static uint32_t number_of(const struct watched_node *n)
{
    return (uint32_t)(n - n->o->nodes) + 1;
}

/* Has the node's fragment in the file @path examined again, or all of them if that is NULL. */
static void touch(struct watched_node *n, const char *path, bool struck)
{
    for (struct known_stripe *st = n->o->stripes; st; st = st->hh.next) {
        for (struct known_fragment *f = st->fragments; f; f = f->next) {
            if (f->seen.node != number_of(n) || (path && strcmp(path, f->seen.path) != 0))
                continue;
            f->stale = n->stale = true;
            f->struck = f->struck || struck;
        }
    }
}

static void see_change(void *arg, const char *path)
{
    struct watched_node *n = arg;

    if (n->on_change)
        n->on_change(n->on_change_arg, path);
    if (!path || strstr(path, "/data/"))
        touch(n, path, false);
}

static void see_damage(void *arg, const char *path)
{
    struct watched_node *n = arg;

    if (n->on_damage)
        n->on_damage(n->on_change_arg, path);
    if (path && !strstr(path, "/data/")) {
        const struct store *s = &n->o->c->stores[number_of(n) - 1];

        n->struck = true;
        n->struck_life = s->server ? sim_node_env(s->node) : n->life; /* It may have started in this very event. */
    }
    touch(n, path, true);
}

static void see_row(void *arg, const struct seen_fragment *row, struct slice header)
{
    struct known_stripe *st = stripe_learn(arg, row->key, header);
    struct known_fragment *f = st->fragments;

    while (f && (f->seen.node != row->node || f->seen.key.position != row->key.position))
        f = f->next;
    if (!f) {
        f = tc_calloc(1, sizeof(*f));
        f->seen = *row;
        LL_PREPEND(st->fragments, f);
    }
    f->lost = !header.len;
    f->stale = f->stale || f->lost || !f->seen.intact || strcmp(f->seen.path, row->path) != 0;
    f->listed = true;
    if (row->path[0] || !f->lost)
        memcpy(f->seen.path, row->path, sizeof row->path);
}

static void examine(struct watched_node *n, struct known_stripe *st, struct known_fragment *f)
{
    struct stripe_oracle *o = n->o;
    struct buf *data = f->seen.row && !f->lost ? probe_fragment_data(o->c, &f->seen, &st->header) : NULL;
    const uint32_t before = stripe_intact_positions(st), position = f->seen.key.position;
    const bool was_intact = f->seen.intact, struck = f->struck || n->struck;

    f->seen.intact = data != NULL;
    f->stale = f->struck = false;
    buf_unref(data);
    if (f->seen.intact == was_intact)
        return;
    o->changed_at = sim_now(o->c->s);
    if (was_intact && !struck && o->on_discard)
        o->on_discard(o->on_discard_arg, st, position, f->seen.node - 1);
    if (was_intact && struck) {
        st->struck_on[position] |= 1U << (f->seen.node - 1);
        st->struck_at[position] = sim_now(o->c->s);
        note(o, "fragment destroyed by a fault", st);
        if (o->budgeted && st->protected && !is_decodable(o, st))
            lose_stripe(o, st, f->seen.node);
    } else if (!st->protected) {
        st->deleted_by = was_intact ? f->seen.node : st->deleted_by;
    } else if (!was_intact) {
        note(o, before >> position & 1 ? "fragment copied" : "fragment rebuilt", st);
    } else if (trusted_positions(o, st) >> position & 1) {
        note(o, "fragment moved", st);
    } else {
        release_stripe(o, st, f->seen.node);
    }
}

static void scan_stripe(struct watched_node *n, struct known_stripe *st, bool listed)
{
    const struct store *s = &n->o->c->stores[number_of(n) - 1];

    for (struct known_fragment **at = &st->fragments, *f; (f = *at);) {
        if (f->seen.node == number_of(n)) {
            f->seen.row = f->listed || !listed;
            f->listed = false;
            if (f->stale || !f->seen.row)
                examine(n, st, f);
            if (listed && f->seen.intact && !st->protected && sim_disk_is_durable(n->disk, f->seen.path))
                count_holder(n->o, st, s->server, f->seen.key.position);
        }
        if (f->seen.row) {
            at = &f->next;
        } else {
            *at = f->next;
            free(f);
        }
    }
}

static void follow_node(struct watched_node *n, struct store *s)
{
    const struct env *life = probe_index(s) ? sim_node_env(s->node) : n->life;
    const uint64_t changes = probe_fragment_changes(s);
    bool listed;

    if (n->disk != sim_node_disk(s->node)) { /* A disk that is not mounted counts as lost. */
        n->disk = sim_node_disk(s->node);
        sim_disk_on_change(n->disk, see_change, n);
        sim_disk_on_damage(n->disk, see_damage, n);
        touch(n, NULL, true);
    }
    if (!n->stale && life == n->life && changes == n->changes)
        return;
    if (life != n->life)
        touch(n, NULL, false);
    listed = probe_fragment_rows(s, see_row, n->o);
    for (struct known_stripe *st = n->o->stripes; st; st = st->hh.next)
        scan_stripe(n, st, listed);
    n->struck = n->struck && !(listed && s->server->registered && life != n->struck_life);
    n->life = life;
    n->store = s->server ? s->server->id.store : n->store;
    n->changes = changes;
    n->stale = false;
}

static void after_event(struct cluster *c, struct sim_node *ran)
{
    struct stripe_oracle *o = c->stripes;
    bool due, on_store = false;
    struct fsm *state;

    for (unsigned i = 0; i < c->opt.n_store; i++) {
        on_store = on_store || ran == c->stores[i].node;
        if (!ran || ran == c->stores[i].node || o->nodes[i].stale)
            follow_node(&o->nodes[i], &c->stores[i]);
    }
    for (unsigned i = 0; i < c->opt.n_store; i++) {
        if (!ran || ran == c->stores[i].node)
            stubs_follow(&o->nodes[i], &c->stores[i]);
    }
    due = o->due || sim_now(c->s) >= o->review_at;
    state = due || !on_store ? stripe_oracle_state(o) : NULL; /* An event on a storage node leaves the metadata as it is. */
    if (state && due)
        judge(o, state);
}

void stripe_oracle_update(struct cluster *c)
{
    after_event(c, NULL);
}

bool stripe_oracle_corrupt_row(struct cluster *c, const struct seen_fragment *f, bool detected)
{
    struct store *s = &c->stores[f->node - 1];
    struct chunk_store *cs = probe_index(s) ? storage_server_chunks(s->server) : NULL;
    uint8_t key[FRAGMENT_KEY_BYTES];
    struct kv_batch *batch;

    if (!cs || cs->kv_read_only)
        return false;
    batch = kv_batch_new(cs->kv);
    kv_batch_put(batch, fragment_key_encode(&f->key, key), detected ? kv_faults_bad_value() : slice_of(key, sizeof key));
    ASSERT(kv_write(cs->kv, batch) == 0);
    kv_batch_free(batch);
    touch(&c->stripes->nodes[f->node - 1], f->path, true);
    if (detected) /* A salvage may lose other rows too. */
        see_damage(&c->stripes->nodes[f->node - 1], cs->kv_dir);
    stripe_oracle_update(c);
    return kv_flush(cs->kv) == 0;
}

void stripe_oracle_start(struct cluster *c, uint64_t grace_ns)
{
    struct stripe_oracle *o = c->stripes = tc_calloc(1, sizeof(*o));

    o->c = c;
    o->grace_ns = grace_ns;
    for (unsigned i = 0; i < STORES_MAX; i++) {
        o->nodes[i].o = o;
        if (probe_index(&c->stores[i]) && !c->index_opened)
            kv_faults_install(storage_server_chunks(c->stores[i].server)->kv);
    }
    c->index_opened = kv_faults_install;
    c->after_event = after_event;
}

void stripe_oracle_stop(struct cluster *c)
{
    struct stripe_oracle *o = TAKE(c->stripes);
    struct known_stripe *st = o->stripes;

    c->after_event = NULL;
    for (unsigned i = 0; i < c->opt.n_store; i++) {
        sim_disk_on_change(sim_node_disk(c->stores[i].node), NULL, NULL);
        sim_disk_on_damage(sim_node_disk(c->stores[i].node), NULL, NULL);
    }
    HASH_CLEAR(hh, o->stripes);
    for (struct known_stripe *next; st; st = next) {
        next = st->hh.next;
        for (struct known_fragment *f = st->fragments, *after; f; f = after) {
            after = f->next;
            free(f);
        }
        forget_tallies(st);
        free(st->versions);
        free(st->sealed);
        free(st->orphaned);
        free(st);
    }
    while (o->releases)
        release_free(&o->releases);
    free(o);
}
