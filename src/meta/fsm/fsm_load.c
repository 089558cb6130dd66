/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A dump comes back, as entries of the log of a new, empty group: pieces with rows, then the end.
 *
 * The storage nodes have gone on since the dump was made, so at the end its counters leap (fsm_counter_bump.c).
 *
 * Rows of the log itself (`a`), of genesis and members, and garbage (whose ids the stores have passed) are not loaded as such.
 * Snapshots (`h`, `j`, `z`) are loaded only on request, and then leap as they do in op_recover() (PROTOCOL 17.5).
 */
#include "meta/class/class.h"
#include "meta/fsm/fsm_expiry.h"
#include "meta/fsm/fsm_int.h"
#include "meta/restore/fsm_salvage.h"
#include "meta/restore/restore_plan.h"
#include "meta/retention/policy.h"
#include "meta/versions/protected_tree.h"

static bool table_is_loaded(uint8_t table)
{
    return (table && strchr("bdefiknopqrstuvwx{|}", table)) || table == TAB_VERSIONS || table == TAB_RETENTION || table == TAB_OWNERS ||
           table == TAB_CLASS;
}

static bool table_is_of_snapshots(uint8_t table)
{
    return table == TAB_KEPT || table == TAB_KEPT_BY || table == TAB_SNAPSHOT;
}

static bool with_snapshots(const struct fsm *f, const struct load_req *req)
{
    return req->snapshots && fsm_level(f) >= LEVEL_REBUILD;
}

/* Rows as in a dump: key length u32, value length u32, key, value. */
static int load_rows(struct fsm *f, struct wire_bin rows, bool snapshots)
{
    struct rowget g = rowget_of(slice_of(rows.p, rows.n));

    while (g.p < g.end) {
        uint32_t k = get_u32(&g), v = get_u32(&g);
        struct key key;

        if (g.bad || k == 0 || (size_t)(g.end - g.p) < (size_t)k + v)
            return -TC_E_BAD_MESSAGE;
        if (*g.p == TAB_VERSIONS) { /* Its keys are longer than all others. */
            kv_batch_put(f->batch, slice_of(g.p, k), slice_of(g.p + k, v));
            g.p += (size_t)k + v;
            continue;
        }
        if (k > sizeof(key.b))
            return -TC_E_BAD_MESSAGE;
        memcpy(key.b, g.p, k);
        key.n = k;
        if (key.b[0] == TAB_GC)
            salvage_take_garbage(f, slice_of(g.p + k, v));
        if (snapshots) {
            if (table_is_loaded(key.b[0]) || table_is_of_snapshots(key.b[0]))
                row_put(f, key, g.p + k, v);
        } else if (fsm_row_locked_snapshot(key_slice(&key), slice_of(g.p + k, v))) {
            return -TC_E_PERM;
        } else {
            if (table_is_loaded(key.b[0]) && !state_restore(f, &key, slice_of(g.p + k, v)))
                row_put(f, key, g.p + k, v);
            generations_restore(f, &key, slice_of(g.p + k, v));
        }
        g.p += (size_t)k + v;
    }
    return 0;
}

/* Returns how many leaps they made. */
static uint32_t counters_take(struct fsm *f, const struct fsm *old, struct wire_bin stores_map, const struct map *newer)
{
    uint32_t times;

    f->clock = f->now = MAX(f->clock, old->clock + 1);
    times = bump_factor(f, stores_map, old->map_epoch, newer, f->clock - old->clock);
    bump_counters(f, old, stores_map, f->clock - old->clock, times);
    f->shares = old->shares;
    f->n_inodes = old->n_inodes;
    f->n_blocks = old->n_blocks;
    f->trash_id = old->trash_id;
    f->trash_names = old->trash_names;
    f->trash_blocks = old->trash_blocks;
    return times;
}

uint32_t fsm_load_level(const struct load_req *req)
{
    struct fsm old = {0};

    if (req->step != LOAD_END || meta_decode(&old, slice_of(req->rows.p, req->rows.n)) < 0)
        old.level = LEVEL_RELEASED;
    free(old.sums);
    return MAX(fsm_level(&old), req->snapshots ? (uint32_t)LEVEL_REBUILD : 0);
}

uint64_t fsm_row_map_epoch(struct slice meta)
{
    struct fsm old = {0};
    int r = meta_decode(&old, meta);

    free(old.sums);
    return r < 0 ? 0 : old.map_epoch;
}

static int load_end(struct fsm *f, const struct load_req *req)
{
    struct fsm old = {0};
    int r = meta_decode(&old, slice_of(req->rows.p, req->rows.n));
    struct map *newer;
    uint32_t times;

    if (r == 0 && (!old.formatted || old.loading))
        r = -TC_E_INVAL;
    else if (r == 0 && old.level > f->level) /* the leader raises it before it lets the end in */
        r = -TC_E_VERSION;
    if (r < 0) {
        free(old.sums);
        return r;
    }
    usage_take(f, &old);
    newer = bump_newer_map(f, req->stores_map, old.map_epoch);
    if (with_snapshots(f, req)) {
        snapshots_unload(f); /* A server that restarted during the load has some of them in memory. */
        r = snapshots_load(f);
        generations_recover(f);
    }
    times = counters_take(f, &old, req->stores_map, newer);
    if (with_snapshots(f, req))
        generation_skip(f);
    inode_cache_drop(f); /* the root that genesis made */
    busy_unload(f);
    if (r == 0)
        r = expiry_load(f);
    if (r == 0)
        r = retention_load(f);
    if (r == 0) /* Nobody has measured the time since the dump. */
        expiry_account(f, old.clock, 0);
    if (r == 0)
        r = cluster_load_rows(f);
    if (r == 0)
        r = classes_load(f);
    if (r == 0)
        r = session_load(f);
    if (r == 0)
        r = trash_load(f);
    if (r == 0)
        r = schedule_load(f);
    if (r == 0)
        r = quota_load(f);
    if (r == 0)
        bump_cluster(f, newer, times);
    map_free(newer);
    if (r < 0) {
        io_fail(f, r); /* the rows are in the store, and wrong: no member can go on */
        return r;
    }
    if (!with_snapshots(f, req)) /* Some claims may have rested on them. */
        reclassify_all(f);
    protected_trees_begin_tracing(f);
    f->loading = 0;
    return 0;
}

int op_load(struct fsm *f, const struct load_req *req)
{
    int r;

    if (f->load_id && req->id == f->load_id && req->seq <= f->load_seq)
        return 0; /* asked again */
    if (!f->loading)
        return -TC_E_ALREADY_FORMATTED;
    if ((f->load_id && req->id != f->load_id) || req->seq != f->load_seq + 1)
        return -TC_E_INVAL;
    r = req->step == LOAD_END ? load_end(f, req) : load_rows(f, req->rows, with_snapshots(f, req));
    if (r == 0) {
        f->load_id = req->id;
        f->load_seq = req->seq;
    }
    return r;
}
