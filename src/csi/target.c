/* SPDX-License-Identifier: Apache-2.0 */
/* Implements target.h. */
#include "csi/target.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/openat2.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/config/cli.h"
#include "csi/ids.h"

int target_open(const char *path, struct target *out)
{
    struct open_how how = {.flags = O_RDONLY | O_DIRECTORY | O_CLOEXEC, .resolve = RESOLVE_NO_SYMLINKS};
    char copy[PATH_MAX], link[32], *name;
    size_t len = strlen(path);
    ssize_t n;

    while (len > 0 && path[len - 1] == '/')
        len--;
    if (len == 0 || *path != '/')
        return -EINVAL;
    if (len >= sizeof(copy))
        return -ENAMETOOLONG;
    (void)snprintf(copy, len + 1, "%s", path);
    name = strrchr(copy, '/');
    *name++ = '\0';
    if (strcmp(name, ".") == 0 || strcmp(name, "..") == 0)
        return -EINVAL;
    if (strlen(name) > NAME_MAX)
        return -ENAMETOOLONG;
    out->parent = (int)syscall(SYS_openat2, AT_FDCWD, *copy ? copy : "/", &how, sizeof(how));
    if (out->parent < 0)
        return -errno;
    (void)snprintf(link, sizeof(link), "/proc/self/fd/%d", out->parent);
    n = readlink(link, out->path, sizeof(out->path));
    if (n < 0)
        return -errno;
    len = n == 1 ? 0 : (size_t)n;
    if (len + 1 + strlen(name) >= sizeof(out->path))
        return -ENAMETOOLONG;
    (void)snprintf(out->path + len, sizeof(out->path) - len, "/%s", name);
    out->name = out->path + len + 1;
    return 0;
}

/* Removes @suffix from @path if it ends with it. */
static bool cut_suffix(char *path, const char *suffix)
{
    size_t len = strlen(path), n = strlen(suffix);

    if (len < n || strcmp(path + len - n, suffix) != 0)
        return false;
    path[len - n] = '\0';
    return true;
}

/*
 * Returns false unless @m is a bind of some volume. Otherwise @out receives the volume's ID, or "" if it has been moved to deleted/.
 * The suffix "//deleted" means nothing here, because the kernel also adds it when a cached name is invalidated.
 */
static bool volume_of(const struct mountinfo *m, char out[NAME_MAX + 1])
{
    char path[sizeof(m->root)], *id;
    bool is_data;

    memcpy(path, m->root, sizeof(path));
    (void)cut_suffix(path, "//deleted");
    is_data = cut_suffix(path, "/data");
    id = strrchr(path, '/');
    if (strcmp(m->type, "fuse.tercet") != 0 || !id)
        return false;
    *id++ = '\0';
    (void)snprintf(out, NAME_MAX + 1, "%s", is_data && cut_suffix(path, "/volumes") ? id : "");
    return *out || cut_suffix(path, "/deleted");
}

/* Users can rename a static volume's directory while it is published, so its bind may show any path. */
static bool may_be_static(const struct mountinfo *m)
{
    return strcmp(m->type, "fuse.tercet") == 0 && strcmp(m->root, "/") != 0;
}

enum target_use target_use(const struct target *t, const char *volume_id, struct mountinfo *out)
{
    char id[NAME_MAX + 1];

    if (!mountinfo_find(t->path, out))
        return TARGET_FREE;
    if (id_is_static(volume_id))
        return may_be_static(out) ? TARGET_VOLUME : TARGET_FOREIGN;
    if (!volume_of(out, id))
        return TARGET_FOREIGN;
    return !*id || strcmp(id, volume_id) == 0 ? TARGET_VOLUME : TARGET_OTHER_VOLUME;
}

static bool path_shows(int dir, const char *path, int data, bool same_mount)
{
    struct statx a, b;

    return statx(dir, path, AT_SYMLINK_NOFOLLOW | AT_STATX_DONT_SYNC, STATX_INO, &a) == 0 &&
           statx(data, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_INO, &b) == 0 && a.stx_ino == b.stx_ino &&
           (!same_mount || a.stx_dev_minor == b.stx_dev_minor);
}

bool target_shows(const struct target *t, int data, bool same_mount)
{
    return path_shows(t->parent, t->name, data, same_mount);
}

/* The name alone proves nothing, because a pod can bind a directory of that name from inside its own volume. */
bool volume_is_published(const char *volume_id, int data, bool readers)
{
    FILE *table = fopen("/proc/self/mountinfo", "re");
    char id[NAME_MAX + 1];
    struct mountinfo m;
    bool found = false;

    while (table && !found && mountinfo_next(table, &m)) {
        bool candidate = id_is_static(volume_id) ? may_be_static(&m) : volume_of(&m, id) && strcmp(id, volume_id) == 0;

        found = candidate && (readers || !m.read_only) && path_shows(AT_FDCWD, m.dir, data, true);
    }
    if (table)
        (void)fclose(table);
    return found;
}

/* The kubelet calls every target "mount", which distinguishes a static volume from a subPath and from the driver's own directory. */
char *target_writable_volume(const struct mountinfo *m)
{
    char id[sizeof(m->root)], dir[sizeof(m->dir)];

    if (m->read_only)
        return NULL;
    if (volume_of(m, id))
        return *id ? tc_strdup(id) : NULL;
    memcpy(id, m->root, sizeof(id));
    memcpy(dir, m->dir, sizeof(dir));
    (void)cut_suffix(id, "//deleted");
    return may_be_static(m) && cut_suffix(dir, "/mount") ? tc_strdup(id) : NULL;
}

static int attach(const struct target *t, int tree)
{
    bool made = mkdirat(t->parent, t->name, 0750) == 0;
    int r;

    if (!made && errno != EEXIST)
        return -errno;
    /* This follows no symbolic link at the target, and refuses anything but a directory. */
    if (move_mount(tree, "", t->parent, t->name, MOVE_MOUNT_F_EMPTY_PATH) == 0)
        return 0;
    r = errno == EINVAL ? -ENOTDIR : -errno;
    if (made)
        (void)unlinkat(t->parent, t->name, AT_REMOVEDIR);
    return r;
}

int target_bind(const struct target *t, int source, uint64_t attributes)
{
    /* As a peer of the node's mount, the bind would pass mounts below it on to that mount and to the volume's other pods. */
    struct mount_attr attr = {
        .attr_set = attributes, .attr_clr = attributes & MOUNT_ATTR__ATIME ? MOUNT_ATTR__ATIME : 0, .propagation = MS_PRIVATE};
    int tree = open_tree(source, "", OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | AT_EMPTY_PATH), r;

    if (tree < 0)
        return -errno;
    r = mount_setattr(tree, "", AT_EMPTY_PATH, &attr, sizeof(attr)) < 0 ? -errno : attach(t, tree);
    (void)close(tree);
    return r;
}

int target_unbind(const struct target *t)
{
    char path[32 + NAME_MAX];

    (void)snprintf(path, sizeof(path), "/proc/self/fd/%d/%s", t->parent, t->name);
    return umount2(path, MNT_DETACH | UMOUNT_NOFOLLOW) < 0 ? -errno : 0;
}

/* The target is POD/volumes/kubernetes.io~csi/NAME/mount, and the binds are POD/volume-subpaths/NAME/CONTAINER/INDEX. */
void target_unbind_subpaths(const struct target *t, const char *dev)
{
    static const char volumes[] = "/volumes/kubernetes.io~csi/";
    const char *pod_end = strstr(t->path, volumes), *name = pod_end ? pod_end + strlen(volumes) : t->name;
    FILE *table = name < t->name ? fopen("/proc/self/mountinfo", "re") : NULL;
    struct mountinfo m;
    char *prefix;

    if (!table)
        return;
    prefix = tc_asprintf("%.*s/volume-subpaths/%.*s", (int)(pod_end - t->path), t->path, (int)(t->name - name), name);
    while (mountinfo_next(table, &m)) {
        if (strcmp(m.dev, dev) == 0 && strncmp(m.dir, prefix, strlen(prefix)) == 0 && umount2(m.dir, MNT_DETACH | UMOUNT_NOFOLLOW) < 0)
            LOG_WARN("csi", "cannot remove a stale subPath mount; replace its pod", "path=%s errno=%d", cli_quote(m.dir), errno);
    }
    free(prefix);
    (void)fclose(table);
}
