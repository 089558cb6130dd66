/* SPDX-License-Identifier: Apache-2.0 */
/* Stores the list of losses.h. Its stamp has a row of its own, because the reply to every heartbeat needs it. */
#include "common/base/le.h"
#include "meta/fsm/fsm_int.h"
#include "meta/nodes/losses.h"

static const struct key stamp_key = {.b = {TAB_SETTINGS, 'A'}, .n = 2}, list_key = {.b = {TAB_SETTINGS, 'a'}, .n = 2};

uint64_t fsm_losses_stamp(struct fsm *f)
{
    return row_get_u64(f, stamp_key);
}

/* The stamp is a time, so that it does not repeat after a restore of the metadata. */
int op_losses(struct fsm *f, const struct loss_list *cmd)
{
    struct loss_list list = {.ranges = cmd->ranges};
    uint8_t stamp[8];
    struct buf *row;

    if (fsm_level(f) < LEVEL_POSIX)
        return -TC_E_BAD_MESSAGE; /* as from a release that does not know the command */
    if (!loss_list_is_valid(&list))
        return -TC_E_INVAL;
    list.stamp = MAX(f->now, fsm_losses_stamp(f) + 1);
    put64(stamp, list.stamp);
    row = wire_encode(&loss_list_schema, &list);
    row_put(f, list_key, row->data, row->len);
    row_put(f, stamp_key, stamp, sizeof stamp);
    buf_unref(row);
    return 0;
}

int fsm_losses(struct fsm *f, struct wire_arena *arena, struct loss_list *out)
{
    struct kv_value v = {0};
    int r = row_get(f, list_key, &v);

    *out = (struct loss_list){0};
    if (r == 0 && wire_decode(value_slice(&v), &loss_list_schema, arena, out) < 0)
        r = -TC_E_DAMAGED;
    kv_value_free(&v);
    return r == -TC_E_NOENT ? 0 : r;
}
