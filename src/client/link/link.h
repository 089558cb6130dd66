/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The *link* is the client's connection to the metadata cluster. It sends requests to the leader and resends them until they are answered,
 * opens the session and keeps it alive, estimates the leader's clock, and fetches the cluster map. It follows changes in the set of
 * metadata servers, and asks storage nodes for them if none answers. It also records the session for a daemon that takes over
 * (takeover/session_resume.h).
 *
 * The client may use its caches only within the *caching window*, which each answered keepalive extends. When the window closes or the
 * leader changes, the client sends the list of its leases and thereby enters a new *caching generation*. A *mutation* is a request that
 * changes metadata; its sequence number makes it take effect only once.
 *
 * The link knows nothing of inodes and leases. It reports events such as the end of the session to its owner (struct link_owner), which
 * decides what they mean. It also owns the quorum engine for block I/O, which works under this session and with this map.
 */
#pragma once

#include "client/call.h"
#include "client/quorum/quorum.h"
#include "common/wire/map.h"

struct takeover_mem;

#define CLIENT_MEMBERS_MAX 16
#define RPC_MAX 4096              /* requests in flight; any more are queued */
#define MUTATION_WINDOW 256       /* replies that the state machine keeps for each session (PROTOCOL 2.1) */
#define CACHING_NS (2 * NS_PER_S) /* the caching window, from the sending of the last answered keepalive (3.1) */
#define CACHING_LATE_NS NS_PER_S  /* Its renewal is late when only this much is left of it. */
#define KA_RING 16

struct link;
struct rpc;

struct lock_notice;

/* The callbacks through which the link reports to the layer above. All are called from the event loop. */
struct link_owner {
    void (*restored)(struct tc_client *c); /* The metadata was restored since the previous session; session_open follows. */
    void (*session_open)(struct tc_client *c);
    void (*session_ended)(struct tc_client *c); /* All leases and locks of the session are gone. */
    void (*fenced)(struct tc_client *c);        /* session_fence_client() has taken effect. */
    bool (*leaving)(struct tc_client *c);       /* whether the client is shutting down and needs no new session */
    void (*taken)(struct tc_client *c);         /* Unspecified leases were revoked while the session was suspended. */
    /*
     * The caching window has closed. With @keep_names, the read leases that cover the kernel's entries or dirty pages are kept for
     * reassertion.
     */
    void (*caching_over)(struct tc_client *c, bool keep_names);
    void (*caching_late)(struct tc_client *c); /* The caching window will probably close. This is called once for each window. */
    /* The owner must send its complete lease list for link.want_gen_term and want_gen_n, and then call session_listed(). */
    void (*list_wanted)(struct tc_client *c);
    void (*caching_begins)(struct tc_client *c); /* The new caching generation begins, and includes the reasserted leases. */
    void (*recalled)(struct tc_client *c, const struct recall_msg *m);
    void (*lock_noticed)(struct tc_client *c, const struct lock_notice *m);
    char *(*counts)(struct tc_client *c); /* Returns statistics for a keepalive, which the link frees, or NULL. */
    /* Returns the operation in the write-back log that this request must follow (PROTOCOL 11.4), or 0. */
    uint64_t (*after)(struct tc_client *c, uint16_t type, const void *req);
};

/* ---- requests ------------------------------------------------------------------------------------------------- */

/*
 * @res is the decoded reply, and is valid only during the call. It is NULL if @status is not 0 or the reply has no body. For a request
 * without a reply schema, it is a struct slice.
 */
typedef void rpc_done_fn(struct rpc *r, int status, const void *res);

struct rpc {
    struct tc_client *c; /* for done() */
    struct link *link;
    struct rpc *prev, *next; /* in flight, in order of first sending; or queued */
    uint64_t id;             /* its index in link.slots and that slot's reuse count; 0 if it has no slot */
    uint16_t type;
    const struct wire_schema *req_schema, *res_schema;
    void *req;    /* a copy of the request, whose strings are borrowed until done() is called */
    bool has_ctx; /* begins with a req_ctx */
    bool mutation;
    bool urgent;     /* may use the reserved part of the window */
    bool to_leader;  /* Only the leader can give the grants or the exclusivity that it asks for. */
    bool no_session; /* may be sent without a session */
    bool queued;
    bool heap_arg;
    bool anywhere;      /* It is sent once, under an ID of its own, to a server that need not be the leader. */
    bool behind_lost;   /* It had to follow an operation that was lost, and must not be applied without that. */
    bool reordered;     /* It no longer follows all that an earlier transmission did, which may have been refused for that. */
    bool refused;       /* The last reply said to try later, so it is not sent to any server before next_at. */
    bool redirected;    /* the server that it was last sent to has answered that it is not the leader */
    uint64_t behalf;    /* the kernel request that it serves, or 0 */
    const void *answer; /* session_resume.c */
    bool local;         /* It was never sent, because the client completed it locally (local_ops.c). */
    uint64_t after;     /* the operation in the write-back log that must be applied first */
    uint64_t own_changes; /* link.own_changes when it was first sent */
    uint64_t seq;
    uint64_t session;         /* the session to which @seq belongs */
    uint32_t incarnation;     /* the session's incarnation when the request was created */
    uint64_t gen_term, gen_n; /* the caching generation when it was last sent */
    uint64_t next_at;         /* when it is resent */
    uint64_t sent_at;
    unsigned tries;
    unsigned member; /* the server to which it was last sent */
    rpc_done_fn *done;
    void *arg;
};

/* Marks the struct req_ctx at the start of @req as present, by setting the flag that follows it. */
static inline void req_has_ctx(void *req)
{
    *(bool *)((char *)req + sizeof(struct req_ctx)) = true;
}

/*
 * rpc_send() sends @req and resends it without a time limit, until it is answered and @done is called. @req is a struct of @req_schema with
 * @size bytes. It is copied, but its strings are borrowed until then. A mutation gets its sequence number here.
 */
enum rpc_flags {
    RPC_READ = 0, RPC_MUTATION = 1, RPC_URGENT = 2, RPC_NO_SESSION = 4, RPC_NO_CTX = 8, RPC_TO_LEADER = 16,
    RPC_HEAP_ARG = 32, /* Only @done would free @arg, so the link does that if it is closed before the reply. */
};
void rpc_send(struct link *l, uint16_t type, unsigned flags, const struct wire_schema *req_schema, const void *req,
              size_t size, const struct wire_schema *res_schema, rpc_done_fn *done, void *arg);
#define RPC_BY(l, type, flags, req_type, req, res_type, done, arg) \
    rpc_send(l, type, flags, &req_type##_schema, req, sizeof(struct req_type), &res_type##_schema, done, arg)

/*
 * Operation @op of the write-back log is lost. The requests that follow it will fail if they could delete something, or if they change
 * anything and the session has ended (PROTOCOL 11.4).
 */
void rpc_operation_lost(struct link *l, uint64_t op);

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
    bool in_map; /* A cluster map has listed it. */
    bool gone;   /* A later map no longer does, so it is not asked and its slot may be reused. */
    uint64_t avoided_until; /* It has left a read unanswered, so the leader gets its share of them (PROTOCOL 1.8). */
};

struct link { // NOLINT(clang-analyzer-optin.performance.Padding): there is one per client, and its members are grouped by topic
    /* The owner sets these before session_start(). All pointers are borrowed. */
    struct env *env;
    struct tc_client *client;
    const struct link_owner *owner;
    struct calls *calls;
    struct client_stats *stats;
    const char *name, *root_path;
    const char *const *stores; /* storage nodes that can be asked for the metadata servers, until a map lists others */
    unsigned n_stores;
    bool read_anywhere;
    const char *zone;     /* as quorum_set_zone() */
    uint64_t message_max, ciphertext_max; /* as quorum_limit_messages() */
    tc_status_fn *ready;
    void *ready_arg;

    /* The upper layers may read these. */
    enum session_state state;
    uint64_t session;
    uint32_t incarnation;
    uint32_t level; /* the cluster's feature level (enum cluster_level) */
    uint32_t limits; /* of its key: enum key_limits */
    bool fenced;     /* The client was evicted or has fenced itself, and may never change anything again. */
    uint64_t root;
    uint64_t gen_term, gen_n; /* the caching generation we are in; 0: none */
    uint64_t want_gen_term, want_gen_n; /* the generation that is being entered */
    bool listing;
    uint64_t term_seen;
    struct kept_caching *kept_caching;
    uint64_t late_sent;               /* the last value of caching_sent whose renewal was late */
    uint64_t inherited_until;         /* when the caching window of the previous process counts as closed */
    uint64_t caching_sent;            /* when the last answered keepalive that extended the caching window was sent */
    uint64_t own_changes;             /* counts the changes of inodes that the leader has confirmed, and its grants of write leases */
    uint64_t forgotten_change;        /* the last of those whose inode has been evicted (PROTOCOL 2.5) */
    bool tight;                       /* The leader reports that the storage nodes are nearly full. */
    uint64_t tight_term, tight_until; /* that leader's term, and until when a new leader may not have heard from the nodes */
    bool trash;                       /* The trash is enabled. */
    bool clones;                      /* Clones are enabled. */
    bool watched;                     /* Someone is watching this mount's statistics, so they are sent more often. */
    struct activity *activity;        /* borrowed (activity.h); NULL if the client's owner counts none */
    struct map *map;
    struct quorum *quorum; /* NULL: no map has come yet */
    struct waitq session_wq;

    /* The upper layers set these. */
    unsigned n_doubts;      /* Unverified write leases with writes in flight. While there are any, storage nodes get no requests. */
    uint32_t locked_files;  /* for the list of clients */
    uint64_t recall_landed; /* writes that completed during a recall, which keepalives report as progress */
    uint64_t told_at;       /* when statistics were last sent to the leader; 0 if never */
    uint64_t last_time;     /* session_time() returns a later time than this. */
    uint64_t settled;       /* Operations in the write-back log up to this one are known to be applied or lost. */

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
    int refused; /* the error of the last attempt to open a session, which is logged only once */
    uint64_t nonce, ttl_ns, previous;
    uint64_t session_map_epoch; /* the map epoch that the leader last reported; a restore makes it jump (PROTOCOL 1.10) */
    uint64_t open_sent;
    uint64_t alive_sent; /* sending of the last answered keepalive */
    uint64_t held_term;  /* the term of the last generation that was entered, to which the read leases belong */
    struct ka_sent ka[KA_RING];
    unsigned ka_head;
    uint64_t ka_id, ka_last_sent, ka_last_try;
    uint64_t greet_at; /* when the followers are next reminded of this client */
    bool ka_outstanding;
    int64_t time_offset; /* leader time - env_now */
    int64_t expiry_offset; /* expiry horizon - env_now, if knows_expiry */
    bool knows_expiry, time_was_reset;
    bool right_was; /* Read leases may be held, and must be dropped when the caching window closes. */
    uint64_t map_want, map_asked;
    bool map_getting, map_whole;
    struct env_timer map_timer;
    struct waitq map_wq;

    /* session_resume.c */
    struct takeover_mem *keep; /* the takeover state, which is borrowed, or NULL */
    struct kept_session *kept;
    struct resume *resume;
    uint64_t resume_at; /* No server is contacted before this time. */
    struct kept_reply *replies; /* saved replies whose kernel requests are unanswered */
    unsigned n_behalf; /* mutations in flight that serve a kernel request */

    /* lost.c */
    struct env_timer lost_timer;
    struct net_port *lost_port; /* to the storage node that was asked last */
    uint64_t lost_id;
    uint32_t lost_store; /* the next one to ask */
};

int meta_conn_open(struct link *l, const char *const *members, unsigned n);
void meta_conn_close(struct link *l); /* Pending requests are dropped without their callbacks. */

void session_start(struct link *l);
void session_stop(struct link *l);
bool session_reads_only(const struct link *l); /* whether the client's key is read-only, or the client is fenced */
/* From now on every change fails with ROFS, even if it is already queued. @why is logged. */
void session_fence_client(struct link *l, const char *why);
bool session_valid(struct link *l); /* whether the session is valid now, by the client's own clock */
bool session_caching(struct link *l); /* whether the caching window of the current generation is open */
bool session_right(const struct link *l); /* the same, even if that generation is being left */
void session_see_ctime(struct link *l, uint64_t ctime); /* makes session_time() return later times than this */
uint64_t session_time(struct link *l); /* an estimate of the leader's clock, which never goes backwards */
void session_see_term(struct link *l, uint64_t term);
void session_listed(struct link *l, int status); /* The leader has answered the lease list. */
void session_look(struct link *l); /* Sends a keepalive now, unless one is in flight. */
/* Returns false if the session is valid. Otherwise @call is queued to wait for a keepalive. */
bool session_revalidate(struct link *l, struct tc_call *call);

/* map_need() starts to fetch a map of at least @epoch, and map_ready() tells whether the client has one of at least @barrier. */
void map_need(struct link *l, uint64_t epoch);
bool map_ready(struct link *l, uint64_t barrier);
/* Returns false if the complete map has at least the epoch @barrier. Otherwise @call is queued to wait for such a map. */
bool map_wait(struct link *l, struct tc_call *call, uint64_t barrier);
