/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the chunks that make the digests of a placement group differ, in time that depends on their number and not on the group's size.
 *
 *   for each peer:  ask ──► the other chunks are equal: report those that differ
 *                    ▲  └─► they are not: ask for eight times as many, and finally give up
 *
 * The peer returns its digest and the shares of the chunks that either side has changed last. Subtracting those shares from the digest
 * leaves a digest of all other chunks, and only if that is equal on both sides is the result used. The change logs are therefore mere
 * hints, and may be incomplete.
 */
#include "common/base/work.h"
#include "storage/background/peer_health.h"
#include "storage/chunks/chunk_digests.h"
#include "storage/repair/compare.h"

#define CALL_NS (5 * NS_PER_S)
#define FIRST_MAX 8

struct recent_peer {
    struct rpc_answer answer;
    uint64_t store;
    uint32_t max;
};

static void peers_free(void *peers)
{
    for (uint32_t i = 0; i < PG_VOTERS_MAX; i++)
        rpc_answers_fini(&((struct recent_peer *)peers)[i].answer, 1);
    free(peers);
}

static void ask(const struct recent_check *check, struct rpc_batch *batch, struct recent_peer *peer)
{
    struct storage_server *s = check->s;
    struct chunk_key *keys = tc_malloc(peer->max * sizeof(*keys));
    struct chunk_share *chunks = tc_malloc(peer->max * sizeof(*chunks));
    const struct recent_chunks_req req = {.barrier = s->map->epoch, .pg = check->pg, .pg_epoch = check->epoch, .max = peer->max,
                                          .chunks = {chunks, chunk_store_recent(s->cs, check->pg, keys, peer->max)}, .store = peer->store};

    for (uint32_t i = 0; i < req.chunks.n; i++)
        chunks[i] = (struct chunk_share){.ino = keys[i].ino, .index = keys[i].index};
    peer_send(batch, s, peer->store, MSG_RECENT_CHUNKS, &req, NULL, CALL_NS, &peer->answer);
    free(chunks);
    free(keys);
}

static struct chunk_key key_of(const struct recent_check *check, const struct chunk_share *chunk)
{
    return (struct chunk_key){check->pg, chunk->ino, chunk->index, 0};
}

/* 0: the differences were reported. AGAIN: other chunks differ too. Any other error: asking for more chunks will not help. */
static int explain(const struct recent_check *check, const struct recent_chunks_res *res)
{
    uint64_t shares[2 * RECENT_CHUNKS_MAX], own, difference = 0;
    const struct work_budget budget = work_budget();
    struct chunk_key key = {0};

    if (res->chunks.n > ARRAY_SIZE(shares))
        return -TC_E_BAD_MESSAGE;
    for (uint32_t i = 0; i < res->chunks.n; i++) {
        struct chunk_key before = key;
        int r;

        if (!work_left_nominal(&budget))
            return -TC_E_LIMIT;
        key = key_of(check, &res->chunks.items[i]);
        r = i && chunk_key_cmp(&before, &key) >= 0 ? -TC_E_BAD_MESSAGE : chunk_store_share(check->s->cs, &key, &shares[i]);
        if (r < 0)
            return r;
        difference += res->chunks.items[i].share - shares[i];
    }
    own = chunk_store_digest(check->s->cs, check->pg, NULL);
    if (!own || !res->digest)
        return -TC_E_UNKNOWN_BLOCK;
    if (res->digest - own != difference)
        return -TC_E_AGAIN;
    for (uint32_t i = 0; i < res->chunks.n; i++) {
        key = key_of(check, &res->chunks.items[i]);
        if (res->chunks.items[i].share != shares[i])
            check->differs(check->arg, &key, shares[i] != 0);
    }
    return 0;
}

static int take_answer(const struct recent_check *check, struct rpc_answer *answer)
{
    struct recent_chunks_res res;
    int r = rpc_decode(answer, &recent_chunks_res_schema, &res);

    if (r == 0)
        r = explain(check, &res);
    rpc_answers_fini(answer, 1);
    return r;
}

int compare_recent(struct fiber *f, const struct recent_check *check)
{
    struct storage_server *s = check->s;
    const struct map_pg *pg = &s->map->pgs[check->pg];
    const uint32_t quorum = heal_sources(pg), max = MIN(check->max, RECENT_CHUNKS_MAX);
    struct recent_peer *peers = fiber_hold(f, peers_free, tc_calloc(PG_VOTERS_MAX, sizeof(*peers)));
    struct rpc_batch *batch = rpc_batch_new(f);
    uint32_t votes = map_is_c1(pg, s->id.store);
    bool unexplained = false;

    if (!chunk_store_digest(s->cs, check->pg, NULL))
        return -TC_E_AGAIN; /* The listing finds this node's corrupt blocks, even if no peer answers. */
    for (unsigned i = 0; i < pg->n; i++) {
        peers[i] = (struct recent_peer){.store = pg->voters[i], .max = FIRST_MAX};
        if (pg->voters[i] != s->id.store && !(check->skip_silent && peer_is_silent(s, pg->voters[i], SILENCE_BRIEF)))
            ask(check, batch, &peers[i]);
    }
    for (struct rpc_answer *answer; (answer = rpc_batch_next(batch, 0)); (void)fiber_yield(f)) {
        struct recent_peer *peer = container_of(answer, struct recent_peer, answer);
        const int r = take_answer(check, answer);

        if (r == -TC_E_AGAIN && !unexplained && 8 * peer->max <= max && server_peer(s, peer->store)) {
            peer->max *= 8;
            ask(check, batch, peer);
            continue;
        }
        if (answer->status == 0 || answer->status == -TC_E_BAD_MESSAGE) { /* The latter is an earlier release. */
            votes++;
            unexplained = unexplained || r < 0;
        }
        if (votes >= quorum)
            rpc_batch_hurry(batch, COMPARE_HURRY_NS);
    }
    return unexplained ? -TC_E_AGAIN : votes < quorum ? -TC_E_NO_QUORUM : 0;
}
