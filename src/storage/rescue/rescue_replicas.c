/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compares a chunk with the replicas of its placement group (PROTOCOL 6.15). A block whose version they name but cannot read is handed
 * over as a former replica would (retire.h). A block that is newer than all of theirs is never given, because this disk may have missed a
 * later write, and clients may have read what the cluster has instead. It is counted, and saved on request.
 */
#include "common/base/work.h"
#include "storage/repair/ino_check.h"
#include "storage/repair/look.h"
#include "storage/repair/retire.h"
#include "storage/rescue/rescue_int.h"
#include "storage/stripes/stripe_need.h"

struct comparison {
    uint32_t lost, unreadable; /* blocks that the replicas name and cannot read, with and without intact bytes here */
    uint32_t n_unconfirmed;
    bool unconfirmed[BLOCKS_PER_CHUNK];        /* of the live file */
    struct chunk_block live[BLOCKS_PER_CHUNK]; /* this disk's versions */
    bool unheard;                              /* A replica that the map has did not answer. */
};

/* In ascending order. The replicas together have the highest that any of them has. */
enum possession { HAS_OLDER, HAS_CORRUPT, HAS_STUB, HAS_NO_NEED };

static enum possession possession_of(const struct replica_answers *all, uint32_t b, const struct chunk_block *own)
{
    const struct block_version id = {own->vepoch, own->vseq, b};
    enum possession best = HAS_OLDER;

    for (const struct replica_answer *a = all->of; a < all->of + all->group.n; a++) {
        const struct chunk_block *theirs = &a->look.blocks[b];
        const int order = a->status < 0 ? -1 : block_version_cmp(&(struct block_version){theirs->vepoch, theirs->vseq, b}, &id);

        if (order > 0 || (order == 0 && block_has_payload(theirs)))
            return HAS_NO_NEED;
        if (order == 0)
            best = MAX(best, (enum possession)(theirs->stub ? HAS_STUB : HAS_CORRUPT));
    }
    return best;
}

static void count_lost(struct comparison *c, const struct chunk_block *own)
{
    c->lost += block_has_payload(own);
    c->unreadable += own->kind == RUN_UNKNOWN;
}

static int compare_view(struct fiber *f, struct storage_server *s, const struct chunk_key *key, const struct chunk_block *own,
                        const struct replica_answers *all, struct comparison *c)
{
    const uint32_t first = key->index % SPAN_CHUNKS * BLOCKS_PER_CHUNK;
    struct block_version *stubs = fiber_alloc(f, BLOCKS_PER_CHUNK * sizeof(*stubs), NULL);
    const bool live = own == c->live;
    bool covered[BLOCKS_PER_CHUNK];
    uint32_t n = 0;
    int r;

    work_count(WORK_ITEMS, BLOCKS_PER_CHUNK / 8);
    for (uint32_t b = 0; b < BLOCKS_PER_CHUNK; b++) {
        const enum possession p = own[b].vepoch && own[b].kind != RUN_ZERO ? possession_of(all, b, &own[b]) : HAS_NO_NEED;

        if (p == HAS_OLDER && live) {
            c->unconfirmed[b] = true;
            c->n_unconfirmed++;
        } else if (p == HAS_CORRUPT) {
            count_lost(c, &own[b]);
        } else if (p == HAS_STUB && !own[b].stub) {
            stubs[n++] = (struct block_version){own[b].vepoch, own[b].vseq, first + b};
        }
    }
    if (!n)
        return 0;
    r = stripes_cover(f, s, &(struct fragment_key){.ino = key->ino, .span = key->index / SPAN_CHUNKS}, stubs, n, EVIDENCE_TO_SKIP, covered);
    for (uint32_t i = 0; r == 0 && i < n; i++) {
        if (!covered[i])
            count_lost(c, &own[stubs[i].block - first]);
    }
    return r;
}

/* Goes from the live file to the oldest generation that this disk or a replica retains. */
static int compare(struct fiber *f, struct storage_server *s, const struct chunk_key *key, struct comparison *c)
{
    const size_t mark = fiber_mark(f);
    uint32_t below = 0;
    int r;

    memset(c, 0, sizeof(*c));
    do {
        struct look *own = fiber_alloc(f, sizeof(*own), NULL);
        const struct replica_answers *all = NULL;
        uint32_t older;

        r = look_at_own(f, s, *key, below, own);
        r = r < 0 ? r : look_at_replicas(f, s, key->ino, key->index, below, &all);
        if (r < 0)
            break;
        older = own->older;
        for (const struct replica_answer *a = all->of; a < all->of + all->group.n; a++) {
            c->unheard = c->unheard || (a->status < 0 && map_store_there(s->map, a->store));
            older = a->status < 0 ? older : MAX(older, a->look.older);
        }
        if (!below)
            memcpy(c->live, own->blocks, sizeof c->live);
        r = compare_view(f, s, key, below ? own->blocks : c->live, all, c);
        below = !below || older < below ? older : 0;
        fiber_release(f, mark);
    } while (r == 0 && below);
    fiber_release(f, mark);
    return r;
}

/* This disk has missed the trims of its absence, so it also has blocks that were deleted or truncated on purpose. */
static void omit_garbage(struct fiber *f, struct storage_server *s, const struct chunk_key *key, struct comparison *c)
{
    struct ino_check_res leader;
    uint64_t ino = key->ino;

    if (!c->lost && !c->unreadable && !c->n_unconfirmed)
        return;
    ino_check(f, s, &ino, 1, &leader);
    if (leader.states.p[0] == INO_DEAD)
        memset(c, 0, sizeof(*c));
    for (const struct ino_trim *t = leader.trims.items; t && t < leader.trims.items + leader.trims.n; t++) {
        for (uint64_t b = 0; b < BLOCKS_PER_CHUNK; b++) {
            if (c->unconfirmed[b] && c->live[b].vepoch < t->epoch && (uint64_t)key->index * CHUNK_SIZE + b * BLOCK_SIZE >= t->size) {
                c->unconfirmed[b] = false;
                c->n_unconfirmed--;
            }
        }
    }
}

static int hand_over(struct fiber *f, struct storage_server *s, const struct chunk_key *key)
{
    const struct map_pg *pg = &s->map->pgs[key->pg];
    struct retire r = {.s = s, .key = *key};

    for (uint32_t i = 0; i < pg->n; i++) {
        if (map_store_there(s->map, pg->voters[i]))
            r.members[r.n_members++] = pg->voters[i];
    }
    return r.n_members < heal_sources(pg) ? -TC_E_QUORUM_LOST : retire_chunk(f, &r);
}

int rescue_chunk(struct fiber *f, struct rescue *r, const struct chunk_key *key)
{
    struct comparison *c = fiber_alloc(f, sizeof(*c), NULL);
    struct rescue_remainder *left = &r->report.left;
    int status = compare(f, r->s, key, c);

    if (status == 0)
        omit_garbage(f, r->s, key, c);
    if (status == 0 && c->lost && !c->unheard) {
        const uint32_t lacking = c->lost + c->unreadable;

        status = hand_over(f, r->s, key);
        if (status == 0)
            status = compare(f, r->s, key, c);
        if (status == 0) {
            omit_garbage(f, r->s, key, c);
            r->report.blocks += lacking - MIN(lacking, c->lost + c->unreadable);
        }
    }
    if (status < 0 || (c->unheard && (c->lost || c->unreadable || c->n_unconfirmed))) {
        left->unchecked++;
        return 0;
    }
    left->unplaced += c->lost;
    left->unreadable += c->unreadable;
    left->unconfirmed += c->n_unconfirmed;
    return c->n_unconfirmed && r->options.save_dir ? rescue_save(f, r, key, c->unconfirmed) : 0;
}
