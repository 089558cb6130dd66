/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Makes an outdated metadata state safe to use again, after a dump has been restored or the cluster has been recovered from its last
 * surviving metadata server (PROTOCOL 1.10).
 *
 * The storage nodes have seen epochs, inode numbers, sessions, placement group epochs and maps that this state has never heard of. Every
 * counter is therefore bumped by a LEAP that no cluster covers in its lifetime, so that no number is issued twice. All sessions are expired
 * as if their clients had vanished: the files under their write leases become unclean, and their sizes are recovered from the storage nodes
 * (PROTOCOL 3.6). Files that the state does not know lose their names, and fsm_salvage.c saves their data.
 *
 * An earlier restore may already have bumped the counters from the same state, and then been lost in its turn. The storage nodes' map shows
 * how far it went. If the caller passes that map in, the snapshots that it shows as deleted are deleted here too, and its placement table,
 * if it has one, is adopted. The callers are the end of a load in fsm_load.c and op_recover() below, which applies the whole recovery from
 * one server, and also records the previous metadata servers as abandoned.
 */
#include "meta/class/class_restore.h"
#include "meta/events/events.h"
#include "meta/fsm/fsm_int.h"
#include "meta/nodes/fsm_replication.h"
#include "meta/restore/fsm_recovery.h"
#include "meta/restore/fsm_salvage.h"

#define LEAP (UINT64_C(1) << 32)
#define LEAP_SMALL MAP_LEAP /* for map epochs, group epochs and session IDs */
/* This time uses up fewer generations than bump_generations() adds for one bump. */
#define AGE_OF_A_LEAP_NS (UINT64_C(2) * 86400 * NS_PER_S)
#define TIMES_MAX 256 /* whatever the clocks and the nodes claim; the inode numbers suffice for 4096 bumps */
#define LANES 16      /* node numbers that lead to different numbers of bumps */
#define INODE_TICK_NS (UINT64_C(1) << 16) /* A cluster creates less than one inode in this time, on average from one restore to the next. */

struct map *bump_newer_map(struct fsm *f, struct wire_bin stores_map, uint64_t own_epoch)
{
    struct map *m = map_new();
    struct cluster_map msg;

    if (fsm_level(f) < LEVEL_RECOVER || wire_decode(slice_of(stores_map.p, stores_map.n), &cluster_map_schema, &f->arena, &msg) < 0 ||
        map_apply(m, &msg) < 0 || m->epoch <= own_epoch || m->pg_count != f->genesis.pg_count ||
        memcmp(m->cluster, f->genesis.cluster.p, sizeof m->cluster) != 0)
        return map_free(m);
    return m;
}

/* Restores that know nothing of each other have different witnesses, so they end after different numbers of bumps. */
static uint32_t times_in_lane(uint64_t own_epoch, uint32_t times, uint32_t witness)
{
    times = MIN(times, (uint32_t)(TIMES_MAX - LANES));
    return times + (uint32_t)((witness % LANES + LANES - (own_epoch / LEAP_SMALL + times) % LANES) % LANES);
}

/* The nodes' map with what the restore's plan has added to it, or zeros. */
static struct cluster_map plan_of(struct fsm *f, struct wire_bin stores_map)
{
    struct cluster_map msg;

    if (fsm_level(f) < LEVEL_POSIX || wire_decode(slice_of(stores_map.p, stores_map.n), &cluster_map_schema, &f->arena, &msg) < 0)
        return (struct cluster_map){0};
    return msg;
}

uint32_t bump_factor(struct fsm *f, struct wire_bin stores_map, uint64_t own_epoch, const struct map *newer, uint64_t age)
{
    const struct cluster_map msg = plan_of(f, stores_map);
    uint64_t ahead;
    uint32_t times;

    if (fsm_level(f) < LEVEL_RECOVER)
        return 1;
    ahead = MAX(msg.reached, newer ? newer->epoch : own_epoch) - own_epoch;
    /* The age is included here, so that the map's epoch also tells the next restore how far the generations were bumped. */
    times = (uint32_t)MIN(1 + (ahead / (LEAP_SMALL / 2) + 1) / 2 + age / AGE_OF_A_LEAP_NS, (uint64_t)TIMES_MAX);
    return msg.witness ? times_in_lane(own_epoch, times, msg.witness) : times;
}

/* Moves @ino back by up to half a leap, to a number that advances with @time. That separates two restores with equally many bumps. */
static uint64_t ino_staggered(uint64_t ino, uint64_t time)
{
    return ino - (LEAP / 2) + (((time / INODE_TICK_NS) - ino) % (LEAP / 2));
}

void bump_counters(struct fsm *f, const struct fsm *old, struct wire_bin stores_map, uint64_t age, uint32_t times)
{
    uint32_t more = times - 1;

    bump_generations(f, age - MIN(age / AGE_OF_A_LEAP_NS, (uint64_t)more) * AGE_OF_A_LEAP_NS, more); /* No part of the age counts twice. */
    f->next_ino = old->next_ino + times * LEAP;
    if (plan_of(f, stores_map).witness)
        f->next_ino = ino_staggered(f->next_ino, old->clock + age);
    f->next_session = old->next_session + times * LEAP_SMALL;
    f->gc_first = f->gc_next = old->gc_next + times * LEAP;
    f->map_epoch = MAX(f->map_epoch, old->map_epoch) + times * LEAP_SMALL;
    f->epoch_floor = MAX(old->epoch_floor + times * LEAP, generation_epoch_floor(f));
    if (fsm_level(f) < LEVEL_LEAP)
        return; /* An older metadata server would not apply the rest. New clients do not need it (fsm_row_restore()). */
    f->change_base = old->change_base + old->applied + times * LEAP;
    f->term_floor = old->applied_term + times * LEAP_SMALL;
    if (fsm_level(f) >= LEVEL_RECOVER)
        keys_note_bump(f);
}

void bump_cluster(struct fsm *f, const struct map *newer, uint32_t times)
{
    salvage_begin(f);
    map_touch(f);
    if (!newer || !newer->pgs)
        narrowing_forget(f);
    classes_adopt(f, newer); /* This comes first, so that the replaced nodes which only its layouts name are kept. */
    if (newer && newer->pgs)
        stores_take(f, newer);
    classes_bump(f, times * LEAP_SMALL);
    if (newer && newer->has_snapshots)
        snapshots_reconcile(f, &newer->snapshots);
    mirrors_recovered(f);
    sessions_expire_all(f);
    for (uint32_t i = 0; f->pgs && i < f->genesis.pg_count; i++) {
        f->pgs[i].epoch += times * LEAP_SMALL;
        pg_save(f, i);
    }
    for (uint32_t i = 0; i < f->n_stores; i++) {
        f->stores[i].gc_cursor = f->gc_first - 1;
        store_save(f, &f->stores[i]);
    }
}

/* Gives the pending trims new IDs that no storage node has passed. A node that has already performed one repeats it. */
static void garbage_move(struct fsm *f, uint64_t first, uint64_t next)
{
    struct row_bounds bounds;
    struct kv_iter *it = row_iter(f, &bounds, key_u64(TAB_GC, first), key_u64(TAB_GC, next));

    for (; kv_iter_valid(it); kv_iter_next(it)) {
        struct slice row = kv_iter_value(it);

        row_del(f, key_u64(TAB_GC, key_get_u64(kv_iter_key(it), 1)));
        row_put(f, key_u64(TAB_GC, f->gc_next++), row.data, row.len);
        salvage_take_garbage(f, row);
    }
    row_iter_end(f, it);
}

int op_recover(struct fsm *f, const struct cmd_recover *cmd)
{
    uint64_t gc_first = f->gc_first, gc_next = f->gc_next;
    struct map *newer = bump_newer_map(f, cmd->stores_map, f->map_epoch);
    uint32_t times = bump_factor(f, cmd->stores_map, f->map_epoch, newer, cmd->age);

    events_recovered(f, f->clock + cmd->age);
    generations_recover(f);
    bump_counters(f, f, cmd->stores_map, cmd->age, times);
    generation_skip(f); /* A file whose generation was closed continues above the floor, and the next snapshot must include that. */
    garbage_move(f, gc_first, gc_next);
    bump_cluster(f, newer, times);
    abandon_members(f, cmd->age);
    map_free(newer);
    return 0;
}
