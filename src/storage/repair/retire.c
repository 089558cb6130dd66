/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements retire.h. The blocks of each generation that this node has of the chunk take these steps, the newest generation first:
 *
 *   LOOK ──► ASK ──► READ ──► GIVE ──► ASK_AGAIN
 *    ▲        │        │                  │
 *    ├────────┴────────┴──────────────────┤  the next generation, or done
 *    └─────────── QUARANTINE ◄────────────┘
 *
 * LOOK takes the versions from the local index. ASK has the members verify their copies as of that generation, and usually settles it.
 * Otherwise READ reads the local copy from the disk, GIVE writes its intact blocks to the members that lack them, and ASK_AGAIN sees what
 * that has achieved. An acknowledgement is not enough, because a member also acknowledges a repair that it has no use for.
 * On a node that rejoins the group, QUARANTINE saves the intact blocks that the group has lost and cannot take back. If that node has
 * to purge the chunk while a member may lack one of its blocks, all steps are repeated to collect those blocks.
 *
 * Every request names the epoch at which the work began, so all evidence is about one set of members.
 */
#include "storage/repair/retire.h"

#include "common/base/le.h"
#include "storage/background/peer_health.h"
#include "storage/repair/heal_int.h"
#include "storage/repair/quarantine_blocks.h"
#include "storage/stripes/stripe_format.h"
#include "storage/stripes/stripes.h"

#define SPARED_MAX (16 * BLOCKS_PER_CHUNK) /* They are all in memory, and then in the queue of the journal. */

enum retire_state { RETIRE_LOOK, RETIRE_ASK, RETIRE_READ, RETIRE_GIVE, RETIRE_ASK_AGAIN, RETIRE_QUARANTINE };

struct member {
    struct retire_work *w;
    struct rpc_call call;
    uint64_t store;
    bool earlier_release; /* It does not know VERIFY. */
    bool fetching;        /* It is being asked for the bytes of its stubs. */
    struct chunk_pair pair;
    struct chunk_block blocks[BLOCKS_PER_CHUNK];
};

struct retire_work {
    struct retire *r;
    struct storage_server *s;
    enum retire_state state;
    uint64_t pg_epoch, barrier;
    uint32_t read_quorum;
    uint32_t left; /* replies that are outstanding */
    int status;
    struct env_task task;
    struct chunk_read item;
    struct chunk_read_op read;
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
    const uint8_t *data[BLOCKS_PER_CHUNK];    /* within read.payload, after READ */
    bool uncovered[BLOCKS_PER_CHUNK];         /* This pass has seen a newer version, for which the group has no replacement. */
    struct quarantine_blocks quarantine;
    struct member members[];
};

static void work_free(struct retire_work *w)
{
    for (uint32_t i = 0; i < w->r->n_members; i++)
        rpc_cancel(&w->members[i].call);
    env_defer_cancel(w->s->env, &w->task);
    env_defer_cancel(w->s->env, &w->read.task);
    chunk_read_op_fini(&w->read);
    w->r->work = NULL;
    free(w);
}

static void finish(struct retire_work *w, int status)
{
    struct retire *r = w->r;
    struct spared_block *spared = r->spared;

    work_free(w);
    r->done(r, status);
    free(spared);
}

static void part_done(struct retire_work *w, int status)
{
    ASSERT(w->left > 0);
    if (status < 0)
        w->status = status;
    if (--w->left == 0)
        env_defer(w->s->env, &w->task);
}

/* ---- the local replica ---- */

static void read_done(struct chunk_read_op *op)
{
    struct retire_work *w = container_of(op, struct retire_work, read);

    part_done(w, w->item.status);
}

static void read_own(struct retire_work *w, enum retire_state state)
{
    bool data = state == RETIRE_READ;

    chunk_read_op_fini(&w->read);
    w->state = state;
    w->left = 1;
    w->item = (struct chunk_read){.key = w->r->key, .first = data ? w->first : 0, .count = data ? w->count : BLOCKS_PER_CHUNK, .data = data,
                                  .below = w->below};
    w->read = (struct chunk_read_op){.items = &w->item, .n = 1, .from_disk = data, .done = read_done};
    chunk_store_read(w->s->cs, &w->read);
}

/* Takes the blocks of the current generation from the local read, together with those whose version is lost. */
static void take_own(struct retire_work *w)
{
    size_t offset = 0;

    memset(w->own, 0, sizeof w->own);
    for (uint32_t i = 0; i < w->item.count; i++) {
        const struct chunk_block *b = &w->item.blocks[i];

        if (!b->vepoch || epoch_gen(b->vepoch) == w->generation)
            w->own[w->item.first + i] = *b;
        if (w->item.data && block_has_payload(b)) {
            ASSERT(w->read.payload && offset + BLOCK_SIZE <= w->read.payload->len);
            w->data[w->item.first + i] = w->read.payload->data + offset;
            offset += BLOCK_SIZE;
        }
    }
}

/* Chooses the generation and the range of blocks to ask about. The range is empty if the view has no blocks. */
static void take_view(struct retire_work *w)
{
    bool any_version = false;

    if (!w->below)
        w->pair = w->item.pair;
    w->generation = w->first = w->count = 0;
    for (uint32_t b = 0; b < BLOCKS_PER_CHUNK; b++) {
        any_version = any_version || w->item.blocks[b].vepoch;
        w->generation = MAX(w->generation, epoch_gen(w->item.blocks[b].vepoch));
    }
    w->next_below = any_version ? w->generation : w->item.older;
    if (!w->below) /* The history may be as new as any live block, if what replaced it has been truncated. */
        w->next_below = MAX(w->next_below, w->item.older);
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

static void ask_one(struct member *m);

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

static void on_answer(struct rpc_call *call, const struct rpc_reply *reply)
{
    struct member *m = container_of(call, struct member, call);
    struct wire_arena arena = {0};
    struct read_res res;
    int status = reply->status;

    if (status == -TC_E_BAD_MESSAGE && !m->earlier_release) {
        m->earlier_release = true;
        ask_one(m);
        return;
    }
    if (status == 0)
        status = wire_decode(reply->body, &read_res_schema, &arena, &res);
    if (status == 0)
        status = take_answer(m, &res);
    wire_arena_fini(&arena);
    m->fetching = status > 0;
    if (m->fetching)
        ask_one(m);
    else
        part_done(m->w, status);
}

/* The first item fetches the size record, which only a read of the newest versions returns. */
static void ask_one(struct member *m)
{
    struct retire_work *w = m->w;
    const struct chunk_key *key = &w->r->key;
    struct read_item items[2] = {{.pg = key->pg, .pg_epoch = w->pg_epoch, .ino = key->ino, .index = key->index, .count = 1}};
    struct read_req req = {.barrier = w->barrier, .items = {items, ARRAY_SIZE(items)}, .store = m->store};
    struct rpc_link *link = server_peer(w->s, m->store);

    if (!link || (peer_link_is_silent(link, SILENCE_BRIEF) && w->state == RETIRE_ASK)) { /* A write that timed out must not hide that the chunk is needed. */
        part_done(w, -TC_E_UNREACHABLE);
        return;
    }
    items[1] = items[0];
    items[1].first = w->first;
    items[1].count = w->count;
    items[1].data = true;
    items[1].stubs = !m->fetching;
    items[1].below = w->generation + 1;
    m->call.done = on_answer;
    rpc_call(link, &m->call, m->earlier_release || m->fetching ? MSG_READ : MSG_VERIFY, &read_req_schema, &req, NULL, HEAL_CALL_NS);
}

static void ask(struct retire_work *w, enum retire_state state)
{
    w->state = state;
    w->stripe_lost = false;
    w->left = w->r->n_members;
    for (uint32_t i = 0; i < w->r->n_members; i++)
        ask_one(&w->members[i]);
}

static struct block_verdict judge_block(const struct retire_work *w, uint32_t b)
{
    struct chunk_block theirs[PG_VOTERS_MAX];

    if (w->own[b].kind == RUN_NONE)
        return (struct block_verdict){0};
    for (uint32_t i = 0; i < w->r->n_members; i++)
        theirs[i] = w->members[i].blocks[b];
    return retire_judge(&w->own[b], theirs, w->r->n_members, w->read_quorum);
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

/* A refusal is no failure of the work, because the next answer shows what the member has. */
static void on_given(struct rpc_call *call, const struct rpc_reply *reply TC_UNUSED)
{
    struct member *m = container_of(call, struct member, call);

    part_done(m->w, 0);
}

/* The writes carry no size record. The members exchange theirs when they compare their replicas. */
static void give_one(struct retire_work *w, uint32_t member)
{
    struct member *m = &w->members[member];
    const struct chunk_key *key = &w->r->key;
    struct rpc_link *link = server_peer(w->s, m->store);
    struct write_req req = {.barrier = w->barrier, .items = {tc_calloc(w->count, sizeof(struct write_item)), 0}, .store = m->store};
    struct buf *payload = buf_new(w->count * BLOCK_SIZE);
    uint8_t sums[BLOCKS_PER_CHUNK][8];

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
    if (link && req.items.n) {
        w->left++;
        m->call.done = on_given;
        rpc_call(link, &m->call, MSG_WRITE, &write_req_schema, &req, payload->len ? payload : NULL, HEAL_CALL_NS);
    }
    buf_unref(payload);
    free(req.items.items);
}

/* A stub does not take its bytes back, so they go into a new stripe. */
static int give_as_stripe(struct fiber *f, void *arg)
{
    struct retire_work *w = arg;

    w->left++;
    (void)fiber_sleep_ms(f, 0); /* give() must see this part outstanding. */
    rescue_span(f, w->s, w->r->key.ino, w->r->key.index / SPAN_CHUNKS);
    part_done(w, 0);
    return 0;
}

/* Returns false if there is nothing to give. */
static bool give(struct retire_work *w)
{
    ASSERT(w->left == 0);
    w->state = RETIRE_GIVE;
    for (uint32_t i = 0; i < w->r->n_members; i++)
        give_one(w, i);
    if (w->stripe_lost)
        (void)fiber_start(&w->s->fibers, give_as_stripe, w);
    return w->left > 0;
}

/* ---- blocks that cannot be handed over ---- */

static void quarantined(struct quarantine_blocks *q, int status)
{
    struct retire_work *w = container_of(q, struct retire_work, quarantine);

    if (status < 0)
        w->r->need = RETIRE_NEEDED;
    part_done(w, 0);
}

/* Whether a member that was not asked may still return. */
static bool member_is_missing(const struct retire_work *w)
{
    const struct map_pg *pg = &w->s->map->pgs[w->r->key.pg];

    for (uint32_t i = 0; i < pg->n; i++) {
        bool asked = false;

        for (uint32_t k = 0; k < w->r->n_members; k++)
            asked = asked || w->members[k].store == pg->voters[i];
        if (!asked && map_store_there(w->s->map, pg->voters[i]))
            return true;
    }
    return false;
}

/* Keeping such blocks in place would keep the node out of the group for ever. Returns false if there is nothing to wait for. */
static bool quarantine(struct retire_work *w)
{
    struct quarantine_blocks *q = &w->quarantine;
    bool any = false, any_bytes = false;

    *q = (struct quarantine_blocks){.s = w->s, .key = w->r->key, .pg_epoch = w->pg_epoch, .done = quarantined};
    q->key.gen = w->generation;
    for (uint32_t b = w->first; b < w->first + w->count; b++) {
        if (w->own[b].kind != RUN_DATA || !judge_block(w, b).unproven)
            continue;
        any = true;
        if (w->own[b].stub) /* Its stripe stays for as long as a member does not know the block (PROTOCOL 23.9). */
            continue;
        ASSERT(w->state != RETIRE_ASK && w->data[b]); /* The block is needed, so it has been read. */
        q->data[b] = w->data[b];
        any_bytes = true;
    }
    if (!any)
        return false;
    if (member_is_missing(w)) { /* It may know the version, and the transition waits for it anyway (PROTOCOL 4.13). */
        w->r->need = RETIRE_NEEDED;
        return false;
    }
    if (!any_bytes)
        return false;
    w->state = RETIRE_QUARANTINE;
    w->left = 1;
    quarantine_blocks_start(q);
    return true;
}

static void collect(struct retire_work *w)
{
    struct retire *r = w->r;

    r->spared = tc_realloc(r->spared, ((size_t)r->n_spared + w->count + 1) * sizeof(*r->spared));
    for (uint32_t b = w->first; b < w->first + w->count && r->n_spared < SPARED_MAX; b++) {
        if (!is_scarce(w, b))
            continue;
        ASSERT(w->state != RETIRE_ASK);
        r->spared[r->n_spared].block = b;
        r->spared[r->n_spared].version = w->own[b];
        r->spared[r->n_spared].uncovered = w->own[b].kind == RUN_UNKNOWN && w->uncovered[b];
        if (block_has_payload(&w->own[b]))
            memcpy(r->spared[r->n_spared].data, w->data[b], BLOCK_SIZE);
        r->n_spared++;
    }
}

/* ---- the steps ---- */

static void pass_end(struct retire_work *w)
{
    struct retire *r = w->r;

    r->foreign = r->foreign || !w->pair_in_use;
    if (w->collecting || !w->any_scarce || !r->foreign || r->need == RETIRE_NEEDED) {
        finish(w, 0);
        return;
    }
    w->collecting = true;
    memset(w->uncovered, 0, sizeof w->uncovered);
    read_own(w, RETIRE_LOOK);
}

static void generation_end(struct retire_work *w)
{
    struct retire *r = w->r;

    if (r->one_suffices && w->state != RETIRE_QUARANTINE && quarantine(w))
        return;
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
    w->below = w->next_below;
    if (w->below)
        read_own(w, RETIRE_LOOK);
    else
        pass_end(w);
}

static void step(struct env_task *task)
{
    struct retire_work *w = container_of(task, struct retire_work, task);

    if (w->status < 0 || w->s->map->pgs[w->r->key.pg].epoch != w->pg_epoch) {
        finish(w, w->status < 0 ? w->status : -TC_E_STALE_EPOCH);
        return;
    }
    switch (w->state) {
    case RETIRE_LOOK:
        take_view(w);
        if (w->count)
            ask(w, RETIRE_ASK);
        else
            generation_end(w);
        return;
    case RETIRE_ASK:
        if (any_need(w))
            read_own(w, RETIRE_READ);
        else
            generation_end(w);
        return;
    case RETIRE_READ:
        take_own(w);
        if (!give(w))
            generation_end(w);
        return;
    case RETIRE_GIVE:
        ask(w, RETIRE_ASK_AGAIN);
        return;
    case RETIRE_ASK_AGAIN:
    case RETIRE_QUARANTINE:
        generation_end(w);
        return;
    }
}

void retire_start(struct retire *r)
{
    const struct map_pg *pg = &r->s->map->pgs[r->key.pg];
    struct retire_work *w = tc_calloc(1, sizeof(*w) + r->n_members * sizeof(struct member));

    ASSERT(!r->work && r->key.gen == 0 && !map_is_c1(pg, r->s->id.store));
    w->r = r;
    w->s = r->s;
    w->pg_epoch = pg->epoch;
    w->barrier = r->s->map->epoch;
    w->read_quorum = heal_sources(pg);
    w->group_is_weak = r->one_suffices && (r->n_members < pg->quorums.n || recovery_makes_up_for_members(r->s, pg));
    w->task.fn = step;
    ASSERT(r->n_members >= w->read_quorum && r->n_members <= pg->n);
    for (uint32_t i = 0; i < r->n_members; i++) {
        ASSERT(map_is_c1(pg, r->members[i]));
        w->members[i].w = w;
        w->members[i].store = r->members[i];
    }
    r->work = w;
    r->need = RETIRE_NOT_NEEDED;
    r->foreign = false;
    r->spared = NULL;
    r->n_spared = 0;
    read_own(w, RETIRE_LOOK);
}

void retire_cancel(struct retire *r)
{
    if (!r->work)
        return;
    work_free(r->work);
    free(TAKE(r->spared));
}
