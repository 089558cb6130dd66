/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Answers the two requests with which another replica compares placement groups without listing them (PROTOCOL 6.6, repair/compare.h).
 *
 * DIGESTS returns the digests of many groups, with 0 for one that is unknown, of another epoch, or not replicated here. RECENT_CHUNKS
 * returns one group's digest, and the hash (`share`) of each chunk that this node or the sender has changed last. Both first wait until
 * this node's cluster map is as new as the sender's.
 */
#include "common/base/work.h"
#include "storage/chunks/chunk_digests.h"
#include "storage/server/server_int.h"

/* The request's barrier ensures that this node's map is at least as new as the sender's. */
static int check_replica(const struct storage_server *s, uint64_t pg, uint64_t epoch)
{
    if (pg >= s->map->pg_count)
        return -TC_E_INVAL;
    if (epoch != s->map->pgs[pg].epoch)
        return -TC_E_STALE_EPOCH;
    return map_is_c1(&s->map->pgs[pg], s->id.store) ? 0 : -TC_E_NOT_VOTER;
}

void handle_digests(struct request *q)
{
    struct storage_server *s = q->s;
    const struct digests_req *req = &q->u.digests;
    const struct work_budget budget = work_budget();
    uint64_t *digests;

    if (req->pgs.n > DIGESTS_MAX || req->epochs.n != req->pgs.n) {
        request_reply(q, req->pgs.n > DIGESTS_MAX ? -TC_E_LIMIT : -TC_E_INVAL, NULL, NULL, NULL);
        return;
    }
    digests = tc_calloc(req->pgs.n + 1, sizeof(*digests));
    for (uint32_t i = 0; i < req->pgs.n; i++) {
        if (check_replica(s, req->pgs.items[i], req->epochs.items[i]) == 0)
            digests[i] = chunk_store_digest(s->cs, req->pgs.items[i], &budget);
    }
    request_reply(q, 0, &digests_res_schema, &(struct digests_res){.digests = {digests, req->pgs.n}}, NULL);
    free(digests);
}

static int by_key(const void *a, const void *b)
{
    return chunk_key_cmp(a, b);
}

/* Fills @shares for the chunks that either side has changed last, each once, as far as the budget allows. Returns their number. */
static int recent_shares(struct storage_server *s, const struct recent_chunks_req *req, struct chunk_share *shares)
{
    struct chunk_key *keys = tc_calloc(req->max + req->chunks.n + 1, sizeof(*keys));
    uint32_t n_keys = chunk_store_recent(s->cs, req->pg, keys, req->max);
    const struct work_budget budget = work_budget();
    int n = 0, r = 0;

    for (uint32_t i = 0; i < req->chunks.n; i++)
        keys[n_keys++] = (struct chunk_key){req->pg, req->chunks.items[i].ino, req->chunks.items[i].index, 0};
    qsort(keys, n_keys, sizeof(*keys), by_key);
    for (uint32_t i = 0; i < n_keys && r == 0 && work_left_nominal(&budget); i++) {
        if (i && chunk_key_cmp(&keys[i - 1], &keys[i]) == 0)
            continue;
        shares[n] = (struct chunk_share){.ino = keys[i].ino, .index = keys[i].index};
        r = chunk_store_share(s->cs, &keys[i], &shares[n++].share);
    }
    free(keys);
    return r < 0 ? r : n;
}

void handle_recent_chunks(struct request *q)
{
    struct storage_server *s = q->s;
    const struct recent_chunks_req *req = &q->u.recent_chunks;
    struct recent_chunks_res res = {0};
    int r;

    r = MAX(req->max, req->chunks.n) > RECENT_CHUNKS_MAX ? -TC_E_LIMIT : check_replica(s, req->pg, req->pg_epoch);
    if (r == 0) {
        res.chunks.items = q->items = tc_calloc(req->max + req->chunks.n + 1, sizeof(struct chunk_share));
        r = recent_shares(s, req, q->items);
    }
    if (r < 0) {
        request_reply(q, r, NULL, NULL, NULL);
        return;
    }
    res.chunks.n = (uint32_t)r;
    res.digest = chunk_store_digest(s->cs, req->pg, NULL); /* last, because loading a chunk can reveal corruption */
    request_reply(q, 0, &recent_chunks_res_schema, &res, NULL);
}
