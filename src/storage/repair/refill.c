/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Closes the gaps that a salvage has left in the index (PROTOCOL 4.15), for one placement group at a time. It only finds out what was
 * lost, and marks that as unknown. The ordinary repair (scrub_repair.c) then restores it.
 *
 *   IDLE ──► READING, a chunk at a time ──► IDLE      Packed data may be lost, which reading the blocks reveals.
 *     └────► LISTING, a page at a time ───► IDLE      Rows may be lost, so the other replicas are asked which chunks exist.
 *
 * If too few replicas can tell, the group is set aside. After the last group, the leader is asked about all of those (refill_files.h), and
 * the next round closes their gaps. During the comparison after a restore, the leader refuses to answer, and the groups stay set aside.
 */
#include "storage/repair/refill.h"

#include "common/base/log.h"
#include "storage/background/peer_health.h"
#include "storage/chunks/chunk_digests.h"
#include "storage/repair/refill_files.h"

#define CALL_NS (2 * NS_PER_S)
#define RETRY_NS (250 * NS_PER_MS)
#define LEADER_RETRY_NS (2 * NS_PER_S)
#define PAGE_CHUNKS 256u
#define SKIP_CHUNKS 128u

enum refill_state { IDLE, READING, LISTING };

struct refill { /* NOLINT(clang-analyzer-optin.performance.Padding): a node has only one. */
    struct storage_server *s;
    struct env_timer timer;
    enum refill_state state;
    uint64_t pg;
    bool closed_any; /* since the last comparison was started */
    struct chunk_span span;
    struct chunk_key after; /* the last chunk that was read or listed, if @resume is set */
    bool resume;

    struct chunk_read item;
    struct chunk_read_op read;
    bool reading;
    bool skipping; /* The last chunk was a placeholder. */

    struct rpc_call call;
    uint64_t epoch;
    uint64_t peers[PG_VOTERS_MAX];
    uint32_t n_peers, at;
    uint32_t complete, failed; /* peers that have listed the span and have no gap of their own; peers that have not listed it */
    bool partial;              /* The current peer has a gap. */
    bool replaced;             /* A member has been replaced, so it never answers. */

    struct chunk_span *unlisted; /* for each group, the part of its gap that only the metadata can list; NULL if there is none */
    bool leader_listed;          /* all of those */
    struct refill_files files;
};

static void wake(struct refill *f, uint64_t delay_ns)
{
    env_timer_set(f->s->env, &f->timer, env_now(f->s->env) + delay_ns);
}

static void end(struct refill *f, int status)
{
    if (status == 0)
        status = chunk_store_gap_close(f->s->cs, f->pg, f->state == READING);
    f->closed_any = f->closed_any || status == 0;
    f->pg += status < 0;
    f->state = IDLE;
    wake(f, status < 0 ? RETRY_NS : 0);
}

static void rewind_span(struct refill *f)
{
    const struct chunk_key *first = &f->span.first;

    f->resume = first->ino || first->index;
    f->after = (struct chunk_key){f->pg, first->ino - (first->index == 0), first->index - 1, 0};
}

/* ---- packed data ---- */

static void read_done(struct chunk_read_op *op);

static void read_chunk(struct refill *f, uint32_t below)
{
    f->item = (struct chunk_read){.key = f->after, .count = INDEX_PACKED_BLOCKS, .data = true, .below = below};
    f->read = (struct chunk_read_op){.items = &f->item, .n = 1, .done = read_done};
    f->reading = true;
    chunk_store_read(f->s->cs, &f->read);
}

static void read_done(struct chunk_read_op *op)
{
    struct refill *f = container_of(op, struct refill, read);

    chunk_read_op_fini(op);
    f->reading = false;
    if (f->item.status < 0)
        end(f, f->item.status);
    else if (f->item.older)
        read_chunk(f, f->item.older);
    else
        wake(f, 0);
}

/* Such a chunk has no data to lose, and a sparse file can have thousands. */
static bool is_placeholder(const struct chunk_digest *d)
{
    return d->damaged && !d->blocks;
}

static void read_next(struct refill *f)
{
    struct chunk_digest page[SKIP_CHUNKS];
    uint32_t n = f->skipping ? SKIP_CHUNKS : 1, at = 0;
    bool eof;
    int r = chunk_store_manifest(f->s->cs, f->pg, f->resume ? &f->after : NULL, page, &n, &eof);

    while (r == 0 && at + 1 < n && is_placeholder(&page[at]))
        at++;
    if (r < 0 || n == 0 || chunk_key_cmp(&page[at].key, &f->span.last) > 0) {
        end(f, r);
        return;
    }
    f->after = page[at].key;
    f->resume = true;
    f->skipping = is_placeholder(&page[at]);
    if (f->skipping)
        wake(f, 0);
    else
        read_chunk(f, 0);
}

/* ---- rows ---- */

/*
 * Whether the gap can be closed if @more further peers list it completely. A read quorum of the others has every chunk that was
 * acknowledged. Without one, all of them have to answer, and the traces or the metadata supply the rest.
 */
static bool is_enough(const struct refill *f, uint32_t more)
{
    return f->complete + more >= heal_sources(&f->s->map->pgs[f->pg]) || !f->failed;
}

static void close_rows(struct refill *f)
{
    chunk_store_gap_listed(f->s->cs, f->pg);
    end(f, 0);
}

static void pass_over(struct refill *f)
{
    f->pg++;
    f->state = IDLE;
    wake(f, 0);
}

/* A replaced node may return with data that a lost row has superseded, so traces are not enough without its answer. */
static void list_end(struct refill *f)
{
    struct storage_server *s = f->s;
    struct chunk_span unlisted = f->replaced ? f->span : chunk_store_gap(s->cs, f->pg).untraced;

    if (!is_enough(f, 0)) {
        end(f, -TC_E_NO_QUORUM);
    } else if (f->complete >= heal_sources(&s->map->pgs[f->pg]) || !unlisted.any) {
        close_rows(f);
    } else {
        if (!f->unlisted)
            f->unlisted = tc_calloc(s->map->pg_count, sizeof(*f->unlisted));
        if (!f->leader_listed) /* Otherwise it waits for the next round. */
            f->unlisted[f->pg] = unlisted;
        pass_over(f);
    }
}

static void peer_done(struct refill *f, int status)
{
    f->complete += status == 0 && !f->partial;
    f->failed += status < 0;
    f->partial = false;
    f->at++;
    rewind_span(f);
    if (status < 0 && !is_enough(f, f->n_peers - f->at))
        end(f, status);
    else
        wake(f, 0);
}

/* Returns 1 if the page reaches the end of the span. */
static int take_page(struct refill *f, const struct manifest_res *res)
{
    if (res->pg_epoch != f->epoch || (!res->eof && !res->items.n))
        return -TC_E_STALE_EPOCH;
    f->partial = f->partial || res->partial;
    for (uint32_t i = 0; i < res->items.n; i++) {
        struct chunk_key key = {f->pg, res->items.items[i].ino, res->items.items[i].index, 0};
        int r;

        if (f->resume && chunk_key_cmp(&key, &f->after) <= 0)
            return -TC_E_BAD_MESSAGE;
        if (chunk_key_cmp(&key, &f->span.last) > 0)
            return 1;
        r = chunk_store_gap_note(f->s->cs, &key);
        if (r < 0)
            return r;
        f->after = key;
        f->resume = true;
    }
    return res->eof;
}

static void on_page(struct rpc_call *call, const struct rpc_reply *reply)
{
    struct refill *f = container_of(call, struct refill, call);
    struct wire_arena a = {0};
    struct manifest_res res;
    int r = reply->status, committed;

    if (f->s->closing)
        return;
    if (r == 0)
        r = wire_decode(reply->body, &manifest_res_schema, &a, &res);
    if (r == 0)
        r = take_page(f, &res);
    committed = chunk_store_gap_commit(f->s->cs);
    r = committed < 0 ? committed : r;
    wire_arena_fini(&a);
    if (r == 0)
        wake(f, 0);
    else
        peer_done(f, MIN(r, 0));
}

static void list_next(struct refill *f)
{
    struct storage_server *s = f->s;
    struct manifest_req req = {.barrier = s->map->epoch, .pg = f->pg, .pg_epoch = f->epoch, .max = PAGE_CHUNKS, .after_ino = f->after.ino,
                               .after_index = f->after.index, .resume = f->resume, .partial = true};
    struct rpc_link *link;

    if (s->map->pgs[f->pg].epoch != f->epoch) {
        end(f, -TC_E_STALE_EPOCH);
        return;
    }
    if (f->at == f->n_peers || f->complete >= heal_sources(&s->map->pgs[f->pg])) {
        list_end(f);
        return;
    }
    req.store = f->peers[f->at];
    link = server_peer(s, req.store);
    f->call.done = on_page;
    if (link)
        rpc_call(link, &f->call, MSG_MANIFEST, &manifest_req_schema, &req, NULL, CALL_NS);
    else
        peer_done(f, -TC_E_UNREACHABLE);
}

/* Silent peers come first, so that an attempt that cannot succeed ends before anything has been listed. */
static void list_begin(struct refill *f)
{
    const struct map_pg *pg = &f->s->map->pgs[f->pg];

    f->epoch = pg->epoch;
    f->n_peers = f->at = f->complete = f->failed = 0;
    f->partial = f->replaced = false;
    for (unsigned v = 0; v < pg->n; v++) {
        struct rpc_link *link;

        if (pg->voters[v] == f->s->id.store)
            continue;
        if (!map_store_there(f->s->map, pg->voters[v])) {
            f->replaced = true;
            continue;
        }
        link = server_peer(f->s, pg->voters[v]);
        f->peers[f->n_peers++] = pg->voters[v];
        if (!link || peer_link_is_silent(link, SILENCE_BRIEF)) {
            f->peers[f->n_peers - 1] = f->peers[0];
            f->peers[0] = pg->voters[v];
        }
    }
}

/* ---- choosing the next gap ---- */

static void files_done(struct refill_files *pass, int status)
{
    struct refill *f = container_of(pass, struct refill, files);

    f->leader_listed = status == 0;
    if (status < 0 && status != -TC_E_BUSY)
        free(TAKE(f->unlisted));
    wake(f, status < 0 ? LEADER_RETRY_NS : 0);
}

static void round_end(struct refill *f)
{
    struct storage_server *s = f->s;

    if (f->closed_any)
        recovery_cut_off(s); /* The comparison hands the unknown chunks to the repair. */
    if (f->leader_listed)
        free(TAKE(f->unlisted));
    f->closed_any = f->leader_listed = false;
    f->pg = 0;
    f->files.spans = f->unlisted;
    if (f->unlisted)
        refill_files_start(&f->files);
    else if (chunk_store_gaps(s->cs))
        wake(f, RETRY_NS);
    else
        LOG_INFO("storage", "the index has no gaps any more", "node=%u", s->cfg.node);
}

bool refill_awaits_leader(const struct storage_server *s, uint64_t pg)
{
    return s->refill && s->refill->unlisted && s->refill->unlisted[pg].any;
}

static void begin(struct refill *f)
{
    struct storage_server *s = f->s;
    struct index_gap gap = chunk_store_gap(s->cs, f->pg);

    while (!gap.rows.any && !gap.packed.any && f->pg <= UINT16_MAX)
        gap = chunk_store_gap(s->cs, ++f->pg);
    if (f->pg > UINT16_MAX) {
        round_end(f);
        return;
    }
    f->state = gap.packed.any ? READING : LISTING;
    f->span = gap.packed.any ? gap.packed : gap.rows;
    rewind_span(f);
    if (f->pg >= s->map->pg_count || !map_is_voter(&s->map->pgs[f->pg], s->id.store)) {
        end(f, 0); /* If this node joins the group again, it does so as a new replica (PROTOCOL 6.5). */
        return;
    }
    if (refill_awaits_leader(s, f->pg)) {
        ASSERT(f->state == LISTING); /* Gaps grow only while the node is stopped. */
        if (f->leader_listed)
            close_rows(f);
        else
            pass_over(f);
        return;
    }
    if (f->state == LISTING)
        list_begin(f);
    wake(f, 0);
}

static void tick(struct env_timer *t)
{
    struct refill *f = container_of(t, struct refill, timer);
    struct storage_server *s = f->s;

    if (s->fatal_told)
        return;
    if (!s->map || !s->map->pgs || !s->registered)
        wake(f, RETRY_NS);
    else if (f->state == READING)
        read_next(f);
    else if (f->state == LISTING)
        list_next(f);
    else
        begin(f);
}

void refill_open(struct storage_server *s)
{
    if (!chunk_store_gaps(s->cs))
        return;
    s->refill = tc_calloc(1, sizeof(*s->refill));
    s->refill->s = s;
    s->refill->timer.fn = tick;
    s->refill->files = (struct refill_files){.s = s, .done = files_done};
    wake(s->refill, 0);
}

void refill_close(struct storage_server *s)
{
    struct refill *f = TAKE(s->refill);

    if (!f)
        return;
    env_timer_cancel(s->env, &f->timer);
    rpc_cancel(&f->call);
    refill_files_cancel(&f->files);
    free(f->unlisted);
    if (f->reading) {
        env_defer_cancel(s->env, &f->read.task);
        chunk_read_op_fini(&f->read);
    }
    free(f);
}
