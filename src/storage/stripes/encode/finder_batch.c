/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Moves entries of the work list between its queues, and asks for their rounds (PROTOCOL 23.13). A note returns any entry to the start.
 *
 *   new ──► idling or later ──► ready or check ── a round leaves nothing to do ──► deleted
 *                                     └── repeated failures ──► stalled or repeat
 */
#include "common/wire/messages/migration.h"
#include "storage/chunks/fragment_store.h"
#include "storage/repair/ino_check.h"
#include "storage/repair/look.h"
#include "storage/stripes/encode/finder.h"
#include "storage/stripes/stripe_format.h"

#define ASKS_MAX 32         /* at once; many replicas ask for the same spans, and every encoder should have some */
#define INODES_MAX 64U      /* in one query to the leader */
#define QUICK_RETRIES 2     /* before an entry is stalled */
#define POSTPONEMENTS_MAX 4 /* After so many idle times, a span that keeps changing gets a round for its idle chunks. */
#define QUIET_S 600         /* for rounds that can wait: those of the default class, and failed ones of spans that are not idle */
#define UPLOAD_POLL_NS (4 * NS_PER_S)
#define UNDECIDED_POLL_S 16 /* the longest interval while the leader has no class for a file */
#define SLACK_MAX_S UINT64_C(60)
#define IDLE_MAX_S (UINT64_C(1) << 30) /* keeps all times from overflowing */
#define UNSTRIPED_BLOCKS 16            /* The encoder leaves so many alone, ... */
#define COPIED_BLOCKS 63               /* ... and would make plain copies of so many. */

struct visit {
    struct finder *d;
    struct span_entry e;
    uint8_t state; /* enum ino_state */
    bool truncated; /* The inode has truncation records. */
    uint32_t *failed;
    bool provisional; /* It is an upload, or its class is 0 because that is undecided. */
};

/* Adds some slack for the chunks on other nodes. Whole seconds keep the spans that were written together in file order. */
static uint64_t idle_time(uint64_t since, uint64_t after_s)
{
    return (since / NS_PER_S + after_s + MIN(after_s / 16, SLACK_MAX_S) + 2) * NS_PER_S;
}

static uint64_t after_of(const struct visit *v)
{
    const struct storage_class *c = class_by_id(v->d->s->map->classes, v->e.class_id);

    return c ? MIN(c->after_s, IDLE_MAX_S) : 0;
}

/* Returns the time before which a round for the span's replicated blocks would be premature. */
static uint64_t ready_at(const struct visit *v, uint64_t now)
{
    const struct span_entry *e = &v->e;
    const uint64_t after_s = after_of(v), mtime = e->mtime > now + ((after_s + 1) * NS_PER_S) ? 0 : e->mtime;

    if (e->class_id == CLASS_DEFAULT)
        return MAX(e->since, mtime) + finder_delay_ns(v->d, QUIET_S);
    if (v->d->urgent && e->blocks) /* A sequential writer gets a moment to finish the span. */
        return MIN(mtime, e->since + NS_PER_S) + NS_PER_S;
    return MIN(idle_time(mtime, after_s), e->since + (POSTPONEMENTS_MAX * idle_time(0, after_s)));
}

/* Updates the blocks that a round would free here. A round may seal them and still fail, and another node may have asked for it. */
static void measure(struct fiber *f, struct visit *v)
{
    const struct storage_server *s = v->d->s;
    const struct layout *l = layout_of_class(s->map->classes, v->e.class_id);
    const bool copies_help = l && (1 + l->shape.m < s->map->n || s->map->classes->default_disks != l->shape.disks);
    const bool migrates = l && (copies_help || l->shape.k > 1 || s->cfg.tiny_stripes);
    uint32_t blocks = 0;

    for (uint32_t i = 0; migrates && i < SPAN_CHUNKS; i++) {
        const uint32_t index = (v->e.span * SPAN_CHUNKS) + i;

        blocks += span_list_measure(f, v->d->list, (struct chunk_key){map_pg_of(s->map, v->e.ino, index), v->e.ino, index, 0});
    }
    if (migrates && blocks < v->e.blocks)
        pressure_note_sealed(v->d, v->e.blocks - blocks);
    if (!s->cfg.tiny_stripes && blocks <= (copies_help ? UNSTRIPED_BLOCKS : COPIED_BLOCKS))
        blocks = 0;
    if (blocks && blocks != v->e.blocks)
        v->e.failures = 0;
    v->e.blocks = blocks;
}

static uint32_t shares_in(struct fiber *f, const struct visit *v, const struct layout *l)
{
    const struct fragment_key from = {.group = span_group(l, v->e.ino, v->e.span), .ino = v->e.ino, .span = v->e.span};
    const size_t mark = fiber_mark(f);
    struct fragment_page page = {0};
    const int r = fragment_list(f, v->d->s->cs, &from, FRAGMENTS_OF_SPAN, &page);
    struct stripe_header h;
    uint32_t shares = 0;

    for (uint32_t i = 0; r == 0 && i < page.n && fiber_yield(f) == 0; i++) {
        if (page.rows[i].header.len && stripe_header_decode(page.rows[i].header, &h) == 0)
            shares += h.n_blocks * BLOCK_SHARES / (h.k + h.m);
    }
    fiber_release(f, mark);
    return r < 0 ? 1 : shares; /* A failed listing must not look like the absence of fragments. */
}

/* Returns what this node holds of the span in other classes. Closed layouts are left out, because the leader counts them whole. */
static uint32_t foreign_shares(struct fiber *f, const struct visit *v)
{
    const struct storage_server *s = v->d->s;
    uint32_t shares = 0;

    for (uint32_t i = 0; i < layout_count(s->map->classes); i++) {
        const struct layout *l = &s->map->classes->layouts[i];

        if (!l->closed && l->class_id != v->e.class_id && fragments_of_layout(s->cs, l->id).shares)
            shares += shares_in(f, v, l);
    }
    return shares;
}

/* Chooses the entry's queue and time. */
static void sort(struct visit *v, uint64_t now)
{
    struct span_entry *e = &v->e;
    const uint64_t ready = ready_at(v, now);
    const bool urgent = e->reasons & SPAN_URGENT, failing = e->failures > QUICK_RETRIES;

    e->due = urgent ? now : MAX(ready, now);
    if (v->provisional && !urgent && !(e->blocks && v->d->urgent)) {
        const uint64_t limit = finder_delay_ns(v->d, e->class_id && v->state != INO_UNKNOWN ? QUIET_S : UNDECIDED_POLL_S);

        e->queue = e->blocks ? SPAN_IDLING : SPAN_LATER;
        e->due = now + MIN(UPLOAD_POLL_NS + now - MIN(now, e->since), limit);
        if (v->state == INO_UNKNOWN)
            v->d->notices.pending_until = MAX(v->d->notices.pending_until, env_now(v->d->s->env) + (e->due - now));
    } else if (e->blocks && (ready <= now || v->d->urgent || !after_of(v))) {
        e->queue = failing ? SPAN_STALLED : SPAN_READY;
    } else if (e->blocks && (failing || !urgent)) { /* Only from this queue can a shortage of space bring it forward. */
        e->queue = SPAN_IDLING;
        e->due = urgent ? MIN(ready, now + finder_delay_ns(v->d, QUIET_S)) : ready;
    } else if (e->due > now) {
        e->queue = SPAN_LATER;
    } else {
        e->queue = failing ? SPAN_REPEAT : SPAN_CHECK;
    }
}

static void round_failed(struct visit *v, int status)
{
    struct span_entry *e = &v->e;

    ++*v->failed;
    e->failures = e->failures >= QUICK_RETRIES || (v->d->urgent && !e->blocks) ? QUICK_RETRIES + 1 : e->failures + 1;
    e->reasons |= SPAN_URGENT; /* It may have left a narrow or incomplete stripe. */
    if (status == -TC_E_NODATA && e->failures > QUICK_RETRIES)
        e->error = SPAN_UNREADABLE;
    else if (e->error != SPAN_UNREADABLE) /* An outage does not disprove that. */
        e->error = status == -TC_E_NOSPC ? SPAN_NO_SPACE : SPAN_NO_VERDICT;
    sort(v, finder_time(v->d));
    e->due += e->failures <= QUICK_RETRIES ? e->failures * NS_PER_S : 0;
}

/*
 * Trims this node's replica of a chunk. If the span is @stalled, it also trims the history, and then gives what is left to the replicas
 * that lack it. It takes nothing from them, because they may not have trimmed yet, and garbage could then circulate forever.
 */
static int settle_chunk(struct fiber *f, struct storage_server *s, struct chunk_key key, const struct ino_check_res *res, bool stalled)
{
    const struct replica_answers *all;
    const struct look *own = NULL;
    int r = look_at_replicas(f, s, key.ino, key.index, 0, &all);

    for (uint32_t i = 0; r == 0 && i < all->n; i++)
        own = all->of[i].store == s->id.store && all->of[i].status == 0 ? &all->of[i].look : own;
    if (!own || (!own->older && all_zeros((const uint8_t *)own->blocks, sizeof own->blocks)))
        return r;
    for (uint32_t t = 0; r == 0 && t < res->trims.n; t++) {
        if ((stalled && own->older) || ino_trim_masks(&res->trims.items[t], key.index, own->blocks, BLOCKS_PER_CHUNK))
            r = ino_trim_apply(f, s, &key, res, &res->trims.items[t]);
    }
    if (r == 0 && stalled && own->older && !res->trims.n)
        r = ino_trim_apply(f, s, &key, res, &(struct ino_trim){0});
    if (r == 0 && stalled && !all->group.n_next && s->map->pgs[key.pg].epoch == all->group.epoch)
        r = heal_chunk(f, &(struct heal){.s = s, .key = key, .mode = HEAL_ALL, .only_gives = true, .unsettled = true});
    return r;
}

/* A truncated or superseded version can return to one replica. Every round would then fail until the next full comparison. */
static void settle_span(struct fiber *f, struct visit *v)
{
    const bool stalled = v->e.failures > QUICK_RETRIES;
    struct storage_server *s = v->d->s;
    struct ino_check_res res;
    int r = 0;

    if (!stalled && !v->truncated)
        return;
    ino_check(f, s, &v->e.ino, 1, &res);
    for (uint32_t i = 0; r == 0 && res.states.p[0] == INO_ALIVE && i < SPAN_CHUNKS; i++) {
        const uint32_t index = v->e.span * SPAN_CHUNKS + i;
        const size_t mark = fiber_mark(f);

        r = settle_chunk(f, s, (struct chunk_key){map_pg_of(s->map, v->e.ino, index), v->e.ino, index, 0}, &res, stalled);
        fiber_release(f, mark);
    }
}

static void run_round(struct fiber *f, struct visit *v)
{
    struct finder *d = v->d;
    struct span_entry *e = &v->e;
    const struct span_encode_req req = {.ino = e->ino, .span = e->span, .class_id = MAX(e->class_id, (uint64_t)CLASS_DEFAULT),
                                        .urgent = d->urgent && e->blocks};
    uint64_t idle_in_s = 0;
    int r;

    d->urgent_asks += req.urgent;
    r = encoder_ask(f, d->s, req, &idle_in_s);
    d->urgent_asks -= req.urgent;
    if (r == -TC_E_AGAIN || r == -TC_E_NODATA)
        settle_span(f, v);
    if (e->blocks) {
        d->pace.round_at = env_now(f->env);
        measure(f, v);
    }
    if (r < 0) {
        round_failed(v, r);
        return;
    }
    e->shares = 0;
    e->reasons = idle_in_s || v->provisional ? SPAN_CHANGED : 0;
    e->blocks = idle_in_s ? e->blocks : 0;
    e->failures = e->error = 0;
    e->since = finder_time(d);
    e->mtime = e->since - MIN(e->since, (after_of(v) - MIN(after_of(v), idle_in_s)) * NS_PER_S);
    sort(v, e->since);
}

static int visit(struct fiber *f, void *arg)
{
    struct visit *v = arg;
    struct span_entry *e = &v->e;
    const enum span_queue from = e->queue;
    const uint64_t now = finder_time(v->d);

    if ((e->reasons & SPAN_NOTICED) && e->class_id && !v->provisional)
        e->reasons = (uint8_t)((e->reasons ^ SPAN_NOTICED) | (foreign_shares(f, v) ? SPAN_URGENT : 0));
    if (v->state == INO_UNKNOWN && e->failures < QUICK_RETRIES) { /* With asynchronous metadata, the data can precede the file. */
        e->class_id = e->blocks = e->shares = 0;
        e->queue = SPAN_NEW;
        e->due = now + (++e->failures * NS_PER_S);
    } else if ((v->state == INO_DEAD && !(e->reasons & SPAN_URGENT)) || (e->class_id == CLASS_DEFAULT && e->reasons == SPAN_WALKED)) {
        e->reasons = 0;
    } else if (e->reasons) {
        e->since = e->since ? MIN(e->since, now) : now;
        if (from < SPAN_READY && e->failures > QUICK_RETRIES) /* Its circumstances have changed, so it gets one more quick try. */
            e->failures = QUICK_RETRIES;
        measure(f, v);
        if (from < SPAN_READY || e->failures)
            e->shares = e->class_id != CLASS_DEFAULT && (e->reasons & SPAN_URGENT) ? foreign_shares(f, v) : 0;
        sort(v, now);
        if (from >= SPAN_READY && e->queue == from && e->due <= now)
            run_round(f, v);
    }
    return span_list_settle(v->d->list, *e);
}

int finder_batch(struct fiber *f, struct finder *d, enum span_queue queue, uint64_t time, uint32_t max, uint32_t *failed)
{
    const size_t mark = fiber_mark(f);
    struct span_page *page = fiber_alloc(f, sizeof(*page), NULL);
    struct fiber_group visits = {.parent = f, .max = ASKS_MAX};
    int r = span_list_take(f, d->list, queue, time, max, page);
    uint32_t at = 0, blocks = 0;

    *failed = 0;
    for (const size_t query = fiber_mark(f); r == 0 && at < page->n; fiber_release(f, query)) {
        const uint32_t n = MIN(page->n - at, INODES_MAX);
        uint64_t inos[INODES_MAX];
        struct ino_check_res res;

        for (uint32_t i = 0; i < n; i++)
            inos[i] = page->items[at + i].ino;
        ino_check_classes(f, d->s, inos, n, &res);
        r = res.classes.n ? 0 : -TC_E_AGAIN;
        for (uint32_t i = 0; r == 0 && i < MIN(n, res.classes.n) && at < page->n; i++) {
            struct visit v = {d, page->items[at++], res.states.p[i], false, failed, res.classes.items[i] & CLASS_PROVISIONAL};

            for (uint32_t t = 0; t < res.trims.n; t++)
                v.truncated = v.truncated || res.trims.items[t].at == i;
            v.e.class_id = res.classes.items[i] & ~CLASS_PROVISIONAL;
            r = fiber_group_start(&visits, visit, &v, sizeof v);
            blocks += visits.running ? v.e.blocks : 0;
            if (queue == SPAN_READY && blocks >= BLOCKS_PER_CHUNK + d->pace.batch_blocks && finder_gives_way(d))
                page->n = at;
            (void)fiber_yield(f);
        }
    }
    r = fiber_group_wait(&visits, 0) < 0 || r < 0 ? -TC_E_AGAIN : (int)at;
    fiber_release(f, mark);
    return r;
}
