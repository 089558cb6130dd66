/* SPDX-License-Identifier: Apache-2.0 */
/* Implements disk_info.h by reading the node's identity, map and backup files. */
#include "datadir/disk_info.h"

#include <stdio.h>

#include "common/env/vfs_tree.h"
#include "common/store/dump_file.h"
#include "datadir/backup_files.h"
#include "datadir/device_pair.h"
#include "datadir/file_names.h"

static int peek(struct vfs *vfs, const char *dir, const char *name, struct buf **ret)
{
    struct durable d;
    int r;

    durable_init(&d, vfs, dir, name);
    r = durable_peek(&d, ret);
    durable_fini(&d);
    return r;
}

static struct buf *backup_head(struct vfs *vfs, const char *dir)
{
    char *path = tc_asprintf("%s/" BACKUP_DIR, dir);
    struct backup_list list = backup_files_list(vfs, path);
    struct buf *head = NULL;

    if (list.n && backup_file_read(vfs, path, &list.items[0], 0, DUMP_HEAD_MAX, &head) < 0)
        head = NULL;
    free(path);
    return head;
}

int disk_info_read(struct vfs *vfs, const char *dir, struct disk_info *ret)
{
    struct identity id;
    struct buf *bytes = NULL;
    struct wire_arena arena = {0};
    struct map *map = map_new();
    struct cluster_map msg;
    int r = identity_peek(vfs, dir, &id);

    if (r == 0)
        r = peek(vfs, dir, "map", &bytes);
    if (r == 0 && (wire_decode(slice_of(bytes->data, bytes->len), &cluster_map_schema, &arena, &msg) < 0 ||
                   map_apply(map, &msg) < 0 || memcmp(map->cluster, id.cluster, sizeof map->cluster) != 0))
        r = -TC_E_DAMAGED;
    if (r == 0) {
        uint64_t store = id.store;
        const struct map_store *own = map_store(map, store);

        *ret = (struct disk_info){.store = store, .node = own ? own->node : 0, .map = TAKE(map), .backup_head = backup_head(vfs, dir)};
    }
    map_free(map);
    wire_arena_fini(&arena);
    buf_unref(bytes);
    return r;
}

void disk_info_fini(struct disk_info *d)
{
    map_free(d->map);
    buf_unref(d->backup_head);
    *d = (struct disk_info){0};
}

void disk_keep_literal_zone(struct vfs *vfs, struct config *config, const struct config_node *node)
{
    struct disk_info disk;
    const struct map_store *own;

    if (!config_unresolved(config, "storage", node->id, "zone") || disk_info_read(vfs, node->data, &disk) != 0)
        return;
    own = map_store(disk.map, disk.store);
    if (own && strcmp(own->zone, node->zone) == 0)
        config_mark_resolved(config, "storage", node->id, "zone");
    disk_info_fini(&disk);
}

int disk_fast_read(struct vfs *vfs, const char *dir, const char *wanted, struct disk_fast *ret)
{
    struct device_pair h = {.data_vfs = vfs, .fast_vfs = vfs, .dir = dir};
    char *problem = NULL;
    int r;

    /* A running node may renew its token between the reads of the two halves, so a problem counts only if the identity is unchanged. */
    for (uint64_t counter = UINT64_MAX; (r = identity_peek(vfs, dir, &h.id)) == 0 && h.id.counter != counter; counter = h.id.counter) {
        free(problem);
        problem = device_pair_problem(&h, wanted ? wanted : h.id.home.dir);
    }
    if (r == 0) {
        *ret = (struct disk_fast){.home = h.id.home, .moving = h.id.has_leftover, .admitted = h.id.start > 0,
                                  .bytes = device_pair_bytes(&h)};
        snprintf(ret->problem, sizeof ret->problem, "%s", problem ? problem : "");
    }
    free(problem);
    return r;
}

int disk_quarantine(struct vfs *vfs, const char *dir)
{
    char *failed = tc_asprintf("%s/" DISK_ERROR_MARK, dir);
    int r = vfs_tree_remove(vfs, failed);

    free(failed);
    return r == 0 ? vfs_write_text(vfs, dir, DAMAGED_MARK, "0\n") : r;
}
