/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The control interface of a mount: the ioctls, the extended attribute and the supervisor's record through which the `tercet` command talks
 * to a running FUSE daemon. The command and the daemon may be of different releases, so the numbers and layouts must not change.
 *
 * control.c handles the ioctls. It also answers lsattr(1) and chattr(1), for which no flags are supported. Requests that change the trash,
 * snapshots or clones fail with EROFS on a read-only mount, and confine.h restricts the directories that they may name.
 */
#pragma once

#include <stdint.h>
#include <string.h>
#include <sys/ioctl.h>

#include "common/wire/block_versions.h"

/*
 * A read-only attribute of every file, which listxattr(2) omits: the metadata servers (with commas), the path of the configuration (may be
 * empty), the path of the key file, the first of the states below that applies, and TERCET_CLEAN and TERCET_LOST if they apply, separated
 * by NULs. Older daemons end the list earlier. Unlike an ioctl it needs no open file and no permission check, so the mount answers even
 * while its servers are down.
 */
#define TERCET_XATTR_CLUSTER "system.tercet.cluster"
/* The mount has never had a session, so it holds no open files and no unwritten data. */
#define TERCET_NEVER_CONNECTED "never-connected"
#define TERCET_FENCED "fenced"           /* It is read-only after an eviction or a lost lock. */
#define TERCET_FENCE_MOUNT "fence=mount" /* It has that option. */
#define TERCET_CLEAN "clean"             /* The daemon has no unwritten data. */
#define TERCET_LOST "lost"               /* It has lost changes, and no application has been told. */
#define TERCET_CLUSTER_SIZE 16384u       /* enough for the value */

enum tercet_field {
    TERCET_FIELD_SERVERS, TERCET_FIELD_CONFIG, TERCET_FIELD_KEY, TERCET_FIELD_STATE, TERCET_FIELD_CLEAN, TERCET_FIELD_LOST
};

/* Returns a field of the @len bytes of @value, which a NUL follows. One that is missing is empty. */
static inline const char *tercet_cluster_field(const char *value, size_t len, enum tercet_field field)
{
    size_t at = 0;

    for (unsigned i = 0; i < field && at < len; i++)
        at += strlen(value + at) + 1;
    return at < len ? value + at : "";
}

/*
 * The content of a memfd with this name, which the supervisor of a mount holds and commands open through /proc. Older kernels tell
 * neither which mount a process serves nor, except to its parent, how it exited.
 */
#define TERCET_RECORD "tercet-record"
struct tercet_record {
    char dev[32];        /* as in /proc/self/mountinfo */
    uint64_t mounted_ms; /* CLOCK_MONOTONIC. The device number can be reused while an unmounted daemon is still flushing. */
    uint64_t succeeded;  /* set just before the supervisor exits with status 0 */
    uint64_t instance;   /* mountinfo_instance() of the mount. The records of 0.3.0 and 0.4.0 end before this field. */
};

/* What statfs(2) reports as free inodes unless a quota limits them. It is a number that df can show. */
#define TERCET_FILES_UNLIMITED (UINT64_C(1) << 40)

/*
 * On any directory: returns when everything that this mount has buffered, for any program, is durable. It fails once for each loss that no
 * application has been told of, however old, so a caller must not ignore its result.
 */
#define TERCET_IOC_SYNC _IO('t', 0xc0)

/* The version of the daemon that serves the mount, and its history of takeovers. */
struct tercet_about {
    char version[56];
    uint32_t generation; /* the number of daemons that have served this mount */
    uint32_t went_back;  /* The last upgrade failed, and the previous version took over again. */
};
#define TERCET_IOC_ABOUT _IOR('t', 0xc1, struct tercet_about)

/*
 * On a directory: passes a request to the leader on behalf of the calling user, whom the kernel identifies. @body holds the request in its
 * wire encoding, and afterwards the reply.
 *
 * For the trash (PROTOCOL 14), the directory is the target of a restore, or the one that is listed if the request names none. It is also
 * the directory whose snapshots are scheduled (snapshot_req) or listed (snapshot_list_req), and the one into which a tree is cloned
 * (clone_tree_req). Only root may send a snapshot_diff_req, for which the directory is the one in the newer snapshot, or report the status
 * of a mirror in a snapshot_req. A usage_req returns the directory's usage and quota.
 */
#define TERCET_MESSAGE_MAX 16300
struct tercet_message {
    uint32_t type; /* MSG_TRASH, MSG_TRASH_LIST, MSG_SNAPSHOT, MSG_SNAPSHOT_LIST, MSG_SNAPSHOT_DIFF, MSG_CLONE_TREE, MSG_USAGE */
    uint32_t len;
    int32_t status; /* 0 or -TC_E_x; E2BIG: ask for fewer items */
    uint8_t body[TERCET_MESSAGE_MAX];
};
#define TERCET_IOC_TRASH _IOWR('t', 0xc3, struct tercet_message)

/* On any directory: enables clones in the cluster. It fails with EOPNOTSUPP if a daemon or client is too old for them. */
#define TERCET_IOC_CLONES _IO('t', 0xc4)

/*
 * On an empty file: the next copy_file_range(2) through this descriptor clones the whole source in one log entry, or fails without copying
 * anything. It reports only the length that was requested, and the kernel checks only that against RLIMIT_FSIZE. This stands in for
 * FICLONE, which the kernel does not pass on. Call fstat(2) afterwards, so that the kernel learns the size.
 */
#define TERCET_IOC_CLONE_WHOLE _IO('t', 0xd1)

/*
 * On a file: where the storage nodes keep its data. Its own blocks come first, then the layers that it shares as a clone (PROTOCOL 16.2).
 */
#define TERCET_LAYERS_MAX 9
struct tercet_layers {
    uint64_t n;
    struct {
        uint64_t file;  /* the file ID on the storage nodes */
        uint64_t below; /* Only versions from snapshot generations below this one count; 0 means the newest. */
        uint64_t size;
    } layer[TERCET_LAYERS_MAX];
};
#define TERCET_IOC_LAYERS _IOR('t', 0xc5, struct tercet_layers) /* EOVERFLOW: the file has more layers */

/* The same for any number of layers, with what truncates have masked in each (PROTOCOL 5.1). */
#define TERCET_CHAIN_MAX 25
#define TERCET_HORIZONS_MAX 16
struct tercet_chain {
    uint64_t n;
    struct tercet_chain_layer {
        uint64_t file, below, size, n_horizons;
        uint64_t horizons[2 * TERCET_HORIZONS_MAX]; /* size, epoch, size, epoch, ... */
    } layer[TERCET_CHAIN_MAX];
};
#define TERCET_IOC_CHAIN _IOR('t', 0xcf, struct tercet_chain)

/* On any file or directory: the name of the snapshot directory on this mount. It is empty if the mount hides snapshots. */
struct tercet_snapdir {
    char name[256];
};
#define TERCET_IOC_SNAPDIR _IOR('t', 0xc6, struct tercet_snapdir)

/*
 * On any directory: proof that the caller has it open. A request of TERCET_IOC_TRASH that is followed by the proof, in @body after @len
 * bytes, may name that directory and those below it (fuse/caller/confine.h). A proof is valid for the same user until the daemon is
 * replaced.
 */
struct tercet_proof {
    uint64_t ino;
    uint8_t mac[32];
};
#define TERCET_IOC_PROOF _IOR('t', 0xc7, struct tercet_proof)

/* On any file or directory: the ID of the cluster in hexadecimal, as in its status. It is empty if the mount does not know it yet. */
struct tercet_cluster {
    char id[40];
};
#define TERCET_IOC_CLUSTER _IOR('t', 0xc8, struct tercet_cluster)

/* On a regular file in a snapshot: the versions of @count blocks from the block @first on. */
struct tercet_versions {
    uint64_t first, count;
    struct tc_block_versions answer;
};
#define TERCET_IOC_VERSIONS _IOWR('t', 0xd0, struct tercet_versions)

/* On a regular file in a versioned directory: takes version_list_res.versioned_since, and returns the file's version ID. */
#define TERCET_IOC_VERSION_ID _IOWR('t', 0xd8, uint64_t)

/*
 * Replaces the daemon by the installed program, without unmounting, after a dry run (ENOEXEC if that fails) and a sync. Only root and the
 * user who mounted the filesystem may ask for it.
 */
#define TERCET_IOC_REPLACE _IO('t', 0xc2)
