/* SPDX-License-Identifier: Apache-2.0 */
/* Implements stripe_need.h. */
#include "storage/stripes/stripe_need.h"

#include "common/base/work.h"
#include "storage/background/peer_health.h"
#include "storage/repair/look.h"
#include "storage/stripes/encode/encoder.h"
#include "storage/stripes/read/reader_int.h"

/* ---- other stripes ---- */

struct coverage {
    const struct block_version *versions;
    bool *covered;
    uint32_t n;
    enum stripe_evidence evidence;
    struct block_version *scratch;
};

void holders_await_connections(struct holder_group *g)
{
    g->patient = true;
    for (struct holder *h = g->of; h < g->of + g->n; h++)
        h->status = !map_store_there(g->s->map, h->store) || peer_would_stall(g->s, h->store) ? -TC_E_UNREACHABLE : 0;
}

static bool can_supply(const struct listed_stripe *st, enum stripe_evidence evidence)
{
    uint32_t intact = 0;

    if (evidence == EVIDENCE_TO_DELETE)
        return stripe_confirm(&(struct span_stripe){.listed = *st});
    for (uint32_t i = 0; i < st->group->n; i++)
        intact |= st->intact[i];
    return (uint32_t)__builtin_popcount(intact) >= st->header.k;
}

static void cover_by(struct coverage *c, const struct listed_stripe *st)
{
    bool checked = false;

    stripe_header_versions(&st->header, c->scratch);
    work_count(WORK_ITEMS, (c->n + st->header.n_blocks) / 8);
    for (uint32_t i = 0, k = 0; i < c->n && k < st->header.n_blocks;) {
        const int order = block_version_cmp(&c->versions[i], &c->scratch[k]);

        if (order == 0 && !c->covered[i]) {
            if (!checked && !can_supply(st, c->evidence))
                return;
            c->covered[i] = checked = true;
        }
        i += order <= 0;
        k += order >= 0;
    }
}

int stripes_cover(struct fiber *f, struct storage_server *s, const struct fragment_key *key, const struct block_version *versions,
                  uint32_t n, enum stripe_evidence evidence, bool *covered)
{
    const size_t mark = fiber_mark(f);
    const uint32_t n_groups = layout_count(s->map->classes);
    struct coverage c = {versions, covered, n, evidence, fiber_alloc(f, STRIPE_BLOCKS_MAX * sizeof(*c.scratch), NULL)};
    struct holder_group *groups[LAYOUTS_MAX];
    int r = 0;

    memset(covered, 0, n * sizeof(*covered));
    for (uint32_t i = 0; i < n_groups; i++)
        groups[i] = holder_group_new(f, s, span_group(&s->map->classes->layouts[i], key->ino, key->span));
    for (uint32_t i = 0; r == 0 && i < n_groups && memchr(covered, false, n); i++) {
        struct fragment_key cursor = {.ino = key->ino, .span = key->span};

        holders_await_connections(groups[i]);
        for (struct stripe_page page = {.more = true}; r == 0 && page.more;) {
            r = holders_list(groups[i], &cursor, true, &page);
            for (uint32_t k = 0; r == 0 && k < page.n; k++) {
                if (page.items[k].header.k)
                    cover_by(&c, &page.items[k]);
                r = fiber_yield(f);
            }
        }
    }
    fiber_release(f, mark);
    return r;
}

int stripes_supply(struct fiber *f, struct storage_server *s, const struct chunk_key *key, const struct chunk_block *blocks,
                   const uint8_t **data)
{
    struct stub_read rd = {.ino = key->ino, .index = key->index, .count = BLOCKS_PER_CHUNK, .blocks = blocks};
    const int r = stubs_among(blocks, rd.count) ? stubs_assemble(f, s, &rd) : 0;
    size_t at = 0;

    if (r < 0 && r != -TC_E_NODATA)
        return r;
    for (uint32_t b = 0; rd.data && b < rd.count; at += blocks[b++].stub ? BLOCK_SIZE : 0) {
        if (blocks[b].stub && !rd.missing[b])
            data[b] = rd.data->data + at;
    }
    return 0;
}

/* ---- the replicas ---- */

/* Returns as stripe_is_needed() does, for one version that no other stripe can supply. */
static int version_is_needed(const struct replica_answers *all, const struct block_version *id, enum stripe_evidence evidence)
{
    uint32_t answered = 0, with_bytes = 0;

    for (uint32_t i = 0; i < all->n; i++) {
        const struct chunk_block *b = &all->of[i].look.blocks[id->block % BLOCKS_PER_CHUNK];
        const bool same = b->vepoch == id->vepoch && b->vseq == id->vseq;

        if (all->of[i].status < 0)
            continue;
        if (same && !block_has_payload(b))
            return 1;
        answered += i < all->group.n;
        with_bytes += same;
    }
    if (evidence == EVIDENCE_TO_SKIP)
        return answered >= heal_sources(&all->group) ? 0 : -TC_E_QUORUM_LOST;
    return with_bytes == all->n || version_is_dead(all, id) ? 0 : -TC_E_AGAIN;
}

/* Judges the first of @versions, and all others that the same question covers. It marks those as @done. */
static int ask_replicas(struct fiber *f, struct storage_server *s, const struct fragment_key *key, const struct block_version *versions,
                        uint32_t n, enum stripe_evidence evidence, bool *done)
{
    const uint32_t chunk = versions->block / BLOCKS_PER_CHUNK, gen = epoch_gen(versions->vepoch);
    const size_t mark = fiber_mark(f);
    const struct replica_answers *all;
    int r = look_at_replicas(f, s, key->ino, key->span * SPAN_CHUNKS + chunk, gen + 1, &all);

    for (uint32_t i = 0; r == 0 && i < n && versions[i].block / BLOCKS_PER_CHUNK == chunk; i++) {
        work_count(WORK_ITEMS, 1);
        if (done[i] || epoch_gen(versions[i].vepoch) != gen)
            continue;
        done[i] = true;
        r = version_is_needed(all, &versions[i], evidence);
    }
    fiber_release(f, mark);
    return r;
}

int stripe_is_needed(struct fiber *f, struct storage_server *s, const struct fragment_key *key, const struct stripe_header *header,
                     enum stripe_evidence evidence)
{
    const size_t mark = fiber_mark(f);
    const uint32_t n = header->n_blocks;
    struct block_version *versions = fiber_alloc(f, n * sizeof(*versions), NULL);
    bool *done = fiber_alloc(f, n * sizeof(*done), NULL);
    int r, doubt = 0;

    stripe_header_versions(header, versions);
    r = stripes_cover(f, s, key, versions, n, evidence, done);
    for (uint32_t i = 0; r == 0 && i < n; i++) {
        r = done[i] ? 0 : ask_replicas(f, s, key, versions + i, n - i, evidence, done + i);
        if (r == -TC_E_QUORUM_LOST) { /* Another chunk may still show that the stripe is needed. */
            doubt = r;
            r = 0;
        }
    }
    fiber_release(f, mark);
    return r ? r : doubt;
}
