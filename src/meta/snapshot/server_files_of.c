/* SPDX-License-Identifier: Apache-2.0 */
/* Answers FILES_OF (files_of.h). */
#include "meta/server/server_internal.h"
#include "meta/snapshot/files_of.h"

void files_of_request(struct meta_server *s, const struct request *q)
{
    struct files_of_res res = {0};
    int r = s->fsm && fsm_formatted(s->fsm) && !s->failed ? fsm_files_of(s->fsm, q->msg, &s->arena, &res) : -TC_E_NO_GENESIS;

    server_reply(s, q->peer, q->id, q->type, r, &files_of_res_schema, &res);
}
