/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state machine's part in *abandoning* servers, which means that an operator declares them permanently lost (PROTOCOL 1.11 and 6.8).
 *
 * Abandoned storage nodes are taken out of every placement group and forgotten, so none of them is ever readmitted, and all client sessions
 * are expired. The groups are left undersized, and the placement planner grows them again. A group without a surviving replica starts over
 * on one of the remaining nodes. In holder groups, the nodes leave vacancies (class_restore.h).
 *
 * For abandoned metadata servers, a row records their addresses and the time of the recovery, so that the leader can tell them to stop if
 * they reappear.
 */
#include "meta/class/class_restore.h"
#include "meta/fsm/fsm_int.h"
#include "meta/nodes/losses.h"
#include "meta/restore/fsm_recovery.h"

static struct key recovery_key(void)
{
    return (struct key){.b = {TAB_SETTINGS, 'r'}, .n = 2};
}

struct recovery_row fsm_recovery(struct fsm *f, struct wire_arena *a)
{
    struct recovery_row row = {0};
    struct kv_value v = {0};

    if (row_get(f, recovery_key(), &v) == 0) {
        void *copy = wire_arena_alloc(a, v.len + 1); /* the endpoints borrow from it */

        ASSERT(copy);
        memcpy(copy, v.data, v.len);
        if (wire_decode(slice_of(copy, v.len), &recovery_row_schema, a, &row) < 0) {
            io_fail(f, -TC_E_DAMAGED);
            row = (struct recovery_row){0};
        }
    }
    kv_value_free(&v);
    /* A cluster that loads a dump with this row starts with low terms, and must not take its own servers for abandoned ones. */
    if (row.term_floor != f->term_floor)
        row = (struct recovery_row){.spread = row.spread};
    return row;
}

static void recovery_save(struct fsm *f, const struct recovery_row *row)
{
    struct buf *b = wire_encode(&recovery_row_schema, row);

    row_put(f, recovery_key(), b->data, b->len);
    buf_unref(b);
}

void abandon_members(struct fsm *f, uint64_t age)
{
    struct recovery_row row;
    const struct member_info *members;

    if (fsm_level(f) < LEVEL_REBUILD)
        return;
    row = fsm_recovery(f, &f->arena);
    row.term_floor = f->term_floor;
    row.time = f->now + age;
    members = fsm_members(f, &row.members.n);
    row.members.items = wire_arena_alloc(&f->arena, (row.members.n + 1) * sizeof(*members));
    ASSERT(row.members.items);
    memcpy(row.members.items, members, row.members.n * sizeof(*members));
    recovery_save(f, &row);
}

/* ---- storage nodes ---- */

static bool survives(const struct fsm *f, const struct abandon_nodes *cmd, uint64_t store)
{
    const struct fsm_store *st = store_find(f, store);

    for (uint32_t i = 0; i < cmd->stores.n; i++) {
        if (cmd->stores.items[i] == store)
            return false;
    }
    return st && st->state != STORE_REPLACED;
}

/* A node without a zone counts as a zone of its own. */
static uint32_t count_zones(const struct fsm *f)
{
    uint32_t zones = 0;

    for (uint32_t i = 0; i < f->n_stores; i++) {
        bool counts = f->stores[i].state != STORE_REPLACED;

        for (uint32_t k = 0; k < i && counts && f->stores[i].zone[0]; k++)
            counts = f->stores[k].state == STORE_REPLACED || strcmp(f->stores[k].zone, f->stores[i].zone) != 0;
        zones += counts;
    }
    return zones;
}

/* Copies the survivors of @set to @ret, and returns their number. */
static uint8_t survivors_of(const struct fsm *f, const struct abandon_nodes *cmd, const uint64_t *set, uint8_t n, uint64_t *ret)
{
    uint8_t kept = 0;

    for (uint8_t i = 0; i < n; i++) {
        if (survives(f, cmd, set[i]))
            ret[kept++] = set[i];
    }
    return kept;
}

/* A group without a surviving replica starts over on one node: a new replica, which may have copied part of it, or else @spare. */
static void pg_shrink(struct fsm *f, const struct abandon_nodes *cmd, uint32_t i, uint64_t spare)
{
    struct map_pg *pg = &f->pgs[i], left = {.epoch = pg->epoch + 1, .quorums = pg->quorums};
    uint64_t next[PG_VOTERS_MAX];
    uint8_t n_next = survivors_of(f, cmd, pg->next, pg->n_next, next);

    left.n = survivors_of(f, cmd, pg->voters, pg->n, left.voters);
    if (left.n == pg->n && n_next == pg->n_next)
        return;
    if (!left.n)
        left.voters[left.n++] = n_next ? next[0] : spare;
    *pg = left;
    pg_save(f, i);
}

void sessions_expire_all(struct fsm *f)
{
    while (f->live)
        session_end(f, f->live, FSM_SESSION_EXPIRED);
}

int op_abandon_nodes(struct fsm *f, const struct abandon_nodes *cmd)
{
    uint64_t *left = wire_arena_alloc(&f->arena, (f->n_stores + 1) * sizeof(*left));
    uint32_t n_left = 0, n_lost = 0;
    struct recovery_row row;

    if (fsm_level(f) < LEVEL_REBUILD || !f->pgs || !left)
        return -TC_E_INVAL;
    for (uint32_t i = 0; i < f->n_stores; i++) {
        if (survives(f, cmd, f->stores[i].store))
            left[n_left++] = f->stores[i].store;
        else
            n_lost += f->stores[i].state != STORE_REPLACED;
    }
    if (!n_lost)
        return 0;
    if (!n_left)
        return -TC_E_QUORUM_LOST;
    row = fsm_recovery(f, &f->arena);
    row.spread = row.spread || count_zones(f) >= f->genesis.n;
    recovery_save(f, &row);
    for (uint32_t i = 0; i < f->genesis.pg_count; i++)
        pg_shrink(f, cmd, i, left[i % n_left]);
    for (uint32_t i = 0; i < f->n_stores; i++) {
        if (survives(f, cmd, f->stores[i].store))
            continue;
        f->stores[i].state = STORE_REPLACED;
        effect_add(f, FSM_STORE_CHANGED, 0, f->stores[i].store);
    }
    holders_abandon(f);
    stores_prune(f);
    mirrors_recovered(f);
    map_touch(f);
    sessions_expire_all(f);
    return fsm_losses_stamp(f) ? op_losses(f, &(struct loss_list){0}) : 0; /* More of the acknowledged chunks may be lost now. */
}
