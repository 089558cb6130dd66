/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state machine's part in salvaging data after the metadata was restored from an older copy (PROTOCOL 1.13). The storage nodes may hold
 * data that the restored metadata does not know. Until the leader has compared the two and the operator has accepted any differences, no
 * such data is deleted. Files that differ are recorded, and the data of unknown files appears in lost+found.
 *
 * A file in lost+found is a clone of what the nodes had, so nothing is copied. A file that exists in the metadata gets such a clone too if
 * it has newer data on the nodes. A *trim* is an order to the nodes to delete blocks. Trims of files from before the restore are
 * stored meanwhile, and are sent in batches afterwards. The leader's part is in server/server_salvage.h.
 */
#pragma once

#include "common/wire/messages/recovery.h"
#include "common/wire/messages/salvage.h"
#include "meta/fsm/fsm.h"

struct inode;

/* What the storage nodes have of one inode from before the restore. */
struct salvage_seen {
    uint64_t ino;
    uint64_t vepoch, vseq, size, mtime; /* as in surveyed_chunk, for the newest of its chunks */
    uint64_t blocks, end;
    uint64_t head_mtime; /* the mtime of its first chunk; 0: unknown */
};

/* ---- for the leader ---- */

struct salvage_row fsm_salvage(struct fsm *f); /* zeroed if no restore is pending */
static inline bool salvage_holds_data(const struct salvage_row *row)
{
    return row->phase == SALVAGE_COMPARING || row->phase == SALVAGE_WAITING;
}
/* Whether the nodes must keep everything that they have of @ino. */
static inline bool salvage_holds_inode(const struct salvage_row *row, uint64_t ino)
{
    return salvage_holds_data(row) && ino_count(ino) < row->ino_floor;
}
/* Calls @add for the files from @from on that should have data, up to about @max of them. Returns the end of that range. */
uint64_t fsm_salvage_range(struct fsm *f, uint64_t from, uint32_t max, void (*add)(void *arg, uint64_t ino), void *arg);
/* Compares what the nodes have of one file with the metadata. Returns false if there is nothing to record. */
bool fsm_salvage_judge(struct fsm *f, const struct salvage_seen *seen, struct salvage_finding *ret);
/* The directory that changes when a copy is made: lost+found, or the root if that must be created first. */
uint64_t fsm_salvage_dir(struct fsm *f);
#define SALVAGE_DATABASE_INOS 4
/*
 * Fills in the next SALVAGE_JOURNALS entry (PROTOCOL 1.14). Returns the number of inodes in @out, which that entry may change and which no
 * client may therefore cache.
 */
unsigned fsm_salvage_next_database(struct fsm *f, struct cmd_salvage *cmd, uint64_t out[SALVAGE_DATABASE_INOS]);

/* ---- for the state machine ---- */

/* Returns whether @name in @dir, which leads to @ino, is a journal that no client may see yet because it may be outdated. */
bool salvage_withholds(struct fsm *f, uint64_t dir, struct wire_str name, uint64_t ino, uint32_t mode);
/* Starts holding the data. This is part of the entry that completes a restore, and follows its counter bump. */
void salvage_begin(struct fsm *f);
/* Records the restored attributes of @in. Call it before the file first changes after a restore, or is reclaimed. */
void salvage_note(struct fsm *f, const struct inode *in);
/* Returns whether @in is clean (PROTOCOL 7). A mark from before a restore does not count until the comparison has confirmed it. */
bool salvage_confirms_clean(struct fsm *f, const struct inode *in);
/* Returns true if it has stored this trim for later, in which case the caller must not send it to the nodes. */
bool salvage_defers(struct fsm *f, uint64_t ino, uint64_t size, uint64_t epoch, uint64_t reach);
/* Defers @row, a trim that was pending in the restored state. The data of a file that was deleted by then is not saved. */
void salvage_take_garbage(struct fsm *f, struct slice row);
/* Decodes a pending trim, except for its ID. This is defined in fsm_cluster.c. */
bool gc_decode(struct slice row, struct gc_item *ret);
/* Sets the risk and the origin in @item, which is the file @a. */
void salvage_describe(struct fsm *f, const struct salvage_row *row, const struct attr *a, struct risk_item *item);
int op_salvage(struct fsm *f, const struct cmd_salvage *cmd);
