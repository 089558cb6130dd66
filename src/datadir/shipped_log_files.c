/* SPDX-License-Identifier: Apache-2.0 */
/* Implements shipped_log_files.h. The format of a segment's records is in common/store/shipped_log.h. */
#include "datadir/shipped_log_files.h"

#include <inttypes.h>

#include "common/env/vfs_tree.h"
#include "datadir/backup_files.h"

#define NAME_FORMAT "log-%020" PRIu64 "-%020" PRIu64
enum { AT_TERM = 4, AT_INDEX = 25, NAME_BYTES = 45 };

char *log_segment_path(const char *dir, const struct backup_info *start)
{
    return tc_asprintf("%s/" NAME_FORMAT, dir, start->term, start->index);
}

static bool name_parse(const char *name, struct backup_info *ret)
{
    char *proper;
    bool valid;

    if (strlen(name) != NAME_BYTES)
        return false;
    *ret = (struct backup_info){.term = strtoull(name + AT_TERM, NULL, 10), .index = strtoull(name + AT_INDEX, NULL, 10)};
    proper = tc_asprintf(NAME_FORMAT, ret->term, ret->index);
    valid = strcmp(name, proper) == 0;
    free(proper);
    return valid;
}

int log_segments_list(struct vfs *vfs, const char *dir, struct log_segments *ret)
{
    struct vfs_names names = {0};
    int r = vfs_names(vfs, dir, &names);

    *ret = (struct log_segments){.items = tc_calloc(names.n + 1, sizeof(*ret->items))};
    for (size_t i = 0; r == 0 && i < names.n; i++) { /* The names sort in the order of the log. */
        struct backup_info *start = &ret->items[ret->n];
        char *path;

        if (!name_parse(names.list[i], start))
            continue;
        path = log_segment_path(dir, start);
        start->bytes = vfs_tree_bytes(vfs, path);
        ret->n++;
        free(path);
    }
    vfs_names_free(&names);
    return r == -TC_E_NOENT ? 0 : r;
}

int log_segment_read(struct vfs *vfs, const char *dir, const struct backup_info *start, uint64_t offset, uint32_t max, struct buf **ret)
{
    char *path = log_segment_path(dir, start);
    uint64_t size = 0;
    int r = backup_read_piece(vfs, path, offset, max, ret, &size);

    free(path);
    return r;
}

/* The previous process may have died before a sync, and the next segment must not be durable without this one. */
static bool segment_end(struct vfs *vfs, const char *dir, const struct backup_info *start, struct shipped_log *ret)
{
    char *path = log_segment_path(dir, start);
    struct shipped_record record, last = {0};
    struct buf *b = NULL;
    bool found = false;

    if (log_segment_read(vfs, dir, start, 0, (uint32_t)MIN(start->bytes, (uint64_t)SHIPPED_SEGMENT_MAX), &b) == 0) {
        for (struct slice rest = slice_of(b->data, b->len); shipped_record_next(&rest, &record);)
            last = record;
        found = shipped_record_end(&last, ret);
    }
    if (found && (vfs_settle(vfs, path) < 0 || vfs_sync_dir(vfs, dir) < 0))
        ret->from = ret->last; /* The node vouches for none of these entries, so the leader takes a backup. */
    buf_unref(b);
    free(path);
    return found;
}

struct shipped_log log_segments_end(struct vfs *vfs, const char *dir)
{
    struct shipped_log log = {.has_from = true, .has_last = true};
    struct log_segments all;

    if (log_segments_list(vfs, dir, &all) == 0) {
        while (all.n > 0 && !segment_end(vfs, dir, &all.items[all.n - 1], &log))
            all.n--;
    }
    free(all.items);
    return log;
}

void log_segments_prune(struct vfs *vfs, const char *dir, const struct backup_info *backup)
{
    struct log_segments all;
    int r = log_segments_list(vfs, dir, &all);

    for (uint32_t i = 0; r == 0 && i + 1 < all.n && !backup_is_newer(&all.items[i + 1], backup); i++) {
        char *path = log_segment_path(dir, &all.items[i]);

        r = vfs_unlink(vfs, path); /* If this fails, the next segment's start tries again. */
        free(path);
    }
    free(all.items);
}
