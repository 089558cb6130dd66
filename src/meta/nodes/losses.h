/* SPDX-License-Identifier: Apache-2.0 */
/* The list of lost data that an administrator has acknowledged (PROTOCOL 4.18). The metadata servers only store it for the nodes. */
#pragma once

#include "common/wire/messages/losses.h"
#include "meta/feature.h"

/* ---- fsm_losses.c ---- */
int op_losses(struct fsm *f, const struct loss_list *cmd);
uint64_t fsm_losses_stamp(struct fsm *f);
/* The result lives in @arena. */
TC_MUST_CHECK int fsm_losses(struct fsm *f, struct wire_arena *arena, struct loss_list *out);

/* ---- server_losses.c ---- */
struct meta_store;
void losses_request(struct meta_server *s, const struct request *q); /* LOSSES or LOSSES_ACKNOWLEDGE */
void losses_beat(struct meta_server *s, struct meta_store *h, const struct store_beat_req *req);
/* Sets `losses_acknowledged` in a status that has its storage nodes and `unreadable_spans`. */
void losses_status(struct meta_server *s, struct meta_status *d);
