/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks the internal state of simulated clients after each event: the invariants of their inodes, totals and requests, the transitions of
 * lease recalls, and that the takeover state agrees with the working copy in memory. Nothing here may modify a client.
 */
#include "sim/checks/check_client.h"

#include "client/inodes/fetch.h"
#include "client/ops/ops.h"
#include "client/takeover/takeover_internal.h"
#include "client/takeover/session_resume_internal.h"
#include "client/writeback/writeback.h"
#include "common/base/invariant.h"
#include "common/host/takeover_memory.h"
#include "sim/checks/check_leader.h"

/* `tercet mount --upgrade` hands this record from one release to another. */
static_assert(offsetof(struct lease_record, gterm) == 24 && offsetof(struct lease_record, size) == 48 &&
                  offsetof(struct lease_record, new_blocks) == 120 && offsetof(struct lease_record, meta_dirty) == 128 &&
                  offsetof(struct lease_record, gave_up) == 136 && offsetof(struct lease_record, lost) == 144,
              "the layout of a write lease's record is released");

/*
 * The takeover state of all inodes is compared after every event. To save time, their invariants are checked after every event only for
 * the RECENT most recently used, and for all after one in SWEEP_EVERY. A table above TABLE_MAX inodes gets only the recent ones checked.
 */
enum { RECENT = 16, SWEEP_EVERY = 16, TABLE_MAX = 1024 };

/* ---- invariants ----------------------------------------------------------------------------------- */

static const char *data_invariant(const struct inode *i)
{
    uint64_t dirty = 0, data = 0, end = 0;
    unsigned flights = 0, tails = 0;

    for (unsigned n = 0; n < i->n_ext; n++) {
        const struct extent *e = i->ext[n];

        REQUIRE(e->count > 0 && e->first >= end);
        end = e->first + e->count;
        REQUIRE(e->first / BLOCKS_PER_CHUNK == (end - 1) / BLOCKS_PER_CHUNK);
        dirty += e->dirty ? e->count : 0;
        data += e->dirty && e->buf ? e->count : 0;
    }
    for (const struct flight *f = i->flights; f; f = f->next)
        flights++;
    for (const struct flight *f = i->tails; f; f = f->next)
        tails++;
    REQUIRE(dirty == i->dirty_blocks && data == i->dirty_data);
    REQUIRE(flights == i->n_flights && tails == i->n_tails);
    REQUIRE(IMPLIES(i->dirty_blocks, i->x || i->saved));
    REQUIRE(!i->dirty_blocks == !i->dirty_prev);
    return NULL;
}

static const char *inode_invariant(const struct inode *i)
{
    const struct xlease *x = i->x;

    /* The write lease belongs to a file (x) or is a directory's delegation (own). A lost one is saved until the next begins. */
    REQUIRE(!(i->held & LEASE_X) == !(x || i->own));
    REQUIRE(!!x + !!i->own + !!i->saved <= 1);
    REQUIRE(IMPLIES(i->attr_cached, i->attr_known));
    if (x) {
        REQUIRE(x->rec->ino == i->ino);
        REQUIRE(IMPLIES(x->held_back, x->doubt));
        REQUIRE(IMPLIES(x->rec->cut, x->rec->wrote));
        REQUIRE(!x->rec->gave_up == !x->n_lost);
    }

    /* A machine that is not idle waits for something that will wake it. */
    REQUIRE(!i->recall.stepping);
    REQUIRE(IMPLIES(i->phase == RECALL_PURGE, i->recall.purge_pending || i->own));
    REQUIRE(IMPLIES(i->phase == RECALL_BLOCK, i->readers || i->writers || i->own));
    REQUIRE(IMPLIES(i->phase == RECALL_COMMIT, x && (i->commit_queued || i->commit_inflight || i->commit_late)));
    REQUIRE(IMPLIES(i->recall.evicting, i->recall.unasked));
    REQUIRE(IMPLIES(i->ask, x));
    REQUIRE(!(i->commit_queued && i->commit_inflight));

    /* A leader that keeps answering without a lease will never grant one. This is a minute of requests, twice the longest recall. */
    REQUIRE(i->ungranted < 6000);

    /* The metadata servers hear nothing about an inode before its creation. */
    REQUIRE(IMPLIES(i->commit_late, i->making));
    REQUIRE(IMPLIES(i->making || i->own == OWN_ENDED, i->op > i->c->link.settled));
    REQUIRE(IMPLIES(i->making || i->own || i->claiming, i->c->writeback));

    /* Everything that points to the inode protects it from eviction. */
    REQUIRE(IMPLIES(i->files, i->opens));
    REQUIRE(i->pins >= i->opens + i->n_flights + i->n_tails + i->asked + i->recall.purge_pending + i->commit_queued + i->commit_inflight +
                           !!i->claiming + !!i->recall.list + !!i->getting);
    return i->n_ext || i->dirty_blocks || i->dirty_prev || i->n_flights || i->n_tails ? data_invariant(i) : NULL;
}

/* ---- takeover state ------------------------------------------------------------------------------- */

static const char *lease_mismatch(const struct inode *i)
{
    const struct xlease *x = i->x ? i->x : &i->saved->x;
    const struct lease_record *rec = i->lasting;

    REQUIRE(rec == x->rec && takeover_mem_has_kind(rec, RECORD_LEASE));
    REQUIRE(IMPLIES(i->x, rec->gterm == i->gterm && rec->gcount == i->gcount && rec->barrier == i->barrier));
    for (unsigned n = 0; n < x->n_lost; n++)
        REQUIRE(rec->lost[n].first == x->lost[n].first && rec->lost[n].end == x->lost[n].end);
    REQUIRE(x->n_lost == LOST_MAX || !rec->lost[x->n_lost].end);
    return NULL;
}

static const char *locks_mismatch(const struct inode *i)
{
    static const struct lock_state none;
    const struct lock_state *st = i->locks ? i->locks : &none;
    const struct kept_locks *k = i->lasting_locks;

    REQUIRE((k ? k->n : 0) == st->own.n);
    REQUIRE((k && k->local) == st->local);
    for (uint32_t n = 0; k && n < k->n; n++) {
        const struct file_lock *a = &k->locks[n], *b = &st->own.locks[n];

        REQUIRE(a->owner == b->owner && a->start == b->start && a->end == b->end && a->type == b->type && a->family == b->family);
    }
    return NULL;
}

static bool block_is_kept(const struct inode *i, uint64_t block)
{
    for (const struct kept_chunk *k = i->lasting_chunks; k; k = k->next) {
        if (k->key.index == block / BLOCKS_PER_CHUNK)
            return k->runs[block % BLOCKS_PER_CHUNK];
    }
    return false;
}

/* What the next process would write is what this one has. */
static const char *block_mismatch(const struct inode *i, uint64_t block, void *record)
{
    static const uint8_t zeros[BLOCK_SIZE];
    const struct takeover_mem_blocks *b = takeover_mem_blocks(record);
    uint64_t n = block - b->first;
    const uint8_t *local, *kept = b->at == TAKEOVER_MEM_ZEROS ? zeros : (const uint8_t *)record + b->at + n * BLOCK_SIZE;

    REQUIRE(takeover_mem_has_kind(record, RECORD_DIRTY_DATA) && b->ino == i->ino && n < b->count && (b->live[n / 64] >> n % 64 & 1));
    REQUIRE(local_block(i, block, &local));
    REQUIRE(memcmp(kept, local ? local : zeros, BLOCK_SIZE) == 0);
    return NULL;
}

static const char *blocks_mismatch(const struct inode *i)
{
    bool own_zeros = i->attr.horizons.n > 0; /* horizon.c writes them, and the next process would start again */
    const char *why = NULL;

    if (i->lasting->incomplete)
        return NULL;
    for (const struct kept_chunk *k = i->lasting_chunks; k; k = k->next) {
        for (unsigned b = 0, left = k->live; left && !why; b++) {
            if (!k->runs[b])
                continue;
            why = block_mismatch(i, k->key.index * BLOCKS_PER_CHUNK + b, k->runs[b]->record);
            left--;
        }
    }
    /* Blocks that the client rewrites by itself need no record, and the loss of a lease makes them look like all others. */
    if (why || i->losses)
        return why;
    for (unsigned n = 0; n < i->n_ext; n++) {
        const struct extent *e = i->ext[n];

        for (uint32_t b = 0; e->dirty && !e->anew && (e->buf || !own_zeros) && b < e->count; b++)
            REQUIRE(block_is_kept(i, e->first + b));
    }
    for (const struct flight *f = i->flights; f; f = f->next) {
        for (uint32_t b = 0; !f->anew && !(f->w.zero && own_zeros) && f->w.vepoch == i->lasting->epoch && b < f->w.count; b++)
            REQUIRE((f->stale[b / 8] >> b % 8 & 1) || block_is_kept(i, f->first + b));
    }
    return NULL;
}

static const char *inode_takeover_mismatch(const struct inode *i)
{
    const char *why = NULL;

    REQUIRE(!i->lasting == !(i->x || i->saved));
    REQUIRE(!i->delegation.lasting == !i->own);
    REQUIRE(IMPLIES(i->lasting_chunks, i->lasting));
    for (const struct tc_file *f = i->files; f; f = f->next) {
        REQUIRE(IMPLIES(f->kept, f->kept->file == f && f->kept->ino == i->ino && f->kept->flags == f->flags));
        REQUIRE(IMPLIES(f->kept, f->kept->failed == (uint32_t)f->failed + f->lock_lost));
        REQUIRE(IMPLIES(f->kept, f->kept->error == tc_error_to_wire(f->error)));
    }
    if (i->locks || i->lasting_locks)
        why = locks_mismatch(i);
    if (!why && i->lasting)
        why = lease_mismatch(i);
    return why || !i->lasting ? why : blocks_mismatch(i);
}

/* The feature level, the cluster's tag and the list of servers may lag, because the next process learns them again. */
static const char *session_mismatch(const struct link *l)
{
    const struct kept_session *k = l->kept;

    if (!k || !l->session)
        return NULL;
    REQUIRE(k->session == l->session && k->incarnation == l->incarnation && k->root == l->root && k->ttl_ns == l->ttl_ns);
    REQUIRE(k->next_seq == l->next_seq && k->watermark == l->watermark);
    return NULL;
}

/* ---- the client ----------------------------------------------------------------------------------- */

static const char *link_violation(const struct link *l)
{
    unsigned in_flight = 0, slots = 0;

    for (const struct rpc *r = l->inflight; r; r = r->next) {
        REQUIRE(r->link == l && !r->queued && (r->id & 0xffff) < l->n_slots && l->slots[r->id & 0xffff] == r);
        REQUIRE(IMPLIES(r->mutation && r->seq && r->session == l->session, r->seq < l->next_seq));
        in_flight++;
    }
    for (unsigned n = 0; n < l->n_slots; n++)
        slots += l->slots[n] != NULL;
    REQUIRE(in_flight == l->n_inflight && slots == in_flight);
    for (const struct rpc *r = l->rpc_queue; r; r = r->next)
        REQUIRE(r->link == l && r->queued);
    REQUIRE(l->watermark <= l->next_seq && l->next_seq - l->watermark <= MUTATION_WINDOW);
    REQUIRE(l->leader < MAX(l->n_members, 1U));
    return NULL;
}

/* These decide when writers wait and what is evicted, so an error in one would stall the client or exhaust its memory. */
static const char *totals_violation(const struct tc_client *c)
{
    uint64_t dirty_data = 0, clean = 0, extras = 0, kept = 0;
    unsigned dirs = 0, flights = 0, dirty = 0, mappable = 0, paged_mappable = 0, mapped = 0;

    for (const struct inode *i = c->inodes; i; i = i->hh.next) {
        dirs += i->dir != NULL;
        flights += i->n_flights + i->n_tails;
        dirty += i->dirty_prev != NULL;
        dirty_data += i->dirty_data;
        extras += i->attr.extras.n;
        mapped += i->mapped;
        mappable += i->outside.mappable;
        paged_mappable += i->outside.paged ? i->outside.mappable : 0;
        for (unsigned n = 0; n < i->n_ext; n++) {
            REQUIRE(i->ext[n]->ino == i);
            clean += !i->ext[n]->dirty && i->ext[n]->buf ? i->ext[n]->count : 0;
        }
    }
    REQUIRE(HASH_COUNT(c->inodes) == c->n_inodes && dirs == c->n_dirs && extras == c->extras_bytes && mapped == c->mapped);
    REQUIRE(flights == c->n_flights && paged_mappable == c->outside.paged_mappable);
    REQUIRE(dirty_data * BLOCK_SIZE + c->flight_bytes == c->dirty_bytes);
    REQUIRE(clean * BLOCK_SIZE == c->clean_bytes);
    REQUIRE(IMPLIES(!flights, !c->flight_bytes && !c->tail_bytes));
    for (const struct fetch *f = c->ra.all; f; f = f->all_next) {
        REQUIRE(f->stream && f->refs > f->running);
        kept += f->q.versions_only ? 0 : f->q.count;
    }
    REQUIRE(kept * BLOCK_SIZE <= c->ra_bytes && !c->known.lru == !c->known.bytes);
    REQUIRE(!c->outside.given == !c->outside.n_given && !c->recent.unconfirmed == !c->recent.n_unconfirmed);
    for (const struct inode *i = c->dirty_list; i; i = i->dirty_next)
        REQUIRE(dirty-- > 0);
    for (const struct tc_file *f = c->outside.mappable; f; f = f->mappable_next)
        REQUIRE(mappable-- > 0);
    REQUIRE(dirty == 0 && mappable == 0);
    for (const struct inode *i = c->x_list; i; i = i->x_next)
        REQUIRE(i->x);
    return NULL;
}

static const char *client_violation(const struct tc_client *c, bool sweep, uint64_t *ret_ino)
{
    unsigned inodes = 0, leases = 0, held_back = 0, evicting = 0;
    bool all = c->n_inodes <= TABLE_MAX && (sweep || c->link.keep);

    for (const struct inode *i = c->lru ? c->lru->lru_prev : NULL; i && (all || inodes < RECENT); i = i == c->lru ? NULL : i->lru_prev) {
        const char *why = sweep || inodes < RECENT ? inode_invariant(i) : NULL;

        if (!why && c->link.keep)
            why = inode_takeover_mismatch(i);
        if (why) {
            *ret_ino = i->ino;
            return why;
        }
        inodes++;
        leases += i->x != NULL;
        held_back += i->x && i->x->held_back;
        evicting += i->recall.evicting;
    }
    REQUIRE(IMPLIES(all, inodes == c->n_inodes && leases == c->n_x && held_back == c->link.n_doubts && evicting == c->evict.running));
    if (sweep)
        REQUIRE_ALL_OF(link_violation(&c->link));
    if (sweep && all)
        REQUIRE_ALL_OF(totals_violation(c));
    return session_mismatch(&c->link);
}

static void after_event(void *arg, struct sim_node *node)
{
    struct cluster *c = arg;

    if (c->after_event)
        c->after_event(c, node);
    if (sim_events(c->s) % SWEEP_EVERY == 0)
        check_leaders(c, node);
    if (c->acted)
        node = TAKE(c->acted)->node;
    for (struct client *cl = c->clients; cl < c->clients + c->opt.n_client && !c->failed; cl++) {
        uint64_t ino = 0;
        const char *why;

        if (!cl->tc || (node && node != cl->node))
            continue;
        why = client_violation(cl->tc, sim_events(c->s) % SWEEP_EVERY == 0, &ino);
        if (why)
            cluster_fail(c, "client %u, inode %llu: this does not hold: %s", cl->index, (unsigned long long)ino, why);
    }
}

void check_clients(struct cluster *c)
{
    sim_set_after_event(c->s, after_event, c);
}

void check_client_holds_nothing(struct client *cl)
{
    for (const struct inode *i = cl->tc->inodes; i; i = i->hh.next) {
        if (tc_referenced(cl->tc, i->ino) || i->opens > 0)
            cluster_fail(cl->c, "client %u still has %llu references to inode %llu, and has it open %u times", cl->index,
                         (unsigned long long)i->lookups, (unsigned long long)i->ino, i->opens);
    }
}
