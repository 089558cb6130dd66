/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the stripes that have the versions of stubs: among the cached headers, then in this node's rows, and then on all members of all
 * layouts. Stripes never change, so a stale cache only costs a failed attempt, after which the span is listed again.
 */
#include "common/base/block_checksum.h"
#include "common/base/work.h"
#include "storage/background/peer_health.h"
#include "storage/stripes/read/reader_int.h"

/* Some stripes of a span. It does not change once it is in the cache. */
struct known_span {
    uint64_t key[2]; /* the inode and the span */
    struct known_stripe *stripes;
    uint32_t n, refs;
    size_t bytes;
    UT_hash_handle hh;
};

struct member {
    struct fragment_req req;
    struct rpc_answer *answer; /* NULL unless a request is under way */
    uint64_t asked_at;
};

struct search {
    struct fiber *f;
    struct storage_server *s;
    struct stub_read *rd;
    struct known_span *span; /* the stripes that it has tried */
    struct rpc_batch *batch;
    struct member *members;
    uint32_t n_members;
    uint64_t digest; /* of all rows that were listed */
    bool in_doubt;
};

static bool is_complete(const struct stub_read *rd)
{
    return !memchr(rd->missing, true, rd->count);
}

/* ---- the cache ---- */

static void span_unref(void *object)
{
    struct known_span *span = object;

    if (--span->refs)
        return;
    while (span->n)
        buf_unref(span->stripes[--span->n].bytes);
    free(span->stripes);
    free(span);
}

static unsigned key_hash(const uint64_t key[2])
{
    return (unsigned)bytes_sum(key, 2 * sizeof(*key));
}

static struct known_span *cache_find(const struct stripe_reader *r, const struct stub_read *rd)
{
    const uint64_t key[2] = {rd->ino, rd->index / SPAN_CHUNKS};
    struct known_span *span;

    HASH_FIND_BYHASHVALUE(hh, r->spans, key, sizeof key, key_hash(key), span);
    return span;
}

static void cache_remove(struct stripe_reader *r, struct known_span *span)
{
    if (!span)
        return;
    HASH_DEL(r->spans, span);
    ASSERT(r->spans != span);
    r->span_bytes -= span->bytes;
    span_unref(span);
}

static void cache_put(struct storage_server *s, const struct stub_read *rd, struct known_span *span)
{
    struct stripe_reader *r = s->stripes->reader;

    cache_remove(r, cache_find(r, rd));
    while (r->spans && r->span_bytes + span->bytes > s->cfg.memory.listings / 2)
        cache_remove(r, r->spans);
    span->refs++;
    r->span_bytes += span->bytes;
    HASH_ADD_BYHASHVALUE(hh, r->spans, key, sizeof span->key, key_hash(span->key), span);
}

void reader_forget_spans(struct stripe_reader *r)
{
    while (r->spans)
        cache_remove(r, r->spans);
}

static void read_cached(struct fiber *f, struct storage_server *s, struct stub_read *rd)
{
    struct known_span *span = cache_find(s->stripes->reader, rd);

    if (!span)
        return;
    span->refs++;
    (void)fiber_hold(f, span_unref, span);
    for (uint32_t i = 0; i < span->n && !is_complete(rd); i++) {
        if (fiber_yield(f) < 0 || stripe_read_missing(f, s, &span->stripes[i], rd) < 0) {
            cache_remove(s->stripes->reader, cache_find(s->stripes->reader, rd));
            return;
        }
    }
}

/* ---- listing ---- */

static void try_row(struct search *x, uint64_t group, const struct fragment_item *it)
{
    struct known_span *span = x->span;
    struct known_stripe st = {.key = fragment_key_of(group, &it->id)};

    work_count(WORK_ITEMS, 1 + span->n / 16 + it->header.n / 64);
    for (uint32_t i = 0; i < span->n; i++) {
        if (span->stripes[i].key.group == group && stripe_id_cmp(span->stripes[i].key.stripe, st.key.stripe) == 0)
            return;
    }
    if (!it->header.n)
        return;
    st.bytes = buf_copy(it->header.p, it->header.n);
    if (stripe_header_decode(slice_of(st.bytes->data, st.bytes->len), &st.header) < 0 || st.header.hash != st.key.stripe.hash ||
        st.header.ino != span->key[0] || st.header.span != span->key[1]) {
        buf_unref(st.bytes);
        x->in_doubt = true;
        return;
    }
    span->stripes = tc_realloc(span->stripes, (span->n + 1) * sizeof st);
    span->stripes[span->n++] = st;
    span->bytes += sizeof st + sizeof(*st.bytes) + st.bytes->len;
    if (!is_complete(x->rd) && stripe_read_missing(x->f, x->s, &st, x->rd) == -TC_E_AGAIN)
        x->in_doubt = true;
}

/* Returns whether the member has another page, for which it prepares the request. */
static bool try_page(struct search *x, struct member *m, int status, const struct fragment_res *page)
{
    const struct stripe_id from = {m->req.id.number, m->req.id.hash};

    x->in_doubt = x->in_doubt || status < 0 || page->gap;
    for (uint32_t i = 0; status == 0 && i < page->items.n; i++) {
        const struct fragment_item *it = &page->items.items[i];

        x->digest += (it->id.hash + it->id.number + it->intact + it->header.n) * (m->req.store | 1);
        m->req.id = it->id;
        m->req.id.position = UINT8_MAX;
        try_row(x, m->req.group, it);
        (void)fiber_yield(x->f);
    }
    return status == 0 && page->more && !is_complete(x->rd) &&
           stripe_id_cmp(from, (struct stripe_id){m->req.id.number, m->req.id.hash}) < 0;
}

static void find_members(struct search *x)
{
    const struct map *map = x->s->map;
    const uint32_t n_layouts = map->classes ? map->classes->n_layouts : 0, span = x->rd->index / SPAN_CHUNKS;

    x->members = fiber_alloc(x->f, ((size_t)n_layouts * HOLDERS_MAX + 1) * sizeof(*x->members), NULL);
    for (uint32_t i = 0; i < n_layouts; i++) {
        const struct holder_group *g = holder_group_new(x->f, x->s, span_group(&map->classes->layouts[i], x->rd->ino, span));

        for (const struct holder *h = g->of; h < g->of + g->n; h++) {
            if (map_store_there(map, h->store))
                x->members[x->n_members++].req = (struct fragment_req){
                    .store = h->store, .began = map->epoch, .group = g->id, .group_epoch = HOLDER_ANY_EPOCH,
                    .id = {.ino = x->rd->ino, .span = span}, .has_id = true, .flags = FRAGMENT_ONE_SPAN};
        }
    }
}

static void ask_member(struct search *x, struct member *m)
{
    m->asked_at = env_now(x->s->env);
    m->answer = reader_ask(x->f, x->s, x->batch, m->req.store, MSG_FRAGMENT_LIST, &m->req);
}

/* Returns false if no answer is worth waiting for. */
static bool await_member(struct search *x)
{
    struct rpc_answer *a = rpc_batch_next(x->batch, env_now(x->s->env) + PEER_TICK_NS);
    bool waits = false;

    for (struct member *m = x->members; m < x->members + x->n_members; m++) {
        struct fragment_res page = {0};

        if (a && m->answer == a) {
            m->answer = NULL;
            if (try_page(x, m, rpc_decode(a, &fragment_res_schema, &page), &page))
                ask_member(x, m);
        } else if (!a && m->answer && peer_read_prospect(x->s, m->req.store, m->asked_at, READER_SLOW_NS) == READ_HOPELESS) {
            m->answer = NULL;
            x->in_doubt = true;
        }
        waits = waits || m->answer;
    }
    return waits;
}

/* Tries each stripe as soon as any member lists it, so that a silent member delays nothing that the others have. */
static int search(struct fiber *f, struct storage_server *s, struct stub_read *rd, uint64_t *digest)
{
    const size_t mark = fiber_mark(f);
    const uint64_t epoch = s->map->epoch;
    struct search x = {.f = f, .s = s, .rd = rd, .batch = rpc_batch_new(f), .span = tc_malloc(sizeof(*x.span)), .digest = epoch};

    *x.span = (struct known_span){.key = {rd->ino, rd->index / SPAN_CHUNKS}, .refs = 1, .bytes = sizeof(*x.span)};
    (void)fiber_hold(f, span_unref, x.span);
    find_members(&x);
    for (struct member *m = x.members; m < x.members + x.n_members; m++) {
        struct fragment_res page = {0};

        for (bool more = m->req.store == s->id.store && !is_complete(rd); more;)
            more = try_page(&x, m, holder_serve(f, s, MSG_FRAGMENT_LIST, &m->req, NULL, &page), &page);
    }
    for (struct member *m = x.members; m < x.members + x.n_members && !is_complete(rd); m++) {
        if (m->req.store != s->id.store)
            ask_member(&x, m);
    }
    while (!is_complete(rd) && await_member(&x))
        ;
    if (is_complete(rd))
        cache_put(s, rd, x.span);
    fiber_release(f, mark);
    *digest = x.digest;
    return is_complete(rd) ? 0 : x.in_doubt || s->map->epoch != epoch ? -TC_E_AGAIN : -TC_E_NODATA;
}

int stubs_assemble(struct fiber *f, struct storage_server *s, struct stub_read *rd)
{
    struct stripe_reader *r = s->stripes->reader;
    const uint32_t bytes = stubs_among(rd->blocks, rd->count) * BLOCK_SIZE;
    uint64_t digest = 0, again = 0;
    int status;

    read_share_claim(f, s, &r->assembly, bytes);
    rd->data = fiber_own_buf(f, buf_new(bytes));
    rd->data->len = bytes;
    for (uint32_t b = 0; b < rd->count; b++)
        rd->missing[b] = rd->blocks[b].stub;
    read_cached(f, s, rd);
    status = is_complete(rd) ? 0 : search(f, s, rd, &digest);
    /* One search can list a new stripe's holders before its PUT, and reach those of the old one after its DROP. */
    if (status == -TC_E_NODATA)
        status = search(f, s, rd, &again);
    r->totals.reads += status == 0;
    r->totals.bytes += status == 0 ? bytes : 0;
    return status == -TC_E_NODATA && digest != again ? -TC_E_AGAIN : status;
}
