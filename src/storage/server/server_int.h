/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the files of the storage server share.
 *
 *   server.c        opening, closing, the port
 *   requests.c      the table of requests, with their handlers and preconditions
 *   server_data.c   WRITE, READ, MANIFEST, MAP_GET, STORE_STATUS
 *   server_digests.c  DIGESTS, RECENT_CHUNKS
 *   server_survey.c  CHUNK_SURVEY
 *   server_relay.c  RELAY, and the writes whose data it carries
 *   server_unclean.c  SIZE_QUERY, CHUNK_SEEK, RECONCILE
 *   server_leader.c registration, heartbeats, the durable map
 *   server_lost.c   no leader answers: other stores say who is in the group
 *   server_gc.c     what is to be deleted
 *   server_keys.c   who is let in, and may ask what
 *   server_clock.c  how right the clock is
 *   server_aside.c  a damaged directory put out of the way
 *   server_backup.c metadata backups
 *   server_shipped_log.c    the metadata log that is shipped between backups
 *   server_metrics.c  what is counted
 *   server_failing.c a disk that failed is remembered
 *   server_fast_device.c   the journal and the index on a fast device
 *   heal.c          one chunk brought up to date from its other voters, or all of them
 *   pace.c          how fast what is copied goes behind what clients ask
 *   joined.c        since when this store is a voter of each placement group
 *   recovery*.c     which chunks of which placement groups are due
 *   scrub*.c        damage found on disk and repaired; garbage that nobody removed
 */
#pragma once

#include <uthash.h>
#include <utlist.h>

#include "common/status/status.h"
#include "common/store/aside.h"
#include "common/wire/lagging.h"
#include "common/wire/messages/accept.h"
#include "common/wire/messages/damage.h"
#include "common/wire/messages/digests.h"
#include "common/wire/messages/disk_kind.h"
#include "common/wire/messages/salvage.h"
#include "common/wire/messages/stripe_audit.h"
#include "common/wire/messages/stripes.h"
#include "common/wire/map.h"
#include "common/wire/messages/recovery.h"
#include "common/base/stats.h"
#include "common/auth/secrets.h"
#include "storage/chunks/chunk_store.h"
#include "datadir/device_pair.h"
#include "storage/repair/pace.h"
#include "common/fiber/call.h"
#include "datadir/file_names.h"
#include "storage/server/server.h"

#define REQUESTS_MAX 4096              /* taken in and not answered */
#define FULL_BYTES (2u << 20)          /* With less free space, a node is full. */
#define NEARLY_FULL_DIVISOR 20u        /* With less than this part of its disk free, it is nearly full. */
#define WAIT_MAP_NS (2 * NS_PER_S)     /* a request waits so long for the map it names */
#define ITEMS_MAX 1024                 /* of one request */
#define READ_BLOCKS_MAX 4096           /* data of one answer: 16 MiB */
#define LINKS_MAX 256                  /* to peers */
#define CUT_OFF_NS (2 * NS_PER_S)      /* silent for so long, writes may have been missed */

struct storage_server;
struct recovery;
struct gc_run;
struct scrub;

enum { FAST_SURVEY = 1, FAST_RENEW = 2, FAST_CLEAN = 4 };
struct fast_device { /* server_fast_device.c */
    struct vfs *vfs; /* serves both halves; NULL: the node has no fast device */
    struct env_timer timer;
    struct env_job job;
    unsigned running, wanted; /* FAST_x: the work of this job and of the next */
    uint64_t syncs;           /* of the journal, when the timer fired last */
    struct aside replaced;
    struct aside_keeper *aside; /* of what salvages of the index have left on the fast device */
    void (*stopped)(void *arg); /* not NULL: the node is stopping, and acknowledges nothing */
    void *stopped_arg;
    /* These belong to the jobs. */
    struct device_pair halves;
    struct device_pair_survey surveyed;
    int status, save_status;
};

/* The body of a request. requests.c checks at compile time that each of its rows has a member of the right type. */
union store_request {
    struct write_req write;
    struct relay_req relay;
    struct read_req read;
    struct manifest_req manifest;
    struct size_query_req size;
    struct chunk_seek_req seek;
    struct reconcile_req reconcile;
    struct scrub_req scrub;
    struct backup_put_req backup_put;
    struct backup_get_req backup_get;
    struct log_put_req log_put;
    struct map_get_req map;
    struct status_req status;
    struct empty_msg empty;
    struct backup_list_req backup_list;
    struct secrets_req secrets;
    struct digests_req digests;
    struct disk_kind_req disk_kind;
    struct fragment_req fragment;
    struct span_encode_req span_encode;
    struct seal_req seal;
    struct stripe_read_req stripe_read;
    struct chunk_survey_req survey;
    struct damaged_chunks_req damaged_chunks;
    struct accept_chunks_req accept_chunks;
    struct supply_blocks_req supply_blocks;
    struct chunk_stripes_req chunk_stripes;
    struct stripe_audit_req stripe_audit;
    struct recent_chunks_req recent_chunks;
};

struct request {
    struct storage_server *s;
    struct request *prev, *next;
    uint64_t peer, id;
    uint16_t type;
    struct buf *head, *payload; /* references */
    struct wire_arena arena;
    uint64_t deadline; /* of waiting for the map */
    uint64_t need;     /* map epoch waited for */
    bool waiting;
    bool writing, fenced; /* a client's WRITE that is queued for the disk; it counts in fenced_writes */
    bool queued, overtaken; /* any WRITE that is queued for the disk; it counts in overtaken_writes */
    union store_request u;
    union {
        struct chunk_write_op write;
        struct chunk_read_op read;
    } op;
    void *items;       /* of op */
    uint32_t *slots;   /* item of op -> item of the request */
    void *results;     /* wire results, in the arena */
    struct env_timer timer; /* SIZE_QUERY and CHUNK_SEEK continue from it. */
    uint64_t read_blocks;
    uint64_t begun;    /* a client's: when it came */
    bool held, giving; /* a peer's read of data: waits for its turn, has it */
    uint32_t at;       /* SIZE_QUERY: progress */
    int status;
    struct size_query_res size_res;
    struct chunk_seek_res seek_res;
};

#define LEADER_LINKS_MAX 16

struct leader_link {
    struct rpc_link *link;
    bool in_map, gone; /* a map named it; a later one no longer */
};

struct store_counts {
    struct stats_hist seconds[PACE_KINDS]; /* clients' requests */
    uint64_t bytes[PACE_KINDS], errors;
    uint64_t copied, copying_ns, copying_since; /* chunks brought up to date here, and how long any was */
    uint32_t copying;
};

#define STRANGERS_MAX 16
struct stranger { /* who asked for another store */
    uint64_t peer, told; /* when it was logged */
};

struct peer_watch { /* server_peer_watch.c */
    struct watched_peer {
        uint64_t store;
        uint32_t failures; /* of tests in a row */
    } peers[SILENT_PEERS_MAX];
    uint64_t reported[SILENT_PEERS_MAX];
    uint64_t probe_at;
    uint32_t n, cursor;
    bool running;
};

struct storage_server {
    struct env *env;
    struct vfs *vfs;
    struct storage_config cfg; /* own copies of the strings */
    char *dir, *listen, *advertise, *zone;
    struct vfs_file *lock;
    struct net_port *port;
    struct chunk_store *cs;
    bool closing;
    bool fatal_told;
    bool failing; /* the disk failed in an earlier life, or just now */
    bool failing_fast; /* That disk is the fast device. */
    char *standby;     /* The node's files are corrupt, and it runs as an empty store in this directory (server_aside.c). */
    uint64_t successor; /* the ID under which the leader has admitted it in that state, if its files have just been quarantined */

    struct durable id_file, map_file, joined_file;
    struct identity id; /* Its token and places are current only in fast.halves. */
    struct fast_device fast;
    bool empty;      /* formatted in this life */
    uint64_t opened_on; /* size of the disk that it was opened on */
    bool registered;
    bool removed; /* as in struct storage_status */
    uint64_t registered_epoch; /* of the leader's map at the last registration */
    uint64_t cluster_tag;

    struct map *map;       /* durable */
    struct buf *map_bytes; /* encoded whole */
    struct map *map_new;   /* being made durable */
    struct buf *map_new_bytes;
    int map_save_status;
    struct env_job map_job;
    struct env_queue jobs; /* serial: identity, map */
    uint32_t busy;
    uint64_t map_wanted; /* epoch that somebody named */

    /* joined.c */
    uint64_t *joined;             /* per PG, as durable */
    uint64_t *joined_next;        /* as the last job submitted will leave it */
    uint64_t *shed;               /* per PG: epoch at which its remains were dropped; 0: nothing new */
    uint32_t n_joined;
    struct buf *joined_map_bytes; /* to be durable with map_new; NULL: unchanged */
    struct buf *joined_bytes;     /* being made durable for what was shed */
    struct env_job joined_job;
    int joined_status;
    struct rpc_call map_call;
    struct env_timer map_timer;
    uint32_t map_link; /* member asked for it */

    struct leader_link *links;
    uint32_t n_links, leader; /* index */
    struct env_timer beat_timer;
    struct rpc_call leader_call; /* register or beat */
    uint32_t misses;
    uint64_t run;      /* random, of this life */
    uint32_t taken;    /* times that the leader said that another has this store's place */
    uint32_t wait;     /* enum store_wait, as it said last; 0: none */
    struct env_job look_job; /* server_refused.c: is this still the directory? */
    uint64_t looked_at;
    bool looking, look_other;
    struct rpc_call lost_call;
    uint64_t lost_at; /* no leader answers: another store is asked then */
    uint64_t peer_epoch; /* of the newest map that it has seen only to learn the members */
    uint32_t lost_store; /* the next one */
    uint64_t last_beat; /* time of the last one answered */
    struct buf *beat_frame; /* the last one sent, for leader_repeat_beat(); NULL: none yet */
    uint64_t beat_sent;     /* when, by the wall clock */
    struct env_job id_job;
    struct identity id_new;
    int id_status;

    struct { /* server_clock.c */
        struct clock_watch watch;
        struct clock_readings group; /* the clock of most members, as answers to beats told */
        uint64_t looked, beat_sent;
    } clock;

    struct { /* server_disk_kind.c */
        uint32_t current; /* enum disk_kind */
        struct durable file;
        struct env_job job;
        struct request *request; /* which the job is recording */
    } kind;

    struct { /* server_relay.c */
        struct relay_half *parked, *claims; /* oldest first */
        uint32_t n_parked, n_claims;
        uint64_t parked_bytes, forwarded_bytes;
        struct env_timer timer;
    } relay;

    struct gc_run *gc; /* under way */

    struct request *requests; /* all */
    uint32_t fenced_writes;   /* those that were queued for the disk before their session died (PROTOCOL 4.6) */
    uint32_t overtaken_writes; /* those that were queued for the disk before their PG got a new epoch (PROTOCOL 6.12) */
    uint32_t n_requests;
    struct stranger strangers[STRANGERS_MAX]; /* by peer; one is forgotten for another */
    uint64_t plain_told; /* when somebody without a key was logged last */
    struct env_timer wait_timer;
    struct env_timer dispatch_timer; /* continues with the requests that have waited for the current map */

    struct rpc_link *peers[LINKS_MAX]; /* by endpoint */
    uint32_t n_peers;
    struct watched_node *probed; /* peer_health.c */
    struct recovery *recovery;
    struct fibers fibers; /* Closing abandons them where they wait. */
    struct scrub *scrub;
    struct stripes *stripes;
    struct refill *refill; /* NULL: the index had no gaps when it was opened */
    struct backups *backups;
    struct log_receiver *log_receiver;
    struct node_space *space;
    uint64_t time_off; /* leader's time less this machine's, as of the last beat; 0: not known */
    struct aside_keeper *aside; /* of damaged directories that were put aside */
    struct pace pace;    /* of what is copied, behind clients */
    struct turns *turns;
    uint64_t read_blocks; /* asked for in answers being made */
    struct store_counts stats;
    struct summary summary;
    struct peer_watch watch;
};

/* server.c */
/* Opens the files of an existing directory, and starts nothing. Corrupt files are an error, and stay where they are. */
TC_MUST_CHECK int server_open_files(struct env *env, const struct storage_config *cfg, struct storage_server **ret_server);
void server_fatal(struct storage_server *s, int err, const char *why);
/* The leader has said that the files cannot be used: the process ends, and the next start puts all files aside (server_aside.c). */
void server_damaged(struct storage_server *s, const char *why);
/* Takes @payload. */
void request_reply(struct request *q, int status, const struct wire_schema *schema, const void *body, struct buf *payload);
void request_free(struct request *q); /* in place of a reply, for a request that expects none */
/* Waits until the map is at least @epoch, then is dispatched again; answered STALE_MAP if that takes too long. */
void request_wait_map(struct request *q, uint64_t epoch);
bool requests_waiting(const struct storage_server *s);
void requests_map_changed(struct storage_server *s);
/* The link to a peer store; NULL: the map does not know it. */
struct rpc_link *server_peer(struct storage_server *s, uint64_t store);

/* requests.c */
bool request_is_served(uint16_t type);
/* Checks the sender's rights and the request's precondition, and calls its handler. A request that has waited comes here again. */
void request_dispatch(struct request *q);

/* server_metrics.c */
void counts_served(struct storage_server *s, enum pace_kind kind, uint64_t ns, uint64_t bytes);
void counts_copy(struct storage_server *s, bool begins, bool copied); /* of a chunk, from other stores */
struct status_storage_stats counts_status(struct storage_server *s);
void counts_tick(struct storage_server *s);

/* server_aside.c */
/* If marked, or @damaged: all files out of the way. */
TC_MUST_CHECK int aside_put(struct storage_server *s, bool damaged);
/* Leaves the corrupt files in place, and makes the directory s->standby for the identity and the chunk store. */
TC_MUST_CHECK int standby_prepare(struct storage_server *s);
TC_MUST_CHECK int standby_remove(struct storage_server *s);
/* Marks the directory as an outdated copy, and restarts the node. outdated_check() then returns DAMAGED. */
void server_outdated(struct storage_server *s);
TC_MUST_CHECK int outdated_check(struct storage_server *s);

/* server_backup.c */
void backups_open(struct storage_server *s); /* blocking */
void backups_close(struct storage_server *s);
void backups_beat(struct storage_server *s, struct store_beat_req *req); /* after scrub_beat() */
const struct backup_list *backups_held(const struct storage_server *s);
void handle_backup(struct request *q);

/* server_peer_watch.c */
void peer_watch_beat(struct storage_server *s, struct store_beat_req *req);

/* server_shipped_log.c */
void log_receiver_open(struct storage_server *s); /* blocking */
void log_receiver_close(struct storage_server *s);
struct shipped_log log_receiver_report(struct storage_server *s);
uint64_t log_receiver_bytes(const struct storage_server *s); /* of all its segments */
void handle_log(struct request *q);

/* server_disk_kind.c */
#define DISK_KIND_FILE "disk-kind"
void disk_kind_open(struct storage_server *s); /* blocking */
void handle_disk_kind(struct request *q);

/* server_failing.c */
TC_MUST_CHECK int failing_load(struct storage_server *s);
void failing_mark(struct storage_server *s, const char *why); /* blocking: the process ends */

/* server_fast_device.c */
TC_MUST_CHECK int fast_open(struct storage_server *s); /* after identity_load(); blocking */
void fast_close(struct storage_server *s);
bool fast_mismatched(struct storage_server *s); /* Would the node have to wait if it started now? Blocking. */
TC_MUST_CHECK int server_save_identity(struct storage_server *s); /* fast.halves.id, in a job of s->jobs */
/* The quarantined files on both devices, and their deletion in the background. */
struct aside server_quarantined(const struct storage_server *s);
void server_clean(struct storage_server *s);

/* joined.c */
TC_MUST_CHECK int joined_load(struct storage_server *s); /* behind map_load() */
void joined_fini(struct storage_server *s);
/* Map @m will be taken: what it changes. In the job that stores it, before the map; and when it counts. */
void joined_plan(struct storage_server *s, const struct map *m);
TC_MUST_CHECK int joined_map_save(struct storage_server *s);
void joined_map_saved(struct storage_server *s);
/* So many voters of C1 have to be known to a copy: a quorum of reads. */
uint32_t heal_sources(const struct map_pg *pg);
/* Is this store joining @pg, with chunks from an earlier membership? Until they are dropped it takes no writes and is no source. */
bool joined_has_leftovers(const struct storage_server *s, uint64_t pg);
void joined_kick(struct storage_server *s); /* shed[] changed */

/* server_data.c */
void handle_write(struct request *q);
void handle_read(struct request *q);
void handle_manifest(struct request *q);
void handle_map_get(struct request *q);
void handle_status(struct request *q);
/* Updates overtaken_writes. Call this with each new map, before recovery sees it. */
void writes_note_overtaken(struct storage_server *s);

/* server_digests.c */
void handle_digests(struct request *q);
void handle_recent_chunks(struct request *q);

/* server_relay.c */
bool relay_shape(const struct write_req *req);
/* Sends the payload of a WRITE whose item has been admitted to its recipients, and a receipt to the client. */
void relay_forward(struct request *q);
/* Gives a relayed WRITE its payload. False: it was answered, or it waits and is dispatched again. */
bool relay_claim(struct request *q);
void handle_relay(struct request *q);
void relay_close(struct storage_server *s);

/* server_unclean.c */
void handle_size_query(struct request *q);
void handle_chunk_seek(struct request *q);
void handle_chunk_survey(struct request *q);

/* server_damaged_chunks.c */
void handle_damaged_chunks(struct request *q);
void handle_reconcile(struct request *q);

/* server_keys.c */
/* False: who sent it has shown no key, and should have. Before anything of it is decoded. */
bool keys_let_in(struct storage_server *s, uint64_t peer, const struct wire_header *h);
/* Each time that a request is taken up. False: it was answered, or waits for the map. */
bool request_allowed(struct request *q);
/* Returns a shallow copy of the node's map. For a client with a key, it has no keys, snapshots or classes. */
struct map map_for_sender(const struct request *q);
void handle_secrets(struct request *q);
void keys_map_changed(struct storage_server *s);

/* server_gc.c */
void server_gc_take(struct storage_server *s, const struct store_beat_res *res);
void server_gc_end(struct storage_server *s); /* also if none is under way */

/* server_clock.c */
void clock_open(struct storage_server *s);
void clock_beat(struct storage_server *s, struct store_beat_req *req);
void clock_on_beat(struct storage_server *s, const struct store_beat_res *res);

/* server_leader.c */
int leader_open(struct storage_server *s);
/* These are for a server that does not register. The second searches for the leader, and returns UNREACHABLE at the @deadline. */
TC_MUST_CHECK int leader_links_open(struct storage_server *s);
TC_MUST_CHECK int leader_request(struct fiber *f, struct storage_server *s, uint16_t type, const void *req, uint64_t deadline,
                                 void *ret_res);
/* A last word to the leader: the disk fails. */
void leader_last_word(struct storage_server *s);
void leader_tell(struct storage_server *s); /* the next beat now */
void leader_repeat_beat(void *server); /* if the next beat is overdue; safe inside any callback */
void leader_close(struct storage_server *s);
void leader_want_map(struct storage_server *s, uint64_t epoch);
/* The members are those that @m names. Not from a callback of a link to a member. */
void leader_learn(struct storage_server *s, const struct map *m);
int identity_load(struct storage_server *s);
int map_load(struct storage_server *s);
struct rpc_link *leader_current(struct storage_server *s);

/* server_lost.c: called when the leader did not answer, or a member that does not lead did, and when the leader did */
void lost_silence(struct storage_server *s);
void lost_heard(struct storage_server *s);
/* The leader has told the node to wait. It gets no map meanwhile, so this asks only who the metadata servers are. */
void lost_follow_members(struct storage_server *s, uint64_t map_epoch);
/* server_refused.c; true: what is to be said and done about it was. */
void server_look(struct storage_server *s); /* is its directory still there? */
bool server_dir_other(struct storage_server *s); /* the same, blocking: is it another one? */
#define SERVER_DIR_OTHER "a disk was mounted over the data directory, or the fast device has changed"
bool register_refused(struct storage_server *s, const struct rpc_reply *reply);
void register_removed(struct storage_server *s, const struct store_register_res *res);

/* heal.c */
enum heal_mode { HEAL_LOCAL, HEAL_ALL };
struct heal {
    struct storage_server *s;
    struct chunk_key key;
    enum heal_mode mode;
    uint64_t from_epoch; /* blocks of older versions are left alone */
    uint64_t pg_epoch;
    bool only_gives; /* With HEAL_ALL, this copies only the versions that this node has. */
    bool unsettled; /* writes may be half acknowledged: leave alone what is unknown here without its version */
    /* The leader has confirmed that no writer is left, and nothing has become corrupt since. The caller may clear these at any time. */
    bool idle;  /* A corrupt version that a read quorum lacks may be forgotten (PROTOCOL 4.9). */
    bool clean; /* The file was also clean, so one replica's vote is enough if no other can be had. */
    bool accepted; /* The operator has made one vote enough, in every generation (PROTOCOL 4.13). */
    bool lost;  /* result: some block is lost (PROTOCOL 4.13), which alone is no error */
    bool unconfirmed; /* result: One of those blocks has its newest known version intact on some replica. */
    bool recording; /* It is recording lost blocks, which the chunk store reports as corruption. */
};
/* It runs to its end even if the fiber is cancelled. */
TC_MUST_CHECK int heal_chunk(struct fiber *f, struct heal *h);

/* recovery.c */
int recovery_open(struct storage_server *s);
void recovery_close(struct storage_server *s);
void recovery_map_changed(struct storage_server *s);
/* This store was not heard for a while: it may have missed writes. */
void recovery_cut_off(struct storage_server *s);
/* The client does not repeat a write that the other replicas have accepted, so the node counts as behind, as a full one does. */
void recovery_refused_write(struct storage_server *s);
double recovery_former_share(const struct storage_server *s); /* the estimated part of its data that it is about to drop */
double recovery_speed(const struct storage_server *s); /* how many of those a second, as of late */
uint64_t recovery_behind(const struct storage_server *s); /* placement groups still to be compared or filled, plus chunks that are due */
/* The part of that work which makes the node count as catching up, and which it reports to the leader. */
struct recovery_backlog {
    uint64_t groups, chunks;
};
struct recovery_backlog recovery_backlog(const struct storage_server *s);
/* Adds the placement groups in which this node may lack writes, or cannot take any. */
void recovery_list_lagging(const struct storage_server *s, struct lagging *to);
/* Up to @max placement groups that this newcomer has complete. */
uint32_t recovery_ready(struct storage_server *s, struct pg_ready *to, uint32_t max);
/* Whether this node has just read the chunk from its disk for the group's last transition (PROTOCOL 6.12). */
bool recovery_has_verified(const struct storage_server *s, const struct chunk_key *key);

/* recovery_former.c */
void recovery_beat(const struct storage_server *s, struct store_beat_req *req);
void recovery_set_draining(struct storage_server *s, bool draining);
void recovery_set_promised(struct storage_server *s, struct survival promised);
/* Whether the members of @pg survive less than promised, and more with this node, which is not one of them (PROTOCOL 6.14). */
bool recovery_makes_up_for_members(const struct storage_server *s, const struct map_pg *pg);

/* scrub.c, scrub_repair.c */
void scrub_open(struct storage_server *s);
void scrub_close(struct storage_server *s);
/* Blocks of this chunk are damaged here: repair it. */
void scrub_damaged(struct storage_server *s, const struct chunk_key *key);
/* The same for corruption that was not known before. */
void scrub_newly_damaged(struct storage_server *s, const struct chunk_key *key);
/* New corruption in these chunks ends an acknowledgement that covers them (PROTOCOL 4.18). */
void losses_note_damage(struct storage_server *s, uint64_t ino, uint32_t first, uint32_t last);
/* Adds the placement groups with a corrupt chunk that is neither repaired nor known to be lost. */
uint32_t scrub_untried(const struct storage_server *s); /* the corrupt chunks whose first repair has not ended yet */
void scrub_list_lagging(const struct storage_server *s, struct lagging *to);
void handle_accept_chunks(struct request *q);
/* Tries a corrupt chunk again at once, because it may have become repairable. */
void scrub_retry(struct storage_server *s, const struct chunk_key *key);
void handle_supply_blocks(struct request *q); /* supply.c */
void scrub_beat(struct storage_server *s, struct store_beat_req *req);
void scrub_on_beat(struct storage_server *s, const struct store_beat_res *res);
uint32_t scrub_permille(const struct storage_server *s);
void handle_scrub(struct request *q);
