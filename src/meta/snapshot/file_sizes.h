/* SPDX-License-Identifier: Apache-2.0 */
/* Tells a storage node which chunks may exist in a range of inodes (FILE_SIZES in common/wire/messages/damage.h). */
#pragma once

#include "common/wire/messages/damage.h"
#include "meta/fsm/fsm.h"

/* Answers one page from the applied state. The result borrows from @a. */
TC_MUST_CHECK int fsm_file_sizes(struct fsm *f, const struct file_sizes_req *req, struct wire_arena *a, struct file_sizes_res *ret);
