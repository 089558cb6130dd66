/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Deletes the fragments of layouts that the map no longer has (PROTOCOL 23.17). A node has such fragments if it was drained or replaced
 * while it was down, because the removal of a layout does not wait for it. No encoder sees them, so the node gathers the evidence itself.
 */
#include "common/base/log.h"
#include "storage/stripes/stripe_need.h"

#define RETRY_NS NS_PER_S
enum { DOUBLINGS_MAX = 12 }; /* to about an hour, because each attempt has the holders read the stripes that are in doubt */

struct removed_layouts {
    struct storage_server *s;
    struct env_timer timer;
    uint64_t seen; /* a digest of the layouts and the pause in the last map */
    uint8_t failures;
    bool running, due;
};

struct sweep {
    struct storage_server *s;
    uint64_t began, group; /* the map epoch and the group of the present fragment */
    uint64_t needed, undecided;
};

static bool is_removed(const struct storage_server *s, uint64_t group)
{
    return !layout_by_id(s->map->classes, group_layout(group));
}

static int may_delete(void *arg, const struct fragment_row *row TC_UNUSED)
{
    const struct sweep *x = arg;

    return holder_paused(x->s, x->began) || !is_removed(x->s, x->group) ? -TC_E_FENCED : 0;
}

/* A row without a header stays if its file has none either, because that error may pass. */
static void sweep_fragment(struct fiber *f, struct sweep *x, const struct fragment_row *row)
{
    struct stripe_header header;
    int r;

    x->began = x->s->map->epoch;
    x->group = row->key.group;
    if (stripe_header_decode(row->header, &header) == 0)
        r = stripe_is_needed(f, x->s, &row->key, &header, EVIDENCE_TO_DELETE);
    else
        r = holder_recover_header(f, x->s, &row->key) ? -TC_E_AGAIN : -TC_E_CHUNK_CORRUPT;
    if (r == 0)
        r = fragment_drop(f, x->s->cs, &row->key, (struct fragment_guard){may_delete, x});
    x->needed += r > 0;
    x->undecided += r < 0;
}

/* A layout that the map has costs one page of the index. */
static int sweep(struct fiber *f, struct sweep *x)
{
    const size_t mark = fiber_mark(f);
    struct fragment_key from = {0};
    int r = 0;

    for (bool more = true; r == 0 && more && !holder_paused(x->s, x->s->map->epoch); fiber_release(f, mark)) {
        struct fragment_page page = {0};

        r = fragment_list(f, x->s->cs, &from, FRAGMENTS_ALL, &page);
        more = page.more;
        for (uint32_t i = 0; r == 0 && i < page.n; i++) {
            const struct fragment_row *row = &page.rows[i];

            if (is_removed(x->s, row->key.group)) {
                from = fragment_key_after(row->key);
                sweep_fragment(f, x, row);
            } else {
                from = (struct fragment_key){.group = group_id(group_layout(row->key.group) + 1, 0)};
            }
            r = fiber_yield(f);
        }
    }
    return r;
}

static int run(struct fiber *f, void *arg)
{
    struct removed_layouts *l = arg;
    struct sweep x = {.s = l->s};
    bool unfinished;

    l->running = true;
    l->due = false;
    unfinished = sweep(f, &x) < 0 || x.needed || x.undecided;
    l->running = false;
    if (x.needed && l->failures == DOUBLINGS_MAX / 2)
        LOG_WARN("storage", "keeping fragments of a removed layout, because no complete stripe has their data; see `tercet damaged`",
                 "node=%u fragments=%llu", l->s->cfg.node, (unsigned long long)x.needed);
    if (unfinished || l->due)
        env_timer_set(f->env, &l->timer, env_now(f->env) + (RETRY_NS << l->failures));
    l->failures = unfinished ? (uint8_t)MIN(l->failures + 1, DOUBLINGS_MAX) : 0;
    return 0;
}

/* A node that the leader has not admitted may have been given up, and must then keep all its data. */
static void on_timer(struct env_timer *timer)
{
    struct removed_layouts *l = container_of(timer, struct removed_layouts, timer);

    if (!l->running && (!l->s->registered || fiber_start(&l->s->fibers, run, l) < 0))
        env_timer_set(l->s->env, timer, env_now(l->s->env) + RETRY_NS);
}

void removed_layouts_map_changed(struct storage_server *s)
{
    struct removed_layouts *l = s->stripes->removed;
    const struct classes *c = s->map ? s->map->classes : NULL;
    uint64_t digest;

    if (!c)
        return;
    digest = 2 * c->paused_at + c->paused + 1;
    for (uint32_t i = 0; i < c->n_layouts; i++)
        digest = digest * UINT64_C(0x9e3779b97f4a7c15) + c->layouts[i].id;
    if (digest != l->seen && fragments_present(s->cs)) {
        l->due = true;
        l->failures = 0;
        env_timer_set(s->env, &l->timer, env_now(s->env));
    }
    l->seen = digest;
}

void removed_layouts_open(struct storage_server *s)
{
    struct removed_layouts *l = s->stripes->removed = tc_calloc(1, sizeof(*l));

    l->s = s;
    l->timer.fn = on_timer;
}

void removed_layouts_close(struct storage_server *s)
{
    struct removed_layouts *l = TAKE(s->stripes->removed);

    env_timer_cancel(s->env, &l->timer);
    free(l);
}
