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

static void on_reply(struct rpc_call *call, const struct rpc_reply *reply);

/* Returns whether a request is under way. */
static bool ask(struct recent_peer *peer, bool skip_silent)
{
    struct recent_check *check = peer->check;
    struct storage_server *s = check->s;
    struct rpc_link *link = server_peer(s, peer->store);
    struct recent_chunks_req req = {.barrier = s->map->epoch, .pg = check->pg, .pg_epoch = check->epoch, .max = peer->max,
                                    .store = peer->store};
    struct chunk_key keys[RECENT_CHUNKS_MAX];
    struct chunk_share chunks[RECENT_CHUNKS_MAX];

    if (!link || (skip_silent && peer_link_is_silent(link, SILENCE_BRIEF)))
        return false;
    req.chunks.items = chunks;
    req.chunks.n = chunk_store_recent(s->cs, check->pg, keys, peer->max);
    for (uint32_t i = 0; i < req.chunks.n; i++)
        chunks[i] = (struct chunk_share){.ino = keys[i].ino, .index = keys[i].index};
    peer->call.done = on_reply;
    rpc_call(link, &peer->call, MSG_RECENT_CHUNKS, &recent_chunks_req_schema, &req, NULL, CALL_NS);
    return true;
}

static struct chunk_key key_of(const struct recent_check *check, const struct chunk_share *chunk)
{
    return (struct chunk_key){check->pg, chunk->ino, chunk->index, 0};
}

/* 0: the differences were reported. AGAIN: other chunks differ too. Any other error: asking for more chunks will not help. */
static int explain(struct recent_check *check, const struct recent_chunks_res *res)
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
            check->differs(check, &key, shares[i] != 0);
    }
    return 0;
}

static void on_reply(struct rpc_call *call, const struct rpc_reply *reply)
{
    struct recent_peer *peer = container_of(call, struct recent_peer, call);
    struct recent_check *check = peer->check;
    struct wire_arena a = {0};
    struct recent_chunks_res res;
    int r = reply->status;

    if (r == 0)
        r = wire_decode(reply->body, &recent_chunks_res_schema, &a, &res);
    if (r == 0)
        r = explain(check, &res);
    wire_arena_fini(&a);
    if (r == -TC_E_AGAIN && !check->unexplained && 8 * peer->max <= check->max) {
        peer->max *= 8;
        if (ask(peer, false))
            return;
    }
    if (reply->status == 0 || reply->status == -TC_E_BAD_MESSAGE) { /* The latter is an earlier release. */
        check->votes++;
        check->unexplained = check->unexplained || r < 0;
    }
    for (uint32_t i = 0; i < PG_VOTERS_MAX && check->votes >= check->quorum; i++)
        rpc_hurry(&check->peers[i].call, COMPARE_HURRY_NS);
    if (--check->left == 0)
        env_defer(check->s->env, &check->task);
}

static void finish(struct env_task *t)
{
    struct recent_check *check = container_of(t, struct recent_check, task);

    check->done(check, check->unexplained ? -TC_E_AGAIN : check->votes < check->quorum ? -TC_E_NO_QUORUM : 0);
}

void recent_check_start(struct recent_check *check)
{
    struct storage_server *s = check->s;
    const struct map_pg *pg = &s->map->pgs[check->pg];
    uint64_t own = chunk_store_digest(s->cs, check->pg, NULL);

    check->unexplained = !own; /* The listing finds this node's corrupt blocks, even if no peer answers. */
    check->max = MIN(check->max, RECENT_CHUNKS_MAX);
    check->votes = map_is_c1(pg, s->id.store);
    check->quorum = heal_sources(pg);
    check->task.fn = finish;
    for (unsigned i = 0; i < pg->n && own; i++) {
        check->peers[i] = (struct recent_peer){.check = check, .store = pg->voters[i], .max = FIRST_MAX};
        check->left += pg->voters[i] != s->id.store && ask(&check->peers[i], check->skip_silent);
    }
    if (!check->left)
        env_defer(s->env, &check->task);
}

void recent_check_cancel(struct recent_check *check)
{
    for (uint32_t i = 0; i < PG_VOTERS_MAX; i++)
        rpc_cancel(&check->peers[i].call);
    env_defer_cancel(check->s->env, &check->task);
}
