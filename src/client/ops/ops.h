/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the operations share (call.h). They are the top layer: nothing below includes this.
 */
#pragma once

#include "client/inodes/inodes.h"

/* It is about @i, for its life. */
void call_pin(struct tc_call *call, struct inode *i);
/* It comes through @f, and is about its inode. */
void call_file(struct tc_call *call, struct tc_file *f);
/* Its file and its inode are released: part of every fini. */
void call_unpin(struct tc_call *call);

/* An operation that tells of an inode: it embeds this first. */
struct entry_call {
    struct tc_call call;
    char *name;            /* its name in the directory call.ino; NULL: it was not asked for by name */
    bool refers;           /* the caller refers to the inode from the answer on */
    struct tc_entry entry; /* the result */
    uint64_t own_count;    /* of the directory, when the leader was asked */
};

/* @name is copied; the caller refers to what it finds by it. NULL: it asks about @i itself. */
void entry_init(struct entry_call *e, tc_entry_fn *fn, struct inode *i, const char *name);
void entry_finish(struct entry_call *e, struct inode *i); /* with @i as its result */
void entry_answer(struct tc_call *call, int status);
void entry_fini(struct tc_call *call);
/* Take the attributes and the grant of an answer, those of the inode and those of the directory @d. @own: our own change made
 * them. Returns the inode, or NULL if the answer has none; whether the directory's may be cached. */
struct inode *take_entry(struct tc_client *c, struct rpc *r, const struct entry_res *e, bool own);
bool take_dir(struct tc_client *c, struct rpc *r, struct inode *d, const struct entry_res *e, bool own);

/* An operation whose result the leader has as bytes: the target of a link, an extended attribute or the list of them. */
struct bytes_call {
    struct tc_call call;
    char *name;        /* of the attribute, or NULL */
    struct buf *bytes; /* the result; NULL: empty */
};

/* Ask for them; the answer ends the call. */
#define bytes_call_ask(call, type, req_type, req) bytes_call_send(call, type, &req_type##_schema, req, sizeof(struct req_type))
void bytes_call_send(struct tc_call *call, uint16_t type, const struct wire_schema *req_schema, const void *req, size_t size);
void bytes_call_answer(struct tc_call *call, int status);
void bytes_call_fini(struct tc_call *call);

/* ---- size_reservation.c ---- */

struct reservation_wait { /* of a call that makes its file larger. Zero-initialised */
    struct env_timer timer;
    struct tc_call *call;
    bool asked;
    bool raised;              /* reservation_reply_waits() has seen that there is room */
    uint64_t epoch, refusals; /* of X when it was */
    uint64_t pause, until;    /* then it is EDQUOT; 0: nobody has refused yet */
};
/* The file of @call is to be @end large, and X is held. True: the call waits for that, or has ended with DQUOT. */
bool reservation_waits(struct tc_call *call, struct reservation_wait *w, uint64_t end);
bool reservation_covers(const struct tc_client *c, const struct inode *i, uint64_t end); /* may it be that large without asking? */
/* The length of a write, which is less than @len if the quota has room for only a part of it. */
size_t reservation_partial_len(const struct inode *i, struct reservation_wait *w, uint64_t off, size_t len);
/* A call that is a writer only while reservation_waits() asks begins each tick with this. The result is that of reservation_waits(). */
bool reservation_reply_waits(struct tc_call *call, struct reservation_wait *w, uint64_t end);
void reservation_wait_end(struct tc_client *c, struct reservation_wait *w); /* part of its fini */

/* ---- takeover.c ---- */

/* Before the session begins: what another process had open, and had given out. */
void takeover_begin(struct tc_client *c);
/* The session is valid, or there is none: what is left of the other process, then the caller is told. */
void takeover_session_ready(void *arg, int status);
/* The locks as they are now. @maybe: asked for, and the answer is not known. */
void takeover_save_locks(struct tc_client *c, struct inode *i, const struct lock_table *own, const struct lock_table *maybe, bool local);
void takeover_file_closed(struct tc_client *c, struct tc_file *f);
void takeover_fini(struct tc_client *c); /* records stay */

/* ---- local_ops.c ---- */

/* A change of names or attributes. @done has its answer, in this turn if all that it concerns is ours; else the leader's. @req may be
 * changed. */
void change_submit(struct tc_client *c, uint16_t type, const struct wire_schema *schema, void *req, size_t size, rpc_done_fn *done,
                   void *arg);
#define CHANGE(c, type, req_type, req, done, arg) change_submit(c, type, &req_type##_schema, req, sizeof(struct req_type), done, arg)
/* The same; the leader is asked in any case. */
void change_ask(struct tc_client *c, uint16_t type, const struct wire_schema *schema, const void *req, size_t size, rpc_done_fn *done,
                void *arg);
#define CHANGE_ASK(c, type, req_type, req, done, arg) change_ask(c, type, &req_type##_schema, req, sizeof(struct req_type), done, arg)
/* Before a change of names in @d, and @d2 (or NULL). True: the call waits, or has failed. */
bool change_waits(struct tc_call *call, struct inode *d, struct inode *d2);

/* ---- delegation_request.c ---- */

/* The leader has changed names in @d for us: is it worth to ask for D? */
void delegation_consider(struct tc_client *c, struct inode *d);
/* Before a change of names in @d. True: the call waits for D, which is under way. */
bool delegation_wait(struct tc_call *call, struct inode *d);
/* A directory in @d was removed; a program reads @d from its beginning. Is a tree being removed? */
void delegation_hint_rmdir(struct tc_client *c, struct inode *d);
void delegation_hint_readdir(struct tc_client *c, struct inode *d);
void delegation_requests_drop(struct tc_client *c); /* the link is closed: nothing will answer */

/* ---- readdir.c ---- */

/* Take what a listing says of names and inodes in @d; it was asked for when dir.mutations and own_count were these. @before: the
 * cookie that it begins behind. Returns: whether its names may be kept. */
bool listing_take(struct rpc *r, struct inode *d, const struct readdir_res *rd, uint64_t mutations, uint64_t own_count, uint64_t before);
/* Keep such a listing as the first page of @d, unless there are pages. */
void listing_keep(struct inode *d, const struct readdir_res *rd);

/* ---- batch_lookup.c ---- */

/* The leader has to be asked what @name of @d is. True: it is asked for many, and the call waits. */
bool batch_lookup_wait(struct tc_call *call, struct inode *d, const char *name);
/* The same before a change of @name, which is made here only if its inode is sole. */
bool batch_lookup_wait_exclusive(struct tc_call *call, struct inode *d, const char *name);

/* ---- safe_replace.c ---- */

/* What @name of @from is, if it may take a file's place as @new_name of @to and has to be written out before. */
struct inode *replace_needs_flush(struct tc_client *c, struct inode *from, const char *name, struct inode *to, const char *new_name);
/* That has ended with @status. Returns the error that forbids the rename, or 0. */
int replace_flushed(struct tc_client *c, uint64_t ino, int status);

/* ---- setattr.c ---- */

/* Before its first changed byte a file loses its capabilities: the state of that within an operation. */
struct caps_check {
    struct tc_call *call;
    uint64_t change; /* of the attributes as they were looked for */
    bool seen;       /* they are gone */
};

/* True: under way, and @call is ticked again. */
bool caps_drop(struct tc_call *call, struct caps_check *caps);

struct setattr_call {
    struct entry_call e;
    struct setattr_req set;
    bool sent;
    bool to_open; /* a truncate that is part of an open */
    bool crowded; /* the horizon was full: X, and room in it, first */
    uint64_t epoch;     /* of the X under which a truncate was sent; 0: none was held */
    uint64_t own_mtime; /* as set here under X from the sending on; 0: it was not */
    struct caps_check caps;
    uint64_t saved;     /* the epoch whose content was written out for the trash; 0: none */
    bool ended_x;       /* X was ended first, to fence writes that had failed */
    bool grows; /* a quota has no room for that at once: X, and reach, first */
    struct reservation_wait reach;
};

void truncate_to_open(struct tc_client *c, uint64_t ino, tc_entry_fn *fn, void *arg);
/* A truncate that need not be told yet, or may not before one that was not (safe_replace.c): true if that was all, or the call waits. */
bool truncate_defer(struct setattr_call *s);
/* Before a cut to nothing: what the trash is to keep is written out and committed (safe_replace.c). True: the call waits. */
bool truncate_flush_version(struct setattr_call *s);
/* After truncate_flush_version(): the servers do not have the content that is truncated, or no space for it, and must keep no version. */
bool truncate_skips_version(const struct setattr_call *s);
/* Commits a held truncate of the file @name in @dir before that name changes. True: @call waits. */
bool truncate_commit_name(struct tc_call *call, struct inode *dir, const char *name);
bool truncate_commit_link(struct tc_call *call, struct inode *file); /* the same for a file that gets another name */
/* Commits the truncates that were held at the time @began, so that the trash has their versions. True: @call waits. */
bool truncate_commit_all(struct tc_call *call, uint64_t began);
/* @f is closed for the last time: what is new leaves (safe_replace.c). */
void truncate_on_close(struct tc_client *c, const struct tc_file *f);

/* ---- file.c ---- */

struct tc_file *file_ref(struct tc_file *f);
void file_unref(struct tc_client *c, struct tc_file *f);
/* The error to report, once. */
int file_error(struct tc_file *f);

/* ---- snapshot.c ---- */

bool snapshots_named(const struct entry_call *l); /* the name looked up, which is not there, is that of the snapshots */
void snapshots_look(struct entry_call *l);        /* it is found in their directory, then */

/* ---- sync.c ---- */

enum sync_stage {
    SYNC_NONE,    /* not asked for yet */
    SYNC_START,   /* what is here has to be sent */
    SYNC_FLIGHTS, /* and to land, with its size */
    SYNC_SESSION, /* the session must be valid after that */
};

/* An fsync within an operation. */
struct syncing {
    enum sync_stage stage;
    uint64_t losses; /* inode.losses when it began */
    uint64_t epoch, seq, size; /* of X, when all was sent */
    uint64_t op; /* the last one on the file that was answered here when it began */
};

/* True: the call waits. False: everything as of the first step is durable, or *ret_status says what failed. */
bool sync_step(struct tc_call *call, struct syncing *s, int *ret_status);
/* As fsync, of all that is here of @i, whoever wrote it; nobody's error is reported by it. */
struct tc_call *inode_sync(struct tc_client *c, struct inode *i, tc_status_fn *fn, void *arg);

/* ---- seek.c ---- */

void soughts_drop(struct tc_client *c); /* the engine is closed */

/* ---- locks.c, lock_state.c, lock_handoff.c ---- */

struct lock_handoff {
    uint64_t contended_until; /* another client has recently wanted these locks, or made us wait */
    struct lease_hold hold;   /* of L, whose operations are the critical sections */
    uint64_t section_began;   /* when the first of the present locks was asked for; 0: there is none */
    uint64_t wanted_at;       /* when the leader asked for L; 0: it has not */
    uint8_t wanted_type;      /* of the lock that another client waits for; LOCK_UNLOCK: none is known */
    bool writes;              /* the file was written under the last exclusive lock */
    struct env_timer timer;
};

struct lock_state { /* of an inode, which it pins; exists while it is not empty */
    struct inode *ino;
    struct lock_table own;
    struct lock_table maybe;  /* another process had asked for these, and did not hear the answer: the leader may have them */
    struct lock_call *asking; /* its request for a lock is under way */
    bool local;    /* L is held */
    bool busy;     /* a request is under way */
    bool saves;    /* ... or follows when the file is written out */
    bool recalled; /* L is to end */
    bool undecided; /* busy with a request of the previous process, which the leader may still carry out */
    bool owes;     /* under L an exclusive lock was given up before what it guarded was saved */
    struct waitq turn;    /* until what is under way is done */
    struct waitq blocked; /* until another lock may have gone */
    struct lock_item *sent; /* what a LOCK_END under way says */
    struct env_timer timer; /* to give back what is not used */
    struct env_timer poll;  /* for the blocked calls to look again */
    struct lock_handoff handoff;
};

extern const struct lock_hooks lock_hooks;
void locks_noticed(struct tc_client *c, const struct lock_notice *m);
void locks_release(struct tc_client *c, struct tc_file *f); /* the caller closes it for the last time */
void locks_decided(struct tc_client *c); /* the requests of the previous process can no longer take effect */
/* Another process had set @own, under L if @local, and had asked for @maybe. */
void locks_resume(struct tc_client *c, struct inode *i, const struct lock_table *own, const struct lock_table *maybe, bool local);

/* ---- space.c ---- */

bool space_is_awaited(const struct tc_call *call); /* It is a tc_check_space() that will ask again. */
