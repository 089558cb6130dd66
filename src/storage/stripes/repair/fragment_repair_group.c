/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One pass over the stripes of a holder group, under one epoch (PROTOCOL 23.8). A stripe that has to wait for another member fails the
 * pass, but only after the remaining stripes have had their turn. Everything is stored by a PUT to this node, which checks the epoch.
 */
#include "common/base/log.h"
#include "common/base/test_rules.h"
#include "common/base/work.h"
#include "storage/background/turns.h"
#include "storage/server/server_space.h"
#include "storage/stripes/repair/fragment_repair.h"

/* These results do not end the pass, unlike an error. A repair finds a stripe lost only if all members have answered. */
enum { STRIPE_WAITS = 1, STRIPE_LOST };

/* ---- what a listing proves ---- */

/* Whether a row that this member lacks proves anything. */
static bool is_witness(const struct holder *h)
{
    return h->in_c1 && h->status == 0 && !h->gap;
}

static uint32_t witnesses(const struct holder_group *g)
{
    uint32_t n = 0;

    for (uint32_t i = 0; i < g->n; i++)
        n += is_witness(&g->of[i]);
    return n;
}

/* Replaced and abandoned members count as having answered. */
static bool all_answered(const struct holder_group *g)
{
    for (const struct holder *h = g->of; h < g->of + g->n; h++) {
        if (h->in_c1 && h->status < 0 && map_store_there(g->s->map, h->store))
            return false;
    }
    return true;
}

/* Whether no silent member could help with the stripe. */
static bool is_decided(const struct listed_stripe *st)
{
    return st->salvaged || all_answered(st->group);
}

static bool has_quorum(const struct group_pass *p)
{
    return p->kind == PASS_REPAIR || witnesses(p->g) >= p->g->shape.k ||
           (p->kind == PASS_GAP ? all_answered(p->g) : !TC_RULE(COMPLETE_COPY));
}

static bool uses(const struct listed_stripe *st, uint32_t position)
{
    return st->header.k && stripe_fragment_at(&st->header, position) >= 0;
}

/* Whether the stripe was never complete, or is being dropped. Without its header, it is only known to use more than m positions. */
static bool is_incomplete(const struct listed_stripe *st)
{
    uint32_t lacking = 0;

    for (uint32_t i = 0; i < st->group->n; i++)
        lacking += is_witness(&st->group->of[i]) && !st->rows[i] && (!st->header.k || uses(st, st->group->of[i].position));
    return lacking >= (st->header.k ? 1 : st->group->shape.k);
}

static uint32_t own_index(const struct holder_group *g)
{
    uint32_t i = 0;

    while (i < g->n && g->of[i].store != g->s->id.store)
        i++;
    ASSERT(i < g->n);
    return i;
}

/* @positions is `rows` or `intact` of a listed stripe. */
static bool has_own(const struct group_pass *p, const uint8_t *positions)
{
    return positions[own_index(p->g)] >> p->position & 1;
}

static struct fragment_key own_key(const struct group_pass *p, const struct listed_stripe *st)
{
    struct fragment_key key = st->key;

    key.position = p->position;
    return key;
}

static bool is_confirmed(const struct group_pass *p, const struct listed_stripe *st)
{
    uint8_t key[FRAGMENT_KEY_BYTES], end[FRAGMENT_KEY_BYTES];

    return memcmp(fragment_key_encode(&st->key, key).data, fragment_key_encode(&p->confirmed, end).data, sizeof key) < 0;
}

static bool is_due(const struct group_pass *p, const struct listed_stripe *st)
{
    if (p->kind == PASS_REPAIR)
        return has_own(p, st->rows) && !has_own(p, st->intact);
    if (st->header.k && !uses(st, p->position))
        return false;
    if (p->kind == PASS_GAP)
        return !has_own(p, st->rows) || !st->header.k;
    if (has_own(p, st->intact))
        return !is_confirmed(p, st) && TC_RULE(READ_FIRST);
    return TC_RULE(POSITION_KEY) || !st->intact[own_index(p->g)];
}

/* ---- one stripe ---- */

/* Without @data, this records a placeholder. @intact is NULL unless the data lacks blocks. */
static int store(const struct group_pass *p, const struct listed_stripe *st, struct buf *data, const struct block_mask *intact)
{
    struct holder_call put = {.store = p->g->s->id.store, .type = MSG_FRAGMENT_PUT, .flags = FRAGMENT_COPY, .key = own_key(p, st),
                              .header = st->header.bytes, .data = data};
    int r;

    if (intact) {
        put.rows = data->len / BLOCK_SIZE;
        put.intact = *intact;
    }
    r = holders_call(p->g, &put, 1);
    if (r == 0 && is_incomplete(st)) /* A DROP may have overtaken this copy. */
        finder_note(p->g->s, st->key.ino, st->key.span);
    return r == -TC_E_FENCED ? 0 : r; /* The inode has been deleted. */
}

/* A stripe without a header may use any position. A silent member may still have the header, or show that the stripe is incomplete. */
static int store_placeholder(const struct group_pass *p, const struct listed_stripe *st)
{
    if (st->header.k)
        return store(p, st, NULL, NULL);
    if (is_incomplete(st))
        return 0;
    return is_decided(st) ? store(p, st, NULL, NULL) : STRIPE_WAITS;
}

/* A new holder cannot copy a stripe without a header, so the gap stays open until this node has looked for that in its file. */
static int fill_gap(const struct group_pass *p, const struct listed_stripe *st)
{
    const struct fragment_key key = own_key(p, st);
    int r;

    if (!has_own(p, st->rows))
        return store_placeholder(p, st);
    r = holder_recover_header(p->g->f, p->g->s, &key);
    return MIN(r, 0);
}

static int lacks_header(void *arg TC_UNUSED, const struct fragment_row *row)
{
    return row && !row->header.len ? 0 : -TC_E_EXIST;
}

static int still_headerless(void *group, const struct fragment_row *row)
{
    const struct holder_group *g = group;

    return holder_group_current(g) && !holder_paused(g->s, g->began) ? lacks_header(NULL, row) : -TC_E_AGAIN;
}

/*
 * Deletes a row without a header, if the stripe is incomplete, has turned out not to use this position, or no stub can need it. No encoder
 * would, and the row would keep a closed layout forever. That a header is unreadable proves nothing, because the error may pass.
 */
static int drop_headerless(const struct group_pass *p, const struct listed_stripe *st)
{
    struct holder_group *g = p->g;
    const struct fragment_key key = own_key(p, st);
    bool gap = false;

    for (uint32_t i = 0; i < g->n; i++)
        gap = gap || g->of[i].gap;
    if (g->moving || g->paused || gap || !all_answered(g))
        return STRIPE_WAITS;
    if (!st->header.k && !(p->persistent && (is_incomplete(st) || span_stubs_are_confirmed(g->f, g->s, key.ino, key.span))))
        return STRIPE_LOST;
    if (fragment_drop(g->f, g->s->cs, &key, (struct fragment_guard){still_headerless, g}) < 0)
        return STRIPE_WAITS;
    LOG_WARN("storage", "deleted a fragment without a header that no file needs", "ino=%llu span=%u",
             (unsigned long long)key.ino, key.span);
    finder_note(g->s, key.ino, key.span);
    return 0;
}

/* Decides what becomes of a fragment that the members did not supply, for the reason @status. */
static int do_without(const struct group_pass *p, const struct listed_stripe *st, int status)
{
    const bool lost = status == -TC_E_NODATA || status == -TC_E_CHUNK_CORRUPT;

    if (lost)
        finder_note(p->g->s, st->key.ino, st->key.span);
    if (p->kind == PASS_REPAIR)
        return lost && all_answered(p->g) ? STRIPE_LOST : STRIPE_WAITS;
    if (is_incomplete(st) || !TC_RULE(COMPLETE_COPY))
        return 0;
    if (!lost || !is_decided(st))
        return STRIPE_WAITS;
    return TC_RULE(ROW_STAYS) ? store_placeholder(p, st) : 0;
}

/* The blocks that could be obtained protect their rows, and a leaving member may be the only one that has them. */
static int store_rest(const struct group_pass *p, const struct listed_stripe *st, struct buf *data, const struct block_mask *intact)
{
    const int r = block_mask_count(*intact) && !is_incomplete(st) && TC_RULE(ROW_STAYS) ? store(p, st, data, intact) : 0;

    return r == -TC_E_CHUNK_CORRUPT || (r == -TC_E_NOSPC && p->kind == PASS_REPAIR) ? 0 : r; /* The node keeps the file that it has. */
}

static int fetch(const struct group_pass *p, const struct listed_stripe *st)
{
    struct storage_server *s = p->g->s;
    struct block_mask intact = {0};
    struct buf *data = NULL;
    int fetched, r;

    if (!holder_group_current(p->g))
        return -TC_E_STALE_EPOCH;
    if (p->kind == PASS_COPY &&
        node_space_stops_copy(s, groups_find(groups_of_map(s->map), p->g->id), (uint64_t)s->stats.copying * CHUNK_SIZE))
        return -TC_E_NOSPC;
    counts_copy(s, true, false);
    fetched = uses(st, p->position) ? holders_fetch_fragment(st, p->position, &data, &intact) : -TC_E_NODATA;
    r = fetched == 0 ? store(p, st, data, NULL) : store_rest(p, st, data, &intact);
    if (fetched < 0 && r == 0)
        r = do_without(p, st, fetched);
    counts_copy(s, false, fetched == 0 && r == 0);
    return r;
}

/* The node's own file comes first, because a read error may have passed. */
static int obtain(const struct group_pass *p, const struct listed_stripe *st)
{
    const struct holder_group *g = p->g;
    const struct fragment_key key = own_key(p, st);
    struct buf *data = NULL;
    int r = turn_take(g->f, g->s, TURN_FRAGMENT);

    if (r < 0)
        return r;
    if (p->kind == PASS_REPAIR && uses(st, p->position)) /* The data may be intact although the row and the trailer are not. */
        r = fragment_write(g->f, g->s->cs, &key, st->header.bytes, NULL, (struct fragment_guard){lacks_header, NULL});
    if (r == -TC_E_CANCELLED)
        return r;
    r = has_own(p, st->rows) ? fragment_read(g->f, g->s->cs, &key, &data) : -TC_E_NOENT;
    if (p->kind == PASS_REPAIR && r == -TC_E_NOENT)
        return 0;
    if (p->kind == PASS_REPAIR && r == -TC_E_CHUNK_CORRUPT && !uses(st, p->position))
        return drop_headerless(p, st);
    if (p->kind == PASS_COPY && r == -TC_E_CHUNK_CORRUPT)
        fragment_repair_note(g->s, g->id);
    else if (r < 0 && r != -TC_E_NOENT && has_own(p, st->intact))
        return r; /* The row still says "intact", so the next pass must read it again. */
    if (r < 0)
        r = fetch(p, st);
    p->totals->repaired += r == 0 && p->kind == PASS_REPAIR;
    return r;
}

/* A stripe that is beyond repair stays for as long as its file needs it. Once the rest has been rewritten, no disk matters to it. */
static void salvage(struct group_pass *p, const struct listed_stripe *st)
{
    struct storage_server *s = p->g->s;

    if (p->persistent && !p->cannot_salvage && !fragment_is_salvaged(s, &st->key))
        p->cannot_salvage = !salvage_span(p->g->f, s, st->key.ino, st->key.span) || !fragment_note_salvaged(s, &st->key);
}

/* ---- the group ---- */

static int pass_page(struct group_pass *p, const struct stripe_page *page, bool *waits)
{
    struct fiber *f = p->g->f;
    const size_t mark = fiber_mark(f);
    const bool counted = p->kind != PASS_REPAIR; /* Repairs are reported as corruption instead. */
    uint32_t left = 0;
    int r = 0;

    work_count(WORK_ITEMS, page->n);
    for (uint32_t i = 0; i < page->n; i++)
        left += counted && is_due(p, &page->items[i]);
    p->totals->due += left;
    for (uint32_t i = 0; i < page->n && r >= 0; i++) {
        const struct listed_stripe *st = &page->items[i];

        if (!is_due(p, st))
            continue;
        r = p->kind == PASS_GAP ? fill_gap(p, st) : obtain(p, st);
        fiber_release(f, mark);
        if (r == STRIPE_LOST)
            salvage(p, st);
        *waits = *waits || r > 0;
        if (r >= 0 && p->kind == PASS_COPY && !is_confirmed(p, st))
            p->confirmed = fragment_key_after(st->key);
        left -= counted;
        p->totals->due -= counted;
        p->totals->done += counted && r == 0;
    }
    p->totals->due -= left;
    return r < 0 ? r : fiber_yield(f);
}

int group_pass_run(struct group_pass *p)
{
    struct holder_group *g = p->g;
    const size_t mark = fiber_mark(g->f);
    struct fragment_key cursor = {0};
    bool waits = false;
    int r = 0;

    for (struct stripe_page page = {.more = true}; r == 0 && page.more; fiber_release(g->f, mark)) {
        r = holders_list(g, &cursor, false, &page);
        if (r == 0)
            r = has_quorum(p) ? g->of[own_index(g)].status : -TC_E_NO_QUORUM;
        if (r == 0)
            r = pass_page(p, &page, &waits);
    }
    return r == 0 && waits ? -TC_E_AGAIN : r;
}

int group_count_damage(const struct group_pass *p, uint32_t *ret_n, struct salvaged_stripes *out)
{
    struct fiber *f = p->g->f;
    const size_t mark = fiber_mark(f);
    struct fragment_key from = {.group = p->g->id};
    uint32_t n = 0;

    out->n = 0;
    for (struct fragment_page page = {.more = fragments_present(p->g->s->cs)}; page.more; fiber_release(f, mark)) {
        const int r = fragment_list(f, p->g->s->cs, &from, FRAGMENTS_OF_GROUP, &page);

        if (r < 0)
            return r;
        for (uint32_t i = 0; i < page.n; i++) {
            const struct fragment_key *key = &page.rows[i].key;
            const bool damaged = !page.rows[i].intact && key->position == p->position;

            n += damaged;
            if (damaged && out->n < SALVAGED_MAX && fragment_is_salvaged(p->g->s, key))
                out->of[out->n++] = key->stripe;
            from = fragment_key_after(*key);
        }
    }
    *ret_n = n;
    return 0;
}
