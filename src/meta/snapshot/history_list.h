/* SPDX-License-Identifier: Apache-2.0 */
/* Lists the trash, snapshots and versions of a directory with their attributes (HISTORY_LIST in common/wire/messages/history_list.h). */
#pragma once

#include "common/wire/messages/history_list.h"
#include "meta/fsm/fsm.h"

/* Answers one page from the applied state. The result borrows from @a and @req. */
TC_MUST_CHECK int fsm_history_list(struct fsm *f, const struct history_list_req *req, struct wire_arena *a, struct history_list_res *ret);

struct meta_server;
struct request;
void history_list_request(struct meta_server *s, const struct request *q);
