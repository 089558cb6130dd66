/* SPDX-License-Identifier: Apache-2.0 */
/* Implements ino_check.h. */
#include "storage/repair/ino_check.h"

#define CALL_NS NS_PER_S

static struct ino_check_req request_for(const struct storage_server *s, uint64_t *inos, uint32_t n)
{
    ASSERT(n > 0 && s->map->epoch > 0); /* The leader would take an epoch of 0 for an earlier release, and skip the barrier. */
    return (struct ino_check_req){.inos = {inos, n}, .map_epoch = s->map->epoch};
}

/* Replaces the states of @res by a copy in @states, in which the inodes that are still needed are alive. */
static void keep_needed(struct ino_check_res *res, uint8_t *states)
{
    res->states.p = memcpy(states, res->states.p, res->states.n);
    for (uint32_t i = 0; i < res->kept.n; i++) {
        const struct ino_kept *kept = &res->kept.items[i];

        if (kept->at < res->states.n && kept->kept.n && states[kept->at] == INO_DEAD)
            states[kept->at] = INO_ALIVE;
    }
}

static int ask(struct fiber *f, struct storage_server *s, struct ino_check_req req, struct ino_check_res *out)
{
    const uint32_t n = req.inos.n;
    struct rpc_query q = {.type = MSG_INO_CHECK, .body = &req, .deadline = env_now(s->env) + CALL_NS};
    uint8_t *states = fiber_alloc(f, n, NULL);
    int r = rpc(f, leader_current(s), &q, out);

    if (r == 0 && out->states.n != n)
        r = -TC_E_BAD_MESSAGE;
    if (r == 0)
        keep_needed(out, states);
    else
        *out = (struct ino_check_res){.states = {states, n}};
    return r;
}

int ino_check(struct fiber *f, struct storage_server *s, uint64_t *inos, uint32_t n, struct ino_check_res *out)
{
    return ask(f, s, request_for(s, inos, n), out);
}

void ino_check_classes(struct fiber *f, struct storage_server *s, uint64_t *inos, uint32_t n, struct ino_check_res *out)
{
    struct ino_check_req req = request_for(s, inos, n);

    req.classes = true;
    (void)ask(f, s, req, out);
}

void ino_check_for_round(struct fiber *f, struct storage_server *s, uint64_t ino, struct ino_check_res *out)
{
    struct ino_check_req req = request_for(s, &ino, 1);

    req.classes = req.for_round = true;
    (void)ask(f, s, req, out);
}

struct chunk_trim_op *ino_trim_new(const struct storage_server *s, const struct chunk_key *key, const struct ino_check_res *inos,
                                   uint32_t at, uint64_t size, uint64_t epoch)
{
    struct ino_kept seen = {0};
    struct chunk_trim_op *op;
    uint32_t *kept;

    for (uint32_t i = 0; i < inos->kept.n && !seen.kept.n; i++)
        seen = inos->kept.items[i].at == at ? inos->kept.items[i] : seen;
    seen.made = MAX(seen.made, inos->made);
    if (!epoch && !seen.made)
        return NULL;
    op = tc_calloc(1, sizeof(*op) + seen.kept.n * sizeof(*kept));
    kept = (uint32_t *)(op + 1);
    for (uint32_t i = 0; i < seen.kept.n; i++)
        kept[i] = (uint32_t)seen.kept.items[i];
    *op = (struct chunk_trim_op){.ino = key->ino, .size = size, .epoch = epoch, .from = key->index, .to = key->index + 1,
                                 .pg_count = s->map->pg_count, .kept = kept, .n_kept = seen.kept.n, .made = seen.made};
    return op;
}

bool ino_trim_masks(const struct ino_trim *t, uint32_t index, const struct chunk_block *blocks, uint32_t count)
{
    for (uint64_t b = 0; b < count; b++) {
        if (blocks[b].vepoch && blocks[b].vepoch < t->epoch && (uint64_t)index * CHUNK_SIZE + b * BLOCK_SIZE >= t->size)
            return true;
    }
    return false;
}

static void on_trimmed(struct chunk_trim_op *op, int status)
{
    fiber_complete(op->owner, status, (struct fiber_reply){0});
}

int ino_trim_apply(struct fiber *f, struct storage_server *s, const struct chunk_key *key, const struct ino_check_res *inos,
                   const struct ino_trim *t)
{
    struct chunk_trim_op *op = ino_trim_new(s, key, inos, 0, t->size, t->epoch);
    int r;

    if (!op)
        return 0;
    op->done = on_trimmed;
    op->owner = f;
    r = chunk_store_trim(s->cs, fiber_own(f, op));
    return r < 0 ? r : fiber_await(f);
}
