/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Judges each stub when it appears on a node (stripe_oracle.h). From then on, the rules for fragments keep it readable. Every new stub
 * comes from a journal record, so only the unmerged chunks are examined, and only after an event in which the node has applied a record.
 */
#include <inttypes.h>

#include "sim/checks/stripe_oracle.h"
#include "storage/chunks/chunk_impl.h"

/* What the stripes that have a version say about it. */
struct evidence {
    struct known_stripe *protected, *released;
    bool sound;
    bool sealed; /* This is not its first stub. */
};

static void gather(struct stripe_oracle *o, struct known_stripe *st, const struct block_version *id, struct evidence *e)
{
    const struct block_version *found = bsearch(id, st->versions, st->header.n_blocks, sizeof(*id), version_order);

    if (!found)
        return;
    e->sealed = e->sealed || st->sealed[found - st->versions];
    e->sound = e->sound || stripe_is_sound(o, st);
    if (st->protected)
        e->protected = st;
    else if (!e->released || st->released_in >= e->released->released_in)
        e->released = st;
    st->sealed[found - st->versions] = true;
}

static struct block_version version_at(const struct chunk *c, uint32_t b)
{
    return (struct block_version){c->blocks[b].vepoch, c->blocks[b].vseq, c->key.index % SPAN_CHUNKS * BLOCKS_PER_CHUNK + b};
}

/* A SEAL or a copy may arrive after its stripe was dropped, but then the live file must not return that stub. */
static void judge_late_stubs(struct stripe_oracle *o, uint32_t node, const struct chunk *c, const struct evidence *all)
{
    const struct known_stripe *last = NULL;
    struct release *r = NULL;

    for (uint32_t b = 0; b < c->n; b++) {
        if (all[b].protected || !all[b].released)
            continue;
        if (all[b].released != last) {
            last = all[b].released;
            r = release_new(o, last, "stub-lost", node, "had a stub from the dropped stripe");
            r->paused_at = last->released_in;
            r->judged = true;
        }
        r->versions[r->n++] = version_at(c, b);
    }
}

/*
 * A file can be deleted, and its first fragments trimmed, while the last PUT is still on its way. The encoder then has every confirmation
 * and seals. Such a deletion is judged like one from a complete stripe, so nobody must be able to read the versions.
 */
static bool judge_first_stub(struct stripe_oracle *o, const struct evidence *e)
{
    struct known_stripe *st = e->protected;

    if (!st || e->sound)
        return e->sound || e->released;
    if (st->deleted_by && st->protected)
        release_stripe(o, st, st->deleted_by);
    return !st->protected;
}

static void judge_chunk(struct stripe_oracle *o, uint32_t node, const struct chunk *c)
{
    struct evidence all[BLOCKS_PER_CHUNK] = {0};
    uint32_t first_stubs = 0;

    for (struct known_stripe *st = o->stripes; st; st = st->hh.next) {
        if (st->key.ino != c->key.ino || st->key.span != c->key.index / SPAN_CHUNKS || !(st->protected || st->released))
            continue;
        for (uint32_t b = 0; b < c->n; b++) {
            const struct block_version id = version_at(c, b);

            if (c->blocks[b].stub)
                gather(o, st, &id, &all[b]);
        }
    }
    for (uint32_t b = 0; b < c->n; b++) {
        const struct evidence *e = &all[b];

        if (!c->blocks[b].stub || e->sealed)
            continue;
        first_stubs++;
        if (!judge_first_stub(o, e))
            cluster_fail(o->c, "sealed-early: s%u gave up the bytes of ino=%" PRIu64 " index=%u block=%u version=%" PRIx64 ".%" PRIu64
                         ", which is in no complete stripe %s", node, c->key.ino, c->key.index, b, c->blocks[b].vepoch, c->blocks[b].vseq,
                         e->protected ? stripe_describe(e->protected) : "");
    }
    if (first_stubs)
        cluster_log(o->c, "oracle: %s sealed: s%u ino=%" PRIu64 " index=%u blocks=%u", c->key.gen ? "history" : "chunk", node, c->key.ino,
                    c->key.index, first_stubs);
    judge_late_stubs(o, node, c, all);
}

/* Returns 0 if the chunk has no stubs. */
static uint64_t fingerprint_of(const struct chunk *c, uint32_t node)
{
    const uint64_t salt = sim_mix(sim_mix(c->key.ino) + ((uint64_t)node << 32 | c->key.index));
    uint64_t sum = 0;

    for (uint32_t b = 0; b < c->n; b++) {
        if (c->blocks[b].stub)
            sum += sim_mix(sim_mix(salt + c->blocks[b].vepoch) + c->blocks[b].vseq * BLOCKS_PER_CHUNK + b);
    }
    return sum;
}

void stubs_follow(struct watched_node *n, struct store *s)
{
    const struct chunk_store *cs = probe_index(s) ? storage_server_chunks(s->server) : NULL;
    struct stripe_oracle *o = n->o;
    const uint32_t node = (uint32_t)(n - o->nodes) + 1;

    if (!cs || cs->applied == n->applied)
        return;
    if (cs->n_stubs > n->stubs && cs->n_blocks == n->blocks) /* A SEAL would have freed blocks. */
        cluster_log(o->c, "oracle: stubs copied: s%u blocks=%" PRIu64, node, cs->n_stubs - n->stubs);
    n->applied = cs->applied;
    n->blocks = cs->n_blocks;
    n->stubs = cs->n_stubs;
    for (const struct chunk *c = cs->chunks; c; c = c->hh.next) {
        const uint64_t fingerprint = c->dirty || c->queued ? fingerprint_of(c, node) : 0;
        uint64_t *judged = &o->judged_stubs[fingerprint % ARRAY_SIZE(o->judged_stubs)];

        if (fingerprint && *judged != fingerprint) {
            *judged = fingerprint;
            judge_chunk(o, node, c);
        }
    }
}
