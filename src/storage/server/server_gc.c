/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the metadata leader says is to be deleted: rows of files removed or cut, with the answers to heartbeats.
 *
 * Rows become trims of a window with few chunks each, some at a time; when all are in the journal, one more that removes nothing
 * moves the cursor. A failure leaves the cursor: the leader sends the rows again, and trims do no harm twice.
 * The fragments of dead inodes are deleted between those two steps, when no new ones can arrive.
 */
#include "storage/chunks/chunk_find.h"
#include "storage/chunks/fragment_store.h"
#include "storage/server/server_int.h"
#include "storage/stripes/stripes.h"

#define GC_BATCH_MAX 512
#define GC_AT_ONCE 256
#define GC_UNITS_AT_ONCE (2 * WORK_BUDGET) /* All trims in flight may be applied in one step. */

struct gc_trim {
    struct chunk_trim_op op;
    struct storage_server *s;
    uint64_t units; /* the work of applying it */
};

struct gc_run {
    struct storage_server *s;
    struct env_timer timer;
    struct gc_item *items;
    uint32_t **kept; /* of each item */
    uint32_t n, cur, left;
    uint64_t units;          /* of the trims in flight */
    struct chunk_trim_op op; /* the latest window of the current item, if @begun is set */
    struct chunk_find find;
    bool begun;
    uint32_t pg_count;
    uint64_t map_epoch; /* the leader's, when it sent the items */
    bool fragments_begun;
    bool last;
    bool more; /* The leader has further rows. */
    int status;
};

static void gc_step(struct storage_server *s);

void server_gc_end(struct storage_server *s)
{
    for (uint32_t i = 0; s->gc && i < s->gc->n; i++)
        free(s->gc->kept[i]);
    if (s->gc) {
        env_timer_cancel(s->env, &s->gc->timer);
        free(s->gc->kept);
        free(s->gc->items);
    }
    free(s->gc);
    s->gc = NULL;
}

static void gc_fire(struct env_timer *t)
{
    gc_step(container_of(t, struct gc_run, timer)->s);
}

static void gc_done(struct chunk_trim_op *op, int status)
{
    struct gc_trim *t = container_of(op, struct gc_trim, op);
    struct storage_server *s = t->s;

    s->gc->units -= t->units;
    free(t);
    if (status < 0)
        s->gc->status = status;
    s->gc->left--;
    env_timer_set(s->env, &s->gc->timer, env_now(s->env)); /* This step has applied the trims. */
}

static void gc_submit(struct storage_server *s, const struct chunk_trim_op *op, uint64_t units)
{
    struct gc_trim *t = tc_calloc(1, sizeof(*t));
    int r;

    t->op = *op;
    t->op.done = gc_done;
    t->op.pg_count = s->gc->pg_count;
    t->s = s;
    t->units = units;
    s->gc->left++;
    s->gc->units += units;
    r = chunk_store_trim(s->cs, &t->op);
    if (r < 0) {
        s->gc->status = r;
        s->gc->left--;
        s->gc->units -= units;
        free(t);
    }
}

static uint64_t gc_chunks(const struct gc_item *it)
{
    uint64_t end = it->reach / CHUNK_SIZE + (it->reach % CHUNK_SIZE != 0);

    return MIN(end, (uint64_t)UINT32_MAX);
}

/* Submits the next window of the current item. A file may be petabytes long, and have few chunks or many. */
static void gc_window(struct storage_server *s, const struct work_budget *budget)
{
    struct gc_run *g = s->gc;
    const struct gc_item *it = &g->items[g->cur];
    uint64_t units = 0;
    int r;

    if (!g->begun) {
        g->op = (struct chunk_trim_op){.ino = it->ino, .size = it->size, .epoch = it->epoch, .kept = g->kept[g->cur],
                                       .n_kept = (uint32_t)it->kept.n, .made = it->made, .to = MIN(it->size / CHUNK_SIZE, gc_chunks(it))};
        chunk_find_init(&g->find, it->ino, (uint32_t)g->op.to, (uint32_t)gc_chunks(it), g->pg_count);
    }
    if (trim_is_final(it)) /* else copies of what snapshots see still come */
        chunk_store_removed(s->cs, it->ino);
    r = chunk_store_trim_window(s->cs, &g->find, budget, &g->op, &units);
    if (r < 0) {
        g->status = r;
        return;
    }
    if (g->op.from < g->op.to)
        gc_submit(s, &g->op, units);
    g->begun = r == 0;
    g->cur += r > 0;
}

static int gc_fragments(struct fiber *f, void *arg)
{
    struct gc_run *g = arg;
    int r;

    g->left++;
    r = fragments_trim(f, g->s, g->items, g->n, g->map_epoch);
    if (r < 0)
        g->status = r;
    g->left--;
    env_timer_set(f->env, &g->timer, env_now(f->env));
    return 0;
}

static void gc_step(struct storage_server *s)
{
    struct gc_run *g = s->gc;
    const struct work_budget budget = work_budget();

    if (trim_is_fenced(s, g->map_epoch))
        g->status = -TC_E_FENCED;
    while (g->cur < g->n && g->left < GC_AT_ONCE && g->units < GC_UNITS_AT_ONCE && g->status == 0 && !chunk_store_congested(s->cs)) {
        if (!work_left(&budget)) {
            env_timer_set(s->env, &g->timer, env_now(s->env));
            return;
        }
        gc_window(s, &budget);
    }
    if (g->left || (g->cur < g->n && g->status == 0)) /* if it is congested, the next heartbeat resumes it */
        return;
    if (g->status == 0 && !g->last && !g->fragments_begun && fragments_present(s->cs)) {
        g->fragments_begun = true;
        if (fiber_start(&s->fibers, gc_fragments, g) == 0)
            return;
        g->status = -TC_E_NOMEM;
    }
    if (g->status == 0 && !g->last) {
        struct chunk_trim_op op = {.gc_id = g->items[g->n - 1].id};

        g->last = true;
        gc_submit(s, &op, 0);
        if (g->left)
            return;
    }
    if (g->status == 0 && g->more) /* The disk sets the pace, and not the heartbeat interval. */
        leader_tell(s);
    server_gc_end(s);
}

void server_gc_take(struct storage_server *s, const struct store_beat_res *res)
{
    uint32_t n = MIN(res->gc.n, (uint32_t)GC_BATCH_MAX), k = 0;
    struct gc_run *g;

    if (s->gc) {
        gc_step(s);
        return;
    }
    if (!n || !s->map || !s->map->pg_count)
        return;
    g = tc_calloc(1, sizeof(*g));
    g->items = tc_calloc(n, sizeof(*g->items));
    g->kept = tc_calloc(n, sizeof(*g->kept));
    g->s = s;
    g->timer.fn = gc_fire;
    g->pg_count = s->map->pg_count;
    g->more = res->gc_more;
    g->map_epoch = res->map_epoch;
    for (uint32_t i = 0; i < n; i++) {
        const struct gc_item *it = &res->gc.items[i];

        if (it->id <= chunk_store_gc_cursor(s->cs))
            continue;
        g->kept[k] = it->kept.n ? tc_calloc(it->kept.n, sizeof(**g->kept)) : NULL;
        for (uint32_t b = 0; b < it->kept.n; b++)
            g->kept[k][b] = (uint32_t)it->kept.items[b];
        g->items[k++] = *it;
    }
    g->n = k;
    s->gc = g;
    if (k)
        gc_step(s);
    else
        server_gc_end(s);
}
