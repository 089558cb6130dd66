/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the names of the files that show the blocks of given inodes (FILES_OF in common/wire/messages/damage.h). */
#pragma once

#include "common/wire/messages/damage.h"
#include "meta/fsm/fsm.h"

/* Answers one page from the applied state. The result borrows from @a. */
TC_MUST_CHECK int fsm_files_of(struct fsm *f, const struct files_of_req *req, struct wire_arena *a, struct files_of_res *ret);

struct meta_server;
struct request;
/* Any metadata server answers this. */
void files_of_request(struct meta_server *s, const struct request *q);
