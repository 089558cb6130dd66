/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements kv_rocks_files.h. Neither file has a checksum or any information of its own, so corruption in one must not cost the database.
 * Their names are not synced, because RocksDB syncs the directory whenever it opens.
 */
#include "common/store/kv_rocks_files.h"

#include <string.h>

#include "common/base/log.h"
#include "common/env/vfs_tree.h"

#define FORMAT_TEXT "tercet kv "
#define FORMAT_LINE FORMAT_TEXT "1\n"
#define TEXT_BYTES 64

/* A missing file counts as empty. */
static int read_text(struct vfs *vfs, const char *dir, const char *name, char out[TEXT_BYTES])
{
    char *path = tc_asprintf("%s/%s", dir, name);
    struct vfs_file *f = NULL;
    int64_t n = vfs_open(vfs, path, VFS_RDONLY, &f);

    memset(out, 0, TEXT_BYTES);
    if (n == 0)
        n = vfs_pread(f, out, TEXT_BYTES - 1, 0);
    vfs_close(f);
    free(path);
    return n >= 0 || n == -TC_E_NOENT ? 0 : (int)n;
}

static int repair(struct vfs *vfs, const char *dir, const char *name, const char *text)
{
    LOG_WARN("kv", "a file of the database is missing or corrupt; writing it again", "dir=%s file=%s", dir, name);
    return vfs_write_text(vfs, dir, name, text);
}

/* One flipped bit turns the number 1 into 3, 5 or 9, so no format may have those numbers. */
static bool is_newer_format(const char *text)
{
    const char *number = text + strlen(FORMAT_TEXT);
    size_t digits = strspn(number, "0123456789");

    return strncmp(text, FORMAT_TEXT, strlen(FORMAT_TEXT)) == 0 && digits > 0 && number[digits] == '\n' &&
           (digits > 1 || !strchr("01359", *number));
}

/* Until there is a table, the file is written at every start, because the page cache can hide a sync that has failed. */
static int prepare_format(struct vfs *vfs, const char *dir, bool has_tables)
{
    char text[TEXT_BYTES];
    int r = read_text(vfs, dir, "FORMAT", text);

    if (r < 0 || is_newer_format(text))
        return r < 0 ? r : -TC_E_VERSION;
    if (strcmp(text, FORMAT_LINE) != 0)
        return has_tables ? repair(vfs, dir, "FORMAT", FORMAT_LINE) : vfs_write_text(vfs, dir, "FORMAT", FORMAT_LINE);
    if (!has_tables) {
        char *path = tc_asprintf("%s/FORMAT", dir);

        r = vfs_settle(vfs, path);
        free(path);
    }
    return r;
}

static int prepare_current(struct vfs *vfs, const char *dir, const char *manifest)
{
    char text[TEXT_BYTES], *line = tc_asprintf("%s\n", manifest);
    int r = read_text(vfs, dir, "CURRENT", text);

    if (r == 0 && strcmp(text, line) != 0)
        r = repair(vfs, dir, "CURRENT", line);
    free(line);
    return r;
}

int kv_rocks_prepare(struct vfs *vfs, const char *dir)
{
    const char *manifest = NULL;
    bool has_tables = false, has_current = false;
    uint32_t manifests = 0;
    struct vfs_names names;
    uint64_t number;
    int r = vfs_names(vfs, dir, &names);

    for (size_t i = 0; i < names.n; i++) {
        const char *suffix = strrchr(names.list[i], '.');

        has_tables = has_tables || (suffix && strcmp(suffix, ".sst") == 0);
        has_current = has_current || strcmp(names.list[i], "CURRENT") == 0;
        if (vfs_name_numbered(names.list[i], "MANIFEST", &number)) {
            manifest = names.list[i];
            manifests++;
        }
    }
    if (r == 0)
        r = prepare_format(vfs, dir, has_tables);
    /* A crash can leave two manifests, or an incomplete one in a new database, which has neither tables nor CURRENT. */
    if (r == 0 && manifests == 1 && (has_tables || has_current))
        r = prepare_current(vfs, dir, manifest);
    else if (r == 0 && has_tables && !has_current) /* RocksDB would create a new database, and delete the tables. */
        r = -TC_E_DAMAGED;
    vfs_names_free(&names);
    return r;
}
