/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds out from the metadata which chunks a gap may hide, when neither their traces nor the other replicas can tell (PROTOCOL 4.15). Every
 * chunk that lies within the size of a file, and that has no row, gets a placeholder or becomes part of a file gap. One pass over the
 * inodes serves all placement groups.
 */
#pragma once

#include "common/wire/damage.h"
#include "storage/chunks/chunk_gaps.h"
#include "storage/server/server_int.h"

struct refill_files {
    struct storage_server *s;
    const struct chunk_span *spans; /* where to look, for each placement group; at least one is not empty */
    void (*done)(struct refill_files *pass, int status);
    /* private */
    struct env_timer timer;
    struct rpc_call call;
    struct file_sizes_req req;
    struct wire_arena arena;
    struct file_sizes_res page;
    uint32_t file;  /* the position in the page */
    uint32_t index; /* the next chunk of that file, or FILE_GAP_FIRST plus the next placement group */
};

/* Calls @pass->done once, never from inside the call. */
void refill_files_start(struct refill_files *pass);
/* This is also allowed if the pass is not running. */
void refill_files_cancel(struct refill_files *pass);
