/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Schedules the node's work on its list of spans (PROTOCOL 23.13). The main fiber, which exists only while the map has layouts, sorts new
 * entries. It starts a fiber for each walk and each batch of rounds, so that slow rounds delay neither the tallies nor other queues.
 */
#include "storage/stripes/encode/finder.h"

#include "common/wire/groups.h"
#include "storage/chunks/fragment_store.h"
#include "storage/stripes/stripe_format.h"

#define SAMPLE_MAX 32U    /* in a batch, while most rounds of the queue fail, or clients come first */
#define ASIDE_MAX 4U      /* in a batch of rounds that free no replicas, while others are urgent */
#define GATHER_MS 250     /* between small batches */
#define ERROR_RETRY_MAX_S 8     /* while the leader or the index fails, and for stalled entries on a node that is short of space */
#define RETRY_MAX_S 60          /* for stalled entries and failed walks */
#define CLOSED_RETRY_MAX_S 3600 /* between walks of closed layouts */
#define WALK_REST_FACTOR 10     /* Notices cause no walk for this multiple of the last one's duration, ... */
#define WALK_REST_MAX_S 600     /* ... up to this limit, because the duration may include a stall of the process. */
#define TEST_DELAY_MAX_S 4

uint64_t finder_delay_ns(const struct finder *d, uint64_t seconds)
{
    return (d->s->cfg.tiny_stripes ? TEST_DELAY_MAX_S : seconds) * NS_PER_S;
}

static void back_off(const struct finder *d, struct finder_backoff *b, uint64_t max_s)
{
    const struct backoff_rule rule = {.max_ms = (uint32_t)(finder_delay_ns(d, max_s) / NS_PER_MS), .step_ms = 1000};

    b->until = env_now(d->s->env) + backoff_fail(&b->retries, rule);
}

static void wake(void *finder)
{
    struct finder *d = finder;

    if (d->sleeper && !d->s->closing)
        fiber_wake_soon(TAKE(d->sleeper));
}

/* ---- Queues ---- */

/* Returns the time up to which the entries of @queue are taken. A shortage of space brings the oldest data forward, a batch at a time. */
static uint64_t horizon(const struct finder *d, enum span_queue queue)
{
    const bool early = queue == SPAN_IDLING && d->urgent && span_list_tally(d->list, SPAN_ALL_CLASSES).spans[SPAN_READY] < SPAN_PAGE_MAX;

    return early || queue >= SPAN_STALLED ? UINT64_MAX : finder_time(d);
}

/* Returns the env_now() time of the next batch. Sorting waits for a walk, which notes a span once for each of its chunks. */
static uint64_t next_batch(const struct finder *d, enum span_queue queue)
{
    const uint64_t due = span_list_next(d->list, queue);

    if (due == UINT64_MAX || (d->asking >> queue & 1) || (queue == SPAN_NEW && d->walking && !d->urgent))
        return UINT64_MAX;
    return MAX(env_now(d->s->env) + (due - MIN(due, horizon(d, queue))), d->queues[queue].until);
}

struct batch_start { /* valid until the new fiber first waits */
    struct finder *d;
    enum span_queue queue;
};

/* The failing entries of a queue share one back-off, so their cost does not depend on their number. */
static int ask_for_batch(struct fiber *f, void *arg)
{
    struct finder *d = ((struct batch_start *)arg)->d;
    const enum span_queue queue = ((struct batch_start *)arg)->queue;
    const bool pressed = d->urgent && span_list_next(d->list, SPAN_READY) != UINT64_MAX;
    struct finder_backoff *b = &d->queues[queue];
    uint32_t failed, max = b->retries.delay_ms || finder_gives_way(d) ? SAMPLE_MAX : SPAN_PAGE_MAX;
    int n;

    if (pressed && (queue == SPAN_CHECK || queue == SPAN_REPEAT))
        max = ASIDE_MAX;
    d->asking |= 1U << queue;
    n = finder_batch(f, d, queue, horizon(d, queue), max, &failed);
    d->asking &= ~(1U << queue);
    if (queue == SPAN_READY && finder_gives_way(d))
        finder_batch_ended(d);
    if (n > (int)failed)
        b->retries.delay_ms /= 4;
    if (n < 0 || (queue >= SPAN_STALLED && 2 * (int)failed > n))
        back_off(d, b, n < 0 || (d->urgent && queue == SPAN_STALLED) ? ERROR_RETRY_MAX_S : RETRY_MAX_S);
    else
        b->retries = (struct backoff){0};
    wake(d);
    return 0;
}

/* Returns the size of the largest batch, or an error. */
static int sort_entries(struct fiber *f, struct finder *d)
{
    const uint64_t command = !d->walking && span_list_caught_up(d->list) ? d->walked.command : d->examined;
    int most = 0;

    for (enum span_queue queue = SPAN_NEW; queue < SPAN_READY; queue++) {
        const bool due = next_batch(d, queue) <= env_now(f->env);
        const int n = due ? finder_batch(f, d, queue, horizon(d, queue), SPAN_PAGE_MAX, &(uint32_t){0}) : 0;

        if (n < 0)
            return n;
        if (queue == SPAN_NEW && n < SPAN_PAGE_MAX)
            d->examined = command;
        most = MAX(most, n);
    }
    return most;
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

static int note_fragments(struct fiber *f, struct finder *d, bool only_closed, uint8_t reasons)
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
        r = note_layout(f, d, layouts[i], reasons);
    return r;
}

/* Both events are durable elsewhere, so a restart repeats any walk whose record it has lost. */
static struct span_walk walk_wanted(const struct finder *d)
{
    return (struct span_walk){d->s->map->classes->last_command, d->scrub_ended ? d->scrub_ended : d->walked.scrub};
}

/* The walk after a command or a scrub checks every stripe. One that only notices require looks for data in the wrong class. */
static bool owes_checks(const struct finder *d)
{
    const struct span_walk wanted = walk_wanted(d);

    return wanted.command != d->walked.command || wanted.scrub != d->walked.scrub;
}

static uint64_t next_walk(const struct finder *d)
{
    if (owes_checks(d))
        return d->walks.until;
    return d->notices.gaps == d->notices.gaps_walked ? UINT64_MAX : MAX(d->walks.until, d->notices.rest_until);
}

static int walk(struct fiber *f, void *finder)
{
    struct finder *d = finder;
    const struct span_walk wanted = walk_wanted(d);
    const uint64_t gaps = d->notices.gaps, began = env_now(f->env);
    const bool checks = owes_checks(d);

    d->walking = true;
    if (next_walk(d) > env_now(f->env)) {
        (void)note_fragments(f, d, true, SPAN_URGENT);
    } else if (span_list_walk(f, d->list, checks) < 0 ||
               note_fragments(f, d, false, checks ? SPAN_URGENT | SPAN_WALKED : SPAN_NOTICED) < 0 ||
               span_list_record_walk(d->list, wanted) < 0) {
        back_off(d, &d->walks, RETRY_MAX_S);
    } else {
        d->walked = wanted;
        d->notices.gaps_walked = gaps;
        d->notices.rest_until = env_now(f->env) + MIN(WALK_REST_FACTOR * (env_now(f->env) - began), WALK_REST_MAX_S * NS_PER_S);
        (void)notices_record(d); /* After a failure, a restart would only repeat the walk. */
        span_list_mark(d->list);
        d->walks.retries = d->closed.retries = (struct backoff){0};
    }
    back_off(d, &d->closed, CLOSED_RETRY_MAX_S);
    d->walking = false;
    wake(d);
    return 0;
}

/* ---- Notices ---- */

static uint64_t next_fetch(const struct finder *d)
{
    return d->notices.fetching || d->notices.done == d->notices.last ? UINT64_MAX : d->notices.retry.until;
}

static int fetch(struct fiber *f, void *finder)
{
    struct finder *d = finder;
    int r = 0;

    d->notices.fetching = true;
    for (; r == 0 && d->notices.done != d->notices.last && layout_count(d->s->map->classes); fiber_release(f, 0))
        r = notices_fetch(f, d);
    if (r < 0)
        back_off(d, &d->notices.retry, ERROR_RETRY_MAX_S);
    else
        d->notices.retry.retries = (struct backoff){0};
    d->notices.fetching = false;
    wake(d);
    return 0;
}

void finder_on_beat(struct storage_server *s, const struct store_beat_res *res)
{
    struct finder *d = s->stripes->finder;

    notices_on_beat(d, res);
    if (d->notices.done != d->notices.last)
        wake(d);
}

/* ---- The main fiber ---- */

static uint64_t next_walking(const struct finder *d)
{
    return d->walking ? UINT64_MAX : MIN(next_walk(d), d->asking ? UINT64_MAX : d->closed.until);
}

/* Does what is due, or waits for it. Returns the size of the largest batch, or an error. */
static int work(struct fiber *f, struct finder *d)
{
    uint64_t next;
    int n;

    if (span_list_rewind(d->list, finder_time(d)))
        d->walked = (struct span_walk){0};
    next = MIN(next_walking(d), next_fetch(d));
    for (enum span_queue queue = SPAN_NEW; queue < SPAN_QUEUES; queue++)
        next = MIN(next, next_batch(d, queue));
    if (next > env_now(f->env) && d->examined == d->walked.command) {
        d->sleeper = f;
        (void)fiber_wait_until(f, MIN(next, env_now(f->env) + (RETRY_MAX_S * NS_PER_S))); /* The clock may be set meanwhile. */
        d->sleeper = NULL;
        return 0;
    }
    if (next_walking(d) <= env_now(f->env) && fiber_start(&d->s->fibers, walk, d) < 0)
        return -TC_E_NOMEM;
    if (next_fetch(d) <= env_now(f->env) && fiber_start(&d->s->fibers, fetch, d) < 0)
        return -TC_E_NOMEM;
    n = sort_entries(f, d);
    for (enum span_queue queue = SPAN_READY; queue < SPAN_QUEUES; queue++) {
        if (queue == SPAN_READY && finder_pauses(d))
            continue;
        if (next_batch(d, queue) <= env_now(f->env) && fiber_start(&d->s->fibers, ask_for_batch, &(struct batch_start){d, queue}) < 0)
            return -TC_E_NOMEM;
    }
    return n;
}

static int finder_run(struct fiber *f, void *finder)
{
    struct finder *d = finder;
    const struct storage_server *s = d->s;

    d->walked = span_list_last_walk(d->list);
    d->notices.done = span_list_last_notice(d->list);
    if (!d->notices.heard_at)
        d->notices.last = d->notices.done;
    while (!s->fatal_told) {
        int r = 0;

        if (!layout_count(s->map->classes)) {
            d->walked = (struct span_walk){0};
            d->counted = false;
            r = d->walking || d->asking || d->notices.fetching ? -TC_E_AGAIN : span_list_erase(f, d->list);
            if (r == 0 && !layout_count(s->map->classes)) {
                span_list_close(TAKE(d->list));
                break;
            }
        } else if (!d->counted) {
            r = span_list_count(f, d->list);
            d->counted = r == 0;
            span_list_mark(d->list);
        } else if (s->registered && s->time_off) {
            r = work(f, d);
        }
        fiber_release(f, 0);
        if (r < 0)
            back_off(d, &d->errors, ERROR_RETRY_MAX_S);
        else
            d->errors.retries = (struct backoff){0};
        if (r < SPAN_PAGE_MAX)
            (void)fiber_sleep_ms(f, GATHER_MS + d->errors.retries.delay_ms);
    }
    return 0;
}

static void start_fire(struct env_timer *t)
{
    struct finder *d = container_of(t, struct finder, start);

    if (fiber_start(&d->s->fibers, finder_run, d) < 0)
        env_timer_set(d->s->env, t, env_now(d->s->env) + NS_PER_S);
}

static void start(struct finder *d)
{
    d->list = span_list_open(d->s->cs, d->s->cfg.tiny_stripes, wake, d);
    env_timer_set(d->s->env, &d->start, env_now(d->s->env));
}

uint64_t finder_unreadable_spans(const struct storage_server *s)
{
    const struct span_list *list = s->stripes && s->stripes->finder ? s->stripes->finder->list : NULL;

    return list ? span_list_tally(list, SPAN_ALL_CLASSES).errors[SPAN_UNREADABLE] : 0;
}

static bool is_acknowledged(const void *list, uint64_t ino, uint32_t span)
{
    return loss_list_overlaps(list, ino, span * SPAN_CHUNKS, span * SPAN_CHUNKS + SPAN_CHUNKS - 1);
}

bool finder_spans_are_acknowledged(struct fiber *f, struct storage_server *s, const struct loss_list *list)
{
    return !s->stripes->finder->list || span_list_all_unreadable(f, s->stripes->finder->list, is_acknowledged, list);
}

void finder_note(struct storage_server *s, uint64_t ino, uint32_t span)
{
    if (s->stripes->finder->list)
        (void)span_list_note(s->stripes->finder->list, ino, span, SPAN_URGENT); /* The next walk makes up for a failure. */
}

void finder_note_kept(struct storage_server *s, const struct chunk_key *key)
{
    if (s->stripes->finder->list)
        (void)span_list_note(s->stripes->finder->list, key->ino, key->index / SPAN_CHUNKS, SPAN_CHANGED);
}

void finder_scrub_ended(struct storage_server *s, uint64_t at)
{
    struct finder *d = s->stripes->finder;

    if (d->scrub_ended != at)
        wake(d);
    d->scrub_ended = at;
}

void finder_retry_soon(struct finder *d)
{
    for (struct finder_backoff *b = d->queues; b < d->queues + SPAN_QUEUES; b++) {
        b->until = MIN(b->until, env_now(d->s->env) + NS_PER_S);
        b->retries.delay_ms = MIN(b->retries.delay_ms, 1000U);
    }
    wake(d);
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
        finder_retry_soon(d);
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
    buf_unref(d->report);
    free(d);
}
