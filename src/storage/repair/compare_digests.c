/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compares the digests of many placement groups with those of their other replicas.
 *
 *   start ──► one request to each peer ──► all have answered, failed or been outrun by a quorum ──► done
 *
 * A group is equal if a read quorum, including this node, has the same digest and no replica that answered has another.
 */
#include "common/base/work.h"
#include "common/wire/map_work.h"
#include "storage/chunks/chunk_digests.h"
#include "storage/repair/compare.h"

#define CALL_NS (2 * NS_PER_S) /* Peers answer from memory. */

struct digest_peer {
    struct digest_round *round;
    struct digest_peer *next;
    struct rpc_call call;
    uint32_t n;
    uint32_t asked[]; /* indexes into round->groups */
};

static void hurry_if_decided(struct digest_round *round)
{
    struct digest_peer *peer;

    for (uint32_t i = 0; i < round->n; i++) {
        if (round->groups[i].verdict == DIGESTS_NO_QUORUM)
            return;
    }
    LL_FOREACH(round->peers, peer)
        rpc_hurry(&peer->call, COMPARE_HURRY_NS);
}

static void take_vote(struct digest_group *g, uint64_t digest)
{
    g->votes_missing -= g->votes_missing > 0;
    if (digest != g->own)
        g->verdict = DIGESTS_DIFFER;
    else if (g->verdict == DIGESTS_NO_QUORUM && !g->votes_missing)
        g->verdict = DIGESTS_EQUAL;
}

static void on_reply(struct rpc_call *call, const struct rpc_reply *reply)
{
    struct digest_peer *peer = container_of(call, struct digest_peer, call);
    struct digest_round *round = peer->round;
    struct wire_arena a = {0};
    struct digests_res res = {0};
    bool valid = reply->status == 0 && wire_decode(reply->body, &digests_res_schema, &a, &res) == 0 && res.digests.n == peer->n;

    /* An earlier release does not know the request, but its chunks must still be compared. */
    for (uint32_t i = 0; i < peer->n && (reply->status == 0 || reply->status == -TC_E_BAD_MESSAGE); i++)
        take_vote(&round->groups[peer->asked[i]], valid ? res.digests.items[i] : 0);
    wire_arena_fini(&a);
    hurry_if_decided(round);
    if (--round->left == 0)
        env_defer(round->s->env, &round->task);
}

static void ask(struct digest_round *round, uint64_t store)
{
    struct storage_server *s = round->s;
    struct digest_peer *peer = tc_calloc(1, sizeof(*peer) + round->n * sizeof(uint32_t));
    uint64_t *pgs = tc_calloc(2 * (size_t)round->n, sizeof(*pgs)), *epochs = pgs + round->n;
    struct rpc_link *link;

    count_table_pass(round->n, 0);
    for (uint32_t i = 0; i < round->n; i++) {
        if (!map_is_c1(&s->map->pgs[round->groups[i].pg], store))
            continue;
        pgs[peer->n] = round->groups[i].pg;
        epochs[peer->n] = round->groups[i].epoch;
        peer->asked[peer->n++] = i;
    }
    link = peer->n ? server_peer(s, store) : NULL;
    if (link) {
        struct digests_req req = {.barrier = s->map->epoch, .pgs = {pgs, peer->n}, .epochs = {epochs, peer->n}, .store = store};

        peer->round = round;
        peer->call.done = on_reply;
        LL_PREPEND(round->peers, peer);
        round->left++;
        rpc_call(link, &peer->call, MSG_DIGESTS, &digests_req_schema, &req, NULL, CALL_NS);
    } else {
        free(peer);
    }
    free(pgs);
}

static void finish(struct env_task *t)
{
    struct digest_round *round = container_of(t, struct digest_round, task);

    digest_round_cancel(round);
    round->done(round);
}

void digest_round_start(struct digest_round *round)
{
    struct storage_server *s = round->s;
    const struct work_budget budget = work_budget();

    ASSERT(round->n > 0 && round->n <= DIGESTS_MAX && !round->peers);
    for (uint32_t i = 0; i < round->n; i++) {
        struct digest_group *g = &round->groups[i];
        const struct map_pg *pg = &s->map->pgs[g->pg];

        g->epoch = pg->epoch;
        g->own = chunk_store_digest(s->cs, g->pg, &budget);
        g->votes_missing = heal_sources(pg);
        g->verdict = g->own && map_is_c1(pg, s->id.store) ? DIGESTS_NO_QUORUM : DIGESTS_DIFFER;
        take_vote(g, g->own);
    }
    round->left = 0;
    round->task = (struct env_task){.fn = finish};
    for (uint32_t i = 0; i < s->map->n_stores; i++) {
        if (s->map->stores[i].store != s->id.store)
            ask(round, s->map->stores[i].store);
    }
    if (!round->left)
        env_defer(s->env, &round->task);
}

void digest_round_cancel(struct digest_round *round)
{
    while (round->peers) {
        struct digest_peer *peer = round->peers;

        round->peers = peer->next;
        rpc_cancel(&peer->call);
        free(peer);
    }
    env_defer_cancel(round->s->env, &round->task);
}
