/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The oracle judges whether Tercet's own actions destroy data. docs/internals/testing/simulator.md states its rules.
 *
 * It supplies the contents of every block that the workload writes, so each *version* of a block is unique and can be recognized on any
 * disk. The workload announces each change before it begins and again once it is acknowledged. A version is *protected* while a file, a
 * trash item or a snapshot has it. Faults that destroy a copy are injected through the oracle, so any other loss is an action of Tercet's.
 *
 * The oracle runs after every event (sim_set_after_event()), and has no effect on the run except that a verdict ends it. The workload is
 * confined to the regular files of one directory. Anyone may read the structures below, and only the oracle changes them.
 *
 * In the swarm, the oracle is a *guest* beside other workloads, and the faults are not its own. Its host (replica_work.h) then tells it
 * when a chunk or the metadata may have changed, and whether a fault was the cause. A guest follows snapshots but does not judge them.
 */
#pragma once

#include "common/wire/map.h"
#include "sim/checks/oracle_probe.h"

enum {
    ORACLE_NODES = 8,
    ORACLE_PGS = 128,
    ORACLE_FILES = 32,
    ORACLE_CHUNKS = 2, /* of a file */
    ORACLE_BLOCKS = ORACLE_CHUNKS * BLOCKS_PER_CHUNK,
    ORACLE_VERSIONS = 8192,
    ORACLE_SNAPSHOTS = 64,
    ORACLE_NAME_BYTES = 32,
};

/* What an image has in place of a version's number. A block is unsure while it is being changed, and after a change has failed. */
enum { VERSION_HOLE = 0, VERSION_UNSURE = UINT16_MAX };

#define ORACLE_VERDICTS(X)                                   \
    X(NONE, "ok")                                            \
    X(LAST_COPY_DELETED, "last-copy-deleted")                \
    X(BELOW_FACTOR, "below-factor")                          \
    X(PURGED_BELOW_FACTOR, "purged-below-factor")            \
    X(DISK_DISCARDED, "disk-discarded")                      \
    X(READ_ERROR_PERMANENT, "read-error-permanent")          \
    X(NEVER_STORED, "never-stored")                          \
    X(TRASH_EVICTED, "trash-evicted")                        \
    X(TRASH_EXPIRED_EARLY, "trash-expired-early")            \
    X(SNAPSHOT_EVICTED, "snapshot-evicted")                  \
    X(SNAPSHOT_EXPIRED_EARLY, "snapshot-expired-early")      \
    X(SNAPSHOT_LOST, "snapshot-lost")                        \
    X(CHANGE_STUCK, "change-stuck")                          \
    X(NOT_REPLICATED, "not-replicated")                      \
    X(READ_HANGS, "read-hangs")                              \
    X(CALL_HANGS, "call-hangs")                              \
    X(UNREADABLE, "unreadable")                              \
    X(WRONG_DATA, "wrong-data")                              \
    X(OVERWRITE_FAILS, "overwrite-fails")                    \
    X(OTHER, "other")                                        \
    X(CRASH, "crash")

#define ORACLE_COUNTS(X)                                                                   \
    X(VERSIONS, "block versions acknowledged")                                             \
    X(STRUCK_FILE, "copies corrupted in a chunk file")                                     \
    X(STRUCK_PACKED, "packed copies corrupted")                                            \
    X(STRUCK_ROW, "index rows corrupted")                                                  \
    X(STRUCK_DATABASE, "rows that fail the database's checksum")                           \
    X(LOST_WITH_ROW, "copies lost with their index row")                                   \
    X(READS_FAILED, "reads of a copy that failed")                                         \
    X(REPAIRED, "corrupt copies repaired")                                                 \
    X(DISCARDED, "surplus copies discarded")                                               \
    X(EXCUSED_LATE, "discards excused by corruption during the move")                      \
    X(EXCUSED_UNREADABLE, "discards excused by a failed read")                             \
    X(QUARANTINED, "unusable copies quarantined")                                          \
    X(TRANSITIONS, "transitions of placement groups")                                      \
    X(TRASHED, "files moved to the trash")                                                 \
    X(EXPIRED, "retentions that ran out")                                                  \
    X(TRASH_EVICTED, "trash items evicted for users' writes")                              \
    X(SNAPSHOT_EVICTED, "snapshots evicted for users' writes")                             \
    X(SNAPSHOTS, "snapshots taken by the user")                                            \
    X(SCHEDULED, "snapshots taken by the schedule")

#define ORACLE_ENUM_VERDICT(name, text) VERDICT_##name,
#define ORACLE_ENUM_COUNT(name, text) COUNT_##name,
enum oracle_verdict { ORACLE_VERDICTS(ORACLE_ENUM_VERDICT) VERDICTS };
enum oracle_count { ORACLE_COUNTS(ORACLE_ENUM_COUNT) COUNTS };
extern const char *const oracle_verdict_names[VERDICTS];
extern const char *const oracle_count_names[COUNTS];

struct oracle_copy {
    bool intact;        /* The node's index lists the version, and the disk has exactly its bytes or it is a stub with a stripe. */
    bool listed;        /* The index lists it, whatever the disk has. */
    bool seen;          /* by the scan in progress */
    bool seen_stored;   /* likewise, and not only in the journal or the live file */
    bool spoiled;       /* A fault may have hit its file, while the bytes were also elsewhere. */
    bool read_failed;   /* The node's last attempt to read it failed. */
    uint64_t struck_at; /* when a fault destroyed it; 0 if it is intact, or if no fault did */
    uint64_t vepoch;    /* the highest epoch under which the node had these bytes when they were last seen */
};

struct oracle_version {
    uint16_t id;
    uint32_t block; /* in the file */
    uint32_t holds; /* the images that have it */
    uint64_t sum;
    struct oracle_chunk *chunk;
    struct oracle_version *next; /* of the same block */
    struct oracle_copy copies[ORACLE_NODES];
    uint8_t data[BLOCK_SIZE];
};

struct oracle_chunk {
    struct probe_chunk id;
    uint32_t pg;
    struct oracle_file *file;
    struct oracle_version *versions[BLOCKS_PER_CHUNK];
    uint32_t blocks; /* None from here on has a version. */
    struct oracle_replica {
        uint64_t fingerprint, next_fingerprint;
        bool stale;   /* It has to be scanned again. */
        bool struck;  /* An index row was corrupted at some time. */
        bool latent;  /* The node has not restarted since then, so it may still have the row's contents in memory. */
        bool damaged; /* The corruption has taken effect, and is not yet repaired. */
    } replicas[ORACLE_NODES];
};

struct oracle_image {
    uint16_t versions[ORACLE_BLOCKS];
};

enum oracle_file_state { FILE_LIVE, FILE_DELETING, FILE_TRASHED, FILE_RESTORING, FILE_GONE };

struct oracle_file {
    uint64_t ino;
    char name[ORACLE_NAME_BYTES];
    enum oracle_file_state state;
    uint64_t deleted_at;    /* true time */
    uint64_t deleted_clock; /* the cluster's time, which serves only to name a verdict */
    struct oracle_image image;
    struct oracle_chunk chunks[ORACLE_CHUNKS];
};

struct oracle_snapshot {
    uint32_t k;
    char name[ORACLE_NAME_BYTES];
    bool scheduled, gone;
    uint64_t made_at, retention; /* true time; a scheduled snapshot that a wrong clock has caused has no retention */
    uint64_t made_clock;
    struct oracle_image *images[ORACLE_FILES]; /* NULL: the file is not known to be in it */
};

struct oracle_options {
    uint64_t dir;        /* the directory of the workload */
    uint32_t hourly;     /* the snapshots that its schedule retains */
    int64_t wall_offset; /* of a clock that is right (sim_node_set_wall()) */
    bool exhaustive;     /* Scan everything after every event. This is slow, and must give the same run. */
    /* Only a guest has this. It returns the lowest replication factor that the running @node may have acted on. */
    unsigned (*factor_for)(const struct cluster *c, uint32_t pg, unsigned node);
};

struct oracle {
    struct cluster *c;
    struct oracle_options opt;
    enum oracle_verdict verdict;
    uint64_t counts[COUNTS];
    struct oracle_version *versions[ORACLE_VERSIONS]; /* by number, from 1 */
    uint32_t n_versions;
    struct oracle_file *files[ORACLE_FILES];
    uint32_t n_files;
    struct oracle_snapshot snapshots[ORACLE_SNAPSHOTS];
    uint32_t n_snapshots, last_snapshot;
    char requested[ORACLE_NAME_BYTES]; /* the snapshot that the user has asked for last */
    struct oracle_node {
        struct oracle *o;
        const struct env *life;
        const void *index;
        uint64_t store;
        uint64_t scanned_at; /* completely */
        bool stale;          /* all of its chunks */
    } nodes[ORACLE_NODES];
    struct oracle_pg {
        struct map_pg map;
        uint64_t started_at;               /* its latest transition */
        uint64_t leaving_at[ORACLE_NODES]; /* the start of the latest transition that could take the node out of the group */
    } pgs[ORACLE_PGS];
    uint64_t applied;            /* the newest log entry that was examined */
    bool writing;                /* A user's write is in progress. */
    uint64_t written_at, low_at; /* when one last was, and when a disk was last low on space */
    bool users_need_space;
    uint64_t stripes_released; /* as of the last scan */
};

/* The cluster must be formatted, and have its stripe oracle if it is to get classes. The oracle lives as long as the process. */
struct oracle *oracle_new(struct cluster *c, const struct oracle_options *opt);
/* Ends the run with @verdict, unless it has failed already. */
void oracle_fail(struct oracle *o, enum oracle_verdict verdict, const char *fmt, ...) TC_PRINTF(3, 4);

/* ---- what the host of a guest reports ---- */

struct fsm;
/* Returns an oracle that installs no hooks. It needs the stripe oracle, and @opt must have `factor_for`. */
struct oracle *oracle_new_guest(struct cluster *c, const struct oracle_options *opt);
void oracle_free_guest(struct oracle *o);
/* As census_scan_fn, with the oracle as @arg. */
void oracle_guest_scan(void *arg, struct probe_chunk id, unsigned node, bool fault, bool gone);
/* Call this after every event. @fsm is the newest metadata, or NULL if that is unchanged or unavailable. */
void oracle_guest_follow(struct oracle *o, struct fsm *fsm);

/* ---- what the workload reports ---- */

/* Call this once the new, empty file is durable. */
struct oracle_file *oracle_file_new(struct oracle *o, uint64_t ino, const char *name);
/* Returns a version, whose data is to be written to @block. */
const struct oracle_version *oracle_version_new(struct oracle *o, struct oracle_file *f, uint32_t block);
/* The user writes to a file that the oracle does not follow. */
void oracle_write_begin(struct oracle *o);
void oracle_write_end(struct oracle *o);
/* The user is about to overwrite, truncate or punch these blocks. */
void oracle_change_begin(struct oracle *o, struct oracle_file *f, uint32_t first, uint32_t count);
/* The change was synced, or has failed with @status. The blocks now have @versions, or are holes if that is NULL. */
void oracle_change_end(struct oracle *o, struct oracle_file *f, uint32_t first, uint32_t count, const uint16_t *versions, int status);
void oracle_delete_begin(struct oracle *o, struct oracle_file *f);
/* The deletion is durable. */
void oracle_delete_end(struct oracle *o, struct oracle_file *f);
void oracle_restore_begin(struct oracle_file *f);
/* The user is about to take a snapshot, and it has been acknowledged. */
void oracle_snapshot_begin(struct oracle *o, const char *name);
void oracle_snapshot_end(struct oracle *o);
/* The user is about to delete the snapshot. */
void oracle_snapshot_release(struct oracle *o, struct oracle_snapshot *s);

/* ---- faults; @node is an index into the cluster's stores ---- */

/* Flips a bit in the node's copy. Returns false if the node is down or has none, or if the copy is still in the journal. */
bool oracle_corrupt_copy(struct oracle *o, struct oracle_version *v, unsigned node, struct sim_rng *rng);
/* As probe_corrupt_row(). It also returns false while another node has such a fault in the same chunk. */
bool oracle_corrupt_row(struct oracle *o, struct oracle_chunk *chunk, unsigned node, bool detected, struct sim_rng *rng);
/* Returns the version that has exactly these BLOCK_SIZE bytes, or NULL. */
struct oracle_version *oracle_identify(const struct oracle *o, const uint8_t *data);
/* The node has tried to read its copy from the disk. */
void oracle_note_read(struct oracle *o, struct oracle_version *v, unsigned node, bool failed);

/* ---- what must hold once the faults have stopped ---- */

enum oracle_fate {
    FATE_READABLE,
    FATE_LOST,     /* There is no intact copy. */
    FATE_DOUBTFUL, /* A fault has left only copies that Tercet need not use. A read may succeed or fail. */
};
enum oracle_fate oracle_fate(const struct oracle *o, const struct oracle_version *v);
/* Whether an index fault may have destroyed the knowledge of which blocks are holes. */
bool oracle_holes_doubtful(const struct oracle_chunk *chunk);
/* Whether a fault in a row has left the chunk with fewer than R members that know all its versions (PROTOCOL 4.13). */
bool oracle_lacks_votes(const struct oracle *o, const struct oracle_chunk *chunk);
/* Returns a protected and readable version that is not intact on every member of its placement group, or NULL. */
const struct oracle_version *oracle_underreplicated(const struct oracle *o);
/* Whether a node outside its placement group still has a protected version. */
bool oracle_has_former_replicas(const struct oracle *o);
/* Describes the version, its placement group and its copies. The text is valid until the next call. */
const char *oracle_describe(const struct oracle *o, const struct oracle_version *v);

/* ---- between oracle.c and oracle_retention.c ---- */

void oracle_image_hold(struct oracle *o, const struct oracle_image *image, bool hold);
void oracle_watch_space(struct oracle *o);
void oracle_judge_retention(struct oracle *o, struct fsm *fsm);
