/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which of this node's holder groups need work, and when (PROTOCOL 23.8). fragment_repair_group.c does that work.
 *
 * The node records the groups in which it is *complete*, which means that it has a row for every complete stripe at its position. Being
 * complete makes a new holder ready, and not being so gives a member of C1 a gap. Each entry names the epoch for which it is true, so the
 * record is saved in the background: an outdated or lost one can only cause a needless gap.
 */
#include "storage/stripes/repair/fragment_repair.h"

#include "common/base/invariant.h"
#include "common/base/le.h"
#include "common/base/log.h"
#include "common/base/test_rules.h"
#include "common/wire/map_work.h"
#include "storage/background/backoff.h"
#include "storage/background/peer_health.h"
#include "storage/background/work_queue.h"
#include "storage/repair/look.h"

#define REVIEW_EVERY_NS (200 * NS_PER_MS)
#define SAVE_EVERY_NS (500 * NS_PER_MS)
#define RETRY_SPACING_NS (200 * NS_PER_MS) /* for each unrepaired fragment, whose every attempt reads a whole stripe */

enum {
    WORKERS_MAX = 16,     /* Each holds a page of every member's listing. The turns limit how many of them copy. */
    PERSISTENT = 4,       /* failures in a row */
    HOPELESS = 6,         /* After so many, the delay is at its limit. */
    EPOCHS_TO_RETURN = 3, /* A node leaves a position, its successor is abandoned, and the node fills the vacancy. */
    RECORD_VERSION = 1,
    RECORD_HEAD = 24,
    RECORD_ENTRY = 17,
};

static const struct backoff_rule retry_rule = {.first_ms = 250, .max_ms = 16000};

/* Gaps come first, because other nodes wait for them. Groups that keep failing come last, so that they cannot starve the others. */
enum urgency { URGENCY_GAP, URGENCY_ENDANGERED, URGENCY_MOVE, URGENCY_OTHER };

struct membership {
    uint64_t group, epoch;
    uint64_t retry_at, gap_closed_at;
    struct fragment_key confirmed; /* as in struct group_pass */
    uint32_t damaged, unrepaired;  /* as in struct fragment_totals */
    struct salvaged_stripes *salvaged; /* among the damaged, or NULL; an outage does not disprove that, so this outlasts epochs */
    struct backoff retries;
    struct queue_place place; /* in the queue while it needs work, and is not running */
    uint8_t position;
    bool in_c1, complete, running;
    bool endangered; /* A member of the group that this node is joining does not answer. */
    bool uncounted; /* It may have more corrupt fragments or placeholders than `damaged`. */
    bool noted;     /* One of them has been reported since the last count began. */
};

struct fragment_repair {
    struct storage_server *s;
    struct membership *groups; /* ascending; every map replaces the array */
    uint32_t n, workers;
    struct work_queue queue;
    uint32_t review_cursor;
    uint64_t review_at, save_at;
    struct fragment_totals totals; /* only `due`, `done`, `found` and `repaired` */
    struct durable file;
    struct buf *saving;
    bool unsaved;
};

static uint32_t place_of(const struct fragment_repair *r, uint64_t group)
{
    return LOWER_BOUND(i, r->n, r->groups[i].group < group);
}

static struct membership *find(const struct fragment_repair *r, uint64_t group)
{
    const uint32_t at = r ? place_of(r, group) : 0;

    return r && at < r->n && r->groups[at].group == group ? &r->groups[at] : NULL;
}

static enum urgency urgency_of(const struct membership *m)
{
    if (m->retries.failures >= PERSISTENT)
        return URGENCY_OTHER;
    if (m->complete)
        return m->noted || m->damaged ? URGENCY_ENDANGERED : URGENCY_OTHER;
    if (m->in_c1)
        return URGENCY_GAP;
    return m->endangered ? URGENCY_ENDANGERED : URGENCY_MOVE;
}

static bool awaits_attempt(const struct membership *m)
{
    return !m->running && (m->uncounted || m->damaged || !m->complete);
}

/* This follows every change of what it looks at, unless the group is running. */
static void requeue(struct fragment_repair *r, struct membership *m)
{
    if (awaits_attempt(m))
        work_queue_put(&r->queue, &m->place, urgency_of(m), m->retry_at, env_now(r->s->env));
    else
        work_queue_remove(&r->queue, &m->place);
}

/* Whether no group needs work. */
static bool is_idle(const struct fragment_repair *r)
{
    return !r->workers && work_queue_due(&r->queue) == UINT64_MAX;
}

bool holder_has_gap(const struct storage_server *s, uint64_t group)
{
    const struct membership *m = find(s->stripes->repair, group);

    return m && m->in_c1 && !m->complete;
}

bool holder_has_copied(const struct storage_server *s, uint64_t group)
{
    const struct membership *m = find(s->stripes->repair, group);

    return m && !m->in_c1 && m->complete;
}

bool holder_had_gap(const struct storage_server *s, uint64_t layout, uint64_t since)
{
    const struct fragment_repair *r = s->stripes->repair;

    count_table_pass(MIN(r->n, (uint32_t)LAYOUT_GROUPS_MAX), 0);
    for (uint32_t i = place_of(r, group_id(layout, 0)); i < r->n && group_layout(r->groups[i].group) == layout; i++) {
        if (r->groups[i].in_c1 && (!r->groups[i].complete || r->groups[i].gap_closed_at >= since))
            return true;
    }
    return false;
}

void fragment_repair_note(struct storage_server *s, uint64_t group)
{
    struct membership *m = find(s->stripes->repair, group);

    if (!m)
        return;
    m->uncounted = m->noted = true;
    requeue(s->stripes->repair, m);
}

bool fragment_is_salvaged(const struct storage_server *s, const struct fragment_key *key)
{
    const struct membership *m = find(s->stripes->repair, key->group);
    const uint32_t n = m && m->salvaged ? m->salvaged->n : 0;

    work_count(WORK_ITEMS, n / 64);
    for (uint32_t i = 0; i < n; i++) {
        if (stripe_id_cmp(m->salvaged->of[i], key->stripe) == 0)
            return true;
    }
    return false;
}

bool fragment_note_salvaged(struct storage_server *s, const struct fragment_key *key)
{
    struct membership *m = find(s->stripes->repair, key->group);

    if (m && !m->salvaged)
        m->salvaged = tc_calloc(1, sizeof(*m->salvaged));
    if (!m || m->salvaged->n == SALVAGED_MAX)
        return false;
    m->salvaged->of[m->salvaged->n++] = key->stripe;
    return true;
}

struct fragment_totals fragment_repair_totals(const struct storage_server *s)
{
    const struct fragment_repair *r = s->stripes->repair;
    const uint32_t n = is_idle(r) ? 0 : r->n;
    struct fragment_totals t = r->totals;

    count_table_pass(n, 0);
    for (uint32_t i = 0; i < n; i++) {
        t.groups += !r->groups[i].complete;
        t.damaged += MAX(r->groups[i].damaged, (uint32_t)r->groups[i].noted);
        t.unrepaired += r->groups[i].unrepaired;
        t.lacking += r->groups[i].unrepaired - MIN(r->groups[i].unrepaired, r->groups[i].salvaged ? r->groups[i].salvaged->n : 0);
    }
    return t;
}

void holder_list_lagging(const struct storage_server *s, struct lagging *to)
{
    const struct fragment_repair *r = s->stripes->repair;
    const uint32_t n = is_idle(r) ? 0 : r->n;

    count_table_pass(n, 0);
    for (const struct membership *m = r->groups; n && m < r->groups + n && !to->overflow; m++) {
        if ((m->in_c1 && !m->complete) || MAX(m->damaged, (uint32_t)m->noted) > (m->salvaged ? m->salvaged->n : 0))
            lagging_add(to, m->group);
    }
}

/* ---- the record ---- */

/* Rows are lost only in a salvage, which precedes this. */
static void load(struct fragment_repair *r)
{
    struct buf *b = NULL;

    if (durable_load(&r->file, &b) == 0 && b->len >= RECORD_HEAD && get64(b->data) == RECORD_VERSION &&
        get64(b->data + 8) == r->s->id.store && get64(b->data + 16) == fragment_losses(r->s->cs)) {
        r->groups = tc_calloc(b->len / RECORD_ENTRY, sizeof(*r->groups));
        for (uint32_t at = RECORD_HEAD; at + RECORD_ENTRY <= b->len; at += RECORD_ENTRY)
            r->groups[r->n++] = (struct membership){.group = get64(b->data + at), .epoch = get64(b->data + at + 8),
                                                    .position = b->data[at + 16], .complete = true, .uncounted = true};
    }
    buf_unref(b);
}

static void save_run(void *repair)
{
    struct fragment_repair *r = repair;

    if (durable_save(&r->file, slice_of(r->saving->data, r->saving->len)) < 0)
        LOG_WARN("storage", "cannot save the list of holder groups; they may be checked again after a restart", "node=%u", r->s->cfg.node);
}

static int save(struct fiber *f, void *repair)
{
    struct fragment_repair *r = repair;
    struct buf *b = buf_new(RECORD_HEAD + r->n * RECORD_ENTRY);

    put64(b->data, RECORD_VERSION);
    put64(b->data + 8, r->s->id.store);
    put64(b->data + 16, fragment_losses(r->s->cs));
    b->len = RECORD_HEAD;
    count_table_pass(r->n, 0);
    for (uint32_t i = 0; i < r->n; i++) {
        put64(b->data + b->len, r->groups[i].group);
        put64(b->data + b->len + 8, r->groups[i].epoch);
        b->data[b->len + 16] = r->groups[i].position;
        b->len += r->groups[i].complete ? RECORD_ENTRY : 0;
    }
    r->saving = fiber_own_buf(f, b);
    r->unsaved = false;
    r->s->busy++;
    fiber_run_job(f, &r->s->jobs, save_run, r);
    r->s->busy--;
    r->saving = NULL;
    r->save_at = env_now(f->env) + SAVE_EVERY_NS;
    return 0;
}

/* ---- following the map ---- */

static void groups_free(struct fragment_repair *r)
{
    for (uint32_t i = 0; i < r->n; i++) {
        work_queue_remove(&r->queue, &r->groups[i].place);
        free(r->groups[i].salvaged);
    }
    free(r->groups);
}

/* Sets @out to what this node is to a group that has it in either set. It takes over what the old entry owns. */
static void membership_in(struct fragment_repair *r, const struct group_iter *it, struct membership *out)
{
    const struct map_pg *g = it->group;
    struct membership *old = find(r, it->id);
    /* Unless the layout has seen a restore or an abandonment, every member has been there from the start or has copied. */
    const bool orderly = r->s->map->classes->paused_at < it->layout->id;
    struct membership m = {.group = it->id, .epoch = g->epoch, .in_c1 = map_is_c1(g, r->s->id.store), .uncounted = true};

    while ((m.in_c1 ? g->voters : g->next)[m.position] != r->s->id.store)
        m.position++;
    if (old && old->position == m.position) {
        const bool in_c1 = m.in_c1;

        m = *old;
        old->salvaged = NULL;
        m.in_c1 = in_c1;
        if (m.epoch != g->epoch) {
            m.complete = m.complete && in_c1 && (orderly || (g->epoch - m.epoch) % MAP_LEAP < EPOCHS_TO_RETURN);
            m.epoch = g->epoch;
            m.confirmed = (struct fragment_key){0};
            m.uncounted = m.uncounted || m.running;
            m.running = false;
            m.retry_at = 0;
            m.retries = (struct backoff){0};
        }
    }
    m.complete = m.complete || (m.in_c1 && ((orderly && !fragment_losses(r->s->cs)) || !TC_RULE(HOLDER_GAP)));
    *out = m;
    if (old && old->position == m.position)
        work_queue_relocate(&r->queue, &old->place, &out->place);
    requeue(r, out);
}

void fragment_repair_map_changed(struct storage_server *s)
{
    struct fragment_repair *r = s->stripes->repair;
    const uint32_t total = groups_count((struct groups){.classes = s->map->classes});
    struct membership *groups = total ? tc_malloc(total * sizeof(*groups)) : NULL;
    uint32_t n = 0;

    count_table_pass(total, 3);
    FOR_EACH_HOLDER_GROUP(it, s->map->classes) {
        if (!map_is_voter(it.group, s->id.store))
            continue;
        ASSERT(n < total);
        membership_in(r, &it, &groups[n]);
        r->unsaved = r->unsaved || n >= r->n || r->groups[n].group != it.id || r->groups[n].epoch != it.group->epoch;
        n++;
    }
    r->unsaved = r->unsaved || n != r->n;
    groups_free(r);
    r->groups = groups;
    r->n = n;
    r->review_at = 0;
}

/* ---- an attempt ---- */

struct attempt {
    struct fragment_repair *r;
    struct group_pass pass;
};

/* Returns the attempt's group, which is valid until the next wait, or NULL if a new epoch has made the attempt void. */
static struct membership *subject(const struct attempt *a)
{
    struct membership *m = find(a->r, a->pass.g->id);

    return m && m->epoch == a->pass.g->epoch ? m : NULL;
}

/* A first attempt does without the members that have recently timed out. Otherwise every group would wait for the same dead node. */
static void omit_silent(struct holder_group *g)
{
    for (struct holder *h = g->of; h < g->of + g->n; h++) {
        if (peer_is_silent(g->s, h->store, SILENCE_REBUILD))
            h->status = -TC_E_AGAIN;
    }
}

/* A listing marks only the links that time out, but an unreachable member endangers its groups too. The next reply clears the mark. */
static void mark_silent(const struct holder_group *g)
{
    for (const struct holder *h = g->of; h < g->of + g->n; h++) {
        if (h->status == -TC_E_UNREACHABLE)
            peer_mark_silent(g->s, h->store);
    }
}

static int complete(struct attempt *a)
{
    const int status = group_pass_run(&a->pass);
    struct membership *m = subject(a);

    mark_silent(a->pass.g);
    if (m)
        m->confirmed = a->pass.confirmed;
    if (m && status == 0) {
        m->complete = a->r->unsaved = true;
        m->gap_closed_at = m->in_c1 ? env_now(a->r->s->env) : 0;
        m->retries = (struct backoff){0};
        a->r->totals.done++;
    }
    return status;
}

/* Returns whether the group has anything to repair. */
static bool count(struct attempt *a, bool after_repair)
{
    struct membership *m = subject(a);
    struct salvaged_stripes *salvaged;
    uint32_t n = 0;
    int status;

    if (!m || !(m->uncounted || m->damaged))
        return false;
    m->uncounted = false;
    salvaged = fiber_alloc(a->pass.g->f, sizeof(*salvaged), NULL);
    status = group_count_damage(&a->pass, &n, salvaged);
    m = subject(a);
    if (m && status < 0)
        m->uncounted = true;
    if (!m || status < 0)
        return false;
    if (after_repair && n && !m->unrepaired)
        LOG_WARN("storage", "cannot rebuild corrupt or missing fragments yet; check that the other holders are up",
                 "group=%llx fragments=%u", (unsigned long long)m->group, n);
    a->r->totals.found += m->noted ? n - MIN(n, m->damaged) : 0; /* Otherwise they were counted before a restart. */
    m->noted = m->noted && m->uncounted;
    m->damaged = n;
    if (m->salvaged && salvaged->n)
        *m->salvaged = *salvaged;
    else
        free(TAKE(m->salvaged));
    m->unrepaired = after_repair ? n : MIN(m->unrepaired, n);
    return n > 0;
}

static int repair(struct attempt *a)
{
    int status;

    if (!count(a, false))
        return 0;
    a->pass.kind = PASS_REPAIR;
    a->pass.g = holder_group_new(a->pass.g->f, a->r->s, a->pass.g->id); /* A failure is reported, so every member is asked. */
    status = group_pass_run(&a->pass);
    return count(a, status < 0) ? -TC_E_AGAIN : 0;
}

static void attempt(struct fiber *f, struct fragment_repair *r, struct membership *m)
{
    struct attempt a = {.r = r};
    int completed, repaired;

    a.pass = (struct group_pass){.g = holder_group_new(f, r->s, m->group), .totals = &r->totals, .kind = m->in_c1 ? PASS_GAP : PASS_COPY,
                                 .position = m->position, .persistent = m->complete && m->retries.failures >= HOPELESS,
                                 .confirmed = m->confirmed};
    ASSERT(a.pass.g && a.pass.g->epoch == m->epoch);
    m->running = true;
    requeue(r, m);
    if (!m->retries.failures)
        omit_silent(a.pass.g);
    completed = m->complete ? 0 : complete(&a);
    repaired = repair(&a);
    m = subject(&a);
    if (!m)
        return;
    m->running = false;
    if (completed >= 0 && repaired >= 0 && !m->uncounted) {
        m->retry_at = 0;
        m->retries = (struct backoff){0};
    } else {
        const bool spaced = completed == 0 && m->retries.failures >= HOPELESS;

        m->retry_at = env_now(f->env) + backoff_fail(&m->retries, retry_rule);
        m->retry_at += spaced ? fragment_repair_totals(r->s).unrepaired * RETRY_SPACING_NS : 0;
    }
    requeue(r, m);
}

/* ---- scheduling ---- */

static bool lacks_member(struct storage_server *s, uint64_t group)
{
    const struct map_pg *g = groups_find(groups_of_map(s->map), group);

    work_count(WORK_GROUPS, 1);
    for (unsigned v = 0; v < g->n; v++) {
        if (peer_is_absent(s, g->voters[v], SILENCE_UNTIL_HEARD))
            return true;
    }
    return false;
}

/* Nothing reports that a member has become silent, so the groups that are still to be copied are looked at regularly. */
static void review_endangered(struct fragment_repair *r)
{
    const struct work_budget budget = work_budget();
    const uint64_t now = env_now(r->s->env);

    if (is_idle(r) || (!r->review_cursor && now < r->review_at))
        return;
    r->review_at = now + REVIEW_EVERY_NS;
    count_table_pass(r->n, 0);
    for (; r->review_cursor < r->n && work_left(&budget); r->review_cursor++) {
        struct membership *m = &r->groups[r->review_cursor];

        if (m->complete || m->in_c1)
            continue;
        m->endangered = lacks_member(r->s, m->group);
        requeue(r, m);
    }
    r->review_cursor = r->review_cursor < r->n ? r->review_cursor : 0;
}

static struct membership *next_group(const struct fragment_repair *r)
{
    struct queue_place *place = work_queue_next(&r->queue, env_now(r->s->env));

    return place ? container_of(place, struct membership, place) : NULL;
}

static int worker(struct fiber *f, void *arg)
{
    struct fragment_repair *r = arg;

    r->workers++;
    for (struct membership *m = next_group(r); m; m = fiber_yield(f) == 0 ? next_group(r) : NULL) {
        attempt(f, r, m);
        fiber_release(f, 0);
    }
    r->workers--;
    return 0;
}

static const char *groups_violation(const struct fragment_repair *r)
{
    for (uint32_t i = 0; i < r->n; i++)
        REQUIRE(work_queue_has(&r->groups[i].place) == awaits_attempt(&r->groups[i]));
    return NULL;
}

void fragment_repair_tick(struct storage_server *s)
{
    struct fragment_repair *r = s->stripes->repair;
    const struct work_budget budget = work_budget();
    const uint64_t now = env_now(s->env);

    if (s->fatal_told || !s->registered)
        return;
    if (r->unsaved && !r->saving && now >= r->save_at)
        (void)fiber_start(&s->fibers, save, r); /* The next tick makes up for a failure, here and below. */
    ASSERT_INVARIANTS(groups_violation(r));
    review_endangered(r);
    for (uint32_t i = r->workers; i < WORKERS_MAX && next_group(r) && work_left(&budget); i++)
        (void)fiber_start(&s->fibers, worker, r);
}

void fragment_repair_open(struct storage_server *s)
{
    struct fragment_repair *r = tc_calloc(1, sizeof(*r));

    *r = (struct fragment_repair){.s = s};
    s->stripes->repair = r;
    durable_init(&r->file, s->vfs, s->dir, "holder");
    identity_guard(&r->file, s->id.store);
    if (s->map && s->map->classes)
        load(r);
}

void fragment_repair_close(struct storage_server *s)
{
    struct fragment_repair *r = TAKE(s->stripes->repair);

    if (!r)
        return;
    durable_fini(&r->file);
    groups_free(r);
    work_queue_fini(&r->queue);
    free(r);
}
