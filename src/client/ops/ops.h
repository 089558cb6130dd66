/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Internal declarations that the client's filesystem operations share: common kinds of call (call.h), and the steps that several operations
 * have in common. Those steps include caching replies, reserving a file's size under a quota, submitting namespace changes, requesting
 * directory delegations, truncating and syncing. The header also has the state of file locks, and the entry points of a daemon takeover.
 * The operations are the top layer of the client, so nothing below them includes this header.
 *
 * Unless its comment says otherwise, a function that takes a call and returns true has queued or finished that call. The operation's step
 * function (its *tick*) must then return, and calls the function again when it is woken.
 */
#pragma once

#include "client/writeback/writeback.h"

/* Sets call->ino, and pins that inode for the life of the call. */
void call_pin(struct tc_call *call, struct inode *i);
/* Sets call->file, with a reference, and call->ino. */
void call_file(struct tc_call *call, struct tc_file *f);
/* Releases the call's file and inode. Every call_kind.fini of such a call must include this. */
void call_unpin(struct tc_call *call);

/* The first member of an operation that returns an inode's attributes. */
struct entry_call {
    struct tc_call call;
    char *name;            /* its name in the directory call.ino, or NULL if it was not asked for by name */
    bool refers;           /* The answer gives the caller a reference, to be dropped with tc_forget(). */
    struct tc_entry entry; /* the result */
    uint64_t own_count;    /* the directory's own_count when the request was sent */
    bool overtakes;        /* It is a lookup that did not wait for the write-back log, and ... */
    uint64_t mutations;    /* ... this was dir.mutations then. */
};

/* With a @name, which is copied, @i is the directory and the caller gets a reference to the result. Without one, the call is about @i. */
void entry_init(struct entry_call *e, tc_entry_fn *fn, struct inode *i, const char *name);
void entry_finish(struct entry_call *e, struct inode *i); /* Finishes the call with @i as its result. */
void entry_answer(struct tc_call *call, int status);
void entry_fini(struct tc_call *call);
/*
 * These cache the attributes and the grant in a reply, for its inode and for the directory @d. @own means that this client's change
 * produced them. take_entry() returns the inode, or NULL if the reply has none. take_dir() returns whether entries of @d may be cached.
 */
struct inode *take_entry(struct tc_client *c, struct rpc *r, const struct entry_res *e, bool own);
bool take_dir(struct tc_client *c, struct rpc *r, struct inode *d, const struct entry_res *e, bool own);
/* lease_take_grant() for the reply to anything but a truncate. */
bool take_grant(struct tc_client *c, struct inode *i, const struct rpc *r, const struct entry_res *e);

/* An operation that fetches bytes from the leader: a symlink's target, an extended attribute, or the list of those attributes. */
struct bytes_call {
    struct tc_call call;
    char *name;        /* of the attribute, or NULL */
    struct buf *bytes; /* the result; NULL: empty */
    bool for_kernel;
};

/* Finishes the call and returns true if the cached extras of its inode (namespace/extras.h) tell the value of @name, or its absence. */
bool bytes_call_cached(struct tc_call *call, const char *name);
/* Whether the attributes that are known of @i allow that it has file capabilities. */
bool may_have_capabilities(const struct inode *i);
/* Sends the request, whose reply finishes the call. */
#define bytes_call_ask(call, type, req_type, req) bytes_call_send(call, type, &req_type##_schema, req, sizeof(struct req_type))
void bytes_call_send(struct tc_call *call, uint16_t type, const struct wire_schema *req_schema, const void *req, size_t size);
void bytes_call_answer(struct tc_call *call, int status);
void bytes_call_fini(struct tc_call *call);

/* ---- size_reservation.c ---- */

struct reservation_wait { /* the state of a call that extends its file, initially zero */
    struct env_timer timer;
    struct tc_call *call;
    bool asked;
    bool raised;              /* reservation_reply_waits() has seen that the reservation suffices. */
    uint64_t epoch, refusals; /* the lease's epoch and count of refusals when the call asked */
    uint64_t pause, until;    /* the current pause, and when the call fails with EDQUOT; 0 before the first refusal */
};
/* Reserves a size of @end for the call's file, whose write lease is held. Returns true if the call waits or has failed with DQUOT. */
bool reservation_waits(struct tc_call *call, struct reservation_wait *w, uint64_t end);
bool reservation_covers(const struct tc_client *c, const struct inode *i, uint64_t end); /* whether @i may grow to @end without asking */
/* The length of a write, which is less than @len if the quota has room for only a part of it. */
size_t reservation_partial_len(const struct inode *i, struct reservation_wait *w, uint64_t off, size_t len);
/* A call that is a writer only while reservation_waits() asks begins each tick with this. The result is that of reservation_waits(). */
bool reservation_reply_waits(struct tc_call *call, struct reservation_wait *w, uint64_t end);
void reservation_wait_end(struct tc_client *c, struct reservation_wait *w); /* part of its fini */

/* ---- takeover.c ---- */

/* Restores the previous process's open files, leases, write-back log and locks. Call it before the session starts. */
void takeover_begin(struct tc_client *c);
/* The link's ready callback. It completes the takeover, if there is one, and then calls the owner's ready callback. */
void takeover_session_ready(void *arg, int status);
/*
 * Records the locks of @i. @maybe has those that were requested with an unknown outcome, and @local says that the lock delegation is held.
 */
void takeover_save_locks(struct tc_client *c, struct inode *i, const struct lock_table *own, const struct lock_table *maybe, bool local);
void takeover_file_closed(struct tc_client *c, struct tc_file *f);
void takeover_fini(struct tc_client *c); /* The records remain for the next process. */

/* ---- local_ops.c ---- */

/*
 * Submits a change of directory entries or attributes. If it can be completed locally, @done is called before this returns. Otherwise it is
 * called with the leader's reply. @req may be modified.
 */
void change_submit(struct tc_client *c, uint16_t type, const struct wire_schema *schema, void *req, size_t size, rpc_done_fn *done,
                   void *arg);
#define CHANGE(c, type, req_type, req, done, arg) change_submit(c, type, &req_type##_schema, req, sizeof(struct req_type), done, arg)
/* The same, but the request always goes to the leader. */
void change_ask(struct tc_client *c, uint16_t type, const struct wire_schema *schema, const void *req, size_t size, rpc_done_fn *done,
                void *arg);
#define CHANGE_ASK(c, type, req_type, req, done, arg) change_ask(c, type, &req_type##_schema, req, sizeof(struct req_type), done, arg)
/*
 * Call this before changing entries of @d and @d2, which may be NULL. It waits for log space or a delegation, and fails the call in a
 * snapshot or after lost operations.
 */
bool change_waits(struct tc_call *call, struct inode *d, struct inode *d2);
/* Returns true if @call, which is about to change call->ino, has failed for a loss in its directory, or waits to learn of one. */
bool loss_refuses(struct tc_call *call);
bool attr_change_waits(struct tc_call *call); /* The same before a change of the attributes or the size of call->ino. */

/* ---- delegation_request.c ---- */

/* Counts a change in @d that went through the leader, and requests the delegation if there have been enough. */
void delegation_consider(struct tc_client *c, struct inode *d);
/* Call this before changing entries of @d. Returns true if the call waits for a delegation that has been requested. */
bool delegation_wait(struct tc_call *call, struct inode *d);
void delegation_requests_drop(struct tc_client *c); /* Frees the pending requests after the link has been closed. */

/* ---- bulk_change.c ---- */

/*
 * These precede a change of the mode, owner or times of @i, and a deletion. The first returns true if the call waits, whereas a deletion
 * waits in change_waits().
 */
bool bulk_setattr_waits(struct tc_call *call, struct inode *i);
void bulk_unlink(struct tc_client *c, struct inode *d, const char *name);
/* A directory has been listed, which may show more of the tree that is being changed. */
void bulk_listed(struct tc_client *c);

/* ---- readdir.c ---- */

/*
 * Caches the entries, attributes and grants in a listing of @d. @mutations and @own_count are the directory's counters when the listing was
 * requested, and @before is the cookie after which it begins. Returns whether its entries may be cached.
 */
bool listing_take(struct rpc *r, struct inode *d, const struct readdir_res *rd, uint64_t mutations, uint64_t own_count, uint64_t before);
/* Caches such a listing as the page of @d after the cookie @start, unless @d already has that page. */
void listing_keep(struct inode *d, const struct readdir_res *rd, uint64_t start);

/* ---- batch_lookup.c ---- */

/* Call this before looking up @name at the leader. Returns true if the call waits for a batched lookup instead. */
bool batch_lookup_wait(struct tc_call *call, struct inode *d, const char *name);
/* The same before a change of @name, which can be made locally only if its inode is known to be exclusive. */
bool batch_lookup_wait_exclusive(struct tc_call *call, struct inode *d, const char *name);
bool batch_lookup_wait_inode(struct tc_call *call, struct inode *d, const struct inode *i); /* The same before a change of @i. */

/* ---- safe_replace.c ---- */

/* Returns the inode to be flushed before this rename because it may replace an existing file, or NULL if there is none. */
struct inode *replace_needs_flush(struct tc_client *c, struct inode *from, const char *name, struct inode *to, const char *new_name);
/* That flush has finished with @status. Returns the error that forbids the rename, or 0. */
int replace_flushed(struct tc_client *c, uint64_t ino, int status);

/* ---- setattr.c ---- */

/* The state of removing a file's capabilities (security.capability), which must precede the first change of its data. */
struct caps_check {
    struct tc_call *call;
    uint64_t change; /* the inode's change number when the capabilities were looked up */
    bool seen;       /* They have been removed, or there were none. */
};

/* Returns true if the removal is in progress, in which case @call is ticked again later. */
bool caps_drop(struct tc_call *call, struct caps_check *caps);

struct setattr_call {
    struct entry_call e;
    struct setattr_req set;
    bool sent;
    bool abandoned;     /* It counts in inode_recall.abandoned. */
    bool to_open;       /* a truncate that is part of an open */
    bool undoes;        /* tc_undo_write() */
    bool unseen;        /* tc_truncate_unseen(), which may turn out to be an ordinary truncation */
    struct series_position position;
    bool undo_refused;  /* It fails once the kernel's size has been raised. */
    uint64_t undo_to;   /* the size that it was asked for */
    bool crowded;       /* The truncation history was full, so the call must first get the write lease and make space in it. */
    uint64_t epoch;     /* of the write lease under which a truncate was sent; 0 if none was held */
    uint64_t own_mtime; /* an mtime that was set locally since the request was sent, or 0 */
    struct caps_check caps;
    uint64_t saved; /* the epoch whose content was flushed for the trash, or 0 */
    bool ended_x;   /* The write lease was returned first, to fence writes that had failed. */
    bool grows;     /* A quota refused the new size, so the call must first get the write lease and a reservation. */
    struct reservation_wait reach;
};

void truncate_to_open(struct tc_client *c, uint64_t ino, const uint32_t *uid, tc_entry_fn *fn, void *arg); /* @uid may be NULL */
/*
 * Completes a truncate locally if it can be deferred, or follows one that was (safe_replace.c). Returns false if it must go to the leader.
 */
bool truncate_defer(struct setattr_call *s);
/* Before a truncate to zero, flushes and commits the content that the trash is to keep as a previous version. */
bool truncate_flush_version(struct setattr_call *s);
/* After truncate_flush_version(): whether no version may be kept, because the servers lack the content or the space for it. */
bool truncate_skips_version(const struct setattr_call *s);
/* Commits a deferred truncate of the file @name in @dir before that name changes. */
bool truncate_commit_name(struct tc_call *call, struct inode *dir, const char *name);
bool truncate_commit_link(struct tc_call *call, struct inode *file); /* the same for a file that gets another name */
/* Commits the truncates that were deferred up to the time @began, so that the trash has their versions. */
bool truncate_commit_all(struct tc_call *call, uint64_t began);
/* At the last close of @f, commits its deferred truncate and starts to flush the new content. */
void truncate_on_close(struct tc_client *c, const struct tc_file *f);

/* ---- file.c ---- */

struct tc_file *file_ref(struct tc_file *f);
void file_unref(struct tc_client *c, struct tc_file *f);
/* Returns the pending error of @f and clears it. */
int file_error(struct tc_file *f);
/* Fails @call and returns true if its open file has lost a lock or buffered data. That can happen during any wait (PROTOCOL 9.3). */
bool file_refuses(struct tc_call *call);
/* The same for a change of attributes. The kernel does not say through which file that comes, so any that has lost a lock refuses it. */
bool lost_lock_refuses(struct tc_call *call);

/* ---- snapshot.c ---- */

bool snapshots_named(const struct entry_call *l); /* whether the name, which does not exist, is that of the snapshot directory */
void snapshots_look(struct entry_call *l);        /* Finishes the lookup with the snapshot directory. */

/* ---- sync.c ---- */

enum sync_stage {
    SYNC_NONE,    /* The sync has not begun. */
    SYNC_START,   /* Dirty data must be sent. */
    SYNC_FLIGHTS, /* The data and the size must reach a write quorum. */
    SYNC_SESSION, /* The session must still be valid afterwards. */
};

/* The state of an fsync that is a step of some operation. It starts zeroed. */
struct syncing {
    enum sync_stage stage;
    uint64_t losses; /* inode.losses when it began */
    uint64_t epoch, seq, size; /* of the write lease, when everything had been sent */
    struct writeback_sync log;
};

/* Returns true while the call waits. Afterwards, everything written before the first step is durable, unless *@ret_status is an error. */
bool sync_step(struct tc_call *call, struct syncing *s, int *ret_status);
/* Flushes all buffered data of @i, like fsync. It does not consume the pending error of any open file. */
struct tc_call *inode_sync(struct tc_client *c, struct inode *i, tc_status_fn *fn, void *arg);

/* ---- seek.c ---- */

void soughts_drop(struct tc_client *c); /* Frees the running seeks after the quorum engine has been closed. */

/* ---- locks.c, lock_state.c, lock_handoff.c ---- */

struct lock_handoff {
    uint64_t contended_until; /* another client has recently wanted these locks, or made us wait */
    struct lease_hold hold;   /* of the lock delegation, whose operations are the critical sections */
    uint64_t section_began;   /* when the first of the present locks was asked for; 0: there is none */
    uint64_t wanted_at;       /* when the leader asked for the lock delegation; 0 if it has not */
    uint8_t wanted_type;      /* of the lock that another client waits for; LOCK_UNLOCK: none is known */
    bool writes;              /* the file was written under the last exclusive lock */
    struct env_timer timer;
};

struct lock_state { /* The locks of one inode, which it pins. It is freed when it becomes empty. */
    struct inode *ino;
    struct lock_table own;
    struct lock_table maybe;  /* The previous process requested these without getting a reply, so the leader may have them. */
    struct lock_call *asking; /* the call whose request is in flight */
    bool local;               /* The lock delegation is held. */
    bool busy;                /* A request is in flight. */
    bool saves;               /* That request will be sent when the file has been flushed. */
    bool recalled;            /* The lock delegation must be returned. */
    bool undecided;           /* busy with a request of the previous process, which the leader may still carry out */
    bool owes;                /* An exclusive lock was released locally before the data that it protected was flushed. */
    struct waitq turn;        /* calls that wait for the request in flight */
    struct waitq blocked;     /* calls that wait for a conflicting lock */
    struct lock_item *sent;   /* the locks in the LOCK_END that is in flight */
    struct env_timer timer;   /* releases an idle delegation */
    struct env_timer poll;    /* makes the blocked calls try again */
    struct lock_handoff handoff;
};

extern const struct lock_hooks lock_hooks;
void locks_noticed(struct tc_client *c, const struct lock_notice *m);
void locks_release(struct tc_client *c, struct tc_file *f); /* Releases the locks that were set through @f, at its last close. */
/* An idle lock delegation that was kept for the sake of cached pages may no longer be needed. */
void locks_file_closed(struct inode *i);
void locks_decided(struct tc_client *c); /* the requests of the previous process can no longer take effect */
/* Restores the previous process's locks. It held @own, under the lock delegation if @local is set, and had requested @maybe. */
void locks_resume(struct tc_client *c, struct inode *i, const struct lock_table *own, const struct lock_table *maybe, bool local);

/* ---- space.c ---- */

bool space_is_awaited(const struct tc_call *call); /* It is a tc_check_space() that will ask again. */
