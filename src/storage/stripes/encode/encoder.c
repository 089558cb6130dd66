/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The one procedure that migrates, recodes and collects the stripes of a span (PROTOCOL 23.7 and 23.9). It gives every version that is not
 * dead a *home*, which is a stripe worth keeping or a new one, seals it there, and drops the stripes that are nobody's home.
 *
 * The choice of homes only affects efficiency. Safety rests on seal.c and is_surplus(), which check the evidence for each block again.
 */
#include "storage/stripes/encode/encoder.h"

#include "common/base/test_rules.h"
#include "common/base/work.h"
#include "common/wire/messages/migration.h"
#include "storage/repair/ino_check.h"
#include "storage/stripes/repair/promise.h"

/* Accounts for a pass over @n versions, and lets the loop run if the budget is used up. */
static void passed(const struct span_round *r, uint32_t n)
{
    work_count(WORK_ITEMS, n);
    (void)fiber_yield(r->f);
}

/* ---- choosing ---- */

static struct holder_group *open_group_of(const struct span_round *r, uint64_t class_id)
{
    for (uint32_t i = 0; i < r->n_groups; i++) {
        if (r->class_of[i] == class_id && !r->groups[i]->closed)
            return r->groups[i];
    }
    return NULL;
}

/* Returns the class that the leader names now, or 0 if it names none. */
static uint64_t ask_class(const struct span_round *r, uint64_t *ret_stripe_class)
{
    const size_t mark = fiber_mark(r->f);
    struct ino_check_res leader;
    uint64_t class_id;

    ino_check_for_round(r->f, r->s, r->ino, &leader);
    class_id = leader.classes.n ? leader.classes.items[0] & ~CLASS_PROVISIONAL : 0;
    *ret_stripe_class = leader.stripe_class;
    fiber_release(r->f, mark);
    return class_id;
}

/* The stripes of a file in the default class go to the safest class that one of them has, or that another user of its blocks has. */
static void keep_safest_class(struct span_round *r)
{
    uint64_t safest;

    if (r->target || !r->stripes)
        return;
    if (ask_class(r, &safest) != CLASS_DEFAULT) /* That user may be unknown, so the span stays on the work list. */
        r->idle_in_s = 1;
    for (const struct span_stripe *st = r->stripes; st; st = st->next) {
        for (uint32_t i = 0; i < r->n_groups; i++) {
            if (r->groups[i] == st->listed.group)
                safest = class_safer(r->s->map->classes, safest, r->class_of[i]);
        }
    }
    r->target = open_group_of(r, safest);
}

/* A request may wait in a queue for long, and the file may have been renamed, linked or cloned into a safer class since. */
static bool has_left_class(const struct span_round *r, uint64_t class_id)
{
    uint64_t unused;

    return r->migrates && r->last_number && ask_class(r, &unused) != class_id;
}

/* Whether the stripe is complete as far as the listing shows, or its holders can make it so by themselves. */
static bool is_sound(const struct listed_stripe *l)
{
    uint32_t usable = 0;

    for (uint32_t i = 0; i < l->group->n; i++) {
        const struct holder *h = &l->group->of[i];

        if (!h->in_c1 || stripe_fragment_at(&l->header, h->position) < 0)
            continue;
        if (h->status == 0 && !h->gap && !(l->rows[i] >> h->position & 1))
            return false;
        usable += h->status < 0 || (l->intact[i] >> h->position & 1);
    }
    return usable >= l->header.k;
}

/* A class that was removed into `default` has no layout in which a stripe could be written again, so the oldest open one takes over. */
static void find_refuge(struct span_round *r)
{
    bool needed = r->rescue;

    for (const struct span_stripe *st = r->stripes; st && !r->target; st = st->next)
        needed = needed || !is_sound(&st->listed);
    for (uint32_t i = 0; i < r->n_groups && !r->target && needed; i++)
        r->target = r->groups[i]->closed ? NULL : r->groups[i];
}

static bool is_new(const struct span_version *v)
{
    return !v->highest && v->replica && v->settled && (v->idle || v->stub) && !v->dead;
}

/* Whether some data of the span lacks a sound stripe, although replicas have given it up. */
static bool needs_repair(const struct span_round *r)
{
    bool needed = r->rescue;

    for (const struct span_stripe *st = r->stripes; st; st = st->next)
        needed = needed || !is_sound(&st->listed);
    for (uint32_t i = 0; i < r->n_versions; i++)
        needed = needed || (is_new(&r->versions[i]) && r->versions[i].stub);
    passed(r, r->n_versions / 8);
    return needed;
}

/* Leaves out the positions that crowd a failure domain. Returns whether a repair is due, which must not wait for the group to spread. */
static bool avoid_crowding(struct span_round *r)
{
    const uint32_t usable = ((1U << shape_width(r->target->shape)) - 1) & ~r->avoided, safe = promise_safe_positions(r->target, usable);
    const bool repairs = safe != usable && !r->obstacle && needs_repair(r);

    if (safe == usable || (repairs && !safe)) /* The latter stripe only adds to what there is, because it will replace nothing. */
        return false;
    r->avoided |= usable & ~safe;
    r->obstacle = r->obstacle ? r->obstacle : -TC_E_QUORUM_LOST;
    return repairs;
}

/* Finds the positions that can take new fragments. Only an urgent round or a repair makes do with some of them. */
static void choose_width(struct span_round *r)
{
    const struct holder_group *g = r->target;
    enum holder_space limit = HOLDER_FULL;
    uint32_t missing;
    bool narrows;

    for (const struct span_stripe *st = r->stripes; st; st = st->next) {
        if (g->shape.m * st->listed.group->shape.k > st->listed.group->shape.m * g->shape.k)
            limit = HOLDER_TIGHT;
    }
    for (const struct holder *h = g->of; h < g->of + g->n; h++) {
        if (h->status == 0 && h->space < limit)
            continue;
        r->avoided |= 1U << h->position;
        r->obstacle = h->status < 0 ? h->status : -TC_E_NOSPC;
    }
    narrows = avoid_crowding(r) || r->urgent;
    missing = (uint32_t)__builtin_popcount(r->avoided);
    r->k = g->shape.k - (narrows && missing < g->shape.k ? missing : 0);
}

static bool target_compresses(const struct span_round *r)
{
    const struct classes *c = r->s->map->classes;
    const struct layout *l = layout_by_id(c, group_layout(r->target->id));
    const struct storage_class *class = l ? class_by_id(c, l->class_id) : NULL;

    return class && !class->uncompressed;
}

/* Such a round rewrites only what it must, because the result would take more space and have to be widened again. */
static bool is_narrowed(const struct span_round *r)
{
    return r->k < r->target->shape.k;
}

/* Whether nothing has been sealed in the stripe, and a silent holder or a crowded group now prevents that. */
static bool is_interrupted(const struct span_round *r, const struct span_stripe *st)
{
    const struct listed_stripe *l = &st->listed;
    bool interrupted = !promise_kept_by(l);

    for (const struct holder *h = l->group->of; h < l->group->of + l->group->n; h++)
        interrupted = interrupted || (h->status < 0 && stripe_fragment_at(&l->header, h->position) >= 0);
    for (uint32_t i = 0; i < l->header.n_blocks && interrupted; i++)
        interrupted = !r->versions[st->versions[i]].stub;
    return interrupted;
}

static bool is_worth_keeping(const struct span_round *r, const struct span_stripe *st, uint32_t needed)
{
    const struct listed_stripe *l = &st->listed;

    if (!r->target || is_narrowed(r))
        return is_sound(l) && !(r->target && is_interrupted(r, st));
    if (st->next && stripe_id_cmp(st->next->listed.key.stripe, l->key.stripe) == 0) /* It cannot replace its twin in another layout. */
        return false;
    return l->group == r->target && is_sound(l) && l->header.k >= stripe_k_for(r, l->header.n_blocks) &&
           4 * needed >= 3 * l->header.n_blocks;
}

static bool is_homeless(const struct span_version *v)
{
    return !v->dead && !v->home && (!v->chosen || !TC_RULE(HIGHER_WINS));
}

/* Lets @st keep the versions that no higher stripe has, or else chooses them for a new stripe. Returns how many it has chosen. */
static uint32_t keep_or_choose(struct span_round *r, struct span_stripe *st)
{
    const uint32_t n = st->listed.header.n_blocks;
    uint32_t needed = 0;

    for (uint32_t i = 0; i < n; i++)
        needed += is_homeless(&r->versions[st->versions[i]]);
    st->kept = is_worth_keeping(r, st, needed) ? needed : 0;
    for (uint32_t i = 0; i < n; i++) {
        struct span_version *v = &r->versions[st->versions[i]];

        if (!is_homeless(v))
            continue;
        v->home = st->kept ? st : NULL;
        v->chosen = !st->kept;
    }
    passed(r, n);
    return needed - st->kept;
}

/* Whether striping @n more blocks would save space or give them other disks. */
static bool is_worth_striping(const struct span_round *r, uint32_t n)
{
    const struct layout_shape shape = r->target->shape;
    const struct classes *c = r->s->map->classes;
    const uint32_t k = stripe_k_for(r, n);

    return n > UNSTRIPED_BLOCKS_MAX && (k + shape.m < k * r->s->map->n || (c && c->default_disks != shape.disks));
}

/* Chooses the versions that are in no stripe yet, and those of stripes that are no larger than what is chosen by then. */
static uint32_t choose_new(struct span_round *r)
{
    bool small_file = r->span == 0, rescue = false; /* The latter: a stub has lost its stripe, but another replica has the bytes. */
    uint32_t n = 0;

    for (uint32_t i = 0; i < r->n_versions; i++) {
        n += is_new(&r->versions[i]);
        rescue = rescue || (is_new(&r->versions[i]) && r->versions[i].stub);
        small_file = small_file && r->versions[i].id.block < UNSTRIPED_BLOCKS_MAX;
    }
    passed(r, r->n_versions / 8);
    if (!n || ((small_file || !is_worth_striping(r, n)) && !rescue && !r->s->cfg.tiny_stripes))
        return 0;
    for (uint32_t i = 0; i < r->n_versions; i++)
        r->versions[i].chosen = r->versions[i].chosen || is_new(&r->versions[i]);
    for (struct span_stripe *st = r->stripes; st && !is_narrowed(r); st = st->next) {
        if (st->kept > n || st->listed.header.n_blocks == r->k * BLOCKS_PER_CHUNK)
            continue;
        for (uint32_t i = 0; i < st->listed.header.n_blocks; i++) {
            struct span_version *v = &r->versions[st->versions[i]];

            v->chosen = v->chosen || v->home == st;
        }
        n += st->kept;
        passed(r, st->listed.header.n_blocks);
    }
    return n;
}

/* ---- writing ---- */

/* The live file comes first and in file order, for the sake of its readers. Other versions stay with those of the same origin. */
static int write_chosen(struct span_round *r)
{
    struct span_version **list = fiber_alloc(r->f, r->n_versions * sizeof(struct span_version *), NULL);
    const uint32_t full = r->k * BLOCKS_PER_CHUNK;
    int status = is_narrowed(r) ? 0 : r->obstacle;
    uint32_t n = 0;

    for (uint32_t b = 0; b < SPAN_BLOCKS; b++) {
        for (uint32_t at = r->first[b]; at; at = r->versions[at - 1].next) {
            struct span_version *v = &r->versions[at - 1];

            if (v->chosen && v->settled && !v->retained) {
                v->chosen = false;
                list[n++] = v;
            }
        }
    }
    for (uint32_t i = 0; i < r->n_versions; i++) {
        if (r->versions[i].chosen)
            list[n++] = &r->versions[i];
    }
    passed(r, r->n_versions / 4);
    for (uint32_t at = 0; at < n && status == 0; at += full)
        status = stripe_write(r, list + at, MIN(n - at, full));
    return status;
}

/* ---- dropping ---- */

static bool is_replaced(const struct span_version *v, const struct span_stripe *st)
{
    return v->home && v->home != st && (stripe_id_cmp(v->home->listed.key.stripe, st->listed.key.stripe) > 0 || !TC_RULE(HIGHER_WINS));
}

static bool is_surplus(struct span_round *r, const struct span_stripe *st)
{
    const uint32_t n = st->listed.header.n_blocks;
    uint32_t gone = 0;

    passed(r, n);
    for (uint32_t i = 0; i < n; i++)
        gone += r->versions[st->versions[i]].dead || is_replaced(&r->versions[st->versions[i]], st);
    if (gone < n)
        return gone && !TC_RULE(EVERY_BLOCK);
    for (uint32_t i = 0; i < n; i++) {
        const struct span_version *v = &r->versions[st->versions[i]];

        if (r->paused || (!v->dead && TC_RULE(REPLACE_FIRST) && !stripe_confirm(v->home))) {
            round_repeat(r, -TC_E_AGAIN);
            return false;
        }
    }
    return true;
}

/* Fragments of other positions are left to their former holders. */
static int drop(const struct listed_stripe *l)
{
    const struct holder_group *g = l->group;
    const size_t mark = fiber_mark(g->f);
    struct holder_call calls[HOLDERS_MAX];
    uint32_t n = 0;
    int status;

    for (const struct holder *h = g->of; h < g->of + g->n; h++) {
        if (h->status < 0 || stripe_fragment_at(&l->header, h->position) < 0)
            continue;
        calls[n] = (struct holder_call){.store = h->store, .type = MSG_FRAGMENT_DROP, .key = l->key};
        calls[n++].key.position = h->position;
    }
    status = holders_call(g, calls, n);
    fiber_release(g->f, mark);
    return status;
}

/* ---- the round ---- */

static void round_free(void *object)
{
    struct span_round *r = object;

    free(r->versions);
    free(r);
}

/* Copies all that the round needs from one map. */
static int round_begin(struct span_round *r, uint64_t class_id)
{
    const struct classes *c = r->s->map ? r->s->map->classes : NULL;
    const struct storage_class *class = class_by_id(c, class_id);

    if (r->span > UINT32_MAX / SPAN_CHUNKS)
        return -TC_E_INVAL;
    if (!c || !r->s->time_off || (!class && class_id > CLASS_DEFAULT))
        return -TC_E_STALE_MAP;
    for (; r->n_groups < c->n_layouts; r->n_groups++) {
        const struct layout *l = &c->layouts[r->n_groups];

        r->groups[r->n_groups] = holder_group_new(r->f, r->s, span_group(l, r->ino, r->span));
        r->class_of[r->n_groups] = l->class_id;
    }
    r->target = open_group_of(r, class_id);
    r->migrates = r->target != NULL;
    r->after_s = class && !r->urgent ? class->after_s : 0;
    r->began = r->s->map->epoch;
    r->paused = holder_paused(r->s, r->began);
    return 0;
}

/* With a node missing, some writes need all their other replicas, and shifts would only spread the delay over more of them. */
static void choose_pace(struct span_round *r)
{
    for (uint32_t i = 0; i < r->n_groups; i++)
        r->in_shifts = r->in_shifts || (r->groups[i]->has_writers && !r->urgent && !r->unheard && !r->unlisted);
    for (uint32_t i = 0; i < r->n_groups; i++)
        r->groups[i]->in_shifts = r->in_shifts;
}

static int round_run(struct span_round *r, uint64_t class_id)
{
    int status = TC_RULE(LIST_FIRST) ? survey_stripes(r) : 0;
    uint32_t chosen = 0;

    if (status == 0 && (r->stripes || r->migrates || r->rescue))
        status = survey_replicas(r);
    if (status < 0)
        return status;
    choose_pace(r);
    keep_safest_class(r);
    find_refuge(r);
    if (r->target) {
        choose_width(r);
        r->compress = target_compresses(r);
    }
    if (r->target && is_narrowed(r))
        round_repeat(r, r->obstacle);
    for (struct span_stripe *st = r->stripes; st; st = st->next)
        chosen += keep_or_choose(r, st);
    if (r->target && chosen + choose_new(r) > 0)
        round_repeat(r, write_chosen(r));
    if (has_left_class(r, class_id)) {
        finder_note(r->s, r->ino, r->span); /* The node that asked may be gone, and the round may have left surplus fragments. */
        round_repeat(r, -TC_E_AGAIN);
        return fiber_cancelled(r->f) ? -TC_E_CANCELLED : r->status;
    }
    seal_versions(r);
    if (r->unheard && r->last_number)
        round_repeat(r, -TC_E_UNREACHABLE);
    for (const struct span_stripe *st = r->stripes; st; st = st->next) {
        if (is_surplus(r, st))
            round_repeat(r, drop(&st->listed));
    }
    return fiber_cancelled(r->f) ? -TC_E_CANCELLED : r->status;
}

/* A SALVAGE returns NODATA only if it has done all the rest. */
enum round_kind { ORDINARY, RESCUE, SALVAGE };

static int one_round(struct fiber *f, struct storage_server *s, const struct span_encode_req *req, enum round_kind kind,
                     const struct supplied_chunk *supplied, struct span_encode_res *res)
{
    const size_t mark = fiber_mark(f);
    struct span_round *r = fiber_hold(f, round_free, tc_calloc(1, sizeof(*r)));
    int status;

    r->f = f;
    r->s = s;
    r->ino = req->ino;
    r->span = req->span;
    r->urgent = req->urgent;
    r->rescue = kind == RESCUE;
    r->supplied = supplied;
    status = round_begin(r, req->class_id);
    if (status == 0)
        status = round_run(r, req->class_id);
    if (kind == SALVAGE && (r->unfinished || (r->stripes && !r->target)))
        status = -TC_E_AGAIN;
    *res = (struct span_encode_res){.idle_in_s = r->idle_in_s};
    fiber_release(f, mark);
    return status;
}

/* Data also seems lost to a round whose listing another encoder has outdated, so that verdict takes two rounds. */
int encode_span(struct fiber *f, struct storage_server *s, const struct span_encode_req *req, struct span_encode_res *res)
{
    const int status = one_round(f, s, req, ORDINARY, NULL, res);

    return status == -TC_E_NODATA ? one_round(f, s, req, ORDINARY, NULL, res) : status;
}

static int own_round(struct fiber *f, struct storage_server *s, uint64_t ino, uint32_t span, enum round_kind kind,
                     const struct supplied_chunk *supplied)
{
    struct span_encode_req req = {.ino = ino, .span = span};
    struct span_encode_res res;
    struct ino_check_res leader;

    ino_check_classes(f, s, &ino, 1, &leader);
    if (!leader.classes.n || leader.states.p[0] != INO_ALIVE)
        return -TC_E_AGAIN;
    req.class_id = leader.classes.items[0] & ~CLASS_PROVISIONAL;
    return one_round(f, s, &req, kind, supplied, &res);
}

void rescue_span(struct fiber *f, struct storage_server *s, uint64_t ino, uint32_t span)
{
    (void)own_round(f, s, ino, span, RESCUE, NULL);
}

void supply_span(struct fiber *f, struct storage_server *s, struct chunk_id id, const struct buf *bytes)
{
    (void)own_round(f, s, id.ino, id.index / SPAN_CHUNKS, RESCUE, &(struct supplied_chunk){id.index, bytes});
}

bool salvage_span(struct fiber *f, struct storage_server *s, uint64_t ino, uint32_t span)
{
    return own_round(f, s, ino, span, SALVAGE, NULL) == -TC_E_NODATA;
}
