/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Closes the gaps that a salvage has left in the index (PROTOCOL 4.15), for one placement group at a time. It only finds out what was
 * lost, and marks that as unknown. The ordinary repair (scrub_repair.c) then restores it.
 *
 * Reading the blocks reveals lost packed data. For lost rows, the other replicas are asked which chunks exist. If too few of them can tell,
 * the group is set aside. After the last group, the leader is asked about all of those, and the next round closes their gaps. During the
 * comparison after a restore, the leader refuses to answer, and the groups stay set aside.
 */
#include "storage/repair/refill.h"

#include "common/base/log.h"
#include "common/base/work.h"
#include "storage/background/local_store.h"
#include "storage/background/peer_health.h"
#include "storage/chunks/chunk_digests.h"
#include "storage/chunks/chunk_file_gaps.h"
#include "storage/chunks/chunk_gaps.h"

#define CALL_NS (2 * NS_PER_S)
#define RETRY_MS 250
#define LEADER_RETRY_MS 2000
#define PAGE_CHUNKS 256u
#define SKIP_CHUNKS 128u
#define NOTE_ROWS 4u /* A placeholder takes one lookup, and three rows that are written only at the end of the step. */
#define GAP_ROWS 8u  /* A file gap is written at once, together with the totals. */

enum { SET_ASIDE = 1 };

struct refill {
    struct storage_server *s;
    struct fiber *f;
    struct chunk_span *unlisted; /* for each group, the part of its gap that only the metadata can list; NULL if there is none */
    bool leader_listed;          /* all of those */
};

/* The position in a span: the last chunk that was read or listed, if `resume` is set. */
struct cursor {
    struct chunk_key after;
    bool resume;
};

static struct cursor cursor_before(uint64_t pg, const struct chunk_key *first)
{
    return (struct cursor){{pg, first->ino - (first->index == 0), first->index - 1, 0}, first->ino || first->index};
}

/* Waits for @ms, and then until the node is able to work. After a fatal error, that is never. */
static void pause_ms(const struct refill *x, uint64_t ms)
{
    const struct storage_server *s = x->s;

    (void)fiber_sleep_ms(x->f, ms);
    while (s->fatal_told || !s->map || !s->map->pgs || !s->registered)
        (void)fiber_sleep_ms(x->f, RETRY_MS);
}

static int commit(const struct refill *x, int status)
{
    const int r = chunk_store_gap_commit(x->s->cs);

    return r < 0 ? r : status;
}

/* ---- packed data ---- */

static int read_chunk(const struct refill *x, struct chunk_key key)
{
    const size_t mark = fiber_mark(x->f);
    struct chunk_read item = {.key = key, .count = INDEX_PACKED_BLOCKS, .data = true};
    int r;

    do {
        const struct chunk_read *result = local_read(x->f, x->s, &item, 1, false)->items;

        r = result->status;
        item.below = result->older;
        fiber_release(x->f, mark);
    } while (r == 0 && item.below);
    return r;
}

/* Such a chunk has no data to lose, and a sparse file can have thousands. */
static bool is_placeholder(const struct chunk_digest *d)
{
    return d->damaged && !d->blocks;
}

static int read_span(const struct refill *x, uint64_t pg, struct chunk_span span)
{
    struct cursor c = cursor_before(pg, &span.first);
    bool skipping = false;
    int r = 0;

    while (r == 0) {
        struct chunk_digest page[SKIP_CHUNKS];
        uint32_t n = skipping ? SKIP_CHUNKS : 1, at = 0;

        pause_ms(x, 0);
        r = chunk_store_manifest(x->s->cs, pg, c.resume ? &c.after : NULL, page, &n, &(bool){false});
        while (r == 0 && at + 1 < n && is_placeholder(&page[at]))
            at++;
        if (r < 0 || n == 0 || chunk_key_cmp(&page[at].key, &span.last) > 0)
            break;
        c = (struct cursor){page[at].key, true};
        skipping = is_placeholder(&page[at]);
        r = skipping ? 0 : read_chunk(x, c.after);
    }
    return r;
}

/* ---- rows ---- */

/* Returns 1 if the page reaches the end of the span. */
static int take_page(const struct refill *x, const struct manifest_res *res, struct chunk_span span, struct cursor *c)
{
    for (uint32_t i = 0; i < res->items.n; i++) {
        const struct chunk_key key = {c->after.pg, res->items.items[i].ino, res->items.items[i].index, 0};
        int r;

        if (c->resume && chunk_key_cmp(&key, &c->after) <= 0)
            return -TC_E_BAD_MESSAGE;
        if (chunk_key_cmp(&key, &span.last) > 0)
            return 1;
        r = chunk_store_gap_note(x->s->cs, &key);
        if (r < 0)
            return r;
        *c = (struct cursor){key, true};
    }
    return res->eof;
}

/* Returns 1 if @store has listed the span and has no gap of its own, 0 if it has a gap, or an error. */
static int list_peer(const struct refill *x, uint64_t pg, uint64_t epoch, uint64_t store, struct chunk_span span)
{
    struct cursor c = cursor_before(pg, &span.first);
    bool partial = false;
    int r = 0;

    for (const size_t mark = fiber_mark(x->f); r == 0; fiber_release(x->f, mark)) {
        struct manifest_req req = {.pg = pg, .pg_epoch = epoch, .max = PAGE_CHUNKS, .after_ino = c.after.ino, .after_index = c.after.index,
                                   .resume = c.resume, .partial = true, .store = store};
        struct manifest_res res;

        pause_ms(x, 0);
        if (x->s->map->pgs[pg].epoch != epoch)
            return -TC_E_STALE_EPOCH;
        req.barrier = x->s->map->epoch;
        r = rpc_decode(peer_ask(x->f, x->s, store, MSG_MANIFEST, &req, CALL_NS), &manifest_res_schema, &res);
        if (r == 0 && (res.pg_epoch != epoch || (!res.eof && !res.items.n)))
            r = -TC_E_STALE_EPOCH;
        partial = partial || (r == 0 && res.partial);
        r = commit(x, r < 0 ? r : take_page(x, &res, span, &c));
    }
    return r < 0 ? r : !partial;
}

/* Silent peers come first, so that an attempt that cannot succeed ends before anything has been listed. */
static uint32_t peers_of(struct storage_server *s, const struct map_pg *pg, uint64_t out[PG_VOTERS_MAX], bool *ret_replaced)
{
    uint32_t n = 0;

    for (unsigned v = 0; v < pg->n; v++) {
        if (pg->voters[v] == s->id.store)
            continue;
        if (!map_store_there(s->map, pg->voters[v])) {
            *ret_replaced = true;
            continue;
        }
        out[n++] = pg->voters[v];
        if (peer_is_absent(s, pg->voters[v], SILENCE_BRIEF)) {
            out[n - 1] = out[0];
            out[0] = pg->voters[v];
        }
    }
    return n;
}

/*
 * A read quorum of the others has every chunk that was acknowledged. Without one, all of them have to answer, and the traces or the
 * metadata supply the rest. Returns SET_ASIDE if the metadata is needed.
 */
static int list_span(struct refill *x, uint64_t pg, struct chunk_span span)
{
    struct storage_server *s = x->s;
    const struct map_pg group = s->map->pgs[pg];
    uint64_t peers[PG_VOTERS_MAX];
    bool replaced = false, failed = false;
    const uint32_t n = peers_of(s, &group, peers, &replaced), quorum = heal_sources(&group);
    uint32_t complete = 0;

    for (uint32_t i = 0; i < n && complete < quorum; i++) {
        const int r = list_peer(x, pg, group.epoch, peers[i], span);

        complete += r > 0;
        failed = failed || r < 0;
        if (r < 0 && complete + (n - i - 1) < quorum)
            return r;
    }
    pause_ms(x, 0);
    if (s->map->pgs[pg].epoch != group.epoch)
        return -TC_E_STALE_EPOCH;
    if (complete >= quorum)
        return 0;
    if (failed)
        return -TC_E_NO_QUORUM;
    /* A replaced node may return with data that a lost row has superseded, so traces are not enough without its answer. */
    span = replaced ? span : chunk_store_gap(s->cs, pg).untraced;
    if (!span.any)
        return 0;
    if (!x->unlisted)
        x->unlisted = tc_calloc(s->map->pg_count, sizeof(*x->unlisted));
    if (!x->leader_listed) /* Otherwise it waits for the next round. */
        x->unlisted[pg] = span;
    return SET_ASIDE;
}

/* ---- the metadata ---- */

static int note_chunk(const struct refill *x, uint64_t ino, uint32_t index, struct work_budget *budget)
{
    const struct chunk_key key = {map_pg_of(x->s->map, ino, index), ino, index, 0};

    if (!chunk_span_common(x->unlisted[key.pg], (struct chunk_span){true, key, key}).any)
        return 0;
    work_spend(budget, WORK_ROWS, NOTE_ROWS);
    return chunk_store_gap_note(x->s->cs, &key);
}

/* The group gets a file gap for the chunks that follow those with placeholders, up to @last. */
static int note_rest(const struct refill *x, uint64_t ino, uint32_t last, uint64_t pg, struct work_budget *budget)
{
    const struct chunk_span all = {true, {pg, ino, FILE_GAP_FIRST, 0}, {pg, ino, last, 0}}, rest = chunk_span_common(x->unlisted[pg], all);
    int r;

    if (!rest.any)
        return 0;
    work_spend(budget, WORK_ROWS, GAP_ROWS);
    r = chunk_store_file_gap_add(x->s->cs, pg, (struct file_gap){ino, rest.first.index, rest.last.index});
    return MIN(r, 0);
}

/* Every chunk that lies within the size of the file, and that has no row, gets a placeholder or becomes part of a file gap. */
static int note_file(const struct refill *x, const struct file_size *file, struct work_budget *budget)
{
    const uint32_t last = (uint32_t)MIN((file->size - 1) / CHUNK_SIZE, (uint64_t)UINT32_MAX);
    const uint32_t n = last < FILE_GAP_FIRST ? last + 1 : FILE_GAP_FIRST + x->s->map->pg_count;
    int r = 0;

    for (uint32_t i = 0; i < n && r == 0; i++) {
        if (!work_left(budget)) {
            r = commit(x, 0);
            (void)fiber_sleep_ms(x->f, 0);
            *budget = work_budget_exact();
        }
        work_count(WORK_ITEMS, 1);
        work_spend(budget, WORK_ITEMS, 1);
        if (r == 0)
            r = i < FILE_GAP_FIRST ? note_chunk(x, file->ino, i, budget) : note_rest(x, file->ino, last, i - FILE_GAP_FIRST, budget);
    }
    return commit(x, r); /* The next file may have the same inode. */
}

/* One pass over the inodes serves all placement groups that are set aside. */
static int list_files(const struct refill *x)
{
    struct file_sizes_req req = {.first = UINT64_MAX};
    struct file_sizes_res page = {.next = 1};
    int r = 0;

    for (const struct chunk_span *span = x->unlisted; span < x->unlisted + x->s->map->pg_count; span++) {
        req.first = span->any ? MIN(req.first, span->first.ino) : req.first;
        req.last = span->any ? MAX(req.last, span->last.ino) : req.last;
    }
    ASSERT(req.first <= req.last);
    for (const size_t mark = fiber_mark(x->f); r == 0 && page.next; fiber_release(x->f, mark)) {
        const struct rpc_query q = {.type = MSG_FILE_SIZES, .body = &req, .deadline = env_now(x->s->env) + CALL_NS};
        struct work_budget budget;

        r = rpc(x->f, leader_current(x->s), &q, &page);
        if (r == 0 && page.next && page.next <= req.first)
            r = -TC_E_BAD_MESSAGE;
        budget = work_budget_exact();
        for (uint32_t i = 0; r == 0 && i < page.files.n; i++)
            r = note_file(x, &page.files.items[i], &budget);
        req.first = page.next;
    }
    return r;
}

/* ---- all gaps ---- */

bool refill_awaits_leader(const struct storage_server *s, uint64_t pg)
{
    return s->refill && s->refill->unlisted && s->refill->unlisted[pg].any;
}

/* Closes the group's gap in the packed data if it has one, and otherwise that in the rows. Returns 0, SET_ASIDE or an error. */
static int close_gap(struct refill *x, uint64_t pg, const struct index_gap *gap)
{
    struct storage_server *s = x->s;
    int r;

    if (pg >= s->map->pg_count || !map_is_voter(&s->map->pgs[pg], s->id.store)) {
        r = 0; /* If this node joins the group again, it does so as a new replica (PROTOCOL 6.5). */
    } else if (gap->packed.any) {
        ASSERT(!refill_awaits_leader(s, pg)); /* Gaps grow only while the node is stopped. */
        r = read_span(x, pg, gap->packed);
    } else {
        r = !refill_awaits_leader(s, pg) ? list_span(x, pg, gap->rows) : x->leader_listed ? 0 : SET_ASIDE;
        if (r == 0)
            chunk_store_gap_listed(s->cs, pg);
    }
    return r != 0 ? r : chunk_store_gap_close(s->cs, pg, gap->packed.any);
}

static void close_gaps(struct refill *x)
{
    bool closed_any = false;

    for (uint64_t pg = 0; pg <= UINT16_MAX;) {
        const struct index_gap gap = chunk_store_gap(x->s->cs, pg);
        int r;

        if (!gap.rows.any && !gap.packed.any) {
            pg++;
            continue;
        }
        r = close_gap(x, pg, &gap);
        closed_any = closed_any || r == 0;
        pg += r != 0;
        pause_ms(x, r < 0 ? RETRY_MS : 0);
    }
    if (closed_any)
        recovery_cut_off(x->s); /* The comparison hands the unknown chunks to the repair. */
}

static int refill(struct fiber *f, void *arg)
{
    struct refill *x = arg;
    uint64_t delay_ms = 0;

    x->f = f;
    do {
        pause_ms(x, delay_ms);
        close_gaps(x);
        if (x->leader_listed)
            free(TAKE(x->unlisted));
        x->leader_listed = false;
        delay_ms = RETRY_MS;
        if (x->unlisted) {
            const int r = list_files(x);

            x->leader_listed = r == 0;
            if (r < 0 && r != -TC_E_BUSY)
                free(TAKE(x->unlisted));
            delay_ms = r < 0 ? LEADER_RETRY_MS : 0;
        }
    } while (x->unlisted || chunk_store_gaps(x->s->cs));
    LOG_INFO("storage", "the index has no gaps any more", "node=%u", x->s->cfg.node);
    return 0;
}

int refill_open(struct storage_server *s)
{
    if (!chunk_store_gaps(s->cs))
        return 0;
    s->refill = tc_calloc(1, sizeof(*s->refill));
    s->refill->s = s;
    return fiber_start(&s->fibers, refill, s->refill);
}

void refill_close(struct storage_server *s)
{
    if (s->refill)
        free(s->refill->unlisted);
    free(TAKE(s->refill));
}
