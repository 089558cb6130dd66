/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A store that ended because its disk failed must not come and go with its supervisor: the next start may succeed, the
 * next write fail again. So the file `disk-error` is left in its directory, and while it is there the store says that
 * its disk fails: it serves what it has as a source for others, and the leader gives it nothing to hold. Whoever
 * replaces the disk, or finds that it was the cable, removes the file. If not even the file can be made, the next start
 * fails too, for it has its identity to store.
 */
#include "common/base/log.h"
#include "storage/server/server_int.h"

#define MARK DISK_ERROR_MARK
#define FAST_PREFIX "fast device: "

int failing_load(struct storage_server *s)
{
    char *path = tc_asprintf("%s/" MARK, s->dir);
    struct vfs_file *f = NULL;
    int r = vfs_open(s->vfs, path, VFS_RDONLY, &f);

    if (r == 0) {
        char text[sizeof FAST_PREFIX] = "";

        s->failing = true;
        s->failing_fast = vfs_pread(f, text, sizeof text - 1, 0) > 0 && strcmp(text, FAST_PREFIX) == 0;
        LOG_ERR("storage",
                "this disk failed earlier, so the node accepts no new data; if the disk is healthy, delete this file and restart the node",
                "node=%u file=%s", s->cfg.node, path);
    }
    vfs_close(f);
    free(path);
    return r == -TC_E_NOENT ? 0 : r;
}

void failing_mark(struct storage_server *s, const char *why)
{
    char *path = tc_asprintf("%s/" MARK, s->dir), *text = tc_asprintf("%s%s", s->failing_fast ? FAST_PREFIX : "", why);
    struct vfs_file *f = NULL;
    int r = vfs_open(s->vfs, path, VFS_RDWR | VFS_CREATE, &f);

    if (r == 0)
        r = vfs_pwrite(f, text, strlen(text), 0);
    if (r == 0)
        r = vfs_sync(f);
    if (r == 0)
        r = vfs_sync_dir(s->vfs, s->dir);
    if (r < 0)
        LOG_WARN("storage", "cannot write the disk error marker", "file=%s err=%s", path, tc_error_name(r));
    vfs_close(f);
    free(text);
    free(path);
}
