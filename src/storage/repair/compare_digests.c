/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compares the digests of many placement groups with those of their other replicas, in one request to each peer.
 *
 * A group is equal if a read quorum, including this node, has the same digest and no replica that answered has another.
 */
#include "common/base/work.h"
#include "common/wire/map_work.h"
#include "storage/background/peer_health.h"
#include "storage/chunks/chunk_digests.h"
#include "storage/repair/compare.h"

#define CALL_NS (2 * NS_PER_S) /* Peers answer from memory. */

struct digest_peer {
    struct rpc_answer answer;
    uint32_t n;
    uint32_t asked[]; /* indexes into the groups */
};

static void peer_free(void *peer)
{
    rpc_answers_fini(&((struct digest_peer *)peer)->answer, 1);
    free(peer);
}

static void take_vote(struct digest_group *g, uint64_t digest)
{
    g->votes_missing -= g->votes_missing > 0;
    if (digest != g->own)
        g->verdict = DIGESTS_DIFFER;
    else if (g->verdict == DIGESTS_NO_QUORUM && !g->votes_missing)
        g->verdict = DIGESTS_EQUAL;
}

static void take_votes(struct digest_peer *peer, struct digest_group *groups)
{
    const int status = peer->answer.status;
    struct digests_res res = {0};
    const bool valid = rpc_decode(&peer->answer, &digests_res_schema, &res) == 0 && res.digests.n == peer->n;

    /* An earlier release does not know the request, but its chunks must still be compared. */
    for (uint32_t i = 0; i < peer->n && (status == 0 || status == -TC_E_BAD_MESSAGE); i++)
        take_vote(&groups[peer->asked[i]], valid ? res.digests.items[i] : 0);
    rpc_answers_fini(&peer->answer, 1);
}

static bool are_decided(const struct digest_group *groups, uint32_t n)
{
    for (uint32_t i = 0; i < n; i++) {
        if (groups[i].verdict == DIGESTS_NO_QUORUM)
            return false;
    }
    return true;
}

static void ask(struct fiber *f, struct storage_server *s, struct rpc_batch *batch, uint64_t store, const struct digest_group *groups,
                uint32_t n)
{
    struct digest_peer *peer = tc_calloc(1, sizeof(*peer) + n * sizeof(uint32_t));
    uint64_t *pgs = tc_calloc(2 * (size_t)n, sizeof(*pgs)), *epochs = pgs + n;

    count_table_pass(n, 0);
    for (uint32_t i = 0; i < n; i++) {
        if (!map_is_c1(&s->map->pgs[groups[i].pg], store))
            continue;
        pgs[peer->n] = groups[i].pg;
        epochs[peer->n] = groups[i].epoch;
        peer->asked[peer->n++] = i;
    }
    if (peer->n) {
        const struct digests_req req = {.barrier = s->map->epoch, .pgs = {pgs, peer->n}, .epochs = {epochs, peer->n}, .store = store};

        (void)fiber_hold(f, peer_free, peer);
        peer_send(batch, s, store, MSG_DIGESTS, &req, NULL, CALL_NS, &peer->answer);
    } else {
        free(peer);
    }
    free(pgs);
}

void compare_digests(struct fiber *f, struct storage_server *s, struct digest_group *groups, uint32_t n)
{
    const struct work_budget budget = work_budget();
    struct rpc_batch *batch = rpc_batch_new(f);

    ASSERT(n > 0 && n <= DIGESTS_MAX);
    for (struct digest_group *g = groups; g < groups + n; g++) {
        const struct map_pg *pg = &s->map->pgs[g->pg];

        g->epoch = pg->epoch;
        g->own = chunk_store_digest(s->cs, g->pg, &budget);
        g->votes_missing = heal_sources(pg);
        g->verdict = g->own && map_is_c1(pg, s->id.store) ? DIGESTS_NO_QUORUM : DIGESTS_DIFFER;
        take_vote(g, g->own);
    }
    for (uint32_t i = 0; i < s->map->n_stores; i++) {
        if (s->map->stores[i].store != s->id.store)
            ask(f, s, batch, s->map->stores[i].store, groups, n);
    }
    for (struct rpc_answer *answer; (answer = rpc_batch_next(batch, 0));) {
        take_votes(container_of(answer, struct digest_peer, answer), groups);
        if (are_decided(groups, n))
            rpc_batch_hurry(batch, COMPARE_HURRY_NS);
    }
}
