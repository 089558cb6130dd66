/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Stores the cluster-wide settings in the state machine. The choice between synchronous and asynchronous metadata is one row, which each
 * change replaces, and which is distributed with the cluster map. Until that row exists, the cluster's initial configuration (genesis)
 * applies. Changes of the snapshot policy arrive in the same command, and are passed to fsm_snapshot_policy.c.
 */
#include "meta/fsm/fsm_int.h"

const struct cluster_settings *fsm_settings(const struct fsm *f)
{
    return &f->settings;
}

void settings_first(struct fsm *f)
{
    f->settings = (struct cluster_settings){.names = f->genesis.names == NAMES_BEHIND ? NAMES_BEHIND : NAMES_SYNCED};
}

int op_settings(struct fsm *f, const struct cluster_settings *cmd)
{
    struct buf *row;

    if (cmd->names > NAMES_BEHIND)
        return -TC_E_INVAL;
    if (cmd->has_snapshots && fsm_level(f) >= LEVEL_RETENTION)
        return cmd->names ? -TC_E_INVAL : policy_change(f, &cmd->snapshots);
    if (cmd->names)
        f->settings.names = cmd->names;
    row = wire_encode(&cluster_settings_schema, &f->settings);
    row_put(f, key_table(TAB_SETTINGS), row->data, row->len);
    buf_unref(row);
    map_touch(f);
    return 0;
}

int settings_load(struct fsm *f)
{
    struct kv_value v = {0};
    int r = row_get(f, key_table(TAB_SETTINGS), &v);

    settings_first(f);
    if (r == 0 && (wire_decode(value_slice(&v), &cluster_settings_schema, &f->arena, &f->settings) < 0))
        r = -TC_E_DAMAGED;
    kv_value_free(&v);
    return r == -TC_E_NOENT ? 0 : r;
}
