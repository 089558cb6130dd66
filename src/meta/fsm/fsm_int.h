/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The inside of the metadata state machine; included by its own files and by those of the features (feature.h).
 *
 * One entry is one transaction. An operation checks everything before it changes anything, so a
 * refused one leaves no trace but its kept reply. Inode rows are changed in the cache and written
 * by inode_flush(); other rows go into the batch at once. An operation does not read the batch: one that
 * needs a row it has itself changed keeps track of it (only rename does, for directory slots). Entries of
 * several operations keep what is in the batch for those that follow (fsm_pending_rows.c).
 *
 * A failed read of the kv sets io_error; apply then gives up on the whole entry, whatever the
 * operation returned.
 */
#pragma once

#include <assert.h>
#include <endian.h>
#include <string.h>
#include <sys/stat.h>
#include <uthash.h>

#include "common/wire/map.h"
#include "common/wire/messages/schedule.h"
#include "meta/clone/clone.h"
#include "meta/fsm/expiry_horizon.h"
#include "meta/fsm/fsm.h"
#include "meta/keys/keys.h"
#include "meta/quota/quota.h"
#include "meta/snapshot/snapshot.h"
#include "meta/trash/trash.h"
#include "namespace/acl.h"
#include "namespace/rules.h"

#define FSM_FORMAT_VERSION 1
#define FSM_HORIZON_ROOM HORIZON_ROOM /* room in memory: HORIZON_MAX, and recoveries in a row */
#define FSM_CACHE_INODES 16384u
#define FSM_CACHE_DIR_LIVES 4 /* every name below leads through it */
#define FSM_CACHE_VISITS 64u
#define FSM_COOKIE_MIN 16u
#define COOKIE_HAS_MARKS 1u /* From LEVEL_BOUNDED, a directory that has ever had the mark of a removed slot has one here too. */
#define REAP_XATTRS 256u    /* From LEVEL_POSIX, one entry deletes so many extended attributes of an orphan. */
#define HINT_SHIFT 47 /* of a cookie's 63 bits a file knows the upper 16 */

/* First bytes of the keys. */
enum fsm_table {
    TAB_META = 'a',
    TAB_NAMES = 'b',   /* ino, directory: of files with several names */
    TAB_GENESIS = 'c',
    TAB_DENTRY = 'd',  /* parent, cookie */
    TAB_KEYS = 'e',    /* one row: clients' keys, once there are any; key -> when its last session ended; 0 -> fsm_bump_ino() */
    TAB_TRASH = 'f',   /* what was removed and is kept: fsm_trash.c */
    TAB_GC = 'g',      /* id */
    TAB_KEPT = 'h',    /* key of a row, snapshot: its value as of then (snapshot_int.h) */
    TAB_INODE = 'i',   /* ino */
    TAB_KEPT_BY = 'j', /* snapshot, key of a row */
    TAB_XHELD = 'k',   /* session, ino: X rows by session */
    TAB_LOCKS = 'l',   /* ino: advisory locks */
    TAB_MEMBERS = 'm', /* one row: the metadata group, once it was changed */
    TAB_NONCE = 'n',   /* nonce of a SESSION_OPEN */
    TAB_ORPHAN = 'o',  /* ino */
    TAB_PG = 'p',      /* pg */
    TAB_SETTINGS = 'q', /* one row, once one was changed */
    TAB_REPLY = 'r',   /* session, seq */
    TAB_SESSION = 's', /* id */
    TAB_TARGET = 't',  /* ino: symlink */
    TAB_UNCLEAN = 'u', /* ino: the mark is set, or X ended unclean */
    TAB_STORE = 'v',   /* id */
    TAB_DEAD = 'w',    /* session: dead incarnations in the map */
    TAB_XATTR = 'x',   /* ino, name */
    TAB_STREAM = 'y',  /* session: where its stream is */
    TAB_SNAPSHOT = 'z', /* number */
    TAB_QUOTA = '{',   /* directory; 0, ino: a deleted file that is charged */
    TAB_SCHEDULE = '|', /* directory: snapshots from time to time */
    TAB_STATES = '}',  /* file, generation: its states that clones have (fsm_frozen_state.c) */
    TAB_CREDIT = '~',  /* session, directory of a quota; 0, delegated directory (fsm_quota_credit.c) */
    TAB_VERSIONS = 0x7f, /* protected trees and their versions (versions/version_rows.h) */
    TAB_RETENTION = 0x80, /* locked files */
    TAB_OWNERS = 0x81, /* 0, directory: its record; client, directory: the client holds it */
    TAB_CLASS = 0x82, /* storage classes and layouts (class/fsm_class_rows.c) */
    TAB_CHANGED = 0x83, /* directory, bucket: what has changed there since its delegation was revoked (fsm_resend.c) */
    TAB_END,           /* behind the last */
};

struct key {
    uint8_t b[288];
    size_t n;
};

struct inode_lease {
    uint64_t session;
    uint32_t incarnation;
    bool was_clean;
    bool ended; /* unclean: only SIZE_RECOVERED removes it */
    uint64_t gterm, gcount;
    uint64_t epoch;
    uint64_t reach;
};

/* What an inode has to do with the trash (PROTOCOL 14). */
struct inode_trash {
    uint32_t names; /* removed names that lead to it and are kept */
    uint32_t held;  /* a directory: names that were removed from it and are kept */
    /*
     * The latest run of deletions without an addition or a pause. Below LEVEL_RETENTION only that run is restored with the directory
     * and counted in files and bytes. From that level on, the run only determines the mtime of the restored directory.
     */
    uint64_t first;       /* id of the first; 0: none, something was added since */
    uint64_t began, last; /* times of the first and the last */
    uint64_t mtime;       /* its own, before the first went */
    uint64_t files, bytes;
    uint64_t until; /* the last time of all that is held */
};

/* What a clone shows where it has no newer block of its own (PROTOCOL 16.2). */
struct inode_base {
    uint64_t state;  /* 0: it is no clone */
    uint64_t epoch;  /* its own at that moment; nothing is written under it */
    uint64_t size;   /* so much of the state */
    uint64_t blocks; /* that it shares, and that are not counted as in use again */
};

/* Of an inode without a type, which is a kept state of a file (fsm_frozen_state.c). */
struct inode_state {
    uint64_t file;
    uint32_t below;
    uint64_t holders, kept_rows; /* inodes, and their rows in table `h`, whose base it is */
};

/* Where dir_skip() ended when it last started at a directory, or passed over it (fsm_ancestors.c). */
struct dir_shortcut {
    uint64_t tree_version, stop, to;
};

/*
 * The numbers in the extension area of an inode's row, as X(tag, member), in ascending order of their tags. Only those that are not 0 are
 * stored. A tag is never reused, and a new one needs a feature level, because a server refuses a row with a tag that it does not know.
 */
#define INODE_EXTENSIONS(X) \
    X(1, named)           /* when it last got a name, other than by being created */ \
    X(2, version)         /* a file: the ID of its row in TAB_VERSIONS */ \
    X(3, versioning)      /* a directory: enum versioning_state */ \
    X(4, versioned_since) \
    X(5, version_rows)    /* a versioned directory: the number of its versions and delete markers */ \
    X(6, lock)            /* enum lock_flags */ \
    X(7, retain_until)    /* a file */ \
    X(8, retain_for)      /* a directory: its default retention, in seconds */ \
    X(9, lock_tally)      /* a locked file: the tally in which it is counted (retention/fsm_tally.c) */ \
    X(10, lock_queued)    /* why it is in the write-once queue (retention/fsm_write_once.c) */ \
    X(11, lock_idle)      /* a write-once directory, like the rest: after how many seconds without a change a file is locked */ \
    X(12, held_files)     /* with a legal hold */ \
    X(13, retained_files) /* an upper bound on those whose retention is running */ \
    X(14, retained_until) /* the latest of their dates */ \
    X(15, may_have_links) /* a versioned directory: it may contain files that are counted elsewhere */ \
    X(16, owner)          /* a directory: the client that has claimed it (owners/fsm_owners.c) */ \
    X(17, owner_serial)   /* the change number of its record, if it has ever had an owner */ \
    X(18, deleted_in)     /* the nearest such directory above the name that it lost last */ \
    X(19, class_id)       /* the storage class that a directory was given */ \
    X(20, revoked_session)     /* the last session whose write lease or delegation was revoked (fsm_resend.c) */ \
    X(21, revoked_incarnation) /* its first incarnation that does not rely on that lease */ \
    X(22, revoked_grant)       /* the change number of the entry that had granted it */ \
    X(23, revoked_changes)     /* what other sessions have changed since */ \
    X(24, deleted_class)       /* a deleted directory: the storage class that it had inherited */ \
    X(25, barrier)             /* a noncurrent version: identifies the directories that restricted access to it (PROTOCOL 20.7) */ \
    X(26, absent_from)         /* as in struct attr */ \
    X(27, absent_to) \
    X(28, former_versioning)   /* a directory that is deleted, or is being restored: its `versioning` and `lock` until then */ \
    X(29, former_lock) \
    X(30, entered)             /* as in struct attr */ \
    X(31, last_trashed)        /* a directory in a bucket: when its trash, or a directory in that, last got a file without a row */ \
    X(32, lost_from)           /* as in struct attr */ \
    X(33, traced_since)        /* a versioned directory: as in struct version_list_res */ \
    X(34, left_private)        /* a deleted directory or the top of an assembly: a private entry has been left out (PROTOCOL 14.9) */ \
    X(35, took_private)        /* such an entry that has been assembled into a tree nevertheless, and the top of that tree */ \
    X(36, opened)              /* a directory: when a change of its permissions or its parent last lost a barrier ... */ \
    X(37, opened_by)           /* ... by the clock of this session, if the change was asynchronous ... */ \
    X(38, opened_applied)      /* ... and then also when it was applied, which counts for all other sessions */
#define INODE_EXTENSION_MEMBER(tag, member) uint64_t member;

struct inode {
    union { /* the attributes that the namespace rules decide, as a whole and by name */
        struct ns_inode ns;
        struct {
            NS_INODE_FIELDS
        };
    };
    uint64_t blocks;
    uint64_t change;
    uint64_t epoch;
    uint64_t parent;
    uint64_t bound; /* no block at or past this offset, but under the X of now (its reach) */
    uint64_t since; /* largest size committed since the last horizon entry (PROTOCOL 5.1) */
    uint64_t utimes_epoch, utimes_seq; /* where an explicit utimes was ordered (PROTOCOL 9.1) */
    uint64_t unclean_from;             /* oldest epoch of the unclean mark, 0: not set */
    uint64_t home;    /* the directory that it is counted in, 0: none (fsm_usage.c) */
    union {
        uint64_t cookie;        /* a directory's: of its name there */
        uint64_t deleted_below; /* a regular file without a name: the nearest quota above its last one (PROTOCOL 15.9) */
    };
    uint64_t counted; /* in memory alone: its size as it is counted there */
    struct fsm_below below; /* a directory's; what f->sums has comes on top */
    uint64_t written; /* the last epoch under which a caller wrote or cut (PROTOCOL 3.8); 0: perhaps that of now */
    uint64_t replaced; /* 1 + the blocks of older generations that were ever overwritten (PROTOCOL 13.18); 0: not counted */
    INODE_EXTENSIONS(INODE_EXTENSION_MEMBER)
    uint32_t xattrs, xattr_bytes;
    bool clean; /* durable on all voters; false while X is held */
    bool tells; /* a directory: what has its only name here knows that */
    bool listed; /* a file: its names are in TAB_NAMES */
    bool has_lease;
    bool moved; /* it had another place, where a snapshot may see it (fsm_preimage.c) */
    bool closed; /* a state of it is kept as it is now: its next epoch is of the next generation */
    uint32_t hint; /* a file: one above the upper 16 bits of the cookie of its newest name; 0: not known */
    struct inode_lease lease;
    struct inode_trash trash;
    struct inode_base base;
    struct inode_state state;
    uint32_t n_horizon;
    struct horizon horizon[FSM_HORIZON_ROOM]; /* ascending sizes and epochs */

    bool dirty, gone;
    uint8_t lives; /* visits of the cache's trimming that it outlives unless it is used again */
    uint32_t kept;    /* its row was kept for this snapshot, or a newer one; 0: not known */
    uint64_t made_by; /* the entry that made it, if it was in the cache ever since */
    struct dir_shortcut shortcuts[2]; /* for walks without and with a stop */
    struct inode *next_dirty;
    UT_hash_handle hh;
};

/* Something was added to @dir, which ends the current run of deletions (struct inode_trash). */
static inline void trash_added(struct inode *dir)
{
    dir->trash.first = 0;
}

/* Where the stream of a session is (PROTOCOL 11.2). Its row is fsm_writeback.c's. */
#define STREAM_ANSWER_MAX 160
struct stream {
    uint64_t n;                 /* the last batch applied; 0: none, and no row */
    uint64_t settled;           /* every operation up to here was applied, or never will be ... */
    uint64_t lost, lost_to;     /* ... as those of [lost, lost_to) */
    uint64_t ino_from[2], ino_to[2]; /* numbers for what it makes: the range in use, and the next */
    uint8_t answer_len, answer[STREAM_ANSWER_MAX]; /* to batch n */
};

struct session {
    uint64_t id;
    uint32_t incarnation;
    uint32_t state; /* enum fsm_session_state */
    uint64_t root;
    uint64_t nonce;
    uint64_t opened, ended;
    uint32_t ttl_ms;
    bool sleeps; /* opened by a client of LEVEL_SLEEP, when that was in force */
    bool evicted;    /* fsm_evict.c, like the next two */
    bool read_only;  /* It was opened after its client's eviction. */
    uint64_t origin; /* the first session of its client; 0 if it was opened below LEVEL_FENCING */
    bool claimant;   /* Its client has claimed a directory (PROTOCOL 22). */
    uint64_t open_epoch; /* map epoch in the answer to its opening */
    uint64_t watermark;  /* not in the session's row: each kept reply bears it */
    uint64_t n_x;        /* counted from TAB_XHELD */
    uint64_t key;        /* whose it is: a client's key, KEY_OF_SERVERS, or 0: of the first that asks in its name */
    char client[256];
    char shown[256];     /* the same for people: nothing in it moves a terminal */
    uint64_t kept[FSM_SEQ_WINDOW / 64]; /* bit seq % window: a reply is kept */
    struct stream stream;
    struct session *prev, *next; /* in fsm.live, while it is live */
    struct session *client_prev, *client_next; /* those with the same origin (fsm_evict.c) */
    UT_hash_handle hh;
};

struct dslot {
    bool found;
    uint64_t ino;
    uint32_t mode;   /* S_IFMT bits */
    uint64_t cookie; /* where it is, or would be put */
};

/* The rows whose keys are this prefix and one number have no number outside these limits (fsm_row_ranges.c). */
struct row_range {
    uint8_t prefix[10];
    uint64_t first, last;
    uint64_t put_by; /* the last log entry that put a row of any range that belongs into this slot */
};

struct fsm {
    struct kv *kv;
    struct kv_batch *batch;
    struct wire_arena arena; /* of the entry being applied */

    /* the row of TAB_META */
    bool formatted;
    uint64_t applied, applied_term;
    uint64_t clock;
    uint64_t next_ino, next_session;
    uint64_t gc_first, gc_next;
    uint64_t n_inodes, n_blocks;
    uint64_t n_locked; /* rows of TAB_LOCKS */
    uint64_t map_epoch;
    uint64_t dead_below;
    uint64_t epoch_floor;               /* no epoch given from now on is below it: a dump was loaded (fsm_load.c) */
    uint64_t loading, load_id, load_seq; /* 1: a dump is being loaded, its pieces up to load_seq are in */
    uint64_t level;                      /* in force, 0: LEVEL_RELEASED */
    uint64_t change_base, term_floor;    /* a dump was loaded: all changes and terms of its group were below these */
    uint64_t trash_id, trash_names, trash_blocks; /* last id given; what there is */
    uint64_t shares;                     /* that were ever begun: their numbers are never used again */
    uint64_t count_dir, count_cookie;    /* names up to here are counted; UINT64_MAX: all */
    struct usage_sums *sums;             /* what directories are still to be told of what is below them; one allocation, or NULL */

    struct genesis genesis;
    struct buf *genesis_body; /* what genesis borrows from */
    struct wire_arena genesis_arena;
    struct cmd_members members; /* n is 0: as in genesis */
    struct buf *members_body;
    struct wire_arena members_arena;
    struct cluster_settings settings;
    struct expiry_horizon expiry;
    struct session *sessions; /* in ascending order of ids */
    struct session *live;     /* those that have not ended, in the same order */
    struct origin *origins;   /* all of them again, by their clients (fsm_evict.c) */
    uint64_t n_live, n_remembered; /* session_is_remembered() */
    struct queue *queues;     /* fsm_queues.c */
    struct fsm_store *stores; /* in ascending order of ids */
    uint32_t n_stores;
    struct map_pg *pgs;        /* NULL: no table */
    uint64_t *pg_changed;      /* map epoch at which each changed last */
    bool *pg_page_dirty;       /* NULL unless the table is stored in pages (fsm_pg_rows.c) */
    struct dead_session *dead; /* in ascending order */
    uint32_t n_dead;

    /* the features (feature.h) */
    struct keylist *keys;
    struct classes *classes;
    bool classes_dirty;
    struct class_changes *class_changes; /* of the entry being applied, or NULL (class/fsm_reclassify.c) */
    struct quota_state *quota;
    struct trash_state *trash;
    struct retention_state *retention;
    struct schedules *schedules;
    uint32_t snapshots; /* that there are: only then anything of the past is kept */
    struct past *past;  /* snapshot_int.h; NULL: none was ever made */
    struct busy *busy;  /* fsm_snapshot_blockers.c; NULL: not asked for yet */
    bool test_snapshots, tiny_stripes;

    struct inode *cache;
    uint64_t cache_max; /* inodes */
    uint64_t tree_version; /* Shortcuts of other versions are void (fsm_ancestors.c). */
    struct inode *dirty;
    void (*name_watcher)(void *arg, uint64_t dir, struct wire_str name); /* It has no effect on the state. */
    void *name_watcher_arg;
    struct row_range ranges[128];
    uint64_t cookie_mask; /* tests make cookies collide; else 0 */

    struct early_ring *early; /* recent notes, which are not replicated (events/early_expiry.h) */

    /* the entry being applied */
    uint64_t index, term;
    uint64_t now;
    uint64_t called; /* the time of the system call whose deferred effect is being applied, even if that was resent; or 0 */
    uint64_t expected; /* command.expected */
    uint32_t resent;   /* while a resent operation is applied, the incarnation under which it was acknowledged; otherwise 0 */
    uint64_t asker;    /* command.key */
    struct fsm_result *res;
    uint64_t changes;   /* that rises with whatever is changed */
    struct {            /* what an operation looked up when it was judged, for its doing */
        uint64_t changes, parent;
        const char *name;
        struct dslot slot;
    } found[2];
    bool has_pending;
    struct pending_row *pending;
    bool map_dirty;
    int io_error;
    int store_error; /* the first io_error of all: it is not forgotten */
    bool failed;
};

/* Is the entry being applied a batch from a client's write-back log? */
static inline bool entry_is_batch(const struct fsm *f)
{
    return f->res && f->res->type == MSG_STREAM;
}

/* Was the timestamp @time issued by a wrong clock, from which the cluster time has since been set back (PROTOCOL 9.9)? */
static inline bool time_is_void(const struct fsm *f, uint64_t time)
{
    return f->expiry.resets && time > f->clock;
}

/* The kv could not be read, or holds what no entry has written. */
static inline void io_fail(struct fsm *f, int err)
{
    f->io_error = err;
    if (f->store_error == 0)
        f->store_error = err;
}

/* Ends a read outside an entry: returns its I/O error, if it had one, and otherwise @r. */
static inline int io_error_take(struct fsm *f, int r)
{
    int e = f->io_error;

    f->io_error = 0;
    return e < 0 ? e : r;
}

/* ---- fsm_row.c: keys, rows, cache ------------------------------------------------------------ */
/* The first key of a table, and the key of its row if it has only one. */
static inline struct key key_table(uint8_t table)
{
    return (struct key){.b = {table}, .n = 1};
}
struct key key_u64(uint8_t table, uint64_t a);
struct key key_u64x2(uint8_t table, uint64_t a, uint64_t b);
struct key key_xattr(uint64_t ino, struct wire_str name);
uint64_t key_get_u64(struct slice key, size_t at); /* big-endian */
static inline struct slice key_slice(const struct key *k)
{
    return slice_of(k->b, k->n);
}
static inline bool key_is_view(const struct key *k)
{
    const uint8_t t = k->b[0];

    return (t == TAB_DENTRY || t == TAB_INODE || t == TAB_TARGET || t == TAB_XATTR) && k->b[1] >> 6 == 1;
}
void row_put(struct fsm *f, struct key k, const void *value, size_t len);
void row_del(struct fsm *f, struct key k);
void row_del_once(struct fsm *f, struct key k); /* of tables whose rows are put once and always removed so: kv_batch_del_once() */
/* 0 or NOENT; another error sets io_error and is returned, too. */
int row_get(struct fsm *f, struct key k, struct kv_value *ret);
uint64_t row_get_u64(struct fsm *f, struct key k); /* the number that the row begins with; 0: there is no such row */
/* Rows of [from, to) by table; the bounds are copied into *bounds, which must live as long as the
 * iterator. */
struct row_bounds {
    struct key from, to;
};
struct kv_iter *row_iter(struct fsm *f, struct row_bounds *bounds, struct key from, struct key to);
void row_iter_end(struct fsm *f, struct kv_iter *it);
/* Calls @row for each row of a table whose keys are one number, until it fails. */
int load_table(struct fsm *f, uint8_t table, int (*row)(struct fsm *f, uint64_t id, struct slice value));

/* The row in the cache; NULL if there is none. Valid until the next entry or read call. */
struct inode *fsm_inode_get(struct fsm *f, uint64_t ino);
/* As fsm_inode_get, but a row not cached is decoded into *room (for long scans). */
const struct inode *inode_peek(struct fsm *f, uint64_t ino, struct inode *room);
struct inode *inode_new(struct fsm *f, uint64_t ino);
void inode_put(struct fsm *f, const struct inode *in); /* its row, past the cache */
bool inode_decode(struct slice row, uint64_t ino, struct inode *in);
void inode_dirty(struct fsm *f, struct inode *in);
void inode_remove(struct fsm *f, struct inode *in);
void inode_flush(struct fsm *f); /* all dirty rows into the batch */
void inode_cache_trim(struct fsm *f);
void inode_cache_drop(struct fsm *f);

void meta_save(struct fsm *f);
int meta_load(struct fsm *f);
int meta_decode(struct fsm *f, struct slice row);

/* ---- fsm_pending_rows.c --------------------------------------------------------------------------- */
void pending_begin(struct fsm *f); /* row_get() sees what is put and removed from now on */
void pending_end(struct fsm *f);
void pending_put(struct fsm *f, struct slice key, struct slice value, bool gone);
/* True: the entry has this row in its hands. The value is borrowed until pending_end(). */
bool pending_get(const struct fsm *f, struct slice key, struct kv_value *ret, int *ret_status);

/* ---- fsm_queues.c ---------------------------------------------------------------------------- */
int queues_load(struct fsm *f);
void queues_unload(struct fsm *f);
void queues_note(struct fsm *f, struct slice key, bool present); /* a row of any table is put or deleted */

/* ---- directory slots ------------------------------------------------------------------------- */
int dslot_find(struct fsm *f, uint64_t parent, struct wire_str name, struct dslot *ret);
void dslot_put(struct fsm *f, uint64_t parent, uint64_t cookie, struct wire_str name, uint64_t ino,
               uint32_t mode);
/* @taken: a cookie of the same directory that this entry has just put (0: none). */
void dslot_del(struct fsm *f, uint64_t parent, uint64_t cookie, uint64_t taken);
/* A name that the file @in has in @dir, copied into @room. Empty: none was found among the first thousands. */
struct wire_str dslot_name(struct fsm *f, const struct inode *dir, const struct inode *in, char room[NAME_LEN_MAX]);
/* Decode a slot's value; false for the mark of a removed one. */
bool dslot_decode(struct slice value, uint64_t *ret_ino, uint32_t *ret_mode,
                  struct wire_str *ret_name);
/* An existing directory that is still linked, and whose names @session may change: STALE, NOTDIR, NOENT, LEASE_CONFLICT. */
uint64_t name_cookie(const struct fsm *f, struct wire_str name); /* a keyed hash, and the first slot that the name can take */
int dir_get(struct fsm *f, uint64_t ino, uint64_t session, struct inode **ret);

/* ---- fsm_row_ranges.c ---- */
/* Like row_iter(), from the key @from to the last row that differs from it only in the last number. It is for entries and the trash. */
struct kv_iter *range_from(struct fsm *f, struct row_bounds *bounds, struct key from);
/* The same in descending order; continue with kv_iter_prev(). */
struct kv_iter *range_down_from(struct fsm *f, struct row_bounds *bounds, struct key from);
void range_widen(struct fsm *f, const struct key *k); /* The row @k is being put. */

/* ---- fsm_ancestors.c ---- */
bool dir_is_plain(struct fsm *f, const struct inode *dir);
/* Returns the nearest directory at or above @dir that is not plain, or that has the number @stop. @dir may be NULL, and @stop 0. */
const struct inode *dir_skip(struct fsm *f, const struct inode *dir, uint64_t stop);
/* The same without a stop, but it returns a plain directory if @budget ends there. */
struct work_budget;
const struct inode *dir_skip_within(struct fsm *f, const struct inode *dir, const struct work_budget *budget);
/* Call this when @dir stops being plain. With NULL, it may be any directory. */
void dir_skips_end(struct fsm *f, struct inode *dir);

/* ---- fsm.c ----------------------------------------------------------------------------------- */
struct fsm_effect *effect_add(struct fsm *f, enum fsm_effect_kind kind, uint64_t ino,
                              uint64_t session);
void fsm_reply(struct fsm *f, const struct wire_schema *schema, const void *body);
/* The inode was changed by this entry. */
static inline void inode_touch(struct fsm *f, struct inode *in)
{
    if (time_is_void(f, in->ctime))
        in->ctime = f->now;
    in->change = f->change_base + f->index;
    inode_dirty(f, in);
}

/* ---- fsm_writeback.c ---------------------------------------------------------------------------- */
/* The check of PROTOCOL 11.2. True: go on; else the result is complete. */
bool stream_once(struct fsm *f, const struct session *s, const struct stream_req *req);
int op_stream(struct fsm *f, const struct stream_req *req);
bool stream_ino_open(const struct fsm *f, uint64_t ino); /* something may yet be made with this number */
int stream_load(struct fsm *f);
void stream_forget(struct fsm *f, const struct session *s);

/* ---- fsm_lease.c ----------------------------------------------------------------------------- */
bool lease_dead(const struct fsm *f, const struct inode *in);
/* The condition @e of a rename or unlink, for the inode @in that has the name (NULL: none): CHANGED, LEASE_CONFLICT (PROTOCOL 9.6). */
TC_MUST_CHECK int expect_check(const struct fsm *f, const struct expected *e, const struct inode *in, uint64_t session);
/* 0: nobody but perhaps @session holds X; LEASE_CONFLICT otherwise. */
int lease_check(const struct fsm *f, const struct inode *in, uint64_t session);
bool lease_own(const struct fsm *f, const struct inode *in, uint64_t session);
void lease_grant(struct fsm *f, struct inode *in, uint64_t session);
/* No block of @in is of a higher generation. */
static inline uint32_t inode_gen(const struct fsm *f, const struct inode *in)
{
    return epoch_gen(MAX(in->epoch, f->epoch_floor));
}
void epoch_next(struct fsm *f, struct inode *in);
uint64_t epoch_held_next(const struct fsm *f, struct inode *in); /* of an X that goes on */
void epoch_lift(struct fsm *f, struct inode *in); /* before the size changes: above what a loaded dump does not know */
/* The epoch ends; whoever wrote, did so under it or before. To be called before it is raised. */
void written_keep(const struct fsm *f, struct inode *in);
uint64_t written_last(const struct inode *in);
void lease_end(struct fsm *f, struct inode *in);
bool lease_held(const struct fsm *f, const struct inode *in); /* there is an X: that of a directory ends with its session */
void lease_to_grant(const struct fsm *f, const struct inode *in, struct grant *ret);
uint64_t inode_reach(const struct inode *in);
void inode_blocks_set(struct fsm *f, struct inode *in, uint64_t blocks);
/* Entries at or above @size are covered by a new one; what remains. */
uint32_t horizon_after(const struct inode *in, uint64_t size);
void horizon_add(struct fsm *f, struct inode *in, uint64_t size, uint64_t epoch);
int op_lease_get_x(struct fsm *f, const struct lease_get_req *req);
int op_commit(struct fsm *f, const struct commit_req *req);
int op_size_recovered(struct fsm *f, const struct cmd_size_recovered *cmd);
int op_reconciled(struct fsm *f, const struct cmd_reconciled *cmd);

/* ---- fsm_delegation.c ------------------------------------------------------------------------------ */
void dir_lease_grant(struct fsm *f, struct inode *dir, uint64_t session);
void dir_lease_end(struct fsm *f, struct inode *dir, uint32_t keep, uint64_t recall);
/* fsm_sole() of @in, which has a name in @dir. */
bool dir_alone(const struct fsm *f, uint64_t session, const struct inode *dir, const struct inode *in);
int dir_get_x(struct fsm *f, struct inode *dir, uint64_t session, bool takes_credit); /* LEASE_GET_X */

/* ---- fsm_locks.c ----------------------------------------------------------------------------- */
int op_lock(struct fsm *f, const struct lock_req *req);
int op_lock_end(struct fsm *f, const struct lock_end_req *req);
void locks_reap(struct fsm *f, uint64_t ino); /* the inode goes */
int locks_load(struct fsm *f);

/* ---- fsm_names.c ----------------------------------------------------------------------------- */
/* @batched is the record in a write-back batch, or NULL. Such an operation has completed, so it gets no reply and no quota check. */
int op_make(struct fsm *f, const struct make_req *req, const struct stream_op *batched);
int op_link(struct fsm *f, const struct link_req *req, const struct stream_op *batched);
int op_unlink(struct fsm *f, const struct unlink_req *req, const struct stream_op *batched);
int op_rename(struct fsm *f, const struct rename_req *req, const struct stream_op *batched);
int op_reap(struct fsm *f, const struct cmd_reap *cmd);
/* Applies a plan that changes the attributes of @in and no directory entry. */
void plan_apply_attrs(struct fsm *f, const struct ns_plan *plan, struct inode *in);

/* What a request says about a name that it deletes or replaces. */
struct deletion {
    bool written;      /* see unlink_req */
    uint64_t size;
    uint64_t min_keep; /* seconds */
    bool version;      /* the inode was made for the trash and has no other name, so it must be kept */
    bool recorded;     /* the caller maintains the rows of the key in a versioned directory */
    bool purge;        /* the directory is deleted for good: nothing enters the trash, and the caller deletes the slot */
    bool tree;         /* the inode is a directory that enters the trash with all its entries ... */
    uint64_t until;    /* ... and expires at this time */
    uint64_t earlier;  /* the time at which it was deleted with its tree, which is being dismantled now; otherwise 0 */
    bool was_private;  /* It had lost its barrier when it was assembled into that tree (PROTOCOL 14.9). */
    uint64_t superseded, version_time; /* as in trash_item */
    bool hot_journal;                  /* see unlink_req */
    const struct deleter *by; /* NULL: not known */
};
/* The value for deletion.by, from a request with the field `deleter`. */
#define DELETER_OF(req) ((req)->has_deleter ? &(req)->deleter : NULL)
/* Deletes @name, which is in the slot @cookie of @dir and leads to @in, which is no directory. All checks have been made. */
void name_delete(struct fsm *f, struct inode *dir, uint64_t cookie, struct wire_str name, struct inode *in, const struct deletion *how);

/* ---- dentry.c -------------------------------------------------------------------------------- */
struct dentry {
    struct inode *dir;
    uint64_t cookie; /* of its slot */
    struct wire_str name;
    bool reused; /* a rename passes the slot from one inode directly to another */
};
/* The entry @to refers to @in from now on. If @from is not NULL, the inode moves from that entry. */
void dentry_add(struct fsm *f, const struct dentry *to, struct inode *in, const struct dentry *from);
void dentry_remove(struct fsm *f, const struct dentry *e, struct inode *in, const struct deletion *how);

/* ---- fsm_attr.c ------------------------------------------------------------------------------ */
int op_setattr(struct fsm *f, const struct setattr_req *req, const struct stream_op *batched);
int op_setxattr(struct fsm *f, const struct setxattr_req *req);
int op_removexattr(struct fsm *f, const struct removexattr_req *req);
void xattrs_copy(struct fsm *f, const struct inode *from, struct inode *to); /* @to is new */
/* Returns true if the orphan @in has few enough extended attributes to be deleted with it. Otherwise this deletes some. */
bool xattrs_reap(struct fsm *f, struct inode *in);
bool has_capabilities(struct fsm *f, const struct inode *in);
void xattr_set(struct fsm *f, struct inode *in, struct wire_str name, struct wire_bin value,
               bool had, size_t old_len);

/* ---- fsm_session.c --------------------------------------------------------------------------- */
struct session *session_find(const struct fsm *f, uint64_t id);
int session_load(struct fsm *f);
void session_unload(struct fsm *f);
void session_save(struct fsm *f, const struct session *s);
void session_end(struct fsm *f, struct session *s, enum fsm_session_state state);
int op_session_open(struct fsm *f, const struct session_open_req *req);
void session_belongs(struct fsm *f, struct session *s); /* to who asks, if to nobody so far */
int op_session_close(struct fsm *f, struct session *s);
int op_session_expire(struct fsm *f, const struct cmd_sessions *cmd);
int op_session_forget(struct fsm *f, const struct cmd_sessions *cmd);
/* What the session wrote under its incarnation of now is dead; it goes on with the next. */
void session_fence(struct fsm *f, struct session *s);
bool reply_kept(const struct session *s, uint64_t seq);
/* Walk @path from the directory @from; symbolic links are not followed. */
int path_resolve(struct fsm *f, uint64_t from, struct wire_str path, uint64_t *ret_ino);
void reply_save(struct fsm *f, struct session *s, uint64_t seq, uint64_t watermark);
int reply_load(struct fsm *f, uint64_t session, uint64_t seq, struct fsm_result *ret);

/* ---- fsm_stores.c ---- */
struct fsm_store *store_find(const struct fsm *f, uint64_t store);
struct fsm_store *store_insert(struct fsm *f, uint64_t store);
void store_save(struct fsm *f, const struct fsm_store *st);
void stores_take(struct fsm *f, const struct map *m); /* stores and groups as in @m, which has a table. The caller saves them */
void pg_table_new(struct fsm *f);
void pg_save(struct fsm *f, uint32_t i);
/* Replaces the placement or holder group @id, and saves it. This may be called inside FOR_EACH_GROUP(). */
void group_put(struct fsm *f, uint64_t id, const struct map_pg *group);
void pg_pages_flush(struct fsm *f); /* at the end of an entry that has changed the map */
bool store_decode(struct fsm_store *st, struct slice row);
int pg_row_load(struct fsm *f, uint64_t id, struct slice value);
int op_store_register(struct fsm *f, const struct store_register_req *req);
int op_store_admin(struct fsm *f, const struct node_admin_req *cmd);
int op_store_state(struct fsm *f, const struct store_info *cmd);
int op_pg_update(struct fsm *f, const struct cmd_pg_update *cmd);

/* ---- fsm_cluster.c --------------------------------------------------------------------------- */
int cluster_load(struct fsm *f);
int cluster_load_rows(struct fsm *f); /* stores, groups, dead sessions */
void cluster_unload(struct fsm *f);
int op_genesis(struct fsm *f, struct slice body);
int op_gc_trim(struct fsm *f, const struct cmd_gc_trim *cmd);
void gc_add(struct fsm *f, uint64_t ino, uint64_t size, uint64_t epoch, uint64_t reach);
void dead_add(struct fsm *f, uint64_t session, uint32_t incarnation);
void map_touch(struct fsm *f); /* the map changes with this entry: a new epoch, once */
void map_finish(struct fsm *f);

/* ---- fsm_members.c --------------------------------------------------------------------------- */
int op_members(struct fsm *f, const struct cmd_members *cmd);
int members_load(struct fsm *f);
void members_unload(struct fsm *f);

/* ---- fsm_settings.c ---- */
void settings_first(struct fsm *f);
int settings_load(struct fsm *f);
int op_settings(struct fsm *f, const struct cluster_settings *cmd);

/* ---- fsm_load.c ----------------------------------------------------------------------------- */
int op_load(struct fsm *f, const struct load_req *req);

/* fsm_counter_bump.c. The stores' map, if it is newer than the state's own; else NULL. Returns: caller frees. */
struct map *bump_newer_map(struct fsm *f, struct wire_bin stores_map, uint64_t own_epoch);
/* How many leaps at once take a state of this @age beyond all that the stores may know. */
uint32_t bump_factor(struct fsm *f, struct wire_bin stores_map, uint64_t own_epoch, const struct map *newer, uint64_t age);
void bump_counters(struct fsm *f, const struct fsm *old, struct wire_bin stores_map, uint64_t age, uint32_t times); /* @old may be @f */
void bump_cluster(struct fsm *f, const struct map *newer, uint32_t times); /* then, when its rows are in memory */
int op_recover(struct fsm *f, const struct cmd_recover *cmd);

/* ---- fsm_read.c ------------------------------------------------------------------------------ */
/* As clients are told it: rows that a dump brought have changed with its loading (PROTOCOL 1.10). */
static inline uint64_t inode_change(const struct fsm *f, const struct inode *in)
{
    return MAX(in->change, f->change_base);
}
void attr_fill(struct fsm *f, uint64_t session, const struct inode *in, struct wire_arena *a,
               struct attr *ret);

/* ---- row coding ------------------------------------------------------------------------------ */
struct rowbuf {
    uint8_t *p;
    const uint8_t *end;
    bool bad;
};
static inline void put_u8(struct rowbuf *b, uint8_t v)
{
    ASSERT(b->p < b->end);
    *b->p++ = v;
}
static inline void put_u32(struct rowbuf *b, uint32_t v)
{
    uint32_t le = htole32(v);

    ASSERT(b->p + 4 <= b->end);
    memcpy(b->p, &le, 4);
    b->p += 4;
}
static inline void put_u64(struct rowbuf *b, uint64_t v)
{
    uint64_t le = htole64(v);

    ASSERT(b->p + 8 <= b->end);
    memcpy(b->p, &le, 8);
    b->p += 8;
}
static inline void put_bytes(struct rowbuf *b, const void *p, size_t n)
{
    ASSERT(b->p + n <= b->end);
    if (n)
        memcpy(b->p, p, n);
    b->p += n;
}

struct rowget {
    const uint8_t *p;
    const uint8_t *end;
    bool bad;
};
static inline struct rowget rowget_of(struct slice s)
{
    return (struct rowget){s.data, (const uint8_t *)s.data + s.len, false};
}
static inline uint8_t get_u8(struct rowget *g)
{
    if (g->end - g->p < 1) {
        g->bad = true;
        return 0;
    }
    return *g->p++;
}
static inline uint32_t get_u32(struct rowget *g)
{
    uint32_t v;

    if (g->end - g->p < 4) {
        g->bad = true;
        return 0;
    }
    memcpy(&v, g->p, 4);
    g->p += 4;
    return le32toh(v);
}
static inline uint64_t get_u64(struct rowget *g)
{
    uint64_t v;

    if (g->end - g->p < 8) {
        g->bad = true;
        return 0;
    }
    memcpy(&v, g->p, 8);
    g->p += 8;
    return le64toh(v);
}
static inline struct slice value_slice(const struct kv_value *v)
{
    return slice_of(v->data, v->len);
}
