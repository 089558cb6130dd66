/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements rescue.h. A pass goes through all fragments and then all chunks, page by page. Fragments come first, because they may make
 * stubs readable. A page is repeated if a newer map explains its failures, and a whole pass if anything has remained unchecked.
 */
#include "common/base/log.h"
#include "storage/chunks/chunk_gaps.h"
#include "storage/rescue/rescue_int.h"

#define LEADER_PATIENCE_NS (30 * NS_PER_S)
#define PROGRESS_EVERY_NS (60 * NS_PER_S)

enum {
    AT_ONCE = 8, /* Each holds the listing of a span, or the answers about a chunk. */
    PAGE_CHUNKS = 128,
    PAGE_TRIES = 8,
    PASSES = 4,
    BETWEEN_PASSES_MS = 2000,
};

struct walk {
    struct rescue rescue;
    struct storage_server *s;
    uint64_t examined, told_at;
};

struct item {
    struct rescue *rescue;
    const struct fragment_row *row; /* NULL for a chunk */
    struct chunk_key key;
};

/* No other fiber of the rescue runs meanwhile. */
static int fetch_map(struct fiber *f, struct storage_server *s, bool first)
{
    const size_t mark = fiber_mark(f);
    const uint64_t deadline = env_now(s->env) + LEADER_PATIENCE_NS;
    struct cluster_map msg;
    int r = first ? 0 : leader_request(f, s, MSG_MAP_GET, &(struct map_get_req){.have = s->map->epoch}, deadline, &msg);

    if (r == 0 && (first || msg.epoch != s->map->epoch)) {
        struct map *m = map_new();

        r = leader_request(f, s, MSG_MAP_GET, &(struct map_get_req){0}, deadline, &msg);
        if (r == 0)
            r = map_apply(m, &msg);
        if (r == 0 && (memcmp(m->cluster, s->id.cluster, sizeof m->cluster) != 0 || !m->pgs))
            r = -TC_E_WRONG_CLUSTER;
        map_free(r == 0 ? s->map : m);
        s->map = r == 0 ? m : s->map;
    }
    fiber_release(f, mark);
    if (r < 0)
        return r;
    keys_map_changed(s);
    shifts_map_changed(s);
    return map_store(s->map, s->id.store) ? -TC_E_EXIST : 0;
}

static int examine(struct fiber *f, void *arg)
{
    const struct item *it = arg;

    return it->row ? rescue_fragment(f, it->rescue, it->row) : rescue_chunk(f, it->rescue, &it->key);
}

static void tell_progress(struct walk *w, uint32_t n)
{
    w->examined += n;
    if (env_now(w->s->env) < w->told_at + PROGRESS_EVERY_NS)
        return;
    w->told_at = env_now(w->s->env);
    LOG_INFO("storage", "still comparing the data directory with the cluster", "examined=%llu fragments_given=%llu blocks_given=%llu",
             (unsigned long long)w->examined, (unsigned long long)w->rescue.report.fragments, (unsigned long long)w->rescue.report.blocks);
}

static int examine_page(struct fiber *f, struct walk *w, const struct item *items, uint32_t n)
{
    struct rescue_remainder *left = &w->rescue.report.left;
    const struct rescue_remainder before = *left;

    server_look(w->s);
    tell_progress(w, n);
    for (uint32_t tries = 1;; tries++) {
        struct fiber_group workers = {.parent = f, .max = AT_ONCE};
        const uint64_t epoch = w->s->map->epoch;
        int r = 0;

        for (uint32_t i = 0; r == 0 && i < n; i++)
            r = fiber_group_start(&workers, examine, &items[i], sizeof(*items));
        r = fiber_group_wait(&workers, r);
        if (r < 0 || left->unchecked == before.unchecked || tries == PAGE_TRIES)
            return r;
        r = fetch_map(f, w->s, false);
        if (r < 0 || w->s->map->epoch == epoch)
            return r;
        *left = before;
    }
}

static int walk_fragments(struct fiber *f, struct walk *w)
{
    const size_t mark = fiber_mark(f);
    struct fragment_key from = {0};
    int r = 0;

    for (struct fragment_page page = {.more = fragments_present(w->s->cs)}; r == 0 && page.more; fiber_release(f, mark)) {
        struct item *items;

        r = fragment_list(f, w->s->cs, &from, FRAGMENTS_ALL, &page);
        if (r < 0)
            break;
        items = fiber_alloc(f, (page.n + 1) * sizeof(*items), NULL);
        for (uint32_t i = 0; i < page.n; i++) {
            items[i] = (struct item){.rescue = &w->rescue, .row = &page.rows[i]};
            from = fragment_key_after(page.rows[i].key);
        }
        r = examine_page(f, w, items, page.n);
    }
    return r;
}

/* A chunk has a key for each of its generations, and is examined once for all of them. */
static int walk_group(struct fiber *f, struct walk *w, uint64_t pg)
{
    const size_t mark = fiber_mark(f);
    struct chunk_digest *page = fiber_alloc(f, PAGE_CHUNKS * sizeof(*page), NULL);
    struct item *items = fiber_alloc(f, PAGE_CHUNKS * sizeof(*items), NULL);
    struct chunk_key last = {0};
    bool end = false;
    int r = 0;

    while (r == 0 && !end) {
        uint32_t listed = PAGE_CHUNKS, n = 0;

        r = chunk_store_manifest(w->s->cs, pg, last.ino ? &last : NULL, page, &listed, &end);
        for (uint32_t i = 0; r == 0 && i < listed; last = page[i++].key) {
            if (page[i].key.ino != last.ino || page[i].key.index != last.index)
                items[n++] = (struct item){.rescue = &w->rescue, .key = {.pg = pg, .ino = page[i].key.ino, .index = page[i].key.index}};
        }
        if (r == 0)
            r = n ? examine_page(f, w, items, n) : fiber_yield(f);
    }
    fiber_release(f, mark);
    return r;
}

static int pass(struct fiber *f, struct walk *w, bool first)
{
    int r = fetch_map(f, w->s, first);

    w->rescue.report.left = (struct rescue_remainder){0};
    if (r == 0)
        r = walk_fragments(f, w);
    for (uint32_t pg = 0; r == 0 && pg < w->s->map->pg_count; pg++)
        r = walk_group(f, w, pg);
    return r;
}

static int run(struct fiber *f, void *arg)
{
    struct walk w = *(const struct walk *)arg;
    struct rescue_report *report = &w.rescue.report;
    int r = fiber_sleep_ms(f, 0);

    if (r == 0)
        r = pass(f, &w, true);
    for (uint32_t n = 1; r == 0 && report->left.unchecked && n < PASSES; n++) {
        r = fiber_sleep_ms(f, BETWEEN_PASSES_MS);
        r = r < 0 ? r : pass(f, &w, false);
    }
    report->status = r;
    report->index_gaps = chunk_store_gaps(w.s->cs);
    w.rescue.options.done(w.rescue.options.arg, report);
    return 0;
}

int rescue_open(struct env *env, const struct storage_config *cfg, const struct rescue_options *options, struct storage_server **ret_server)
{
    struct storage_config own = *cfg;
    struct storage_server *s;
    struct identity id;
    struct map *saved;
    int r = identity_peek(env_vfs(env), cfg->dir, &id);

    if (r < 0 || !id.start)
        return r < 0 ? r : -TC_E_NOENT;
    own.fast = id.home.dir[0] ? id.home.dir : NULL; /* Any other place would move the journal and the index. */
    own.node = cfg->node ? cfg->node : id.node;
    own.listen = own.advertise = "";
    r = server_open_files(env, &own, &s);
    if (r < 0)
        return r;
    s->cfg.fast = NULL;
    s->time_off = MAX(env_realtime(env), env_now(env) + 1) - env_now(env); /* The encoder needs it only to find idle data. */
    saved = TAKE(s->map); /* Without a map, the work on stripes does not start. */
    stripes_open(s);
    s->map = saved;
    r = leader_links_open(s);
    if (r == 0)
        r = fiber_start(&s->fibers, run, &(struct walk){.rescue = {.s = s, .options = *options}, .s = s, .told_at = env_now(env)});
    if (r < 0)
        storage_server_close(s);
    else
        *ret_server = s;
    return r;
}

bool rescue_is_complete(const struct rescue_report *report)
{
    const struct rescue_remainder *left = &report->left;

    return report->status == 0 && !report->index_gaps && !left->unchecked && !left->unplaced && !left->obsolete && !left->unreadable &&
           left->saved == left->unconfirmed;
}
