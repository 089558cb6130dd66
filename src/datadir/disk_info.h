/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lets commands inspect a storage node's data directory without going through the node: its identity, its last cluster map, its newest
 * metadata backup and the state of its fast device. Reading changes nothing, so the node may be running. Only disk_quarantine() writes: it
 * leaves a marker that makes a stopped node set its files aside at its next start, and begin empty.
 */
#pragma once

#include "common/config/config.h"
#include "common/env/vfs.h"
#include "common/wire/map.h"
#include "datadir/identity.h"

struct disk_info {
    uint64_t store;
    uint32_t node;           /* the N of its [storage.N] section; 0 if its own map does not list it */
    struct map *map;         /* as the node last saw it */
    struct buf *backup_head; /* the first bytes of its newest metadata backup, or NULL */
};

/* Blocking. Errors: NOENT if the directory has never served a cluster, DAMAGED, VERSION, IO. End with disk_info_fini(). */
TC_MUST_CHECK int disk_info_read(struct vfs *vfs, const char *dir, struct disk_info *ret);
void disk_info_fini(struct disk_info *d);

/*
 * Up to release 0.3.0, "${" was ordinary text in a zone. This accepts an unresolved zone of @node as written if the node is already
 * registered in a zone of that name. A missing variable therefore never moves a node to another failure domain. Blocking.
 */
void disk_keep_literal_zone(struct vfs *vfs, struct config *config, const struct config_node *node);

/* Where a node's journal and index are. */
struct disk_fast {
    struct place_name home;
    bool moving, admitted;
    uint64_t bytes;
    char problem[512]; /* why the node would not start, and what to do; empty if it would */
};

/* @wanted is the place in the configuration, or NULL for the present one. Blocking. Errors: those of identity_peek(). */
TC_MUST_CHECK int disk_fast_read(struct vfs *vfs, const char *dir, const char *wanted, struct disk_fast *ret);
/* Makes a stopped node quarantine its files and start empty, and forget that a device has failed. */
TC_MUST_CHECK int disk_quarantine(struct vfs *vfs, const char *dir);
