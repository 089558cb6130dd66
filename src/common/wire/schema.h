/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Every message and every replicated command of Tercet, as tables (wire.h explains the form).
 * Keys and type numbers are wire and disk format: never reused, never renumbered; a removed field
 * leaves its key as a comment. PROTOCOL sections are named where a field exists because of a rule.
 *
 * Times are ns since 1970 in leader time (hybrid logical clock). Sizes are bytes. A version is the pair
 * (vepoch, vseq). A grant id is the pair (gterm, gcount). A chunk is 1 MiB (ino, index, gen), a block 4 KiB.
 */
#pragma once

#include "common/wire/message_types.h"
#include "common/wire/wire.h"

#define CHUNK_SIZE (1u << 20)
#define BLOCK_SIZE 4096u
#define BLOCKS_PER_CHUNK 256u
#define INO_ROOT 1u

/*
 * Snapshots are counted from 1. The upper bits of an epoch are its generation: how many had been made that may see the file
 * when X was granted. Snapshot k sees of each block the newest version of a generation below k (PROTOCOL 13).
 */
#define EPOCH_GEN_SHIFT 40
static inline uint32_t epoch_gen(uint64_t epoch)
{
    return (uint32_t)(epoch >> EPOCH_GEN_SHIFT);
}

/* An inode as a snapshot shows it has a number of its own: this bit, the slot of the snapshot << 44, the low 44 bits. */
#define INO_VIEW (UINT64_C(1) << 62)
#define INO_VIEW_SLOT 44
#define SNAPSHOTS_NAME ".snapshots" /* slot 0 is that directory, where the names of snapshots are */
static inline bool ino_is_view(uint64_t ino)
{
    return ino & INO_VIEW;
}

/* An inode's number is one of the counter of all inodes, and above it the share that the inode is of (PROTOCOL 12.5); 0: none. */
#define INO_SHARE_SHIFT 44
#define SHARES_MAX 4095u
#define FSM_SNAPSHOTS_MAX 4095u /* at a time */
#define HORIZON_MAX 17 /* 16, and one that size recovery may add (PROTOCOL 3.6) */
#define HORIZON_ROOM 32 /* what an inode can hold, because several recoveries in a row may add more; the size of every buffer */

/*
 * What a program can do. The level in force is what all members agreed on by an entry (CMD_LEVEL): entries, rows and fields
 * that a program of a lower level would skip or misread are made from then on, not before (PROTOCOL 1.9). Each feature that
 * needs it takes the next number when it lands.
 */
enum cluster_level {
    LEVEL_RELEASED = 1, /* version 0.1.0, and whoever says nothing */
    LEVEL_SLEEP = 2,    /* silent sessions sleep */
    LEVEL_LEAP = 3,     /* changes and terms go on above those of a dump that was loaded */
    LEVEL_TAKE_BACK = 4, /* stores that were replaced come back: STORE_BACK */
    LEVEL_CUT = 5,      /* a file is cut to nothing by a commit of its holder; an mtime in the future stays */
    LEVEL_KEYS = 6,     /* keys of clients, and who may speak without one (PROTOCOL 12) */
    LEVEL_STREAM = 7,   /* names written behind: STREAM, leases on directories (PROTOCOL 11) */
    LEVEL_TRASH = 8,    /* what was removed is kept for a time (PROTOCOL 14) */
    LEVEL_SNAPSHOTS = 9, /* generations of versions: stores keep what snapshots see (PROTOCOL 13) */
    LEVEL_SETTINGS = 10, /* settings of the cluster are changed while it runs: CMD_SETTINGS */
    LEVEL_SHARES = 11,  /* directories with keys of their own (PROTOCOL 12.5) */
    LEVEL_USAGE = 12,   /* directories know what is below them (PROTOCOL 15.1) */
    LEVEL_SCHEDULE = 13, /* snapshots are made from time to time (schedule.h) */
    LEVEL_QUOTA = 14,   /* quotas of directories; a writer waits for reach (PROTOCOL 15.2) */
    LEVEL_CLONES = 15,  /* files share data; what is cut to nothing is kept in the trash (PROTOCOL 16) */
    LEVEL_RECOVER = 16, /* a recovered member leaps as a dump does, and both beyond what the stores know (PROTOCOL 1.10) */
    LEVEL_EXPECT = 17,  /* renames and unlinks can be conditional (PROTOCOL 9.6) */
    LEVEL_RETENTION = 18, /* one rule for the trash, complete restores, snapshot limits, exact quotas (PROTOCOL 13 to 16) */
    LEVEL_REBUILD = 19, /* metadata backups on the storage nodes, recovery from one replica, the event history */
    LEVEL_SCALE = 20,   /* directories below a quota are delegated (PROTOCOL 15.5) */
    LEVEL_REPLICATION = 21, /* the replication factor can change, and each replica set has its own quorums (PROTOCOL 6.9) */
    LEVEL_SAFEGUARDS = 22, /* restores keep all data until the operator agrees, and backups survive failures and users */
    LEVEL_FENCING = 23, /* clients can be evicted, and retained data depends on its lost lock (PROTOCOL 2.11 and 9.3) */
    LEVEL_EVIDENCE = 24, /* nothing is discarded without evidence: verified replicas, lost blocks and the expiry horizon */
    LEVEL_BOUNDED = 25, /* every log entry stays within the work budget (PROTOCOL 9.10) */
    LEVEL_CLASSES = 26, /* storage classes, with stubs and compressed stripes (PROTOCOL 23) */
    LEVEL_POSIX = 27,   /* operations are resent (PROTOCOL 11.9), subdirectories have no limit, and a commit can keep the ctime */
    LEVEL_NOW = LEVEL_POSIX,
    LEVEL_FORMATTED = LEVEL_POSIX,   /* where a new cluster starts; higher levels wait for their first use */
};

static inline uint64_t ino_share(uint64_t ino)
{
    return ino >> INO_SHARE_SHIFT;
}

static inline uint64_t ino_count(uint64_t ino)
{
    return ino & ((UINT64_C(1) << INO_SHARE_SHIFT) - 1);
}

/* The number of what is made in @dir, by its own of the counter. */
static inline uint64_t ino_made_in(uint64_t count, uint64_t dir)
{
    return count | ino_share(dir) << INO_SHARE_SHIFT;
}

/* ---- building blocks ------------------------------------------------------------------------------ */

/* First member of every client request. Mutations carry seq > 0 and the watermark (PROTOCOL 2.1). */
#define REQ_CTX(F, S, L)                                                                       \
    F(u64, session, 1, true)                                                                   \
    F(u32, incarnation, 2, true)                                                               \
    F(u64, seq, 3, false)                                                                      \
    F(u64, watermark, 4, false)                                                                \
    F(u64, gen_term, 5, false) /* the caching generation the client is in (PROTOCOL 3.1) */    \
    F(u64, gen_n, 6, false)                                                                    \
    F(boolean, anywhere, 7, false) /* a read that any member may answer, without grants (PROTOCOL 1.8) */ \
    F(u64, after, 8, false) /* operation of the session's stream that is to be applied before (PROTOCOL 11.4); LEVEL_STREAM */
WIRE_DECLARE(req_ctx, REQ_CTX)

#define HORIZON(F, S, L)                                                                       \
    F(u64, size, 1, true)                                                                      \
    F(u64, epoch, 2, true)
WIRE_DECLARE(horizon, HORIZON)

/* A kept state of a file, which shows where a clone has nothing newer; the next one, where that state has not (PROTOCOL 16.2). */
#define BASES_MAX 24u
#define BASES_COPY_MAX 8u /* where a copy stops sharing; clients below LEVEL_RETENTION read no longer chain */
#define BASE(F, S, L)                                                                          \
    F(u64, file, 1, true)  /* by which stores know it */                                       \
    F(u32, below, 2, true) /* its versions are of generations below this */                    \
    F(u64, epoch, 3, true) /* of what lies over it: lower versions there do not count */       \
    F(u64, size, 4, true)  /* nothing of it shows from here on */                              \
    F(u64s, horizons, 5, false) /* its own: size, epoch, size, epoch, ... */                   \
    F(boolean, clean, 6, false)
WIRE_DECLARE(base, BASE)

enum data_state { DATA_CLEAN = 0, DATA_SETTLED = 1, DATA_UNCLEAN = 2, DATA_UNSIZED = 3 /* 3.6 (a) is due first */ };

#define ATTR(F, S, L)                                                                          \
    F(u64, ino, 1, true)                                                                       \
    F(u32, mode, 2, true) /* with S_IFMT */                                                    \
    F(u32, uid, 3, false)                                                                      \
    F(u32, gid, 4, false)                                                                      \
    F(u32, nlink, 5, false)                                                                    \
    F(u64, size, 6, false)                                                                     \
    F(u64, atime, 7, false)                                                                    \
    F(u64, mtime, 8, false)                                                                    \
    F(u64, ctime, 9, false)                                                                    \
    F(u64, btime, 10, false)                                                                   \
    F(u64, rdev, 11, false)                                                                    \
    F(u64, blocks, 12, false) /* 4 KiB blocks in use, as far as committed */                   \
    F(u64, change, 13, false) /* log index of the last change (PROTOCOL 2.5) */                \
    F(u64, epoch, 14, false)  /* lease epoch */                                                \
    L(horizon, horizons, 15, false)                                                            \
    F(u32, data_state, 16, false)                                                              \
    F(u64, unclean_from, 17, false) /* oldest epoch of the unclean mark */                     \
    F(u64, reach, 18, false)                                                                   \
    F(u32, flags, 19, false)                                                                   \
    F(u64, parent, 20, false) /* directories */                                                \
    F(u32, xattrs, 21, false) /* number of extended attributes: 0 saves asking */              \
    F(u32, below, 22, false)  /* of a view: as of this snapshot (PROTOCOL 13); 0: the file as it is */ \
    F(u64, file, 23, false)   /* of a view: the file's own number, by which stores know it */  \
    L(base, bases, 24, false) /* of a clone, the nearest first */                              \
    F(boolean, unwritten, 25, false) /* of a clone: nobody was granted X since it was made */ \
    F(u64, named, 26, false)   /* when it last got a name by a rename, link or restore; LEVEL_BOUNDED, like the following */ \
    F(u64, version, 27, false) /* of a file: the ID of its row in a versioned directory (versioning.h) */ \
    F(u64, versioned_since, 28, false)                                                         \
    F(u32, versioning, 29, false) /* of a directory: enum versioning_state */                  \
    F(u32, lock, 30, false)       /* enum lock_flags */                                        \
    F(u64, retain_until, 31, false)                                                            \
    F(u64, absent_from, 32, false) /* It was deleted or noncurrent between these two times, and then restored; LEVEL_POSIX */ \
    F(u64, absent_to, 33, false)                                                               \
    F(u64, entered, 34, false)     /* when a file came into its bucket without a row, or such a file left a directory (20.6) */ \
    F(u64, lost_from, 35, false)   /* of a directory: since when the files that have left it may have been in it */ \
    F(bin, extras, 36, false)      /* its small extended attributes and its target (namespace/extras.h); only the leader adds them */
WIRE_DECLARE(attr, ATTR)

/* Of a file, these describe its lock. Of a directory, the first two give the mode of its default retention (PROTOCOL 21). */
enum lock_flags {
    RETAIN_GOVERNANCE = 1 << 0,
    RETAIN_COMPLIANCE = 1 << 1,
    RETAIN_LEGAL_HOLD = 1 << 2,
    RETAIN_OBJECT_LOCK = 1 << 3, /* a versioned directory in which S3 may lock versions */
    RETAIN_WRITE_ONCE = 1 << 4,  /* a directory whose files the leader locks */
    RETAIN_IN_YEARS = 1 << 5,    /* The default retention was given in years, which S3 reports back. */
};

/* attr.flags. HELD: another session holds X (or a dead one's size is not recovered): what the X holder may change
 * (size, times, mode, owner) is older than what it has; not to be shown or cached, ask with GETATTR.
 * FREE: an inode of which nobody held X; in answers of reads (replies that are kept say nothing of it). */
enum attr_flags { ATTR_HELD = 1 << 0, ATTR_FREE = 1 << 1 };

enum lease_kind { LEASE_NONE = 0, LEASE_O = 1, LEASE_S = 2, LEASE_X = 4 }; /* bits */

/* The gcount of an X is the log index of its entry. That of S and O, which a leader grants in memory, has this bit: the
 * two kinds never meet. */
#define GCOUNT_MEMORY (UINT64_C(1) << 63)

#define GRANT(F, S, L)                                                                         \
    F(u64, ino, 1, true)                                                                       \
    F(u32, kind, 2, true) /* one of enum lease_kind */                                         \
    F(u64, gterm, 3, true)                                                                     \
    F(u64, gcount, 4, true)                                                                    \
    F(u64, barrier, 5, true) /* newest committed map epoch at the time of the grant */         \
    F(u64, gen_term, 6, false)                                                                 \
    F(u64, gen_n, 7, false)                                                                    \
    F(u64, recall, 8, false) /* recall counter as of the state read (PROTOCOL 3.2) */          \
    F(u64, epoch, 9, false)  /* X: versions are written under this epoch */                    \
    F(u64, reach, 10, false)                                                                   \
    F(boolean, was_clean, 11, false) /* X: granted on a clean inode */                         \
    F(boolean, quota, 12, false)     /* X: the file is below a quota */                        \
    F(u64, credit, 13, false) /* D: the nearest quota's directory; each new file may then be written up to `reach` (PROTOCOL 15.5) */
WIRE_DECLARE(grant, GRANT)

#define EMPTY(F, S, L) F(u32, reserved, 1, false)
WIRE_DECLARE(empty_msg, EMPTY)

/* A place in the leader's log of the names in a directory whose delegation rotates (PROTOCOL 11.15). */
#define NAME_LOG(F, S, L)                                                                      \
    F(u64, id, 1, false)                                                                       \
    F(u64, position, 2, false)                                                                 \
    F(u64s, hashes, 3, false) /* in a reply: XXH3 of the names just before that position */
WIRE_DECLARE(name_log, NAME_LOG)

/* What most answers are: an inode's attributes, perhaps with a grant on it, and the directory's. */
#define ENTRY_RES(F, S, L)                                                                     \
    S(attr, attr, 1, false)                                                                    \
    S(grant, grant, 2, false)                                                                  \
    S(attr, dir, 3, false)      /* directory after the operation */                            \
    S(grant, dir_grant, 4, false)                                                              \
    F(u64, change, 5, false)    /* of the directory: what a negative answer was read at */     \
    F(boolean, negative, 6, false)                                                             \
    F(boolean, existed, 7, false) /* MAKE without excl met the name */                         \
    S(attr, dir2, 8, false)     /* RENAME: the target directory */                             \
    S(attr, replaced, 9, false) /* RENAME, UNLINK: what lost a name (nlink after it) */        \
    F(u64, replica_time, 10, false) /* leader time of the answer */                            \
    F(str, target, 11, false)   /* symlink */                                                  \
    F(u64, written, 12, false)  /* a truncate that took X: the last epoch under which somebody had written (3.8) */ \
    F(boolean, alone, 13, false) /* RENAME, UNLINK: nobody else has what lost its last name, nor will */ \
    F(boolean, sole, 14, false)  /* nobody else refers to the inode, and the asker holds D of its directory (PROTOCOL 11.7) */ \
    S(name_log, names, 17, false) /* GET_X for a turn: what the client has missed */
WIRE_DECLARE(entry_res, ENTRY_RES)

/* ---- sessions -------------------------------------------------------------------------------------- */

#define SESSION_OPEN_REQ(F, S, L)                                                              \
    S(req_ctx, ctx, 1, true) /* session 0 */                                                   \
    F(u64, nonce, 2, true)   /* random; a retry bears the same and gets the same session */    \
    F(str, client, 3, false) /* host name and mount point, for status */                       \
    F(str, root, 4, false)   /* directory to mount, "" is / */                                 \
    F(u64, previous, 5, false)                                                                 \
    F(u32, level, 6, false)  /* of the program; 0: LEVEL_RELEASED */
WIRE_DECLARE(session_open_req, SESSION_OPEN_REQ)

#define SESSION_OPEN_RES(F, S, L)                                                              \
    F(u64, session, 1, true)                                                                   \
    F(u32, incarnation, 2, true)                                                               \
    F(u32, ttl_ms, 3, true)                                                                    \
    F(u64, root, 4, true) /* inode of the mounted directory */                                 \
    F(u64, time, 5, false)                                                                     \
    F(u64, map_epoch, 6, false)                                                                \
    F(u32, level, 7, false) /* in force */                                                     \
    F(boolean, read_only, 8, false) /* its key may not write, or it is evicted */ \
    F(boolean, evicted, 9, false)
WIRE_DECLARE(session_open_res, SESSION_OPEN_RES)

#define CTX_ONLY(F, S, L) S(req_ctx, ctx, 1, true)
WIRE_DECLARE(session_close_req, CTX_ONLY)

#define MUTE_MAX 4
#define KEEPALIVE_REQ(F, S, L)                                                                 \
    S(req_ctx, ctx, 1, true)                                                                   \
    F(u64, map_epoch, 2, false)                                                                \
    F(boolean, caching, 3, false) /* asks to prolong the caching right of ctx.gen */          \
    F(u64, progress, 4, false)    /* pieces of recalled files written out so far */            \
    F(u32, level, 5, false)       /* of the program; 0: LEVEL_RELEASED */                      \
    F(u64s, mute, 6, false)       /* stores that do not answer this client, MUTE_MAX at most */ \
    F(u32, locked_files, 7, false) F(boolean, fenced, 8, false) /* for the list of clients; LEVEL_FENCING */ \
    F(str, stats, 40, false)      /* every few seconds: what the mount has counted (stats.h); never in the log */ \
    F(bin, activity, 41, false)   /* while it is watched: an encoded activity_report (activity.h); never in the log */ \
    F(str, version, 50, false) F(str, commit, 51, false) /* of the program, for status */
WIRE_DECLARE(keepalive_req, KEEPALIVE_REQ)

#define KEEPALIVE_RES(F, S, L)                                                                 \
    F(u64, gen_term, 1, true) /* current generation of the session */                          \
    F(u64, gen_n, 2, true)                                                                     \
    F(boolean, caching, 3, false)   /* the caching right was prolonged */                      \
    F(boolean, want_list, 4, false) /* send LEASE_LIST for this generation */                  \
    F(u64, time, 5, false)                                                                     \
    F(u64, map_epoch, 6, false)                                                                \
    F(u32, incarnation, 7, false)                                                              \
    F(u32, level, 8, false) /* in force */                                                     \
    F(boolean, keys_only, 9, false) /* nobody is let in without a key (PROTOCOL 12.1) */       \
    F(u32, limits, 10, false) /* of its key: enum key_limits */                                \
    F(boolean, tight, 30, false) /* a store is nearly full: close waits for what it wrote */ \
    F(boolean, takes_s, 31, false) /* the list may bear S (PROTOCOL 3.1) */ \
    F(boolean, trash, 32, false) /* what is removed may be kept: it is written out */ \
    F(boolean, clones, 33, false) /* files may share data (PROTOCOL 16.7) */ \
    F(boolean, watched, 40, false) /* somebody looks on: stats about every second */ \
    F(u64, expiry_lag, 54, false) /* how far the expiry horizon is behind `time` (PROTOCOL 9.9) */ \
    F(boolean, time_was_reset, 55, false) /* Inodes may have a ctime in the future. */
WIRE_DECLARE(keepalive_res, KEEPALIVE_RES)

#define LEASE_ITEM(F, S, L)                                                                    \
    F(ino, ino, 1, true)                                                                       \
    F(u64, gterm, 2, true)                                                                     \
    F(u64, gcount, 3, true)                                                                    \
    F(u32, kind, 4, true) /* bits of enum lease_kind held under that id */                     \
    F(u64, recall, 5, false) /* RECALL_ACK: the recall's number */                             \
    F(u32, keep, 6, false)   /* what remains: LEASE_O, LEASE_S or 0 */
WIRE_DECLARE(lease_item, LEASE_ITEM)

#define LEASE_LIST_REQ(F, S, L)                                                                \
    S(req_ctx, ctx, 1, true)                                                                   \
    F(u64, gen_term, 2, true)                                                                  \
    F(u64, gen_n, 3, true)                                                                     \
    F(u32, page, 4, false)                                                                     \
    F(boolean, last, 5, false)                                                                 \
    L(lease_item, items, 6, false)
WIRE_DECLARE(lease_list_req, LEASE_LIST_REQ)

#define LEASE_RELEASE_REQ(F, S, L)                                                             \
    S(req_ctx, ctx, 1, true)                                                                   \
    L(lease_item, items, 2, true)
WIRE_DECLARE(lease_release_req, LEASE_RELEASE_REQ)

#define RECALL_ACK_REQ(F, S, L)                                                                \
    S(req_ctx, ctx, 1, true)                                                                   \
    L(lease_item, items, 2, true)                                                              \
    L(lease_item, blocked, 3, false) /* read leases whose recall a truncation blocks (PROTOCOL 8.3) */
WIRE_DECLARE(recall_ack_req, RECALL_ACK_REQ)

/* After expiry: the fate of requests that were in flight (PROTOCOL 2.2). */
#define FATE_REQ(F, S, L)                                                                      \
    S(req_ctx, ctx, 1, true) /* the new session */                                             \
    F(u64, old_session, 2, true)                                                               \
    F(u64s, seqs, 3, true)
WIRE_DECLARE(fate_req, FATE_REQ)

#define FATE_ITEM(F, S, L)                                                                     \
    F(u64, seq, 1, true)                                                                       \
    F(boolean, known, 2, false)                                                                \
    F(u32, status, 3, false)                                                                   \
    F(bin, body, 4, false)
WIRE_DECLARE(fate_item, FATE_ITEM)

#define FATE_RES(F, S, L) L(fate_item, items, 1, false)
WIRE_DECLARE(fate_res, FATE_RES)

/* ---- names and attributes: reads --------------------------------------------------------------------- */

/* want: lease_kind bits asked for on the inode answered (S: read and cache; O), and on the directory. */
#define LOOKUP_REQ(F, S, L)                                                                    \
    S(req_ctx, ctx, 1, true)                                                                   \
    F(ino, parent, 2, true)                                                                    \
    F(str, name, 3, true)                                                                      \
    F(u32, want, 4, false)                                                                     \
    F(u32, want_dir, 5, false)
WIRE_DECLARE(lookup_req, LOOKUP_REQ)

#define INO_REQ(F, S, L)                                                                       \
    S(req_ctx, ctx, 1, true)                                                                   \
    F(ino, ino, 2, true)                                                                       \
    F(u32, want, 3, false)                                                                     \
    F(u64, after, 4, false) /* GET_X: only if nobody has written under a higher epoch (PROTOCOL 3.8); LEVEL_SLEEP */ \
    F(u64, end, 10, false)    /* GET_X: a write that waits ends here ... */                    \
    F(u64, append, 11, false) /* ... or appends so many bytes (PROTOCOL 15.2); LEVEL_RETENTION */ \
    F(boolean, takes_credit, 12, false) /* GET_X of a directory: the sender can use a delegation below a quota; LEVEL_SCALE */ \
    S(name_log, turn, 17, false) /* GET_X of a directory: the sender asks for a turn, and has the log up to here */ \
    F(boolean, bulk, 18, false) /* GET_X: the write that waits is a large one, which can wait for longer turns (PROTOCOL 3.11) */ \
    F(u64, lock_session, 19, false) /* GET_X: only if nobody has locked the file since this session ended; LEVEL_FENCING */
WIRE_DECLARE(getattr_req, INO_REQ)
WIRE_DECLARE(readlink_req, INO_REQ)
WIRE_DECLARE(listxattr_req, INO_REQ)
WIRE_DECLARE(lease_get_req, INO_REQ) /* GET_READ: want S or O; GET_X: want X */

#define READDIR_REQ(F, S, L)                                                                   \
    S(req_ctx, ctx, 1, true)                                                                   \
    F(ino, ino, 2, true)                                                                       \
    F(u64, cookie, 3, false) /* 0: from the start; else behind that entry */                   \
    F(u32, max, 4, true)     /* entries */                                                     \
    F(boolean, plus, 5, false)                                                                 \
    F(u32, want, 6, false)                                                                     \
    F(u32, want_dir, 7, false)
WIRE_DECLARE(readdir_req, READDIR_REQ)

#define DIRENT(F, S, L)                                                                        \
    F(str, name, 1, true)                                                                      \
    F(u64, ino, 2, true)                                                                       \
    F(u32, mode, 3, true) /* S_IFMT bits at least */                                           \
    F(u64, cookie, 4, true)                                                                    \
    S(attr, attr, 5, false) /* absent if another session holds X (PROTOCOL 3.5) */             \
    S(grant, grant, 6, false)                                                                  \
    F(boolean, sole, 7, false) /* as in entry_res */
WIRE_DECLARE(dirent_item, DIRENT)

#define READDIR_RES(F, S, L)                                                                   \
    L(dirent_item, entries, 1, false)                                                          \
    F(boolean, eof, 2, false)                                                                  \
    F(u64, change, 3, false)                                                                   \
    S(grant, dir_grant, 4, false)                                                              \
    F(u64, parent, 5, false)                                                                   \
    S(attr, dir, 6, false)
WIRE_DECLARE(readdir_res, READDIR_RES)

/* What the sender's permission check covers. Otherwise the operation fails with CHANGED (PROTOCOL 9.7). */
#define PERMISSION_GUARD(F, S, L)                                                              \
    F(u32, uid, 1, false)     /* whatever this user may do as an owner */                      \
    F(u32, gid, 2, false)     /* the setgid bit of a file of this group */                     \
    F(u64, checked, 3, false) /* this inode behind the name, whoever owns it */                \
    F(u64, checked_new, 4, false) /* the same for the second name of a rename */
WIRE_DECLARE(guard, PERMISSION_GUARD)

#define XATTR_REQ(F, S, L)                                                                     \
    S(req_ctx, ctx, 1, true)                                                                   \
    F(ino, ino, 2, true)                                                                       \
    F(str, name, 3, true)                                                                      \
    F(bin, value, 4, false)                                                                    \
    F(u32, flags, 5, false) /* 1 create, 2 replace */                                          \
    F(boolean, kill_sgid, 6, false)                                                            \
    S(guard, guard, 21, false)
WIRE_DECLARE(getxattr_req, XATTR_REQ)
WIRE_DECLARE(setxattr_req, XATTR_REQ)
WIRE_DECLARE(removexattr_req, XATTR_REQ)

#define BYTES_RES(F, S, L)                                                                     \
    F(bin, value, 1, false) /* getxattr: value; listxattr: names, NUL-ended; readlink: target */ \
    S(attr, attr, 2, false)
WIRE_DECLARE(bytes_res, BYTES_RES)

#define STATFS_REQ(F, S, L)                                                                    \
    S(req_ctx, ctx, 1, true)                                                                   \
    F(ino, ino, 2, false) /* the quota nearest above counts; 0: the whole */
WIRE_DECLARE(statfs_req, STATFS_REQ)
#define STATFS_RES(F, S, L)                                                                    \
    F(u64, bytes_total, 1, true) /* usable: after copies */                                    \
    F(u64, bytes_free, 2, true)                                                                \
    F(u64, inodes, 3, true)                                                                    \
    F(u64, bytes_used, 4, false)                                                               \
    F(u64, inodes_max, 5, false) /* by a quota */                                              \
    F(u64, bytes_trash, 6, false) /* also writable: the trash, and free space that lacks a replica */ \
    F(u64, bytes_unsettled, 7, false) /* the most that recent changes may still free (PROTOCOL 14.5) */
WIRE_DECLARE(statfs_res, STATFS_RES)

/* Sums of everything below a directory (PROTOCOL 15.1). VERSION: a member is too old to count. */
#define USAGE_REQ(F, S, L)                                                                     \
    F(ino, ino, 1, true)                                                                       \
    F(boolean, quotas, 2, false) /* all quotas, by the numbers of their directories, above ino */ \
    F(boolean, above, 3, false)  /* the item of ino is followed by the quotas that apply to it, nearest first and without paths */
WIRE_DECLARE(usage_req, USAGE_REQ)
#define USAGE_ITEM(F, S, L)                                                                    \
    F(u64, ino, 1, true)                                                                       \
    F(u32, status, 2, false)                                                                   \
    F(u64, bytes, 3, false) /* sizes of regular files */                                       \
    F(u64, files, 4, false) /* all that is no directory */                                     \
    F(u64, dirs, 5, false)                                                                     \
    F(str, path, 6, false)                                                                     \
    F(u64, hard_bytes, 7, false) F(u64, soft_bytes, 8, false) /* of its quota; 0: none */      \
    F(u64, hard_files, 9, false) F(u64, soft_files, 10, false) /* directories count, too */    \
    F(u64, bytes_since, 11, false) F(u64, files_since, 12, false) /* over the soft limit, leader time */ \
    F(u64, reserved, 13, false) /* bytes, by those who write */                                \
    F(u64, deleted, 14, false)  /* bytes of deleted files that are still open (PROTOCOL 15.9) */ \
    F(u32, up, 15, false)       /* with `above`: the quota is on the directory that is this many levels up */
WIRE_DECLARE(usage_item, USAGE_ITEM)
#define USAGE_RES(F, S, L)                                                                     \
    L(usage_item, items, 1, true)                                                              \
    F(boolean, counting, 2, false) /* the cluster was there before LEVEL_USAGE: the sums are not complete yet ... */ \
    F(u64, counted, 3, false)      /* ... but have so many */                                  \
    F(u64, inodes, 4, false)       /* of these */                                              \
    F(boolean, above, 5, false)    /* the leader has understood usage_req.above */
WIRE_DECLARE(usage_res, USAGE_RES)

enum quota_mask { QUOTA_BYTES = 1, QUOTA_SOFT_BYTES = 2, QUOTA_FILES = 4, QUOTA_SOFT_FILES = 8 };
#define QUOTAS_MAX 4096u
#define QUOTA_GRACE_NS (UINT64_C(7) * 86400 * 1000000000) /* then a soft limit is a hard one */
/* NOENT, NOTDIR; NODATA: it has none; LIMIT; VERSION: a member is too old. */
#define QUOTA_REQ(F, S, L)                                                                     \
    F(ino, dir, 1, true)                                                                       \
    F(u32, mask, 2, false) /* limits that are meant; 0: only the time over the soft ones is looked at */ \
    F(u64, bytes, 3, false) F(u64, soft_bytes, 4, false) F(u64, files, 5, false) F(u64, soft_files, 6, false) /* 0: none */ \
    F(boolean, remove, 7, false)
WIRE_DECLARE(quota_req, QUOTA_REQ)

/* ---- names and attributes: mutations ------------------------------------------------------------------- */

#define MAKE_REQ(F, S, L)                                                                      \
    S(req_ctx, ctx, 1, true)                                                                   \
    F(ino, parent, 2, true)                                                                    \
    F(str, name, 3, true)                                                                      \
    F(u32, mode, 4, true) /* with S_IFMT: regular, directory, symlink, fifo, socket, device */ \
    F(u32, umask, 5, false)                                                                    \
    F(u32, uid, 6, false)                                                                      \
    F(u32, gid, 7, false)                                                                      \
    F(u64, rdev, 8, false)                                                                     \
    F(str, target, 9, false)                                                                   \
    F(boolean, excl, 10, false) /* else an existing file is answered with existed */           \
    F(u32, want, 11, false)     /* regular files: LEASE_X grants it in this very entry; directories: D, from LEVEL_STREAM on */ \
    F(boolean, share, 12, false) /* a directory that begins a share, for keys of its own; LEVEL_SHARES */ \
    F(boolean, takes_credit, 13, false) /* a directory: as in lease_get_req */                 \
    F(u64, reach, 14, false) /* a file in a batch, below a quota: how far it may have been written (PROTOCOL 15.5); LEVEL_SCALE */
WIRE_DECLARE(make_req, MAKE_REQ)

#define LINK_REQ(F, S, L)                                                                      \
    S(req_ctx, ctx, 1, true)                                                                   \
    F(ino, ino, 2, true)                                                                       \
    F(ino, parent, 3, true)                                                                    \
    F(str, name, 4, true)
WIRE_DECLARE(link_req, LINK_REQ)

/* What a name must refer to for a rename or unlink to take place; otherwise it fails with CHANGED (PROTOCOL 9.6). LEVEL_EXPECT */
#define EXPECTED(F, S, L)                                                                      \
    F(boolean, exists, 1, false)  /* any file, but the name must exist */                      \
    F(u64, ino, 2, false)         /* if not 0: this inode, with this ctime and size */         \
    F(u64, ctime, 3, false)                                                                    \
    F(u64, size, 4, false)                                                                     \
    F(u64, mtime_below, 5, false) /* if not 0: a file modified before this time, or no file */
WIRE_DECLARE(expected, EXPECTED)

/* Who deletes a file, as the client reports it. From LEVEL_RETENTION on, the trash records it. */
#define DELETER_NAME_MAX 128u
#define DELETER(F, S, L)                                                                       \
    F(u32, uid, 1, false)  /* of the process on a mount */                                     \
    F(str, user, 2, false) /* a gateway user; then uid means nothing */
WIRE_DECLARE(deleter, DELETER)

#define UNLINK_REQ(F, S, L)                                                                    \
    S(req_ctx, ctx, 1, true)                                                                   \
    F(ino, parent, 2, true)                                                                    \
    F(str, name, 3, true)                                                                      \
    F(boolean, dir, 4, false)  /* rmdir */                                                     \
    F(ino, unsaved, 5, false) /* the file, if the sender has written data that it has not written out (5.7) */ \
    S(expected, expect, 6, false)                                                              \
    F(ino, closed, 7, false) /* the file, if the sender knows that it does not have it open (15.9) */ \
    F(boolean, written, 8, false) /* the sender may have uncommitted data in the file, and writes it out for the trash (14.3) */ \
    F(u64, size, 9, false)        /* with written: the size including that data, if the sender knows it */ \
    F(boolean, hot_journal, 10, false) /* It is an SQLite journal whose database the sender has not locked (14.4). */ \
    S(deleter, deleter, 20, false)                                                             \
    S(guard, guard, 21, false)
WIRE_DECLARE(unlink_req, UNLINK_REQ)

#define RENAME_REQ(F, S, L)                                                                    \
    S(req_ctx, ctx, 1, true)                                                                   \
    F(ino, parent, 2, true)                                                                    \
    F(str, name, 3, true)                                                                      \
    F(ino, new_parent, 4, true)                                                                \
    F(str, new_name, 5, true)                                                                  \
    F(u32, flags, 6, false) /* 1 NOREPLACE, 2 EXCHANGE */                                      \
    F(ino, saved, 7, false) /* what moves, if the sender has written out all it has of it (5.5) */ \
    F(ino, unsaved, 8, false) /* what is replaced, as in UNLINK */                           \
    S(expected, expect, 9, false)      /* of name */                                           \
    S(expected, expect_new, 10, false) /* of new_name */                                       \
    F(ino, closed, 11, false)          /* what is replaced, as in UNLINK */                    \
    F(boolean, written, 12, false)     /* likewise */                                          \
    F(u64, size, 13, false)                                                                    \
    F(boolean, publishes, 14, false)   /* Fail with NOLCK if the file would have to become a version (20.2). */ \
    S(deleter, deleter, 20, false)                                                             \
    S(guard, guard, 21, false)
WIRE_DECLARE(rename_req, RENAME_REQ)

enum setattr_mask {
    SET_MODE = 1 << 0,
    SET_UID = 1 << 1,
    SET_GID = 1 << 2,
    SET_SIZE = 1 << 3,
    SET_ATIME = 1 << 4,
    SET_MTIME = 1 << 5,
    SET_ATIME_NOW = 1 << 6,
    SET_MTIME_NOW = 1 << 7,
    SET_KILL_PRIV = 1 << 8, /* clear suid, sgid (if group-executable) and security.capability */
    SET_UNKEPT = 1 << 9,    /* keep no version: the content was not written out, or space is low (PROTOCOL 16.6) */
};

#define SETATTR_REQ(F, S, L)                                                                   \
    S(req_ctx, ctx, 1, true)                                                                   \
    F(ino, ino, 2, true)                                                                       \
    F(u32, mask, 3, true)                                                                      \
    F(u32, mode, 4, false)                                                                     \
    F(u32, uid, 5, false)                                                                      \
    F(u32, gid, 6, false)                                                                      \
    F(u64, size, 7, false)                                                                     \
    F(u64, atime, 8, false)                                                                    \
    F(u64, mtime, 9, false)                                                                    \
    F(u64, size_max, 10, false) /* largest size of the holder since its last horizon entry (5.1) */ \
    F(u64, vseq, 11, false)     /* explicit times of an X holder: ordered after this version (9.1) */ \
    S(deleter, deleter, 20, false) /* who truncates the file to zero; LEVEL_SAFEGUARDS */      \
    S(guard, guard, 21, false)                                                                 \
    F(u64, if_epoch, 22, false) /* unless it is 0, the leader refuses the request for a file with another epoch (5.8) */
WIRE_DECLARE(setattr_req, SETATTR_REQ)

enum commit_action { COMMIT_KEEP = 0, COMMIT_DOWNGRADE = 1 /* to S */, COMMIT_RELEASE = 2, COMMIT_RELEASE_KEEP_O = 3 };

/* One inode of a flush commit: refused (LEASE_LOST) at apply when that X has ended. */
#define COMMIT_ITEM(F, S, L)                                                                   \
    F(ino, ino, 1, true) F(u64, epoch, 2, true)                                                \
    F(u64, gterm, 3, true) F(u64, gcount, 4, true)                                             \
    F(boolean, has_size, 5, false) /* size, mtime (and ctime = mtime's) below are meant */     \
    F(u64, size, 6, false) F(u64, mtime, 7, false)                                             \
    F(u64, atime, 8, false)        /* 0: as it is */                                           \
    F(i64, blocks, 9, false)       /* blocks newly in use since the last commit */             \
    F(u64, vseq, 10, false)        /* last version given */                                    \
    F(u64, reach, 11, false)       /* 0, or the new bound */                                   \
    F(u32, action, 12, false)                                                                  \
    F(u32, data_state, 13, false)  /* at release or downgrade: CLEAN, SETTLED or UNCLEAN (gave up) */ \
    F(u64, recall, 14, false)      /* the recall this answers, 0: unasked */                  \
    F(u64, rewritten, 15, false)   /* horizon entry (its epoch) rewritten up to the next one's size (5.1): it goes */ \
    F(boolean, unwritten, 16, false) /* no caller has written under this X so far (PROTOCOL 3.8) */ \
    F(u64, cut, 17, false)         /* the file was cut to nothing before all this; its largest size till then, and one (5.6); LEVEL_CUT */ \
    F(u64, want, 18, false)        /* 0, or a reach that a writer waits for: it may be refused (15.2); LEVEL_QUOTA */ \
    F(boolean, unkept, 19, false)  /* with cut: as SET_UNKEPT; LEVEL_RETENTION */ \
    F(u64, replaced, 21, false)    /* 1 + the blocks of older generations overwritten since the last commit (13.18); 0: unknown */ \
    F(u64, cut_size, 25, false) F(u64, cut_mtime, 26, false) /* of what the cut removed; LEVEL_RETENTION */ \
    F(i64, cut_blocks, 27, false)  /* likewise */ \
    S(deleter, deleter, 28, false) /* with cut: who truncated the file; LEVEL_SAFEGUARDS */ \
    F(u64, cut_time, 29, false)    /* with cut: when that was (14.9); LEVEL_POSIX */
WIRE_DECLARE(commit_item, COMMIT_ITEM)

#define COMMIT_ITEMS_MAX 256 /* of one request */

#define COMMIT_REQ(F, S, L)                                                                    \
    S(req_ctx, ctx, 1, true)                                                                   \
    L(commit_item, items, 2, true)                                                             \
    F(u32, unheard, 3, false) /* the leader's own: this incarnation was never told, so it needs no fence; LEVEL_SLEEP */
WIRE_DECLARE(commit_req, COMMIT_REQ)

#define COMMIT_RESULT(F, S, L)                                                                 \
    F(u64, ino, 1, true)                                                                       \
    F(u32, status, 2, false)                                                                   \
    S(attr, attr, 3, false)                                                                    \
    S(grant, grant, 4, false) /* downgrade: the S it became */                                 \
    F(u64, reach, 5, false)   /* as it is now, to who wants more; below `want`: the quota has no room ... */ \
    F(boolean, full, 6, false) /* ... and gets none when others give back what they do not use */ \
    F(u64, fits, 7, false)     /* with `full`: the largest size that the file can have (15.3) */
WIRE_DECLARE(commit_result, COMMIT_RESULT)

#define COMMIT_RES(F, S, L) L(commit_result, items, 1, false)
WIRE_DECLARE(commit_res, COMMIT_RES)

/* ---- names written behind (PROTOCOL 11) --------------------------------------------------------------------- */

#define STREAM_OPS_MAX 128   /* of one batch */
#define STREAM_INOS 4096     /* numbers in a range */
#define STREAM_OP_END 1u     /* type of an operation: D of the directory `ino` ends, and is S from then on */

/* One change that the session has answered itself. */
#define STREAM_OP(F, S, L)                                                                     \
    F(u32, type, 1, true) /* MSG_MAKE, LINK, UNLINK, RENAME, SETATTR, or STREAM_OP_END */      \
    F(u64, time, 2, false) /* what its caller was shown: exactly this becomes ctime, mtime and so on (11.13) */ \
    F(ino, ino, 3, false)  /* MAKE: the number of what is made, of the session's range, ascending; END, SETATTR: the directory */ \
    F(bin, body, 4, false) /* the request that would have been sent alone, encoded; its ctx has at most the incarnation (11.9) */
WIRE_DECLARE(stream_op, STREAM_OP)

/* An acknowledged operation that will never be applied. */
#define STREAM_LOST_MAX 8u
#define LOST_OP(F, S, L)                                                                       \
    F(u32, type, 1, true)                                                                      \
    F(ino, ino, 2, true) /* the directory of the name, or without one the inode itself */      \
    F(str, name, 3, false)
WIRE_DECLARE(lost_op, LOST_OP)

/* A batch: one entry. The group applies n + 1, answers n again as it did, and ignores all others. */
#define STREAM_REQ(F, S, L)                                                                    \
    S(req_ctx, ctx, 1, true) /* seq 0 */                                                       \
    F(u64, n, 2, true)       /* of the session's batches, from 1 */                            \
    F(boolean, want_inos, 3, false) /* another range of inode numbers, if less than half is left */ \
    L(stream_op, ops, 4, false)                                                                \
    F(u64, first, 5, false)  /* number of its first operation; the session counts them from 1 */ \
    F(u32, resends, 6, false)     /* the incarnation in which it was formed, if the client understands `resumes` (PROTOCOL 11.9) */ \
    F(u64, lost_to, 7, false)     /* The operations below this number were acknowledged before the client learned of its last loss. */ \
    L(lost_op, lost, 8, false) F(u64, n_lost, 9, false) /* for an event: the first of the losses since its last report, and their number */
WIRE_DECLARE(stream_req, STREAM_REQ)

#define STREAM_RES(F, S, L)                                                                    \
    F(u64, n, 1, true)                                                                         \
    F(u32, done, 2, false)   /* operations applied ... */                                      \
    F(u32, status, 3, false) /* ... and why the next one was not, nor any behind it; 0: all were */ \
    F(u64, gterm, 4, false) F(u64, gcount, 5, false) /* id of each X and D that it granted, and each S that an END left */ \
    F(u64, epoch, 6, false)  /* the first one of a file that it made */                        \
    F(u64, barrier, 7, false)                                                                  \
    F(u64, ino_from, 8, false) F(u64, ino_to, 9, false) /* a new range, ino_to not in it; 0: none */ \
    F(u64, reach, 10, false) /* of a file that it made */                                      \
    F(u64, change, 11, false) /* that all inodes have which it touched */                      \
    F(u64, gen_term, 12, false) F(u64, gen_n, 13, false) F(u64, recall, 14, false) /* as in `grant`; recall 0: no S was left. The \
                                                                                       leader's, not in a kept answer */ \
    F(boolean, spent, 15, false) /* a credit was not renewed, so the session's delegations below quotas must end (PROTOCOL 15.5) */ \
    F(u32, passed, 16, false) /* After `done`, this many more operations were applied or skipped (PROTOCOL 22.2). */ \
    F(bin, skipped, 17, false) /* a bit for each operation of the batch */ \
    F(boolean, resumes, 18, false) /* The rest belongs in the next batch. Its first operation is lost, unless `status` is AGAIN. */
WIRE_DECLARE(stream_res, STREAM_RES)

/* How many snapshots of each kind are kept; 0: none are made. */
#define SCHEDULE_ALL UINT32_MAX
#define SCHEDULE(F, S, L)                                                                      \
    F(u32, hourly, 1, false)                                                                   \
    F(u32, daily, 2, false)                                                                    \
    F(u32, weekly, 3, false)                                                                   \
    F(u32, monthly, 4, false)                                                                  \
    F(u64, done, 5, false) /* in a row: what was due until then was made */ \
    F(u64, owner, 6, false) /* in a row: 1 + the user who set it; 0: unknown; LEVEL_RETENTION */ \
    F(u32, lock, 7, false)  /* in a row: the mode in which its snapshots are locked ...; LEVEL_BOUNDED */ \
    F(u64, lock_s, 8, false) /* ... and for how long */
WIRE_DECLARE(schedule, SCHEDULE)

/* Locks a snapshot or, together with a schedule, those that it will take (PROTOCOL 13.23). Without a mode, it removes the lock. */
#define SNAPSHOT_LOCK(F, S, L)                                                                 \
    F(str, name, 1, false)                                                                     \
    F(u32, mode, 2, false)   /* RETAIN_GOVERNANCE or RETAIN_COMPLIANCE */                      \
    F(u64, keep_s, 3, false) /* from now on, or else ... */                                    \
    F(u64, until, 4, false)                                                                    \
    F(boolean, bypass_governance, 5, false)                                                    \
    F(boolean, check_only, 6, false) /* It names no snapshot, and fails if such a lock would be refused. */
WIRE_DECLARE(snapshot_lock, SNAPSHOT_LOCK)

/* The outcome of a mirror's last run and verification (PROTOCOL 18.4). The masks consist of enum mirror_fault. */
#define MIRROR_REPORT(F, S, L)                                                                 \
    F(str, mirror, 1, true)                                                                    \
    F(u32, cleared, 2, false)                                                                  \
    F(u32, failed, 3, false)
WIRE_DECLARE(mirror_report, MIRROR_REPORT)

/* Answered by an entry_res: the directory as the snapshot shows it. */
#define SNAPSHOT_REQ(F, S, L)                                                                  \
    S(req_ctx, ctx, 1, true)                                                                   \
    F(ino, ino, 2, true) /* of the directory */                                                \
    F(str, name, 3, true)                                                                      \
    F(boolean, remove, 4, false)                                                               \
    S(schedule, schedule, 5, false) /* none is made now, but from time to time; LEVEL_SCHEDULE */ \
    F(u32, uid, 6, false)           /* who says so */ \
    F(boolean, with_uid, 7, false)  /* Older clients give uid only with a schedule. */ \
    S(mirror_report, report, 8, false) /* LEVEL_SAFEGUARDS. The name is empty, so older servers refuse the request. */ \
    S(snapshot_lock, lock, 9, false)   /* LEVEL_BOUNDED. The name is empty here too. */
WIRE_DECLARE(snapshot_req, SNAPSHOT_REQ)

/*
 * The bytes [off, off + len) of the file @from become those of @ino, which ends at @off or before. Answered by an entry_res with the
 * attributes of @ino. OPNOTSUPP: it cannot be done so, and the bytes have to be copied.
 * With len 0 nothing is done, but there may be clones from then on. VERSION: a member, a store or a mount is too old.
 */
#define CLONE_REQ(F, S, L)                                                                     \
    S(req_ctx, ctx, 1, true)                                                                   \
    F(ino, ino, 2, true)                                                                       \
    F(ino, from, 3, true) /* may be in a snapshot */                                           \
    F(u64, off, 4, false)                                                                      \
    F(u64, len, 5, true)                                                                       \
    F(u64, hole, 6, false) /* one above the epoch of @from when it had a hole up to @off ...; 0: not looked at */ \
    F(u64, hole_from, 7, false) /* ... from here */
WIRE_DECLARE(clone_req, CLONE_REQ)

/* Again and again, until `more` is not set (PROTOCOL 16.8). The tree then is the name @id in the trash of @to: TRASH_RESTORE follows. */
#define CLONE_TREE_REQ(F, S, L)                                                                \
    S(req_ctx, ctx, 1, true)                                                                   \
    F(ino, from, 2, true) /* may be in a snapshot */                                           \
    F(ino, to, 3, true)   /* the directory that it will be in */                               \
    F(str, name, 4, true)                                                                      \
    F(u32, uid, 5, false) /* who asks: 0, or the owner of both */                              \
    F(u64, id, 6, false)  /* as the first answer said; 0: begin */
WIRE_DECLARE(clone_tree_req, CLONE_TREE_REQ)
#define CLONE_TREE_RES(F, S, L)                                                                \
    F(u64, id, 1, true)                                                                        \
    F(boolean, more, 2, false)                                                                 \
    F(u64, files, 3, false) F(u64, dirs, 4, false) F(u64, bytes, 5, false) /* of this step */  \
    F(u32, status, 6, false) /* it cannot go on, for ... */                                    \
    F(u64, dir, 7, false) F(str, name, 8, false) /* ... this name of the source */ \
    F(u64, coded, 9, false) /* the files of this step that are in the class default, but share the blocks of another */
WIRE_DECLARE(clone_tree_res, CLONE_TREE_RES)

/* ---- advisory locks (locks.h, PROTOCOL 9.2) ----------------------------------------------------------------- */

#define LOCK_ITEM(F, S, L)                                                                     \
    F(u64, owner, 1, true) /* within the session */                                            \
    F(u64, start, 2, false) F(u64, end, 3, true) /* last byte */                                                       \
    F(u32, pid, 4, false)                                                                      \
    F(u32, family, 5, false) /* enum lock_family */                                            \
    F(u32, type, 6, false)   /* enum lock_type */
WIRE_DECLARE(lock_item, LOCK_ITEM)

#define LOCK_REQ(F, S, L)                                                                      \
    S(req_ctx, ctx, 1, true)                                                                   \
    F(ino, ino, 2, true)                                                                       \
    S(lock_item, lock, 3, true)                                                                \
    F(boolean, test, 4, false) /* only whether it could be had */                              \
    F(u64, waited_us, 5, false) /* LOCK_LOOK: for how long the caller has waited; not 0 if it understands lock_res.queued */
WIRE_DECLARE(lock_req, LOCK_REQ)

#define LOCK_RES(F, S, L)                                                                      \
    S(lock_item, other, 1, false)  /* what stands in the way; absent: done */                  \
    F(boolean, local, 2, false)    /* the session holds L from here on: it keeps its locks itself */ \
    F(boolean, held, 3, false)     /* LOCK_LOOK: another session holds L, which knows */       \
    F(boolean, deadlock, 4, false) /* LOCK_LOOK: whoever has it waits for a lock of the one who asks */ \
    F(boolean, queued, 5, false)   /* LOCK_LOOK: the caller must wait, and a notice will tell it of its turn (lock_notice.h) */
WIRE_DECLARE(lock_res, LOCK_RES)

#define LOCK_END_REQ(F, S, L)                                                                  \
    S(req_ctx, ctx, 1, true)                                                                   \
    F(ino, ino, 2, true)                                                                       \
    L(lock_item, locks, 3, false)
WIRE_DECLARE(lock_end_req, LOCK_END_REQ)

/* ---- recalls: leader -> client ---------------------------------------------------------------------------- */

enum recall_kind {
    RECALL_ENTRY = 1,     /* one name of a directory changes; the grant stays */
    RECALL_ATTR = 2,      /* nlink, ctime change; the grant stays */
    RECALL_DOWNGRADE = 3, /* X to S */
    RECALL_ALL = 4,
    RECALL_ASK = 5, /* not a recall: commit size and times of this X, keep it (PROTOCOL 3.5) */
    RECALL_LOCKS = 6, /* the lock lease L, ended by LOCK_END (PROTOCOL 9.2); the grant id means nothing */
};

#define RECALL_ITEM(F, S, L)                                                                   \
    F(u64, ino, 1, true)                                                                       \
    F(u64, gterm, 2, true)                                                                     \
    F(u64, gcount, 3, true)                                                                    \
    F(u32, kind, 4, true)                                                                      \
    F(u64, recall, 5, true) /* counter, grows per (session, inode) */                          \
    F(str, name, 6, false)  /* ENTRY */                                                        \
    F(boolean, orphan, 7, false) /* ATTR: the inode has lost its last name; is it still needed? */ \
    F(u32, turn_us, 8, false) /* A busy holder may keep the lease until this long after its grant (PROTOCOL 3.11). */ \
    F(boolean, owner, 9, false) /* ATTR: the owner or group is about to change (PROTOCOL 8.2). */
WIRE_DECLARE(recall_item, RECALL_ITEM)

#define RECALL_MSG(F, S, L)                                                                    \
    F(u64, session, 1, true)                                                                   \
    F(u64, term, 2, true)                                                                      \
    L(recall_item, items, 3, true)
WIRE_DECLARE(recall_msg, RECALL_MSG)

#define LEADER_MSG(F, S, L)                                                                    \
    F(u64, term, 1, true)                                                                      \
    F(u32, leader, 2, false) /* member id, 0: unknown */                                       \
    F(str, endpoint, 3, false)
WIRE_DECLARE(leader_msg, LEADER_MSG) /* notice, answer of WHO_LEADS, and body of a NOT_LEADER reply */

/* ---- the cluster map -------------------------------------------------------------------------------------- */

#define MEMBER_INFO(F, S, L)                                                                   \
    F(u32, id, 1, true)                                                                        \
    F(str, endpoint, 2, true)                                                                  \
    F(boolean, learner, 3, false)
WIRE_DECLARE(member_info, MEMBER_INFO)

/* BACK: in an entry alone, from LEVEL_TAKE_BACK on: one that was replaced is up again. */
enum store_state { STORE_UP = 0, STORE_DOWN = 1, STORE_REPLACED = 2, STORE_BACK = 3 };

#define STORE_INFO(F, S, L)                                                                    \
    F(u64, store, 1, true)                                                                     \
    F(u32, node, 2, true) /* the place in the configuration: storage.N */                      \
    F(str, endpoint, 3, true)                                                                  \
    F(str, zone, 4, false)                                                                     \
    F(u64, start, 5, false) /* start counter confirmed last */                                 \
    F(u32, state, 6, false) /* only REPLACED raises the map epoch; up and down are hints */    \
    F(u64, gc_cursor, 7, false)
WIRE_DECLARE(store_info, STORE_INFO)

/* A replication factor with its write and read quorums. */
#define REPLICATION(F, S, L) F(u32, n, 1, true) F(u32, w, 2, true) F(u32, r, 3, true)
WIRE_DECLARE(replication, REPLICATION)

/* Voters of PGs are few different sets, so a PG is an index into them. */
#define PG_SET(F, S, L)                                                                        \
    F(u64s, voters, 1, true) /* C1 */                                                          \
    F(u64s, next, 2, false)  /* C2 while in transition */                                      \
    S(replication, quorums, 3, false) /* of C1; absent: those of the map */                    \
    S(replication, next_quorums, 4, false)
WIRE_DECLARE(pg_set, PG_SET)

#define DEAD_SESSION(F, S, L)                                                                  \
    F(u64, session, 1, true)                                                                   \
    F(u32, incarnation, 2, true) /* this and all below are dead */
WIRE_DECLARE(dead_session, DEAD_SESSION)

/* Who may speak to servers without a key (PROTOCOL 12.3). */
enum plaintext { PLAINTEXT_EVERYWHERE = 0, PLAINTEXT_LOOPBACK = 1, PLAINTEXT_NEVER = 2 };

enum key_flags { KEY_WRITE = 1 << 0, KEY_ADMIN = 1 << 1, KEY_GOVERNANCE = 1 << 2 };
/* What a session is told of its key. Without a key, and with that of the servers, there are none. */
enum key_limits { KEY_NO_WRITE = 1 << 0, KEY_NO_ADMIN = 1 << 1, KEY_ONE_DIR = 1 << 2 };

/* A client's key, as all servers know it: nothing here is secret. */
#define KEY_INFO(F, S, L)                                                                      \
    F(u64, id, 1, true) /* never used again */                                                 \
    F(str, name, 2, true)                                                                      \
    F(u32, newest, 3, true) /* generations from ... */                                         \
    F(u32, oldest, 4, true) /* ... to are good */                                              \
    F(u32, flags, 5, false) /* enum key_flags */                                               \
    F(str, from, 6, false)  /* addresses, as in "10.0.3.0/24"; empty: anywhere */              \
    F(u64, revoked, 7, false) /* when; 0: it is not */                                         \
    F(u64, made, 8, false)                                                                     \
    F(u64, root, 9, false)  /* the directory that it is for, which begins a share; 0: the whole tree. LEVEL_SHARES */ \
    F(str, dir, 10, false)  /* where that was when the key was made */                         \
    F(u64, leap, 11, false) /* fsm_bump_ino() when `newest` was given */                       \
    F(u64, used, 12, false) /* in the answer to KEY_LIST alone: when its last session ended; 0: none has */ \
    F(u64, floor, 13, false) /* inodes that count less are not of its share: a state that was lost gave that number, too */ \
    F(u32, secret, 14, false) /* the number of the secret that its client is known to use; 0: unknown. LEVEL_SAFEGUARDS */
WIRE_DECLARE(key_info, KEY_INFO)

#define KEYS_MAX 4096 /* revoked ones, too: then those are forgotten that were revoked first */

/* All of them. An entry is for the list that it was made from: `version` is one above that one's. */
#define CLUSTER_KEYS(F, S, L)                                                                  \
    F(u64, version, 1, true)                                                                   \
    F(u32, plaintext, 2, false) /* enum plaintext */                                           \
    L(key_info, keys, 3, false) /* ascending */                                                \
    F(u64, last, 4, false)      /* highest number ever given */
WIRE_DECLARE(cluster_keys, CLUSTER_KEYS)

/* A snapshot whose number is at most `made` and is not in `live` has been deleted (PROTOCOL 17.5). From LEVEL_REBUILD on. */
#define SNAPSHOT_SET(F, S, L)                                                                  \
    F(u32, made, 1, false)                                                                     \
    F(u64s, live, 2, false) /* ascending */
WIRE_DECLARE(snapshot_set, SNAPSHOT_SET)

#define CLUSTER_MAP(F, S, L)                                                                   \
    F(u64, epoch, 1, true)                                                                     \
    F(u64, from, 2, false) /* 0: whole; else a delta that brings `from` (or later) to epoch: pg_ids are what changed */ \
    F(u32, n, 3, true)                                                                         \
    F(u32, w, 4, true)                                                                         \
    F(u32, r, 5, true)                                                                         \
    F(u32, pg_count, 6, true)                                                                  \
    L(store_info, stores, 7, false)                                                            \
    L(pg_set, sets, 8, false)                                                                  \
    F(u64s, pg_ids, 9, false)   /* delta only; whole: 0 .. pg_count-1 implied */               \
    F(bin, pg_set_of, 10, false) /* u16 little-endian per PG; empty: no table yet */           \
    F(bin, pg_epochs, 11, false) /* u64 little-endian per PG */                                \
    L(dead_session, dead, 12, false)                                                           \
    F(u64, dead_below, 13, false) /* every session below is dead, except the survivors */      \
    L(member_info, members, 14, false)                                                         \
    F(bin, cluster, 15, false) /* 16 bytes */                                                  \
    S(cluster_keys, keys, 16, false) /* for servers alone; absent: of a program that knows none */ \
    F(u32, names, 17, false) /* enum cluster_names */                                          \
    S(snapshot_set, snapshots, 20, false) /* for servers alone */                              \
    S(replication, target, 21, false) /* during a change; n, w and r are then 0, so that older programs reject the map (PROTOCOL 6.9) */ \
    F(u64s, survivors, 22, false) /* the live sessions below dead_below, ascending (PROTOCOL 2.4) */ \
    F(bin, classes, 23, false) /* an encoded class_map (classes.h), for servers alone; empty if there has never been a class */ \
    F(u64, reached, 24, false) /* from a node, and in a restore's entry: an epoch that other nodes may have reached (PROTOCOL 1.10) */ \
    F(u32, witness, 25, false) /* in the entry of a restore with too few nodes: the lowest node number that responded (PROTOCOL 1.10) */
WIRE_DECLARE(cluster_map, CLUSTER_MAP)

/* When a change of a name is durable, on mounts that do not say it themselves (PROTOCOL 11). 0 is that of clusters formatted before there
 * was a choice, and as NAMES_SYNCED. */
enum cluster_names { NAMES_SYNCED = 1, NAMES_BEHIND = 2 };

/* Who may take snapshots, and how many (PROTOCOL 13.19). Root is always exempt. In a change, a field that is 0 keeps its value. */
enum snapshot_allow { SNAPSHOT_ALLOW_OWNERS = 1, SNAPSHOT_ALLOW_LISTED };
#define SNAPSHOT_POLICY_UIDS_MAX 1024u
#define SNAPSHOT_POLICY(F, S, L)                                                               \
    F(u32, allow, 1, false)    /* enum snapshot_allow */                                       \
    F(u64s, uids, 2, false)    /* with SNAPSHOT_ALLOW_LISTED; none: only root */               \
    F(u32, per_user, 3, false) /* FSM_SNAPSHOTS_MAX: no limit */                               \
    F(u32, reserve, 4, false)  /* 1 + the numbers that stay free for root */
WIRE_DECLARE(snapshot_policy, SNAPSHOT_POLICY)

#define CLUSTER_SETTINGS(F, S, L)                                                              \
    F(u32, names, 1, false) /* enum cluster_names; 0: as it was */ \
    S(snapshot_policy, snapshots, 2, false) /* LEVEL_RETENTION; it has a row of its own */
WIRE_DECLARE(cluster_settings, CLUSTER_SETTINGS) /* MSG_SETTINGS' request and CMD_SETTINGS' body */

#define MAP_GET_REQ(F, S, L)                                                                   \
    F(u64, have, 1, false) /* epoch the asker has, 0: none */                                  \
    F(u64, store, 20, false) /* only in a probe of a storage node; see request_store() */
WIRE_DECLARE(map_get_req, MAP_GET_REQ)
/* Reply: cluster_map; epoch == have and nothing else when nothing is newer. */

/* ---- the trash (PROTOCOL 14) ----------------------------------------------------------------------------- */

#define TRASH_PAIRS_MAX 1000u
#define TRASH_KEEP_MAX (UINT64_C(366) * 86400) /* seconds */
#define TRASH_UNDO_MAX UINT64_C(3600)           /* seconds: the longest minimum retention that a DROP may ask for */
/* An empty file that existed for less than this time, such as a lock file, is not kept. */
#define TRASH_SCRATCH_NS (UINT64_C(1000) * 1000 * 1000)

enum trash_op {
    TRASH_RESTORE = 1, /* again and again, until `more` is not set */
    TRASH_DROP = 2,
    TRASH_KEEP = 3,
};
#define TRASH_REQ(F, S, L)                                                                     \
    S(req_ctx, ctx, 1, true)                                                                   \
    F(u32, op, 2, true)   /* enum trash_op */                                                  \
    F(u32, uid, 3, true)  /* the caller, whose permissions are checked (14.6) */                \
    F(ino, dir, 4, false) /* RESTORE: that it was removed from; KEEP */                        \
    F(u64, id, 5, false)  /* RESTORE */                                                        \
    F(ino, to, 6, false)  /* RESTORE: the directory ... */                                     \
    F(str, name, 7, false) /* ... and the name that it gets */                                 \
    F(u64s, drop, 8, false) /* DROP: directory, id, directory, id, ...; TRASH_PAIRS_MAX pairs */ \
    F(u64, keep, 9, false) /* seconds. KEEP: the retention, 0 for none. DROP with a name: the minimum retention */ \
    F(boolean, inherit, 10, false) /* KEEP: as the directory above */                         \
    S(expected, expect, 11, false) /* DROP with a name: of that name */                        \
    F(u64s, groups, 12, false) /* the caller's groups; without any, only owners of directories have access */ \
    F(str, entry, 13, false)   /* RESTORE without an id: this entry of @dir, which is in a tree that was deleted whole */ \
    F(u64, since, 14, false)   /* RESTORE of a directory: entries deleted before this time stay in the trash */ \
    S(deleter, deleter, 20, false) \
    F(boolean, replace, 25, false) /* RESTORE: in place of the file that has the name (16.9); LEVEL_RETENTION */ \
    F(u64, version, 26, false)     /* with replace: this file of a snapshot, instead of an entry of the trash */ \
    F(u64, version_dir, 35, false) /* the view of its directory, if that is not a view of @to; LEVEL_SAFEGUARDS */ \
    F(boolean, if_latest, 36, false) /* RESTORE: fail with CHANGED if the bucket has had a later version of the name (14.4) */ \
    F(boolean, if_private, 37, false) /* RESTORE: fail with ACCES, or leave out what is inside, if further users could reach it (14.9) */
WIRE_DECLARE(trash_req, TRASH_REQ)
#define TRASH_RES(F, S, L)                                                                     \
    F(u64, ino, 1, false)    /* what came back */                                              \
    F(boolean, more, 2, false) /* names of a large tree are still to be put together */        \
    F(u64, names, 3, false)  /* that this request brought back, or dropped */               \
    F(u64, id, 4, false)     /* DROP with a name: the new trash entry */                       \
    F(boolean, newest, 5, false)  /* RESTORE: the newest entry of each name is restored, as from LEVEL_RETENTION on */ \
    F(u64, quotas_lost, 6, false) /* RESTORE: directories restored without their quota, because of QUOTAS_MAX */ \
    F(u64, protections_lost, 7, false) /* RESTORE: directories that are no longer versioned or write-once (14.4) */ \
    F(u64, left_private, 8, false)     /* RESTORE: entries that stay in the trash because of if_private */
WIRE_DECLARE(trash_res, TRASH_RES)

#define TRASH_LIST_REQ(F, S, L)                                                                \
    S(req_ctx, ctx, 1, true)                                                                   \
    F(ino, dir, 2, true)                                                                       \
    F(u32, uid, 3, true)                                                                       \
    F(boolean, here, 4, false) /* names removed from @dir itself, which may be in the trash, too; else from all below it */ \
    F(str, name, 5, false)     /* this one alone */                                            \
    F(u64, since, 6, false)                                                                    \
    F(u64, after, 7, false)    /* the next page: what the last one said */                     \
    F(u64, after_id, 8, false)                                                                 \
    F(u32, max, 9, false)                                                                      \
    F(u64s, groups, 10, false)    /* as in trash_req */                                        \
    F(boolean, inside, 11, false) /* the entries that @dir still has, in a tree that was deleted whole; their id is 0 */
WIRE_DECLARE(trash_list_req, TRASH_LIST_REQ)
#define TRASH_ITEM(F, S, L)                                                                    \
    F(u64, dir, 1, true)                                                                       \
    F(u64, id, 2, true)                                                                        \
    F(u64, ino, 3, true)                                                                       \
    F(u32, mode, 4, true)                                                                      \
    F(str, name, 5, true)                                                                      \
    F(str, path, 6, false) /* of the directory, below the one that was asked for; "": that one */ \
    F(u64, removed, 7, false)                                                                  \
    F(u64, until, 8, false)                                                                    \
    F(u64, files, 9, false) /* in it, if it is a directory */                                  \
    F(u64, bytes, 10, false)                                                                   \
    F(str, by, 11, false) /* the mount */                                                      \
    F(u32, uid, 12, false)                                                                     \
    F(u64, mtime, 13, false)                                                                   \
    F(u64, btime, 14, false)                                                                   \
    F(boolean, whole, 15, false) /* a directory that still has its entries: see trash_list_req.inside */ \
    F(boolean, replaced, 16, false) /* with here: a previous version of the file that has this name now */ \
    F(u64, superseded, 17, false)   /* It is a deleted version of a bucket, which stopped being current at this time (20.2) ... */ \
    F(u64, version_time, 18, false) /* ... and had this time. Of another file in a bucket: when it got its name. */ \
    F(boolean, hot_journal, 19, false) /* as in unlink_req */                                  \
    S(deleter, deleter, 20, false)                                                             \
    F(u32, gid, 21, false)                                                                     \
    F(u64, acl_hash, 22, false)     /* of a directory: XXH3 of its access ACL, or 0 */          \
    F(u64, entered, 23, false)      /* of a directory: as in struct attr */                    \
    F(u64, lost_from, 24, false)                                                               \
    F(boolean, was_hidden, 25, false) /* Its directories kept out users whom they admit now (14.9). */
WIRE_DECLARE(trash_item, TRASH_ITEM)
#define TRASH_LIST_RES(F, S, L)                                                                \
    L(trash_item, items, 1, false)                                                             \
    F(boolean, eof, 2, false)                                                                  \
    F(u64, after, 3, false)                                                                    \
    F(u64, after_id, 4, false)                                                                 \
    F(u64, keep, 5, false) /* seconds for which what is removed from @dir is kept */           \
    F(u64, from, 6, false) /* the directory that says so; 0: none does */                   \
    F(u64, withheld, 7, false) /* with here: entries on this page that belong to other users and are not shown */
WIRE_DECLARE(trash_list_res, TRASH_LIST_RES)

/* ---- genesis, status ---------------------------------------------------------------------------------------- */

#define GENESIS(F, S, L)                                                                       \
    F(bin, cluster, 1, true) /* 16 random bytes */                                             \
    F(str, name, 2, false)                                                                     \
    F(u32, n, 3, true)                                                                         \
    F(u32, w, 4, true)                                                                         \
    F(u32, r, 5, true)                                                                         \
    F(u32, pg_count, 6, true)                                                                  \
    L(member_info, members, 7, true)                                                           \
    F(bin, siphash_key, 8, true) /* 16 random bytes: directory cookies */                      \
    F(u64, time, 9, true)                                                                      \
    F(u32, stores, 10, false) /* storage nodes configured: the PG table waits for at least n */ \
    F(u32, root_mode, 11, false)                                                               \
    F(u32, root_uid, 12, false)                                                                \
    F(u32, root_gid, 13, false)                                                                \
    F(boolean, loading, 15, false) /* serves nobody until a dump is loaded */                  \
    F(u32, plaintext, 16, false) /* enum plaintext, until an entry says otherwise */           \
    F(u64, trash, 17, false)     /* seconds for which removed files are kept, unless a directory says otherwise (14.2) */ \
    F(u32, names, 18, false)     /* enum cluster_names, the same */
WIRE_DECLARE(genesis, GENESIS) /* MSG_FORMAT's request and CMD_GENESIS's body */

enum meta_change_op { META_ADD = 1, META_REMOVE = 2, META_PROMOTE = 3, META_TRANSFER = 4, META_UPGRADE = 5, META_MOVE = 6 };

#define META_CHANGE_REQ(F, S, L)                                                               \
    F(u32, op, 1, true)       /* enum meta_change_op */                                        \
    F(u32, member, 2, false)  /* TRANSFER: 0 for the best */                                   \
    F(str, endpoint, 3, false) /* ADD, MOVE */
WIRE_DECLARE(meta_change_req, META_CHANGE_REQ)
/* Answered when it is committed; with a status other than 0 and NOT_LEADER, text says why it was refused. */
#define META_CHANGE_RES(F, S, L)                                                               \
    F(str, text, 1, false)                                                                     \
    F(u64, index, 2, false)
WIRE_DECLARE(meta_change_res, META_CHANGE_RES)

enum key_op {
    KEY_LIST = 1,
    KEY_ADD = 2,
    KEY_REVOKE = 3,
    KEY_RENEW = 4,  /* another generation; those before are good, too ... */
    KEY_FINISH = 5, /* ... until this */
    KEY_PLAINTEXT = 6,
    KEY_ROTATE = 7, /* like KEY_LIST, but first asks for LEVEL_SAFEGUARDS */
};

#define KEY_ADMIN_REQ(F, S, L)                                                                 \
    F(u32, op, 1, true) /* enum key_op */                                                      \
    F(str, name, 2, false)                                                                     \
    F(u32, flags, 3, false) /* ADD: enum key_flags */                                          \
    F(str, from, 4, false)  /* ADD */                                                          \
    F(u32, plaintext, 5, false) /* PLAINTEXT: enum plaintext */                                \
    F(boolean, force, 6, false) /* PLAINTEXT: also if that cuts somebody off */                \
    F(ino, root, 7, false)  /* ADD, as in key_info */                                          \
    F(str, dir, 8, false)   /* ADD, as in key_info */
WIRE_DECLARE(key_admin_req, KEY_ADMIN_REQ)

/* A mount, and the key that it uses. */
#define KEY_USE(F, S, L)                                                                       \
    F(u64, key, 1, false) /* 0: none; UINT64_MAX: the servers' */                              \
    F(str, client, 2, false)                                                                   \
    F(u64, silent_ms, 3, false)                                                                \
    F(str, address, 4, false)                                                                  \
    F(u32, secret, 5, false) /* the number of the secret that it used last; 0: unknown */
WIRE_DECLARE(key_use, KEY_USE)

/* With a status other than 0 and NOT_LEADER, text says why it was refused. */
#define KEY_ADMIN_RES(F, S, L)                                                                 \
    F(str, text, 1, false)                                                                     \
    S(key_info, key, 2, false)   /* the one that was asked for, as it is now */                \
    F(u32, secret, 3, false)     /* ADD, RENEW: number of the secret ... */                    \
    F(bin, value, 4, false)      /* ... and the key itself, derived from it */                 \
    F(u32, ended, 5, false)      /* REVOKE: mounts that it ended */                            \
    S(cluster_keys, keys, 6, false) /* LIST */                                                 \
    L(key_use, uses, 7, false)   /* LIST */                                                    \
    F(str, plain, 8, false)      /* LIST: servers that speak without a key, in words; empty: none */ \
    F(str, cluster, 9, false)    /* its name */                                                \
    L(key_use, behind, 10, false) /* LIST: mounts, and keys without one, that do not use the current secret, which is `secret` */
WIRE_DECLARE(key_admin_res, KEY_ADMIN_RES)

/* Answered when all that the member had applied at the request is durable in its store. */
#define CHECKPOINT_RES(F, S, L)                                                                \
    F(u64, index, 1, true)                                                                     \
    F(u64, micros, 2, false) /* how long it took */
WIRE_DECLARE(checkpoint_res, CHECKPOINT_RES)

#define DUMP_REQ(F, S, L)                                                                      \
    F(u64, id, 1, false) /* 0: begin */                                                        \
    F(bin, from, 2, false) /* first key; empty: from the first */
WIRE_DECLARE(dump_req, DUMP_REQ)
#define DUMP_RES(F, S, L)                                                                      \
    F(u64, id, 1, true)                                                                        \
    F(u64, index, 2, true) /* the view is as of this entry */                                  \
    F(u64, term, 3, false)                                                                     \
    F(u64, time, 4, false)                                                                     \
    F(bin, genesis, 5, false) /* answer to the begin, which has no rows */                     \
    F(bin, rows, 6, false)    /* as in the dump: lengths, key, value */                        \
    F(u64, count, 7, false)                                                                    \
    F(bin, next, 8, false)    /* key to go on from; empty: these were the last */
WIRE_DECLARE(dump_res, DUMP_RES)

enum load_step { LOAD_ROWS = 1, LOAD_END = 2 };
#define LOAD_REQ(F, S, L)                                                                      \
    F(u32, step, 1, true)                                                                      \
    F(u64, id, 2, true)  /* of the dump: another one is refused once this has begun */         \
    F(u64, seq, 3, true) /* 1, 2, ...; one that was applied already is acknowledged again */   \
    F(bin, rows, 4, false) /* END: the dump's row of table `a` */                              \
    F(bin, stores_map, 5, false) /* END: the newest cluster_map that stores have, whole; empty: not known. LEVEL_RECOVER */ \
    F(boolean, snapshots, 10, false) /* in every piece: the snapshots are loaded too (PROTOCOL 17.5); LEVEL_REBUILD */
WIRE_DECLARE(load_req, LOAD_REQ)

/* A metadata backup is the state as of one log entry. Backups are ordered by term and then by index, also across restores. */
#define BACKUP_INFO(F, S, L)                                                                   \
    F(u64, term, 1, true)                                                                      \
    F(u64, index, 2, true)                                                                     \
    F(u64, time, 3, false)  /* when it was taken */                                            \
    F(u64, bytes, 4, false)
WIRE_DECLARE(backup_info, BACKUP_INFO)

static inline bool backup_is_newer(const struct backup_info *a, const struct backup_info *b)
{
    return a->term != b->term ? a->term > b->term : a->index > b->index;
}

static inline bool backup_is_same(const struct backup_info *a, const struct backup_info *b)
{
    return a->term == b->term && a->index == b->index;
}

/* Takes a backup now. The answer is AGAIN until it has ended. If it failed or has too few copies, `text` gives the reason. */
#define BACKUP_REQ(F, S, L) F(u64, id, 1, true) /* random and not 0; a retry has the same */
WIRE_DECLARE(backup_req, BACKUP_REQ)
#define BACKUP_RES(F, S, L)                                                                    \
    S(backup_info, backup, 1, false)                                                           \
    F(u64s, nodes, 2, false) /* on which it is durable */                                      \
    F(u32, wanted, 3, false) /* on how many it should be */                                    \
    F(str, text, 4, false)
WIRE_DECLARE(backup_res, BACKUP_RES)

/* One piece of a backup. STALE: the store has a newer backup, or is not at this point of this transfer. */
#define BACKUP_PUT_REQ(F, S, L)                                                                \
    F(u64, transfer, 1, true) /* random and not 0 */                                           \
    S(backup_info, backup, 2, true)                                                            \
    F(u64, offset, 3, false)                                                                   \
    F(bin, data, 4, false)                                                                     \
    F(boolean, last, 5, false) /* answered once the backup is durable under its final name */  \
    F(u64, store, 20, false)
WIRE_DECLARE(backup_put_req, BACKUP_PUT_REQ)

#define BACKUP_LIST_RES(F, S, L)                                                               \
    F(u64, store, 1, true)                                                                     \
    L(backup_info, backups, 2, false) /* the newest first */
WIRE_DECLARE(backup_list_res, BACKUP_LIST_RES)

#define BACKUP_PIECE_BYTES (256u << 10)
/* Answered by a bytes_res with BACKUP_PIECE_BYTES, or fewer at the end of the file. */
#define BACKUP_GET_REQ(F, S, L)                                                                \
    S(backup_info, backup, 1, true)                                                            \
    F(u64, offset, 2, false)                                                                   \
    F(u64, store, 20, false)
WIRE_DECLARE(backup_get_req, BACKUP_GET_REQ)

/* The newest run of consecutive log entries that is durable on a storage node. Positions are given as for backups. */
#define SHIPPED_LOG(F, S, L)                                                                   \
    S(backup_info, from, 1, true) /* the entry before the first */                             \
    S(backup_info, last, 2, true) /* with the time of its command; index 0: the node has no log */ \
    F(u64, sum, 3, false)         /* shipped_entry_sum() of the last entry */                  \
    F(u64, bytes, 4, false)       /* received since its newest backup or its start */
WIRE_DECLARE(shipped_log, SHIPPED_LOG)

/* Answered by the node's shipped_log, also if the batch was ignored because that log is already past `prev`. */
#define LOG_PUT_REQ(F, S, L)                                                                   \
    S(backup_info, prev, 1, true)                                                              \
    F(bin, batch, 2, true) /* see shipped_log.h */                                             \
    F(u64, store, 20, false)
WIRE_DECLARE(log_put_req, LOG_PUT_REQ)

#define LOG_LIST_RES(F, S, L)                                                                  \
    S(shipped_log, log, 1, true)                                                               \
    L(backup_info, segments, 2, false) /* the oldest first: the position before each, and its size */
WIRE_DECLARE(log_list_res, LOG_LIST_RES)

#define CMD_RECOVER_BODY(F, S, L)                                                              \
    F(bin, stores_map, 1, false) /* as above */                                                \
    F(u64, age, 2, false)        /* of the member's state, at most; ns */
WIRE_DECLARE(cmd_recover, CMD_RECOVER_BODY)

enum status_what {
    STATUS_HEALTH = 0,
    STATUS_PGS = 1,    /* with every placement group */
    STATUS_STATS = 2,  /* with what was counted; older servers leave it out */
    STATUS_MOUNTS = 3, /* with every mount; older members leave them out */
    STATUS_EVENTS = 4, /* with the event history; older servers leave it out */
};
#define STATUS_REQ(F, S, L)                                                                    \
    F(u32, what, 1, false) /* enum status_what */                                              \
    F(str, back, 2, false) /* an endpoint that the member is to connect to; older members do not. Stores never do */
WIRE_DECLARE(status_req, STATUS_REQ)
#define STATUS_RES(F, S, L) F(str, json, 1, true) /* documented in docs/reference/status.md */
WIRE_DECLARE(status_res, STATUS_RES)

/* ---- stores and the leader ------------------------------------------------------------------------------------ */

#define STORE_REGISTER_REQ(F, S, L)                                                            \
    F(u64, store, 1, true)                                                                     \
    F(u64, start, 2, true) /* this start's counter: one above what the directory held */       \
    F(u32, node, 3, true)                                                                      \
    F(str, endpoint, 4, true)                                                                  \
    F(str, zone, 5, false)                                                                     \
    F(u64, capacity, 6, false)                                                                 \
    F(boolean, empty, 7, false) /* a directory formatted just now */                           \
    F(bin, cluster, 8, false)   /* as the directory has it; empty: new directory */           \
    F(u64, run, 9, false)       /* random per process: a retry of the same start bears the same */ \
    F(str, dir, 10, false)      /* its path, for messages */                                   \
    F(boolean, mounted, 11, false) /* it is itself where a disk is mounted */                  \
    S(snapshot_set, snapshots, 20, false) /* as in its durable map */                          \
    F(u64, map_epoch, 59, false) /* This and the next two are as in a heartbeat (PROTOCOL 17.7). */ \
    S(backup_info, backup, 60, false)                                                          \
    S(shipped_log, log, 61, false)                                                             \
    F(boolean, corrupt, 68, false) /* with empty: the node's corrupt files are still in place (PROTOCOL 4.15) */ \
    F(u32, level, 70, false) /* of the program; absent before 0.4.0 */                         \
    F(boolean, system_disk, 71, false) /* The directory is on the root filesystem. */
WIRE_DECLARE(store_register_req, STORE_REGISTER_REQ)

/* Why a store is not let in now (PROTOCOL 6.1), with BUSY. It asks again. */
enum store_wait {
    STORE_WAIT_UP = 0,     /* another has its place and is up; programs older than the others say this always */
    STORE_WAIT_DISK = 1,   /* its directory is empty, and its disk may not be mounted: an operator's word, or the disk */
    STORE_WAIT_COPIES = 2, /* so, and groups would be left without a quorum of whole copies */
    STORE_WAIT_REBUILD = 3, /* so, and copies are not to be made anew yet: rebuild_after_ms, maintenance */
    STORE_WAIT_TAKEN = 4,  /* another took its place, is up, and is not filled yet: until then this one may be needed */
    STORE_WAIT_SYSTEM_DISK = 5, /* Its directory is on the root filesystem, unlike the old node's. */
    STORE_WAIT_ADDRESS = 6,     /* Its address is not that of the old node. */
};

#define STORE_REGISTER_RES(F, S, L)                                                            \
    F(u64, start, 1, true) /* confirmed; the store makes it durable, then serves */            \
    F(u64, map_epoch, 2, true)                                                                 \
    F(bin, cluster, 3, true)                                                                   \
    F(boolean, rolled_back, 4, false) /* the directory is older than what was confirmed: it must become a new, empty store */ \
    F(boolean, removed, 5, false)     /* so it must, but not by itself: it was removed, or another took its place */ \
    F(u32, wait, 6, false) /* with BUSY: enum store_wait */                                    \
    F(str, why, 7, false)  /* with BUSY or removed: for the log */
WIRE_DECLARE(store_register_res, STORE_REGISTER_RES)

/* What an operator wants with a store. IN: it takes part. DRAIN: it is to hold nothing. MAINTENANCE: it keeps what it
 * has while it is away, and gets nothing new. REPLACE: the newcomer that waits in its place may have it. */
enum store_admin {
    STORE_IN = 0,
    STORE_DRAIN = 1,
    STORE_MAINTENANCE = 2,
    STORE_REMOVE = 3,  /* as a command only */
    STORE_REPLACE = 4, /* to the leader only: it is in no entry */
};

/* Repeating it changes nothing. NOENT: no such node (that is not removed yet). QUORUM_LOST: too few others would be
 * left to hold all copies; REPLACE: groups need it. BUSY: REMOVE, and it still holds placement groups; REPLACE, and it is
 * up. AGAIN: REPLACE, and nobody waits for its place. */
/* Data survives the loss of any so many zones, or machines, or disks (survival.h). */
#define SURVIVAL(F, S, L) \
    F(u32, zones, 1, false) \
    F(u32, machines, 2, false) \
    F(u32, disks, 3, false)
WIRE_DECLARE(survival, SURVIVAL)

/* A new promise for a layout (PROTOCOL 6.14). It requires LEVEL_POSIX. */
#define LAYOUT_PROMISE(F, S, L) \
    F(u64, id, 1, true) \
    F(u64, changed, 2, true) /* It is raised only if the layout has not changed since this map epoch. */ \
    S(survival, survives, 3, true)
WIRE_DECLARE(layout_promise, LAYOUT_PROMISE)

#define NODE_ADMIN_REQ(F, S, L)                                                                \
    F(u32, node, 1, true)                                                                      \
    F(u32, admin, 2, true) /* enum store_admin */                                              \
    F(u32, accepts, 3, false) /* 1 + the losses that data must still survive if a promise has to be lowered; 0: none may be */ \
    L(layout_promise, promises, 4, false) /* only in the entry: the lowered promises */        \
    F(boolean, system_disk, 5, false) /* The replacement may be on the root filesystem. */     \
    F(str, endpoint, 6, false)        /* of the replacement; without it, the leader chooses (PROTOCOL 6.1) */
WIRE_DECLARE(node_admin_req, NODE_ADMIN_REQ)

#define PG_READY(F, S, L)                                                                      \
    F(u64, pg, 1, true)                                                                        \
    F(u64, epoch, 2, true)
WIRE_DECLARE(pg_ready, PG_READY)

/* Who vouches for a machine's clock, best last. */
enum clock_source { CLOCK_ALONE = 0, CLOCK_PEERS = 1, CLOCK_KERNEL = 2, CLOCK_SERVERS = 3 };

#define CLOCK_STATE(F, S, L)                                                                   \
    F(u32, source, 1, false) /* enum clock_source */                                           \
    F(boolean, synchronized, 2, false)                                                         \
    F(boolean, known, 3, false) /* offset and error are */                                     \
    F(i64, offset, 4, false)    /* ns that it is ahead of time servers, else of most members */ \
    F(u64, error, 5, false)     /* ns that offset is off at most */                            \
    F(boolean, off, 6, false)   /* that is too much, and was seen several times running */     \
    F(boolean, drifts, 7, false) /* drift is known */                                          \
    F(i64, drift, 8, false)     /* billionths that it is too fast */
WIRE_DECLARE(clock_state, CLOCK_STATE)

#define DISK_REPORT(F, S, L) /* see devices.h */                                               \
    F(str, device, 1, true) F(str, model, 2, false) F(str, serial, 3, false) F(u32, verdict, 4, false) F(boolean, fast, 5, false)
WIRE_DECLARE(disk_report, DISK_REPORT)

/* A server's longest recent slow step (stall.h). */
#define STALL(F, S, L)                                                                         \
    F(u64, id, 1, true)                                                                        \
    F(u64, elapsed_ms, 2, false)                                                               \
    F(u64, age_ms, 3, false) /* since it ended */                                              \
    F(boolean, computing, 4, false)                                                            \
    F(str, text, 5, false)
WIRE_DECLARE(stall, STALL)

#define STORE_BEAT_REQ(F, S, L)                                                                \
    F(u64, store, 1, true)                                                                     \
    F(u64, start, 2, true)                                                                     \
    F(u64, map_epoch, 3, true)                                                                 \
    F(u64, capacity, 4, false) /* bytes of the disk */                                         \
    F(u64, free, 5, false)                                                                     \
    F(u64, used, 6, false) /* bytes of chunks */                                               \
    F(u32, flags, 7, false) /* enum store_flags */                                             \
    L(pg_ready, ready, 8, false) /* newcomer: all chunks durable at this epoch */              \
    F(u64, gc_done, 9, false)    /* every gc row up to this id is done here */                 \
    F(u64, chunks, 10, false)                                                                  \
    F(u64, behind, 11, false) /* placement groups to check plus chunks known to be outdated */ \
    F(u64, found, 30, false)  /* damaged blocks ever found ... */                              \
    F(u64, repaired, 31, false) /* ... and repaired */                                         \
    F(u64, unrepaired, 32, false) /* chunks damaged now that could not be repaired so far */   \
    F(u64, scrubbed, 33, false) /* time of the end of the last complete scrub; 0: none yet */  \
    F(u32, scrub_permille, 34, false) /* of the scrub under way, from 1; 0: none is */         \
    F(u32, aside, 35, false) /* damaged directories that were put aside and are kept ... */    \
    F(u64, aside_bytes, 36, false) /* ... and what they take */                                \
    F(u32, level, 37, false) /* of the program; 0: LEVEL_RELEASED */                           \
    F(u64, disk, 38, false) /* the same for all stores on one disk; 0: not known */            \
    S(clock_state, clock, 39, false)                                                           \
    F(str, version, 40, false) /* of the program, for status; absent before 0.2.0 */           \
    F(str, commit, 41, false)                                                                  \
    F(str, machine, 42, false) /* see machine.h */                                             \
    F(u32, fenced_writes, 43, false) /* writes of dead sessions that are still queued for its disk */ \
    S(stall, stall, 44, false)                                                                 \
    F(u64, behind_groups, 50, false) /* the placement groups in `behind` */                    \
    F(u64, fast_room, 51, false) /* the data that its fast device is expected to allow; 0: no limit */ \
    S(backup_info, backup, 60, false) /* the newest metadata backup that it holds */           \
    S(shipped_log, log, 61, false)                                                             \
    F(u32, held_groups, 64, false) /* placement groups that it belongs to, or whose former replica may still be needed (PROTOCOL 6.12) */ \
    F(u64, kept_chunks, 65, false) /* of former replicas, because the current ones are corrupt or incomplete */ \
    F(u64, debt, 71, false) /* the shortage that users' writes have caused (PROTOCOL 6.13) */  \
    F(u64, shortfall, 72, false) /* of a node that refuses writes: what it needs freed */      \
    F(u32, notes, 73, false) /* enum store_notes */                                            \
    F(str, device, 80, false) F(str, fast_device, 81, false) L(disk_report, disks, 82, false) /* see devices.h */ \
    F(u32, disk_kind, 83, false) /* enum disk_kind */ \
    F(u64s, empty_layouts, 84, false) /* the closed layouts in its map of which it has no fragment (PROTOCOL 23.2) */ \
    F(u64, handed_over, 85, false) /* the pause, by its epoch, in which it has handed over all former fragments (PROTOCOL 23.10) */ \
    F(u64, fragment_bytes, 86, false) /* the part of `used` that fragments take */ \
    F(bin, migration, 87, false) /* a migration_report; only while the map has layouts */ \
    F(str, key_trouble, 88, false) /* why it could not restart with its key file */ \
    F(u64, newly_repaired, 89, false) /* the part of `repaired` since the last SCRUB_CLEAN */ \
    F(boolean, itemized, 90, false) /* Its replicas and fragments are complete, except in the groups of `lagging` (PROTOCOL 6.16). */ \
    F(u64s, lagging, 91, false) \
    F(u64, lost, 92, false) /* the part of `unrepaired` that no other replica can repair */ \
    F(boolean, acknowledged, 93, false) /* The list of PROTOCOL 4.18 covers those chunks, and its unreadable spans. */ \
    F(u64s, silent_peers, 94, false) /* up to SILENT_PEERS_MAX nodes that have stopped answering it */ \
    F(u64, losses_outdated, 95, false) /* the stamp of acknowledged losses in which it has found further corruption */
WIRE_DECLARE(store_beat_req, STORE_BEAT_REQ)

#define SILENT_PEERS_MAX 8u
#define PEER_PROBE_MS 3000u /* between two tests of such a node */

enum store_notes {
    STORE_WRITE_WAITS = 1 << 0,     /* It has just refused a client's write for lack of space. */
    STORE_NO_BACKUP_SPACE = 1 << 1, /* It would refuse a metadata backup. */
    STORE_SCRUB_OVERDUE = 1 << 2,
    STORE_RESERVE_SPENT = 1 << 3,   /* It has not been able to reserve space for a while. */
    STORE_LACKS_FRAGMENTS = 1 << 4, /* It has failed to rebuild corrupt or missing fragments. */
};

enum store_flags {
    STORE_FULL = 1 << 0,
    STORE_NEARLY_FULL = 1 << 1,
    STORE_DISK_ERROR = 1 << 2,
    STORE_FEW_FILES = 1 << 3,   /* the disk runs out of files before it does of bytes */
    STORE_SYSTEM_DISK = 1 << 4, /* its directory is on the filesystem of / */
    STORE_FAST_LIMITS = 1 << 5, /* The free space is that of its fast device, which is nearly full. */
    STORE_FAST_ERROR = 1 << 9,  /* with STORE_DISK_ERROR: The errors are those of its fast device. */
    STORE_INDEX_GAPS = 1 << 10, /* Its index has lost rows, and it does not know yet which (PROTOCOL 4.15). */
};

#define GC_ITEM(F, S, L)                                                                       \
    F(u64, id, 1, true)                                                                        \
    F(u64, ino, 2, true)                                                                       \
    F(u64, size, 3, false)  /* blocks wholly at or past size ... */                            \
    F(u64, epoch, 4, true)  /* ... with a version epoch below this go; removed inode: UINT64_MAX, size 0 */ \
    F(u64, reach, 5, false) /* no chunk of this inode lies at or past this offset */           \
    F(u64s, kept, 6, false) /* snapshots that see the inode's data, ascending: what they see stays (PROTOCOL 13) */ \
    F(u32, made, 7, false)  /* so many snapshots had been made: what a later generation replaced stays */
WIRE_DECLARE(gc_item, GC_ITEM)

#define STORE_BEAT_RES(F, S, L)                                                                \
    F(u64, map_epoch, 1, true)                                                                 \
    L(gc_item, gc, 2, false) /* the next ones after gc_done */                                 \
    F(u64, time, 3, false)                                                                     \
    F(boolean, unknown, 4, false) /* register again */                                         \
    F(u32, sharing, 5, false)     /* stores that live on the same disk, itself counted; 0: not known */ \
    F(u64, clock, 6, false)       /* of most members, ns since 1970, as it is; `time` never falls. 0: not known */ \
    F(u32, beat_ms, 20, false)    /* the interval for further heartbeats; 0: the node's default */ \
    F(boolean, draining, 23, false) /* The node is being drained, so it deletes its former replicas without delay. */ \
    F(boolean, retains, 30, false) /* a shortage could cost trash or scheduled snapshots */    \
    F(boolean, reclaims, 31, false) /* the leader will expire some for a write that waits */ \
    F(boolean, gc_more, 32, false) /* More trims are waiting, so the node sends its next heartbeat as soon as it has done these. */ \
    S(survival, promised, 36, false) /* of the placement table (PROTOCOL 6.14) */ \
    F(u64, class_notices, 40, false) /* the number of the last notice of a changed class (PROTOCOL 23.18) */ \
    F(u64, unnoticed_ms, 42, false) /* Changes that are younger than this may cause further notices. */ \
    F(u64, losses, 43, false) /* the stamp of the acknowledged losses (losses.h) */ \
    F(boolean, expiring, 47, false) /* A snapshot has expired early, and its space is still being freed. */
WIRE_DECLARE(store_beat_res, STORE_BEAT_RES)

#define INO_CHECK_REQ(F, S, L)                                                                 \
    F(u64s, inos, 1, true)                                                                     \
    F(u64, map_epoch, 10, false) /* durable at a store that will delete what the answer allows (PROTOCOL 17.5); 0: not stated */ \
    F(boolean, classes, 11, false) /* Asks for the storage classes too. */ \
    F(boolean, for_round, 12, false) /* An encoder asks about one inode, and wants its stripe_class. */
WIRE_DECLARE(ino_check_req, INO_CHECK_REQ)
#define INO_TRIM(F, S, L)                                                                      \
    F(u32, at, 1, true) /* which of the inodes asked for */                                    \
    F(u64, size, 2, true)                                                                      \
    F(u64, epoch, 3, true)
WIRE_DECLARE(ino_trim, INO_TRIM) /* an entry of its horizon: blocks behind it are garbage, as of a trim (PROTOCOL 5.3) */
#define INO_KEPT(F, S, L)                                                                      \
    F(u32, at, 1, true) /* which of the inodes asked for */                                    \
    F(u64s, kept, 2, true)                                                                     \
    F(u32, made, 3, false) /* for this inode, if that is more than the answer says for all */
WIRE_DECLARE(ino_kept, INO_KEPT) /* snapshots that see its data, as in a gc_item */
#define INO_FACTS(F, S, L)                                                                     \
    F(u64, size, 1, true)                                                                      \
    F(u64, epoch, 2, true)                                                                     \
    F(boolean, clean, 3, false)
WIRE_DECLARE(ino_facts, INO_FACTS) /* what the repair of a chunk needs to know about its inode (PROTOCOL 4.13) */
#define INO_CHECK_RES(F, S, L)                                                                 \
    F(bin, states, 1, true) /* per inode: 0 unknown (keep), 1 alive, 2 dead */                 \
    F(bin, held, 2, false)  /* per inode: 1 if X is held, or it is unclean */                  \
    L(ino_trim, trims, 3, false)                                                               \
    L(ino_kept, kept, 4, false)                                                                \
    F(u32, made, 5, false) /* so many snapshots had been made */                               \
    L(ino_facts, facts, 10, false) /* one item, if the request names a single inode and that is alive */ \
    F(u64s, classes, 11, false) /* of the first inodes, as many as the work budget allows (PROTOCOL 23.5) */ \
    F(u64, stripe_class, 12, false) /* of an inode of the class default: the safest other class among its users, or 0 */
WIRE_DECLARE(ino_check_res, INO_CHECK_RES)

/* ---- data: anyone -> store -------------------------------------------------------------------------------------- */

/* Whatever is asked of a store names it: `store`, key 20, is the id of the store that is meant, and any other refuses with
 * WRONG_STORE (PROTOCOL 6.1). 0: left out, by programs older than this key. See request_store(). STORE_STATUS has none,
 * because the status says whose it is. MAP_GET has it only when it tests whether a store can be reached, as any store's map is as good. */

enum write_flags {
    WRITE_ZERO = 1 << 0,   /* zero mark: no sums, no payload */
    WRITE_REPAIR = 1 << 1, /* write-back, backfill: version may be of any epoch, the sender holds no lease */
    WRITE_SETTLE = 1 << 2, /* a read waits for it (PROTOCOL 3.6): it may use reserved space. Older stores ignore the flag */
    WRITE_REPLACE = 1 << 3, /* It is newer than any version that the node has lost (PROTOCOL 4.13). Older nodes ignore the flag. */
    WRITE_STUB = 1 << 4,    /* A server copies stubs: the item has checksums and `stub`, but no payload (PROTOCOL 23.14). */
};

/* Blocks [first, first+count) of one chunk, all of one version. Payload: count x 4 KiB (not with ZERO). */
#define WRITE_ITEM(F, S, L)                                                                    \
    F(u64, pg, 1, true)                                                                        \
    F(u64, pg_epoch, 2, true)                                                                  \
    F(ino, ino, 3, true)                                                                       \
    F(u32, index, 4, true)                                                                     \
    F(u32, gen, 5, false)                                                                      \
    F(u32, first, 6, true)                                                                     \
    F(u32, count, 7, true)                                                                     \
    F(u64, vepoch, 8, true)                                                                    \
    F(u64, vseq, 9, true)                                                                      \
    F(u64, size, 10, true) /* of the file as of this version (PROTOCOL 4.7) */                 \
    F(u64, mtime, 11, true)                                                                    \
    F(bin, sums, 12, false) /* XXH3-64 of each block, little-endian */                         \
    F(u32, flags, 13, false)                                                                   \
    F(u64, pair_epoch, 14, false) /* REPAIR: version that size and mtime belong to; 0: none */ \
    F(u64, pair_seq, 15, false)                                                                \
    F(u32, stub, 16, false)
WIRE_DECLARE(write_item, WRITE_ITEM)

#define WRITE_REQ(F, S, L)                                                                     \
    F(u64, session, 1, false)                                                                  \
    F(u32, incarnation, 2, false)                                                              \
    F(u64, barrier, 3, true)                                                                   \
    L(write_item, items, 4, true)                                                              \
    F(u64s, recipients, 5, false) /* replicas to relay the payload of the only item to (PROTOCOL 4.11) */ \
    F(boolean, relayed, 6, false) /* the payload of the only item comes from a relay */        \
    F(u64, store, 20, false)
WIRE_DECLARE(write_req, WRITE_REQ)

#define WRITE_RESULT(F, S, L)                                                                  \
    F(u32, status, 1, true) /* 0: durable here at this version, or a newer seq of the same epoch */ \
    F(u32, new_blocks, 2, false)                                                               \
    F(u64, epoch, 3, false) /* FENCED: the higher epoch found; STALE_EPOCH: the PG's epoch here */ \
    F(u32, freed_blocks, 4, false) /* zero marks: blocks that held data */ \
    F(u32, replaced, 5, false)     /* 1 + the blocks that held data of an older generation; 0: unknown */
WIRE_DECLARE(write_result, WRITE_RESULT)

/* Whole-request failures (STALE_MAP, FENCED session, WRONG_CLUSTER) are the header's status. */
#define WRITE_RES(F, S, L)                                                                     \
    L(write_result, items, 1, false)                                                           \
    F(u64, map_epoch, 2, false)                                                                \
    F(boolean, can_relay, 3, false) /* this node implements PROTOCOL 4.11 */
WIRE_DECLARE(write_res, WRITE_RES)

/* From one replica to another: the payload is the data of these blocks at this version (PROTOCOL 4.11). It changes nothing until a
 * WRITE claims it, and only errors are answered. */
#define RELAY_REQ(F, S, L)                                                                     \
    F(ino, ino, 1, true)                                                                       \
    F(u32, index, 2, true)                                                                     \
    F(u32, first, 3, true)                                                                     \
    F(u32, count, 4, true)                                                                     \
    F(u64, vepoch, 5, true)                                                                    \
    F(u64, vseq, 6, true)                                                                      \
    F(u64, store, 20, false)
WIRE_DECLARE(relay_req, RELAY_REQ)

/* A notice under the id of a WRITE: its data is in the node's memory. This is no acknowledgement. */
#define RECEIPT_MSG(F, S, L) F(u64s, skipped, 1, false) /* recipients to which the relay did not send the data */
WIRE_DECLARE(receipt_msg, RECEIPT_MSG)

#define READ_ITEM(F, S, L)                                                                     \
    F(u64, pg, 1, true)                                                                        \
    F(u64, pg_epoch, 2, true)                                                                  \
    F(ino, ino, 3, true)                                                                       \
    F(u32, index, 4, true)                                                                     \
    F(u32, gen, 5, false)                                                                      \
    F(u32, first, 6, true)                                                                     \
    F(u32, count, 7, true)                                                                     \
    F(boolean, data, 8, false) /* else versions and sums only */                               \
    F(u32, below, 9, false)    /* of each block the newest version of a generation below this; 0: the newest */ \
    F(boolean, stubs, 10, false) /* Stubs may be marked as such, and then have no payload (PROTOCOL 23.15). */
WIRE_DECLARE(read_item, READ_ITEM)

#define READ_REQ(F, S, L)                                                                      \
    F(u64, session, 1, false)                                                                  \
    F(u32, incarnation, 2, false)                                                              \
    F(u64, barrier, 3, true)                                                                   \
    L(read_item, items, 4, true)                                                               \
    F(boolean, from_disk, 5, false) /* The node bypasses its page cache. Older nodes ignore this. */ \
    F(u64, store, 20, false)
WIRE_DECLARE(read_req, READ_REQ)

enum run_kind { RUN_NONE = 0 /* never written */, RUN_DATA = 1, RUN_ZERO = 2 /* zero mark */, RUN_UNKNOWN = 3 /* corrupt: PROTOCOL 4.9 */ };

/* Consecutive blocks of one version and kind. NONE has version (0,0). */
#define VERSION_RUN(F, S, L)                                                                   \
    F(u32, count, 1, true)                                                                     \
    F(u32, kind, 2, true)                                                                      \
    F(u64, vepoch, 3, false)                                                                   \
    F(u64, vseq, 4, false)                                                                     \
    F(u32, stub, 5, false) /* For DATA whose bytes are in a stripe, this is the layout_hint(). */
WIRE_DECLARE(version_run, VERSION_RUN)

/* runs cover [first, first+count) in order; sums has 8 bytes for each block of DATA runs; the payload has
 * 4 KiB for each block of DATA runs of the items that asked for data, in order. */
#define READ_RESULT(F, S, L)                                                                   \
    F(u32, status, 1, true)                                                                    \
    L(version_run, runs, 2, false)                                                             \
    F(bin, sums, 3, false)                                                                     \
    F(u64, pair_epoch, 4, false) /* newest (size, mtime) of the chunk and its version */       \
    F(u64, pair_seq, 5, false)                                                                 \
    F(u64, size, 6, false)                                                                     \
    F(u64, mtime, 7, false)                                                                    \
    F(u64, pg_epoch, 8, false) /* STALE_EPOCH: the PG's epoch here */                          \
    F(u32, older, 9, false)    /* asked again below this the store has more, hidden under these versions; 0: nothing */ \
    F(u64, holder, 10, false)  /* the node to which a client sends STRIPE_READ for the stubs */ \
    F(u32, from_disk, 11, false) /* for such a request, the blocks that came from chunk files; the others came from memory */
WIRE_DECLARE(read_result, READ_RESULT)

#define READ_RES(F, S, L)                                                                      \
    L(read_result, items, 1, false)                                                            \
    F(u64, map_epoch, 2, false)
WIRE_DECLARE(read_res, READ_RES)

/*
 * VERIFY asks a storage node which blocks it holds intact (PROTOCOL 6.12). It has the request and the reply of READ. The node reads the
 * items with `data` from its disk and checks them, unless it has just done so for the group's last transition, and sends only their
 * versions. Earlier releases answer with BAD_MESSAGE, and are sent the same request as a READ.
 */

/* Recovery: what a voter has of a PG, in key order. */
#define MANIFEST_REQ(F, S, L)                                                                  \
    F(u64, barrier, 1, true)                                                                   \
    F(u64, pg, 2, true)                                                                        \
    F(u64, pg_epoch, 3, true)                                                                  \
    F(u64, after_ino, 4, false) /* page: behind this chunk; all zero: from the start */        \
    F(u32, after_index, 5, false)                                                              \
    F(u32, after_gen, 6, false)                                                                \
    F(u32, max, 7, true)                                                                       \
    F(boolean, resume, 8, false) /* after_* are meant */                                       \
    F(u64, store, 20, false)                                                                   \
    F(boolean, partial, 27, false) /* A listing is wanted even if the index has a gap (PROTOCOL 4.15). */ \
    F(u64, gaps_from, 28, false) /* The page's file gaps are wanted from this inode on. With 0, they count as a gap of the index. */
WIRE_DECLARE(manifest_req, MANIFEST_REQ)

#define MANIFEST_ITEM(F, S, L)                                                                 \
    F(u64, ino, 1, true)                                                                       \
    F(u32, index, 2, true)                                                                     \
    F(u32, gen, 3, false)                                                                      \
    F(u64, digest, 4, true) /* XXH3-64 over version runs, sums and the pair */                 \
    F(u32, blocks, 5, false)
WIRE_DECLARE(manifest_item, MANIFEST_ITEM)

/* The chunks of a file, up to and including `last`, that are unknown in a placement group unless they have a row (PROTOCOL 4.15). */
#define FILE_GAP(F, S, L) F(u64, ino, 1, true) F(u32, first, 2, true) F(u32, last, 3, true)
WIRE_DECLARE(file_gap, FILE_GAP)

#define MANIFEST_RES(F, S, L)                                                                  \
    L(manifest_item, items, 1, false)                                                          \
    F(boolean, eof, 2, false)                                                                  \
    F(u64, pg_epoch, 3, false)                                                                 \
    F(boolean, partial, 10, false) /* It has one. */                                           \
    L(file_gap, gaps, 11, false)                                                               \
    F(u64, gaps_next, 12, false) /* If not 0, the page may have further file gaps from this inode on. */
WIRE_DECLARE(manifest_res, MANIFEST_RES)

/* PROTOCOL 3.6 (a): newest recorded (size, mtime) over chunks [0, chunks) of the inode in this store's PGs. */
#define SIZE_QUERY_REQ(F, S, L)                                                                \
    F(u64, barrier, 1, true)                                                                   \
    F(ino, ino, 2, true)                                                                       \
    F(u32, chunks, 3, true)                                                                    \
    F(u64, epoch, 4, true) /* the ended epoch */                                               \
    F(u64, store, 20, false)
WIRE_DECLARE(size_query_req, SIZE_QUERY_REQ)

#define SIZE_QUERY_RES(F, S, L)                                                                \
    F(boolean, found, 1, false)                                                                \
    F(u64, vepoch, 2, false)                                                                   \
    F(u64, vseq, 3, false)                                                                     \
    F(u64, size, 4, false)                                                                     \
    F(u64, mtime, 5, false)
WIRE_DECLARE(size_query_res, SIZE_QUERY_RES)

/* The first of the inode's chunks [from, to) that there is in this store's PGs: what a sparse file has of chunks is sought,
 * not walked through (PROTOCOL 3.6, 4.10). */
#define CHUNK_SEEK_REQ(F, S, L)                                                                \
    F(u64, barrier, 1, true)                                                                   \
    F(ino, ino, 2, true)                                                                       \
    F(u32, from, 3, true)                                                                      \
    F(u32, to, 4, true)                                                                        \
    F(u64, store, 20, false)
WIRE_DECLARE(chunk_seek_req, CHUNK_SEEK_REQ)

#define CHUNK_SEEK_RES(F, S, L)                                                                \
    F(boolean, found, 1, false)                                                                \
    F(u32, index, 2, false)                                                                    \
    F(u64, map_epoch, 3, false) /* of the map by which all its groups were looked at */
WIRE_DECLARE(chunk_seek_res, CHUNK_SEEK_RES)

/* PROTOCOL 3.6 (b): the store compares all voters' versions of these chunks at or above from_epoch, writes the
 * newest of every differing block to all, durably, and answers 0; QUORUM_LOST when a voter is away. */
#define RECONCILE_REQ(F, S, L)                                                                 \
    F(u64, barrier, 1, true)                                                                   \
    F(ino, ino, 2, true)                                                                       \
    F(u64, from_epoch, 3, true)                                                                \
    F(u64s, indexes, 4, true) /* chunks; at most 1024 a request */                             \
    F(u64, store, 20, false)
WIRE_DECLARE(reconcile_req, RECONCILE_REQ)

/* Looking for damage, and after repairs. Any store answers, with a document (docs/guide/operating.md). */
enum scrub_action {
    SCRUB_REPORT = 0,
    SCRUB_START = 1, /* all of the store, from the beginning */
    SCRUB_STOP = 2,
    SCRUB_CHUNKS = 3, /* these, now: answered when they were read; at most 64 */
    SCRUB_CLEAN = 4,  /* remove what was put aside */
    SCRUB_COMPARE = 5, /* with the other copies, all chunks, now; an older store only reports */
};
#define SCRUB_REQ(F, S, L)                                                                     \
    F(u32, action, 1, true)                                                                    \
    F(u64, rate, 2, false) /* START: bytes a second; 0: as configured */                       \
    F(ino, ino, 3, false)                                                                      \
    F(u64s, indexes, 4, false) /* CHUNKS; REPORT: of which to say when they were verified last */ \
    F(u64, store, 20, false)
WIRE_DECLARE(scrub_req, SCRUB_REQ)

/* ---- replicated commands --------------------------------------------------------------------------------------------- */

/*
 * A log entry: a client's mutation as it came (body is the encoded request of msg type `type`), or a command of
 * the leader's. Everything apply needs and cannot compute deterministically is in here.
 */
#define COMMAND(F, S, L)                                                                       \
    F(u32, type, 1, true) /* enum msg_type */                                                  \
    F(u64, time, 2, true) /* hybrid logical clock, ns */                                       \
    F(bin, body, 3, true)                                                                      \
    F(u64, term, 4, false) /* of the proposing leader: grant ids made by this entry are (term, log index) */ \
    F(u64, expected, 5, false)                                                                 \
    F(u64, key, 6, false) /* a mutation's: number of the key that asked, or KEY_OF_SERVERS; from LEVEL_KEYS on (12.4) */ \
    F(u64, elapsed, 20, false) /* 1 + the monotonic ns since the previous entry (9.9); 0: its time is trusted */
WIRE_DECLARE(command, COMMAND)
#define KEY_OF_SERVERS UINT64_MAX
#define KEY_OF_NOBODY (UINT64_MAX - 1) /* who opened the session is gone: he opens another */

#define CMD_SESSIONS_BODY(F, S, L)                                                             \
    L(dead_session, sessions, 1, true)                                                         \
    F(boolean, compacts_map, 2, false) /* SESSION_FORGET from LEVEL_BOUNDED: the map lists the live sessions instead of the dead */
WIRE_DECLARE(cmd_sessions, CMD_SESSIONS_BODY) /* SESSION_EXPIRE, SESSION_FORGET */

#define CMD_REAP_BODY(F, S, L)                                                                 \
    F(u64s, inos, 1, true)                                                                     \
    F(u64s, held, 2, false) /* orphaned directories that a client still refers to: only their content is released */
WIRE_DECLARE(cmd_reap, CMD_REAP_BODY)

#define CMD_SIZE_RECOVERED_BODY(F, S, L)                                                       \
    F(u64, ino, 1, true)                                                                       \
    F(u64, epoch, 2, true) /* the ended epoch: dropped if the inode's is another by now */     \
    F(boolean, found, 3, false)                                                                \
    F(u64, size, 4, false)                                                                     \
    F(u64, mtime, 5, false)                                                                    \
    F(u64, vseq, 6, false)
WIRE_DECLARE(cmd_size_recovered, CMD_SIZE_RECOVERED_BODY)

#define CMD_RECONCILED_BODY(F, S, L)                                                           \
    F(u64, ino, 1, true)                                                                       \
    F(u64, mark_change, 2, true) /* epoch of the inode when it began: dropped if X was granted or an epoch added since */
WIRE_DECLARE(cmd_reconciled, CMD_RECONCILED_BODY)

#define PG_MOVE(F, S, L)                                                                       \
    F(u64s, pgs, 1, true)                                                                      \
    F(u64s, voters, 2, true)                                                                   \
    F(u64s, next, 3, false)                                                                    \
    F(u64s, expected, 4, false) /* epochs the PGs must have, else that PG is skipped */
WIRE_DECLARE(pg_move, PG_MOVE)

#define CMD_PG_UPDATE_BODY(F, S, L)                                                            \
    L(pg_move, moves, 1, true)                                                                 \
    L(store_info, stores, 2, false) /* states that change with it */                           \
    F(boolean, completes, 3, false) /* the moves end transitions; otherwise one between equal sets would be taken as cancelled */
WIRE_DECLARE(cmd_pg_update, CMD_PG_UPDATE_BODY)

#define CMD_GC_TRIM_BODY(F, S, L)                                                              \
    F(u64, upto, 1, true) /* rows up to this id are done everywhere */                         \
    L(pg_ready, cursors, 2, false) /* pg: a store's id, epoch: its gc_cursor */
WIRE_DECLARE(cmd_gc_trim, CMD_GC_TRIM_BODY)

/* All members with their endpoints, as they are from this entry on. */
#define CMD_MEMBERS_BODY(F, S, L) L(member_info, members, 1, true)
WIRE_DECLARE(cmd_members, CMD_MEMBERS_BODY)

#define CMD_TRASH_BODY(F, S, L)                                                                \
    F(u64s, rows, 1, true)  /* until, id, until, id, ... */                                    \
    F(u32, early, 11, false) /* so many pairs at the end have not expired yet ... */           \
    F(u32, cause, 12, false) /* ... and go for this enum early_cause ... */                    \
    F(u32, node, 13, false)  /* ... which may concern this storage node */
WIRE_DECLARE(cmd_trash, CMD_TRASH_BODY)
#define SNAPSHOT_SWEEP_ROWS 1000u /* an entry */
#define CMD_SNAPSHOT_SWEEP_BODY(F, S, L) F(u32, k, 1, true)
WIRE_DECLARE(cmd_snapshot_sweep, CMD_SNAPSHOT_SWEEP_BODY) /* what was kept for a removed snapshot alone goes */

#define CMD_LEVEL_BODY(F, S, L) F(u32, level, 1, true)
WIRE_DECLARE(cmd_level, CMD_LEVEL_BODY)

/* The next names are counted. */
#define USAGE_NAMES_MAX 1000u
#define CMD_USAGE_BODY(F, S, L) F(u32, names, 1, true)
WIRE_DECLARE(cmd_usage, CMD_USAGE_BODY)

/* ---- the registry (schema.c) ------------------------------------------------------------------------------------------ */

/* The least that a key must allow for a request (rights.h). */
enum right {
    RIGHT_SERVERS = 0, /* it is between servers */
    RIGHT_ANY,         /* any key */
    RIGHT_READ,
    RIGHT_WRITE,
    RIGHT_ADMIN,
};

struct msg_desc {
    uint16_t type; /* enum msg_type */
    const char *name;
    const struct wire_schema *request, *reply, *notice; /* NULL: no such; of a CMD_, request is its body */
    enum right right;
    bool addressed;    /* The request names a storage node ... */
    uint32_t store_at; /* ... at this offset. */
};

/* NULL if unknown. */
const struct msg_desc *msg_find(uint32_t type);
/* "LOOKUP", "UNKNOWN". Static storage. */
const char *msg_name(uint32_t type);
/* The body's schema; NULL: no such message, or it has no body of that kind. */
const struct wire_schema *schema_of(uint32_t type, enum wire_frame_kind kind);
/* Where @body, a request of message @type, names the store it is for; NULL: requests of this type do not. */
uint64_t *request_store(uint32_t type, void *body);
/* Every schema, building blocks included: for tests and inspectors. */
const struct wire_schema *const *schema_all(size_t *ret_n);
