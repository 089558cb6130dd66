/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Gives a fragment to its holder group if a stub needs it (PROTOCOL 23.17). This cannot bring back stale data: a fragment never changes,
 * the member checks it against its hash, and only the replicas say which versions are current.
 */
#include "common/base/test_rules.h"
#include "storage/background/turns.h"
#include "storage/rescue/rescue_int.h"
#include "storage/stripes/stripe_need.h"

struct offer {
    struct holder_group *g;
    const struct fragment_row *row;
    struct stripe_header header;
    struct listed_stripe listed;
    struct buf *data;
    uint32_t rows; /* If this is not 0, the fragment is corrupt, and `data` has only the blocks `intact`. */
    struct block_mask intact;
};

static int list_stripe(struct offer *o)
{
    struct fragment_key cursor = o->row->key;
    struct stripe_page page;
    int r;

    cursor.position = 0;
    holders_await_connections(o->g);
    r = holders_list(o->g, &cursor, true, &page);
    if (r == 0 && page.n && stripe_id_cmp(page.items->key.stripe, o->row->key.stripe) == 0)
        o->listed = page.items[0];
    return r;
}

static bool has_own_row(const struct offer *o, uint32_t member)
{
    return o->listed.rows[member] >> o->g->of[member].position & 1;
}

/* Without @data, the member records a placeholder. */
static int put(struct offer *o, uint32_t member, uint8_t position, struct buf *data)
{
    struct holder_call call = {.store = o->g->of[member].store, .type = MSG_FRAGMENT_PUT, .flags = FRAGMENT_COPY, .key = o->row->key,
                               .header = o->row->header, .data = data, .rows = data ? o->rows : 0, .intact = o->intact};
    int r;

    call.key.position = position;
    r = holders_call(o->g, &call, 1);
    if (r == 0)
        o->listed.rows[member] |= (uint8_t)(1U << position);
    return r;
}

/* A member with a row cannot take the stripe for garbage, and rebuilds its fragment as soon as there are enough. */
static int give_placeholders(struct offer *o)
{
    for (uint32_t i = 0; i < o->g->n; i++) {
        const struct holder *h = &o->g->of[i];
        const bool due = h->status == 0 && !has_own_row(o, i) && stripe_fragment_at(&o->header, h->position) >= 0;
        const int r = due ? put(o, i, h->position, NULL) : 0;

        if (r < 0 && r != -TC_E_ROFS)
            return r;
    }
    return 0;
}

/* Returns the member that can best keep the fragment of a vacancy, or -1. The fewer fragments each has, the less its loss would cost. */
static int choose_host(const struct offer *o, uint32_t refused)
{
    int best = -1;

    for (uint32_t k = 0; k < o->g->n; k++) {
        const uint32_t i = (o->row->key.position + k) % o->g->n;
        const struct holder *h = &o->g->of[i];

        if (h->status < 0 || !h->in_c1 || h->space != HOLDER_SPACIOUS || (refused >> i & 1) || !has_own_row(o, i))
            continue;
        if (o->listed.rows[i] >> o->row->key.position & 1) /* Its blocks and these may complete each other. */
            return (int)i;
        if (best < 0 || __builtin_popcount(o->listed.rows[i]) < __builtin_popcount(o->listed.rows[best]))
            best = (int)i;
    }
    return best;
}

/* A closed layout may refuse, and so do nodes of earlier releases. Filling the vacancy then helps, as it does if all are short of space. */
static int give_to_host(struct offer *o)
{
    uint32_t refused = 0;

    for (int host; (host = choose_host(o, refused)) >= 0; refused |= 1U << host) {
        const int r = put(o, (uint32_t)host, o->row->key.position, o->data);

        if (r != -TC_E_NOSPC && r != -TC_E_ROFS && r != -TC_E_NOT_VOTER)
            return r;
    }
    for (const struct holder *h = o->g->of; h < o->g->of + o->g->n; h++) {
        if (h->status < 0 && map_store_there(o->g->s->map, h->store))
            return h->status;
    }
    return -TC_E_NOSPC;
}

static int give_to_successors(struct offer *o)
{
    const uint8_t position = o->row->key.position;
    bool vacant = true;
    int r = 0;

    for (uint32_t i = 0; i < o->g->n; i++) {
        const struct holder *h = &o->g->of[i];

        if (h->position == position && map_store_there(o->g->s->map, h->store)) {
            const int status = h->status < 0 ? h->status : put(o, i, position, o->data);

            r = vacant || r < 0 ? status : 0;
            vacant = false;
        }
    }
    return vacant ? give_to_host(o) : r;
}

static bool is_present(const struct offer *o)
{
    for (uint32_t i = 0; i < o->g->n; i++) {
        if (o->listed.intact[i] >> o->row->key.position & 1)
            return true;
    }
    return false;
}

static int read_own(struct fiber *f, struct storage_server *s, struct offer *o)
{
    int r = turn_take(f, s, TURN_FRAGMENT);

    if (r == 0)
        r = fragment_read(f, s->cs, &o->row->key, &o->data);
    return r == -TC_E_IO || r == -TC_E_VERSION ? -TC_E_CHUNK_CORRUPT : r;
}

/* The fragment still counts as corrupt afterwards, because the cluster may need its other blocks too. */
static int offer_blocks(struct fiber *f, struct storage_server *s, struct offer *o)
{
    int r;

    o->rows = o->header.fragment_bytes / BLOCK_SIZE;
    r = fragment_read_blocks(f, s->cs, &o->row->key, 0, o->rows, &o->data, &o->intact);
    if (r == 0)
        r = give_to_successors(o);
    else if (r == -TC_E_IO)
        r = 0;
    return r < 0 ? r : -TC_E_CHUNK_CORRUPT;
}

/* Returns 1 if the cluster has taken the fragment, and 0 if it has no use for it. */
static int offer_fragment(struct fiber *f, struct storage_server *s, struct offer *o)
{
    int r;

    if (stripe_header_decode(o->row->header, &o->header) < 0) { /* Reading the file gives the row its header back for the next pass. */
        r = read_own(f, s, o);
        return r < 0 ? r : -TC_E_AGAIN;
    }
    r = stripe_is_needed(f, s, &o->row->key, &o->header, EVIDENCE_TO_SKIP);
    if (r <= 0)
        return r;
    o->g = holder_group_new(f, s, o->row->key.group);
    r = o->g ? list_stripe(o) : -TC_E_ROFS;
    if (r == 0)
        r = give_placeholders(o);
    if (r < 0 || is_present(o))
        return r;
    r = read_own(f, s, o);
    if (r == -TC_E_CHUNK_CORRUPT)
        return offer_blocks(f, s, o);
    if (r == 0)
        r = give_to_successors(o);
    return r < 0 ? r : 1;
}

int rescue_fragment(struct fiber *f, struct rescue *r, const struct fragment_row *row)
{
    const int status = offer_fragment(f, r->s, &(struct offer){.row = row});
    struct rescue_remainder *left = &r->report.left;

    if (status >= 0)
        r->report.fragments += (uint64_t)status;
    else if (status == -TC_E_CHUNK_CORRUPT)
        left->unreadable++;
    else if (status == -TC_E_ROFS)
        left->obsolete++;
    else if (status == -TC_E_NOSPC)
        left->unplaced++;
    else if (status != -TC_E_FENCED) /* That means that the file has been deleted. */
        left->unchecked++;
    return 0;
}
