/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leader's part in salvaging data after the metadata was restored from an older copy (PROTOCOL 1.13). In the background, it asks the
 * storage nodes which chunks they hold, compares that with the metadata, and records the files that differ or are unknown. The nodes delete
 * no data from before the restore until that is done and an operator has accepted any differences. See also meta/restore/fsm_salvage.h.
 *
 * The data of unknown files appears in lost+found. These functions also handle the operator's acceptance, keep the nodes' scrubs
 * (INO_CHECK) from deleting the data meanwhile, and report the progress in the status.
 */
#pragma once

#include "meta/restore/fsm_salvage.h"
#include "meta/server/server_internal.h"

void salvage_tick(struct meta_server *s);
void salvage_accept_request(struct meta_server *s, const struct request *q);
/* Removes from the answer to a node's INO_CHECK everything that would let it delete data that is being held. */
void salvage_of_inos(struct meta_server *s, const struct ino_check_req *req, uint8_t *states, uint8_t *held, struct ino_check_res *res);
void salvage_status(struct meta_server *s, struct meta_status *d);
