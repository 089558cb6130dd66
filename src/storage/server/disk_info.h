/* SPDX-License-Identifier: Apache-2.0 */
/* What a storage node's data directory says about itself. Reading it changes nothing, so the node may be running. */
#pragma once

#include "common/env/vfs.h"
#include "common/wire/map.h"

struct disk_info {
    uint64_t store;
    uint32_t node;           /* the N of its [storage.N] section; 0 if its own map does not list it */
    struct map *map;         /* as the node last saw it */
    struct buf *backup_head; /* the first bytes of its newest metadata backup, or NULL */
};

/* Blocking. Errors: NOENT if the directory has never served a cluster, DAMAGED, VERSION, IO. End with disk_info_fini(). */
TC_MUST_CHECK int disk_info_read(struct vfs *vfs, const char *dir, struct disk_info *ret);
void disk_info_fini(struct disk_info *d);
