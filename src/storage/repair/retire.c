/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements retire.h. The blocks of each generation that this node has of the chunk take these steps, the newest generation first:
 *
 * 1. The versions are taken from the local index, and the members verify their copies as of that generation. That usually settles it.
 * 2. Otherwise the local copy is read from the disk, its intact blocks are written to the members that lack them, and the members are asked
 *    again. An acknowledgement is not enough, because a member also acknowledges a repair that it has no use for.
 * 3. A node that rejoins the group quarantines the intact blocks that the group has lost and cannot take back.
 *
 * If that node has to purge the chunk while a member may lack one of its blocks, all steps are repeated to collect those blocks.
 *
 * Every request names the epoch at which the work began, so all evidence is about one set of members.
 */
#include "storage/repair/retire.h"

#include "common/base/le.h"
#include "storage/background/local_store.h"
#include "storage/background/peer_health.h"
#include "storage/repair/heal_int.h"
#include "storage/repair/quarantine_blocks.h"
#include "storage/stripes/stripe_format.h"
#include "storage/stripes/stripes.h"

#define SPARED_MAX (16 * BLOCKS_PER_CHUNK) /* They are all in memory, and then in the queue of the journal. */

struct member {
    struct retire_work *w;
    struct rpc_answer answer;
    uint64_t store;
    bool earlier_release; /* It does not know VERIFY. */
    bool fetching;        /* It is being asked for the bytes of its stubs. */
    struct chunk_pair pair;
    struct chunk_block blocks[BLOCKS_PER_CHUNK];
};

struct retire_work {
    struct retire *r;
    struct storage_server *s;
    struct fiber *f;
    uint64_t pg_epoch, barrier;
    uint32_t read_quorum, n_members;
    const struct chunk_read_op *read; /* the last one of the local replica */
    struct spared_block *spared;
    struct chunk_pair pair;
    bool pair_in_use;      /* A member has the same size record. */
    bool group_is_weak;    /* Fewer than N members are asked, or they survive less than promised without this node. */
    bool any_scarce;       /* Some block is scarce: see is_scarce(). */
    bool stripe_lost;      /* A member has found no stripe for its stubs. */
    bool collecting;       /* This is the pass that collects them. */
    uint32_t below;        /* of the local view; 0: the newest versions */
    uint32_t next_below;   /* of the view after this one; 0: there is none */
    uint32_t generation;   /* the highest in that view */
    uint32_t first, count; /* the range that covers its blocks */
    struct chunk_block own[BLOCKS_PER_CHUNK]; /* Those of other generations are RUN_NONE. */
    const uint8_t *data[BLOCKS_PER_CHUNK];    /* within read->payload, if that has data */
    bool uncovered[BLOCKS_PER_CHUNK];         /* This pass has seen a newer version, for which the group has no replacement. */
    struct member members[];
};

static void work_free(void *work)
{
    struct retire_work *w = work;

    for (struct member *m = w->members; m < w->members + w->n_members; m++)
        rpc_answers_fini(&m->answer, 1);
    free(w->spared);
    free(w);
}

/* Every wait ends with this. */
static int check_epoch(const struct retire_work *w, int status)
{
    return status == 0 && w->s->map->pgs[w->r->key.pg].epoch != w->pg_epoch ? -TC_E_STALE_EPOCH : status;
}

/* ---- the local replica ---- */

static int read_own(struct retire_work *w, bool data)
{
    const struct chunk_read item = {.key = w->r->key, .first = data ? w->first : 0, .count = data ? w->count : BLOCKS_PER_CHUNK,
                                    .data = data, .below = w->below};

    w->read = local_read(w->f, w->s, &item, 1, data);
    return check_epoch(w, w->read->items->status);
}

/* Takes the blocks of the current generation from the local read, together with those whose version is lost. */
static void take_own(struct retire_work *w)
{
    const struct chunk_read *item = w->read->items;
    size_t offset = 0;

    memset(w->own, 0, sizeof w->own);
    for (uint32_t i = 0; i < item->count; i++) {
        const struct chunk_block *b = &item->blocks[i];

        if (!b->vepoch || epoch_gen(b->vepoch) == w->generation)
            w->own[item->first + i] = *b;
        if (item->data && block_has_payload(b)) {
            ASSERT(w->read->payload && offset + BLOCK_SIZE <= w->read->payload->len);
            w->data[item->first + i] = w->read->payload->data + offset;
            offset += BLOCK_SIZE;
        }
    }
}

/* Chooses the generation and the range of blocks to ask about. The range is empty if the view has no blocks. */
static void take_view(struct retire_work *w)
{
    const struct chunk_read *item = w->read->items;
    bool any_version = false;

    if (!w->below)
        w->pair = item->pair;
    w->generation = w->first = w->count = 0;
    for (uint32_t b = 0; b < BLOCKS_PER_CHUNK; b++) {
        any_version = any_version || item->blocks[b].vepoch;
        w->generation = MAX(w->generation, epoch_gen(item->blocks[b].vepoch));
    }
    w->next_below = any_version ? w->generation : item->older;
    if (!w->below) /* The history may be as new as any live block, if what replaced it has been truncated. */
        w->next_below = MAX(w->next_below, item->older);
    ASSERT(!w->below || w->next_below < w->below);
    take_own(w);
    for (uint32_t b = 0; b < BLOCKS_PER_CHUNK; b++) {
        if (w->own[b].kind == RUN_NONE)
            continue;
        w->first = w->count ? w->first : b;
        w->count = b + 1 - w->first;
    }
    if (!any_version) /* Blocks without a version are compared with the members' view below the same generation. */
        w->generation = w->below - 1;
}

/* ---- asking the members ---- */

/* Whether this node has the bytes of a version that is a stub on @m. They are surplus only if the stripe can still be read. */
static bool relies_on_stripe(const struct member *m, uint32_t b)
{
    const struct chunk_block *own = &m->w->own[b];

    return m->blocks[b].stub && block_has_payload(own) && version_cmp(&m->blocks[b], own) == 0;
}

/* Returns 1 if the member has to be asked again, for the bytes of its stubs. Those that it cannot fetch then count as corrupt. */
static int take_answer(struct member *m, const struct read_res *res)
{
    struct retire_work *w = m->w;
    const struct read_result *newest = res->items.items;
    int r = 0;

    if (res->items.n != 2)
        return -TC_E_BAD_MESSAGE;
    if (newest->status)
        return tc_error_from_wire(newest->status);
    m->pair = (struct chunk_pair){newest->pair_epoch, newest->pair_seq, newest->size, newest->mtime};
    if (!m->fetching || !res->items.items[1].status)
        r = look_decode(&res->items.items[1], w->count, w->generation + 1, m->blocks + w->first);
    else if (tc_error_from_wire(res->items.items[1].status) == -TC_E_NODATA)
        w->stripe_lost = true;
    for (uint32_t b = w->first; b < w->first + w->count && r == 0; b++) {
        if (!relies_on_stripe(m, b))
            continue;
        m->blocks[b].kind = RUN_UNKNOWN;
        r = !m->fetching;
    }
    return r;
}

/* The first item fetches the size record, which only a read of the newest versions returns. */
static int ask_one(struct member *m, struct rpc_batch *batch, bool skip_silent)
{
    struct retire_work *w = m->w;
    const struct chunk_key *key = &w->r->key;
    struct read_item items[2] = {{.pg = key->pg, .pg_epoch = w->pg_epoch, .ino = key->ino, .index = key->index, .count = 1}};
    struct read_req req = {.barrier = w->barrier, .items = {items, ARRAY_SIZE(items)}, .store = m->store};

    items[1] = items[0];
    items[1].first = w->first;
    items[1].count = w->count;
    items[1].data = true;
    items[1].stubs = !m->fetching;
    items[1].below = w->generation + 1;
    if (skip_silent && peer_is_silent(w->s, m->store, SILENCE_BRIEF))
        return -TC_E_UNREACHABLE;
    peer_send(batch, w->s, m->store, m->earlier_release || m->fetching ? MSG_READ : MSG_VERIFY, &req, NULL, HEAL_CALL_NS, &m->answer);
    return 0;
}

/* Returns 1 if the member has to be asked again. */
static int take_reply(struct member *m)
{
    struct read_res res;
    int status;

    if (m->answer.status == -TC_E_BAD_MESSAGE && !m->earlier_release) {
        m->earlier_release = true;
        return 1;
    }
    status = rpc_decode(&m->answer, &read_res_schema, &res);
    if (status == 0)
        status = take_answer(m, &res);
    m->fetching = status > 0;
    return status;
}

static int ask(struct retire_work *w, bool skip_silent)
{
    struct rpc_batch *batch = rpc_batch_new(w->f);
    int status = 0;

    w->stripe_lost = false;
    for (uint32_t i = 0; i < w->n_members; i++)
        status = ask_one(&w->members[i], batch, skip_silent) < 0 ? -TC_E_UNREACHABLE : status;
    for (struct rpc_answer *answer; (answer = rpc_batch_next(batch, 0));) {
        struct member *m = container_of(answer, struct member, answer);
        int r = take_reply(m);

        rpc_answers_fini(answer, 1);
        if (r > 0)
            r = ask_one(m, batch, skip_silent);
        status = r < 0 ? r : status;
    }
    return check_epoch(w, status);
}

static struct block_verdict judge_block(const struct retire_work *w, uint32_t b)
{
    struct chunk_block theirs[PG_VOTERS_MAX];

    if (w->own[b].kind == RUN_NONE)
        return (struct block_verdict){0};
    for (uint32_t i = 0; i < w->n_members; i++)
        theirs[i] = w->members[i].blocks[b];
    return retire_judge(&w->own[b], theirs, w->n_members, w->read_quorum);
}

/*
 * Whether a rejoining node has a block that the group uses, and that not every one of its N replicas is known to have. An unreadable one
 * counts too, because the error may pass.
 */
static bool is_scarce(const struct retire_work *w, uint32_t b)
{
    struct block_verdict v = judge_block(w, b);
    bool can_be_spared = w->own[b].kind == RUN_DATA || w->own[b].kind == RUN_UNKNOWN;

    return w->r->one_suffices && can_be_spared && !v.foreign && (v.need != RETIRE_NOT_NEEDED || w->group_is_weak);
}

static bool any_need(const struct retire_work *w)
{
    for (uint32_t b = w->first; b < w->first + w->count; b++) {
        if (judge_block(w, b).need != RETIRE_NOT_NEEDED || (w->collecting && is_scarce(w, b)))
            return true;
    }
    return false;
}

/* ---- handing blocks over ---- */

/* Returns whether it has sent a write. That has no size record, which the members exchange when they compare their replicas. */
static bool give_one(struct retire_work *w, struct rpc_batch *batch, uint32_t member)
{
    struct member *m = &w->members[member];
    const struct chunk_key *key = &w->r->key;
    struct write_req req = {.barrier = w->barrier, .items = {tc_calloc(w->count, sizeof(struct write_item)), 0}, .store = m->store};
    struct buf *payload = buf_new(w->count * BLOCK_SIZE);
    uint8_t sums[BLOCKS_PER_CHUNK][8];
    bool sends;

    for (uint32_t b = w->first; b < w->first + w->count; b++) {
        const struct chunk_block *own = &w->own[b];
        bool zero = own->kind == RUN_ZERO;

        if (!(judge_block(w, b).give >> member & 1))
            continue;
        put64(sums[b], own->sum);
        req.items.items[req.items.n++] = (struct write_item){
            .pg = key->pg, .pg_epoch = w->pg_epoch, .ino = key->ino, .index = key->index, .first = b, .count = 1, .vepoch = own->vepoch,
            .vseq = own->vseq, .sums = {sums[b], zero ? 0 : 8}, .flags = repair_flags(own), .stub = own->stub};
        if (block_has_payload(own)) {
            memcpy(payload->data + payload->len, w->data[b], BLOCK_SIZE);
            payload->len += BLOCK_SIZE;
        }
    }
    sends = req.items.n && server_peer(w->s, m->store);
    if (sends)
        peer_send(batch, w->s, m->store, MSG_WRITE, &req, payload->len ? payload : NULL, HEAL_CALL_NS, rpc_answer_new(w->f));
    buf_unref(payload);
    free(req.items.items);
    return sends;
}

/* Returns false if there is nothing to give. A refusal is no failure, because the next answer shows what the member has. */
static bool give(struct retire_work *w)
{
    const size_t mark = fiber_mark(w->f);
    struct rpc_batch *batch = rpc_batch_new(w->f);
    bool any = w->stripe_lost;

    for (uint32_t i = 0; i < w->n_members; i++)
        any = give_one(w, batch, i) || any;
    while (rpc_batch_next(batch, 0))
        ;
    if (w->stripe_lost) /* A stub does not take its bytes back, so they go into a new stripe. */
        rescue_span(w->f, w->s, w->r->key.ino, w->r->key.index / SPAN_CHUNKS);
    fiber_release(w->f, mark);
    return any;
}

/* ---- blocks that cannot be handed over ---- */

/* Whether a member that was not asked may still return. */
static bool member_is_missing(const struct retire_work *w)
{
    const struct map_pg *pg = &w->s->map->pgs[w->r->key.pg];

    for (uint32_t i = 0; i < pg->n; i++) {
        bool asked = false;

        for (uint32_t k = 0; k < w->n_members; k++)
            asked = asked || w->members[k].store == pg->voters[i];
        if (!asked && map_store_there(w->s->map, pg->voters[i]))
            return true;
    }
    return false;
}

/* Keeping such blocks in place would keep the node out of the group for ever. */
static int quarantine(struct retire_work *w)
{
    struct quarantine_blocks *q = fiber_alloc(w->f, sizeof(*q), NULL);
    bool any = false, any_bytes = false;

    *q = (struct quarantine_blocks){.s = w->s, .key = w->r->key, .pg_epoch = w->pg_epoch};
    q->key.gen = w->generation;
    for (uint32_t b = w->first; b < w->first + w->count; b++) {
        if (w->own[b].kind != RUN_DATA || !judge_block(w, b).unproven)
            continue;
        any = true;
        if (w->own[b].stub) /* Its stripe stays for as long as a member does not know the block (PROTOCOL 23.9). */
            continue;
        ASSERT(w->read->items->data && w->data[b]); /* The block is needed, so it has been read. */
        q->data[b] = w->data[b];
        any_bytes = true;
    }
    /* A member that is missing may know the version, and the transition waits for it anyway (PROTOCOL 4.13). */
    if ((any && member_is_missing(w)) || (any_bytes && quarantine_blocks(w->f, q) < 0))
        w->r->need = RETIRE_NEEDED;
    return check_epoch(w, 0);
}

static void collect(struct retire_work *w)
{
    struct retire *r = w->r;

    r->spared = w->spared = tc_realloc(w->spared, ((size_t)r->n_spared + w->count + 1) * sizeof(*r->spared));
    for (uint32_t b = w->first; b < w->first + w->count && r->n_spared < SPARED_MAX; b++) {
        if (!is_scarce(w, b))
            continue;
        ASSERT(w->read->items->data);
        r->spared[r->n_spared].block = b;
        r->spared[r->n_spared].version = w->own[b];
        r->spared[r->n_spared].uncovered = w->own[b].kind == RUN_UNKNOWN && w->uncovered[b];
        if (block_has_payload(&w->own[b]))
            memcpy(r->spared[r->n_spared].data, w->data[b], BLOCK_SIZE);
        r->n_spared++;
    }
}

/* ---- the steps ---- */

static void take_verdicts(struct retire_work *w)
{
    struct retire *r = w->r;

    for (uint32_t b = w->first; b < w->first + w->count; b++) {
        struct block_verdict v = judge_block(w, b);

        r->foreign = r->foreign || v.foreign;
        w->uncovered[b] = w->uncovered[b] || (v.foreign && !v.has_intact_copy);
        w->any_scarce = w->any_scarce || is_scarce(w, b);
        if (!r->one_suffices || !(v.has_intact_copy || v.unproven))
            r->need = MAX(r->need, v.need);
    }
    for (uint32_t i = 0; w->count && i < r->n_members; i++)
        w->pair_in_use = w->pair_in_use || (w->members[i].pair.vepoch == w->pair.vepoch && w->members[i].pair.vseq == w->pair.vseq);
    if (w->collecting)
        collect(w);
}

static int supply_members(struct retire_work *w)
{
    int r = read_own(w, true);

    if (r < 0)
        return r;
    take_own(w);
    if (!give(w))
        return 0;
    r = check_epoch(w, 0);
    return r < 0 ? r : ask(w, false); /* A write that timed out must not hide that the chunk is needed. */
}

static int judge_generation(struct retire_work *w)
{
    int r = read_own(w, false);

    if (r < 0)
        return r;
    take_view(w);
    if (w->count)
        r = ask(w, true);
    if (r == 0 && any_need(w))
        r = supply_members(w);
    if (r == 0 && w->r->one_suffices)
        r = quarantine(w);
    if (r == 0)
        take_verdicts(w);
    return r;
}

static int judge_generations(struct retire_work *w)
{
    const size_t mark = fiber_mark(w->f);
    int r;

    memset(w->uncovered, 0, sizeof w->uncovered);
    do {
        r = judge_generation(w);
        fiber_release(w->f, mark);
        w->below = w->next_below;
    } while (r == 0 && w->below);
    w->r->foreign = w->r->foreign || !w->pair_in_use;
    return r;
}

int retire_chunk(struct fiber *f, struct retire *r)
{
    const struct map_pg *pg = &r->s->map->pgs[r->key.pg];
    struct retire_work *w = fiber_hold(f, work_free, tc_calloc(1, sizeof(*w) + r->n_members * sizeof(struct member)));
    const bool shielded = f->shielded;
    int status;

    ASSERT(r->key.gen == 0 && !map_is_c1(pg, r->s->id.store));
    w->r = r;
    w->s = r->s;
    w->pg_epoch = pg->epoch;
    w->barrier = r->s->map->epoch;
    w->read_quorum = heal_sources(pg);
    w->group_is_weak = r->one_suffices && (r->n_members < pg->quorums.n || recovery_makes_up_for_members(r->s, pg));
    w->f = f;
    w->n_members = r->n_members;
    ASSERT(r->n_members >= w->read_quorum && r->n_members <= pg->n);
    for (uint32_t i = 0; i < r->n_members; i++) {
        ASSERT(map_is_c1(pg, r->members[i]));
        w->members[i].w = w;
        w->members[i].store = r->members[i];
    }
    r->need = RETIRE_NOT_NEEDED;
    r->foreign = false;
    r->spared = NULL;
    r->n_spared = 0;
    f->shielded = true;
    status = judge_generations(w);
    if (status == 0 && w->any_scarce && r->foreign && r->need != RETIRE_NEEDED) {
        w->collecting = true;
        status = judge_generations(w);
    }
    f->shielded = shielded;
    return status;
}
