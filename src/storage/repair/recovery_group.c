/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Rebuilds, compares or purges this node's replica of one placement group (PG), on a fiber that the scheduler in recovery.c starts.
 *
 * A comparison first tries to find the differences among the chunks that changed last (compare_recent.c), and a quick one does no more.
 * All other work lists the replicas (group_listing.c), and then works through the chunks that are "due" (group_chunks.c). It deletes those
 * of deleted inodes unless a snapshot needs them, and copies the others to this node, the small ones in batches.
 *
 * If a member that is leaving the PG has answered, a rebuild also reads the chunks that this node already has (verify.h). A purge passes
 * chunks to recovery_former.c: all of a PG that this node has left (WORK_DROP), or those that differ in one that it rejoins (WORK_SHED).
 * The work ends with an error if the PG's epoch changes, a quorum is missing or space is short.
 *
 * These steps are repeated for one range of keys after another, so the memory needed does not depend on the size of a PG.
 */
#include "storage/chunks/chunk_file_gaps.h"
#include "storage/repair/group_work.h"

#define PAGE_MAX 1024
#define DUE_BYTES UINT64_C(120) /* the memory that is allowed for a listed chunk */

static void work_free(void *work)
{
    struct pg_work *w = work;

    for (uint32_t i = 0; i < w->n_sources; i++)
        rpc_answers_fini(&w->sources[i].answer, 1);
    group_forget_chunks(w);
    DL_DELETE(w->r->works, w);
    ASSERT(w->r->n_running > 0 && w->r->n_due >= w->n_due);
    w->r->n_running--;
    w->r->n_dropping -= w->kind == WORK_DROP;
    w->r->n_due -= w->n_due;
    free(w);
}

static int settle_range(struct pg_work *w)
{
    struct storage_server *s = w->r->s;
    const int status = group_settle_chunks(w);

    if (status < 0)
        return status;
    /* A new replica records nothing, because it has not read what it has just copied. */
    if (!w->undecided && w->verifying && map_is_c1(&s->map->pgs[w->pg], s->id.store))
        verified_range_add(&w->r->pgs[w->pg].verified, w->epoch, env_now(s->env), w->resume ? &w->after : NULL, w->more ? &w->last : NULL);
    return 0;
}

static int settle_all_ranges(struct pg_work *w)
{
    struct chunk_store *cs = w->r->s->cs;
    int status;

    do {
        status = group_list_range(w);
        status = status < 0 ? status : settle_range(w);
        w->after = w->last;
        w->resume = true;
    } while (status == 0 && w->more);
    if (status == 0 && w->kind == WORK_BACKFILL && chunk_store_has_file_gaps(cs, w->pg) && !chunk_store_file_gaps_durable(cs))
        status = -TC_E_AGAIN;
    return status;
}

static int compare(struct pg_work *w)
{
    int status;

    (void)fiber_sleep_ms(w->f, 0); /* The work never ends inside group_start(). */
    status = work_is_stale(w) ? -TC_E_STALE_EPOCH : group_find_recent(w);
    if (status == -TC_E_AGAIN && !w->r->pgs[w->pg].quick)
        return settle_all_ranges(w);
    return status < 0 ? status : settle_range(w);
}

/* The argument is valid only until the first wait. */
static int work_run(struct fiber *f, void *arg)
{
    const struct pg_work begun = *(const struct pg_work *)arg;
    struct recovery *r = begun.r;
    struct pg_work *w = fiber_hold(f, work_free, tc_malloc(sizeof(*w)));
    int status;

    *w = begun;
    w->f = f;
    r->pgs[w->pg].running = true;
    r->pgs[w->pg].former.keeping = 0;
    r->pgs[w->pg].former.needed = false;
    r->n_running++;
    r->n_dropping += w->kind == WORK_DROP;
    w->serial = r->works ? r->works->prev->serial + 1 : 0;
    DL_APPEND(r->works, w);
    status = w->kind == WORK_COMPARE ? compare(w) : settle_all_ranges(w);
    if (status == 0 && w->undecided)
        status = -TC_E_UNKNOWN_BLOCK;
    ASSERT(w->healing == 0 && w->checking == CHECK_NONE && (status < 0 || w->n_due == 0));
    fiber_release(f, 0);
    recovery_group_done(r, begun.pg, begun.epoch, begun.kind, status);
    return 0;
}

int group_start(struct recovery *r, uint64_t pg, enum group_work kind)
{
    struct storage_server *s = r->s;
    struct pg_work w = {.r = r, .pg = pg, .epoch = s->map->pgs[pg].epoch, .map_epoch = s->map->epoch, .kind = kind};

    ASSERT(!r->pgs[pg].running && kind != WORK_NONE && kind != WORK_DIGEST);
    ASSERT(kind != WORK_DROP || !map_is_voter(&s->map->pgs[pg], s->id.store));
    return fiber_start(&s->fibers, work_run, &w);
}

/* ---- all groups that are being worked on ---- */

/* Replicas list nearly the same chunks, so twice a page leaves room for their differences and the hash table. */
uint32_t group_page_size(uint64_t memory_bytes)
{
    static_assert(sizeof(struct due) <= DUE_BYTES);
    return (uint32_t)MIN(memory_bytes / (2 * DUE_BYTES * PGS_AT_ONCE) + 1, (uint64_t)PAGE_MAX);
}

void groups_map_changed(struct recovery *r)
{
    for (const struct pg_work *w = r->works; w; w = w->next) {
        if (w->next_due && work_is_stale(w))
            fiber_wake_soon(w->f);
    }
}

uint64_t groups_backlog(const struct recovery *r)
{
    const struct pg_work *w;
    uint64_t chunks = 0;

    DL_FOREACH(r->works, w) {
        if (w->kind != WORK_DROP && !r->pgs[w->pg].routine)
            chunks += w->n_due;
    }
    return chunks;
}
