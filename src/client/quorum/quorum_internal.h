/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Inside of the quorum engine: stores, requests, and the parts of operations that go to one replica.
 *
 * An operation (qop) has one qitem per voter. A queued item waits in its store's list until the end of
 * the loop turn; then what goes to one store leaves as one message (a qrequest), within that store's
 * window. A reply is matched by the request's id (slot and generation); an item that left its request
 * (operation over, or resent) is NULL there, and what the reply says of it is dropped.
 *
 * Item states:
 *
 *   IDLE ──► QUEUED ──► SENT ──► ACKED
 *     ▲         │         │
 *     └─────────┴─────────┴───► FAILED (status; may be queued again by its operation's timer)
 */
#pragma once

#include <uthash.h>
#include <utlist.h>

#include "client/quorum/link_speed.h"
#include "client/quorum/quorum.h"
#include "client/quorum/round_trip.h"
#include "common/base/test_rules.h"

#define QUORUM_ITEMS_MAX (2 * PG_VOTERS_MAX)
/* One message: large enough to amortize it, small enough to keep a slow store's pipe short. */
#define QUORUM_MSG_ITEMS_MAX 256u
#define QUORUM_MSG_BYTES_MAX (4u << 20)
/* In flight to one store; beyond it items wait in the queue (their memory is the caller's budget). */
#define QUORUM_WINDOW_BYTES (32u << 20)
#define QUORUM_WINDOW_REQUESTS 128u
/* The times below are those of a local network. Timeouts for replies are extended by quorum_allowance(). */
/* A request unanswered this long is sent again (lost message, restarted store), doubling up to the maximum. */
#define QUORUM_RESEND_MIN (1 * NS_PER_S)
#define QUORUM_RESEND_MAX (8 * NS_PER_S)
/* After W, how long the rest is waited for before all_done(false). */
#define QUORUM_LAGGARD_WAIT (500 * NS_PER_MS)
/* A store that left a request unanswered this long is asked last. */
#define QUORUM_SUSPECT_AFTER (100 * NS_PER_MS)
/* A store silent this long gets one message at a time, at this distance, until it answers. */
#define QUORUM_SILENT_AFTER (1 * NS_PER_S)
#define QUORUM_PROBE_EVERY (500 * NS_PER_MS)
/* What is unanswered this long is forgotten: its window is free again. */
#define QUORUM_FORGET_AFTER (4 * NS_PER_S)
/* A store that answers nothing is asked whether it is there, so often; the leader is told when it has not said so for so long. */
#define QUORUM_PING_EVERY (2 * NS_PER_S)
#define QUORUM_MUTE_AFTER (5 * NS_PER_S)
#define QUORUM_HEDGE_MIN (2 * NS_PER_MS)
#define QUORUM_HEDGE_MAX (50 * NS_PER_MS)
/* A node that leaves a read unanswered this long is busy, and is no longer preferred for being near. */
#define QUORUM_BUSY_AFTER (200 * NS_PER_MS)
#define QUORUM_RETRY_DELAY (20 * NS_PER_MS)
#define LINK_NS_PER_BLOCK (60 * NS_PER_US) /* a link of 1 Gbit/s needs 35 */
/* Background repairs of laggards at one time; further ones are left to the next read or to recovery. */
#define QUORUM_REPAIRS_MAX 64u

enum qitem_state { QITEM_IDLE, QITEM_QUEUED, QITEM_SENT, QITEM_ACKED, QITEM_FAILED };
enum qop_kind { QOP_WRITE, QOP_READ, QOP_SEEK, QOP_DIRECT /* only of a request: the STRIPE_READ of a read */ };
enum qitem_set { QSET_C1 = 1, QSET_C2 = 2 };
/* How a write's data gets to a replica (quorum_relay.c). An item is DIRECT again once its receipt has come, or it has left its request. */
enum qitem_role { QROLE_DIRECT, QROLE_RELAY, QROLE_RECIPIENT };
enum relay_stage { RELAY_NONE, RELAY_WAITING, RELAY_TO_RELAY, RELAY_TO_RECIPIENTS };

struct qitem {
    struct qop *op;
    uint64_t store;
    enum qitem_state state;
    uint8_t set;      /* enum qitem_set bits */
    bool want_data;   /* reads */
    bool to_holder;   /* reads: it is the STRIPE_READ, which is not among the operation's items */
    bool replaces;    /* writes: it is sent with WRITE_REPLACE */
    bool up_to_date;  /* writes: the replica had the earlier writes to these blocks, and cannot have had this one */
    bool garbled;     /* reads: data in its answer did not match its checksum on arrival */
    int status;       /* FAILED: why */
    uint64_t sent_at;
    enum qitem_role role;
    uint64_t progress_at; /* the wait for its receipt counts from here */
    struct qrequest *req;
    uint32_t req_pos;
    struct qitem *prev, *next; /* in the store's queue */
};

struct qop {
    struct quorum *q;
    enum qop_kind kind;
    uint32_t pg;
    uint64_t pg_epoch;
    struct replication quorums; /* of C1 in that epoch */
    uint32_t next_w;            /* the write quorum of C2, or 0 without a transition */
    struct qitem items[QUORUM_ITEMS_MAX];
    unsigned n_items;
    struct env_timer timer;
    struct qop *prev, *next; /* all operations of the engine */
    bool blocked;            /* waits for a session or a map */
    uint64_t resend_delay;
    uint64_t started;
};

struct qwrite_op {
    struct qop op;
    struct qwrite *w;
    struct buf *payload; /* its data as it was last sent, while a replica still waits for it; or NULL */
    struct env_job sum_job;
    bool summing; /* A worker is computing the checksums, so nothing is sent yet. */
    bool repair;
    uint64_t pair_epoch, pair_seq;
    bool reported; /* done() ran */
    uint64_t reported_at;
    struct env_task done_task;
    int done_status;
    bool all;
    bool follows; /* quorum_write_follows() was called. */
    bool counted; /* The block counts are those of up-to-date replicas. */
    struct {
        enum relay_stage stage;
        struct qstore *via;     /* the relay that was chosen last */
        uint64_t receipt_at;    /* of that relay */
        uint64_t counted_bytes; /* in qrelay.unfinished_bytes */
        struct qwrite_op *prev, *next;
    } relay;
};

struct qread_op {
    struct qop op;
    struct qread *r;
    struct qblock *votes[QUORUM_ITEMS_MAX]; /* per item: count blocks, as that replica answered */
    struct buf *payloads[QUORUM_ITEMS_MAX]; /* what votes[i] points into */
    struct qblock *result;
    uint32_t unbacked; /* a bit for each item that has named a newer version and then failed to send its data */
    bool accepts_stubs, saw_stubs;
    uint64_t holder;            /* as named by the last reply with stubs */
    struct direct_read *direct; /* NULL until the result has a stub */
    bool finished;  /* result taken by r; freed by quorum_read_free */
    bool abandoned; /* the caller let go while blocks are written back: the last of those frees */
    uint64_t data_at; /* when the first answer with data came; 0: none yet */
    uint32_t data_blocks;   /* its part of quorum.blocks_reading */
    uint64_t blocks_shared; /* the most blocks that the engine was seen reading at once during this read */
    unsigned repairs_pending;
    int repair_status;
    struct env_task done_task;
    int done_status;
};

struct qseek_op {
    struct quorum *q;
    struct qseek *s;
    struct qseek_op *prev, *next; /* q->seeks */
    uint64_t map_epoch;
    struct qseek_voter *voters;   /* by store */
    uint32_t n;
    uint32_t at; /* The replica sets before this one have R votes. */
    struct env_timer timer;
    struct env_task done_task;
    int status;
};

struct node_trip {
    bool measured;
    uint32_t ms;
    uint32_t quickest_ms, samples; /* of the current measurement */
    uint64_t sampled_at;
};

struct qstore {
    uint64_t id;
    char *endpoint;
    struct quorum *q;
    struct net_port *port;
    struct qitem *write_queue, *read_queue;
    struct qrequest *requests; /* in flight, oldest first */
    uint32_t n_requests;
    uint64_t bytes_in_flight;
    uint64_t hedge_estimate; /* running p95 of answers, less the round trip, ns */
    struct node_trip trip;
    struct link_use link;
    uint64_t reached_id;  /* the newest request that is known to have reached it */
    uint64_t progress_at; /* when it last answered, or its connection moved data */
    uint64_t moved_at;    /* only the latter */
    uint64_t last_sent;
    uint64_t silent_since; /* something is unanswered since then; 0: nothing is */
    uint64_t mute_since;   /* nothing came from it since then, though it was asked; 0: it answers */
    uint64_t pinged;
    uint64_t first_ping;   /* since mute_since; if it is earlier than that, there has been none */
    uint64_t last_read_reply, slow_until; /* see qstore_time_read() */
    uint32_t read_percent;                /* moving average of the time that its reads take, relative to the time allowed */
    bool other;            /* another store listens at its address: as if it were silent for long */
    bool cannot_relay;     /* it runs an older release */
    uint64_t heard_at;     /* of its last message, receipts included */
    uint64_t overdue_at;   /* a receipt became overdue then, and nothing has come from it since; 0: none is */
    uint64_t relay_bytes;  /* on their way to it as a relay */
    uint64_t relay_turn;   /* qrelay.turns when it was last chosen */
    struct relay_path *failed_paths;
    UT_hash_handle hh;
};

struct qrequest {
    uint64_t id;
    struct qstore *store;
    enum qop_kind kind;
    uint64_t sent_at;
    uint64_t reached_at; /* the last progress before it was known to have reached its node */
    uint64_t bytes;
    bool to_relay;         /* it names recipients, and no receipt has come */
    struct qseek_op *seek; /* QOP_SEEK; NULL: it no longer cares */
    uint32_t n;
    struct qrequest *prev, *next;
    UT_hash_handle hh;
    struct {
        struct qitem *it; /* NULL: its operation no longer cares */
        bool want_data;   /* as asked: the answer's payload is laid out by it */
    } items[];
};

enum distance { DISTANCE_MACHINE, DISTANCE_ZONE, DISTANCE_FAR };

struct nearness {
    const char *zone; /* as configured, or NULL */
    struct near_node {
        uint64_t store;
        enum distance distance;
    } *nodes; /* sorted by store */
    uint32_t n_nodes;
    uint64_t map_epoch, survey_at, interval;
    bool warned; /* that no node is in the zone */
};

struct qrelay {
    struct qwrite_op *waiting, *moving; /* RELAY_WAITING, and the two stages after it */
    uint64_t window_bytes;              /* of the writes in RELAY_TO_RELAY */
    uint64_t unfinished_bytes;          /* of the writes that have no quorum yet, repairs aside */
    uint64_t turns;
    struct transits transits; /* from sending to a relay's receipt */
    struct recent_bytes pace; /* of the data that has reached relays */
    struct env_timer timer;
    uint64_t tick_at;
    bool tick_skipped;
    bool everything;
};

struct quorum {
    struct env *env;
    struct quorum_owner owner;
    uint64_t cluster_tag;
    struct qstore *stores;
    struct qrequest *by_id;
    uint64_t next_id;
    struct qop *ops;
    struct qseek_op *seeks;
    struct { /* One placement group for each distinct replica set of this map, so that a seek need not look at all groups. */
        uint64_t map_epoch;
        uint32_t *pgs;
        uint32_t n;
    } sets;
    struct qrelay relay;
    struct env_task send_task;
    struct env_timer sweep_timer;
    struct wire_arena arena;
    struct summed_reply *replies; /* reply_sums.c: those at workers */
    const struct summed_reply *summed; /* the one that is being handled, or NULL */
    uint64_t message_max;
    uint64_t payload_bytes, payload_max; /* of qwrite_op.payload */
    uint64_t repair_bytes; /* background repairs stop at two messages' worth */
    unsigned n_repairs;
    bool reads_only, no_direct_reads;
    struct nearness near;
    struct link_speed link;
    struct { /* round_trip.c */
        uint32_t ms, metadata_ms;
        bool metadata_measured;
        struct transits reads;
    } trip;
    uint64_t blocks_reading; /* by unfinished reads that want data */
    struct mount_stats *counts; /* NULL: nobody wants to know */
};

/* engine */
void qop_init(struct quorum *q, struct qop *op, enum qop_kind kind);
void qop_fini(struct qop *op);             /* leaves queues, requests and the engine's list */
bool qop_place(struct qop *op, uint64_t ino, uint32_t index); /* items from the map; false: no map yet (blocked) */
void qitem_queue(struct qitem *it);
void qitem_leave(struct qitem *it); /* queue or request: becomes IDLE */
struct qstore *quorum_store(struct quorum *q, uint64_t id);
struct qstore *quorum_connect(struct quorum *q, uint64_t id); /* NULL: it has no usable address */
bool qstore_silent(const struct qstore *s);                   /* for so long that it only gets probes */
bool qstore_window_open(const struct qstore *s);
bool qstore_suspect(const struct qstore *s, uint64_t now);
void qstore_on_message(struct qstore *s, struct buf *head, struct buf *payload);
void qstore_on_moved(struct qstore *s); /* Its connection has moved part of a large message. */
void quorum_stale_map(struct quorum *q);
void qstore_ping(struct qstore *s, uint64_t now);
/* If the request cannot be sent, its items fail and it is freed. */
void qrequest_send(struct qrequest *req, uint16_t type, const struct wire_schema *schema, const void *body, struct buf *payload);

/* Errors: those of the way there, BACKPRESSURE, UNREACHABLE. Else qseek_on_result() or qseek_on_fail() follows, or quorum_forget_seek(). */
TC_MUST_CHECK int quorum_ask_seek(struct qseek_op *o, uint64_t store, const struct chunk_seek_req *req);
void quorum_forget_seek(struct qseek_op *o);

/* Of so many voters a read needs to know the version. */
static inline unsigned quorum_votes(const struct map *m, uint64_t pg)
{
    return TC_RULE(READ_QUORUM) ? map_read_quorum(&m->pgs[pg]) : 1;
}

/* near replicas (quorum_near.c) */
enum distance quorum_distance(struct quorum *q, uint64_t store);
/* The node has answered a read with @bytes of data. */
void qstore_time_read(struct qstore *s, uint64_t sent_at, uint64_t bytes);
/* Whether the node is silent, slow or busy. Accepts NULL. */
bool qstore_overloaded(const struct qstore *s, uint64_t now);

/* The node has answered a read, with or without data (round_trip.c). */
void qstore_time_round_trip(struct qstore *s, uint64_t sent_at, uint64_t bytes);
/* The same for a reply that may have waited for other nodes, and so says nothing about its sender's distance. */
void quorum_time_transit(struct quorum *q, uint64_t sent_at, uint64_t bytes);
/* How long a large write usually takes to reach a node. A distant link counts as slow until that has been measured. */
uint64_t quorum_write_transit(const struct quorum *q);
/* When the timeout of @req began. It does not run while the request may be queued behind others that make progress. */
uint64_t qrequest_waits_since(const struct qrequest *req);

/* checksums of replies (reply_sums.c) */
/* If it returns true, a worker computes the checksums of @payload, and the message is given to qstore_on_message() afterwards. */
bool reply_sums_later(struct qstore *s, struct buf *head, struct buf *payload);
uint64_t reply_block_sum(const struct quorum *q, const uint8_t *block); /* of a block in the reply that is being handled */
void reply_sums_close(struct quorum *q);

/* seeks (quorum_seek.c) */
void qseek_on_result(struct qseek_op *o, uint64_t store, const struct chunk_seek_res *res);
void qseek_on_fail(struct qseek_op *o, uint64_t store);
void qseek_on_map(struct quorum *q);
void qseek_on_fenced(struct quorum *q);
void qseek_close(struct quorum *q); /* no callbacks */

/* relayed writes (quorum_relay.c) */
void relay_begin(struct qwrite_op *o); /* a new write; in RELAY_WAITING, its idle items are left to relay_route() */
void relay_reported(struct qwrite_op *o);
void relay_end(struct qwrite_op *o);
void relay_route(struct quorum *q); /* queues the items of as many waiting writes as may go */
uint32_t relay_recipients(struct qwrite_op *o, uint64_t ret[QUORUM_ITEMS_MAX]); /* when the request to its relay is sent */
void relay_on_heard(struct qstore *s, const struct qrequest *req); /* any message; @req: what it is about, or NULL */
void relay_on_receipt(struct qrequest *req, struct slice body);
void relay_on_answer(struct qwrite_op *o, struct qitem *it, int status); /* @it is ACKED or FAILED, and may be queued again */
void relay_fini(struct quorum *q);

/* writes */
bool qwrite_awaits_replicas(const struct qwrite_op *o);
void qwrite_drop_payload(struct qwrite_op *o);
void qwrite_fill(struct qwrite_op *o, struct qitem *it, struct write_item *ret);
void qwrite_on_result(struct qwrite_op *o, struct qitem *it, const struct write_result *res);
void qwrite_on_fail(struct qwrite_op *o, struct qitem *it, int status);
void qwrite_on_map(struct qwrite_op *o);
void qwrite_on_fenced(struct qwrite_op *o);
void qwrite_free(struct qwrite_op *o); /* no callback: the engine closes */
/* Write back blocks read: @known are stores that have this version already. Takes @data. */
void quorum_repair(struct quorum *q, const struct qread *r, uint32_t first, uint32_t count, struct buf *data,
                   const uint64_t *known, unsigned n_known, void (*done)(void *arg, int status), void *arg);

/* reads */
void qread_fill(struct qread_op *o, const struct qitem *it, struct read_item *ret);
/* The bytes of payload that belong to the answer to an item that asked for data. */
uint64_t qread_payload_bytes(const struct read_result *res);
/* @payload: the frame; @off: where this item's data begins. Returns bytes of payload used, or -BAD_MESSAGE. */
int64_t qread_on_result(struct qread_op *o, struct qitem *it, const struct read_result *res, struct buf *payload,
                        uint64_t off);
void qread_on_fail(struct qread_op *o, struct qitem *it, int status);
void qread_on_map(struct qread_op *o);
/* Item @i becomes another store's: what it answered goes. */
void qread_forget(struct qread_op *o, unsigned i);
void qread_on_fenced(struct qread_op *o);
void qread_free(struct qread_op *o);
void qread_tick(struct qread_op *o);
void qread_restart(struct qread_op *o); /* forgets all votes, and asks again */

static inline int qblock_version_cmp(const struct qblock *a, const struct qblock *b)
{
    if (a->vepoch != b->vepoch)
        return a->vepoch < b->vepoch ? -1 : 1;
    return a->vseq < b->vseq ? -1 : a->vseq > b->vseq;
}

/* direct reads (quorum_direct.c) */
/* Gives the stubs in o->result their bytes. If it returns false, they are being fetched, and qread_tick() will run again. */
bool direct_complete(struct qread_op *o);
/* Handles the read's timer while a holder is awaited, and otherwise returns false. */
bool direct_watch(struct qread_op *o);
void direct_send(struct qread_op *o, struct qrequest *req, uint64_t session, uint32_t incarnation);
void direct_on_reply(struct qread_op *o, int status, struct buf *payload);
void direct_cancel(struct qread_op *o); /* The bytes that have arrived stay valid until direct_free(). */
void direct_free(struct qread_op *o);
