/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Asynchronous metadata (PROTOCOL 11). A delegation is a write lease on a directory. A client that holds one completes creates, links,
 * unlinks, renames and attribute changes in its own cache, and acknowledges them at once. It appends each request to a write-back log,
 * which is sent to the leader in order, in batches that take one Raft entry each. local_ops.c decides which operations go this way.
 *
 * An operation is *pending* from its acknowledgement until it is *settled*, which means that the client knows it to be applied or lost.
 * Until then, each inode that it changed carries its number (inode.op) and a change number with the bit CHANGE_LOCAL. That is higher than
 * any number from the servers, so no reply can overwrite the local state with an older one.
 *
 * This header also declares the life cycle of delegations, the tracking of inodes that no other client references, and the records from
 * which a new FUSE daemon continues after a crash or an upgrade (the takeover state). The rest of the client calls these functions on its
 * event loop. c->writeback is NULL unless writeback_init() was called.
 */
#pragma once

#include "client/inodes/inodes.h"

#define WRITEBACK_QUEUED_MAX 128u /* Callers wait once this many operations are queued behind the batch in flight (11.2). */
/* The largest number of inodes that one operation changes. */
#define WRITEBACK_TOUCHED 4u

#define CHANGE_LOCAL (UINT64_C(1) << 63)

/* ---- writeback_log.c ---- */

void writeback_init(struct tc_client *c); /* creates c->writeback */
void writeback_fini(struct tc_client *c);
/* Whether the mount options or the cluster settings currently select asynchronous metadata. */
bool writeback_wanted(const struct tc_client *c);
/* Whether operations may be completed locally now. The first call sends an empty batch to find out whether the servers accept batches. */
bool writeback_ready(struct tc_client *c);
/* Returns true if the log is full, in which case @call has been queued to wait for space. */
bool writeback_full(struct tc_call *call);
/* Takes an inode number from the session's range. Returns 0 if the range is used up and the next one has not arrived. */
uint64_t writeback_alloc_ino(struct tc_client *c);
/* The number that the next operation will get. Each session counts from 1. */
uint64_t writeback_next_op(const struct tc_client *c);
/* The number that @req will get. Consecutive SETATTRs of one inode are merged into one operation while they are unsent. */
uint64_t writeback_setattr_op(const struct tc_client *c, const struct setattr_req *req);
/*
 * Encodes the acknowledged request @req and appends it to the log. @ino is the inode that it creates or whose delegation it ends, the
 * directory of the inode whose attributes it changes, or 0.
 * @touched has WRITEBACK_TOUCHED elements, which list the inodes that it changes and are padded with zeros.
 */
void writeback_append(struct tc_client *c, uint32_t type, uint64_t time, uint64_t ino, const uint64_t *touched,
                      const struct wire_schema *schema, const void *req);
/* Whether a pending operation has changed @i. */
static inline bool writeback_pending(const struct tc_client *c, const struct inode *i)
{
    return i->op > c->link.settled;
}
/* Returns true if operation @op is not settled yet, in which case @call has been queued to wait for it. */
bool writeback_wait(struct tc_call *call, uint64_t op);
/* The same while an outage may have cost the client pending operations, on whose success the caller may rely. */
bool writeback_in_doubt(struct tc_call *call);
bool writeback_idle(const struct tc_client *c); /* whether the log is empty and no batch is in flight */
uint64_t writeback_losses(const struct tc_client *c); /* counts the operations that were acknowledged but never applied */
/* Whether the lookup may overtake the pending operations on its directory, because they only delete other names (PROTOCOL 11.4). */
bool writeback_lookup_overtakes(struct tc_client *c, const struct lookup_req *req);
/* Implements link_owner.after. If @req must follow a pending operation, this normally also ends the batching delay. */
uint64_t writeback_after(struct tc_client *c, uint16_t type, const void *req);
/* Whether a commit of @i must precede its pending operations (PROTOCOL 11.9) or follow them. It returns 0 if there are none. */
enum { COMMIT_BEFORE_LOG = 1, COMMIT_AFTER_LOG = 2 };
unsigned writeback_commit_order(const struct tc_client *c, const struct inode *i);
/* Returns a cached change number for comparison with one from the leader: 0 if it is local and its operation is settled, else @change. */
uint64_t writeback_comparable_change(const struct tc_client *c, uint64_t change);
void writeback_hurry(struct tc_client *c); /* Sends all pending operations without the batching delay. */
/*
 * These report a write to @i and an fsync of it. A program that has synced its last new file will probably sync the next one too, so the
 * create of that file is sent with its first write.
 */
void writeback_file_written(struct tc_client *c, const struct inode *i);
void writeback_file_synced(struct tc_client *c, const struct inode *i);
/* Sends the data of @i, whose create is pending, if the file is small (PROTOCOL 11.10). */
void writeback_flush_early(struct tc_client *c, struct inode *i);
void writeback_session_ended(struct tc_client *c); /* Reports all pending operations as lost, and resets the log. */

/* ---- lost_ops.c ---- */

/* What an fsync needs to know about the log. */
struct writeback_sync {
    uint64_t op;     /* It waits until the log is settled up to this operation. */
    uint64_t breaks; /* writeback.breaks when it began */
};

struct writeback_sync writeback_sync_begin(const struct tc_client *c);
/* Whether operations were lost while that fsync waited, or earlier without any fsync having failed for them. */
bool writeback_sync_failed(struct tc_client *c, const struct writeback_sync *sync);
bool writeback_take_loss(struct tc_client *c, struct inode *d); /* Returns true once after operations in @d were lost. */

/* ---- restrictions.c ---- */

/* Like writeback_wait(), for the pending changes that may hide @i or a directory above it from someone. */
bool restriction_wait(struct tc_call *call, const struct inode *i);

/* ---- writeback_takeover.c: these have no effect in a client without takeover state ---- */

bool writeback_is_inherited(struct takeover_mem *k); /* whether a previous daemon has used asynchronous metadata */
/* Saves the result of the next operation until its kernel request is answered. @a describes the created or linked inode, or is NULL. */
void writeback_record_result(struct tc_client *c, uint16_t type, const struct attr *a);
/* Returns true and fills in @ret if a previous daemon has already completed this operation for the current kernel request. */
bool writeback_replay_result(struct tc_client *c, uint16_t type, struct entry_res *ret);
/* Drops the saved results of the kernel request @behalf, which has been answered. */
void writeback_answered(struct tc_client *c, uint64_t behalf);
/* Adopts the previous daemon's log, delegations and saved results, and resumes sending. */
void writeback_restore(struct tc_client *c);
/* Adopts a delegation whose grant the previous daemon did not receive, and starts to return it. */
void delegation_learn(struct tc_client *c, const struct grant *g);

/* ---- delegation.c ---- */

/* Whether the delegation of @d can be used now, so that its entries may be cached and changed locally. */
bool delegation_held(struct tc_client *c, const struct inode *d);
/* Starts to use a delegation that has been granted. Above the limit on their number, the least recently used one is returned. */
void delegation_begin(struct tc_client *c, struct inode *d);
/* Records a use of a held delegation, which postpones its return. */
void delegation_used(struct tc_client *c, struct inode *d);
void delegation_end(struct tc_client *c, struct inode *d); /* Stops local changes in @d and starts to return it, if it is held. */
/* Releases all delegations and drops what is cached under them, because any of them may have been revoked. */
void delegation_end_all(struct tc_client *c);
/* Whether the grant @g carries a quota credit that a later batch may have spent. Its reply has then been overtaken (PROTOCOL 15.5). */
bool delegation_credit_spent(const struct tc_client *c, const struct grant *g);
void delegation_forget(struct tc_client *c, struct inode *d); /* Drops the delegation without telling the servers. */
/*
 * An inode is *exclusive* while no other client references it and this client holds the delegations of the directories that link to it
 * (PROTOCOL 11.7). Its links and attributes may then be changed locally. exclusive_set() marks @i, which has @nlink links, as exclusive
 * under the current delegation of @d.
 */
void exclusive_set(struct inode *i, const struct inode *d, uint32_t nlink);
void exclusive_linked(struct inode *i, const struct inode *d);   /* A local operation has given @i a name in @d. */
void exclusive_unlinked(struct inode *i, const struct inode *d); /* A local operation has removed a name of @i from @d. */
void exclusive_clear(struct inode *i);
bool inode_is_exclusive(struct tc_client *c, const struct inode *i);
