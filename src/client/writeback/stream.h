/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Names written behind (PROTOCOL section 11): changes that this client has answered itself go to the metadata group as one
 * stream, in order, many to an entry. stream.c has the stream, own.c the directories that are the client's own, lost.c what
 * becomes of operations that cannot be applied. Which operations go this way is decided in ops/here.c.
 *
 * An inode that an operation has changed bears the operation's number (inode.op), and a change above all that the group gives
 * (CHANGE_HERE), until it is settled. So nothing that the leader says of it meanwhile takes the place of what is known here.
 */
#pragma once

#include "client/inodes/inodes.h"

#define STREAM_LOG_BYTES (1u << 20)
#define STREAM_BEHIND_MAX 128u /* operations answered behind the batch under way; then callers wait (11.2) */
#define STREAM_TOUCHED 4u

#define CHANGE_HERE (UINT64_C(1) << 63)

/* One operation in the log. */
struct stream_record {
    uint32_t size;   /* of the record with its body, a multiple of 8 */
    uint32_t type;   /* as in struct stream_op; 0: none, the log goes on at its beginning */
    uint64_t number; /* from 1, over the life of the session */
    uint64_t time, ino;
    uint64_t touched[STREAM_TOUCHED]; /* inodes that it changes; 0: no more */
    uint64_t len;
    uint8_t body[]; /* encoded request */
};

/*
 * All that was answered and is not applied. This is one block of memory without pointers, which outlives the process (stream_kept.c).
 * The next one sends the batch under way again ([from, sent), number n + 1: the group applies it once), then the rest. Positions only
 * grow; a record is valid once `to` is behind it, and `to` is written last.
 */
struct stream_log {
    uint64_t under_way;      /* number of the batch sent last */
    uint64_t n;              /* batches that were answered */
    uint64_t from, sent, to; /* positions in bytes, modulo its size */
    uint64_t next;           /* number of the next operation */
    struct {
        uint64_t next, end;
    } inos[2]; /* numbers for new inodes; the second range follows the first */
    uint8_t bytes[STREAM_LOG_BYTES];
};

struct kept_change;

struct stream {
    struct tc_client *c;
    struct stream_log *log;
    bool kept;  /* the log outlives the process */
    bool again; /* another process has sent the batch under way */
    struct kept_change **changes; /* stream_kept.c: answered here, and the caller has not heard yet */
    unsigned n_changes, cap_changes;
    bool inflight; /* a batch is under way; @ops are its operations */
    uint64_t session; /* as it was sent under */
    uint32_t incarnation;
    unsigned n_sent, n_behind;
    struct stream_op ops[STREAM_OPS_MAX];
    bool want_inos;
    uint64_t refused_at; /* env_now() when the group did not know the stream; 0: it does, or was not asked */
    uint64_t losses; /* changes that were answered, and not applied */
    bool tell; /* that operations were lost, by a batch with none if need be */
    struct env_task task;
    struct env_timer timer; /* the next batch may wait for company until then */
    uint64_t sent_at;
    uint64_t first_at; /* env_now() when the first operation of the next batch was answered */
    uint64_t set_at;  /* position of the last operation, if it has set attributes: */
    struct setattr_req set;
    uint64_t awaited; /* somebody waits until this operation is settled */
    uint64_t written; /* the last file that was written before its making was settled ... */
    bool synced;      /* ... and whether it was synced since */
    struct waitq room_wq, settled_wq;
    struct inode *own;    /* directories whose D is held, least recently used first */
    unsigned n_own;
    struct inode *ending; /* whose END has still to be put into the stream */
    struct env_timer own_timer;
    uint64_t claimed_at; /* env_now() when one of a directory that was there was granted last */
    uint64_t removed_at; /* the same, when a program that goes through a directory removed one in it */
};

/* ---- stream.c ---- */

void stream_init(struct tc_client *c); /* names are written behind */
void stream_fini(struct tc_client *c);
/* Are names to be written behind from now on? */
bool stream_wanted(const struct tc_client *c);
/* May anything be answered here now? */
bool stream_ready(struct tc_client *c);
/* True: too much is answered and not applied; the call waits. */
bool stream_full(struct tc_call *call);
/* A number for an inode to be made; 0: there is none yet. */
uint64_t stream_ino(struct tc_client *c);
/* The number of the next operation. */
uint64_t stream_next(const struct tc_client *c);
/* That @req will have: attributes that are set one after the other, before they leave, are one operation. */
uint64_t stream_next_set(const struct tc_client *c, const struct setattr_req *req);
/* An operation was answered: @req, of @schema, is encoded. @touched: STREAM_TOUCHED of them. */
void stream_append(struct tc_client *c, uint32_t type, uint64_t time, uint64_t ino, const uint64_t *touched,
                   const struct wire_schema *schema, const void *req);
/* An operation on @i is answered and not settled. */
static inline bool stream_pending(const struct tc_client *c, const struct inode *i)
{
    return i->op > c->link.settled;
}
/* True: the call waits until operation @op is settled. */
bool stream_wait(struct tc_call *call, uint64_t op);
bool stream_idle(const struct tc_client *c); /* nothing is answered and not settled */
uint64_t stream_after(struct tc_client *c, uint16_t type, const void *req); /* as link_owner.after */
/* @change of something that is known here, to be compared with one that the leader tells. */
uint64_t stream_change(const struct tc_client *c, uint64_t change);
void stream_kick(struct tc_client *c);
void stream_hurry(struct tc_client *c); /* somebody waits for all that is answered by now */
/* @i is written, or synced. Who has synced his last new file will sync the next: its making leaves with its first write. */
void stream_file_written(struct tc_client *c, const struct inode *i);
void stream_file_synced(struct tc_client *c, const struct inode *i);
void stream_session_ended(struct tc_client *c); /* what was not applied is lost */
/* The record at @*at or behind it, which is before @to; NULL: none. */
struct stream_record *stream_record_next(const struct stream *s, uint64_t *at, uint64_t to);

/* ---- stream_kept.c: all but the log do nothing where nothing outlives the process ---- */

bool stream_is_left(struct keep *k); /* has another process written names behind? */
struct stream_log *stream_log_open(struct tc_client *c, bool *ret_kept);
void stream_log_set(uint64_t *word, uint64_t to); /* behind all that was written before */
/* The next operation is answered on behalf of a caller's request; @a: of what it made or linked, or NULL. */
void stream_note_change(struct tc_client *c, uint16_t type, const struct attr *a);
/* True: another process has done this on behalf of the same request. */
bool stream_was_changed(struct tc_client *c, uint16_t type, struct entry_res *ret);
void stream_answered(struct tc_client *c, uint64_t behalf);
void stream_changes_over(struct tc_client *c); /* the session is, and with it what was not settled */
void stream_restore(struct tc_client *c);
void own_keep(struct tc_client *c, struct inode *d);
void own_unkeep(struct tc_client *c, struct inode *d);
/* D was granted, and the process that had asked for it did not hear. */
void own_learn(struct tc_client *c, const struct grant *g);

/* ---- own.c ---- */

void own_init(struct tc_client *c);
void own_fini(struct tc_client *c);
/* Is D of @d held, and may its names be changed and cached? */
bool own_held(struct tc_client *c, const struct inode *d);
void own_begin(struct tc_client *c, struct inode *d);
void own_used(struct tc_client *c, struct inode *d);
void own_end(struct tc_client *c, struct inode *d);    /* nothing is changed here from now on */
void own_end_all(struct tc_client *c);                 /* something was taken, which is not known */
void own_said(struct tc_client *c, struct inode *d);   /* its END is in the stream */
bool own_put_ends(struct tc_client *c);                /* END of those that wait for room; true: there was one */
void own_ended(struct tc_client *c, struct inode *d, const struct stream_res *res); /* it is applied */
void own_forget(struct tc_client *c, struct inode *d); /* the session is over */
/* @i, which has @nlink names, is in @d, and nobody else refers to it while that is our own. */
void own_sole(struct inode *i, const struct inode *d, uint32_t nlink);
void own_linked(struct inode *i, const struct inode *d);   /* it got a name there, by our own hand */
void own_unlinked(struct inode *i, const struct inode *d); /* and lost one */
void own_not_sole(struct inode *i);
bool own_is_sole(struct tc_client *c, const struct inode *i);

/* ---- lost.c ---- */

/* Operations from @from on will not be applied; @status: of the first. */
void stream_lose(struct tc_client *c, uint64_t from, int status);
