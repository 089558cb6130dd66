/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the scripted cases for stripes share (PROTOCOL 23.7). They work on the one `scene`, in straight code: each function runs the cluster
 * for as long as it needs, and fails the case if that does not work or the oracle (stripe_oracle.h) objects. Nodes are numbered from 1.
 */
#pragma once

#include "common/fiber/fiber.h"
#include "common/wire/messages/stripes.h"
#include "sim/checks/stripe_oracle.h"
#include "sim/classes.h"
#include "sim/scene.h"

enum { PATIENCE_MS = 180000, AWAIT_STEP_MS = 20, SEEN_MAX = 256 };

#define OK(call) ck_assert_int_eq(call, 0)
#define FAILS(error, call) ck_assert_int_eq(call, -TC_E_##error)
#define AWAIT(condition) \
    for (unsigned waited = 0; !cluster_leader(scene.c) || !(condition); waited += AWAIT_STEP_MS) { \
        if (waited >= PATIENCE_MS) \
            stripes_abort("never true: " #condition); \
        run_ms(AWAIT_STEP_MS); \
    }

extern struct scene scene;

/* ---- the cluster ---- */

struct stripes_setup {
    uint32_t k, m;    /* of the class "archive" */
    unsigned clients; /* 0: 1 */
    unsigned spares;  /* nodes beyond k + m; there are at least 3 in all */
    uint64_t after_s;
    uint64_t grace_ms; /* see stripe_oracle_start() */
    bool separate;    /* Nodes 1 to 3 are additional SSDs that have all replicas and no fragments. */
    bool manual;      /* Only encode_on() runs rounds, until finders_enable(). */
    bool real_sizes;  /* without storage_config.tiny_stripes */
    bool uncompressed; /* Otherwise the blocks of file_write() shrink to almost nothing. */
};

/*
 * Starts the scene with snapshots, and gives the class "archive" to the root. Returns its ID. Fields of `scene` that the
 * case has set are kept. By default there are 4 groups in each table, and one metadata server.
 */
uint64_t stripes_start(struct stripes_setup setup);
void finders_enable(bool on);
void run_ms(uint64_t ms);
/* Fails the case, and prints the log and all fragments. TC_VERBOSE=1 prints the whole log as it is written. */
void stripes_abort(const char *why);
struct fsm *leader_state(void);
/* Adds or edits a class on the disks of the setup, and returns its ID. */
uint64_t class_code(enum class_op op, const char *name, uint32_t k, uint32_t m);

struct store *node_at(uint32_t node);
uint32_t node_of_store(uint64_t store); /* 0: none */
uint32_t node_add(void);                /* of the kind that holds fragments */
void node_power_cut(uint32_t node);     /* It loses all that was not synced, and stays down until store_boot(). */
void node_lose_disk(uint32_t node);     /* It stays down, and store_boot() starts it with an empty disk. */
void node_isolate(uint32_t node, bool on);
void set_admin(uint32_t node, uint32_t admin); /* It waits until the leader has that state, such as STORE_DRAIN. */

/* These go by the leader's state. */
uint64_t group_of_span(uint64_t class_id, uint64_t ino, uint32_t span); /* in the open layout */
const struct map_pg *group_now(uint64_t group);                         /* NULL: there is none */
uint32_t holder_at(uint64_t group, uint32_t position);                  /* the node in C1 */

/* ---- files in the root; each change is synced ---- */

uint64_t file_create(const char *name, uint32_t blocks); /* returns the inode */
void file_write(uint64_t ino, uint32_t first, uint32_t blocks); /* No two blocks ever get the same contents. */
void file_truncate(uint64_t ino, uint32_t blocks);
void file_delete(const char *name);
void snapshot_take(const char *name);
void snapshot_delete(const char *name);
void as_client(actor_fn *fn, void *arg); /* for anything else */
void client_reads_through_replicas(void); /* as release 0.3.0 does */

/* ---- fragments; an @ino or @node of 0 means all ---- */

/* These return the number, and fill @out in key order unless it is NULL. They include what has only a row or only a file. */
uint32_t fragments_seen(uint64_t ino, uint32_t node, struct seen_fragment *out); /* at most SEEN_MAX */
uint32_t stripes_seen(uint64_t ino, struct seen_stripe *out);
struct seen_stripe only_stripe(uint64_t ino);                    /* The file must have exactly one ... */
struct seen_fragment only_fragment(uint64_t ino, uint32_t node); /* ... and so must the node. */
/* The oracle also takes sim_disk_flip(), _poke(), _chop() and _erase() for injected faults, but not a crash or a power cut. */
void fragment_corrupt(struct seen_fragment f);
void fragment_lose_file(struct seen_fragment f);
/* The row fails the database's checksum (kv_faults.h), so the node has to salvage its index. */
void fragment_corrupt_row(struct seen_fragment f);

/* Whether all readable versions of the file are in complete stripes of its class's open layout. */
bool is_striped(uint64_t ino);
/* Whether they are also stubs on all running replicas, which have freed their bytes. */
bool is_sealed(uint64_t ino);
/* Waits until all groups are stable, all data is sealed, and no surplus fragment is left. */
void await_tidy(void);
/* Waits until no request about stripes has been sent, and no fragment has changed, for 5 seconds. */
void await_quiet(void);
/* Decodes the file from intact fragments alone, and compares it with what the client reads. It must have no holes. */
void assert_decodes(uint64_t ino);

/* ---- messages; what a node asks of itself is not a message ---- */

struct trap {
    uint16_t type;
    bool replies;      /* instead of requests */
    uint32_t from, to; /* storage nodes; 0: anybody */
    unsigned skip;     /* So many pass first. */
    bool drop, pass;   /* They are lost, or only counted. Otherwise they are held back. */
    unsigned caught;
};

struct trap *trap_set(struct trap t);
void trap_stop(struct trap *t);    /* It catches no more, and keeps what it has. */
void trap_release(struct trap *t); /* It also delivers that. A request has no effect if either node has died since. */

/* ---- code on a node's fiber ---- */

struct node_call {
    struct storage_server *s;
    void *arg;
    bool done; /* never, if the node is killed first */
    int status;
    uint64_t idle_in_s; /* from encode_span() */
};

/* The fiber starts in the node's next event. */
struct node_call *node_call_start(uint32_t node, int (*fn)(struct fiber *f, struct node_call *call), void *arg);
int node_call_finish(struct node_call *call); /* waits, and returns the status */
struct node_call *encode_start(uint32_t node, uint64_t ino, uint32_t span, uint64_t class_id);
int encode_on(uint32_t node, uint64_t ino, uint32_t span, uint64_t class_id);
