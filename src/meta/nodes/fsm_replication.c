/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Changing the replication factor and the quorums (PROTOCOL 6.9).
 *
 * The entry only sets the target, which is kept in the genesis record. Every placement group keeps the quorums that its data was written
 * under until an ordinary transition replaces its replica set.
 */
#include "meta/nodes/fsm_replication.h"

#include "meta/class/class.h"
#include "meta/fsm/fsm_int.h"

static struct replication of_genesis(const struct genesis *g)
{
    return (struct replication){g->n, g->w, g->r};
}

struct replication fsm_replication(const struct fsm *f)
{
    return of_genesis(&f->genesis);
}

uint32_t fsm_unconverted(const struct fsm *f)
{
    return map_unconverted(f->pgs, f->genesis.pg_count, fsm_replication(f));
}

uint32_t fsm_fewest_replicas(const struct fsm *f)
{
    uint32_t fewest = f->pgs ? PG_VOTERS_MAX : 0;

    for (uint32_t i = 0; f->pgs && i < f->genesis.pg_count; i++)
        fewest = MIN(fewest, f->pgs[i].quorums.n);
    return fewest;
}

bool fsm_may_move_to(const struct fsm *f, const struct map_pg *pg, uint32_t n_next)
{
    bool blocks_writes = n_next < f->genesis.w && pg->n >= pg->quorums.w;

    return n_next <= f->genesis.n && n_next >= MIN((uint32_t)pg->n, f->genesis.n) && !blocks_writes;
}

/* Earlier releases apply the target's R to a narrowed set, so it must have that many members too. */
bool fsm_may_narrow_to(const struct fsm *f, const struct map_pg *pg, uint32_t n_next)
{
    return fsm_level(f) >= LEVEL_SAFEGUARDS && replication_fits(pg->quorums, fsm_replication(f)) &&
           n_next < MIN((uint32_t)pg->n, f->genesis.n) && n_next >= MAX(f->genesis.w, f->genesis.r);
}

uint64_t fsm_pg_changed(const struct fsm *f, uint32_t pg)
{
    return f->pg_changed[pg];
}

uint32_t fsm_adoption_level(const struct genesis *g, struct wire_bin stores_map)
{
    struct wire_arena arena = {0};
    struct cluster_map msg;
    const bool valid = wire_decode(slice_of(stores_map.p, stores_map.n), &cluster_map_schema, &arena, &msg) == 0;
    const bool differs = valid && msg.sets.n &&
                         (!g || msg.has_target || !replication_equal((struct replication){msg.n, msg.w, msg.r}, of_genesis(g)));

    wire_arena_fini(&arena);
    return valid && msg.classes.n ? LEVEL_CLASSES : differs ? LEVEL_REPLICATION : LEVEL_RELEASED;
}

void replication_set(struct fsm *f, struct replication to)
{
    struct buf *row;

    if (replication_equal(to, fsm_replication(f)))
        return;
    f->genesis.n = to.n;
    f->genesis.w = to.w;
    f->genesis.r = to.r;
    row = wire_encode(&genesis_schema, &f->genesis);
    row_put(f, key_table(TAB_GENESIS), row->data, row->len);
    buf_unref(row);
    map_touch(f);
}

/* The groups may have grown again since, so a write may have missed a member. They become undersized ones, with a full read quorum. */
void narrowing_forget(struct fsm *f)
{
    for (uint32_t i = 0; f->pgs && i < f->genesis.pg_count; i++) {
        struct map_pg *pg = &f->pgs[i];

        if (replication_narrowed(pg->quorums))
            pg->quorums.r = pg->quorums.n - pg->quorums.w + 1;
        if (pg->n_next && replication_narrowed(pg->next_quorums)) {
            memset(pg->next, 0, sizeof(pg->next));
            pg->n_next = 0;
        }
    }
}

int op_replication(struct fsm *f, const struct replication_req *cmd)
{
    if (fsm_level(f) < LEVEL_REPLICATION || !replication_valid(cmd->to) || cmd->dry_run || fsm_layout_exceeding(f, cmd->to.n))
        return -TC_E_INVAL;
    if (replication_equal(cmd->to, fsm_replication(f)))
        return 0;
    replication_set(f, cmd->to);
    /* A row that was written below LEVEL_REPLICATION has no quorums, and would be loaded with the new ones. */
    for (uint32_t i = 0; f->pgs && i < f->genesis.pg_count; i++)
        pg_save(f, i);
    return 0;
}
