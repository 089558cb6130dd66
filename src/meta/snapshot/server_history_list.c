/* SPDX-License-Identifier: Apache-2.0 */
/* Answers HISTORY_LIST on the leader (history_list.h). */
#include "meta/server/server_internal.h"
#include "meta/snapshot/history_list.h"

void history_list_request(struct meta_server *s, const struct request *q)
{
    struct history_list_res res = {0};
    const int r = fsm_history_list(s->fsm, q->msg, &s->arena, &res);

    server_reply(s, q->peer, q->id, q->type, r, r == 0 ? &history_list_res_schema : NULL, r == 0 ? &res : NULL);
}
