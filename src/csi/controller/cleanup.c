/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The controller's background job: deletes the entries of deleted/, and those of creating/ that no call is using (see tree.h). Each entry
 * is the last thing to go, so an interrupted run leaves the rest to the next one.
 *
 * A pod chose the content of a volume and may still be changing it. The job therefore follows neither symbolic links nor "..", and its
 * memory and descriptors do not grow with the size or the depth of the tree.
 */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "csi/controller/command.h"
#include "csi/controller/handlers.h"
#include "csi/controller/tree.h"
#include "csi/ids.h"

/* A directory at this depth is moved to the top of its volume, and deleted from there. Each level costs a buffer of 32 KiB or more. */
#define DEPTH_MAX 32

static DIR *open_directory(int parent, const char *name)
{
    int fd = openat(parent, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);

    return fd < 0 ? NULL : fdopendir(fd);
}

static const char *next_name(DIR *dir)
{
    for (const struct dirent *entry; (entry = readdir(dir));) {
        if (strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0)
            return entry->d_name;
    }
    return NULL;
}

/* The listing includes the snapshots of ancestors, which cannot be deleted from here. */
static void delete_own_snapshots(DIR *dir)
{
    DIR *snapshots = open_directory(dirfd(dir), ".snapshots");

    for (const char *name; snapshots && (name = next_name(snapshots));)
        (void)unlinkat(dirfd(snapshots), name, AT_REMOVEDIR);
    if (snapshots)
        (void)closedir(snapshots);
}

struct deletion {
    struct call *call;
    int top;    /* the volume's directory */
    bool moved; /* A directory has been moved to the top since the last pass over it began. */
};

/* Returns whether @name is gone. After a failure it continues with the other entries, and errno is that of the final rmdir. */
static bool delete_tree(struct deletion *d, int parent, const char *name, unsigned depth) /* NOLINT(misc-no-recursion): DEPTH_MAX */
{
    bool gone;
    DIR *dir;

    if (unlinkat(parent, name, 0) == 0 || errno == ENOENT)
        return true;
    if (errno != EISDIR)
        return false;
    if (depth == DEPTH_MAX) {
        char *unique = tree_unique("deep");

        gone = renameat2(parent, name, d->top, unique, RENAME_NOREPLACE) == 0;
        d->moved |= gone;
        free(unique);
        return gone;
    }
    dir = open_directory(parent, name);
    if (!dir)
        return errno == ENOENT;
    d->top = depth ? d->top : dirfd(dir);
    do {
        d->moved = depth && d->moved;
        rewinddir(dir);
        for (const char *child; (child = next_name(dir));)
            (void)delete_tree(d, dirfd(dir), child, depth + 1);
    } while (!depth && d->moved);
    if (!depth) /* Only 1000 directories can have a retention of their own, and one in the trash would still count. */
        (void)TERCET(d->call, "trash", "keep", name, "inherit");
    gone = unlinkat(parent, name, AT_REMOVEDIR) == 0;
    if (!gone) {
        delete_own_snapshots(dir);
        gone = unlinkat(parent, name, AT_REMOVEDIR) == 0 || errno == ENOENT;
    }
    (void)closedir(dir);
    return gone;
}

/* Deletes volumes/@id if it has neither data nor snapshots. Its lock keeps this from interfering with the creation of a namesake. */
static int delete_record(struct call *call, const char *id)
{
    char *dir = tc_asprintf("volumes/%s", id);
    int r = tree_has_volume(call, id);

    if (r == 0 && (r = tree_lock(call, id, F_WRLCK)) == 0) {
        if (rmdir(dir) < 0 && errno != ENOENT && errno != ENOTEMPTY)
            r = tree_failed(call, "delete", dir);
        (void)tree_try_lock(id, F_UNLCK);
    }
    free(dir);
    return MIN(r, 0);
}

static void delete_entry(struct call *call, const char *id, const char *path)
{
    struct snapshot s = {0};
    bool link = snapshot_read_link(path, &s);

    if (!link && errno != EINVAL && errno != ENOENT)
        (void)tree_failed(call, "examine", path);
    else if (link && rmdir(s.path) < 0 && errno != ENOENT)
        (void)tree_failed(call, "delete", s.path);
    else if (delete_record(call, id) == 0 && !delete_tree(&(struct deletion){.call = call}, AT_FDCWD, path, 0))
        (void)tree_failed(call, "delete", path);
    free(s.volume);
    free(s.path);
}

static void take_over_entry(struct call *call, const char *id, const char *path)
{
    char *to = tc_asprintf("deleted%s", strchr(path, '/'));

    if (tree_try_lock(id, F_WRLCK)) {
        if (rename(path, to) < 0 && errno != ENOENT)
            (void)tree_failed(call, "rename", path);
        (void)tree_try_lock(id, F_UNLCK);
    }
    free(to);
}

static void for_each_entry(struct call *call, const char *parent, void (*visit)(struct call *call, const char *id, const char *path))
{
    DIR *dir = open_directory(AT_FDCWD, parent);

    if (!dir) {
        (void)tree_failed(call, "list", parent);
        return;
    }
    for (const char *name; (name = next_name(dir));) {
        char *id = tc_asprintf("%.*s", (int)strcspn(name, "~"), name), *path = tc_asprintf("%s/%s", parent, name);

        if (id_is_valid(id) && strchr(name, '~'))
            visit(call, id, path);
        free(id);
        free(path);
    }
    (void)closedir(dir);
}

int controller_clean_up(struct call *call)
{
    if (tree_enter(call, true) < 0)
        return -1;
    for_each_entry(call, "creating", take_over_entry);
    for_each_entry(call, "deleted", delete_entry);
    return 0;
}
