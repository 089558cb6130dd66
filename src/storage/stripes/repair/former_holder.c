/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Retires the fragments of positions that this node no longer has (PROTOCOL 23.8), and hands them over in a pause (23.10).
 *
 * A node stores a fragment only while its own map has it at that position. Comparing each map with the previous one therefore finds all
 * former positions, however many maps the node has missed. None of this is durable, so a node that has started looks at every group once.
 */
#include "common/base/log.h"
#include "common/base/test_rules.h"
#include "common/wire/map_work.h"
#include "storage/background/backoff.h"
#include "storage/background/peer_health.h"
#include "storage/background/turns.h"
#include "storage/background/work_queue.h"
#include "storage/repair/look.h"
#include "storage/stripes/repair/promise.h"

static const struct backoff_rule retry_rule = {.first_ms = 500, .max_ms = 16000}; /* A drain may be waiting. */

enum {
    WARN_AFTER = 4,       /* failed visits in a row */
    AT_ONCE = 4,          /* fragments, so that reads and syncs overlap */
    SEARCH_PAUSE_MS = 10, /* between the pages of a search that will probably find nothing */
    NO_POSITION = UINT8_MAX,
};

struct tracked {
    uint64_t id, epoch, retry_at;
    uint32_t last_resorts; /* the number of its former fragments, if the last visit has left no others */
    struct backoff retries;
    struct queue_place place; /* in the queue while it needs a visit */
    uint8_t position;
    bool moving;
    bool due;        /* There is reason to expect former fragments. */
    bool unsearched; /* This member may have had another position before it started. */
    bool owed;       /* In this pause, the members have yet to get what they lack. */
    bool spreading;  /* The successors have all its former fragments, which it keeps only for the sake of the promise. */
    bool spare;      /* Only the pause keeps its former fragments, apart from the last resorts. */
};

struct former_holder {
    struct storage_server *s;
    struct env_timer timer;
    struct tracked *groups; /* all holder groups of the map, by ID; replaced with each map */
    uint32_t n;
    struct work_queue queue;
    uint64_t pause;       /* the present one by its epoch, or 0 */
    uint64_t handed_over; /* the last one in which nothing was owed any more */
    bool running;
};

/* One pass over the rows of a group. */
struct visit {
    struct storage_server *s;
    uint64_t pause;
    uint32_t last_resorts;
    uint32_t absent; /* a bit for each position whose member has not answered */
    bool found, unfinished;
    bool spreading, was_spreading;
    bool needed; /* Some fragment would have to stay even without the pause. */
};

struct retirement {
    struct visit *visit;
    const struct fragment_row *row;
};

static struct tracked *tracked_of(const struct former_holder *h, uint64_t id)
{
    const uint32_t at = LOWER_BOUND(i, h->n, h->groups[i].id < id);

    return at < h->n && h->groups[at].id == id ? &h->groups[at] : NULL;
}

static uint8_t position_in(const struct map_pg *g, uint64_t store)
{
    for (uint8_t p = 0; p < g->n; p++) {
        if ((g->voters[p] == store && (!g->n_next || TC_RULE(MOVE_FIRST))) || (g->n_next && g->next[p] == store))
            return p;
    }
    return NO_POSITION;
}

/* This includes the copies of a new holder, because its transition may be cancelled. */
static bool is_former(const struct storage_server *s, const struct fragment_key *key)
{
    const struct map_pg *g = groups_find(groups_of_map(s->map), key->group);

    return g && key->position < g->n && (g->voters[key->position] != s->id.store || position_in(g, s->id.store) != key->position);
}

/* ---- One fragment. These return 0 when it is done, 1 if it must wait, or an error if the rest of its group should wait too. ---- */

enum {
    LAST_RESORT = 2, /* It is unreadable here too, and the successor has a row. It waits only because the error may pass. */
    SPREADING = 3,   /* The successor has it, but the group survives less than promised. */
};

/* Finds the members' rows for the stripe of @row. The header is that of @row if they have none. */
static int list_stripe(struct holder_group *g, const struct fragment_row *row, struct listed_stripe *out)
{
    struct fragment_key cursor = row->key;
    struct stripe_page page;
    int r;

    cursor.position = 0;
    *out = (struct listed_stripe){.group = g, .key = cursor};
    r = holders_list(g, &cursor, true, &page);
    if (r == 0 && page.n && stripe_id_cmp(page.items->key.stripe, row->key.stripe) == 0)
        *out = page.items[0];
    if (!out->header.k && stripe_header_decode(row->header, &out->header) < 0)
        out->header = (struct stripe_header){0};
    return r;
}

/* Rows of other positions do not count, or two members that have both rejoined would keep their garbage for each other. */
static bool has_own(const struct listed_stripe *st, const uint8_t *listed, uint32_t member)
{
    return listed[member] & 1U << st->group->of[member].position;
}

/* A stripe without a header may use any position. */
static bool may_use(const struct listed_stripe *st, uint32_t position)
{
    return !st->header.k || stripe_fragment_at(&st->header, position) >= 0;
}

static bool is_garbage(const struct listed_stripe *st)
{
    const struct holder_group *g = st->group;

    for (uint32_t i = 0; i < g->n; i++) {
        const bool vacant = !map_store(g->s->map, g->of[i].store);

        if (!vacant && (g->of[i].status < 0 || g->of[i].gap || has_own(st, st->rows, i)))
            return false;
    }
    return true;
}

/*
 * Gives a member the fragment @key, or its intact blocks, if that has its position. Failing that, it makes sure that the member has a row
 * with the header, and returns 1 if the member could not take what this node can read.
 */
static int give(const struct listed_stripe *st, uint32_t member, const struct fragment_key *key)
{
    const struct holder_group *g = st->group;
    struct holder_call put = {.store = g->of[member].store, .type = MSG_FRAGMENT_PUT, .flags = FRAGMENT_COPY, .key = *key,
                              .header = st->header.bytes};
    bool refused = false;
    int r;

    put.key.position = g->of[member].position;
    if (put.key.position == key->position) {
        const size_t mark = fiber_mark(g->f);
        bool corrupt;

        r = turn_take(g->f, g->s, TURN_FRAGMENT);
        if (r == 0)
            r = fragment_read(g->f, g->s->cs, key, &put.data);
        corrupt = r == -TC_E_CHUNK_CORRUPT;
        if (r == 0 || corrupt)
            r = corrupt ? holders_give_blocks(st, put.store, key) : holders_call(g, &put, 1);
        fiber_release(g->f, mark);
        refused = r == -TC_E_CHUNK_CORRUPT || r == -TC_E_IO || r == -TC_E_NOSPC;
        if (!refused && (r < 0 || !corrupt))
            return r;
        refused = refused && (corrupt || put.data);
        put.data = NULL;
    }
    r = holders_call(g, &put, 1);
    return r < 0 ? r : refused;
}

/* Once all members at the stripe's positions have a row, neither a new holder nor a former one can take it for garbage. */
static int hand_over(struct holder_group *g, const struct fragment_row *row)
{
    struct listed_stripe st;
    bool recorded = false;
    int r = list_stripe(g, row, &st);

    if (r == 0 && !st.header.k) /* The next visit finds a recovered header. */
        r = holder_recover_header(g->f, g->s, &row->key);
    if (r != 0)
        return r;
    for (uint32_t i = 0; r == 0 && i < g->n; i++) {
        const struct holder *m = &g->of[i];

        if (!may_use(&st, m->position) || !map_store_there(g->s->map, m->store))
            continue;
        r = m->status < 0 || has_own(&st, st.intact, i) ? m->status : give(&st, i, &row->key);
        r = MIN(r, 0);
        recorded = recorded || m->in_c1;
    }
    if (r == -TC_E_FENCED) /* A member has seen the trim of the dead inode. */
        return 0;
    return r < 0 ? r : !recorded;
}

static int ask_successor(struct holder_group *g, const struct fragment_row *row)
{
    const struct fragment_key *key = &row->key;
    struct holder_call confirm = {.store = g->of[key->position].store, .type = MSG_FRAGMENT_GET, .flags = FRAGMENT_CONFIRM, .key = *key};
    struct listed_stripe st;
    int r = TC_RULE(ASK_SUCCESSOR) ? holders_call(g, &confirm, 1) : 0;

    if (r != -TC_E_NOENT && r != -TC_E_CHUNK_CORRUPT && r != -TC_E_IO)
        return r;
    r = list_stripe(g, row, &st);
    if (r < 0 || is_garbage(&st) || !may_use(&st, key->position))
        return r;
    if (!st.header.k && holder_recover_header(g->f, g->s, key) != 0)
        return 1;
    if (!st.header.k && has_own(&st, st.rows, key->position))
        return LAST_RESORT;
    for (uint32_t i = 0; i < g->n && st.header.k; i++) {
        if (!has_own(&st, st.rows, i)) /* A stripe that no member has listed is probably garbage, which must not be revived. */
            continue;
        r = give(&st, key->position, key);
        finder_note(g->s, key->ino, key->span); /* The stripe may be half dropped, or beyond repair. */
        if (r == 0 && holders_call(g, &confirm, 1) == 0)
            return 0;
        return r == 0 && holder_recover_header(g->f, g->s, key) == 0 ? LAST_RESORT : 1;
    }
    for (uint32_t i = 0; i < g->n && r == 0; i++)
        r = g->of[i].status;
    return r < 0 ? r : 1;
}

static void skip_silent(struct holder_group *g)
{
    for (struct holder *m = g->of; m < g->of + g->n; m++)
        m->status = peer_would_stall(g->s, m->store) ? -TC_E_UNREACHABLE : 0;
}

/* The rule spread-first (PROTOCOL 23.8). Garbage goes all the same, because a closed layout may never be spread again. */
static int keep_unless_garbage(struct holder_group *g, const struct fragment_row *row)
{
    struct listed_stripe st;
    int r;

    skip_silent(g);
    r = list_stripe(g, row, &st);
    if (r < 0 || is_garbage(&st) || !may_use(&st, row->key.position))
        return r;
    r = has_own(&st, st.intact, row->key.position) ? 0 : ask_successor(g, row);
    return r == 0 ? SPREADING : r;
}

static int may_retire(void *arg, const struct fragment_row *row TC_UNUSED)
{
    const struct holder_group *g = arg;

    if (!holder_group_current(g) || (g->moving && TC_RULE(MOVE_FIRST)))
        return -TC_E_STALE_EPOCH;
    return holder_paused(g->s, g->began) ? -TC_E_FENCED : 0;
}

/* Finds out whether a fragment that has been handed over could be deleted, because a drain need not wait for the pause then. */
static int judge_in_pause(struct visit *v, struct holder_group *g, const struct fragment_row *row)
{
    int r = 1;

    if (!g->moving && map_store_there(g->s->map, g->of[row->key.position].store) && !promise_needs_former(g, row->key.position, 0))
        r = ask_successor(g, row);
    v->needed = v->needed || r == 1;
    return r == 1 ? 0 : r;
}

static int retire_fragment(struct fiber *f, void *arg)
{
    const struct retirement *x = arg;
    struct visit *v = x->visit;
    struct holder_group *g = is_former(v->s, &x->row->key) ? holder_group_new(f, v->s, x->row->key.group) : NULL;
    int r;

    if (!g)
        return -TC_E_STALE_EPOCH;
    if (v->pause)
        r = hand_over(g, x->row);
    else
        r = promise_needs_former(g, x->row->key.position, v->absent) ? keep_unless_garbage(g, x->row) : ask_successor(g, x->row);
    if (r == 0 && v->pause)
        r = holder_group_current(g) ? judge_in_pause(v, g, x->row) : -TC_E_STALE_EPOCH;
    if (r == 0 && !v->pause)
        r = fragment_drop(f, v->s->cs, &x->row->key, (struct fragment_guard){may_retire, g});
    v->unfinished = v->unfinished || r == 1;
    v->last_resorts += r == LAST_RESORT;
    v->spreading = v->spreading || r == SPREADING;
    return r == SPREADING && v->was_spreading ? -TC_E_AGAIN : MIN(r, 0); /* One such fragment ends a repeated visit, to save listings. */
}

/* ---- One group ---- */

/* Finds out which members answer, by a listing of the span of @row. */
static int call_roll(struct fiber *f, struct visit *v, const struct fragment_row *row)
{
    struct holder_group *g = holder_group_new(f, v->s, row->key.group);
    struct listed_stripe st;
    int r;

    if (!g)
        return -TC_E_STALE_EPOCH;
    skip_silent(g);
    r = list_stripe(g, row, &st);
    v->absent = 0;
    for (const struct holder *m = g->of; m < g->of + g->n; m++)
        v->absent |= (uint32_t)(m->in_c1 && (m->status < 0 || m->gap)) << m->position;
    return r;
}

static int visit_rows(struct fiber *f, struct visit *v, uint64_t id, bool slowly)
{
    struct fragment_key from = {.group = id};
    struct fragment_page page = {.more = true};
    const size_t mark = fiber_mark(f);
    int r = 0;

    while (r == 0 && page.more) {
        struct fiber_group workers = {.parent = f, .max = AT_ONCE};
        bool called = v->pause;

        r = fragment_list(f, v->s->cs, &from, FRAGMENTS_OF_GROUP, &page);
        for (uint32_t i = 0; r == 0 && i < page.n; i++) {
            const struct retirement x = {v, &page.rows[i]};

            from = fragment_key_after(x.row->key);
            if (!is_former(v->s, &x.row->key))
                continue;
            r = called ? 0 : call_roll(f, v, x.row);
            v->found = called = true;
            if (r == 0)
                r = fiber_group_start(&workers, retire_fragment, &x, sizeof(x));
        }
        r = fiber_group_wait(&workers, r);
        fiber_release(f, mark);
        if (r == 0)
            r = fiber_sleep_ms(f, slowly && page.more ? SEARCH_PAUSE_MS : 0);
    }
    return r;
}

/* The flags are cleared first, so that whatever sets one meanwhile causes another visit. */
static void visit_group(struct fiber *f, struct former_holder *h, struct tracked *t)
{
    struct visit v = {.s = h->s, .pause = h->pause, .was_spreading = t->spreading};
    const struct tracked was = *t;
    bool failed, settled;

    t->due = t->unsearched = t->owed = false;
    failed = visit_rows(f, &v, was.id, !was.due && !was.owed) < 0 || v.unfinished;
    t = tracked_of(h, was.id);
    if (!t)
        return;
    t->spreading = v.spreading && !v.unfinished && (!failed || was.spreading) && t->epoch == was.epoch;
    failed = failed || v.spreading;
    settled = !failed && !v.needed && t->epoch == was.epoch && h->pause == v.pause;
    t->last_resorts = settled ? v.last_resorts : 0;
    t->spare = settled && v.pause && v.found;
    failed = failed || (v.last_resorts && !v.pause);
    t->due = t->due || failed || (v.pause && v.found);
    t->owed = t->owed || (h->pause && t->due && (failed || t->epoch != was.epoch || h->pause != v.pause));
    if (t->epoch == was.epoch && h->pause == v.pause) {
        if ((v.unfinished || v.last_resorts) && t->retries.failures == WARN_AFTER)
            LOG_WARN("storage", "keeping fragments of a former position, because the current holders are corrupt or incomplete",
                     "layout=%llu group=%u", (unsigned long long)group_layout(t->id), group_number(t->id));
        t->retry_at = env_now(f->env) + backoff_fail(&t->retries, retry_rule);
        if (!failed)
            t->retries = (struct backoff){0};
    }
}

/* ---- All groups ---- */

enum { PRIORITY_EXPECTED, PRIORITY_SEARCH };

/* This follows every change of what it looks at. */
static void requeue(struct former_holder *h, struct tracked *t)
{
    const bool needs_visit = h->pause ? t->owed : (t->due || t->unsearched) && !(t->moving && TC_RULE(MOVE_FIRST));

    if (needs_visit)
        work_queue_put(&h->queue, &t->place, t->due || t->owed ? PRIORITY_EXPECTED : PRIORITY_SEARCH, t->retry_at, env_now(h->s->env));
    else
        work_queue_remove(&h->queue, &t->place);
}

/* Takes the next group to visit from the queue. If none is ready, it sets the timer for those that wait. */
static struct tracked *next_group(struct former_holder *h)
{
    struct queue_place *place = work_queue_next(&h->queue, env_now(h->s->env));
    const uint64_t due = work_queue_due(&h->queue);

    work_count(WORK_GROUPS, 1);
    if (place)
        work_queue_remove(&h->queue, place);
    else if (due != UINT64_MAX)
        env_timer_set(h->s->env, &h->timer, due);
    else if (h->pause)
        h->handed_over = h->pause;
    return place ? container_of(place, struct tracked, place) : NULL;
}

static int visit_groups(struct fiber *f, void *arg)
{
    struct former_holder *h = arg;

    h->running = true;
    for (struct tracked *t; fiber_yield(f) == 0 && (t = next_group(h));) {
        const uint64_t id = t->id;

        visit_group(f, h, t);
        t = tracked_of(h, id);
        if (t)
            requeue(h, t);
    }
    h->running = false;
    return 0;
}

static void on_timer(struct env_timer *timer)
{
    struct former_holder *h = container_of(timer, struct former_holder, timer);

    if (!h->running && fiber_start(&h->s->fibers, visit_groups, h) < 0)
        env_timer_set(h->s->env, timer, env_now(h->s->env) + retry_rule.first_ms * NS_PER_MS);
}

void former_holder_note(struct storage_server *s, uint64_t group)
{
    struct former_holder *h = s->stripes ? s->stripes->former : NULL;
    struct tracked *t = h ? tracked_of(h, group) : NULL;

    if (!t || t->due)
        return;
    t->due = true;
    requeue(h, t);
    env_timer_set(s->env, &h->timer, env_now(s->env));
}

uint32_t former_holder_last_resorts(const struct storage_server *s, uint64_t group)
{
    const struct tracked *t = s->stripes && s->stripes->former ? tracked_of(s->stripes->former, group) : NULL;

    return t ? t->last_resorts : 0;
}

bool former_holder_is_spare(const struct storage_server *s, uint64_t group)
{
    const struct tracked *t = s->stripes && s->stripes->former ? tracked_of(s->stripes->former, group) : NULL;

    return t && t->spare;
}

/* Returns the state of a group under a new map, which has the pause @pause. @old is NULL if the previous map lacked the group. */
static struct tracked track(const struct former_holder *h, const struct tracked *old, const struct group_iter *it, uint64_t pause)
{
    const uint8_t position = position_in(it->group, h->s->id.store);
    struct tracked t = old ? *old : (struct tracked){.id = it->id};
    const bool stored = fragments_present(h->s->cs);

    if (old)
        t.due = t.due || (stored && t.position != NO_POSITION && t.position != position);
    else if (position == NO_POSITION)
        t.due = stored;
    else
        t.unsearched = stored && it->group->epoch > 1;
    if (t.epoch != it->group->epoch || pause != h->pause) {
        t.owed = pause && (t.owed || t.due || t.unsearched || (stored && position != NO_POSITION && !map_is_c1(it->group, h->s->id.store)));
        t.retry_at = t.last_resorts = 0;
        t.retries = (struct backoff){0};
        t.spreading = false;
        t.spare = false;
    }
    t.epoch = it->group->epoch;
    t.position = position;
    t.moving = it->group->n_next;
    return t;
}

void former_holder_map_changed(struct storage_server *s)
{
    struct former_holder *h = s->stripes->former;
    const struct classes *c = s->map ? s->map->classes : NULL;
    const uint64_t pause = c && c->paused && TC_RULE(STRIPE_PAUSE) ? c->paused_at : 0;
    struct tracked *groups;
    uint32_t n = 0, at = 0;

    if (!c && !h->n)
        return;
    groups = tc_calloc(groups_count((struct groups){.classes = c}) + 1, sizeof(*groups));
    FOR_EACH_HOLDER_GROUP(it, c) {
        struct tracked *old;

        while (at < h->n && h->groups[at].id < it.id)
            at++;
        old = at < h->n && h->groups[at].id == it.id ? &h->groups[at] : NULL;
        groups[n] = track(h, old, &it, pause);
        if (old)
            work_queue_relocate(&h->queue, &old->place, &groups[n].place);
        n++;
    }
    count_table_pass(n, 1);
    for (uint32_t i = 0; i < h->n; i++)
        work_queue_remove(&h->queue, &h->groups[i].place);
    free(h->groups);
    h->groups = groups;
    h->n = n;
    h->pause = pause;
    for (uint32_t i = 0; i < n; i++)
        requeue(h, &groups[i]);
    env_timer_set(s->env, &h->timer, env_now(s->env));
}

uint64_t former_holder_handed_over(const struct storage_server *s)
{
    return s->stripes->former->handed_over;
}

void former_holder_open(struct storage_server *s)
{
    struct former_holder *h = s->stripes->former = tc_calloc(1, sizeof(*h));

    h->s = s;
    h->timer.fn = on_timer;
}

void former_holder_close(struct storage_server *s)
{
    struct former_holder *h = TAKE(s->stripes->former);

    env_timer_cancel(s->env, &h->timer);
    work_queue_fini(&h->queue);
    free(h->groups);
    free(h);
}
