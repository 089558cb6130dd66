/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The data structures of asynchronous metadata: the write-back log and the client's state for sending it and for its directory delegations
 * (`own`). The functions that the folder's files share follow. Only the files of this folder include this header; other code uses
 * writeback.h, which also defines the terms.
 */
#pragma once

#include "client/writeback/writeback.h"
#include "namespace/rules.h"

#define WRITEBACK_LOG_BYTES (1u << 20)
#define DELEGATION_CHANGES_MANY 3u  /* changes in one directory that make its delegation worthwhile */
#define DELEGATION_LISTED_MAX 1000u /* A larger directory is not listed when it is delegated. */

/*
 * The last element of `touched` in a SETATTR of anything but a directory, because the daemon that takes over does not know file types.
 * Older daemons stop at the zeros before it.
 */
#define TOUCHED_NO_DIRECTORY UINT64_MAX

/* One operation in the log. */
struct writeback_record {
    uint32_t size;   /* in bytes, including the body; a multiple of 8 */
    uint32_t type;   /* as in struct stream_op; 0 marks padding, or a record that was lost or merged into the next one */
    uint64_t number; /* counts from 1 in each session */
    uint64_t time, ino; /* as in struct stream_op */
    uint64_t touched[WRITEBACK_TOUCHED]; /* the inodes that it changes, padded with zeros */
    uint64_t len; /* of the body, in bytes */
    uint8_t body[]; /* encoded request */
};

/*
 * A ring buffer of the pending operations. It is in the takeover state, the shared memory from which the next FUSE daemon continues, so it
 * contains no pointers and its layout must not change. The next daemon resends the batch in flight (the bytes [from, sent), as batch n + 1,
 * which the servers apply only once) and then the rest. Positions only grow. A record becomes valid when `to` moves past it, so `to` is
 * written last.
 */
struct writeback_log {
    uint64_t under_way;      /* number of the batch sent last */
    uint64_t n;              /* number of batches that the leader has answered */
    uint64_t from, sent, to; /* byte positions, which are taken modulo the size of the buffer */
    uint64_t next;           /* number of the next operation */
    struct {
        uint64_t next, end;
    } inos[2]; /* numbers for new inodes; the second range follows the first */
    uint8_t bytes[WRITEBACK_LOG_BYTES];
};

/* The losses that the leader records in an event. */
struct loss_report {
    uint64_t n;
    struct lost_op ops[STREAM_LOST_MAX]; /* Their names get their addresses when they are sent. */
    char names[STREAM_LOST_MAX][NAME_LEN_MAX];
};

struct writeback { // NOLINT(clang-analyzer-optin.performance.Padding): there is one per client, and its members are grouped by topic
    struct tc_client *c;
    struct writeback_log *log;
    bool kept;                    /* The log is in the takeover state, and not on the heap. */
    bool again;                   /* The previous daemon had a batch in flight, which must be resent unchanged. */
    struct kept_change **changes; /* saved results whose kernel requests are still unanswered */
    unsigned n_changes, cap_changes;
    bool inflight; /* A batch is in flight, and @ops holds its operations. */
    uint64_t session; /* the session under which that batch was sent */
    uint32_t incarnation; /* that session's incarnation at the time */
    unsigned n_behind; /* operations that have not been sent yet */
    struct stream_op ops[STREAM_OPS_MAX];
    bool want_inos; /* The next batch asks for another range of inode numbers. */
    uint64_t refused_at; /* when the servers last rejected a whole batch, as older ones do; 0 if they never have */
    uint64_t losses; /* operations that were acknowledged but not applied */
    uint64_t breaks; /* how often that has happened, other than in a tree that this client no longer owns */
    struct pending_loss lost; /* The next fsync reports this. */
    unsigned n_lost_dirs;     /* directories that have yet to report a loss */
    uint32_t resend_incarnation; /* in which the leader last handed an operation back for resending */
    uint64_t reacquire_until;    /* Until then, such operations wait for the write leases of their files. */
    uint64_t doubt_to; /* The operations below this number may rely on a lease that was revoked. */
    uint64_t lost_to; /* the number of the next operation when the last loss became known */
    struct loss_report report, reported; /* for the next batch, and in the one in flight */
    uint64_t directory_restricted_by; /* restrictions.c: the last such operation on any directory */
    bool directory_exposed;           /* One of those has just been lost. */
    uint64_t asks; /* changes that were sent to the leader instead */
    bool tell; /* The leader must be told of a loss, with an empty batch if necessary. */
    struct env_task task; /* sends the next batch */
    struct env_timer timer; /* ends the batching delay */
    uint64_t sent_at; /* when the last batch was sent */
    uint64_t round_ns; /* how long the last batch took */
    uint64_t first_epoch; /* of every file that this session creates; 0 until a reply has stated it */
    uint64_t first_at; /* when the first operation of the next batch was acknowledged */
    uint64_t set_at;   /* position of the last record; if that is a SETATTR, @set is its request */
    struct setattr_req set;
    uint64_t awaited; /* A caller waits for this operation, so batches up to it are not delayed. */
    uint64_t written; /* the last file that was written while its create was pending */
    bool synced;      /* whether that file has been synced since */
    struct waitq room_wq, settled_wq; /* calls that wait for space in the log, and for an operation to be settled */
    struct inode *own; /* delegated directories, least recently used first */
    unsigned n_own;
    struct inode *ending; /* directories whose END operation, which returns the delegation, is not in the log yet */
    struct env_timer own_timer; /* releases idle delegations */
    struct turn *turns; /* the state of directories at which clients take turns (delegation_turns.c) */
    uint64_t spent_index; /* Raft index of this session's last batch that used a closed quota credit */
    uint64_t claimed_at; /* when the delegation of an existing directory was last granted */
    struct bulk_change bulk;
};

/* Schedules the next batch, unless one is in flight. The batching delay still applies. */
void writeback_kick(struct tc_client *c);
/* Returns the first record in [*@at, @to) that is not padding, and moves *@at to it. Returns NULL if there is none. */
struct writeback_record *writeback_record_next(const struct writeback *s, uint64_t *at, uint64_t to);
/* Reports the operations from the byte position @from onwards as lost (lost_ops.c). @status is the error of the first. */
void writeback_lose(struct tc_client *c, uint64_t from, int status);
/* The same for the operation at @from and those that depend on it, and turns the latter into padding. */
void writeback_lose_dependents(struct tc_client *c, uint64_t from, int status);
void writeback_report_losses(struct writeback *s, struct stream_req *req); /* Adds the losses that are due for an event to @req. */
void writeback_skip(struct tc_client *c, const struct writeback_record *r); /* Reports @r alone (PROTOCOL 22.2). */

/* Finds or creates the log in the takeover state. If that is impossible, *@ret_kept is false and the caller must free the result. */
struct writeback_log *writeback_log_open(struct tc_client *c, bool *ret_kept);
void writeback_expire_results(struct tc_client *c); /* At the end of a session, drops the saved results of pending operations. */
/* These set and clear @loss along with its takeover record. @dir is its directory, or 0. loss_take() returns whether it was set. */
void loss_set(struct tc_client *c, struct pending_loss *loss, uint64_t dir);
bool loss_take(struct tc_client *c, struct pending_loss *loss);
/* These add and remove the takeover record of a delegation. */
void delegation_record_add(struct tc_client *c, struct inode *d);
void delegation_record_drop(struct tc_client *c, struct inode *d);

bool delegation_may_request(struct tc_client *c, const struct inode *d);
/* Requests a delegation for a bulk change (bulk_change.c). Its listing is cached for the program. */
void delegation_request_brief(struct tc_client *c, struct inode *d);

/* The timer callback that releases idle delegations. */
void delegation_sweep(struct env_timer *t);
/* The cached directory that contains @i, which may be outdated. It is NULL for a file with several links. */
struct inode *delegation_parent(struct tc_client *c, const struct inode *i);
void delegation_make_brief(struct tc_client *c, struct inode *d); /* This may end the delegation at once. */
void delegation_end_logged(struct tc_client *c, struct inode *d); /* The END operation for @d is in the log. */
/* Releases all delegations with a quota credit, because the batch at the Raft index @index has used a closed one. */
void delegation_end_credited(struct tc_client *c, uint64_t index);
void delegation_log_ends(struct tc_client *c); /* Appends END operations, as far as the log has space. */
void delegation_ended(struct tc_client *c, struct inode *d, const struct stream_res *res); /* The END operation has been applied. */

/* ---- restrictions.c ---- */

bool restricts_access(const struct attr *a, const struct setattr_req *req);
void restriction_logged(struct tc_client *c, struct inode *i, uint64_t op);
/* The descriptors that can write @i fail. Those below it fail in restrictions_enforce(), which must follow in the same step. */
void restriction_lost(struct tc_client *c, struct inode *i);
void restrictions_enforce(struct tc_client *c);
