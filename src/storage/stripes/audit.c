/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compares stubs with stripes on behalf of commands (PROTOCOL 23.12). The node keeps nothing between two requests.
 *
 * The holders do not answer at the same instant, so a stripe that is being replaced can look lost. A bad verdict therefore stands only if
 * a second listing shows the same stripes.
 */
#include "common/base/work.h"
#include "common/wire/messages/migration.h"
#include "storage/background/peer_health.h"
#include "storage/repair/ino_check.h"
#include "storage/repair/look.h"
#include "storage/stripes/holders.h"
#include "storage/stripes/read/reader.h"

#define PAGE_NS NS_PER_S

enum {
    AUDITS_MAX = 8,    /* requests at once */
    WORKERS_MAX = 8,   /* for each of them; every worker holds the listing of one span */
    PAGE_CHUNKS = 256, /* bounds the reply */
    BATCH_CHUNKS = 32,
    LISTINGS_MAX = 4,
    UNKNOWN_EPOCHS_MAX = 16, /* of one stripe; this bounds the reply too */
};

/* ---- the stripes of one chunk ---- */

struct finding {
    struct audited_stripe stripe;
    struct audited_fragment fragments[STRIPE_WIDTH_MAX];
    char class_name[CLASS_NAME_MAX + 1];
    bool reported;
    bool by_rows; /* Too few fragments are intact, and of the data fragments only the rows `available` can be read. */
    struct block_mask available[STRIPE_WIDTH_MAX];
};

struct inquiry {
    struct fiber *f;
    struct storage_server *s;
    struct chunk_stripes_req req;                /* without its versions */
    struct chunk_block blocks[BLOCKS_PER_CHUNK]; /* Its stubs are looked for. */
    struct finding *best[BLOCKS_PER_CHUNK];
    uint8_t health[BLOCKS_PER_CHUNK];
    uint64_t seen;   /* the sum of the IDs of the listed stripes */
    bool trailers;   /* A command has asked, so the holders check the trailers of the files that they read. */
    bool unseen;     /* A holder is silent, and may have a stripe that no other lists. */
    bool unreadable; /* Some stub cannot be read. */
};

static bool is_among(struct wire_u64s list, uint64_t value)
{
    work_count(WORK_ITEMS, list.n / 64);
    for (uint32_t i = 0; i < list.n; i++) {
        if (list.items[i] == value)
            return true;
    }
    return false;
}

static bool is_silent(const struct holder_group *g, const struct holder *h)
{
    return h->gap || (h->status < 0 && map_store_there(g->s->map, h->store));
}

struct confirmation {
    struct listed_stripe *st;
    unsigned bad_trailers; /* a bit for each position */
};

static void take_confirmation(void *confirmation, uint32_t member, const struct holder_call *c)
{
    struct confirmation *x = confirmation;
    struct listed_stripe *st = x->st;
    const unsigned bit = 1U << c->key.position;

    x->bad_trailers |= c->status == 0 && c->res.bad_trailer ? bit : 0;
    st->intact[member] = (uint8_t)((st->intact[member] & ~bit) | (c->status == 0 ? bit : 0));
    if (c->status < 0 && c->status != -TC_E_CHUNK_CORRUPT && c->status != -TC_E_NOENT)
        st->group->of[member].status = c->status;
}

/* Replaces what the rows say by what the disks have. Returns the positions whose files had a corrupt trailer. */
static unsigned read_fragments(struct listed_stripe *st, bool trailers)
{
    const struct holder_call get = {.flags = FRAGMENT_CONFIRM | (trailers ? FRAGMENT_TRAILER : 0)};
    const size_t mark = fiber_mark(st->group->f);
    struct confirmation x = {.st = st};

    holders_get_each(st, st->rows, get, take_confirmation, &x);
    fiber_release(st->group->f, mark);
    return x.bad_trailers;
}

static struct audited_fragment fragment_at(const struct listed_stripe *st, uint32_t position)
{
    const struct holder_group *g = st->group;
    struct audited_fragment best = {0};

    for (uint32_t i = 0; i < g->n; i++) {
        const struct map_store *node = map_store_there(g->s->map, g->of[i].store);
        uint32_t health = st->rows[i] >> position & 1 ? FRAGMENT_IS_CORRUPT : FRAGMENT_IS_MISSING;

        if (st->intact[i] >> position & 1)
            health = FRAGMENT_IS_INTACT;
        else if (g->of[i].position != position)
            continue;
        else if (is_silent(g, &g->of[i]))
            health = FRAGMENT_IS_SILENT;
        if (!best.node || health > best.health)
            best = (struct audited_fragment){node ? node->node : 0, health};
    }
    return best;
}

struct row_survey {
    const struct listed_stripe *st;
    struct stripe_parts parts;
};

static void take_rows(void *survey, uint32_t member, const struct holder_call *c)
{
    struct row_survey *x = survey;
    const int r = holders_take_part(x->st, c, &x->parts);

    if (r < 0)
        x->st->group->of[member].status = r;
}

/* Asks for the intact blocks of the corrupt fragments. Returns whether each frame can be read. */
static bool judge_rows(const struct listed_stripe *st, struct finding *x)
{
    struct holder_group *g = st->group;
    const struct stripe_header *h = &st->header;
    const size_t mark = fiber_mark(g->f);
    struct row_survey survey = {.st = st, .parts.rows = h->fragment_bytes / BLOCK_SIZE};
    uint8_t lacking = 0, asked[HOLDERS_MAX];
    bool readable = true;

    for (uint32_t i = 0; i < h->k + h->m; i++)
        lacking |= (uint8_t)((unsigned)(x->fragments[i].health != FRAGMENT_IS_INTACT) << h->positions[i]);
    for (uint32_t i = 0; i < g->n; i++)
        asked[i] = g->of[i].status < 0 ? 0 : st->rows[i] & lacking;
    holders_get_each(st, asked, (struct holder_call){.flags = FRAGMENT_CONFIRM, .rows = survey.parts.rows}, take_rows, &survey);
    fiber_release(g->f, mark);
    for (uint32_t i = 0; i < h->k + h->m; i++) {
        if (x->fragments[i].health == FRAGMENT_IS_INTACT)
            stripe_parts_add(&survey.parts, i, NULL, block_mask_of(survey.parts.rows));
    }
    work_count(WORK_ITEMS, h->n_blocks / 4);
    for (uint32_t i = 0; i < h->k; i++)
        x->available[i] = stripe_rows_available(h, &survey.parts, i);
    for (struct stripe_frame frame = {0}; readable && stripe_frame_next(h, &frame);)
        readable = stripe_frame_available(h, x->available, frame);
    return readable;
}

static struct finding *describe(const struct listed_stripe *st, uint64_t id)
{
    const struct classes *c = st->group->s->map->classes;
    const struct layout *l = layout_by_id(c, group_layout(st->group->id));
    const struct storage_class *owner = l ? class_by_id(c, l->class_id) : NULL;
    struct finding *x = fiber_alloc(st->group->f, sizeof(*x), NULL);
    const uint32_t k = st->header.k, width = k + st->header.m;
    uint32_t intact = 0, silent = 0;

    if (owner)
        memcpy(x->class_name, owner->name, sizeof x->class_name);
    for (uint32_t i = 0; i < width; i++) {
        x->fragments[i] = fragment_at(st, st->header.positions[i]);
        intact += x->fragments[i].health == FRAGMENT_IS_INTACT;
        silent += x->fragments[i].health == FRAGMENT_IS_SILENT;
    }
    x->stripe = (struct audited_stripe){.id = id, .class_name = wire_str_of(x->class_name), .k = k,
                                        .fragment_bytes = st->header.fragment_bytes, .fragments = {x->fragments, width}};
    x->by_rows = intact < k;
    if (intact >= k || judge_rows(st, x))
        x->stripe.health = intact == width ? STRIPE_IS_INTACT : STRIPE_IS_DEGRADED;
    else
        x->stripe.health = intact + silent >= k ? STRIPE_IS_UNAVAILABLE : STRIPE_IS_LOST;
    return x;
}

/* A fragment with a corrupt trailer is reported as corrupt, but its data still counts for decoding. */
static struct finding *examine(const struct inquiry *q, struct listed_stripe *st, uint64_t id)
{
    const unsigned bad_trailers = q->req.verify && !is_among(q->req.verified, id) ? read_fragments(st, q->trailers) : 0;
    struct finding *x = describe(st, id);

    for (uint32_t i = 0; i < x->stripe.fragments.n; i++) {
        if (!(bad_trailers >> st->header.positions[i] & 1))
            continue;
        x->fragments[i].health = FRAGMENT_IS_CORRUPT;
        x->stripe.health = MIN(x->stripe.health, (uint32_t)STRIPE_IS_DEGRADED);
    }
    return x;
}

static void match_stripe(struct inquiry *q, struct listed_stripe *st, struct block_version *versions)
{
    const uint64_t id = st->key.stripe.hash + st->key.stripe.number + st->group->id;
    struct stripe_frame frame = {0};
    struct finding *x = NULL;

    q->seen += id;
    stripe_header_versions(&st->header, versions);
    work_count(WORK_ITEMS, 1 + st->header.n_blocks / 16);
    for (const struct block_version *v = versions; v < versions + st->header.n_blocks; v++) {
        const uint32_t b = v->block % BLOCKS_PER_CHUNK;
        uint32_t health;

        if (v->block / BLOCKS_PER_CHUNK != q->req.index % SPAN_CHUNKS || !q->blocks[b].stub || q->blocks[b].vepoch != v->vepoch ||
            q->blocks[b].vseq != v->vseq)
            continue;
        x = x ? x : examine(q, st, id);
        health = x->stripe.health;
        while (x->by_rows && frame.first + frame.count <= v - versions && stripe_frame_next(&st->header, &frame))
            ;
        if (x->by_rows && stripe_frame_available(&st->header, x->available, frame))
            health = STRIPE_IS_DEGRADED;
        if (health > q->health[b] || !q->best[b] || (health == q->health[b] && x->stripe.health >= q->best[b]->stripe.health)) {
            q->best[b] = x;
            q->health[b] = (uint8_t)health;
        }
    }
}

static int match_group(struct inquiry *q, struct holder_group *g, struct block_version *scratch)
{
    struct fragment_key cursor = {.ino = q->req.ino, .span = q->req.index / SPAN_CHUNKS};
    struct stripe_page page = {.more = true};
    int r = 0;

    g->patient = true; /* A connection that is still being restored after a restart says nothing about the fragments. */
    for (struct holder *h = g->of; h < g->of + g->n; h++)
        h->status = is_among(q->req.down, h->store) || peer_confirm_silence(q->f, q->s, h->store) ? -TC_E_UNREACHABLE : 0;
    while (r == 0 && page.more) {
        r = holders_list(g, &cursor, true, &page);
        for (uint32_t i = 0; r == 0 && i < page.n; i++) {
            if (page.items[i].header.k)
                match_stripe(q, &page.items[i], scratch);
            r = fiber_yield(q->f);
        }
    }
    for (uint32_t i = 0; i < g->n; i++)
        q->unseen = q->unseen || is_silent(g, &g->of[i]);
    return r;
}

static int match_layouts(struct inquiry *q)
{
    const uint32_t n = layout_count(q->s->map->classes);
    struct block_version *scratch = fiber_alloc(q->f, STRIPE_BLOCKS_MAX * sizeof(*scratch), NULL);
    struct holder_group *groups[LAYOUTS_MAX];
    int r = 0;

    memset(q->best, 0, sizeof q->best);
    memset(q->health, STRIPE_IS_LOST, sizeof q->health);
    q->seen = 0;
    q->unseen = q->unreadable = false;
    for (uint32_t i = 0; i < n; i++)
        groups[i] = holder_group_new(q->f, q->s, span_group(&q->s->map->classes->layouts[i], q->req.ino, q->req.index / SPAN_CHUNKS));
    for (uint32_t i = 0; i < n && r == 0; i++)
        r = match_group(q, groups[i], scratch);
    for (uint32_t b = 0; b < BLOCKS_PER_CHUNK; b++) {
        const uint32_t least = !q->blocks[b].stub ? STRIPE_IS_INTACT : q->unseen ? STRIPE_IS_UNAVAILABLE : STRIPE_IS_LOST;

        q->health[b] = (uint8_t)MAX((uint32_t)q->health[b], least);
        q->unreadable = q->unreadable || q->health[b] < STRIPE_IS_DEGRADED;
    }
    return r;
}

static int inquire(struct inquiry *q)
{
    const size_t mark = fiber_mark(q->f);

    for (unsigned i = 0; i < LISTINGS_MAX; i++) {
        const uint64_t before = q->seen;
        const int r = match_layouts(q);

        if (r < 0 || !q->unreadable || (i > 0 && q->seen == before))
            return r;
        fiber_release(q->f, mark);
    }
    return -TC_E_AGAIN;
}

static struct inquiry *inquiry_new(struct fiber *f, struct storage_server *s, struct chunk_stripes_req req)
{
    struct inquiry *q = fiber_alloc(f, sizeof(*q), NULL);

    q->f = f;
    q->s = s;
    q->req = req;
    return q;
}

static int chunk_stripes(struct fiber *f, struct storage_server *s, struct chunk_stripes_req *req, struct chunk_stripes_res *res)
{
    struct inquiry *q = inquiry_new(f, s, *req);
    struct ino_check_res leader;
    int r;

    if (!req->versions.n) {
        ino_check_classes(f, s, &req->ino, 1, &leader);
        res->class_id = leader.classes.n ? MAX(leader.classes.items[0] & ~CLASS_PROVISIONAL, (uint64_t)CLASS_DEFAULT) : 0;
        return 0;
    }
    if (req->versions.n != 2 * BLOCKS_PER_CHUNK)
        return -TC_E_INVAL;
    for (size_t b = 0; b < BLOCKS_PER_CHUNK; b++) {
        const uint64_t *v = &req->versions.items[2 * b];

        q->blocks[b] = (struct chunk_block){.vepoch = v[0], .vseq = v[1], .stub = v[0] != 0};
    }
    q->trailers = true;
    r = inquire(q);
    res->health = (struct wire_bin){q->health, BLOCKS_PER_CHUNK};
    res->stripes.items = fiber_alloc(f, BLOCKS_PER_CHUNK * sizeof(*res->stripes.items), NULL);
    for (uint32_t b = 0; r == 0 && b < BLOCKS_PER_CHUNK; b++) {
        if (q->best[b] && !q->best[b]->reported) {
            q->best[b]->reported = true;
            res->stripes.items[res->stripes.n++] = q->best[b]->stripe;
        }
    }
    return r;
}

/* ---- all stubs of a span ---- */

/* A version could be on its way between replicas that differ in the live file, and be missed on both. */
static bool is_conclusive(const struct replica_answer *a, uint32_t below)
{
    const struct chunk_block *first = a->all->of->look.blocks;
    bool conclusive = a->status == 0 && !a->all->group.n_next;

    work_count(WORK_ITEMS, BLOCKS_PER_CHUNK / 16);
    for (const struct chunk_block *b = a->look.blocks; conclusive && b < a->look.blocks + BLOCKS_PER_CHUNK; b++, first++)
        conclusive = b->kind != RUN_UNKNOWN && (below || (b->vepoch == first->vepoch && b->vseq == first->vseq));
    return conclusive;
}

/* Takes the stubs of @a into @q, and returns whether any of them is not among the previous ones. */
static bool take_stubs(struct inquiry *q, const struct replica_answer *a)
{
    bool differs = false;

    for (uint32_t b = 0; b < BLOCKS_PER_CHUNK; b++) {
        differs = differs || (a->look.blocks[b].stub && !blocks_share_run(&a->look.blocks[b], &q->blocks[b]));
        q->blocks[b] = a->look.blocks[b];
    }
    return differs;
}

static bool chunk_stubs_are_confirmed(struct inquiry *q)
{
    const size_t mark = fiber_mark(q->f);
    uint32_t below = 0;

    do {
        const struct replica_answers *all;
        uint32_t older = 0;

        if (look_at_replicas(q->f, q->s, q->req.ino, q->req.index, below, &all) < 0)
            return false;
        for (const struct replica_answer *a = all->of; a < all->of + all->n; a++) {
            if (!is_conclusive(a, below))
                return false;
            if (take_stubs(q, a) && (inquire(q) < 0 || q->unreadable || memchr(q->health, STRIPE_IS_DEGRADED, sizeof q->health)))
                return false;
            older = MAX(older, a->look.older);
        }
        below = !below || older < below ? older : 0;
        fiber_release(q->f, mark);
    } while (below);
    return true;
}

bool span_stubs_are_confirmed(struct fiber *f, struct storage_server *s, uint64_t ino, uint32_t span)
{
    const size_t mark = fiber_mark(f);
    bool confirmed = true;

    for (uint32_t n = 0; confirmed && n < SPAN_CHUNKS; n++, fiber_release(f, mark)) {
        const struct chunk_stripes_req req = {.ino = ino, .index = span * SPAN_CHUNKS + n, .verify = true};

        confirmed = chunk_stubs_are_confirmed(inquiry_new(f, s, req));
    }
    return confirmed;
}

/* ---- this node's stubs ---- */

struct audit {
    struct storage_server *s;
    const struct stripe_audit_req *req;
    struct stripe_audit_res *res;
    struct chunk_key key;
};

/* Reads the chunk's versions below the generation *@below into @q, and advances that. Returns whether there are stubs among them. */
static bool next_generation(struct inquiry *q, const struct chunk_key *key, uint32_t *below)
{
    struct look *own = fiber_alloc(q->f, sizeof(*own), NULL);
    bool any = false;

    (void)look_at_own(q->f, q->s, *key, *below, own); /* A row that cannot be read is left to DAMAGED_CHUNKS. */
    memcpy(q->blocks, own->blocks, sizeof q->blocks);
    *below = !*below || own->older < *below ? own->older : 0;
    for (uint32_t b = 0; b < BLOCKS_PER_CHUNK; b++)
        any = any || q->blocks[b].stub;
    return any;
}

static int audit_chunk(struct fiber *f, void *arg)
{
    const struct audit *a = arg;
    struct inquiry *q = inquiry_new(f, a->s, (struct chunk_stripes_req){.ino = a->key.ino, .index = a->key.index, .down = a->req->down});
    const size_t mark = fiber_mark(f);
    uint32_t below = 0;
    int r;

    do {
        r = next_generation(q, &a->key, &below) ? inquire(q) : 0;
        fiber_release(f, mark);
    } while (r == 0 && below && !q->unreadable);
    if (r == 0 && q->unreadable)
        a->res->found.items[a->res->found.n++] = (struct chunk_id){a->key.ino, a->key.index};
    return r;
}

static int audit_stubs(struct fiber *f, struct audit a)
{
    struct fiber_group *workers = fiber_alloc(f, sizeof(*workers), NULL);
    const uint64_t until = env_now(f->env) + PAGE_NS;
    struct audit_cursor *at = &a.res->next;
    struct chunk_store_stats stats;
    int r = 0;

    *workers = (struct fiber_group){.parent = f, .max = WORKERS_MAX};
    chunk_store_stats(a.s->cs, &stats);
    a.res->has_next = stats.stubs && at->group < a.s->map->pg_count;
    for (uint32_t begun = 0; r == 0 && a.res->has_next && begun + BATCH_CHUNKS <= PAGE_CHUNKS && env_now(f->env) < until;) {
        const struct chunk_key after = {at->group, at->ino, at->index, 0};
        struct chunk_digest rows[BATCH_CHUNKS];
        uint32_t n = map_is_c1(groups_find(groups_of_map(a.s->map), at->group), a.s->id.store) ? BATCH_CHUNKS : 0;
        bool eof = true;

        if (n)
            r = chunk_store_manifest(a.s->cs, at->group, at->ino ? &after : NULL, rows, &n, &eof);
        for (uint32_t i = 0; r == 0 && i < n; i++, begun++) {
            a.key = rows[i].key;
            r = fiber_group_start(workers, audit_chunk, &a, sizeof a);
        }
        *at = (struct audit_cursor){.group = at->group + eof, .ino = eof ? 0 : a.key.ino, .index = a.key.index};
        a.res->has_next = at->group < a.s->map->pg_count;
        work_count(WORK_GROUPS, 1);
        r = r ? r : fiber_yield(f);
    }
    return fiber_group_wait(workers, r);
}

/* ---- this node's stripes ---- */

/* Returns 1 if a replica has the version @v or a newer one, or may have it but is down. An older one would not make up for its loss. */
static int may_know(const struct audit *a, const struct replica_answers *all, const struct block_version *v)
{
    int r = 0;

    for (const struct replica_answer *x = all->of; x < all->of + all->n; x++) {
        const struct chunk_block *b = &x->look.blocks[v->block % BLOCKS_PER_CHUNK];
        const struct block_version theirs = {b->vepoch, b->vseq, v->block};

        if (!map_store_there(a->s->map, x->store))
            continue;
        if (x->status < 0 && !is_among(a->req->down, x->store))
            r = -TC_E_AGAIN;
        else if (x->status < 0 || b->kind == RUN_UNKNOWN || block_version_cmp(&theirs, v) >= 0)
            return 1;
    }
    return r;
}

/* Marks those of the @n @versions of one chunk that some replica knows, in the live file or in its history. */
static int find_known(struct fiber *f, const struct audit *a, const struct stripe_header *h, const struct block_version *versions,
                      uint32_t n, bool *known)
{
    const uint32_t index = h->span * SPAN_CHUNKS + versions->block / BLOCKS_PER_CHUNK;
    const size_t mark = fiber_mark(f);
    uint32_t below = 0;
    int failure = 0;

    do {
        const struct replica_answers *all;
        const int r = look_at_replicas(f, a->s, h->ino, index, below, &all);
        uint32_t older = 0;

        if (r < 0)
            return r;
        work_count(WORK_ITEMS, n / 4);
        for (uint32_t i = 0; i < n; i++) {
            const int knows = known[i] ? 1 : may_know(a, all, &versions[i]);

            known[i] = knows > 0;
            failure = MIN(failure, knows);
        }
        for (const struct replica_answer *x = all->of; x < all->of + all->n; x++)
            older = x->status == 0 ? MAX(older, x->look.older) : older;
        below = !below || older < below ? older : 0;
        fiber_release(f, mark);
    } while (below && memchr(known, false, n));
    return memchr(known, false, n) ? failure : 0;
}

/* The versions of a stripe that no replica knows. Of each epoch, only the one at the lowest offset matters. */
struct unknown_versions {
    uint32_t n; /* may be one more than there is space for */
    struct block_version of[UNKNOWN_EPOCHS_MAX];
};

static int find_unknown(struct fiber *f, const struct audit *a, const struct stripe_header *h, struct unknown_versions *out)
{
    struct block_version *versions = fiber_alloc(f, h->n_blocks * sizeof(*versions), NULL);
    bool *known = fiber_alloc(f, h->n_blocks * sizeof(*known), NULL);
    int r = 0;

    stripe_header_versions(h, versions);
    for (uint32_t first = 0, end = 0; r == 0 && first < h->n_blocks; first = end) {
        while (end < h->n_blocks && versions[end].block / BLOCKS_PER_CHUNK == versions[first].block / BLOCKS_PER_CHUNK)
            end++;
        r = find_known(f, a, h, versions + first, end - first, known + first);
    }
    out->n = 0;
    work_count(WORK_ITEMS, h->n_blocks / 4);
    for (uint32_t i = 0; i < h->n_blocks && out->n <= UNKNOWN_EPOCHS_MAX; i++) {
        for (uint32_t k = 0; k < out->n && !known[i]; k++)
            known[i] = out->of[k].vepoch == versions[i].vepoch;
        if (!known[i] && out->n++ < UNKNOWN_EPOCHS_MAX)
            out->of[out->n - 1] = versions[i];
    }
    return r;
}

/* Reports the stripe if it has a block that no replica knows, unless the file is deleted or ends before that. */
static int audit_stripe(struct fiber *f, const struct audit *a, struct stripe_header *h)
{
    const uint64_t start = (uint64_t)h->span * SPAN_BLOCKS * BLOCK_SIZE;
    struct stripe_audit_res *res = a->res;
    struct unknown_versions unknown;
    struct ino_check_res leader;
    const int r = find_unknown(f, a, h, &unknown);

    if (r < 0 || !unknown.n)
        return r;
    ino_check(f, a->s, &h->ino, 1, &leader);
    if (leader.states.p[0] == INO_DEAD ||
        (leader.facts.n && !leader.kept.n && leader.facts.items[0].size <= start + (uint64_t)unknown.of->block * BLOCK_SIZE))
        return 0;
    for (uint32_t i = 0; i < unknown.n && unknown.n <= UNKNOWN_EPOCHS_MAX; i++) {
        res->unknown.items[res->unknown.n++] = res->found.n;
        res->unknown.items[res->unknown.n++] = unknown.of[i].vepoch;
        res->unknown.items[res->unknown.n++] = start + (uint64_t)unknown.of[i].block * BLOCK_SIZE;
    }
    res->found.items[res->found.n++] = (struct chunk_id){h->ino, (uint32_t)h->hash};
    return 0;
}

static int audit_stripes(struct fiber *f, struct audit a)
{
    struct audit_cursor *at = &a.res->next;
    const struct fragment_key from = fragment_key_after((struct fragment_key){at->group, at->ino, {at->number, at->hash}, at->index, 0});
    const uint64_t until = env_now(f->env) + PAGE_NS;
    struct fragment_page page = {0};
    int r = fragment_list(f, a.s->cs, &from, FRAGMENTS_ALL, &page);
    const size_t mark = fiber_mark(f);
    uint32_t i = 0;

    for (; r >= 0 && i < MIN(page.n, (uint32_t)PAGE_CHUNKS) && (i == 0 || env_now(f->env) < until); i++) {
        const struct fragment_key *key = &page.rows[i].key;
        struct stripe_header h;

        *at = (struct audit_cursor){key->group, key->ino, key->span, key->stripe.number, key->stripe.hash};
        if (stripe_header_decode(page.rows[i].header, &h) < 0)
            continue;
        r = audit_stripe(f, &a, &h);
        fiber_release(f, mark);
    }
    a.res->has_next = page.more || i < page.n;
    return r;
}

/* ---- requests ---- */

static int stripe_audit(struct fiber *f, struct storage_server *s, const struct stripe_audit_req *req, struct stripe_audit_res *res)
{
    const struct audit a = {.s = s, .req = req, .res = res};

    res->found.items = fiber_alloc(f, PAGE_CHUNKS * sizeof(*res->found.items), NULL);
    if (req->kind == AUDIT_STRIPES)
        res->unknown.items = fiber_alloc(f, sizeof(uint64_t[PAGE_CHUNKS][UNKNOWN_EPOCHS_MAX][3]), NULL);
    res->next = req->at;
    return req->kind == AUDIT_STUBS ? audit_stubs(f, a) : req->kind == AUDIT_STRIPES ? audit_stripes(f, a) : -TC_E_INVAL;
}

static int serve(struct fiber *f, void *arg)
{
    struct request *q = arg;
    void *res = fiber_alloc(f, MAX(sizeof(struct chunk_stripes_res), sizeof(struct stripe_audit_res)), NULL);
    int r;

    q->s->stripes->audits++;
    r = q->type == MSG_CHUNK_STRIPES ? chunk_stripes(f, q->s, &q->u.chunk_stripes, res) : stripe_audit(f, q->s, &q->u.stripe_audit, res);
    q->s->stripes->audits--;
    request_reply(q, r, r == 0 ? schema_of(q->type, WIRE_REPLY) : NULL, res, NULL);
    return 0;
}

void handle_stripe_audit(struct request *q)
{
    if (q->s->stripes->audits >= AUDITS_MAX || fiber_start(&q->s->fibers, serve, q) < 0)
        request_reply(q, -TC_E_BACKPRESSURE, NULL, NULL, NULL);
}
