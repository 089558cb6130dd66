/* SPDX-License-Identifier: Apache-2.0 */
/* Implements the calls of holders.h. */
#include "storage/stripes/holders.h"

#include "common/base/block_checksum.h"
#include "common/base/work.h"
#include "storage/background/peer_health.h"

#define LIST_NS (5 * NS_PER_S)
#define RETRY_NS (50 * NS_PER_MS)
#define CALL_NS (15 * NS_PER_S)

struct holder_group *holder_group_new(struct fiber *f, struct storage_server *s, uint64_t id)
{
    const struct map_pg *pg = s->map && group_layout(id) ? groups_find(groups_of_map(s->map), id) : NULL;
    const struct layout *l;
    struct holder_group *g;

    if (!pg)
        return NULL;
    l = layout_by_id(s->map->classes, group_layout(id));
    g = fiber_alloc(f, sizeof(*g), NULL);
    *g = (struct holder_group){.f = f, .s = s, .id = id, .epoch = pg->epoch, .began = s->map->epoch, .shape = l->shape, .closed = l->closed,
                               .moving = pg->n_next, .paused = s->map->classes->paused};
    for (uint8_t i = 0; i < pg->n; i++)
        g->of[g->n++] = (struct holder){.store = pg->voters[i], .position = i, .in_c1 = true};
    for (uint8_t i = 0; i < pg->n_next; i++) {
        if (!map_is_c1(pg, pg->next[i]))
            g->of[g->n++] = (struct holder){.store = pg->next[i], .position = i};
    }
    return g;
}

bool holder_group_current(const struct holder_group *g)
{
    const struct map_pg *pg = groups_find(groups_of_map(g->s->map), g->id);

    return pg && pg->epoch == g->epoch;
}

/* ---- calls ---- */

static struct fragment_req request_of(const struct holder_group *g, const struct holder_call *c)
{
    struct fragment_req req = {.store = c->store, .barrier = g->s->map->epoch, .began = g->began, .group = g->id, .group_epoch = g->epoch,
                               .id = fragment_id_of(&c->key), .has_id = true, .flags = c->flags,
                               .header = {c->header.data, (uint32_t)c->header.len}};

    if (c->rows && c->type == MSG_FRAGMENT_GET) {
        req.flags |= FRAGMENT_PARTIAL;
        req.count = c->rows;
    } else if (c->rows) {
        work_count(WORK_ITEMS, c->rows);
        req.intact = (struct wire_bin){c->intact.bits, sizeof c->intact.bits};
        req.sum = bytes_sum(c->data->data, c->data->len);
    }
    return req;
}

int fragment_payload_check(const struct buf *data, uint32_t rows, struct wire_bin intact, uint64_t sum, struct block_mask *ret)
{
    struct block_mask blocks;

    if (!rows || rows > BLOCKS_PER_CHUNK || (data && data->len != rows * BLOCK_SIZE) || (intact.n && intact.n != sizeof blocks.bits))
        return -TC_E_BAD_MESSAGE;
    work_count(WORK_ITEMS, intact.n ? rows : 0);
    if (intact.n && data && bytes_sum(data->data, data->len) != sum)
        return -TC_E_BAD_MESSAGE;
    blocks = block_mask_of(rows);
    for (uint32_t i = 0; i < intact.n; i++)
        blocks.bits[i] &= intact.p[i];
    *ret = blocks;
    return 0;
}

static void take_answer(const struct holder_group *g, struct holder_call *c, struct rpc_answer *a)
{
    /* A repeated request that could never be sent has also waited until its deadline. */
    const bool timed_out = a->status == -TC_E_DEADLINE || (g->patient && a->status == -TC_E_UNREACHABLE);

    if (c->type == MSG_FRAGMENT_LIST && timed_out)
        peer_mark_silent(g->s, c->store);
    c->status = rpc_decode(a, &fragment_res_schema, &c->res);
    if (c->status < 0 || c->type != MSG_FRAGMENT_GET || (c->flags & FRAGMENT_CONFIRM))
        return;
    c->data = a->payload;
    c->status = c->data ? 0 : -TC_E_BAD_MESSAGE;
}

/* Makes the calls that have a bit in @due. This node serves its own while the others work on theirs. */
static void call_once(const struct holder_group *g, struct holder_call *calls, uint32_t n, uint32_t due)
{
    struct rpc_answer **answers = fiber_alloc(g->f, (n + 1) * sizeof(struct rpc_answer *), NULL);
    struct rpc_batch *batch = rpc_batch_new(g->f);
    struct storage_server *s = g->s;

    for (uint32_t i = 0; i < n; i++) {
        const struct holder_call *c = &calls[i];
        const struct fragment_req req = request_of(g, c);
        const bool repeated = g->patient && c->type == MSG_FRAGMENT_LIST;
        const struct rpc_query q = {.type = c->type, .body = &req, .payload = c->type == MSG_FRAGMENT_PUT ? c->data : NULL,
                                    .deadline = env_now(s->env) + (c->type == MSG_FRAGMENT_LIST ? LIST_NS : CALL_NS),
                                    .retry_ns = repeated ? RETRY_NS : 0, .resend_ns = repeated ? NS_PER_S : 0, .backoff = 2};

        if (!(due >> i & 1) || c->store == s->id.store)
            continue;
        answers[i] = rpc_answer_new(g->f);
        rpc_batch_send(batch, server_peer(s, c->store), &q, answers[i]);
    }
    for (struct holder_call *c = calls; c < calls + n; c++) {
        const struct fragment_req req = request_of(g, c);

        if ((due >> (c - calls) & 1) && c->store == s->id.store)
            c->status = holder_serve(g->f, s, c->type, &req, &c->data, &c->res);
    }
    while (rpc_batch_next(batch, 0))
        ;
    for (uint32_t i = 0; i < n; i++) {
        if (answers[i])
            take_answer(g, &calls[i], answers[i]);
    }
    for (struct holder_call *c = calls; c < calls + n; c++) {
        if ((due >> (c - calls) & 1) && c->status == 0 && c->rows && c->type == MSG_FRAGMENT_GET)
            c->status = fragment_payload_check(c->data, c->rows, c->res.intact, c->res.sum, &c->intact);
    }
}

int holders_call(const struct holder_group *g, struct holder_call *calls, uint32_t n)
{
    uint64_t stores[HOLDERS_MAX];
    uint32_t left = (1U << n) - 1;
    struct backoff tries = {0};
    int status;

    ASSERT(n <= HOLDERS_MAX);
    for (uint32_t i = 0; i < n; i++) {
        stores[i] = calls[i].store;
        calls[i].status = -TC_E_BACKPRESSURE;
    }
    do {
        for (uint32_t due; left; left &= ~due) {
            due = g->in_shifts ? shift_await(g->f, g->s, stores, left) : left;
            call_once(g, calls, n, due);
        }
        status = 0;
        for (uint32_t i = 0; i < n; i++) {
            left |= (uint32_t)(calls[i].status == -TC_E_BACKPRESSURE) << i;
            status = status ? status : calls[i].status;
        }
    } while (left && stripe_back_off(g->f, &tries));
    return status;
}

/* ---- listing ---- */

/* Orders the stripes of one group, whatever the positions. */
static int stripe_order(const struct fragment_id *a, const struct fragment_id *b)
{
    if (a->ino != b->ino)
        return a->ino < b->ino ? -1 : 1;
    if (a->span != b->span)
        return a->span < b->span ? -1 : 1;
    return stripe_id_cmp((struct stripe_id){a->number, a->hash}, (struct stripe_id){b->number, b->hash});
}

static bool page_valid(const struct holder_call *c)
{
    struct fragment_id last = fragment_id_of(&c->key);

    for (uint32_t i = 0; i < c->res.items.n; i++) {
        const struct fragment_id *id = &c->res.items.items[i].id;
        const int order = stripe_order(&last, id);

        if (order > 0 || (order == 0 && id->position < last.position) || id->position >= STRIPE_WIDTH_MAX ||
            ((c->flags & FRAGMENT_ONE_SPAN) && (id->ino != last.ino || id->span != last.span)))
            return false;
        last = *id;
    }
    return c->res.items.n || !c->res.more;
}

static void take_row(struct listed_stripe *st, uint32_t member, const struct fragment_item *it)
{
    struct stripe_header h;

    // NOLINTNEXTLINE(clang-analyzer-core.BitwiseShift): page_valid() has checked the position
    st->rows[member] |= (uint8_t)(1U << it->id.position);
    st->intact[member] |= (uint8_t)((unsigned)it->intact << it->id.position);
    st->salvaged = st->salvaged || it->salvaged;
    if (st->header.k || stripe_header_decode(slice_of(it->header.p, it->header.n), &h) < 0)
        return;
    work_count(WORK_ITEMS, it->header.n / 64);
    if (h.hash == st->key.stripe.hash && h.ino == st->key.ino && h.span == st->key.span)
        st->header = h;
}

/* Consumes the members' @pages, up to the end of the first one that has a sequel. Beyond that, a member would seem to lack stripes. */
static void merge_pages(struct holder_group *g, struct fragment_res *pages, struct stripe_page *out)
{
    while (!out->more) {
        const struct fragment_id *first = NULL;
        struct listed_stripe *st = &out->items[out->n];

        for (const struct fragment_res *p = pages; p < pages + g->n; p++) {
            if (p->items.n && (!first || stripe_order(&p->items.items->id, first) < 0))
                first = &p->items.items->id;
        }
        if (!first)
            return;
        *st = (struct listed_stripe){.group = g, .key = fragment_key_of(g->id, first)};
        st->key.position = 0;
        out->n++;
        for (uint32_t i = 0; i < g->n; i++) {
            for (; pages[i].items.n && stripe_order(&pages[i].items.items->id, first) == 0; pages[i].items.n--)
                take_row(st, i, pages[i].items.items++);
            out->more = out->more || (pages[i].more && !pages[i].items.n);
        }
        work_count(WORK_ITEMS, g->n);
    }
}

int holders_list(struct holder_group *g, struct fragment_key *cursor, bool one_span, struct stripe_page *ret)
{
    struct holder_call calls[HOLDERS_MAX];
    struct fragment_res pages[HOLDERS_MAX] = {0};
    uint32_t members[HOLDERS_MAX], n = 0;
    size_t rows = 0;

    for (uint32_t i = 0; i < g->n; i++) {
        if (g->of[i].status < 0)
            continue;
        members[n] = i;
        calls[n++] = (struct holder_call){.store = g->of[i].store, .type = MSG_FRAGMENT_LIST, .flags = one_span ? FRAGMENT_ONE_SPAN : 0,
                                          .key = *cursor};
    }
    (void)holders_call(g, calls, n);
    for (uint32_t i = 0; i < n; i++) {
        struct holder *h = &g->of[members[i]];

        h->status = calls[i].status == 0 && !page_valid(&calls[i]) ? -TC_E_BAD_MESSAGE : calls[i].status;
        if (h->status == -TC_E_STALE_EPOCH || h->status == -TC_E_CANCELLED)
            return h->status;
        if (h->status < 0)
            continue;
        h->gap = h->gap || calls[i].res.gap;
        g->has_writers = g->has_writers || calls[i].res.has_writers;
        h->space = (uint8_t)MIN(calls[i].res.space, (uint32_t)HOLDER_FULL);
        pages[members[i]] = calls[i].res;
        rows += calls[i].res.items.n;
    }
    *ret = (struct stripe_page){.items = fiber_alloc(g->f, (rows + 1) * sizeof(*ret->items), NULL)};
    merge_pages(g, pages, ret);
    if (ret->n)
        *cursor = fragment_key_after(ret->items[ret->n - 1].key);
    return 0;
}

/* ---- fetching ---- */

static void fragment_set_free(void *set)
{
    fragment_set_fini(set);
    free(set);
}

struct fragment_set *fragment_set_new(struct fiber *f)
{
    return fiber_hold(f, fragment_set_free, tc_calloc(1, sizeof(struct fragment_set)));
}

void holders_get_each(const struct listed_stripe *st, const uint8_t *listed, struct holder_call like,
                      void (*take)(void *arg, uint32_t member, const struct holder_call *c), void *arg)
{
    const struct holder_group *g = st->group;

    like.type = MSG_FRAGMENT_GET;
    like.key = st->key;
    for (uint32_t shift = 0; shift < STRIPE_WIDTH_MAX; shift++) {
        struct holder_call calls[HOLDERS_MAX];
        uint32_t members[HOLDERS_MAX], n = 0;

        for (uint32_t i = 0; i < g->n; i++) {
            like.store = g->of[i].store;
            like.key.position = (uint8_t)((g->of[i].position + shift) % STRIPE_WIDTH_MAX);
            if (!(listed[i] >> like.key.position & 1))
                continue;
            calls[n] = like;
            members[n++] = i;
        }
        if (n)
            (void)holders_call(g, calls, n);
        for (uint32_t i = 0; i < n; i++)
            take(arg, members[i], &calls[i]);
    }
}

int holders_take_part(const struct listed_stripe *st, const struct holder_call *c, struct stripe_parts *parts)
{
    if (c->status < 0)
        return c->status == -TC_E_CHUNK_CORRUPT || c->status == -TC_E_NOENT ? 0 : c->status;
    if (parts->n == ARRAY_SIZE(parts->of) - STRIPE_WIDTH_MAX)
        return -TC_E_AGAIN;
    stripe_parts_add(parts, (uint32_t)stripe_fragment_at(&st->header, c->key.position), c->data ? c->data->data : NULL, c->intact);
    return 0;
}

struct fetch {
    const struct listed_stripe *st;
    struct fragment_set *set;
    uint8_t tried[HOLDERS_MAX]; /* like st->rows */
    uint8_t corrupt[HOLDERS_MAX]; /* those that their holders have found corrupt */
    int index;                  /* of the fragment that is wanted, or -1 for the blocks */
    struct stripe_parts parts;  /* if too few fragments are intact */
    struct fragment_set *result; /* either `set`, or what has been decoded from the parts */
    struct block_mask intact;   /* the blocks that the wanted fragment has there */
    const uint8_t **blocks;
    uint64_t *sums;
    int status, failure; /* of the decoding, and of a GET that proves nothing */
};

/* Prepares a GET of fragment @index from a member that has it in @listed and has not been tried. */
static bool next_source(struct fetch *x, const uint8_t *listed, uint32_t index, struct holder_call *ret)
{
    const struct holder_group *g = x->st->group;
    const uint8_t position = x->st->header.positions[index];

    for (uint32_t i = 0; i < g->n && !x->set->of[index]; i++) {
        if (!(listed[i] & ~x->tried[i] & 1U << position))
            continue;
        x->tried[i] |= (uint8_t)(1U << position);
        *ret = (struct holder_call){.store = g->of[i].store, .type = MSG_FRAGMENT_GET, .key = x->st->key};
        ret->key.position = position;
        return true;
    }
    return false;
}

/* Prepares GETs for the wanted fragment itself, or else for @missing others. Data fragments come first, because they need no decoding. */
static uint32_t next_sources(struct fetch *x, const uint8_t *listed, uint32_t missing, struct holder_call *calls)
{
    uint32_t n = 0;

    if (x->index >= 0 && next_source(x, listed, (uint32_t)x->index, calls))
        return 1;
    for (uint32_t i = 0; i < x->st->header.k + x->st->header.m && n < missing; i++)
        n += next_source(x, listed, i, &calls[n]);
    return n;
}

/* Returns false if there is nobody left to ask. A fragment that was corrupt before is the last resort. */
static bool fetch_more(struct fetch *x, uint32_t missing)
{
    struct holder_call calls[STRIPE_WIDTH_MAX];
    const size_t mark = fiber_mark(x->st->group->f);
    uint32_t n = next_sources(x, x->st->intact, missing, calls);

    n = n ? n : next_sources(x, x->st->rows, missing, calls);
    (void)holders_call(x->st->group, calls, n);
    for (const struct holder_call *c = calls; c < calls + n; c++) {
        if (c->status == 0 && c->data->len == x->st->header.fragment_bytes)
            x->set->of[stripe_fragment_at(&x->st->header, c->key.position)] = buf_ref(c->data);
        else if (c->status != -TC_E_CHUNK_CORRUPT && c->status != -TC_E_NOENT)
            x->failure = c->status ? c->status : -TC_E_BAD_MESSAGE;
        for (uint32_t i = 0; i < x->st->group->n && c->status == -TC_E_CHUNK_CORRUPT; i++)
            x->corrupt[i] |= (uint8_t)((unsigned)(x->st->group->of[i].store == c->store) << c->key.position);
    }
    fiber_release(x->st->group->f, mark);
    return n;
}

static void decode_job(void *arg)
{
    struct fetch *x = arg;
    const struct stripe_header *h = &x->st->header;

    x->status = x->index < 0 ? stripe_decode(h, x->set, x->blocks, x->sums) : stripe_rebuild(h, x->set, (uint32_t)x->index);
}

static void decode_rows_job(void *arg)
{
    struct fetch *x = arg;
    const struct stripe_header *h = &x->st->header;
    struct buf *out;

    for (uint32_t i = 0; i < h->k + h->m; i++) {
        const struct buf *whole = x->set->of[i];

        if (whole && fragment_hash(whole->data, whole->len) == h->hashes[i])
            stripe_parts_add(&x->parts, i, whole->data, block_mask_of(x->parts.rows));
        else if (whole)
            x->failure = -TC_E_BAD_MESSAGE;
    }
    if (x->index < 0) {
        x->status = stripe_decode_rows(h, &x->parts, x->result, x->blocks, x->sums);
        return;
    }
    out = x->result->of[x->index] = buf_new(h->fragment_bytes);
    out->len = h->fragment_bytes;
    x->intact = stripe_rebuild_rows(h, &x->parts, (uint32_t)x->index, out->data);
    if (block_mask_count(x->intact) < x->parts.rows)
        x->status = -TC_E_NODATA;
    else
        x->status = fragment_hash(out->data, out->len) == h->hashes[x->index] ? 0 : -TC_E_CHUNK_CORRUPT;
}

static void take_part(void *fetch, uint32_t member TC_UNUSED, const struct holder_call *c)
{
    struct fetch *x = fetch;
    const int r = holders_take_part(x->st, c, &x->parts);

    x->failure = r < 0 ? r : x->failure;
}

/* Adds the intact blocks of the corrupt fragments to the intact fragments, and decodes each row on its own. */
static int fetch_by_rows(struct fetch *x)
{
    const struct holder_group *g = x->st->group;
    const struct stripe_header *h = &x->st->header;
    uint8_t lacking = 0;

    for (uint32_t i = 0; i < h->k + h->m; i++)
        lacking |= (uint8_t)((unsigned)!x->set->of[i] << h->positions[i]);
    for (uint32_t i = 0; i < g->n; i++)
        x->corrupt[i] &= lacking;
    holders_get_each(x->st, x->corrupt, (struct holder_call){.rows = x->parts.rows}, take_part, x);
    x->result = fragment_set_new(g->f);
    stripe_job(g->f, g->s, decode_rows_job, x);
    return x->status == -TC_E_NODATA && x->failure ? x->failure : x->status;
}

static int fetch(struct fetch *x)
{
    const struct holder_group *g = x->st->group;

    ASSERT(x->st->header.k);
    x->set = x->result = fragment_set_new(g->f);
    x->parts.rows = x->st->header.fragment_bytes / BLOCK_SIZE;
    x->intact = block_mask_of(x->parts.rows);
    for (;;) {
        uint32_t have = 0;

        for (uint32_t i = 0; i < STRIPE_WIDTH_MAX; i++)
            have += x->set->of[i] != NULL;
        if (have >= x->st->header.k || (x->index >= 0 && x->set->of[x->index])) {
            stripe_job(g->f, g->s, decode_job, x);
            if (x->status != -TC_E_NODATA)
                return x->status;
            x->failure = -TC_E_BAD_MESSAGE; /* A fragment that its holder had checked was corrupted on the way. */
        } else if (!fetch_more(x, x->st->header.k - have)) {
            return fetch_by_rows(x);
        }
    }
}

int holders_fetch_fragment(const struct listed_stripe *st, uint32_t position, struct buf **out, struct block_mask *intact)
{
    struct fetch x = {.st = st, .index = stripe_fragment_at(&st->header, position)};
    const int r = x.index < 0 ? -TC_E_INVAL : fetch(&x);

    if (r == 0 || r == -TC_E_NODATA) {
        *out = x.result->of[x.index];
        *intact = x.intact;
    }
    return r;
}

int holders_fetch_blocks(const struct listed_stripe *st, const uint8_t **blocks, uint64_t *sums)
{
    return fetch(&(struct fetch){.st = st, .index = -1, .blocks = blocks, .sums = sums});
}

int holders_give_blocks(const struct listed_stripe *st, uint64_t store, const struct fragment_key *key)
{
    const struct holder_group *g = st->group;
    struct holder_call put = {.store = store, .type = MSG_FRAGMENT_PUT, .flags = FRAGMENT_COPY, .key = *key, .header = st->header.bytes,
                              .rows = st->header.fragment_bytes / BLOCK_SIZE};
    const int r = put.rows ? fragment_read_blocks(g->f, g->s->cs, key, 0, put.rows, &put.data, &put.intact) : -TC_E_CHUNK_CORRUPT;

    return r == 0 ? holders_call(g, &put, 1) : r == -TC_E_CHUNK_CORRUPT ? 0 : r;
}
