/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Handles an administrator's request to change a cluster-wide setting: the metadata mode (synchronous or asynchronous) or the snapshot
 * policy. The leader raises the feature level if necessary, proposes the change, and replies once it has been applied (fsm_settings.c).
 * Only one change is in flight at a time; others get AGAIN. Repeating a request is harmless.
 */
#include "meta/server/server_internal.h"

void settings_change(struct meta_server *s, const struct request *q)
{
    struct proposal *p = &s->lead->settings;
    const struct cluster_settings *change = q->msg;
    /* Confirming the mode of an upgraded cluster is no reason to raise its level. */
    bool same = fsm_level(s->fsm) < LEVEL_SETTINGS && !change->has_snapshots && change->names == fsm_settings(s->fsm)->names;
    int r = same ? 0 : p->in_flight ? -TC_E_AGAIN : level_ask(s, change->has_snapshots ? LEVEL_RETENTION : LEVEL_SETTINGS);

    if (r < 0 || same)
        server_reply(s, q->peer, q->id, q->type, r, NULL, NULL);
    else
        proposal_forward(s, p, CMD_SETTINGS, q, NULL);
}
