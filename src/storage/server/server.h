/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A storage node: one data directory, one port, the chunk store behind it, and its duties towards the
 * metadata leader (registration, heartbeats, map, deletion) and its peers (recovery). Everything runs on
 * the loop of the env it is given, so a simulated env makes a simulated node.
 */
#pragma once

#include "common/clock/clock_watch.h"
#include "common/env/env.h"
#include "common/store/journal.h"
#include "common/store/kv.h"

struct storage_server;

struct storage_config {
    uint32_t node;            /* storage.N of the configuration */
    const char *zone;         /* may be NULL */
    const struct node_devices *devices; /* for the heartbeats; may be NULL, and is not copied */
    const char *machine;      /* see machine.h; may be NULL, and is not copied */
    const char *dir;          /* data directory, made if absent; within env_vfs() */
    const char *fast;         /* an existing directory on a fast device for the journal and the index; NULL: they belong in @dir */
    struct vfs *fast_vfs;     /* where fast devices are, without ballast; NULL: env_vfs() */
    bool fast_unmounted;      /* Nothing may be moved to @fast, because its device is not mounted. */
    const char *listen;       /* "tcp://0.0.0.0:7201" */
    const char *advertise;    /* endpoint others reach it by; NULL: listen */
    const char *const *metas; /* endpoints of the metadata members; strings are copied */
    uint32_t n_metas;
    /* Opens the index store in directory @path. NULL: RocksDB. Simulation: one that calls kv_open_mem(). */
    int (*kv_open)(void *arg, struct env *env, const char *path, struct kv **ret_kv);
    void *kv_arg;
    struct journal_options journal;
    bool audit;              /* Tests only: assert a chunk's invariants after every record. */
    bool tiny_stripes;       /* Tests only: any amount of data is striped, in fragments as small as one block. */
    uint32_t files_max;      /* chunk files kept open; 0: the default */
    bool mounted;            /* @dir is itself where a disk is mounted */
    bool system_disk;        /* @dir is on the filesystem of / */
    uint32_t disk_kind;      /* enum disk_kind, as detected; a kind that @dir has recorded takes precedence */
    uint64_t reserve_bytes;  /* of the disk, never given to data; 0: the default (chunk_store.c space_set) */
    struct storage_budget memory; /* shares that are 0 are those of the default limit */
    uint32_t beat_ms;        /* 0: default 200 */
    uint64_t clock_warn_ms;  /* a clock that is off by more is told; 0: a second */
    uint64_t scrub_rate;     /* bytes a second; 0: default 32 MiB */
    uint64_t scrub_interval_ns; /* between the beginnings of two scrubs; 0: default 7 days; UINT64_MAX: on request only */
    uint64_t quick_compare_ns;  /* between quick replica comparisons; 0: 30 seconds */
    /* The node cannot go on (journal or disk failed, its directory was rolled back): close it, and end the
     * process or open it anew. CONFIG, WRONG_CLUSTER: only a person can mend it. AGAIN: another disk was mounted over @dir,
     * open it anew. Called on the loop, at most once, not from inside open. May be NULL (abort). */
    void (*fatal)(void *arg, int err, const char *why);
    void *fatal_arg;
};

struct storage_status {
    uint64_t store;     /* random id of the directory */
    uint64_t start;     /* start counter */
    uint64_t map_epoch; /* durable here; 0: none yet */
    bool registered;    /* the leader confirmed this start */
    bool removed;       /* The leader has said that the directory no longer belongs to the cluster. */
    uint64_t chunks, used, free;
    uint64_t behind;    /* chunks still to be brought up to date */
};

/*
 * Open the directory (blocking: replays the journal), listen, and begin to register. Copies what it keeps of
 * @cfg. Errors, each logged as one line: WRONG_CLUSTER, VERSION, LOCKED_DIR, DAMAGED, ADDRINUSE, IO, NOSPC; STALE if the data
 * directory and the fast device do not match.
 */
TC_MUST_CHECK int storage_server_open(struct env *env, const struct storage_config *cfg,
                                      struct storage_server **ret_server);
/* Begins an orderly stop, after which any earlier copy of one half is recognized as stale. @stopped may be called at once. */
void storage_server_stop(struct storage_server *s, void (*stopped)(void *arg), void *arg);
/* Flushes nothing: what was acknowledged is durable. No disk job may be running (storage_server_busy() is 0,
 * or the simulated node was killed); a daemon just exits. Accepts NULL. */
void storage_server_close(struct storage_server *s);

/* The map that it goes by; NULL: none yet. Borrowed until the loop goes on. */
const struct map *storage_server_map(const struct storage_server *s);
/* How right its clock is; for who asks time servers. */
struct clock_watch *storage_server_clock(struct storage_server *s);
/* Disk jobs in flight. */
uint32_t storage_server_busy(const struct storage_server *s);
/* Write the index now, as it is when the journal has grown; for tests. */
void storage_server_checkpoint(struct storage_server *s);
/* For tests. */
struct chunk_store *storage_server_chunks(struct storage_server *s);
void storage_server_status(struct storage_server *s, struct storage_status *ret_status);
