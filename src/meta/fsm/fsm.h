/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The metadata state machine: namespace, sessions, X leases, cluster map, orphans and garbage, in a
 * kv.
 *
 * fsm_apply() takes log entries in order and is a pure function of (state, index, entry): time,
 * grant terms and every decision are in the entry. All changes of one entry and the applied index
 * go into one kv batch, so a restart continues behind whatever the kv kept. Everything else here
 * only reads.
 *
 * What the leader holds in memory (S, O, queues, recalls, session timing) is not here; fsm_apply()
 * tells what it must know as a list of effects. Every rule is checked again at apply: a leader's
 * own check before proposing only saves an entry.
 *
 * Ownership: the kv is borrowed until fsm_close(). One thread. Strings and horizon lists in answers
 * live in the wire_arena that the caller gives (or, where said, borrow until the next fsm_apply()).
 *
 * Keys in the kv begin with a byte 'a' to 'z'; a driver that keeps rows of its own in the same kv
 * uses others.
 */
#pragma once

#include "common/store/kv.h"
#include "common/wire/groups.h"
#include "namespace/barrier.h"

#define FSM_SESSION_TTL_MS 10000u /* unless SESSION_OPEN's command.expected names another */
#define FSM_SEQ_WINDOW 256u /* kept replies per session: watermark < seq <= watermark + window */
#define FSM_SIZE_MAX ((UINT64_C(1) << 52) - 1) /* chunk indexes are u32 */
#define FSM_XATTR_NAME_MAX 255u
#define FSM_XATTR_VALUE_MAX 65536u
#define FSM_XATTR_TOTAL_MAX (1u << 20)
#define FSM_XATTRS_MAX 4096u /* of one inode, from LEVEL_POSIX, because one step lists or copies them all */
#define FSM_REACH_MIN (UINT64_C(64) << 20)

struct fsm;

/*
 * Open the state in @kv (empty: not formatted yet, applied index 0).
 * Errors: IO, DAMAGED, VERSION.
 */
TC_MUST_CHECK int fsm_open(struct kv *kv, struct fsm **ret_fsm);
/* Accepts NULL. Always returns NULL. Leaves the kv open. */
struct fsm *fsm_close(struct fsm *f);
/* Limits the memory of the cache of decoded inodes. */
void fsm_limit_cache(struct fsm *f, uint64_t bytes);

/* A row of a dump, before it is sent to be loaded: the new group's log begins at 1, so no change of the old one may be
 * left in it (PROTOCOL 1.9). In place; what is no such row stays as it is. */
void fsm_row_restore(struct slice key, void *value, size_t len);

uint64_t fsm_applied(const struct fsm *f);      /* log index, 0: none */
uint64_t fsm_applied_term(const struct fsm *f); /* the Raft term of that entry */
uint64_t fsm_clock(const struct fsm *f);        /* highest command.time applied, ns */
/* A storage node may delete data only once its map has this epoch, which shows every snapshot that was deleted (PROTOCOL 17.5). */
uint64_t fsm_trim_barrier(const struct fsm *f);
uint32_t fsm_level(const struct fsm *f); /* in force: enum cluster_level */
struct load_req;
uint32_t fsm_load_level(const struct load_req *req); /* that must be in force when this piece of a dump comes in */
/* 0 if the state machine would accept this genesis record, otherwise INVAL. */
int fsm_genesis_check(const struct genesis *g);
uint64_t fsm_term_floor(const struct fsm *f);   /* the group must lead in a higher term: a dump was loaded (PROTOCOL 1.10) */
bool fsm_loading(const struct fsm *f); /* formatted, and a dump is being loaded: nothing else is served */
/* 0, or why the store could not be read, once: no answer of this state machine counts any more. */
int fsm_store_error(const struct fsm *f);
bool fsm_formatted(const struct fsm *f);        /* GENESIS was applied */

/* ---- applying -------------------------------------------------------------------------------- */

/* What an entry changed that a leader keeps books about. */
enum fsm_effect_kind {
    /* ino, session, gterm, gcount, epoch: replaces what this session held there */
    FSM_X_GRANTED = 1,
    /* ino, session, id that ended. keep: LEASE_S or LEASE_O that it became (same session, id (term
     * of the entry, gcount2)), or 0. recall: the one that the commit named */
    FSM_X_ENDED = 2,
    /* ino, session: the holder goes on under epoch (truncate); the grant id stays */
    FSM_X_EPOCH = 3,
    /* ino, session: size, times, mode, owner or xattrs were committed (an asked commit, too) */
    FSM_ATTR_CHANGED = 4,
    FSM_ORPHANED = 5,       /* ino: nlink is 0; reap it when nobody refers to it */
    FSM_REAPED = 6,         /* ino: gone */
    FSM_SESSION_OPENED = 7, /* session */
    FSM_SESSION_ENDED = 8,  /* session: closed or expired; its X are dead from here on */
    FSM_SESSION_FENCED = 9, /* session: goes on under the next incarnation (in epoch) */
    FSM_MAP_CHANGED = 10,   /* epoch: the new map epoch */
    FSM_GC_ADDED = 11,      /* epoch: id of the newest gc row */
    FSM_UNCLEAN = 12,       /* ino: for the sweeper */
    FSM_MENDED = 13,        /* ino: size recovered or reconciled; whatever waited goes on */
    FSM_PG_TABLE = 14,      /* the first table was made */
    FSM_STORE_CHANGED = 15, /* session: store id */
    FSM_LOCKS_ENDED = 16,   /* ino, session: holds L no longer */
    FSM_QUOTA_FULL = 17,    /* ino: its writer found no room; epoch: the directory with the quota */
    FSM_QUOTA_ENTERED = 18, /* ino: a directory that was moved below one */
    FSM_VERSION_LOST = 19,  /* ino: truncated to zero without a previous version; epoch: enum fsm_refusal */
    FSM_CREDITS_WANTED = 20, /* ino: a directory whose file quota is short only because of credits (PROTOCOL 15.5) */
    FSM_LINKS_CHANGED = 24,  /* ino: gained or lost a name in a tree in the trash, and nobody was told beforehand (PROTOCOL 14.7) */
    FSM_GOVERNED = 25,       /* ino, session: it has used the governance right; epoch: enum governance_use */
};

/* Why no state or previous version of a file can be kept (PROTOCOL 16.5, 16.6). */
enum fsm_refusal {
    REFUSAL_NONE,
    REFUSAL_CLIENT,
    REFUSAL_NO_CLONES,
    REFUSAL_NO_PATH,
    REFUSAL_UNCLEAN,
    REFUSAL_WRITER,
    REFUSAL_DEPTH,
    REFUSAL_STATES,
    REFUSAL_PACE,
};

struct fsm_effect {
    uint32_t kind;
    uint32_t keep;
    uint64_t ino;
    uint64_t session;
    uint64_t gterm, gcount;
    uint64_t epoch;
    uint64_t recall;
    uint64_t gcount2;
};

/*
 * Outcome of one entry. Zero-initialise, fini after each use.
 *
 * ignored: at or below the watermark, or past the window: no answer is owed to anybody (status says
 * why).
 *
 * duplicate: applied before; status and body are the kept ones, bytes unchanged, no effects.
 *
 * body: the encoded answer, NULL for an empty one; a status other than 0 has none.
 * entry_res: MAKE, LINK, UNLINK, RENAME, SETATTR, SETXATTR, REMOVEXATTR, LEASE_GET_X.
 * Their own: COMMIT, LOCK, STREAM, SESSION_OPEN, STORE_REGISTER. None: all others.
 */
struct fsm_result {
    uint32_t type; /* command.type */
    int status;    /* 0 or -TC_E_x */
    bool ignored;
    bool duplicate;
    uint64_t session, seq;
    struct buf *body;
    struct fsm_effect *effects;
    uint32_t n_effects, cap_effects;
};
void fsm_result_fini(struct fsm_result *r);

/*
 * Apply the entry at @index (== fsm_applied() + 1 or later; indexes in between were Raft's own
 * entries).
 * @entry is an encoded struct command; empty: an entry without content, only the index moves.
 * For a mutation command.type is the msg_type and command.body the request's body as the client
 * sent it. 0, or IO/NOSPC of the kv: then nothing was applied, and the state machine must be closed
 * and opened anew.
 */
TC_MUST_CHECK int fsm_apply(struct fsm *f, uint64_t index, uint64_t term, struct slice entry,
                            struct fsm_result *ret);

/*
 * What is known about a mutation before it is proposed, and for FATE (PROTOCOL 2.2).
 * NEW: propose it. KEPT: *ret (if not NULL) holds status and body. FINISHED: at or below the
 * watermark, ignore it. NO_SESSION, ENDED: refuse (SESSION_UNKNOWN, SESSION_EXPIRED). BEYOND: past
 * the window.
 */
enum fsm_known { FSM_NEW, FSM_KEPT, FSM_FINISHED, FSM_NO_SESSION, FSM_ENDED, FSM_BEYOND };
enum fsm_known fsm_known(struct fsm *f, uint64_t session, uint64_t seq, struct fsm_result *ret);
/* The same for ended sessions too: KEPT, NEW (never applied, and never will be if the session has
 * ended), FINISHED, or NO_SESSION (forgotten). */
enum fsm_known fsm_fate(struct fsm *f, uint64_t session, uint64_t seq, struct fsm_result *ret);

/* The same for batch @n of a session's stream (PROTOCOL 11.2). BEYOND: one before it is missing. */
enum fsm_known fsm_stream_known(struct fsm *f, uint64_t session, uint64_t n, struct fsm_result *ret);
uint64_t fsm_stream_next(const struct fsm *f, uint64_t session); /* The number of the only batch that is FSM_NEW, or 0. */
/* Operation @after of the session's stream: 0 if it was applied (0 is none), AGAIN if it is still to come, FENCED if it never will be. */
int fsm_stream_after(const struct fsm *f, uint64_t session, uint64_t after);

/* ---- namespace: reads. @session: who asks (0: nobody); decides ATTR_HELD in attr.flags ------- */

/* Attributes as committed. ATTR_HELD is set in flags when another session holds X, or a dead one
 * did and the size is not yet recovered (data_state UNSIZED): then they must not be shown
 * (PROTOCOL 3.4). NOENT. */
TC_MUST_CHECK int fsm_getattr(struct fsm *f, uint64_t session, uint64_t ino, struct wire_arena *a,
                              struct attr *ret_attr);
/* Where the directory @ino is, for people: @was, if that still leads there. */
struct wire_str fsm_path(struct fsm *f, uint64_t ino, struct wire_str was, struct wire_arena *a);
/* NOENT, NOTDIR, NAMETOOLONG, INVAL, STALE (no such directory). @ret_dir may be NULL; it is set on
 * NOENT, too. In `.snapshots`, AGAIN means that the work budget has ended, and that a later step gets further. */
TC_MUST_CHECK int fsm_lookup(struct fsm *f, uint64_t session, uint64_t parent, struct wire_str name,
                             struct wire_arena *a, struct attr *ret_attr, struct attr *ret_dir);
/* The same without attributes: for queues. *ret_mode gets the S_IFMT bits. */
TC_MUST_CHECK int fsm_dentry(struct fsm *f, uint64_t parent, struct wire_str name,
                             uint64_t *ret_ino, uint32_t *ret_mode);
/* Whether the request would change its names if it were applied now. These functions change nothing. */
bool fsm_would_unlink(struct fsm *f, const struct unlink_req *req);
bool fsm_would_rename(struct fsm *f, const struct rename_req *req);
/*
 * Entries behind @cookie, at most @max and about @max_bytes of names and attributes (0: no bound).
 * Cookies are unique in a directory and stay valid whatever is added or removed. plus: with
 * attributes, except of inodes that would be ATTR_HELD. "." and ".." are not among them (cookies 1
 * to 15 are never used). dir, parent, change, eof are set. sole is as fsm_sole() says: the leader knows who refers to it.
 * A page also ends at the work budget. Use fsm_list() for a snapshot, where it can then be empty.
 */
TC_MUST_CHECK int fsm_readdir(struct fsm *f, uint64_t session, uint64_t ino, uint64_t cookie,
                              uint32_t max, size_t max_bytes, bool plus, struct wire_arena *a,
                              struct readdir_res *ret);
TC_MUST_CHECK int fsm_readlink(struct fsm *f, uint64_t ino, struct wire_arena *a,
                               struct wire_bin *ret_target);
TC_MUST_CHECK int fsm_getxattr(struct fsm *f, uint64_t ino, struct wire_str name,
                               struct wire_arena *a, struct wire_bin *ret_value);
TC_MUST_CHECK int fsm_listxattr(struct fsm *f, uint64_t ino, struct wire_arena *a,
                                struct wire_bin *ret_names);
/* inodes in use, and 4 KiB blocks as far as committed (bytes of the stores are the leader's, from
 * beats). */
void fsm_usage(const struct fsm *f, uint64_t *ret_inodes, uint64_t *ret_blocks);
/* INO_CHECK: 1 alive (orphans, too), 2 dead (its blocks may go), 0 unknown (not yet allocated, or
 * not readable). */
uint8_t fsm_ino_state(struct fsm *f, uint64_t ino);
/* Of a live inode: whether a writer may be at it (X is held, or it is unclean), and its horizon, at most HORIZON_ROOM
 * entries; their number. */
uint32_t fsm_ino_garbage(struct fsm *f, uint64_t ino, bool *ret_held, struct horizon *ret_horizon);

/* ---- the trash (PROTOCOL 14) ------------------------------------------------------------------ */

struct fsm_trash {
    uint64_t dir, id; /* removed from this directory; ids ascend */
    uint64_t ino;
    uint32_t mode; /* S_IFMT bits */
    uint64_t removed, until, session, files, bytes;
    uint64_t superseded, version_time; /* as in trash_item */
    struct wire_str name; /* borrowed from the row */
    bool has_deleter, hot_journal;
    struct deleter deleter; /* its name is borrowed too */
    struct barrier barrier; /* of its directory, when it was deleted */
};
bool fsm_trashed(struct fsm *f, uint64_t ino); /* some removed name of it is kept */
uint64_t fsm_trash_ino(struct fsm *f, uint64_t dir, uint64_t id); /* 0: there is no such entry */
/* Is anything kept at all, or may it be? */
bool fsm_trash_on(const struct fsm *f);
void fsm_trash_usage(const struct fsm *f, uint64_t *ret_names, uint64_t *ret_blocks);
/* NOENT, NOTDIR, PERM. At most TRASH_LIST_MAX items; fewer than there are, or none, is no end: eof says so. */
TC_MUST_CHECK int fsm_trash_list(struct fsm *f, const struct trash_list_req *req, struct wire_arena *a, struct trash_list_res *ret);
/*
 * Names whose time ends first, behind (*until, *id), which move on: pairs for CMD_TRASH, at most @max. Only those whose time has
 * come by @now.
 */
uint32_t fsm_trash_due(struct fsm *f, uint64_t *until, uint64_t *id, uint64_t now, uint64_t *ret_pairs, uint32_t max);
/* A shortage that makes entries expire early (PROTOCOL 14.5). */
struct fsm_shortage {
    bool names;      /* the amounts count names; otherwise bytes */
    uint64_t now;    /* entries that have expired by this time are not chosen, because fsm_trash_due() gives them */
    uint64_t wanted; /* to be freed */
    uint64_t spare;  /* a trash no larger than this is left alone */
    unsigned kinds;  /* of the disks that lack the bytes (fsm_class_uses()) */
    /* Files of these classes that were created after `since` are still on those disks, because their migration is stalled. */
    const struct fsm_stall { uint64_t class_id, since; } *stalls;
    uint32_t n_stalls;
    uint64_t cursor; /* the directory at which the next call continues its search; 0 at first */
    uint64_t freed;  /* result: what the chosen entries hold */
    bool spent;      /* result: the trash has nothing more to give */
};
/* Chooses at most @max entries, as pairs for CMD_TRASH, and returns their number. */
uint32_t fsm_trash_evict(struct fsm *f, struct fsm_shortage *s, uint64_t *ret_pairs, uint32_t max);
/* Is @dir an orphaned directory that keeps other inodes alive? *ret_hidden: only by trash entries, so that cmd_reap.held may name it. */
bool fsm_trash_holds(struct fsm *f, uint64_t dir, bool *ret_hidden);

/* ---- snapshots (PROTOCOL 13) ---- */

#define FSM_STATES_COPY_MAX 2048u /* states of one file at which copies stop sharing */
#define FSM_STATES_MAX 3072u      /* the rest is reserved for cloned trees and previous versions */
#define FSM_VERSIONS_MAX 200u     /* previous versions of one file in the trash */
#define FSM_VERSIONS_NEWEST 60u   /* of these, the newest are never dropped for another one */
#define FSM_KEPT_MAX (FSM_SNAPSHOTS_MAX + FSM_STATES_MAX)
struct fsm_snapshot {
    uint32_t k;
    uint32_t slot;
    bool ended; /* mounts give up what they have of it, then SNAPSHOT_SWEEP is due until it is gone */
    uint64_t dir;
    uint64_t made; /* leader time, ns */
    struct wire_str name; /* borrowed until the next fsm_apply() */
};
/* The first with a number above @after; false: none. */
bool fsm_snapshot_next(const struct fsm *f, uint32_t after, struct fsm_snapshot *ret);
bool fsm_snapshot_ended(const struct fsm *f, struct fsm_snapshot *ret); /* the first of those */
/* The first directory above @after for which one was due before @now. */
bool fsm_schedule_due(struct fsm *f, uint64_t now, uint64_t after, uint64_t *ret_dir, uint64_t *ret_since);
struct cmd_schedule;
bool fsm_schedule_spare(const struct fsm *f, struct cmd_schedule *ret); /* the oldest scheduled one that is not its directory's newest */
/* The same, if its directory's class uses @kinds of disks. A search that exceeds the work budget continues at *@cursor in the next call. */
bool fsm_schedule_spare_on(struct fsm *f, unsigned kinds, uint32_t *cursor, struct cmd_schedule *ret);
struct snapshot_list_req;
struct snapshot_list_res;
/* Advances req->after to the last snapshot that it has examined, because a page may be empty without being the last. */
int fsm_snapshot_list(struct fsm *f, struct snapshot_list_req *req, struct wire_arena *a, struct snapshot_list_res *ret);
bool fsm_has_snapshots(const struct fsm *f, uint64_t dir); /* of its own: it cannot be removed, and nobody gets X of it */
uint32_t fsm_snapshots_made(const struct fsm *f); /* ever; generations that clones have begun are among them */
bool fsm_generations_used(const struct fsm *f); /* every store has to keep older generations */
bool fsm_clones_on(const struct fsm *f);
bool fsm_replaces(const struct fsm *f, const struct trash_req *req); /* it restores a version in place of a file (PROTOCOL 16.9) */
uint64_t fsm_quota_short_version(struct fsm *f, const struct trash_req *req); /* the quota that is too small for that; 0: none */
unsigned fsm_clone_depth(struct fsm *f, uint64_t ino); /* the number of its bases; 0: it is no clone */
/* Snapshots and states of clones that see the data of a file, ascending; their number, or an error of the store. Perhaps some more.
 * Whatever comes to see it later has a number above *ret_made. The file may be gone. */
TC_MUST_CHECK int fsm_kept(struct fsm *f, uint64_t ino, uint64_t ret_ks[FSM_KEPT_MAX], uint32_t *ret_made);
bool fsm_is_list(uint64_t ino); /* a directory `.snapshots`: it changes with those of others, and nobody caches it */
bool fsm_is_below(struct fsm *f, uint64_t ino, uint64_t dir); /* or may be */
/* Files below @dir that are held in X, or not the same on all voters: no snapshot is made before that has ended. At most @max. */
uint32_t fsm_busy_below(struct fsm *f, uint64_t dir, uint64_t *ret_inos, uint32_t max);

/* ---- leases and sessions --------------------------------------------------------------------- */

struct fsm_lease {
    uint64_t session;
    uint32_t incarnation;
    bool was_clean;
    bool dir;  /* of a directory: it is never dead */
    bool dead; /* its session has ended, or it ended unclean: SIZE_RECOVERED is due (PROTOCOL 3.6
                  (a)) */
    uint64_t gterm, gcount;
    uint64_t epoch;
    uint64_t reach;
};
/* True if the inode has an X row. False: none, or no such inode. */
bool fsm_lease(struct fsm *f, uint64_t ino, struct fsm_lease *ret_lease);
/*
 * The directory whose X another session has, and in which that may have changed what @session asks of @ino: itself or, unless it
 * is @known to have a reference to the inode, the one where that has its name (PROTOCOL 11.6). 0: none.
 */
uint64_t fsm_dir_held(struct fsm *f, uint64_t session, uint64_t ino, bool known);
/* From now on @fn is called for each directory entry that is added. Returns true if that was so already. */
bool fsm_watch_names(struct fsm *f, void (*fn)(void *arg, uint64_t dir, struct wire_str name), void *arg);
bool fsm_is_dir(struct fsm *f, uint64_t ino);
/* @session has X of @dir, and may change @ino there if nobody else refers to it: it has a name there, it is known where its other
 * names are, and nobody else's X is on it, dead or alive. */
bool fsm_sole(struct fsm *f, uint64_t session, uint64_t dir, uint64_t ino);
/* The inodes that @session holds in X, but for directories, above @after, ascending: at most @max into @ret_inos; the
 * number. */
uint32_t fsm_leases_of(struct fsm *f, uint64_t session, uint64_t after, uint64_t *ret_inos,
                       uint32_t max);

/* What the entry LOCK would answer now; *ret_session: whose lock, or L (ret->held), is in the way, 0: nobody's. STALE, INVAL. */
TC_MUST_CHECK int fsm_lock_look(struct fsm *f, const struct lock_req *req, struct lock_res *ret, uint64_t *ret_session);

enum fsm_session_state { FSM_SESSION_LIVE = 1, FSM_SESSION_CLOSED = 2, FSM_SESSION_EXPIRED = 3 };
struct fsm_session {
    uint64_t id;
    uint32_t incarnation;
    uint32_t state;
    uint64_t root;
    uint64_t watermark; /* the highest that an applied request bore */
    uint64_t opened;    /* leader time, ns */
    uint64_t ended;     /* FORGET is due an hour later */
    uint64_t n_x;       /* X rows that name it */
    uint64_t key;       /* that it belongs to; 0: none yet */
    bool sleeps;        /* its client knows what to do when something was taken from it */
    bool evicted;       /* Its client has been evicted (PROTOCOL 2.11). */
    bool read_only;     /* It was opened after that. */
    bool remembered;    /* It stays until it falls below fsm_evict_horizon(). */
    uint64_t origin;    /* the first session of its client, as far as that is known */
    const char *client; /* borrowed until the next fsm_apply() */
};
bool fsm_session(struct fsm *f, uint64_t session, struct fsm_session *ret_session);
bool fsm_session_live(const struct fsm *f, uint64_t session);
/* The first session with id > @after, ended ones included; false: none. Ascending: a loop over all.
 */
bool fsm_session_next(struct fsm *f, uint64_t after, struct fsm_session *ret_session);

/* ---- the cluster ----------------------------------------------------------------------------- */

uint64_t fsm_map_epoch(const struct fsm *f);
bool fsm_has_table(const struct fsm *f);
/* NULL until formatted. Borrowed until fsm_close(). */
const struct genesis *fsm_genesis(const struct fsm *f); /* Its n, w and r are the current target (fsm_replication.h). */
/* The metadata group with its endpoints. Borrowed until the next fsm_apply(). */
const struct member_info *fsm_members(const struct fsm *f, uint32_t *ret_n);
/* As of the last entry. */
const struct cluster_settings *fsm_settings(const struct fsm *f);
/* Clients' keys, and who may speak without one. Borrowed until the next fsm_apply(). */
const struct cluster_keys *fsm_keys(const struct fsm *f);
/* When the last session of that key ended; 0: none has. */
uint64_t fsm_key_used(struct fsm *f, uint64_t key);
/* The count of the first inode since this state was restored or recovered last; 0: it never was. */
uint64_t fsm_bump_ino(struct fsm *f);
/* The map as a delta from @have (0: whole). have == fsm_map_epoch(): epoch alone. Memory from @a.
 */
void fsm_map(struct fsm *f, uint64_t have, struct wire_arena *a, struct cluster_map *ret_map);
/* The placement table and the layouts, valid until the next entry. */
struct groups fsm_groups(const struct fsm *f);
bool fsm_store_holds_groups(const struct fsm *f, uint64_t store);

struct fsm_store {
    uint64_t store;
    uint32_t node;
    uint32_t state; /* enum store_state */
    uint32_t admin; /* enum store_admin */
    uint32_t drain_keeps; /* up to how many losses its drain must let replicas survive (PROTOCOL 6.14); 0 if it is not drained */
    uint64_t start, run;
    uint64_t capacity;
    uint64_t gc_cursor;
    bool served; /* a STORE_STATE entry said that this start is durable there: propose one at the
                    first beat of a start */
    char endpoint[256];
    char zone[64]; /* CONFIG_ZONE_MAX */
};
uint64_t fsm_row_map_epoch(struct slice meta); /* of a dump's row of table `a`; 0: it is none */
/* Is this row of a dump a store's? */
bool fsm_row_store(struct slice key, struct slice value, struct fsm_store *ret);
/* All known stores, by id. Borrowed until the next fsm_apply(). */
const struct fsm_store *fsm_stores(const struct fsm *f, uint32_t *ret_n);
const struct fsm_store *fsm_store(const struct fsm *f, uint64_t store); /* NULL: unknown */
/* Returns the directory that @node has now, as opposed to those that it has replaced, or NULL. */
const struct fsm_store *fsm_store_of_node(const struct fsm *f, uint32_t node);
/* One placement group (map.h). Borrowed until the next fsm_apply(); NULL: no table, or no such
 * group. */
const struct map_pg *fsm_pg(const struct fsm *f, uint32_t pg);

/* ---- work lists of the leader ---------------------------------------------------------------- */

/* Orphans with ino > @after, ascending; the number stored in @ret_inos. */
uint32_t fsm_orphans(struct fsm *f, uint64_t after, uint64_t *ret_inos, uint32_t max);

/*
 * Unclean inodes for the sweeper: those that need 3.6 (a) (X of a dead session) or (b) (mark set);
 * getattr's data_state tells which. Zero the cursor to begin; returns 0 at the end. An inode may
 * come twice.
 */
struct fsm_unclean_cursor {
    uint32_t phase;
    uint64_t session, ino;
};
uint32_t fsm_unclean(struct fsm *f, struct fsm_unclean_cursor *c, uint64_t *ret_inos, uint32_t max);

/* gc rows with id > @after, ascending, at most @max; the number. */
uint32_t fsm_gc(struct fsm *f, uint64_t after, struct gc_item *ret_items, uint32_t max);
/* First id still kept, and the last given (first > last: none). */
void fsm_gc_range(const struct fsm *f, uint64_t *ret_first, uint64_t *ret_last);

/* Hash over every row: equal on all members at equal applied index. Reads everything: for tests and
 * simulation. */
uint64_t fsm_state_hash(struct fsm *f);
/* Tests: cut the hash of names to these bits, so that directory slots collide. 0: whole. To be set
 * at every opening. */
void fsm_test_cookie_mask(struct fsm *f, uint64_t mask);
/* Tests: there may be snapshots before their level is in use. To be called at every opening. */
void fsm_test_snapshots(struct fsm *f);
/* For tests in which the storage nodes stripe files of any size. Call this at every opening. */
void fsm_test_tiny_stripes(struct fsm *f);
