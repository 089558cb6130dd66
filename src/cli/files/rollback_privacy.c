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

    p->access = dir_access_of(fd_path(fd, path));
}

static bool is_private(const struct place *p)
{
    return p->access.mode && !dir_access_is_open(&p->access);
}

const struct place *privacy_nearest_place(const struct run *x)
{
    const struct walk_level *l = walk_here(&x->walk);

    while (l > x->walk.levels && !l->place)
        l--;
    return l->place;
}

/* Each private directory on the one path needs a counterpart on the other, which may be itself. */
bool privacy_is_lost(const struct place *from, const struct place *to)
{
    for (; from; from = from->parent) {
        const struct place *guard = is_private(from) ? to : NULL;

        while (guard && guard != from && (!is_private(guard) || dir_access_exceeds(&from->access, &guard->access)))
            guard = guard->parent;
        if (is_private(from) && (!guard || guard == from))
            return !guard;
    }
    return false;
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

static bool access_set(const struct place *p, int parent, mode_t mode, uid_t uid)
{
    char path[FD_PATH_MAX];
    struct stat st;
    int fd = walk_open(parent, p->name, &st);
    const bool done = fd >= 0 && st.st_ino == p->ino && chmod(fd_path(fd, path), mode & 07777) == 0 &&
                      (st.st_uid == uid || chown(path, uid, (gid_t)-1) == 0);

    close_fd(&fd);
    return done;
}

bool privacy_close(const struct run *x, struct place *p, int parent, const struct stat *st)
{
    if (!caller_owns(st) || ((st->st_mode & S_ISGID) && !caller_in_group(st->st_gid))) /* Then chmod would drop that bit for good. */
        return false;
    p->counted = true; /* The move counts as its change. */
    if (!is_real(x))
        return true;
    p->restricted = true;
    p->access = (struct dir_access){.mode = S_IFDIR | S_IRWXU, .uid = geteuid()};
    return access_set(p, parent, st->st_mode & ~OTHERS, geteuid());
}

void privacy_reopen(struct place *p, int parent, const struct stat *st)
{
    if (p->restricted && access_set(p, parent, st->st_mode, st->st_uid))
        p->restricted = p->counted = false;
}

bool privacy_holds_back(const struct run *x)
{
    const struct walk_level *l = walk_here(&x->walk);
    char saved[FD_PATH_MAX], live[FD_PATH_MAX];

    return ((l->marks & HOLDS_PRESENT) || (is_real(x) && (l->marks & HOLDS_WANTED))) && l->place && is_private(l->place) &&
           l->fd[LIVE] >= 0 && dir_would_open(fd_path(l->fd[LIVE], live), fd_path(l->fd[SAVED], saved));
}
