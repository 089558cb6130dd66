/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A corrupt RocksDB store as the source of a salvage (kv_salvage.h). It is opened without the checks that would refuse a missing or
 * truncated table, and without compactions or a block cache. Checksums are verified on every read.
 */
#include <errno.h>
#include <unistd.h>

#include <rocksdb/c.h>

#include "common/base/log.h"
#include "common/env/vfs_tree.h"
#include "common/store/kv_salvage.h"

enum { OPEN_FILES_MAX = 256, LOG_HEADER_ONLY = 4 };

struct rocks_source {
    struct kv_source source;
    char *path;
    rocksdb_options_t *options;
    rocksdb_t *db;
};

static struct rocks_source *source_of(struct kv_source *src)
{
    return container_of(src, struct rocks_source, source);
}

/* Frees @err. Corruption is not logged, because the search for the end of a gap meets it hundreds of times. */
static int error_take(char *err)
{
    int r = -TC_E_IO;

    if (!err)
        return 0;
    if (strstr(err, "No space left") || strstr(err, "NoSpace") || strstr(err, "Disk quota exceeded"))
        r = -TC_E_NOSPC;
    else if (strncmp(err, "Corruption", 10) == 0 || strstr(err, "No such file") || strstr(err, "does not exist"))
        r = -TC_E_DAMAGED;
    if (r != -TC_E_DAMAGED)
        LOG_WARN("kv", "cannot read the corrupt database", "text=\"%.200s\"", err);
    rocksdb_free(err);
    return r;
}

static int source_get(struct kv_source *src, struct slice key, struct kv_value *ret_value)
{
    rocksdb_readoptions_t *read = rocksdb_readoptions_create();
    char *err = NULL;
    size_t len = 0;
    char *data = rocksdb_get(source_of(src)->db, read, key.data, key.len, &len, &err);

    rocksdb_readoptions_destroy(read);
    if (!data)
        return err ? error_take(err) : -TC_E_NOENT;
    *ret_value = (struct kv_value){(const uint8_t *)data, len, data};
    return 0;
}

static int scan_db(rocksdb_t *db, struct slice from, struct slice to, kv_row_fn *fn, void *arg)
{
    rocksdb_readoptions_t *read = rocksdb_readoptions_create();
    rocksdb_iterator_t *it;
    char *err = NULL;
    int r = 0;

    rocksdb_readoptions_set_iterate_upper_bound(read, to.data, to.len);
    it = rocksdb_create_iterator(db, read);
    rocksdb_iter_seek(it, from.data, from.len);
    while (r == 0 && rocksdb_iter_valid(it)) {
        size_t key_len = 0, value_len = 0;
        const char *key = rocksdb_iter_key(it, &key_len), *value = rocksdb_iter_value(it, &value_len);

        r = fn(arg, slice_of(key, key_len), slice_of(value, value_len));
        if (r == 0)
            rocksdb_iter_next(it);
    }
    if (r == 0) {
        rocksdb_iter_get_error(it, &err);
        r = error_take(err);
    }
    rocksdb_iter_destroy(it);
    rocksdb_readoptions_destroy(read);
    return r;
}

static int source_scan(struct kv_source *src, struct slice from, struct slice to, kv_row_fn *fn, void *arg)
{
    return scan_db(source_of(src)->db, from, to, fn, arg);
}

static int uncache_file(void *arg, const char *name)
{
    char *path = tc_asprintf("%s/%s", (const char *)arg, name);
    struct vfs_file *f = NULL;

    if (strstr(name, ".sst") && vfs_open(vfs_posix(), path, VFS_RDONLY, &f) == 0)
        vfs_uncache(f);
    vfs_close(f);
    free(path);
    return 0;
}

static void source_uncache(struct kv_source *src)
{
    if (vfs_list(vfs_posix(), source_of(src)->path, uncache_file, source_of(src)->path) < 0)
        LOG_WARN("kv", "cannot list the corrupt database", "dir=%s", source_of(src)->path);
}

static void source_release(struct kv_source *src, struct slice first, struct slice last)
{
    char *err = NULL;

    rocksdb_delete_file_in_range(source_of(src)->db, first.data, first.len, last.data, last.len, &err);
    (void)error_take(err); /* The files only stay longer. */
}

/* ---- the rows of single tables ---- */

static bool table_overlaps(const rocksdb_livefiles_t *files, int i, const struct kv_gap *gap)
{
    size_t first_len = 0, last_len = 0;
    const char *first = rocksdb_livefiles_smallestkey(files, i, &first_len), *last = rocksdb_livefiles_largestkey(files, i, &last_len);

    return slice_cmp(slice_of(first, first_len), kv_bound_key(&gap->to)) < 0 &&
           slice_cmp(slice_of(last, last_len), kv_bound_key(&gap->from)) >= 0;
}

/*
 * The C interface cannot read a table by itself. A repair makes a database of whatever tables a directory has, so @view gets a hard link to
 * this one. If the table is corrupt, that database is empty. If it is missing, the result is DAMAGED.
 */
static int open_view(struct rocks_source *s, const char *view, const char *table, rocksdb_t **ret_db)
{
    char *target = tc_asprintf("%s%s", s->path, table), *name = tc_asprintf("%s%s", view, table), *err = NULL;
    int r = vfs_tree_remove(vfs_posix(), view);

    if (r == 0)
        r = vfs_mkdir(vfs_posix(), view);
    if (r == 0 && link(target, name) < 0)
        r = errno == ENOENT ? -TC_E_DAMAGED : errno == ENOSPC || errno == EDQUOT ? -TC_E_NOSPC : -TC_E_IO;
    if (r == 0)
        rocksdb_repair_db(s->options, view, &err);
    if (r == 0 && !err)
        *ret_db = rocksdb_open_for_read_only(s->options, view, 0, &err);
    free(target);
    free(name);
    return r < 0 ? r : error_take(err);
}

static int source_candidates(struct kv_source *src, const struct kv_gap *gaps, uint32_t n, kv_row_fn *fn, void *arg)
{
    struct rocks_source *s = source_of(src);
    const rocksdb_livefiles_t *files = rocksdb_livefiles(s->db);
    char *view = tc_asprintf("%s/view", s->path);
    int r = 0;

    for (int i = 0; i < rocksdb_livefiles_count(files) && r == 0; i++) {
        rocksdb_t *db = NULL;

        for (uint32_t g = 0; g < n && r == 0; g++) {
            if (!table_overlaps(files, i, &gaps[g]))
                continue;
            if (!db)
                r = open_view(s, view, rocksdb_livefiles_name(files, i), &db);
            if (r == 0)
                r = scan_db(db, kv_bound_key(&gaps[g].from), kv_bound_key(&gaps[g].to), fn, arg);
        }
        if (db)
            rocksdb_close(db);
        r = r == -TC_E_DAMAGED ? 0 : r;
    }
    if (r == 0)
        r = vfs_tree_remove(vfs_posix(), view);
    rocksdb_livefiles_destroy(files);
    free(view);
    return r;
}

/* ---- opening ---- */

static void source_close(struct kv_source *src)
{
    struct rocks_source *s = source_of(src);

    if (s->db)
        rocksdb_close(s->db);
    rocksdb_options_destroy(s->options);
    free(s->path);
    free(s);
}

static rocksdb_options_t *source_options(void)
{
    rocksdb_block_based_table_options_t *table = rocksdb_block_based_options_create();
    rocksdb_options_t *o = rocksdb_options_create();

    rocksdb_block_based_options_set_no_block_cache(table, 1);
    rocksdb_block_based_options_set_filter_policy(table, rocksdb_filterpolicy_create_bloom_full(10));
    rocksdb_options_set_block_based_table_factory(o, table);
    rocksdb_block_based_options_destroy(table);
    rocksdb_options_set_paranoid_checks(o, 0);
    rocksdb_options_set_disable_auto_compactions(o, 1);
    rocksdb_options_set_level_compaction_dynamic_level_bytes(o, 1);
    rocksdb_options_set_skip_stats_update_on_db_open(o, 1);
    rocksdb_options_set_max_open_files(o, OPEN_FILES_MAX);
    rocksdb_options_set_manifest_preallocation_size(o, 0);
    rocksdb_options_set_stats_dump_period_sec(o, 0);
    rocksdb_options_set_stats_persist_period_sec(o, 0);
    rocksdb_options_set_info_log_level(o, LOG_HEADER_ONLY);
    rocksdb_options_set_keep_log_file_num(o, 2);
    return o;
}

int kv_source_open_rocks(const char *path, struct kv_source **ret_source)
{
    struct rocks_source *s = tc_calloc(1, sizeof *s);
    char *err = NULL;

    s->source = (struct kv_source){.get = source_get, .scan = source_scan, .close = source_close, .uncache = source_uncache,
                                   .candidates = source_candidates, .release = source_release};
    s->path = tc_strdup(path);
    s->options = source_options();
    source_uncache(&s->source);
    s->db = rocksdb_open(s->options, path, &err);
    if (!s->db) {
        source_close(&s->source);
        return error_take(err);
    }
    *ret_source = &s->source;
    return 0;
}
