/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps files as private as their directories made them while a rollback (rollback.h) changes those directories and moves entries between
 * them. Until a directory is finished, it holds both present files and files that return, so it must be as private as it is now and as it
 * was in the snapshot.
 */
#include "cli/files/dir_access.h"
#include "cli/files/rollback_int.h"

#include <fcntl.h>
#include <unistd.h>

#define OTHERS ((mode_t)(S_IRWXG | S_IRWXO))

void privacy_survey(struct place *p, int fd)
{
    char path[FD_PATH_MAX];

    p->is_private = dir_is_private(fd_path(fd, path));
}

const struct place *privacy_nearest_place(const struct run *x)
{
    const struct walk_level *l = walk_here(&x->walk);

    while (l > x->walk.levels && !l->place)
        l--;
    return l->place;
}

bool privacy_is_lost(const struct place *from, const struct place *to)
{
    while (from && !from->is_private)
        from = from->parent;
    while (from && to && to != from)
        to = to->parent;
    return from && !to;
}

/* Any error recurs when the directory gets its attributes, and is reported then. */
void privacy_enter(struct run *x)
{
    const struct walk_level *l = walk_here(&x->walk);
    char saved[FD_PATH_MAX], live[FD_PATH_MAX];
    struct restore_limits limits;
    struct dir_access narrow;
    struct stat was, is;

    if (!is_real(x) || !l->has[SAVED] || (l->marks & CREATED) || l->place->restricted || fstat(l->fd[SAVED], &was) < 0 ||
        fstat(l->fd[LIVE], &is) < 0 || !caller_owns(&is) ||
        !dir_narrow(fd_path(l->fd[SAVED], saved), fd_path(l->fd[LIVE], live), &narrow))
        return;
    if (restore_limits_find(l->fd[LIVE], "", was.st_mode, &limits) < 0)
        limits.object.withheld = ~is.st_mode & OTHERS;
    else if (version_attrs_equal(l->fd[SAVED], &was, l->fd[LIVE], &is, &limits))
        return;
    l->place->withheld = limits.object.withheld;
    l->place->restricted = true;
    (void)chmod(live, narrow.mode & 07777);
    if (narrow.uid != is.st_uid)
        (void)!chown(live, narrow.uid, (gid_t)-1);
}

bool privacy_close(const struct run *x, struct place *p, int parent, const struct stat *st)
{
    char path[FD_PATH_MAX];
    struct stat opened;
    int fd;

    if (!caller_owns(st))
        return false;
    p->counted = true; /* The move counts as its change. */
    if (!is_real(x))
        return true;
    fd = walk_open(parent, p->name, &opened);
    p->restricted = fd >= 0 && opened.st_ino == p->ino && chmod(fd_path(fd, path), opened.st_mode & 07777 & ~OTHERS) == 0 &&
                    (opened.st_uid == geteuid() || chown(path, geteuid(), (gid_t)-1) == 0);
    p->is_private = true;
    close_fd(&fd);
    return p->restricted;
}

bool privacy_holds_back(const struct run *x)
{
    const struct walk_level *l = walk_here(&x->walk);
    char saved[FD_PATH_MAX], live[FD_PATH_MAX];

    return ((l->marks & HOLDS_PRESENT) || (is_real(x) && (l->marks & HOLDS_WANTED))) && l->place && l->place->is_private &&
           l->fd[LIVE] >= 0 && dir_would_open(fd_path(l->fd[LIVE], live), fd_path(l->fd[SAVED], saved));
}
