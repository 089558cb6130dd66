/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the chunks of a placement group that are due for work (see recovery_group.c).
 *
 * A listing takes a page of the manifest, the sorted list of chunks with their digests, from a quorum of the current replicas (C1 in the
 * map) and from this node. The chunks whose digests are not equal everywhere are due. A range of keys ends with the page that ends first:
 * up to there, every list is complete.
 */
#include "common/base/test_rules.h"
#include "storage/background/peer_health.h"
#include "storage/chunks/chunk_digests.h"
#include "storage/chunks/chunk_file_gaps.h"
#include "storage/chunks/chunk_gaps.h"
#include "storage/repair/copy_batch.h"
#include "storage/repair/group_work.h"
#include "storage/stripes/stripes.h"

#define CALL_NS (5 * NS_PER_S)
#define QUICK_CHANGES_MAX 64u /* of each replica, that a quick comparison looks at */

void group_forget_chunks(struct pg_work *w)
{
    struct due *d = w->chunks;

    HASH_CLEAR(hh, w->chunks);
    w->next_due = NULL;
    for (struct due *next; d; d = next) {
        next = d->hh.next;
        free(d);
    }
}

static struct due *due_at(struct pg_work *w, const struct chunk_key *key)
{
    struct due *d;

    HASH_FIND(hh, w->chunks, key, sizeof(*key), d);
    if (d)
        return d;
    d = tc_calloc(1, sizeof(*d));
    d->key = *key;
    HASH_ADD(hh, w->chunks, key, sizeof(d->key), d);
    return d;
}

uint32_t heal_sources(const struct map_pg *pg)
{
    return TC_RULE(BACKFILL_QUORUM) ? map_read_quorum(pg) : 1;
}

/* Whether there is a read quorum without the peers that have just missed a deadline. */
static bool enough_heard(struct storage_server *s, const struct map_pg *p)
{
    uint32_t ok = 0;

    for (unsigned i = 0; i < p->n; i++)
        ok += !peer_is_absent(s, p->voters[i], SILENCE_BRIEF);
    return ok >= map_read_quorum(p);
}

/* ---- recent changes ---- */

static void recent_differs(void *work, const struct chunk_key *key, bool local)
{
    struct due *d = due_at(work, key);

    d->local = d->local || local;
    d->usable = true;
}

int group_find_recent(struct pg_work *w)
{
    struct recovery *r = w->r;
    const struct recent_check check = {.s = r->s, .pg = w->pg, .epoch = w->epoch, .skip_silent = enough_heard(r->s, &r->s->map->pgs[w->pg]),
                                       .max = r->pgs[w->pg].quick ? QUICK_CHANGES_MAX : MAX(r->page, QUICK_CHANGES_MAX),
                                       .differs = recent_differs, .arg = w};
    const int status = compare_recent(w->f, &check);

    return work_is_stale(w) ? -TC_E_STALE_EPOCH : status;
}

/* ---- listings ---- */

static bool beyond_range(const struct pg_work *w, const struct chunk_key *key)
{
    return w->more && chunk_key_cmp(key, &w->last) > 0;
}

/* A list continues after @key, so the current range ends there at the latest. */
static void range_end(struct pg_work *w, const struct chunk_key *key)
{
    if (!beyond_range(w, key))
        w->last = *key;
    w->more = true;
}

static void see(struct pg_work *w, const struct chunk_key *key, uint64_t digest, uint32_t blocks, bool local)
{
    struct due *d;

    if (beyond_range(w, key))
        return;
    d = due_at(w, key);
    if (!d->seen && !d->local)
        d->digest = digest;
    d->differ = d->differ || d->digest != digest || !digest; /* 0 means that the replica is corrupt. */
    d->usable = d->usable || digest || blocks;
    d->blocks = (uint16_t)blocks;
    d->batched = blocks <= COPY_CHUNK_BLOCKS && (blocks || layout_count(w->r->s->map->classes));
    d->seen += !local;
    d->local = d->local || local;
}

/* A replica that has to copy takes over its sources' file gaps, as it would record each of their lost chunks (PROTOCOL 4.15). */
static int inherit_gaps(struct pg_work *w, struct source *src, const struct manifest_res *res)
{
    if (res->gaps_next && res->gaps_next <= src->gaps_from)
        return -TC_E_BAD_MESSAGE;
    for (const struct file_gap *gap = res->gaps.items; gap < res->gaps.items + res->gaps.n; gap++) {
        const int r = gap->first <= gap->last ? chunk_store_file_gap_add(w->r->s->cs, w->pg, *gap) : -TC_E_BAD_MESSAGE;

        if (r < 0)
            return r;
        w->inherited = w->inherited || r > 0;
    }
    src->gaps_from = res->gaps_next;
    return 0;
}

/* Returns 1 if the source has to be asked again, for further file gaps. */
static int take_page(struct pg_work *w, struct source *src)
{
    struct manifest_res res;
    int status = rpc_decode(&src->answer, &manifest_res_schema, &res);

    if (status == 0 && (res.pg_epoch != w->epoch || (!res.eof && !res.items.n)))
        status = -TC_E_STALE_EPOCH;
    if (status == 0 && w->kind == WORK_BACKFILL)
        status = inherit_gaps(w, src, &res);
    if (status == 0 && w->kind == WORK_BACKFILL && res.gaps_next)
        status = 1;
    for (uint32_t i = 0; status == 0 && i < res.items.n; i++) {
        const struct manifest_item *it = &res.items.items[i];
        struct chunk_key key = {w->pg, it->ino, it->index, it->gen};

        see(w, &key, it->digest, it->blocks, false);
        if (!res.eof && i + 1 == res.items.n)
            range_end(w, &key);
    }
    rpc_answers_fini(&src->answer, 1);
    return status;
}

static void ask_for_page(const struct pg_work *w, struct rpc_batch *batch, struct source *src)
{
    const struct manifest_req req = {.barrier = w->map_epoch, .pg = w->pg, .pg_epoch = w->epoch, .max = w->r->page,
                                     .after_ino = w->after.ino, .after_index = w->after.index, .after_gen = w->after.gen,
                                     .resume = w->resume, .store = src->store, .gaps_from = src->gaps_from};

    peer_send(batch, w->r->s, src->store, MSG_MANIFEST, &req, NULL, CALL_NS, &src->answer);
}

/* Lists this node's own page. */
static int list_local(struct pg_work *w)
{
    struct storage_server *s = w->r->s;
    struct chunk_digest *d = tc_calloc(w->r->page, sizeof(*d));
    uint32_t n = w->r->page;
    bool eof;
    int r = chunk_store_manifest(s->cs, w->pg, w->resume ? &w->after : NULL, d, &n, &eof);

    if (r == 0 && w->kind == WORK_BACKFILL && chunk_store_gap(s->cs, w->pg).rows.any) /* This listing is no vote (PROTOCOL 4.15). */
        r = -TC_E_UNKNOWN_BLOCK;
    for (uint32_t i = 0; r == 0 && i < n; i++) {
        if (d[i].damaged)
            scrub_damaged(s, &d[i].key);
        if (w->kind == WORK_SHED && d[i].blocks)
            finder_note_kept(s, &d[i].key);
        see(w, &d[i].key, d[i].damaged ? 0 : d[i].digest, d[i].damaged ? d[i].blocks : 0, true);
    }
    if (r == 0 && !eof)
        range_end(w, &d[n - 1].key);
    free(d);
    return r;
}

/* Takes one page from each replica. Returns an error only for this node's own. */
static int list_pages(struct pg_work *w)
{
    struct storage_server *s = w->r->s;
    const struct map_pg *p = &s->map->pgs[w->pg];
    const bool enough = enough_heard(s, p);
    const uint32_t quorum = map_read_quorum(p);
    struct rpc_batch *batch = rpc_batch_new(w->f);
    uint32_t ok = map_is_c1(p, s->id.store);
    int status;

    ASSERT(!work_is_stale(w) && !w->chunks && !w->healing);
    w->more = w->inherited = false;
    w->n_sources = 0;
    for (unsigned i = 0; i < p->n && w->kind != WORK_DROP; i++) {
        struct source *src = &w->sources[w->n_sources];

        if (p->voters[i] == s->id.store)
            continue;
        w->n_sources++;
        *src = (struct source){.store = p->voters[i], .gaps_from = w->kind == WORK_BACKFILL ? 1 : UINT64_MAX, .status = -TC_E_UNREACHABLE};
        if (!enough || !peer_is_silent(s, src->store, SILENCE_BRIEF))
            ask_for_page(w, batch, src);
    }
    status = list_local(w);
    for (struct rpc_answer *answer; fiber_yield(w->f) == 0 && (answer = rpc_batch_next(batch, 0));) {
        struct source *src = container_of(answer, struct source, answer);

        src->status = take_page(w, src);
        if (src->status > 0) {
            ask_for_page(w, batch, src);
            continue;
        }
        ok += src->status == 0;
        if (ok >= quorum) /* A hung replica must not hold up the work. */
            rpc_batch_hurry(batch, COMPARE_HURRY_NS);
    }
    return status;
}

/* Only then is there redundancy to lose, so a rebuild after a failure reads nothing extra (PROTOCOL 6.12). */
static bool leaver_has_answered(const struct pg_work *w)
{
    const struct map_pg *pg = &w->r->s->map->pgs[w->pg];

    for (uint32_t i = 0; i < w->n_sources; i++) {
        bool stays = false;

        for (unsigned k = 0; k < pg->n_next; k++)
            stays = stays || pg->next[k] == w->sources[i].store;
        if (!stays && w->sources[i].status == 0)
            return true;
    }
    return false;
}

/* Keeps only the chunks that are due. */
static int select_due(struct pg_work *w)
{
    const struct map_pg *pg = &w->r->s->map->pgs[w->pg];
    uint32_t ok = map_is_c1(pg, w->r->s->id.store), answered = 0;
    struct due *d, *tmp;

    for (uint32_t i = 0; i < w->n_sources; i++)
        answered += w->sources[i].status == 0;
    ok += answered;
    if (w->kind != WORK_DROP && ok < heal_sources(pg))
        return -TC_E_NO_QUORUM;
    if (w->kind == WORK_DROP && w->chunks && former_must_stay(w->r, pg))
        return -TC_E_BUSY;
    w->verifying = w->kind == WORK_BACKFILL && leaver_has_answered(w) && TC_RULE(VERIFY_STAYING);
    HASH_ITER(hh, w->chunks, d, tmp) {
        bool same = d->local && !d->differ && d->seen == answered;
        bool due = w->kind == WORK_DROP || (!same && (w->kind != WORK_SHED || d->local));

        if (d->local || d->differ || d->seen != answered)
            d->batched = false;
        d->differ = !same;
        d->unread = w->verifying && d->local && !recovery_has_verified(w->r->s, &d->key);
        if ((due || d->unread) && !beyond_range(w, &d->key))
            continue;
        HASH_DEL(w->chunks, d);
        free(d);
    }
    return 0;
}

int group_list_range(struct pg_work *w)
{
    const size_t mark = fiber_mark(w->f);

    for (;;) {
        int status;

        (void)fiber_sleep_ms(w->f, 0); /* Many groups start in one step, and this node's page is a step's worth of work. */
        if (work_is_stale(w))
            return -TC_E_STALE_EPOCH;
        group_forget_chunks(w);
        status = list_pages(w);
        fiber_release(w->f, mark);
        if (status < 0 || !w->inherited || work_is_stale(w))
            return status < 0 ? status : select_due(w);
        /* A write may have given a chunk in an inherited gap a row since this node listed its own, so the range is listed again. */
        (void)chunk_store_file_gaps_durable(w->r->s->cs);
    }
}
