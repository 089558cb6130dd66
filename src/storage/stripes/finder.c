/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Works through the node's list of spans, and refills it with walks (PROTOCOL 23.13). One fiber does both, so that a walk lists each span
 * once and its rounds follow in file order. The fiber exists only while the map has layouts.
 *
 *   noted ──► due ── a round leaves nothing to do ──► deleted
 *             ▲ ├─── not idle, or a first failure ──► waiting ─┐
 *             │ └─── repeated failures ─────────────► stalled ─┤
 *             └────────────────────────────────────────────────┘
 */
#include "storage/stripes/finder.h"

#include "common/wire/groups.h"
#include "storage/chunks/fragment_store.h"
#include "storage/repair/ino_check.h"

#define ASKS_MAX 32         /* at once; many replicas ask for the same spans, and every encoder should have some */
#define INODES_MAX 64U      /* in one query to the leader */
#define SAMPLE_MAX 32       /* in a batch of stalled entries, until most of them succeed */
#define QUICK_RETRIES 2     /* before an entry is stalled */
#define POSTPONEMENTS_MAX 4 /* After so many, a span that keeps changing gets a round for its idle chunks. */
#define GATHER_MS 250       /* between small batches */
#define DEFAULT_QUIET_S 600 /* Files of the default class rarely have stripes, so their rounds can wait. */
#define SLACK_MAX_S UINT64_C(60)
#define ERROR_RETRY_MAX_S 8     /* while the leader or the index fails */
#define RETRY_MAX_S 60          /* for stalled entries and failed walks */
#define CLOSED_RETRY_MAX_S 3600 /* between walks of closed layouts */
#define TEST_DELAY_MAX_S 4      /* replaces the longer delays with cfg.tiny_stripes */
#define IDLE_MAX_S (UINT64_C(1) << 30) /* keeps all times below SPAN_STALLED */

static uint64_t cluster_time(const struct storage_server *s)
{
    return s->time_off + env_now(s->env);
}

static uint64_t long_delay_ns(const struct finder *d, uint64_t seconds)
{
    return (d->s->cfg.tiny_stripes ? TEST_DELAY_MAX_S : seconds) * NS_PER_S;
}

static void back_off(const struct finder *d, struct finder_backoff *b, uint64_t max_s)
{
    b->delay_ns = MIN(2 * b->delay_ns + NS_PER_S, long_delay_ns(d, max_s));
    b->until = env_now(d->s->env) + b->delay_ns;
}

/* ---- One entry ---- */

struct visit {
    struct finder *d;
    struct span_entry e;
    uint64_t class_id;
    uint8_t state; /* enum ino_state */
};

/* Adds some slack for the chunks on other nodes. Whole seconds keep the spans that were written together in file order. */
static uint64_t idle_time(uint64_t since, uint64_t after_s)
{
    return (since / NS_PER_S + MIN(after_s, IDLE_MAX_S) + MIN(after_s / 16, SLACK_MAX_S) + 2) * NS_PER_S;
}

/* Returns the time before which a round would be premature. */
static uint64_t ready_at(const struct visit *v, uint64_t now)
{
    const struct storage_class *c = class_by_id(v->d->s->map->classes, v->class_id);

    if (v->e.reasons & SPAN_URGENT)
        return 0;
    if (v->class_id == CLASS_DEFAULT)
        return v->e.news & SPAN_CHANGED ? now + long_delay_ns(v->d, DEFAULT_QUIET_S) : 0;
    if (!c || v->e.postponements >= POSTPONEMENTS_MAX || v->e.mtime > now + MIN(c->after_s, IDLE_MAX_S) * NS_PER_S)
        return 0;
    return idle_time(v->e.mtime, c->after_s);
}

/* Updates v->e, unless it returns an error. */
static int advance(struct fiber *f, struct visit *v)
{
    struct storage_server *s = v->d->s;
    struct span_entry *e = &v->e;
    const uint64_t ready = ready_at(v, cluster_time(s));
    uint64_t idle_in_s = 0;
    int r;

    if (v->state == INO_UNKNOWN && e->failures < QUICK_RETRIES) /* With asynchronous metadata, the data can precede the file. */
        return -TC_E_AGAIN;
    if ((v->state == INO_DEAD && !(e->reasons & SPAN_URGENT)) || (v->class_id == CLASS_DEFAULT && e->reasons == SPAN_WALKED)) {
        e->reasons = 0; /* Nothing is to be striped, and the holders' own walks cover any stripes. */
        return 0;
    }
    if (ready > cluster_time(s)) {
        e->due = ready;
        if (v->class_id != CLASS_DEFAULT && (e->news & SPAN_CHANGED))
            e->postponements++;
        return 0;
    }
    r = encoder_ask(f, s, (struct span_encode_req){.ino = e->ino, .span = e->span, .class_id = v->class_id}, &idle_in_s);
    if (r == 0)
        *e = (struct span_entry){e->ino, e->span, idle_time(cluster_time(s), idle_in_s), .reasons = idle_in_s ? SPAN_CHANGED : 0};
    return r;
}

static int visit(struct fiber *f, void *arg)
{
    struct visit *v = arg;

    if (advance(f, v) == 0)
        v->d->passed++;
    else if (v->e.failures < QUICK_RETRIES)
        v->e.due = cluster_time(v->d->s) + (NS_PER_S << v->e.failures++);
    else
        v->e.due = cluster_time(v->d->s) | SPAN_STALLED;
    return span_list_settle(v->d->list, v->e);
}

/* ---- Batches ---- */

/* Returns the number of entries in the batch, or an error. */
static int run_batch(struct fiber *f, struct finder *d, bool stalled)
{
    struct span_page *page = fiber_alloc(f, sizeof(*page), NULL);
    struct fiber_group visits = {.parent = f, .max = ASKS_MAX};
    int r = span_list_take(f, d->list, stalled, cluster_time(d->s), stalled && d->stalled.delay_ns ? SAMPLE_MAX : SPAN_PAGE_MAX, page);
    const size_t mark = fiber_mark(f);
    uint32_t at = 0;

    d->passed = 0;
    for (; r == 0 && at < page->n; fiber_release(f, mark)) {
        const uint32_t n = MIN(page->n - at, INODES_MAX);
        uint64_t inos[INODES_MAX];
        struct ino_check_res res;

        for (uint32_t i = 0; i < n; i++)
            inos[i] = page->items[at + i].ino;
        ino_check_classes(f, d->s, inos, n, &res);
        r = res.classes.n ? 0 : -TC_E_AGAIN;
        for (uint32_t i = 0; r == 0 && i < MIN(n, res.classes.n); i++) {
            const struct visit v = {d, page->items[at++], res.classes.items[i], res.states.p[i]};

            r = fiber_group_start(&visits, visit, &v, sizeof v);
            (void)fiber_yield(f);
        }
    }
    return fiber_group_wait(&visits, 0) < 0 || r < 0 ? -TC_E_AGAIN : (int)at;
}

/* The stalled entries share one back-off, so their cost does not depend on their number. */
static int retry_stalled(struct fiber *f, struct finder *d)
{
    const int n = run_batch(f, d, true);

    if (d->passed)
        d->stalled.delay_ns /= 4;
    if (n > 2 * (int)d->passed)
        back_off(d, &d->stalled, RETRY_MAX_S);
    else if (n >= 0)
        d->stalled.delay_ns = 0;
    return n;
}

/* ---- Walks ---- */

static int note_layout(struct fiber *f, struct finder *d, uint64_t layout, uint8_t reasons)
{
    struct fragment_key from = {.group = group_id(layout, 0)};
    struct fragment_page page = {.more = true};
    int r = 0;

    for (const size_t mark = fiber_mark(f); r == 0 && page.more; fiber_release(f, mark)) {
        r = fragment_list(f, d->s->cs, &from, FRAGMENTS_ALL, &page);
        for (uint32_t i = 0; r == 0 && i < page.n; i++) {
            from = fragment_key_after(page.rows[i].key);
            if (group_layout(from.group) != layout)
                return 0;
            r = span_list_note(d->list, from.ino, from.span, reasons);
            (void)fiber_yield(f);
        }
    }
    return r;
}

static int note_fragments(struct fiber *f, struct finder *d, bool only_closed)
{
    const struct classes *c = d->s->map->classes;
    uint64_t layouts[LAYOUTS_MAX];
    uint32_t n = 0;
    int r = 0;

    for (uint32_t i = 0; i < layout_count(c); i++) {
        if (c->layouts[i].closed || !only_closed)
            layouts[n++] = c->layouts[i].id;
    }
    for (uint32_t i = 0; r == 0 && i < n; i++)
        r = note_layout(f, d, layouts[i], only_closed ? SPAN_URGENT : SPAN_URGENT | SPAN_WALKED);
    return r;
}

/* Both events are durable elsewhere, so a restart repeats any walk whose record it has lost. */
static struct span_walk walk_wanted(const struct finder *d)
{
    return (struct span_walk){d->s->map->classes->last_command, d->scrub_ended ? d->scrub_ended : d->walked.scrub};
}

static uint64_t next_walk(const struct finder *d)
{
    const struct span_walk wanted = walk_wanted(d);

    return wanted.command == d->walked.command && wanted.scrub == d->walked.scrub ? UINT64_MAX : d->walks.until;
}

static void walk(struct fiber *f, struct finder *d)
{
    const struct span_walk wanted = walk_wanted(d);

    if (span_list_walk(f, d->list) < 0 || note_fragments(f, d, false) < 0 || span_list_record_walk(d->list, wanted) < 0) {
        back_off(d, &d->walks, RETRY_MAX_S);
        return;
    }
    d->walked = wanted;
    d->walks.delay_ns = d->closed.delay_ns = 0;
    back_off(d, &d->closed, CLOSED_RETRY_MAX_S);
}

/* ---- The fiber ---- */

static uint64_t next_retry(const struct finder *d)
{
    return span_list_next(d->list, true) == UINT64_MAX ? UINT64_MAX : d->stalled.until;
}

/* Does what is due, or waits for it. Returns the size of the largest batch, or an error. */
static int work(struct fiber *f, struct finder *d)
{
    const uint64_t now = env_now(f->env), time = cluster_time(d->s);
    const uint64_t due = MAX(span_list_next(d->list, false), time) - time + now, other = MIN(next_walk(d), next_retry(d));
    const uint64_t next = MIN(due, other);
    int n, retried;

    if (span_list_rewind(d->list, time)) {
        d->walked = (struct span_walk){0};
    } else if (next > now && d->closed.until <= now) {
        n = note_fragments(f, d, true);
        back_off(d, &d->closed, CLOSED_RETRY_MAX_S);
        return n;
    } else if (next > now) {
        d->sleeper = f;
        (void)fiber_wait_until(f, MIN(next, d->closed.until));
        d->sleeper = NULL;
        return 0;
    }
    if (next_walk(d) <= now)
        walk(f, d);
    n = run_batch(f, d, false);
    retried = n >= 0 && next_retry(d) <= now ? retry_stalled(f, d) : n;
    return retried < 0 ? retried : MAX(n, retried);
}

static int finder_run(struct fiber *f, void *finder)
{
    struct finder *d = finder;
    const struct storage_server *s = d->s;

    d->walked = span_list_last_walk(d->list);
    while (!s->fatal_told) {
        int r = 0;

        if (!layout_count(s->map->classes)) {
            d->walked = (struct span_walk){0};
            r = span_list_erase(f, d->list);
            if (r == 0 && !layout_count(s->map->classes)) {
                span_list_close(TAKE(d->list));
                break;
            }
        } else if (s->registered && s->time_off) {
            r = work(f, d);
        }
        fiber_release(f, 0);
        if (r < 0)
            back_off(d, &d->errors, ERROR_RETRY_MAX_S);
        else
            d->errors.delay_ns = 0;
        if (r < SPAN_PAGE_MAX)
            (void)fiber_sleep_ms(f, GATHER_MS + d->errors.delay_ns / NS_PER_MS);
    }
    return 0;
}

static void start_fire(struct env_timer *t)
{
    struct finder *d = container_of(t, struct finder, start);

    if (fiber_start(&d->s->fibers, finder_run, d) < 0)
        env_timer_set(d->s->env, t, env_now(d->s->env) + NS_PER_S);
}

static void wake(void *finder)
{
    struct finder *d = finder;

    if (d->sleeper && !d->s->closing)
        fiber_wake_soon(TAKE(d->sleeper));
}

static void start(struct finder *d)
{
    d->list = span_list_open(d->s->cs, d->s->cfg.tiny_stripes, wake, d);
    env_timer_set(d->s->env, &d->start, env_now(d->s->env));
}

void finder_note(struct storage_server *s, uint64_t ino, uint32_t span)
{
    if (s->stripes->finder->list)
        (void)span_list_note(s->stripes->finder->list, ino, span, SPAN_URGENT); /* The next walk makes up for a failure. */
}

void finder_scrub_ended(struct storage_server *s, uint64_t at)
{
    struct finder *d = s->stripes->finder;

    if (d->scrub_ended != at)
        wake(d);
    d->scrub_ended = at;
}

void finder_map_changed(struct storage_server *s)
{
    struct finder *d = s->stripes->finder;
    const struct classes *c = s->map->classes;
    uint64_t changed = c ? c->last_command : 0;

    if (!d->list && layout_count(c))
        start(d);
    for (uint32_t i = 0; i < layout_count(c); i++)
        changed = MAX(changed, c->layouts[i].changed);
    if (changed != d->changed) {
        d->changed = changed;
        d->stalled = (struct finder_backoff){MIN(d->stalled.until, env_now(s->env) + NS_PER_S), MIN(d->stalled.delay_ns, NS_PER_S)};
    }
    wake(d);
}

void finder_open(struct storage_server *s)
{
    struct finder *d = s->stripes->finder = tc_calloc(1, sizeof(*d));

    d->s = s;
    d->start.fn = start_fire;
    if (s->map && s->map->classes) /* Even without layouts, there may be rows to delete. */
        start(d);
}

void finder_close(struct storage_server *s)
{
    struct finder *d = TAKE(s->stripes->finder);

    env_timer_cancel(s->env, &d->start);
    rounds_close(d);
    span_list_close(d->list);
    free(d);
}
