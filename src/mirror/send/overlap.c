/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks that a mirror's source and its local destination do not contain each other. Paths alone do not show this across two mounts of one
 * cluster, so directories are also compared by cluster ID and inode number, which directory_identify() returns. A mount of a subdirectory
 * hides its ancestors, so the last test is whether a snapshot of the source is listed at the destination; if the mirror has no snapshot
 * yet, a temporary one is taken.
 */
#include <fcntl.h>
#include <libgen.h>
#include <unistd.h>

#include "common/base/text.h"
#include "control/mount_request.h"
#include "mirror/send/sender.h"
#include "namespace/mirror_name.h"

bool directory_identify(const char *path, struct directory_id *ret)
{
    int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    struct tercet_cluster cluster = {0};
    struct stat st;
    bool found = fd >= 0 && mount_has_fd(fd) && fstat(fd, &st) == 0 && ioctl(fd, TERCET_IOC_CLUSTER, &cluster) == 0;

    *ret = (struct directory_id){.ino = found ? st.st_ino : 0};
    (void)snprintf(ret->cluster, sizeof(ret->cluster), "%.*s", (int)sizeof(cluster.id) - 1, cluster.id);
    close_fd(&fd);
    return found;
}

/* Is @outer the directory @path, which is canonical, or one above it? */
static bool is_on_path(const struct directory_id *outer, const char *path)
{
    char *copy = tc_strdup(path);
    bool found = false;

    for (char *at = copy; !found && at; at = at[1] ? dirname(at) : NULL) {
        struct directory_id id;

        found = directory_identify(at, &id) && id.ino == outer->ino && strcmp(id.cluster, outer->cluster) == 0;
    }
    free(copy);
    return found;
}

static bool shows_snapshot_of(const char *path, uint64_t dir)
{
    struct snapshot_cursor c = {.fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)};
    bool found = false;

    for (const struct snapshot_item *it; !found && (it = snapshot_next(&c));)
        found = it->dir == dir;
    close_fd(&c.fd);
    return found;
}

/* A mount of a subdirectory hides the directories above it, but still shows their snapshots. Returns 1 if @path is in the source. */
static int is_in_snapshot(const struct mirror *m, uint64_t source_ino, const char *path)
{
    const struct frame_snapshot none = {0};
    struct frame_snapshot probe;
    struct source source;
    int r = source_open(&source, m);
    bool needs_probe = r == 0 && source.n == 0;

    if (needs_probe)
        r = source_take(&source, MIRROR_STAMP_ADDED, &probe);
    if (r == 0)
        r = shows_snapshot_of(path, source_ino);
    if (needs_probe && source_keep_only(&source, none, none) < 0)
        r = -1;
    source_close(&source);
    return r;
}

int overlap_check(const struct mirror *m)
{
    const char *existing = m->destination;
    struct directory_id source, far;
    int r = path_is_within(m->destination, m->source) || path_is_within(m->source, m->destination);

    if (r == 0 && directory_identify(m->destination, &far))
        r = is_on_path(&far, m->source);
    else if (r == 0 && access(m->destination, F_OK) < 0)
        existing = dirname(cli_keep(tc_strdup(m->destination)));
    if (r == 0 && directory_identify(m->source, &source) && directory_identify(existing, &far) &&
        strcmp(source.cluster, far.cluster) == 0)
        r = is_on_path(&source, existing) ? 1 : is_in_snapshot(m, source.ino, existing);
    return r > 0 ? mirror_fail_as(FAIL_REFUSED, "the source and the destination must not contain each other") : r;
}
