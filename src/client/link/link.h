/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The link to the metadata group: requests to its leader, the session, the right to cache, the cluster map.
 *
 * It knows nothing of inodes and leases. What a session's end or a new generation means for them is for its owner to do.
 * The engine for blocks lives here too, as it asks under this session and by this map.
 */
#pragma once

#include "client/call.h"
#include "client/quorum/quorum.h"
#include "common/wire/map.h"

struct takeover_mem;

#define CLIENT_MEMBERS_MAX 16
#define RPC_MAX 4096          /* requests in flight; more wait for their turn */
#define MUTATION_WINDOW 256   /* replies the state machine keeps (PROTOCOL 2.1) */
#define CACHING_NS (2 * NS_PER_S)  /* caching right, from the sending of the last answered keepalive (3.1) */
#define KA_RING 16

struct link;
struct rpc;

struct lock_notice;

/* Whom the link speaks to, upwards. All are called from the loop, with the client. */
struct link_owner {
    void (*restored)(struct tc_client *c); /* The metadata was restored since the previous session; session_open follows. */
    void (*session_open)(struct tc_client *c);
    void (*session_ended)(struct tc_client *c); /* all leases and locks held under it are gone */
    bool (*leaving)(struct tc_client *c);       /* no other session is needed */
    void (*taken)(struct tc_client *c);         /* something was taken from the session while it was silent: which X, is not known */
    /* Nothing may be cached any more. @keep_names: but for S under which names are outside, to be asserted. */
    void (*caching_over)(struct tc_client *c, bool keep_names);
    /* The complete list of leases is to be sent for link.want_gen_term, want_gen_n; session_listed() follows. */
    void (*list_wanted)(struct tc_client *c);
    void (*caching_begins)(struct tc_client *c); /* the generation being entered has what was asserted */
    void (*recalled)(struct tc_client *c, const struct recall_msg *m);
    void (*lock_noticed)(struct tc_client *c, const struct lock_notice *m);
    char *(*counts)(struct tc_client *c); /* for a keepalive: freed here; NULL: nothing to tell */
    /* The operation of the stream (PROTOCOL 11.4) that this request must follow; 0: none. */
    uint64_t (*after)(struct tc_client *c, uint16_t type, const void *req);
};

/* ---- requests ------------------------------------------------------------------------------------------------- */

/* @res: decoded body, NULL if status != 0 or the message has none; where there is no schema, a struct slice; borrowed. */
typedef void rpc_done_fn(struct rpc *r, int status, const void *res);

struct rpc {
    struct tc_client *c; /* for done() */
    struct link *link;
    struct rpc *prev, *next; /* in flight, in order of first sending; or queued */
    uint64_t id;             /* generation and slot; 0: not in the table */
    uint16_t type;
    const struct wire_schema *req_schema, *res_schema;
    void *req;               /* copy of the struct; its strings are the owner's until done */
    bool has_ctx;            /* begins with a req_ctx */
    bool mutation;
    bool urgent;             /* may use the reserved part of the window */
    bool to_leader;          /* it is sent for what the leader alone says: grants, and who else refers to an inode */
    bool no_session;         /* may be sent without one */
    bool queued;
    bool heap_arg;
    bool anywhere;           /* sent once, to a member that need not lead, under an id of its own */
    bool behind_lost;        /* it was to follow a change that was lost with its session */
    bool refused;            /* the last answer was "not now": resend at next_at, to nobody else before */
    bool redirected; /* the server that it was last sent to has answered that it is not the leader */
    uint64_t behalf;         /* as calls.behalf */
    const void *answer;      /* session_resume.c */
    bool local;              /* no request at all: answered by the client itself (local_ops.c) */
    uint64_t after;          /* operation of the session's stream that is applied before */
    uint64_t seq;
    uint64_t session;        /* seq belongs to it */
    uint32_t incarnation;    /* as known when it was made */
    uint64_t gen_term, gen_n; /* generation as of the last sending */
    uint64_t next_at;        /* resend */
    uint64_t sent_at;
    unsigned tries;
    unsigned member;         /* last sent to */
    rpc_done_fn *done;
    void *arg;
};

/* @req begins with a context: a SUB's has_name follows it. */
static inline void req_has_ctx(void *req)
{
    *(bool *)((char *)req + sizeof(struct req_ctx)) = true;
}

/* Send @req (struct of @req_schema, @size bytes; copied, strings borrowed until done) until answered, for
 * ever. Mutations get their seq here. */
enum rpc_flags {
    RPC_READ = 0, RPC_MUTATION = 1, RPC_URGENT = 2, RPC_NO_SESSION = 4, RPC_NO_CTX = 8, RPC_TO_LEADER = 16,
    RPC_HEAP_ARG = 32, /* Only @done would free @arg, so the link does that if it is closed before the reply. */
};
void rpc_send(struct link *l, uint16_t type, unsigned flags, const struct wire_schema *req_schema, const void *req,
              size_t size, const struct wire_schema *res_schema, rpc_done_fn *done, void *arg);
#define RPC_BY(l, type, flags, req_type, req, res_type, done, arg) \
    rpc_send(l, type, flags, &req_type##_schema, req, sizeof(struct req_type), &res_type##_schema, done, arg)

/* For tc_client_stats(). */
struct client_stats {
    uint64_t rpcs, rpc_resends, recalls, keepalives, flushes, flushed_bytes, reads, read_bytes, writes, write_bytes,
        fetches, lookups, lookup_hits, getattrs, getattr_hits, commits, expiries, generations, errors, behind_ops, behind_batches;
};

/* ---- its state -------------------------------------------------------------------------------------------------- */

enum session_state { SESSION_NONE, SESSION_OPENING, SESSION_VALID, SESSION_SUSPENDED, SESSION_CLOSED };

struct ka_sent {
    uint64_t id, sent_at, gen_term, gen_n;
    bool caching;
};

struct meta_member_port {
    char *endpoint;
    struct net_port *port;
    struct link *link;
    bool no_genesis;
    bool in_map; /* a map named it */
    bool gone;   /* and a later one no longer: asked no more, its place may be another's */
};

struct link {
    /* Set before session_start(), all borrowed. */
    struct env *env;
    struct tc_client *client;
    const struct link_owner *owner;
    struct calls *calls;
    struct client_stats *stats;
    const char *name, *root_path;
    const char *const *stores; /* asked where the group is, if no map has told of others */
    unsigned n_stores;
    bool read_anywhere;
    const char *zone;     /* as quorum_set_zone() */
    uint64_t message_max; /* as quorum_limit_messages() */
    tc_status_fn *ready;
    void *ready_arg;

    /* What others may read. */
    enum session_state state;
    uint64_t session;
    uint32_t incarnation;
    uint32_t level; /* in force at the group (enum cluster_level) */
    uint32_t limits; /* of its key: enum key_limits */
    uint64_t root;
    uint64_t gen_term, gen_n; /* the caching generation we are in; 0: none */
    uint64_t want_gen_term, want_gen_n; /* being entered */
    bool listing;
    uint64_t term_seen;
    uint64_t caching_sent; /* sending of the last answered keepalive that prolonged the caching right */
    uint64_t lost_from; /* at the end of a session: the first change of its stream that is lost; 0: none */
    bool tight;   /* the stores are nearly full, says the leader */
    uint64_t tight_term, tight_until; /* of that leader; a new one has not heard the stores before */
    bool trash;   /* removed files may be kept */
    bool clones;  /* files may share data */
    bool watched; /* somebody looks at this mount now: the leader is told more often */
    struct map *map;
    struct quorum *quorum; /* NULL: no map has come yet */
    struct waitq session_wq;

    /* What others tell it. */
    unsigned n_doubts;      /* X that may have been taken, with blocks under way: no request goes to a store */
    uint64_t recall_landed; /* flights that landed while their inode was recalled: keepalives tell of it */
    uint64_t told_at;       /* env_now() when the leader was told last what was counted; 0: it has not been */
    uint64_t last_time;     /* session_time() is later */
    uint64_t settled;       /* operations of the stream up to this one are applied, or lost, and that is known here */

    /* meta_conn.c */
    struct meta_member_port members[CLIENT_MEMBERS_MAX];
    unsigned n_members, leader; /* index of the member believed to lead */
    uint64_t leader_term;
    bool leader_known;
    uint64_t cluster_tag;
    struct rpc *slots[RPC_MAX];
    uint32_t slot_gen[RPC_MAX];
    unsigned free_hint, n_slots, n_inflight;
    struct rpc *inflight, *rpc_queue;
    struct env_timer rpc_timer;
    struct wire_arena arena;
    uint64_t next_seq, watermark;
    bool seq_done[MUTATION_WINDOW];

    /* session.c */
    struct env_timer ready_timer, session_timer;
    int refused; /* why no session was opened the last time: logged once */
    uint64_t nonce, ttl_ns, previous;
    uint64_t session_map_epoch; /* the last that the leader told this session; a restore makes it leap (PROTOCOL 1.10) */
    uint64_t open_sent;
    uint64_t alive_sent;  /* sending of the last answered keepalive */
    uint64_t held_term; /* of the last generation entered: S held is of it */
    struct ka_sent ka[KA_RING];
    unsigned ka_head;
    uint64_t ka_id, ka_last_sent, ka_last_try;
    uint64_t greet_at; /* when the followers are next reminded of this client */
    bool ka_outstanding;
    int64_t time_offset; /* leader time - env_now */
    bool right_was; /* caching right as of the last look */
    uint64_t map_want, map_asked;
    bool map_getting, map_whole;
    struct env_timer map_timer;
    struct waitq map_wq;

    /* session_resume.c */
    struct takeover_mem *keep; /* borrowed; NULL: nothing outlives the process */
    struct kept_session *kept;
    struct resume *resume;
    uint64_t resume_at; /* nobody is asked before that env_now() time */
    struct kept_reply *replies; /* that a caller may need again */
    unsigned n_behalf; /* seqs on behalf of callers that are under way */

    /* lost.c */
    struct env_timer lost_timer;
    struct net_port *lost_port; /* to the store asked last */
    uint64_t lost_id;
    uint32_t lost_store; /* the next one to ask */
};

int meta_conn_open(struct link *l, const char *const *members, unsigned n);
void meta_conn_close(struct link *l); /* requests get no done() */

void session_start(struct link *l);
void session_stop(struct link *l);
bool session_reads_only(const struct link *l); /* its key may not write */
bool session_valid(struct link *l); /* by our own clock, now */
bool session_caching(struct link *l); /* the caching right of our generation runs */
bool session_right(const struct link *l); /* the same, be it that of a generation being left */
uint64_t session_time(struct link *l); /* leader time, never backwards */
void session_see_term(struct link *l, uint64_t term);
void session_listed(struct link *l, int status); /* the list was answered */
void session_look(struct link *l); /* a keepalive, now, unless one is under way */
bool session_revalidate(struct link *l, struct tc_call *call); /* false: valid now; true: @call waits for a keepalive */

void map_need(struct link *l, uint64_t epoch);
bool map_ready(struct link *l, uint64_t barrier);
/* @call waits until the map is at least @barrier and has its table; false: it is. */
bool map_wait(struct link *l, struct tc_call *call, uint64_t barrier);
