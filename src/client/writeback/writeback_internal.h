/* SPDX-License-Identifier: Apache-2.0 */
/* The state of metadata write-back. Code outside this folder uses the functions of writeback.h. */
#pragma once

#include "client/writeback/writeback.h"

#define WRITEBACK_LOG_BYTES (1u << 20)

/* One operation in the log. */
struct writeback_record {
    uint32_t size;   /* of the record with its body, a multiple of 8 */
    uint32_t type;   /* as in struct stream_op; 0: none, the log goes on at its beginning */
    uint64_t number; /* from 1, over the life of the session */
    uint64_t time, ino;
    uint64_t touched[WRITEBACK_TOUCHED]; /* inodes that it changes; 0: no more */
    uint64_t len;
    uint8_t body[]; /* encoded request */
};

/*
 * All that was answered and is not applied. This is one block of memory without pointers, which outlives the process.
 * The next one sends the batch under way again ([from, sent), number n + 1: the group applies it once), then the rest. Positions only
 * grow; a record is valid once `to` is behind it, and `to` is written last.
 */
struct writeback_log {
    uint64_t under_way;      /* number of the batch sent last */
    uint64_t n;              /* batches that were answered */
    uint64_t from, sent, to; /* positions in bytes, modulo its size */
    uint64_t next;           /* number of the next operation */
    struct {
        uint64_t next, end;
    } inos[2]; /* numbers for new inodes; the second range follows the first */
    uint8_t bytes[WRITEBACK_LOG_BYTES];
};

struct writeback {
    struct tc_client *c;
    struct writeback_log *log;
    bool kept;  /* the log outlives the process */
    bool again; /* another process has sent the batch under way */
    struct kept_change **changes; /* writeback_takeover.c: answered here, and the caller has not heard yet */
    unsigned n_changes, cap_changes;
    bool inflight; /* a batch is under way; @ops are its operations */
    uint64_t session; /* as it was sent under */
    uint32_t incarnation;
    unsigned n_behind;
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
    struct turn *turns; /* delegation_turns.c */
    uint64_t spent_index; /* the entry of this session's last batch that used a closed credit */
    uint64_t claimed_at; /* env_now() when one of a directory that was there was granted last */
    uint64_t removed_at; /* the same, when a program that goes through a directory removed one in it */
};

void writeback_kick(struct tc_client *c);
/* The record at @*at or behind it, which is before @to; NULL: none. */
struct writeback_record *writeback_record_next(const struct writeback *s, uint64_t *at, uint64_t to);
/* Operations from @from on will not be applied; @status: of the first. */
void writeback_lose(struct tc_client *c, uint64_t from, int status);

struct writeback_log *writeback_log_open(struct tc_client *c, bool *ret_kept);
void writeback_expire_results(struct tc_client *c); /* the session is, and with it what was not settled */
void delegation_record_add(struct tc_client *c, struct inode *d);
void delegation_record_drop(struct tc_client *c, struct inode *d);

void delegation_sweep(struct env_timer *t);
void delegation_end_logged(struct tc_client *c, struct inode *d);   /* its END is in the stream */
void delegation_end_credited(struct tc_client *c, uint64_t index); /* the batch in that entry has used a closed credit */
void delegation_log_ends(struct tc_client *c);                /* END of those that wait for room */
void delegation_ended(struct tc_client *c, struct inode *d, const struct stream_res *res); /* it is applied */
