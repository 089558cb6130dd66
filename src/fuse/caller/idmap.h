/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Negotiates support for ID-mapped mounts (FUSE_ALLOW_IDMAP), and finds the ID mappings through which a thread can reach this filesystem
 * (docs/internals/FUSE.md 10). A *stored* ID is one that inodes have, and a *local* ID is one that processes have, as the daemon sees them.
 */
#pragma once

#include "fuse/fuse_internal.h"

#define FUSE2_ALLOW_IDMAP (1U << 8) /* in flags2 of INIT, from Linux 6.12 */
#define ID_UNKNOWN UINT32_MAX       /* No inode or process has this ID. */
#define ID_RANGES_MAX 340U          /* the kernel's limit */
#define ID_MAPPINGS_MAX 16U         /* different ones in a mount namespace; a pod has one */

struct id_ranges {
    uint32_t n;
    struct id_range {
        uint32_t stored, local, count;
    } items[ID_RANGES_MAX];
};

struct id_mapping {
    struct id_ranges uids, gids;
};

/* Both return ID_UNKNOWN for an ID that is not mapped. */
uint32_t id_to_stored(const struct id_ranges *ranges, uint32_t local);
uint32_t id_to_local(const struct id_ranges *ranges, uint32_t stored);

/* The mounts of this filesystem in one mount namespace. */
struct namespace_mappings {
    bool has_unmapped; /* At least one is not ID-mapped. */
    bool incomplete;   /* There may be other mappings than these, for example because Linux before 6.15 does not report any. */
    uint32_t n;
    struct id_mapping *items;
};

/* Whether this daemon is placed to identify all callers by itself, so that allowing ID-mapped mounts takes nothing from them. */
bool idmap_sees_callers(void);
/* Sets m->idmap if the mount allows ID-mapped mounts. A mount that is taken over keeps its mode, whatever the options are now. */
void idmap_init(struct tc_mount *m, const struct fuse_init_in *in);
void idmap_free(struct tc_mount *m);

/* Describes the current mount namespace of thread @tid. The result is valid until the next call. */
const struct namespace_mappings *idmap_of_mounts(struct tc_mount *m, int tid);
/* The mapping of the thread's user namespace, with the IDs inside it as the stored ones. It is empty if it cannot be read. */
void idmap_of_user_namespace(int tid, struct id_mapping *out);
/* Whether root has created the thread's user namespace, so that the thread cannot have chosen that mapping. */
bool idmap_assigned_by_root(int tid);
