/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Files that no index entry names: left by a crash between a file and its record. Some time after a start the
 * directories are listed, one after another; a file of an earlier life that is not its chunk's goes the way of
 * all removed files, through the next merge round. File numbers of this life are higher, and are left alone.
 *
 * A directory whose names do not fit into the memory budget is listed several times, for one range of file numbers each time.
 *
 * Looking up every file would read the whole index after each start. A large store therefore checks only the newest files, which are
 * the ones that a crash can have interrupted, and leaves the older ones (whose deletion may have been lost) to the next scrub.
 */
#include "storage/chunks/chunk_impl.h"

#include "common/base/log.h"
#include "storage/chunks/chunk_digests.h"
#include "storage/chunks/fragment_rows.h"

#define SWEEP_AFTER_NS (10 * NS_PER_S)
#define NEWEST_NUMBERS (UINT64_C(4) * FILE_NUMBERS_LOST) /* Every start skips FILE_NUMBERS_LOST. */

struct sweep {
    struct chunk_store *cs;
    struct env_job job;
    struct env_timer timer, check_timer;
    int dir, status;
    uint64_t floor; /* highest number of earlier lives */
    uint64_t first; /* the lowest number that this sweep checks */
    uint64_t low, high; /* the file numbers of this listing, both included */
    struct unlink_work *names; /* of the directory at hand: array */
    uint32_t n, cap, at;
    uint64_t found;
    bool fragments; /* A listing has met a fragment file. */
};

/* Halves the range of file numbers, and forgets the names that a later listing will cover. */
static void narrow(struct sweep *sw)
{
    uint32_t kept = 0;

    sw->high = sw->low + (sw->high - sw->low) / 2;
    for (uint32_t i = 0; i < sw->n; i++) {
        if (sw->names[i].file <= sw->high)
            sw->names[kept++] = sw->names[i];
    }
    sw->n = kept;
}

static int on_name(void *arg, const char *name)
{
    struct sweep *sw = arg;
    struct chunk_key key;
    uint64_t file;

    sw->fragments = sw->fragments || fragment_file_name_parse(name, &(struct fragment_key){0}, &file);
    if (!chunk_file_name_parse(name, &key, &file))
        return 0;
    while (sw->n * sizeof(*sw->names) >= sw->cs->opt.memory.listings && sw->low < sw->high)
        narrow(sw);
    if (file < sw->low || file > sw->high)
        return 0;
    if (sw->n == sw->cap) {
        sw->cap += sw->cap / 4 + 1024;
        sw->names = tc_realloc(sw->names, sw->cap * sizeof(*sw->names));
    }
    sw->names[sw->n++] = (struct unlink_work){.key = key, .file = file};
    return 0;
}

static int by_index_order(const void *a, const void *b)
{
    const struct chunk_key *x = &((const struct unlink_work *)a)->key, *y = &((const struct unlink_work *)b)->key;

    return x->pg == y->pg ? chunk_key_cmp(x, y) : x->pg < y->pg ? -1 : 1;
}

static void list_run(struct env_job *j)
{
    struct sweep *sw = container_of(j, struct sweep, job);

    sw->n = sw->at = 0;
    sw->high = sw->floor;
    sw->status = vfs_list(sw->cs->vfs, sw->cs->file_dirs[sw->dir], on_name, sw);
    if (sw->n)
        qsort(sw->names, sw->n, sizeof(*sw->names), by_index_order);
}

static void list_done(struct env_job *j)
{
    struct sweep *sw = container_of(j, struct sweep, job);

    cs_job_done(sw->cs, j);
    env_timer_set(sw->cs->env, &sw->check_timer, env_now(sw->cs->env));
}

static void list_next(struct sweep *sw)
{
    sw->job.run = list_run;
    sw->job.done = list_done;
    cs_job(sw->cs, &sw->cs->maintenance, &sw->job);
}

/* false: cannot say now. */
static bool is_orphan(struct chunk_store *cs, const struct unlink_work *name)
{
    struct chunk *c;
    int r = chunk_get(cs, &name->key, false, &c);
    bool orphan;

    if (r < 0)
        return r == -TC_E_NOENT;
    orphan = c->file != name->file;
    for (uint32_t b = 0; b < c->n; b++) { /* an index entry that was damaged may have lost the name */
        if (c->blocks[b].kind == RUN_UNKNOWN && !c->blocks[b].vepoch)
            orphan = false;
    }
    chunk_put(cs, c);
    return orphan;
}

static void check_fire(struct env_timer *t)
{
    struct sweep *sw = container_of(t, struct sweep, check_timer);
    struct chunk_store *cs = sw->cs;
    const struct work_budget budget = work_budget();

    for (; sw->at < sw->n && work_left(&budget); sw->at++) {
        if (!is_orphan(cs, &sw->names[sw->at]))
            continue;
        struct unlink_work *w = tc_calloc(1, sizeof(*w));

        w->key = sw->names[sw->at].key;
        w->file = sw->names[sw->at].file;
        DL_APPEND(cs->unlinks, w);
        sw->found++;
    }
    if (sw->at < sw->n) {
        env_timer_set(cs->env, t, env_now(cs->env));
        return;
    }
    sw->low = sw->high < sw->floor ? sw->high + 1 : sw->first;
    if (sw->low > sw->first || ++sw->dir < FILE_DIRS) {
        list_next(sw);
        return;
    }
    if (sw->fragments) /* A start that recorded nothing has used the same numbers as this one. */
        fragments_sweep(cs, sw->first, sw->floor + FILE_NUMBERS_LOST);
    if (sw->found)
        LOG_INFO("storage", "deleted orphaned files left by a crash", "files=%llu", (unsigned long long)sw->found);
    free(sw->names);
    sw->names = NULL;
    sw->cap = sw->n = 0;
    if (!env_timer_armed(&cs->merge_timer))
        env_timer_set(cs->env, &cs->merge_timer, env_now(cs->env));
}

static void sweep_fire(struct env_timer *t)
{
    list_next(container_of(t, struct sweep, timer));
}

void sweep_open(struct chunk_store *cs)
{
    struct sweep *sw = tc_calloc(1, sizeof(*sw));

    sw->cs = cs;
    sw->floor = cs->file_last;
    if ((cs->n_chunks + cs->fragments->totals.rows) * sizeof(*sw->names) > cs->opt.memory.listings && sw->floor > NEWEST_NUMBERS)
        sw->low = sw->first = sw->floor - NEWEST_NUMBERS;
    sw->check_timer.fn = check_fire;
    sw->timer.fn = sweep_fire;
    cs->sweep = sw;
    env_timer_set(cs->env, &sw->timer, env_now(cs->env) + SWEEP_AFTER_NS);
}

void chunk_store_sweep_all(struct chunk_store *cs)
{
    struct sweep *sw = cs->sweep;

    if (!sw->first || sw->dir < FILE_DIRS) /* Nothing was left out, or the first sweep has not ended. */
        return;
    sw->floor = sw->first - 1;
    sw->first = sw->low = sw->found = 0;
    sw->dir = 0;
    list_next(sw);
}

void sweep_close(struct chunk_store *cs)
{
    struct sweep *sw = cs->sweep;

    if (!sw)
        return;
    env_timer_cancel(cs->env, &sw->timer);
    env_timer_cancel(cs->env, &sw->check_timer);
    free(sw->names);
    free(sw);
    cs->sweep = NULL;
}
