/* SPDX-License-Identifier: Apache-2.0 */
/* Implements location.h. */
#include "fuse/caller/location.h"

#include <dirent.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fuse/caller/proc.h"
#include "fuse/host_setup.h"
#include "fuse/takeover/mount_record.h"

#define FUSE_HANDLE_TYPE 0x81 /* FILEID_INO64_GEN in the kernel */

static bool find_entry(const struct tc_mount *m, bool or_bind, struct mountinfo *out)
{
    FILE *f = fopen("/proc/self/mountinfo", "re");
    bool found = false;

    while (f && !found && mountinfo_next(f, out))
        found = (out->id == m->mount_id || (or_bind && strcmp(out->root, "/") == 0)) && strcmp(out->dev, m->dev) == 0;
    if (f)
        (void)fclose(f);
    return found;
}

void location_init(struct tc_mount *m)
{
    struct mountinfo info;

    if (!m->kept->mount_id && mountinfo_find(m->mountpoint, &info) && strcmp(info.type, "fuse.tercet") == 0) {
        memcpy(m->kept->dev, info.dev, sizeof(m->kept->dev));
        m->kept->mount_id = info.id;
    }
    memcpy(m->dev, m->kept->dev, sizeof(m->dev));
    m->mount_id = m->kept->mount_id;
    /* In another mount namespace, the same mount has another ID. */
    if (!find_entry(m, false, &info) && mountinfo_find(m->mountpoint, &info) && strcmp(info.dev, m->dev) == 0)
        m->mount_id = m->kept->mount_id = info.id;
}

bool location_find(const struct tc_mount *m, struct mountinfo *out)
{
    return find_entry(m, false, out);
}

void location_unmount(struct tc_mount *m)
{
    struct mountinfo ours, top;
    const char *dir = m->mountpoint;

    if (m->mount_id && !m->unmounted) {
        if (!location_find(m, &ours) || !mountinfo_find(ours.dir, &top) || strcmp(top.dev, m->dev) != 0)
            return;
        dir = ours.dir;
    }
    if (m->unmounted || (m->kept->generation <= 1 && strcmp(dir, m->mountpoint) == 0))
        fuse_session_unmount(m->se); /* libfuse knows the original path, and only in the first daemon. */
    else
        host_unmount(dir);
}

static int open_in(const char *dir, const char *name)
{
    char *path = tc_asprintf("%s/%s", dir, name);
    int fd = open(path, O_PATH | O_NOFOLLOW | O_CLOEXEC);

    free(path);
    return fd;
}

int location_open_name(const struct tc_mount *m, const char *name)
{
    int fd = open_in(m->mountpoint, name);
    struct mountinfo info;

    return fd < 0 && find_entry(m, true, &info) && strcmp(info.dir, m->mountpoint) != 0 ? open_in(info.dir, name) : fd;
}

static bool is_our_inode(const struct tc_mount *m, int fd, uint64_t ino)
{
    char dev[sizeof(m->dev)];
    struct statx st;

    if (statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_INO, &st) < 0)
        return false;
    (void)snprintf(dev, sizeof(dev), "%u:%u", st.stx_dev_major, st.stx_dev_minor);
    return (st.stx_ino <= FUSE_ROOT_ID ? m->root : st.stx_ino) == ino && strcmp(dev, m->dev) == 0;
}

int location_open_root(const struct tc_mount *m)
{
    struct mountinfo info;
    int root = find_entry(m, true, &info) ? open_in(info.dir, ".") : -1, dir = -1;

    if (root >= 0 && is_our_inode(m, root, m->root))
        dir = openat(root, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (root >= 0)
        (void)close(root);
    return dir;
}

int location_open_handle_at(const struct tc_mount *m, int root, uint64_t ino, int flags)
{
    uint64_t node = nodeid_of(m, ino);
    const uint32_t words[] = {(uint32_t)(node >> 32), (uint32_t)node, ino != m->root}; /* The last is the generation. */
    struct file_handle *handle = tc_malloc(sizeof(*handle) + sizeof(words));
    int fd;

    handle->handle_bytes = sizeof(words);
    handle->handle_type = FUSE_HANDLE_TYPE;
    memcpy(handle->f_handle, words, sizeof(words));
    fd = open_by_handle_at(root, handle, flags | O_CLOEXEC);
    free(handle);
    return fd;
}

int location_open_handle(const struct tc_mount *m, uint64_t ino)
{
    int root = location_open_root(m), fd;

    if (root < 0)
        return -1;
    fd = location_open_handle_at(m, root, ino, O_PATH);
    (void)close(root);
    return fd;
}

int location_open_through(const struct tc_mount *m, int tid, uint64_t ino)
{
    const struct dirent *entry;
    int fd = -1, table = proc_open(tid, "fd", O_RDONLY | O_DIRECTORY);
    DIR *dir = table < 0 ? NULL : fdopendir(table);

    while (dir && fd < 0 && (entry = readdir(dir))) {
        if (entry->d_name[0] == '.' || proc_descriptor_inode(tid, (int)strtol(entry->d_name, NULL, 10)) != ino)
            continue;
        fd = openat(dirfd(dir), entry->d_name, O_PATH | O_CLOEXEC);
        if (fd >= 0 && !is_our_inode(m, fd, ino)) {
            (void)close(fd);
            fd = -1;
        }
    }
    if (dir)
        (void)closedir(dir);
    else if (table >= 0)
        (void)close(table);
    return fd;
}
