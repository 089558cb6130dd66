/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A node that cannot tell what it has lost, because its journal or the structure of its index is corrupt, first goes on *standby*: it
 * leaves its files in place, and asks to be admitted as an empty store that lives in a subdirectory (PROTOCOL 4.15). Every start tries the
 * files again. Once the leader agrees, everything in the directory is put aside, and the node starts as that new store in the same place,
 * which is filled like one whose disk was lost (PROTOCOL 6.1). Nothing is deleted: what was
 * put aside lies in damaged-N until an operator removes it (tercet clean); it may be the last copy of something. Of four
 * such directories none is removed for a fifth: the node does not start until somebody has looked.
 *
 *   `damaged` (a mark, holds N) is written ─► names are moved to damaged-N/ ─► the mark goes
 *
 * Whatever interrupts it, the next start finds the mark and goes on. No file is read before that.
 *
 * A directory that the leader has found to be an outdated copy takes the same way. Its files would open, and a node serves before it has
 * registered, so the file `outdated` keeps every later start on standby.
 */
#include <stdio.h>
#include <stdlib.h>

#include "common/base/log.h"
#include "common/store/aside.h"
#include "storage/server/server_int.h"

#define ASIDE_MAX 4 /* damaged so often, something is wrong with the machine */
#define MARK DAMAGED_MARK
#define STANDBY "standby"
#define OUTDATED "outdated"
#define OUTDATED_TEXT "This directory is an outdated copy. The node does not serve from it while this file exists.\n"

/* The files that describe the disk itself stay. */
static bool goes(const void *arg TC_UNUSED, const char *name)
{
    return strncmp(name, MARK "-", strlen(MARK "-")) && strcmp(name, "lock") && strcmp(name, MARK) && strcmp(name, DISK_ERROR_MARK) &&
           strncmp(name, DISK_KIND_FILE ".", strlen(DISK_KIND_FILE "."));
}

/* The number in the mark: 0 if it has none yet, -NOENT without a mark. */
static int mark_read(struct storage_server *s, const char *path, uint64_t *ret_n)
{
    struct vfs_file *f = NULL;
    char text[48] = "", *rest = NULL;
    int64_t got = 0;
    int r = vfs_open(s->vfs, path, VFS_RDONLY, &f);

    *ret_n = 0;
    if (r < 0)
        return r;
    got = vfs_pread(f, text, sizeof text - 1, 0);
    vfs_close(f);
    if (got < 0)
        return (int)got;
    *ret_n = strtoull(text, &rest, 10);
    s->successor = strtoull(rest, NULL, 16);
    return 0;
}

static int mark_write(struct storage_server *s, uint64_t n)
{
    char text[48];
    int r;

    snprintf(text, sizeof text, "%llu\n%llx\n", (unsigned long long)n, (unsigned long long)(s->standby ? s->id.store : 0));
    r = vfs_write_text(s->vfs, s->dir, MARK, text);
    return r == 0 ? vfs_sync_dir(s->vfs, s->dir) : r;
}

/*
 * Going on where a life before ended. The number that is there may have been read from the page cache alone; without it
 * the rest would go to another directory, or nowhere: of those there are enough. What was moved is synced where it is
 * before it is where it was.
 */
static int resume(struct storage_server *s, const char *mark, const char *to)
{
    int r = vfs_settle(s->vfs, mark);

    if (r == 0)
        r = vfs_sync_dir(s->vfs, to);
    return r == -TC_E_NOENT ? 0 : r; /* the directory was not made yet */
}

static int refuse_another(const struct storage_server *s)
{
    LOG_ERR("storage", "files have been quarantined too many times; check the disk, then move the damaged-N directories to another "
            "disk, because they may hold the last replica of some data", "dir=%s", s->dir);
    return -TC_E_DAMAGED;
}

int standby_remove(struct storage_server *s)
{
    char *path = tc_asprintf("%s/" STANDBY, s->dir);
    int r = vfs_tree_remove(s->vfs, path);

    free(path);
    return r;
}

int outdated_check(struct storage_server *s)
{
    int r = vfs_has_name(s->vfs, s->dir, OUTDATED);

    return r > 0 ? -TC_E_DAMAGED : r;
}

int standby_prepare(struct storage_server *s)
{
    uint64_t last = 0;
    uint32_t n_aside = 0;
    int r = aside_count(s->vfs, s->dir, MARK, &n_aside, &last);

    if (r < 0 || n_aside >= ASIDE_MAX)
        return r < 0 ? r : refuse_another(s);
    if (outdated_check(s) == -TC_E_DAMAGED)
        LOG_ERR("storage", "the data directory is an outdated copy; mount the disk that was in use last. Otherwise the files stay in place "
                "until the other replicas are known to be enough", "node=%u dir=%s", s->cfg.node, s->dir);
    else
        LOG_ERR("storage", "the journal or the index is corrupt, and it is not known what was lost; the files stay in place until the "
                "other replicas are known to be enough", "node=%u dir=%s", s->cfg.node, s->dir);
    s->standby = tc_asprintf("%s/" STANDBY, s->dir);
    s->fast = (struct fast_device){0};
    durable_fini(&s->id_file);
    durable_init(&s->id_file, s->vfs, s->standby, "identity");
    return vfs_mkdir(s->vfs, s->standby);
}

int aside_put(struct storage_server *s, bool damaged)
{
    char *mark = tc_asprintf("%s/" MARK, s->dir), *to = NULL;
    struct vfs_names l = {0};
    uint64_t n = 0, last = 0;
    uint32_t n_aside = 0;
    int r = vfs_names(s->vfs, s->dir, &l);

    vfs_names_keep(&l, goes, NULL);
    if (r == 0)
        r = aside_count(s->vfs, s->dir, MARK, &n_aside, &last);
    if (r == 0)
        r = mark_read(s, mark, &n);
    if (r == -TC_E_NOENT && !damaged) {
        r = 0;
        goto out;
    }
    if (r < 0 && r != -TC_E_NOENT)
        goto out;
    if (!n && n_aside >= ASIDE_MAX) {
        r = refuse_another(s);
        goto out;
    }
    to = tc_asprintf("%s/" MARK "-%llu", s->dir, (unsigned long long)(n ? n : last + 1));
    r = n ? resume(s, mark, to) : mark_write(s, last + 1);
    if (r == 0)
        r = vfs_make_dir(s->vfs, to);
    if (r == 0)
        r = aside_fill(s->vfs, s->dir, to, &l);
    if (r == 0)
        r = vfs_unlink(s->vfs, mark);
    if (r == 0)
        r = vfs_sync_dir(s->vfs, s->dir);
    if (r < 0) {
        LOG_ERR("storage", "cannot quarantine corrupt files", "dir=%s err=%s", s->dir, tc_error_name(r));
    } else {
        LOG_ERR("storage", "the files were corrupt or outdated; all files were quarantined, and the node starts empty to be rebuilt",
                "node=%u files=%s", s->cfg.node, to);
    }
out:
    vfs_names_free(&l);
    free(mark);
    free(to);
    return r;
}

/* Marks are written by their paths, and must not reach another disk. Files that have merely been unmounted look corrupt too. */
static bool restarts_instead(struct storage_server *s)
{
    struct identity id;
    int r = identity_peek(s->vfs, s->id_file.dir, &id);
    bool other = r == -TC_E_NOENT || (r == 0 && (id.store != s->id.store || id.start != s->id.start)) || fast_mismatched(s);

    if (other)
        server_fatal(s, -TC_E_AGAIN, SERVER_DIR_OTHER);
    return other;
}

void server_damaged(struct storage_server *s, const char *why)
{
    if (restarts_instead(s))
        return;
    if (!s->fatal_told && mark_write(s, 0) < 0) /* then the next start sees for itself, or the next scrub */
        LOG_WARN("storage", "cannot write the corruption marker", "dir=%s", s->dir);
    server_fatal(s, -TC_E_DAMAGED, why);
}

void server_outdated(struct storage_server *s)
{
    int r;

    if (restarts_instead(s))
        return;
    r = vfs_write_text(s->vfs, s->id_file.dir, OUTDATED, OUTDATED_TEXT);
    if (r == 0)
        r = vfs_sync_dir(s->vfs, s->id_file.dir);
    server_fatal(s, r < 0 ? r : -TC_E_AGAIN, "the data directory is an outdated copy");
}
