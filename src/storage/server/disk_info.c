/* SPDX-License-Identifier: Apache-2.0 */
#include "storage/server/disk_info.h"

#include "common/base/le.h"
#include "common/store/dump_file.h"
#include "storage/server/backup_files.h"
#include "storage/server/server_int.h"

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
    struct buf *identity = NULL, *bytes = NULL;
    struct wire_arena arena = {0};
    struct map *map = map_new();
    struct cluster_map msg;
    int r = peek(vfs, dir, "identity", &identity);

    if (r == 0)
        r = peek(vfs, dir, "map", &bytes);
    if (r == 0 && (identity->len < IDENTITY_BYTES ||
                   wire_decode(slice_of(bytes->data, bytes->len), &cluster_map_schema, &arena, &msg) < 0 ||
                   map_apply(map, &msg) < 0 || memcmp(map->cluster, identity->data + 8, sizeof map->cluster) != 0))
        r = -TC_E_DAMAGED;
    if (r == 0) {
        uint64_t store = get64(identity->data + 24);
        const struct map_store *own = map_store(map, store);

        *ret = (struct disk_info){.store = store, .node = own ? own->node : 0, .map = TAKE(map), .backup_head = backup_head(vfs, dir)};
    }
    map_free(map);
    wire_arena_fini(&arena);
    buf_unref(identity);
    buf_unref(bytes);
    return r;
}

void disk_info_fini(struct disk_info *d)
{
    map_free(d->map);
    buf_unref(d->backup_head);
    *d = (struct disk_info){0};
}
