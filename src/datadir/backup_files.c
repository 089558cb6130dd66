/* SPDX-License-Identifier: Apache-2.0 */
/* Implements backup_files.h. A backup is named after the term and index of its last log entry, so the names sort by age. */
#include "datadir/backup_files.h"

#include <inttypes.h>

#include "common/base/test_rules.h"
#include "common/env/vfs_tree.h"

#define CHECK_AHEAD_BYTES (UINT64_C(2) << 20) /* more than a step of the check reads, which takes a short read for the end */

char *backup_path(const char *dir, const struct backup_info *b)
{
    return tc_asprintf("%s/meta-%020" PRIu64 "-%020" PRIu64, dir, b->term, b->index);
}

int backup_read_piece(struct vfs *vfs, const char *path, uint64_t offset, uint32_t max, struct buf **ret, uint64_t *ret_size)
{
    struct vfs_file *f = NULL;
    struct buf *b = buf_new(max);
    int r = vfs_open(vfs, path, VFS_RDONLY, &f);
    int64_t got = r < 0 ? r : vfs_size(f, ret_size);

    if (got == 0 && offset < *ret_size)
        got = vfs_pread(f, b->data, max, offset);
    vfs_close(f);
    if (got < 0) {
        buf_unref(b);
        return (int)got;
    }
    b->len = (uint32_t)got;
    *ret = b;
    return 0;
}

int backup_file_read(struct vfs *vfs, const char *dir, const struct backup_info *b, uint64_t offset, uint32_t max, struct buf **ret)
{
    char *path = backup_path(dir, b);
    uint64_t size = 0;
    int r = backup_read_piece(vfs, path, offset, max, ret, &size);

    free(path);
    return r;
}

/* A file is a backup if it has the name that its header calls for. */
static bool describe(struct vfs *vfs, const char *dir, const char *name, struct backup_info *ret)
{
    char *path = tc_asprintf("%s/%s", dir, name), *proper = NULL;
    struct wire_arena arena = {0};
    struct dump_head head;
    struct buf *b = NULL;
    uint64_t size = 0;
    bool valid = backup_read_piece(vfs, path, 0, DUMP_HEAD_MAX, &b, &size) == 0 &&
                 dump_head_decode(slice_of(b->data, b->len), &arena, &head) == 0;

    if (valid) {
        *ret = (struct backup_info){.term = head.term, .index = head.index, .time = head.time, .bytes = size};
        proper = backup_path(dir, ret);
        valid = strcmp(path, proper) == 0;
    }
    wire_arena_fini(&arena);
    buf_unref(b);
    free(proper);
    free(path);
    return valid;
}

struct backup_list backup_files_list(struct vfs *vfs, const char *dir)
{
    struct backup_list list = {0};
    struct vfs_names names = {0};

    if (vfs_names(vfs, dir, &names) == 0) { /* The names sort in the order of the backups. */
        for (size_t i = names.n; i > 0 && list.n < BACKUP_GENERATIONS; i--)
            list.n += describe(vfs, dir, names.list[i - 1], &list.items[list.n]);
    }
    vfs_names_free(&names);
    return list;
}

void backup_files_prune(struct vfs *vfs, const char *dir, const struct backup_list *keep)
{
    struct vfs_names names = {0};
    int r = vfs_names(vfs, dir, &names);

    for (size_t i = 0; r == 0 && i < names.n; i++) {
        char *path = tc_asprintf("%s/%s", dir, names.list[i]);
        bool kept = false;

        for (uint32_t k = 0; k < keep->n; k++) {
            char *other = backup_path(dir, &keep->items[k]);

            kept = kept || strcmp(path, other) == 0;
            free(other);
        }
        if (!kept)
            (void)!vfs_unlink(vfs, path); /* If this fails, the next backup tries again. */
        free(path);
    }
    vfs_names_free(&names);
}

void backup_files_drop_leftovers(struct vfs *vfs, const char *dir)
{
    struct backup_list list = backup_files_list(vfs, dir);
    struct vfs_names names = {0};
    char *oldest;
    int r;

    if (list.n < BACKUP_GENERATIONS)
        return;
    oldest = backup_path(dir, &list.items[BACKUP_GENERATIONS - 1]);
    r = vfs_names(vfs, dir, &names);
    for (size_t i = 0; r == 0 && i < names.n; i++) {
        char *path = tc_asprintf("%s/%s", dir, names.list[i]);

        if (strcmp(path, oldest) < 0)
            (void)!vfs_unlink(vfs, path); /* If this fails, the next backup tries again. */
        free(path);
    }
    free(oldest);
    vfs_names_free(&names);
}

int backup_read_back(struct dump_check *check, struct vfs_file *file, uint64_t synced)
{
    int r = -TC_E_AGAIN;

    vfs_uncache(file);
    while (r == -TC_E_AGAIN && check->offset + CHECK_AHEAD_BYTES <= synced && TC_RULE(BACKUP_READ_BACK))
        r = dump_check_step(check, file);
    return r == -TC_E_AGAIN ? 0 : r;
}

int backup_files_keep_one(struct vfs *vfs, const char *dir)
{
    struct backup_list list = backup_files_list(vfs, dir);
    struct dump_check check = {0};
    struct vfs_file *file = NULL;
    char *path;
    int r;

    if (list.n < BACKUP_GENERATIONS)
        return 0;
    path = backup_path(dir, &list.items[0]);
    r = vfs_open(vfs, path, VFS_RDONLY, &file);
    if (r == 0)
        r = backup_read_back(&check, file, BACKUP_WHOLE);
    dump_check_fini(&check);
    vfs_close(file);
    free(path);
    if (r < 0 && r != -TC_E_DAMAGED)
        return r;
    list.items[0] = list.items[r == 0 ? 0 : 1];
    list.n = 1;
    backup_files_prune(vfs, dir, &list);
    return 0;
}

int backup_file_commit(struct vfs *vfs, const char *dir, struct vfs_file *partial, struct dump_check *check, const struct backup_info *b)
{
    char *from = tc_asprintf("%s/" BACKUP_PARTIAL, dir), *to = backup_path(dir, b);
    struct backup_list list;
    int r = vfs_sync(partial);

    if (r == 0)
        r = backup_read_back(check, partial, BACKUP_WHOLE);
    if (r == 0)
        r = vfs_rename(vfs, from, to);
    if (r == 0)
        r = vfs_sync_dir(vfs, dir);
    free(from);
    free(to);
    if (r < 0)
        return r;
    list = backup_files_list(vfs, dir);
    if (!list.n || !backup_is_same(&list.items[0], b))
        return -TC_E_IO;
    if (list.n == BACKUP_GENERATIONS) /* Otherwise an older one may merely have been unreadable for a moment. */
        backup_files_prune(vfs, dir, &list);
    return 0;
}
